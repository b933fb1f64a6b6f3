//! Conversions and arithmetic of timestamps.

use crate::values::interval::Interval;
use crate::values::{Type, Value, from_millis, midnight, plausible_millis};
use chrono::{DateTime, Months, NaiveDateTime, TimeDelta, Utc};
use hstreamdb_proto::sql_error::Fault;

pub(crate) use hstream_zone::Zone;

pub(crate) const OUT_OF_RANGE: &str = "there is no such time";

/// Converts a TIMESTAMP, a DATE, a string, or milliseconds since the Unix epoch.
pub(crate) fn to_timestamp(value: &Value<'_>) -> Result<DateTime<Utc>, Fault> {
    match value {
        Value::Timestamp(time) => Ok(*time),
        Value::Date(date) => Ok(midnight(*date)),
        Value::Text(text) => to_timestamp(&Type::Timestamp.read(text)?),
        Value::Integer(millis) => {
            DateTime::from_timestamp_millis(*millis).ok_or_else(|| value.type_error("a time"))
        }
        _ => value.to_float().and_then(from_millis).ok_or_else(|| value.type_error("a time")),
    }
}

/// Like [`to_timestamp`], but refuses a number that is probably not in milliseconds.
pub(crate) fn to_plausible_timestamp(value: &Value<'_>) -> Result<DateTime<Utc>, Fault> {
    value.to_float().map_or_else(|| to_timestamp(value), plausible_millis)
}

/// Adds the months, then the days, then the rest. A day beyond the end of a month becomes its last day.
pub(crate) fn add(time: DateTime<Utc>, interval: Interval) -> Option<DateTime<Utc>> {
    let months = Months::new(interval.months.unsigned_abs());
    let time =
        if interval.months < 0 { time.checked_sub_months(months) } else { time.checked_add_months(months) }?;
    let time = time.checked_add_signed(TimeDelta::try_days(interval.days.into())?)?;
    time.checked_add_signed(TimeDelta::microseconds(interval.micros))
}

/// Like [`add`], with the months and the days on the wall clock of a zone.
pub(crate) fn add_in(mut time: DateTime<Utc>, interval: Interval, zone: Zone) -> Option<DateTime<Utc>> {
    for (months, days) in [(interval.months, 0), (0, interval.days)] {
        if (months, days) != (0, 0) {
            let local = add(zone.to_local(time).and_utc(), Interval { months, days, micros: 0 })?;
            time = zone.to_later_utc(local.naive_utc());
        }
    }
    time.checked_add_signed(TimeDelta::microseconds(interval.micros))
}

/// Reads a date, or a timestamp without an offset. Returns `None` for any other text.
pub(crate) fn wall_clock(text: &str) -> Option<NaiveDateTime> {
    let (date, clock) = text.trim_ascii().split_once([' ', 'T', 't']).unwrap_or((text, ""));
    let is_millis = date.len() == 13 && date.parse::<i64>().is_ok();
    if is_millis || !clock.bytes().all(|byte| byte.is_ascii_digit() || b":., ".contains(&byte)) {
        return None;
    }
    to_timestamp(&Value::text(text)).ok().map(|time| time.naive_utc())
}

/// The microseconds from `start` to `end`.
pub(crate) fn micros_between(start: DateTime<Utc>, end: DateTime<Utc>) -> i128 {
    i128::from(end.timestamp_micros()) - i128::from(start.timestamp_micros())
}

/// See [`Zone::of_argument`]. It also reads the form in which the binder passes the POSIX zone of a session.
pub(crate) fn zone(name: &str) -> Result<Zone, Fault> {
    let posix = name.starts_with('<').then(|| Zone::of_setting(name)).flatten().map(|(zone, _)| zone);
    posix
        .or_else(|| Zone::of_argument(name))
        .ok_or_else(|| Value::text(name).type_error("a time zone such as 'Europe/Berlin', 'UTC' or '+02:00'"))
}
