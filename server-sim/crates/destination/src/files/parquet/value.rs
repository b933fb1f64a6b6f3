//! Converts JSON values into cells without changing them.

use crate::{files::time, json, schema::ColumnKind};
use chrono::{NaiveDate, NaiveDateTime, NaiveTime, Timelike as _};
use std::borrow::Cow;

/// The highest precision of a decimal that is stored as a 64-bit integer.
pub const MAX_SHORT_PRECISION: u8 = 18;
/// No double has more significant digits.
const MAX_PRINTED_DIGITS: usize = 767;

/// Appends the bytes of a value that is not null. Returns `None` if the column cannot hold the value.
///
/// Numbers are little-endian, except for long decimals, which Parquet stores big-endian.
pub fn encode(kind: ColumnKind, json: &str, out: &mut Vec<u8>) -> Option<()> {
    let mut put = |bytes: &[u8]| out.extend_from_slice(bytes);
    match kind {
        ColumnKind::Text | ColumnKind::Interval if json.starts_with('"') => put(string(json)?.as_bytes()),
        ColumnKind::Text | ColumnKind::Interval | ColumnKind::Json => put(json.as_bytes()),
        ColumnKind::Bytes => put(&json::bytes(json)?),
        ColumnKind::Boolean => put(&[u8::from(json.parse::<bool>().ok()?)]),
        ColumnKind::Integer => put(&i64::try_from(scaled(json, 0)?).ok()?.to_le_bytes()),
        ColumnKind::Number => put(&not_finite(json)
            .or_else(|| json::exact_double(json))
            .or_else(|| printed_double(json))?
            .to_le_bytes()),
        ColumnKind::Float => {
            let finite = || json.parse::<f64>().ok().filter(|double| double.is_finite());
            put(&not_finite(json).or_else(finite)?.to_le_bytes());
        }
        ColumnKind::Decimal(precision, scale) => {
            let limit = 10_u128.checked_pow(precision.into())?;
            let digits = scaled(json, scale).filter(|digits| digits.unsigned_abs() < limit)?;
            if precision <= MAX_SHORT_PRECISION {
                put(&i64::try_from(digits).ok()?.to_le_bytes());
            } else {
                put(&digits.to_be_bytes());
            }
        }
        ColumnKind::Timestamp => put(&microseconds(time::utc(&string(json)?)?)?.to_le_bytes()),
        ColumnKind::LocalTimestamp => put(&microseconds(time::local(&string(json)?)?)?.to_le_bytes()),
        ColumnKind::Date => {
            let days = (string(json)?.parse::<NaiveDate>().ok()? - NaiveDate::default()).num_days();
            put(&i32::try_from(days).ok()?.to_le_bytes());
        }
        ColumnKind::Time => {
            let time = string(json)?.parse::<NaiveTime>().ok()?;
            put(&microseconds(NaiveDate::default().and_time(time))?.to_le_bytes());
        }
    }
    Some(())
}

/// Decodes a JSON string. Returns `None` for other values, and for unpaired surrogates.
fn string(json: &str) -> Option<Cow<'_, str>> {
    let inner = json.strip_prefix('"')?.strip_suffix('"')?;
    if inner.contains('\\') { serde_json::from_str(json).ok().map(Cow::Owned) } else { Some(inner.into()) }
}

/// Converts a fraction that is a double printed with more digits than it needs, as by `%.17g`.
fn printed_double(number: &str) -> Option<f64> {
    let digits = |number: &str| -> String {
        let mantissa = number.chars().take_while(|character| !matches!(character, 'e' | 'E'));
        mantissa.filter(char::is_ascii_digit).skip_while(|digit| *digit == '0').collect()
    };
    let double = number.parse::<f64>().ok().filter(|double| double.is_normal() && number.contains('.'))?;
    let given = digits(number);
    let places = given.len().checked_sub(1).filter(|places| *places < MAX_PRINTED_DIGITS)?;
    (digits(&format!("{double:.places$e}")) == given).then_some(double)
}

fn not_finite(json: &str) -> Option<f64> {
    match json {
        "\"NaN\"" => Some(f64::NAN),
        "\"Infinity\"" => Some(f64::INFINITY),
        "\"-Infinity\"" => Some(f64::NEG_INFINITY),
        _ => None,
    }
}

/// Returns the microseconds since 1970, unless the time is more precise or is a leap second.
fn microseconds(time: NaiveDateTime) -> Option<i64> {
    let fraction = time.nanosecond();
    (fraction.is_multiple_of(1000) && fraction < 1_000_000_000).then(|| time.and_utc().timestamp_micros())
}

/// Returns a JSON number times 10 to the power of `scale`, if that is an integer.
fn scaled(number: &str, scale: u8) -> Option<i128> {
    let (sign, number) = number.strip_prefix('-').map_or((1, number), |rest| (-1, rest));
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    // Trailing zeros are only counted, because the number may have more of them than the result.
    let mut digits = 0_i128;
    let mut zeros = 0_u32;
    for digit in whole.chars().chain(fraction.chars()) {
        match digit.to_digit(10)? {
            0 if digits == 0 => {}
            0 => zeros += 1,
            digit => {
                digits = digits.checked_mul(10_i128.checked_pow(zeros + 1)?)?.checked_add(digit.into())?;
                zeros = 0;
            }
        }
    }
    if digits == 0 {
        return Some(0);
    }
    let power = i64::from(exponent.parse::<i32>().ok()?) + i64::from(zeros) + i64::from(scale);
    let power = u32::try_from(power - i64::try_from(fraction.len()).ok()?).ok()?;
    (sign * digits).checked_mul(10_i128.checked_pow(power)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_scaled_only_without_loss() {
        let (zeros, nines) = (format!("1.{}", "0".repeat(60)), "9".repeat(38));
        for (number, scale, expected) in [
            ("1.2500", 2, Some(125)),
            ("-0.05", 3, Some(-50)),
            ("1200", 0, Some(1200)),
            ("100.01e2", 0, Some(10_001)),
            ("12E-1", 1, Some(12)),
            ("-0.000", 0, Some(0)),
            (&zeros, 1, Some(10)),
            (&nines, 0, Some(10_i128.pow(38) - 1)),
            (&nines, 1, None),
            ("1.255", 2, None),
            ("1e99999999999999999999", 0, None),
            ("\"1\"", 0, None),
            ("true", 0, None),
            ("[]", 0, None),
        ] {
            assert_eq!(scaled(number, scale), expected, "{number}");
        }
    }

    #[test]
    fn a_double_with_surplus_digits_stays_a_double() {
        for (number, double) in [
            ("9.1999999999999993", Some(9.2)),
            ("-1.000000000000000056e-01", Some(-0.1)),
            ("9.1999999999999994", None),
            ("9007199254740993.0", None),
            ("0.1234567890123456789", None),
        ] {
            assert_eq!(printed_double(number), double, "{number}");
        }
    }

    #[test]
    fn values_that_would_change_are_refused() {
        for (kind, json) in [
            (ColumnKind::Integer, "9223372036854775808"),
            (ColumnKind::Integer, "1.5"),
            (ColumnKind::Number, "9007199254740993"),
            (ColumnKind::Float, "1e999"),
            (ColumnKind::Decimal(4, 2), "100"),
            (ColumnKind::Decimal(4, 2), "\"NaN\""),
            (ColumnKind::Boolean, "1"),
            (ColumnKind::Text, r#""\ud800""#),
            (ColumnKind::Bytes, "\"a\""),
            (ColumnKind::Date, "\"2026-01-05T10:00:00Z\""),
            (ColumnKind::Time, "\"23:59:60\""),
            (ColumnKind::Timestamp, "\"2026-01-05T10:00:00.000000001Z\""),
            (ColumnKind::LocalTimestamp, "\"2026-01-05T10:00:00+02:00\""),
        ] {
            assert_eq!(encode(kind, json, &mut Vec::new()), None, "{kind:?} {json}");
        }
    }
}
