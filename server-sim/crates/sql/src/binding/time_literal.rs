//! Adapts the literals of dates and times that PostgreSQL reads differently than our casts do.

use super::scope::Binder;
use crate::expressions::functions::time_input::{TimeReader, order_error};
use crate::values::declared::Scalar;
use crate::values::{Type, Value};
use chrono::TimeDelta;
use hstream_query::engine::ZoneUse;
use hstreamdb_proto::sql_error::Fault;
use std::borrow::Cow;

impl Binder<'_> {
    /// Converts the literal of a date or a time to the text that casts read.
    pub(super) fn time_text<'t>(&self, to: Scalar, text: &'t str) -> Result<Cow<'t, str>, Fault> {
        // In UTC, the forms that casts read keep the values of release 0.8, where `GMT+3` is east.
        if let Some(value) = self.zone().and_then(|_| self.time_in_any_form(to, text)) {
            return Ok(value.to_text().into_owned().into());
        }
        let local = without_offset(to, text);
        let plain = rounded(to.kind(), local).map_or(local.into(), Cow::Owned);
        // A cast would take the first number of `01-02-03` for the year.
        let year_digits = text.trim_start().bytes().take_while(u8::is_ascii_digit).count();
        match (to.kind().read(&plain).is_ok(), to == Scalar::Time || year_digits >= 4) {
            (true, true) if to == Scalar::TimestampTz => Ok(self.with_offset(text).map_or(plain, Cow::Owned)),
            (true, true) => Ok(plain),
            (is_cast, _) => match self.time_in_any_form(to, text) {
                Some(value) => Ok(value.to_text().into_owned().into()),
                None if is_cast => Err(order_error(text)),
                // The cast reports the error.
                None => Ok(plain),
            },
        }
    }

    fn time_in_any_form(&self, to: Scalar, text: &str) -> Option<Value<'static>> {
        let reader =
            TimeReader { to, order: self.rules.session.date_order, zone: self.zone().unwrap_or_default() };
        let (value, is_local) = reader.read(text)?;
        if is_local {
            self.note_zone(ZoneUse::LocalTime);
        }
        Some(value)
    }
}

/// Removes the offset for a type without a zone.
fn without_offset(to: Scalar, text: &str) -> &str {
    let local = || {
        let text = text.trim();
        let clock = text.find([' ', 'T', 't', ':'])?;
        let (local, offset) = text.split_at(clock + text[clock..].find(['+', '-'])?);
        Type::Timestamp.read(&format!("2000-01-01 00:00{offset}")).is_ok().then(|| local.trim_end())
    };
    matches!(to, Scalar::Date | Scalar::Time | Scalar::Timestamp).then(local).flatten().unwrap_or(text)
}

/// Rounds a time to microseconds, and removes the time of a date. Returns `None` if the text can stay.
fn rounded(kind: Type, text: &str) -> Option<String> {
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
