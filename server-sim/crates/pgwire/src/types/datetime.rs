//! Writes dates and times in each `DateStyle`.

use super::buffer::{put, put_digits};
use super::style::{DateForm, DateOrder, Style};
use bytes::BytesMut;
use chrono::{DateTime, Datelike as _, NaiveDate, NaiveDateTime, NaiveTime, Timelike as _, Utc};
use hstream_zone::Zone;
use hstreamdb_proto::sql_value::interval::SECOND;
pub(super) use hstreamdb_proto::sql_value::pg_datetime::EPOCH_DAY;
use hstreamdb_proto::sql_value::pg_datetime::{MONTHS, WEEKDAYS};
use std::fmt::Write as _;

/// Binary forms count from January 1, 2000. This is that day in microseconds since 1970.
pub(super) const EPOCH_MICROS: i64 = 946_684_800 * SECOND;

pub(super) fn micros_of_day(time: NaiveTime) -> u64 {
    u64::from(time.num_seconds_from_midnight()) * 1_000_000 + u64::from(time.nanosecond() / 1000)
}

pub(super) fn write_date(date: NaiveDate, style: &Style, out: &mut BytesMut) {
    write_day(date, style, out);
    write_era(date, out);
}

/// Writes a `timestamp`.
pub(super) fn write_timestamp(time: NaiveDateTime, style: &Style, out: &mut BytesMut) {
    write_day_and_clock(time, style, out);
    write_era(time.date(), out);
}

/// Writes a `timestamptz` in the zone of the session.
pub(super) fn write_instant(time: DateTime<Utc>, style: &Style, out: &mut BytesMut) {
    let (local, offset) = in_zone(time, &style.zone);
    write_day_and_clock(local, style, out);
    if style.dates == DateForm::Iso {
        write_offset(offset, false, out);
    } else {
        put(out, " ");
        put(out, style.zone.abbreviation_at(time));
    }
    write_era(local.date(), out);
}

/// Writes an instant for JSON, which has one form in every `DateStyle`.
pub(super) fn write_json_instant(time: DateTime<Utc>, zone: &Zone, out: &mut BytesMut) {
    let (local, offset) = in_zone(time, zone);
    write_iso_day(local.date(), out);
    put(out, "T");
    write_clock(micros_of_day(local.time()), out);
    write_offset(offset, true, out);
    write_era(local.date(), out);
}

/// Returns the wall-clock time and its offset in seconds. An instant at the end of the calendar stays in UTC.
#[inline]
fn in_zone(time: DateTime<Utc>, zone: &Zone) -> (NaiveDateTime, i32) {
    let utc = time.naive_utc();
    if zone.is_utc() {
        return (utc, 0);
    }
    let offset = zone.offset_at(time);
    utc.checked_add_offset(offset).map_or((utc, 0), |local| (local, offset.local_minus_utc()))
}

pub(super) fn write_clock(micros: u64, out: &mut BytesMut) {
    let seconds = micros / 1_000_000;
    write_padded((seconds / 3600) as u32, out);
    write_part(b':', (seconds / 60 % 60) as u32, out);
    write_part(b':', (seconds % 60) as u32, out);
    write_fraction(micros, out);
}

/// Writes the fraction of a second, if there is one, without trailing zeros.
#[inline]
pub(super) fn write_fraction(micros: u64, out: &mut BytesMut) {
    let fraction = (micros % 1_000_000) as u32;
    if fraction != 0 {
        write_part(b'.', fraction / 10_000, out);
        write_padded(fraction / 100 % 100, out);
        write_padded(fraction % 100, out);
        let zeros = out.iter().rev().take_while(|digit| **digit == b'0').count();
        out.truncate(out.len() - zeros);
    }
}

#[inline]
fn write_offset(east: i32, needs_minutes: bool, out: &mut BytesMut) {
    let all = east.unsigned_abs();
    let minutes = all / 60 % 60;
    let seconds = all % 60;
    write_part(if east < 0 { b'-' } else { b'+' }, all / 3600, out);
    if needs_minutes || minutes != 0 || seconds != 0 {
        write_part(b':', minutes, out);
    }
    if seconds != 0 {
        write_part(b':', seconds, out);
    }
}

fn write_day_and_clock(time: NaiveDateTime, style: &Style, out: &mut BytesMut) {
    if style.dates == DateForm::Postgres {
        return write_with_names(time, style.order, out);
    }
    write_day(time.date(), style, out);
    put(out, " ");
    write_clock(micros_of_day(time.time()), out);
}

/// Writes `Thu Mar 14 13:05:00 2024`.
fn write_with_names(time: NaiveDateTime, order: DateOrder, out: &mut BytesMut) {
    let weekday = &WEEKDAYS[time.weekday().num_days_from_monday() as usize][..3];
    let month = &MONTHS[time.month0() as usize][..3];
    let day = time.day();
    let _ = match order {
        DateOrder::Dmy => write!(out, "{weekday} {day:02} {month} "),
        _ => write!(out, "{weekday} {month} {day:02} "),
    };
    write_clock(micros_of_day(time.time()), out);
    put(out, " ");
    write_year(time.date(), out);
}

#[inline]
fn write_day(date: NaiveDate, style: &Style, out: &mut BytesMut) {
    let (separator, order) = match style.dates {
        DateForm::Iso => return write_iso_day(date, out),
        DateForm::Sql => (b'/', style.order),
        DateForm::Postgres => (b'-', style.order),
        DateForm::German => (b'.', DateOrder::Dmy),
    };
    let (first, second) =
        if order == DateOrder::Dmy { (date.day(), date.month()) } else { (date.month(), date.day()) };
    write_padded(first, out);
    write_part(separator, second, out);
    put(out, [separator]);
    write_year(date, out);
}

fn write_iso_day(date: NaiveDate, out: &mut BytesMut) {
    write_year(date, out);
    write_part(b'-', date.month(), out);
    write_part(b'-', date.day(), out);
}

#[inline]
fn write_year(date: NaiveDate, out: &mut BytesMut) {
    let (_, year) = date.year_ce();
    write_padded(year / 100, out);
    write_padded(year % 100, out);
}

/// The era ends the whole value.
#[inline]
fn write_era(date: NaiveDate, out: &mut BytesMut) {
    if date.year() < 1 {
        put(out, " BC");
    }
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
