//! Converts result rows to maps of native values.

use crate::{
    binaries::{Names, binary_term},
    maps::map,
    tags,
    value::json_term,
};
use hstreamdb::{
    Interval, SqlValue, TypedRow,
    bindings::chrono::{Datelike as _, NaiveDate, NaiveTime, Timelike as _},
};
use rustler::{Encoder, Env, Term};

pub fn typed_term<'a>(env: Env<'a>, names: &mut Names<'a>, row: TypedRow) -> Term<'a> {
    map(env, row.into_iter().map(|(name, value)| (names.term(name), native_term(env, names, value))))
}

pub fn native_term<'a>(env: Env<'a>, names: &mut Names<'a>, value: SqlValue) -> Term<'a> {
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
        SqlValue::Bytes(bytes) => (tags::bytes(), binary_term(env, &bytes)).encode(env),
        SqlValue::Array(items) => {
            items.into_iter().map(|item| native_term(env, names, item)).collect::<Vec<_>>().encode(env)
        }
        SqlValue::Object(fields) => typed_term(env, names, fields),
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
