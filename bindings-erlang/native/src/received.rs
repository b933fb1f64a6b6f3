//! Converts received batches to terms.

use crate::{
    binaries::binary_term,
    client::Native,
    errors::error_term_with,
    ids::{Ids, id_term},
    maps::map,
};
use hstreamdb::{
    PayloadKind, ReceivedBatch, ReceivedRecord, RecordId, Result,
    bindings::{BatchContent, RecordLocation},
};
use rustler::{Atom, Binary, Encoder, Env, NewBinary, Term};
use std::ops::Range;

mod atoms {
    rustler::atoms! { id, key, payload, kind, raw, hrecord, attributes, publish_time_ms }
}

/// Maximum size of a binary that is stored on the process heap.
const ON_HEAP: usize = 64;
/// A payload that the application retains keeps at most this multiple of its size in memory.
const SHARED: usize = 8;

/// A list of records, or `{error, Map}` for a batch that cannot be decoded.
pub fn records_term<'a>(env: Env<'a>, batch: &ReceivedBatch, native: Native) -> Term<'a> {
    match received_terms(env, batch, native) {
        Ok(records) => records.encode(env),
        Err(error) => error_term_with(env, &error, native.absent()),
    }
}

/// One term for each record: `#{id, key, payload, kind, attributes, publish_time_ms}`.
///
/// # Errors
/// `Codec` for a batch that cannot be decoded.
pub fn received_terms<'a>(env: Env<'a>, batch: &ReceivedBatch, native: Native) -> Result<Vec<Term<'a>>> {
    part_terms(env, batch, 0..batch.len(), &[native.pair(env)])
}

/// Like [`received_terms`], for the records at some indexes. Each record also has the pairs of `shared`.
pub fn part_terms<'a>(
    env: Env<'a>,
    batch: &ReceivedBatch,
    part: Range<usize>,
    shared: &[Option<(Atom, Term<'a>)>],
) -> Result<Vec<Term<'a>>> {
    let content = batch.content()?;
    let records = content.records().get(part.clone()).unwrap_or_default();
    let none = Term::map_new(env);
    // The records are updates of this map, so they share its tuple of keys.
    let first = [
        (atoms::attributes(), none),
        (atoms::id(), none),
        (atoms::key(), binary_term(env, b"")),
        (atoms::kind(), atoms::raw().encode(env)),
        (atoms::payload(), none),
        (atoms::publish_time_ms(), batch.publish_time_ms().encode(env)),
    ];
    let mut template =
        map(env, first.iter().chain(shared.iter().flatten()).map(|(name, value)| (name.encode(env), *value)));
    let mut last_key = "".as_bytes();
    let mut last_kind = PayloadKind::Raw;
    let mut last_time = batch.publish_time_ms();
    let mut times = part.clone().map(|position| batch.publish_time_ms_at(position));
    let mut ids = Ids::new(env);
    let term = |((id, record), payload): ((&RecordId, &RecordLocation), Term<'a>)| {
        // Consecutive records often have the same time, key and kind.
        if let Some(time) = times.next().filter(|time| *time != last_time) {
            (last_time, template) = (time, with(template, atoms::publish_time_ms(), time.encode(env)));
        }
        let key = content.slice(record.key());
        // `memcmp` is slow for the dangling pointer of an empty slice.
        if key.len() != last_key.len() || (!key.is_empty() && key != last_key) {
            (last_key, template) = (key, with(template, atoms::key(), binary_term(env, key)));
        }
        if record.kind() != last_kind {
            last_kind = record.kind();
            template = with(template, atoms::kind(), kind_atom(last_kind).encode(env));
        }
        let term = with(with(template, atoms::id(), ids.term(id)), atoms::payload(), payload);
        if !record.has_attributes() {
            return term;
        }
        let pairs = content.attributes_of(record).map(|(name, value)| (name.encode(env), value.encode(env)));
        with(term, atoms::attributes(), map(env, pairs))
    };
    let ids = batch.ids().get(part).unwrap_or_default();
    Ok(ids.iter().zip(records).zip(payload_terms(env, content, records)).map(term).collect())
}

/// The term of one record, with the further pairs of `extra`.
pub fn record_term<'a>(
    env: Env<'a>,
    record: &ReceivedRecord,
    extra: &[Option<(Atom, Term<'a>)>],
) -> Term<'a> {
    let attributes = record.attributes.iter().map(|(name, value)| (name.encode(env), value.encode(env)));
    let pairs = [
        (atoms::attributes(), map(env, attributes)),
        (atoms::id(), id_term(env, &record.id)),
        (atoms::key(), record.key.encode(env)),
        (atoms::kind(), kind_atom(record.kind).encode(env)),
        (atoms::payload(), binary_term(env, &record.payload)),
        (atoms::publish_time_ms(), record.publish_time_ms.encode(env)),
    ];
    map(env, pairs.iter().chain(extra.iter().flatten()).map(|(name, value)| (name.encode(env), *value)))
}

fn kind_atom(kind: PayloadKind) -> Atom {
    if kind == PayloadKind::Raw { atoms::raw() } else { atoms::hrecord() }
}

/// Replaces the value of a key that the map has.
fn with<'a>(map: Term<'a>, key: Atom, value: Term<'a>) -> Term<'a> {
    map.map_update(key, value).unwrap_or(map)
}

/// Builds the payload terms. Adjacent payloads share a binary, because allocating and freeing one each costs more than
/// the copy. One binary per batch would be faster, but a single retained record would then keep the whole batch.
fn payload_terms<'a>(env: Env<'a>, content: &BatchContent, records: &[RecordLocation]) -> Vec<Term<'a>> {
    let payloads: Vec<&[u8]> = records.iter().map(|record| content.payload_of(record)).collect();
    let mut terms = Vec::with_capacity(payloads.len());
    let mut left = payloads.as_slice();
    while !left.is_empty() {
        let (together, rest) = left.split_at(neighbours(left));
        match together {
            [alone] => terms.push(binary_term(env, alone)),
            _ => share(env, together, &mut terms),
        }
        left = rest;
    }
    terms
}

/// Returns how many of the first payloads can share a binary within the limit of [`SHARED`].
fn neighbours(payloads: &[&[u8]]) -> usize {
    let mut bytes = 0;
    let mut smallest = usize::MAX;
    let fits = |payload: &&&[u8]| {
        bytes += payload.len();
        smallest = smallest.min(payload.len());
        payload.len() > ON_HEAP && bytes <= smallest.saturating_mul(SHARED)
    };
    payloads.iter().take_while(fits).count().max(1)
}

fn share<'a>(env: Env<'a>, payloads: &[&[u8]], terms: &mut Vec<Term<'a>>) {
    let mut binary = NewBinary::new(env, payloads.iter().map(|payload| payload.len()).sum());
    let mut free = binary.as_mut_slice();
    for payload in payloads {
        let (target, rest) = free.split_at_mut(payload.len());
        target.copy_from_slice(payload);
        free = rest;
    }
    let binary = Binary::from(binary);
    let mut start = 0;
    for payload in payloads {
        let part = binary.make_subbinary(start, payload.len());
        terms.push(part.map_or_else(|_| binary_term(env, payload), Term::from));
        start += payload.len();
    }
}
