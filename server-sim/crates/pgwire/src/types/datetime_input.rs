//! Reads dates and times.
//!
//! Unlike SQL's conversions, PostgreSQL ignores the parts that a type lacks. Drivers rely on that: JDBC sends a date as
//! `2024-01-15 +01`, and node-postgres sends a `timestamp` with the client's offset.

use super::Base;
use super::datetime::{EPOCH_DAY, EPOCH_MICROS};
use super::input::Refusal;
use super::style::Style;
use chrono::{DateTime, NaiveDate, NaiveTime, TimeDelta};
use hstream_zone::Zone;
use hstreamdb_proto::sql_value::Value;
use hstreamdb_proto::sql_value::interval::{DAY, SECOND};
use hstreamdb_proto::sql_value::pg_datetime::{self, DateOrder, Invalid, Parts, Suffix};

/// November 24, 4714 BC, which is PostgreSQL's first day, in days since 2000.
const FIRST_DAY: i64 = -2_451_545;

/// Converts the count of a binary form: days for a date, and otherwise microseconds.
pub(super) fn of_count(base: Base, count: i64) -> Result<Value<'static>, Refusal> {
    let value = match (base, count) {
        (Base::Time, 0..DAY) => Some(Value::Time(NaiveTime::MIN + TimeDelta::microseconds(count))),
        (Base::Date, -0x8000_0000 | 0x7fff_ffff) | (_, i64::MIN | i64::MAX) => {
            return Err(Refusal::NotFinite);
        }
        (Base::Date, FIRST_DAY..) => EPOCH_DAY
            .checked_add(count as i32)
            .and_then(NaiveDate::from_num_days_from_ce_opt)
            .map(Value::Date),
        (Base::Timestamp | Base::TimestampTz, _) if count >= FIRST_DAY * DAY => {
            count.checked_add(EPOCH_MICROS).and_then(DateTime::from_timestamp_micros).map(Value::Timestamp)
        }
        _ => None,
    };
    value.ok_or(Refusal::OutOfRange)
}

pub(super) fn parse(base: Base, text: &str, style: &Style) -> Result<Value<'static>, Refusal> {
    let read = if base == Base::Time { pg_datetime::read_time } else { pg_datetime::read };
    let Parts { days, micros, zone } = read(text, style.order).map_err(|invalid| match invalid {
        Invalid::Malformed => Refusal::Malformed,
        Invalid::NotFinite => Refusal::NotFinite,
        Invalid::OutOfRange => [(DateOrder::Mdy, "MDY"), (DateOrder::Dmy, "DMY"), (DateOrder::Ymd, "YMD")]
            .into_iter()
            .find(|(order, _)| read(text, *order).is_ok())
            .map_or(Refusal::OutOfRange, |(_, name)| Refusal::NeedsDateOrder(name)),
    })?;
    let named = match zone {
        Some(Suffix::Name(name)) => Some(Zone::of_setting(name).ok_or(Refusal::Malformed)?.0),
        _ => None,
    };
    let local = days * DAY + micros;
    let count = match (base, zone) {
        (Base::Time, _) => micros,
        (Base::Date, _) => days,
        (Base::Timestamp, _) => local,
        (_, Some(Suffix::Offset(east))) => local - i64::from(east) * SECOND,
        _ => instant(local, named.as_ref().unwrap_or(&style.zone)).ok_or(Refusal::OutOfRange)?,
    };
    of_count(base, count)
}

/// Converts a wall-clock time. Both counts are microseconds since 2000.
fn instant(local: i64, zone: &Zone) -> Option<i64> {
    if zone.is_utc() {
        return Some(local);
    }
    let local = DateTime::from_timestamp_micros(local + EPOCH_MICROS)?.naive_utc();
    Some(zone.to_later_utc(local).timestamp_micros() - EPOCH_MICROS)
}
