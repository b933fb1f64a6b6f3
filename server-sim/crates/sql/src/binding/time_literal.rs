//! Adapts the literals of dates and times that PostgreSQL reads differently than our casts do.

use crate::values::declared::{ColumnType, Scalar};
use crate::values::{Type, Value};
use chrono::TimeDelta;
use hstreamdb_proto::sql_error::{Fault, SqlState};

/// Refuses a date such as `01-02-03`, whose order depends on PostgreSQL's `DateStyle`.
pub(super) fn check_year(to: ColumnType, text: &str) -> Result<(), Fault> {
    if !matches!(to.scalar.kind(), Type::Date | Type::Time | Type::Timestamp) {
        return Ok(());
    }
    let lacks_year = |text: &&str| {
        text.bytes().take_while(u8::is_ascii_digit).count() < 4 && Type::Timestamp.read(text).is_ok()
    };
    match text.split(|c| to.levels > 0 && "{},\"".contains(c)).map(str::trim).find(lacks_year) {
        Some(date) => Err(Value::text(date)
            .input_error(SqlState::InvalidDatetime, "a DATE that begins with a four-digit year")),
        None => Ok(()),
    }
}

/// Removes the offset for a type without a zone.
pub(super) fn without_offset(to: Scalar, text: &str) -> &str {
    let local = || {
        let text = text.trim();
        let clock = text.find([' ', 'T', 't', ':'])?;
        let (local, offset) = text.split_at(clock + text[clock..].find(['+', '-'])?);
        Type::Timestamp.read(&format!("2000-01-01 00:00{offset}")).is_ok().then(|| local.trim_end())
    };
    matches!(to, Scalar::Date | Scalar::Time | Scalar::Timestamp).then(local).flatten().unwrap_or(text)
}

/// Rounds a time to microseconds, and removes the time of a date. Returns `None` if the text can stay.
pub(super) fn rounded(kind: Type, text: &str) -> Option<String> {
    if kind == Type::Date && text.contains(':') {
        return Some(kind.read(text).ok()?.to_text().into_owned());
    }
    let (whole, rest) = text.split_once('.')?;
    let digits = Some(rest.bytes().take_while(u8::is_ascii_digit).count()).filter(|digits| *digits > 6)?;
    let fraction: f64 = text[whole.len()..][..=digits].parse().ok()?;
    let micros = TimeDelta::microseconds((fraction * 1e6).round_ties_even() as i64);
    let value = match kind.read(&format!("{whole}{}", &rest[digits..])).ok()? {
        Value::Timestamp(time) => Value::Timestamp(time.checked_add_signed(micros)?),
        Value::Time(time) if time + micros < time => Value::text("24:00:00"),
        Value::Time(time) => Value::Time(time + micros),
        _ => return None,
    };
    Some(value.to_text().into_owned())
}
