//! The text that PostgreSQL gives a value in a cast or a concatenation.

use super::arguments::{ANY, BOOLEAN, TEXT, check_size};
use crate::expressions::function_entry::Function;
use crate::values::Value;
use crate::values::interval::{Interval, SECOND};
use chrono::Timelike as _;

/// The arguments are a value, and whether a timestamp shows its zone.
pub(crate) static POSTGRES_TEXT: Function = Function::new("AS TEXT", &[ANY, BOOLEAN], TEXT, |of| {
    Ok(Value::text(match &of[0] {
        Value::Boolean(value) => value.to_string(),
        Value::Time(time) => {
            clock(time.num_seconds_from_midnight().into(), (time.nanosecond() / 1000).into())
        }
        Value::Timestamp(time) => {
            let clock = clock(time.num_seconds_from_midnight().into(), time.timestamp_subsec_micros().into());
            let zone = if of[1] == Value::Boolean(true) { "+00" } else { "" };
            format!("{} {clock}{zone}", time.date_naive())
        }
        Value::Interval(value) => interval(*value),
        Value::Bytes(bytes) => {
            check_size(2 * bytes.len())?;
            let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
            "\\x".chars().chain(digits.filter_map(|digit| char::from_digit(digit.into(), 16))).collect()
        }
        other => other.to_text().into_owned(),
    }))
});

/// Such as `10:30:00` or `100:00:00.5`.
fn clock(seconds: u64, micros: u64) -> String {
    let fraction = format!(".{micros:06}");
    let fraction = fraction.trim_end_matches('0').trim_end_matches('.');
    format!("{:02}:{:02}:{:02}{fraction}", seconds / 3600, seconds / 60 % 60, seconds % 60)
}

/// Such as `1 year 2 mons -3 days +04:05:06`.
fn interval(Interval { months, days, micros }: Interval) -> String {
    let mut parts = Vec::new();
    let mut follows_negative = false;
    for (count, unit) in [(months / 12, "year"), (months % 12, "mon"), (days, "day")] {
        if count != 0 {
            let sign = if follows_negative && count > 0 { "+" } else { "" };
            parts.push(format!("{sign}{count} {unit}{}", if count == 1 { "" } else { "s" }));
            follows_negative = count < 0;
        }
    }
    if micros != 0 || parts.is_empty() {
        let sign = match micros {
            ..0 => "-",
            _ if follows_negative => "+",
            _ => "",
        };
        let clock = clock((micros / SECOND).unsigned_abs(), (micros % SECOND).unsigned_abs());
        parts.push(format!("{sign}{clock}"));
    }
    parts.join(" ")
}
