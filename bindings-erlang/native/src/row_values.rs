//! Converts result rows to maps of plain or native values.

use crate::{maps::map, value::json_term};
use hstreamdb::{
    Interval, Row, SqlValue, TypedRow,
    bindings::chrono::{Datelike as _, NaiveDate, NaiveTime, Timelike as _},
};
use rustler::{Encoder, Env, NewBinary, Term};

/// The tags of the values that JSON lacks.
pub mod tags {
    rustler::atoms! { date, time, timestamp, interval, decimal, bytes }
}

pub fn plain_term(env: Env<'_>, row: Row) -> Term<'_> {
    json_term(env, row.into())
}

pub fn typed_term(env: Env<'_>, row: TypedRow) -> Term<'_> {
    map(env, row.into_iter().map(|(name, value)| (name.encode(env), native_term(env, value))))
}

fn native_term(env: Env<'_>, value: SqlValue) -> Term<'_> {
    match value {
        SqlValue::Decimal(digits) => (tags::decimal(), digits).encode(env),
        SqlValue::Date(date) => (tags::date(), date_parts(date)).encode(env),
        SqlValue::Time(time) => (tags::time(), time_parts(env, time)).encode(env),
        SqlValue::Timestamp(at) => {
            (tags::timestamp(), (date_parts(at.date_naive()), time_parts(env, at.time()))).encode(env)
        }
        SqlValue::Interval(Interval { months, days, micros }) => {
            (tags::interval(), (months, days, micros)).encode(env)
        }
        SqlValue::Bytes(bytes) => {
            let mut binary = NewBinary::new(env, bytes.len());
            binary.copy_from_slice(&bytes);
            (tags::bytes(), Term::from(binary)).encode(env)
        }
        SqlValue::Array(items) => {
            items.into_iter().map(|item| native_term(env, item)).collect::<Vec<_>>().encode(env)
        }
        SqlValue::Object(fields) => typed_term(env, fields),
        other => json_term(env, other.to_plain()),
    }
}

fn date_parts(date: NaiveDate) -> (i32, u32, u32) {
    (date.year(), date.month(), date.day())
}

/// The seconds are a float only if they have a fraction, so that other times fit the `calendar` module.
fn time_parts(env: Env<'_>, time: NaiveTime) -> (u32, u32, Term<'_>) {
    let nanos = f64::from(time.second()) * 1e9 + f64::from(time.nanosecond());
    let seconds = if time.nanosecond() == 0 { time.second().encode(env) } else { (nanos / 1e9).encode(env) };
    (time.hour(), time.minute(), seconds)
}
