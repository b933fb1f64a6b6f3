//! NIFs that convert between maps and the payloads of structured records.

use crate::{
    binaries::binary_term,
    budget::Budget,
    errors::error_term,
    map_decoder::{Form, decode_map},
    map_encoder::encode_map,
    records::payload_from,
    reply::start,
};
use rustler::{Binary, Encoder, Env, Term};

mod atoms {
    rustler::atoms! { ok, busy }
}

/// The largest payload that a normal scheduler decodes. It has at most a thousand values.
const MAX_SMALL_BYTES: usize = 2048;

/// Encodes a small, plain map. Returns `busy` for any other term.
#[rustler::nif]
fn hrecord_encode_small<'a>(env: Env<'a>, fields: Term<'a>) -> Term<'a> {
    let mut payload = Vec::new();
    let mut budget = Budget::SMALL;
    let encoded = encode_map(fields, &mut budget, &mut payload);
    budget.report_small(env);
    match encoded {
        Ok(()) => (atoms::ok(), binary_term(env, &payload)).encode(env),
        Err(_) => atoms::busy().encode(env),
    }
}

/// Encodes a map as a structured record.
#[rustler::nif(schedule = "DirtyCpu")]
fn hrecord_encode<'a>(env: Env<'a>, fields: Term<'a>) -> Term<'a> {
    match payload_from(fields) {
        Ok(record) => (atoms::ok(), binary_term(env, &record.payload)).encode(env),
        Err(error) => error_term(env, &error),
    }
}

/// Decodes a small payload. Returns `busy` for a large one.
#[rustler::nif]
fn hrecord_decode_small<'a>(env: Env<'a>, payload: Binary<'a>, form: Form) -> Term<'a> {
    if payload.len() > MAX_SMALL_BYTES {
        return atoms::busy().encode(env);
    }
    // Without this, a loop of calls would run for tens of milliseconds before the process yields.
    rustler::schedule::consume_timeslice(env, 1 + (payload.len() / 256) as i32);
    decoded(env, &payload, form)
}

/// Decodes a payload on the runtime, because deep nesting could overflow a dirty scheduler's stack.
#[rustler::nif(schedule = "DirtyCpu")]
fn hrecord_decode<'a>(env: Env<'a>, payload: Binary<'a>, form: Form) -> Term<'a> {
    let payload = payload.to_vec();
    start(env, async move { Ok(payload) }, move |env, payload| decoded(env, &payload, form))
}

fn decoded<'a>(env: Env<'a>, payload: &[u8], form: Form) -> Term<'a> {
    match decode_map(env, payload, form) {
        Ok(fields) => (atoms::ok(), fields).encode(env),
        Err(error) => error_term(env, &error),
    }
}
