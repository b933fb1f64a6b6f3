//! Passes a received batch to JavaScript as one buffer, in one call and with one copy.

use std::ops::Range;
use std::ptr;

use bytes::Bytes;
use hstreamdb::{
    PayloadKind, ReceivedBatch, ReceivedRecord, RecordId,
    bindings::{RecordLocation, delivery_number},
};
use napi::bindgen_prelude::{BigInt, Result, ToNapiValue};
use napi::{check_status, sys};
use napi_derive::napi;

use crate::errors::{invalid_argument, to_json};
use crate::numbers::{Numbers, offset};
use crate::objects::{Objects, ObjectsBuilder};

/// Bytes that are copied into an engine-owned Buffer. The engine collects young Buffers early under memory pressure,
/// but lets external ones accumulate until a full collection.
pub struct Content(Vec<Bytes>);

impl ToNapiValue for Content {
    unsafe fn to_napi_value(env: sys::napi_env, Content(pieces): Self) -> Result<sys::napi_value> {
        let mut buffer = ptr::null_mut();
        let mut data = ptr::null_mut();
        let size = pieces.iter().map(Bytes::len).sum();
        // SAFETY: the caller passes this thread's environment.
        check_status!(unsafe { sys::napi_create_buffer(env, size, &mut data, &mut buffer) })?;
        let mut written = 0;
        for piece in pieces.iter().filter(|piece| !piece.is_empty()) {
            // SAFETY: the Buffer is new, and the pieces fill it exactly.
            unsafe { ptr::copy_nonoverlapping(piece.as_ptr(), data.cast::<u8>().add(written), piece.len()) };
            written += piece.len();
        }
        Ok(buffer)
    }
}

/// A received batch: its content as one buffer, and the offsets of the records in it.
#[napi(object, object_from_js = false)]
pub struct Batch {
    /// Shard id, batch id and index of every record, one after the other.
    pub ids: Numbers<u64>,
    pub shard_id: BigInt,
    pub publish_time_ms: f64,
    /// The time of every record; absent if they were appended together.
    pub publish_times_ms: Option<Numbers<f64>>,
    pub is_redelivered: bool,
    pub delivery_count: Option<u32>,
    pub is_last_attempt: bool,
    /// Identifies this delivery in acknowledgements. It is 0 for a reader.
    pub delivery: f64,
    pub content: Content,
    /// Start and end offset of every payload.
    pub payloads: Numbers<u32>,
    /// Start and end offset of every key; absent if no record has one.
    pub keys: Option<Numbers<u32>>,
    /// JSON: for every record a list of `[name, value]`; absent when no record has any.
    pub attributes: Option<String>,
    /// The HRecords; absent if all records are raw.
    pub objects: Option<Objects>,
    /// The decoding error as JSON. If it is set, only the ids are valid.
    pub error: Option<String>,
}

impl Batch {
    /// Decodes a batch. If that fails, the batch keeps its ids, so that it can be acknowledged.
    pub fn decode(batch: &ReceivedBatch) -> Batch {
        let decoded = Parts::of_batch(batch).and_then(|parts| Ok((parts, objects_of(batch)?)));
        Batch::new(batch, batch.ids(), decoded)
    }

    /// Returns a batch of the record at `position`.
    pub fn of_record(batch: &ReceivedBatch, position: usize) -> Option<Batch> {
        let record = batch.decoded().ok()?.get(position)?;
        let parts = Parts::packed([(&*record.payload, record.key.as_bytes())].into_iter());
        let attributes = (!record.attributes.is_empty())
            .then(|| serde_json::to_string(&[&record.attributes]).ok())
            .flatten();
        let objects = (record.kind == PayloadKind::HRecord).then(|| {
            let mut objects = ObjectsBuilder::with_capacity(1);
            objects.push(&record.payload, || record.to_json()).map(|()| objects.finish())
        });
        let decoded = objects.transpose().map(|objects| (Parts { attributes, ..parts }, objects));
        Some(Batch::new(batch, &[record.id], decoded))
    }

    fn new(
        batch: &ReceivedBatch,
        ids: &[RecordId],
        decoded: hstreamdb::Result<(Parts, Option<Objects>)>,
    ) -> Batch {
        let (parts, objects, error) = match decoded {
            Ok((parts, objects)) => (parts, objects, None),
            Err(error) => (Parts::default(), None, Some(to_json(&error))),
        };
        let times = (0..batch.len()).map(|position| batch.publish_time_ms_at(position) as f64);
        Batch {
            ids: flatten(ids).into(),
            shard_id: batch.shard_id().into(),
            publish_time_ms: batch.publish_time_ms() as f64,
            publish_times_ms: batch.is_merged().then(|| times.collect::<Vec<_>>().into()),
            is_redelivered: batch.is_redelivered(),
            delivery_count: batch.delivery_count(),
            is_last_attempt: batch.is_last_attempt(),
            delivery: delivery_number(batch) as f64,
            content: Content(parts.bytes),
            payloads: parts.payloads.into(),
            keys: parts.keys.map(Numbers::from),
            attributes: parts.attributes,
            objects,
            error,
        }
    }
}

/// The records of a batch in one buffer.
#[derive(Default)]
struct Parts {
    bytes: Vec<Bytes>,
    payloads: Vec<u32>,
    keys: Option<Vec<u32>>,
    attributes: Option<String>,
}

impl Parts {
    fn of_batch(batch: &ReceivedBatch) -> hstreamdb::Result<Parts> {
        let content = batch.content()?;
        let records = content.records();
        let used: usize = records.iter().map(|record| record.payload().len() + record.key().len()).sum();
        let parts = if content.size() <= MOSTLY_USED.saturating_mul(used).saturating_add(ALWAYS_WHOLE) {
            let has_keys = records.iter().any(|record| !record.key().is_empty());
            Parts {
                bytes: content.buffers().cloned().collect(),
                payloads: offsets(records.iter().map(RecordLocation::payload)),
                keys: has_keys.then(|| offsets(records.iter().map(RecordLocation::key))),
                attributes: None,
            }
        } else {
            // Most of the content is unused, for example with a key reader.
            Parts::packed(
                records.iter().map(|record| (content.payload_of(record), content.slice(record.key()))),
            )
        };
        let attributes = records.iter().any(RecordLocation::has_attributes).then(|| {
            let lists = records.iter().map(|record| content.attributes_of(record).collect::<Vec<_>>());
            serde_json::to_string(&lists.collect::<Vec<_>>()).ok()
        });
        Ok(Parts { attributes: attributes.flatten(), ..parts })
    }

    /// Copies the payloads and keys into a new buffer.
    fn packed<'a>(records: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> Parts {
        let mut bytes = Vec::new();
        let mut payloads = Vec::new();
        let mut keys = Vec::new();
        let mut has_keys = false;
        for (payload, key) in records {
            has_keys |= !key.is_empty();
            for (part, locations) in [(payload, &mut payloads), (key, &mut keys)] {
                locations.push(offset(bytes.len()));
                bytes.extend_from_slice(part);
                locations.push(offset(bytes.len()));
            }
        }
        Parts { bytes: vec![bytes.into()], payloads, keys: has_keys.then_some(keys), attributes: None }
    }
}

/// A batch is passed without repacking if its size is at most this multiple of its payloads and keys,
const MOSTLY_USED: usize = 2;
/// plus this many bytes.
const ALWAYS_WHOLE: usize = 4096;

fn offsets(ranges: impl Iterator<Item = Range<usize>>) -> Vec<u32> {
    ranges.flat_map(|range| [offset(range.start), offset(range.end)]).collect()
}

fn objects_of(batch: &ReceivedBatch) -> hstreamdb::Result<Option<Objects>> {
    let content = batch.content()?;
    if content.records().iter().all(|record| record.kind() == PayloadKind::Raw) {
        return Ok(None);
    }
    let mut objects = ObjectsBuilder::with_capacity(batch.len());
    for (index, record) in content.records().iter().enumerate() {
        if record.kind() == PayloadKind::Raw {
            objects.push_raw();
        } else {
            let to_json = || batch.decoded()?.get(index).map_or(Ok(String::new()), ReceivedRecord::to_json);
            objects.push(content.payload_of(record), to_json)?;
        }
    }
    Ok(Some(objects.finish()))
}

/// Three numbers per id.
fn flatten(ids: &[RecordId]) -> Vec<u64> {
    ids.iter().flat_map(|id| [id.shard_id, id.batch_id, u64::from(id.batch_index)]).collect()
}

/// Ids from three numbers each.
pub fn unflatten(numbers: &[u64]) -> Result<Vec<RecordId>> {
    let (ids, rest) = numbers.as_chunks::<3>();
    if !rest.is_empty() {
        return Err(invalid_argument("ids come as three numbers each"));
    }
    ids.iter()
        .map(|&[shard_id, batch_id, index]| {
            let batch_index =
                u32::try_from(index).map_err(|_| invalid_argument("a batch index has 32 bits"))?;
            Ok(RecordId { shard_id, batch_id, batch_index })
        })
        .collect()
}
