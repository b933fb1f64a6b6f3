//! Time zones, and conversions and arithmetic of timestamps.

use crate::values::interval::Interval;
use crate::values::{Type, Value, from_millis, midnight, plausible_millis};
use chrono::{DateTime, FixedOffset, Months, NaiveDateTime, Offset as _, TimeDelta, TimeZone as _, Utc};
use chrono_tz::{TZ_VARIANTS, Tz};
use hstreamdb_proto::sql_error::Fault;
use std::fmt;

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

/// The microseconds from `start` to `end`.
pub(crate) fn micros_between(start: DateTime<Utc>, end: DateTime<Utc>) -> i128 {
    i128::from(end.timestamp_micros()) - i128::from(start.timestamp_micros())
}

/// A time zone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Zone {
    Named(Tz),
    Fixed(FixedOffset),
}

/// Looks up an IANA name in any case, or parses an offset east of UTC such as `+02:00` or `UTC+2`.
pub(crate) fn zone(name: &str) -> Result<Zone, Fault> {
    let any_case = || TZ_VARIANTS.iter().copied().find(|zone| zone.name().eq_ignore_ascii_case(name));
    let named =
        name.parse().ok().or_else(any_case).or_else(|| name.eq_ignore_ascii_case("Z").then_some(Tz::UTC));
    named
        .map(Zone::Named)
        .or_else(|| offset(name).map(Zone::Fixed))
        .ok_or_else(|| Value::text(name).type_error("a time zone such as 'Europe/Berlin', 'UTC' or '+02:00'"))
}

fn offset(name: &str) -> Option<FixedOffset> {
    let name = name.strip_prefix("UTC").or_else(|| name.strip_prefix("GMT")).unwrap_or(name);
    let digits = name.strip_prefix(['+', '-']).filter(|digits| !digits.contains(['+', '-']))?;
    let basic = || digits.split_at_checked(2).filter(|_| digits.len() == 4);
    let (hours, minutes) = digits.split_once(':').or_else(basic).unwrap_or((digits, "0"));
    let minutes = minutes.parse::<u8>().ok().filter(|minutes| *minutes < 60)?;
    let seconds = i32::from(hours.parse::<u8>().ok()?) * 3600 + i32::from(minutes) * 60;
    FixedOffset::east_opt(if name.starts_with('-') { -seconds } else { seconds })
}

impl Zone {
    pub(crate) const UTC: Zone = Zone::Named(Tz::UTC);

    /// The offset from UTC at an instant.
    pub(crate) fn offset_at(self, time: DateTime<Utc>) -> FixedOffset {
        match self {
            Zone::Named(zone) => zone.offset_from_utc_datetime(&time.naive_utc()).fix(),
            Zone::Fixed(offset) => offset,
        }
    }

    /// The wall-clock time at an instant.
    pub(crate) fn to_local(self, time: DateTime<Utc>) -> NaiveDateTime {
        time.naive_utc().checked_add_offset(self.offset_at(time)).unwrap_or(time.naive_utc())
    }

    /// The instant of a wall-clock time: the earlier one if the time occurs twice, and the end of the gap if it is
    /// skipped.
    pub(crate) fn to_utc(self, local: NaiveDateTime) -> DateTime<Utc> {
        let instant = match self {
            Zone::Named(zone) => {
                let after_gap = || chrono_tz::GapInfo::new(&local, &zone)?.end;
                zone.from_local_datetime(&local).earliest().or_else(after_gap).map(|time| time.naive_utc())
            }
            Zone::Fixed(offset) => local.checked_sub_offset(offset),
        };
        instant.unwrap_or(local).and_utc()
    }

    /// PostgreSQL's instant of a wall-clock time: the later one if the time occurs twice. A skipped time has the
    /// earlier offset.
    pub(crate) fn to_later_utc(self, local: NaiveDateTime) -> DateTime<Utc> {
        let Zone::Named(zone) = self else { return self.to_utc(local) };
        let in_gap = || {
            let before = self.to_utc(local).checked_sub_signed(TimeDelta::seconds(1))?;
            local.checked_sub_offset(self.offset_at(before))
        };
        let latest = zone.from_local_datetime(&local).latest().map(|time| time.naive_utc());
        latest.or_else(in_gap).unwrap_or(local).and_utc()
    }
}

impl fmt::Display for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Zone::Named(zone) => f.write_str(zone.name()),
            Zone::Fixed(offset) => write!(f, "{offset}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zones_are_names_or_offsets() {
        for (name, expected) in [
            ("europe/berlin", "Europe/Berlin"),
            ("utc", "UTC"),
            ("+02:00", "+02:00"),
            ("-0530", "-05:30"),
            ("UTC+2", "+02:00"),
        ] {
            assert_eq!(zone(name).unwrap().to_string(), expected);
        }
        for name in ["", "Berlin", "+24", "+1:60", "+-1", "+üü"] {
            assert!(zone(name).is_err(), "{name}");
        }
    }

    #[test]
    fn skipped_and_repeated_local_times_have_one_instant() {
        let utc = |local: &str| zone("Europe/Berlin").unwrap().to_utc(local.parse().unwrap()).to_string();
        assert_eq!(utc("2024-03-31T02:30:00"), "2024-03-31 01:00:00 UTC");
        assert_eq!(utc("2024-10-27T02:30:00"), "2024-10-27 00:30:00 UTC");
        assert_eq!(utc("2024-07-01T12:00:00"), "2024-07-01 10:00:00 UTC");
    }
}
