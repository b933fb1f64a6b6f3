//! Reads the event time of a row.

use crate::expressions::window::MAX_TIME_MS;
use crate::values::Value;
use crate::values::decimal::Rounding;
use crate::values::{checked_millis, time};
use hstreamdb_proto::parse::time::check;
use hstreamdb_proto::sql_error::Fault;

/// Converts a value to milliseconds since the Unix epoch.
///
/// # Errors
/// The value is not a valid time, or is a number that is evidently not in milliseconds.
pub(crate) fn time_of(value: &Value<'_>) -> Result<i64, Fault> {
    read(value, checked_millis)
}

/// Like [`time_of`], but a number that looks like a date counts as milliseconds.
///
/// # Errors
/// The value is not a valid time, or is a number in another unit.
pub(crate) fn time_of_any_number(value: &Value<'_>) -> Result<i64, Fault> {
    read(value, |number| Ok(check(number).map(|()| number)?))
}

fn read(value: &Value<'_>, milliseconds: impl Fn(i64) -> Result<i64, Fault>) -> Result<i64, Fault> {
    let time = match value {
        Value::Null => return Err("it is NULL".into()),
        Value::Timestamp(time) => time.timestamp_millis(),
        Value::Integer(number) => milliseconds(*number)?,
        Value::Float(number) => milliseconds(number.floor() as i64)?,
        Value::Decimal(number) => {
            milliseconds(number.round(0, Rounding::Floor).mantissa().try_into().unwrap_or(i64::MAX))?
        }
        other => time::to_timestamp(other)?.timestamp_millis(),
    };
    if (-MAX_TIME_MS..=MAX_TIME_MS).contains(&time) {
        Ok(time)
    } else {
        Err(format!("there is no time {time}").into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(json: &str) -> Result<i64, String> {
        time_of(&Value::of_json(json).unwrap()).map_err(String::from)
    }

    #[test]
    fn times_are_read_in_their_usual_forms() {
        for json in [
            "1700000000123",
            "1700000000123.9",
            r#""2023-11-14T22:13:20.123Z""#,
            r#""2023-11-14 22:13:20.123""#,
            r#""2023-11-14 23:13:20.123+01""#,
            r#"{"$timestamp":"2023-11-14T22:13:20.123Z"}"#,
        ] {
            assert_eq!(of(json), Ok(1_700_000_000_123), "{json}");
        }
        assert_eq!(of(r#"{"$date":"1970-01-02"}"#), Ok(86_400_000));
        assert_eq!(of(r#""1970-01-01 10:00""#), Ok(36_000_000));
        assert_eq!(of("1000"), Ok(1000));
        for json in ["null", "true", r#""soon""#, "9223372036854775807", "[1]"] {
            assert!(of(json).is_err(), "{json}");
        }
    }

    #[test]
    fn numbers_in_other_units_are_refused() {
        for (json, reason) in [
            ("1700000000", "1700000000 looks like seconds since 1970"),
            ("20260105", "20260105 looks like a date written as YYYYMMDD"),
            ("20260105103000", "20260105103000 looks like a time written as YYYYMMDDhhmmss"),
            ("46027", "46027 looks like the day number of a spreadsheet"),
            ("46027.4375", "46027 looks like the day number of a spreadsheet"),
        ] {
            assert!(of(json).unwrap_err().starts_with(reason), "{json}");
        }
    }
}
