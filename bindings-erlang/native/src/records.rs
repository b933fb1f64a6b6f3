//! Converts the records of an append from terms.

use crate::{
    budget::{Budget, Declined},
    map_encoder::{encode_map, text},
    value::json_from,
};
use hstreamdb::{Error, ErrorKind, HRecord, PayloadKind, Record, RecordBatch, Result, bindings::RecordView};
use rustler::{Atom, Binary, ListIterator, Term, types::tuple::get_tuple};
use std::time::Duration;

mod atoms {
    rustler::atoms! { hrecord, json, header, payload }
}

/// Calls `submit` with the records of a list of `{Key, Payload}`. Each key must be a UTF-8 binary, and each payload a
/// binary, a plain map or `{hrecord, Bytes}`. Binaries are borrowed, and the maps are encoded into one buffer.
pub fn with_plain_records<T>(
    mut list: Term<'_>,
    budget: &mut Budget,
    submit: impl FnOnce(&[RecordView<'_>]) -> T,
) -> Result<T, Declined> {
    let mut records = Vec::new();
    let mut encoded = Vec::new();
    let mut ends = Vec::new();
    while !list.is_empty_list() {
        let (record, rest) = list.list_get_cell()?;
        let (key, payload): (Term<'_>, Term<'_>) = record.decode()?;
        let key = text(key, budget)?;
        if let Ok(payload) = payload.decode::<Binary<'_>>() {
            budget.spend(payload.len())?;
            records.push(RecordView::raw(key, payload.as_slice()));
        } else if let Some(payload) = encoded_hrecord(payload) {
            budget.spend(payload.len())?;
            records.push(RecordView { kind: PayloadKind::HRecord, ..RecordView::raw(key, payload) });
        } else if is_upstream_record(payload) {
            return Err(Declined::NotPlain);
        } else {
            encode_map(payload, budget, &mut encoded)?;
            ends.push((records.len(), encoded.len()));
            records.push(RecordView { kind: PayloadKind::HRecord, ..RecordView::raw(key, &[]) });
        }
        list = rest;
    }
    let mut start = 0;
    for (index, end) in ends {
        records[index].payload = &encoded[start..end];
        start = end;
    }
    Ok(submit(&records))
}

/// The bytes of `{hrecord, Bytes}`.
fn encoded_hrecord(payload: Term<'_>) -> Option<&[u8]> {
    let (tag, encoded): (Atom, Binary<'_>) = payload.is_tuple().then(|| payload.decode().ok())??;
    (tag == atoms::hrecord()).then(|| encoded.as_slice())
}

/// Whether the map may be a record of the upstream API, which `hstreamdb_term:record/1` unpacks.
fn is_upstream_record(payload: Term<'_>) -> bool {
    payload.map_get(atoms::header()).is_ok() && payload.map_get(atoms::payload()).is_ok()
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

/// Adds the idempotency keys and delivery times that `hstreamdb_append_options:annotations/2` returns.
pub fn with_annotations(mut batch: RecordBatch, annotations: Term<'_>) -> Result<RecordBatch> {
    type Columns<'a> = (Vec<Option<&'a str>>, Vec<Option<i64>>, Vec<Option<u64>>);
    fn given<T>(column: Vec<Option<T>>) -> impl Iterator<Item = (usize, T)> {
        column.into_iter().enumerate().filter_map(|(index, item)| Some((index, item?)))
    }
    if annotations.is_atom() {
        return Ok(batch);
    }
    let (keys, times, delays): Columns<'_> = annotations
        .decode()
        .map_err(|_| malformed("an idempotency key is not UTF-8, or a time is out of range"))?;
    given(keys).for_each(|(index, key)| batch.set_idempotency_key(index, key));
    given(times).for_each(|(index, ms)| batch.set_deliver_at_ms(index, ms));
    given(delays).for_each(|(index, ms)| batch.set_delay(index, Duration::from_millis(ms)));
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

/// Converts any payload that [`batch_from`] accepts.
pub fn payload_from(term: Term<'_>) -> Result<Record> {
    if let Ok(payload) = term.decode::<Binary<'_>>() {
        return Ok(Record::raw(payload.as_slice().to_vec()));
    }
    if let Ok((tag, text)) = term.decode::<(Atom, String)>()
        && tag == atoms::json()
    {
        return Record::hrecord_json(&text);
    }
    if let Some(encoded) = encoded_hrecord(term) {
        return Ok(Record { kind: PayloadKind::HRecord, ..Record::raw(encoded.to_vec()) });
    }
    let mut encoded = Vec::new();
    let mut budget = Budget::UNLIMITED;
    if encode_map(term, &mut budget, &mut encoded).is_ok() {
        return Ok(Record { kind: PayloadKind::HRecord, ..Record::raw(encoded) });
    }
    HRecord::from_labelled_json(&json_from(term)?.to_string()).map(|hrecord| Record::hrecord(&hrecord))
}

fn key_from<'a>(key: &'a Binary<'_>) -> Result<&'a str> {
    std::str::from_utf8(key.as_slice()).map_err(|_| malformed("a key is not UTF-8"))
}

fn malformed(reason: &str) -> Error {
    Error::new(ErrorKind::InvalidArgument, "append").with_message(reason)
}
