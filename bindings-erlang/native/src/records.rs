//! Converts record lists and received batches to and from terms.

use crate::{
    errors::error_term,
    ids::Ids,
    maps::map,
    reply::start,
    value::{json_from, json_term},
};
use hstreamdb::{
    Error, ErrorKind, HRecord, PayloadKind, ReceivedBatch, ReceivedRecord, Record, RecordBatch, RecordId,
    Result,
    bindings::{BatchContent, RecordLocation, RecordView},
};
use rustler::{Atom, Binary, Encoder, Env, ListIterator, NewBinary, Term, types::tuple::get_tuple};
use serde_json::Value as Json;

mod atoms {
    rustler::atoms! { ok, id, key, payload, kind, raw, hrecord, attributes, publish_time_ms, json }
}

/// Maximum size of a binary that is stored on the process heap.
const ON_HEAP: usize = 64;
/// A payload that the application retains keeps at most this multiple of its size in memory.
const SHARED: usize = 8;

/// Borrows a list of `{Key, Payload}` binaries. Returns `None` for any other term, or if a key is not UTF-8.
pub fn plain_records(term: Term<'_>) -> Option<Vec<RecordView<'_>>> {
    // An improper list has no length.
    let mut records = Vec::with_capacity(term.list_length().ok()?);
    for record in term.decode::<ListIterator<'_>>().ok()? {
        let (key, payload): (Binary<'_>, Binary<'_>) = record.decode().ok()?;
        records.push(RecordView::raw(std::str::from_utf8(key.as_slice()).ok()?, payload.as_slice()));
    }
    Some(records)
}

/// Copies a list of `{Key, Payload}` and `{Key, Payload, Attributes}` into one buffer. A payload is a binary or a
/// structured record: a map, `{json, Text}`, or the received form `{hrecord, Bytes}`.
pub fn batch_from(term: Term<'_>) -> Result<RecordBatch> {
    let list: ListIterator<'_> = term.decode().map_err(|_| malformed("a list of records is expected"))?;
    let mut records = Vec::new();
    let mut bytes = 0;
    for record in list {
        let plain = record.decode::<(Binary<'_>, Binary<'_>)>();
        bytes += plain.as_ref().map_or(0, |(_, payload)| payload.len());
        records.push(plain.map_err(|_| record));
    }
    let mut batch = RecordBatch::with_capacity(records.len(), bytes);
    for record in &records {
        match record {
            Ok((key, payload)) => batch.push(key_from(key)?, payload.as_slice()),
            Err(record) => batch.push_record(&record_from(*record)?),
        }
    }
    Ok(batch)
}

fn record_from(term: Term<'_>) -> Result<Record> {
    let parts = get_tuple(term).unwrap_or_default();
    let (key, payload, attributes) = match parts.as_slice() {
        [key, payload] => (key, payload, None),
        [key, payload, attributes] => (key, payload, Some(attributes)),
        _ => return Err(malformed("a record is a key, a payload and perhaps attributes")),
    };
    let key: Binary<'_> = key.decode().map_err(|_| malformed("a key is text"))?;
    let mut record = payload_from(*payload)?.with_key(key_from(&key)?);
    if let Some(attributes) = attributes {
        record.attributes = attributes.decode().map_err(|_| malformed("attributes are pairs of texts"))?;
    }
    Ok(record)
}

fn payload_from(term: Term<'_>) -> Result<Record> {
    if let Ok(payload) = term.decode::<Binary<'_>>() {
        return Ok(Record::raw(payload.as_slice().to_vec()));
    }
    if let Ok((tag, text)) = term.decode::<(Atom, String)>()
        && tag == atoms::json()
    {
        return Record::hrecord_json(&text);
    }
    if let Ok((tag, encoded)) = term.decode::<(Atom, Binary<'_>)>()
        && tag == atoms::hrecord()
    {
        return Ok(Record { kind: PayloadKind::HRecord, ..Record::raw(encoded.as_slice().to_vec()) });
    }
    HRecord::from_serialize(&json_from(term)?).map(|hrecord| Record::hrecord(&hrecord))
}

fn key_from<'a>(key: &'a Binary<'_>) -> Result<&'a str> {
    std::str::from_utf8(key.as_slice()).map_err(|_| malformed("a key is not UTF-8"))
}

fn malformed(reason: &str) -> Error {
    Error::new(ErrorKind::InvalidArgument, "append").with_message(reason)
}

/// A list of records, or `{error, Map}` for a batch that cannot be decoded.
pub fn records_term<'a>(env: Env<'a>, batch: &ReceivedBatch) -> Term<'a> {
    match received_terms(env, batch) {
        Ok(records) => records.encode(env),
        Err(error) => error_term(env, &error),
    }
}

/// One term for each record: `#{id, key, payload, kind, attributes, publish_time_ms}`.
///
/// # Errors
/// `Codec` for a batch that cannot be decoded.
pub fn received_terms<'a>(env: Env<'a>, batch: &ReceivedBatch) -> Result<Vec<Term<'a>>> {
    let content = batch.content()?;
    // In map key order, so that the VM does not sort them for every record.
    let names = [
        atoms::attributes(),
        atoms::id(),
        atoms::key(),
        atoms::kind(),
        atoms::payload(),
        atoms::publish_time_ms(),
    ];
    let names = names.map(|name| name.encode(env));
    let kinds = [atoms::raw(), atoms::hrecord()].map(|kind| kind.encode(env));
    let publish_time = batch.publish_time_ms().encode(env);
    let none = Term::map_new(env);
    let mut ids = Ids::new(env);
    // Consecutive records often have the same key.
    let mut last_key = ("", "".encode(env));
    let term = |((id, record), payload): ((&RecordId, &RecordLocation), Term<'a>)| {
        let key = content.key_of(record);
        if key != last_key.0 {
            last_key = (key, key.encode(env));
        }
        let attributes = if record.has_attributes() {
            map(env, content.attributes_of(record).map(|(name, value)| (name.encode(env), value.encode(env))))
        } else {
            none
        };
        let kind = kinds[usize::from(record.kind() != PayloadKind::Raw)];
        let values = [attributes, ids.term(id), last_key.1, kind, payload, publish_time];
        Term::map_from_term_arrays(env, &names, &values).unwrap_or(none)
    };
    Ok(batch.ids().iter().zip(content.records()).zip(payload_terms(env, content)).map(term).collect())
}

/// Builds the payload terms. Adjacent payloads share a binary, because allocating and freeing one each costs more than
/// the copy. One binary per batch would be faster, but a single retained record would then keep the whole batch.
fn payload_terms<'a>(env: Env<'a>, content: &BatchContent) -> Vec<Term<'a>> {
    let bytes = content.bytes();
    let payloads: Vec<&[u8]> =
        content.records().iter().map(|record| bytes.get(record.payload()).unwrap_or_default()).collect();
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
    let (mut bytes, mut smallest) = (0, usize::MAX);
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

fn binary_term<'a>(env: Env<'a>, bytes: &[u8]) -> Term<'a> {
    let mut binary = NewBinary::new(env, bytes.len());
    binary.as_mut_slice().copy_from_slice(bytes);
    binary.into()
}

/// Encodes a map as a structured record.
#[rustler::nif(schedule = "DirtyCpu")]
fn hrecord_encode<'a>(env: Env<'a>, fields: Term<'a>) -> Term<'a> {
    match payload_from(fields) {
        Ok(record) => (atoms::ok(), binary_term(env, &record.payload)).encode(env),
        Err(error) => error_term(env, &error),
    }
}

/// Decodes a payload to a map. Runs on the runtime, because deep nesting could overflow a scheduler's stack.
#[rustler::nif(schedule = "DirtyCpu")]
fn hrecord_decode<'a>(env: Env<'a>, payload: Binary<'a>) -> Term<'a> {
    let record = ReceivedRecord {
        id: RecordId { shard_id: 0, batch_id: 0, batch_index: 0 },
        key: String::new(),
        attributes: Vec::new(),
        publish_time_ms: 0,
        kind: PayloadKind::HRecord,
        payload: payload.as_slice().to_vec().into(),
    };
    start(env, async move { record.deserialize::<Json>() }, |env, fields| {
        (atoms::ok(), json_term(env, fields)).encode(env)
    })
}
