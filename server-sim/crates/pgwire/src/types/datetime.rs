//! Writes dates, times and intervals, with `DateStyle` ISO and `IntervalStyle` postgres.

use super::buffer::{put, put_digits};
use bytes::BytesMut;
use chrono::{DateTime, Datelike as _, NaiveDate, NaiveTime, Timelike as _, Utc};
use hstreamdb_proto::sql_value::interval::{Interval, SECOND};

/// Binary forms count from January 1, 2000. This is that day in the common era, and in microseconds since 1970.
pub(super) const EPOCH_DAY: i32 = 730_120;
pub(super) const EPOCH_MICROS: i64 = 946_684_800 * SECOND;

pub(super) fn micros_of_day(time: NaiveTime) -> u64 {
    u64::from(time.num_seconds_from_midnight()) * 1_000_000 + u64::from(time.nanosecond() / 1000)
}

pub(super) fn write_date(date: NaiveDate, out: &mut BytesMut) {
    let era = write_day(date, out);
    put(out, era);
}

/// Sessions are in UTC, so `offset` is a constant.
pub(super) fn write_timestamp(time: DateTime<Utc>, separator: u8, offset: &str, out: &mut BytesMut) {
    let time = time.naive_utc();
    let era = write_day(time.date(), out);
    put(out, [separator]);
    write_clock(micros_of_day(time.time()), out);
    put(out, offset);
    put(out, era);
}

/// Writes hours, minutes, seconds, and a fraction without trailing zeros.
pub(super) fn write_clock(micros: u64, out: &mut BytesMut) {
    let (seconds, fraction) = (micros / 1_000_000, (micros % 1_000_000) as u32);
    write_padded((seconds / 3600) as u32, out);
    write_part(b':', (seconds / 60 % 60) as u32, out);
    write_part(b':', (seconds % 60) as u32, out);
    if fraction != 0 {
        write_part(b'.', fraction / 10_000, out);
        write_padded(fraction / 100 % 100, out);
        write_padded(fraction % 100, out);
        let zeros = out.iter().rev().take_while(|digit| **digit == b'0').count();
        out.truncate(out.len() - zeros);
    }
}

pub(super) fn write_interval(Interval { months, days, micros }: Interval, out: &mut BytesMut) {
    let mut previous = 0;
    let separator = |previous: i32, is_positive: bool| match previous {
        0 => "",
        ..0 if is_positive => " +",
        _ => " ",
    };
    for (count, unit) in [(months / 12, " year"), (months % 12, " mon"), (days, " day")] {
        if count != 0 {
            put(out, separator(previous, count > 0));
            put_digits(out, count.into());
            put(out, unit);
            put(out, if count == 1 { "" } else { "s" });
            previous = count;
        }
    }
    if micros != 0 || previous == 0 {
        put(out, separator(previous, micros > 0));
        put(out, if micros < 0 { "-" } else { "" });
        write_clock(micros.unsigned_abs(), out);
    }
}

/// Returns the suffix for the era, which ends the whole value.
fn write_day(date: NaiveDate, out: &mut BytesMut) -> &'static str {
    let (is_common_era, year) = date.year_ce();
    write_padded(year / 100, out);
    write_padded(year % 100, out);
    write_part(b'-', date.month(), out);
    write_part(b'-', date.day(), out);
    if is_common_era { "" } else { " BC" }
}

#[inline]
fn write_part(separator: u8, number: u32, out: &mut BytesMut) {
    put(out, [separator]);
    write_padded(number, out);
}

/// Writes at least two digits.
#[inline]
fn write_padded(number: u32, out: &mut BytesMut) {
    match number {
        ..100 => put(out, [b'0' + (number / 10) as u8, b'0' + (number % 10) as u8]),
        _ => put_digits(out, number.into()),
    }
}
