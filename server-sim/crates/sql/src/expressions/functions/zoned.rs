//! The calls that compute in the time zone of a session. The binder inserts them, and statements cannot name them.
//!
//! The last argument is the zone. A `TIMESTAMP` and a `TIMESTAMPTZ` have the same kind of value, so the binder chooses
//! by the static type. A conversion also applies to the elements of an array, and passes on a value that is no time.

use super::arguments::{
    ANY, INSTANT, INTERVAL, NUMBER, TEXT, TIME, TIMESTAMP, array, kernel, number, text, values,
};
use super::calendar::{self, Field, unit};
use super::number_format::NumberFormat;
use super::postgres_text::POSTGRES_TEXT;
use super::revised;
use super::time_conversions::zone;
use super::times::distance;
use crate::expressions::Arithmetic;
use crate::expressions::function_entry::{Function, Kernel, Outcome};
use crate::values::Value;
use crate::values::interval::Interval;
use crate::values::time::{OUT_OF_RANGE, Zone, add_in, to_plausible_timestamp as instant, wall_clock};
use chrono::NaiveTime;
use hstream_zone::short_offset;
use hstreamdb_proto::sql_error::Fault;

/// Converts a `DATE` or a `TIMESTAMP` to an instant.
pub(crate) static FROM_WALL_CLOCK: Function =
    Function::compiling("FROM WALL CLOCK", &[ANY; 2], ANY, &[1], |of| {
        converter(of, |value, zone| match value {
            Value::Timestamp(local) => Some(Value::Timestamp(zone.to_later_utc(local.naive_utc()))),
            other => with_offset(other, zone),
        })
    });

/// Converts a date, or a string without an offset, to an instant.
pub(crate) static WITH_OFFSET: Function =
    Function::compiling("WITH OFFSET", &[ANY; 2], ANY, &[1], |of| converter(of, with_offset));

/// Converts an instant to a `TIMESTAMP`.
pub(crate) static TO_WALL_CLOCK: Function =
    Function::compiling("TO WALL CLOCK", &[ANY; 2], ANY, &[1], |of| {
        converter(of, |value, zone| match value {
            Value::Date(_) => None,
            Value::Text(text) if wall_clock(text).is_some() => None,
            other => Some(Value::Timestamp(zone.to_local(instant(other).ok()?).and_utc())),
        })
    });

/// Converts an instant to its text.
pub(crate) static SHOWN: Function = Function::compiling("SHOWN IN ZONE", &[ANY; 2], ANY, &[1], |of| {
    converter(of, |value, zone| shown(value, zone, false))
});

/// Converts an instant to the string that a document has for it.
pub(crate) static SHOWN_IN_JSON: Function = Function::compiling("JSON IN ZONE", &[ANY; 2], ANY, &[1], |of| {
    converter(of, |value, zone| shown(value, zone, true))
});

/// `+`, of which one operand can be an instant and the other an interval.
pub(crate) static PLUS: Function =
    Function::compiling("PLUS", &[ANY; 3], ANY, &[2], |of| arithmetic(of, Arithmetic::Add));

/// Like [`PLUS`].
pub(crate) static MINUS: Function =
    Function::compiling("MINUS", &[ANY; 3], ANY, &[2], |of| arithmetic(of, Arithmetic::Subtract));

/// Each replaces the function of its name.
pub(crate) static FUNCTIONS: &[Function] = &[
    Function::compiling("DATE_ADD", &[INSTANT, ANY, TEXT], TIMESTAMP, &[2], |of| {
        let zone = zone(of, 2)?;
        kernel(move |of| shifted(&of[0], Some(distance(&of[1])?), zone))
    }),
    Function::compiling("DATE_SUB", &[INSTANT, ANY, TEXT], TIMESTAMP, &[2], |of| {
        let zone = zone(of, 2)?;
        kernel(move |of| shifted(&of[0], distance(&of[1])?.negative(), zone))
    }),
    Function::compiling("TIMESTAMPADD", &[TEXT, NUMBER, INSTANT, TEXT], TIMESTAMP, &[0, 3], |of| {
        let length = unit(&of[0])?.interval();
        let zone = zone(of, 3)?;
        kernel(move |of| shifted(&of[2], length.times(number(&of[1])?), zone))
    }),
    Function::compiling("DATE_PART", &[TEXT, ANY, TEXT], NUMBER, &[0, 2], date_part),
    Function::compiling("DATE_TRUNC", &[TEXT, INSTANT, TEXT], TIMESTAMP, &[0, 2], |of| {
        let unit = unit(&of[0])?;
        let zone = zone(of, 2)?;
        kernel(move |of| {
            calendar::truncate_with(instant(&of[1])?, unit, zone, Zone::to_later_utc).map(Value::Timestamp)
        })
    }),
    Function::compiling("TO_CHAR", &[INSTANT.or(TIME).or(INTERVAL), TEXT, TEXT], TEXT, &[1, 2], |of| {
        revised::to_char(if is_number_format(text(&of[1])?) { &of[..2] } else { of })
    })
    .revised(),
    Function::compiling("TO_TIMESTAMP", &[INSTANT, TEXT, TEXT], TIMESTAMP, &[1, 2], |of| {
        revised::parser("TO_TIMESTAMP", of, |local, zone| Value::Timestamp(zone.to_later_utc(local)))
    })
    .revised(),
];

pub(crate) fn is_number_format(format: &str) -> bool {
    NumberFormat::new(format).is_some()
}

/// Returns the computation of a field such as `TIMEZONE_HOUR` from an offset in seconds.
pub(crate) fn offset_field(name: &str) -> Option<fn(i32) -> i32> {
    match name.to_ascii_lowercase().as_str() {
        "timezone" => Some(|seconds| seconds),
        "timezone_hour" => Some(|seconds| seconds / 3600),
        "timezone_minute" => Some(|seconds| seconds / 60 % 60),
        _ => None,
    }
}

/// Returns `None` if the value stays as it is.
type Conversion = fn(&Value<'_>, Zone) -> Option<Value<'static>>;

fn converter(of: &[Value<'_>], convert: Conversion) -> Result<Kernel, Fault> {
    let zone = zone(of, 1)?;
    kernel(move |of| converted(&of[0], zone, convert))
}

fn converted<'a>(value: &Value<'a>, zone: Zone, convert: Conversion) -> Outcome<'a> {
    if !matches!(value, Value::Json(json) if json.starts_with('[')) {
        return Ok(convert(value, zone).unwrap_or_else(|| value.clone()));
    }
    let elements =
        values(value)?.into_iter().map(|one| converted(&one, zone, convert).map(|new| new.to_json()));
    array(elements.collect::<Result<Vec<_>, _>>()?)
}

fn with_offset(value: &Value<'_>, zone: Zone) -> Option<Value<'static>> {
    let local = match value {
        Value::Date(date) => date.and_time(NaiveTime::MIN),
        Value::Text(text) => wall_clock(text)?,
        _ => return None,
    };
    Some(Value::Timestamp(zone.to_later_utc(local)))
}

fn shown(value: &Value<'_>, zone: Zone, is_json: bool) -> Option<Value<'static>> {
    let Value::Timestamp(time) = *value else { return None };
    let local =
        POSTGRES_TEXT.run(&[Value::Timestamp(zone.to_local(time).and_utc()), Value::Boolean(false)]).ok()?;
    Some(Value::text(match is_json {
        true => format!("{}{}", local.to_text().replace(' ', "T"), zone.offset_at(time)),
        false => format!("{}{}", local.to_text(), short_offset(zone.offset_at(time))),
    }))
}

fn shifted<'a>(time: &Value<'_>, by: Option<Interval>, zone: Zone) -> Outcome<'a> {
    let time = instant(time)?;
    Ok(Value::Timestamp(by.and_then(|by| add_in(time, by, zone)).ok_or(OUT_OF_RANGE)?))
}

fn arithmetic(of: &[Value<'_>], operator: Arithmetic) -> Result<Kernel, Fault> {
    let zone = zone(of, 2)?;
    let adds = operator == Arithmetic::Add;
    kernel(move |of| {
        let (time, by) = if adds && instant(&of[0]).is_err() { (&of[1], &of[0]) } else { (&of[0], &of[1]) };
        match (instant(time), calendar::interval(by)) {
            (Ok(time), Ok(by)) => {
                shifted(&Value::Timestamp(time), if adds { Some(by) } else { by.negative() }, zone)
            }
            _ => operator.apply(&of[0], &of[1]),
        }
    })
}

fn date_part(of: &[Value<'_>]) -> Result<Kernel, Fault> {
    let zone = zone(of, 2)?;
    if let Some(field) = offset_field(text(&of[0])?) {
        return kernel(move |of| {
            Ok(Value::Integer(field(zone.offset_at(instant(&of[1])?).local_minus_utc()).into()))
        });
    }
    let field = Field::named(&of[0])?;
    kernel(move |of| match (field, instant(&of[1])) {
        (Field::Epoch, _) | (_, Err(_)) => field.of(&of[1]),
        (_, Ok(time)) => field.of(&Value::Timestamp(zone.to_local(time).and_utc())),
    })
}
