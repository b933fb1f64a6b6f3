//! NIFs for codecs, which convert between structured records and maps of native values.

use crate::{
    binaries::{Names, binary_term},
    budget::Budget,
    errors::error_term,
    row_values::native_term,
    tags,
    typed_encoder::{Refusal, encode_typed},
};
use hstreamdb::{
    Error, ErrorKind, SqlValue,
    bindings::{chrono::NaiveDateTime, decimal_parameter},
};
use rustler::{Atom, Binary, Encoder, Env, Term};

mod atoms {
    rustler::atoms! { ok, error, busy }
}

/// The longest text that is parsed. It fits the largest integer that is encoded.
const MAX_TEXT_BYTES: usize = 100_000;

/// Encodes a small map. Returns `busy` for a large one.
#[rustler::nif]
fn typed_encode_small<'a>(env: Env<'a>, fields: Term<'a>) -> Term<'a> {
    let mut budget = Budget::SMALL;
    let encoded = encode(env, fields, &mut budget);
    budget.report_small(env);
    encoded
}

#[rustler::nif(schedule = "DirtyCpu")]
fn typed_encode<'a>(env: Env<'a>, fields: Term<'a>) -> Term<'a> {
    let mut budget = Budget::UNLIMITED;
    encode(env, fields, &mut budget)
}

fn encode<'a>(env: Env<'a>, fields: Term<'a>, budget: &mut Budget) -> Term<'a> {
    match encode_typed(fields, budget, |payload| binary_term(env, payload)) {
        Ok(payload) => (atoms::ok(), payload).encode(env),
        Err(Refusal::TooLarge) => atoms::busy().encode(env),
        Err(Refusal::Invalid(path, reason)) => {
            let error = Error::new(ErrorKind::InvalidArgument, "encode value");
            error_term(env, &error.with_message(path.describe(&reason)))
        }
    }
}

/// Parses the plain text of a native value with this tag. Returns `{ok, Value}` or `error`.
#[rustler::nif]
fn parse_native<'a>(env: Env<'a>, tag: Atom, text: Binary<'a>) -> Term<'a> {
    let text = Some(text.as_slice()).filter(|text| text.len() <= MAX_TEXT_BYTES);
    match text.and_then(|text| parse(tag, std::str::from_utf8(text).ok()?)) {
        Some(value) => (atoms::ok(), native_term(env, &mut Names::new(env), value)).encode(env),
        None => atoms::error().encode(env),
    }
}

fn parse(tag: Atom, text: &str) -> Option<SqlValue> {
    if tag == tags::decimal() {
        decimal_parameter(text).ok()
    } else if tag == tags::date() {
        text.parse().ok().map(SqlValue::Date)
    } else if tag == tags::time() {
        text.parse().ok().map(SqlValue::Time)
    } else if tag == tags::interval() {
        text.parse().ok().map(SqlValue::Interval)
    } else {
        // SQL also reads a time without a zone as UTC.
        let in_utc = || text.parse::<NaiveDateTime>().map(|time| time.and_utc());
        text.parse().or_else(|_| in_utc()).ok().map(SqlValue::Timestamp)
    }
}
