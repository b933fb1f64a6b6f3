//! The memory layout of records appended from JavaScript, and their outcomes.

use std::time::Duration;

use hstreamdb::{AppendOutcome, PayloadKind, Record, RecordBatch, bindings::RecordView};
use napi::bindgen_prelude::{BigUint64Array, Buffer, Float64Array, Result, Uint8Array, Uint32Array};
use napi_derive::napi;

use crate::errors::{invalid_argument, to_json, to_napi};
use crate::numbers::Numbers;

/// Concatenated byte strings and the end offset of each.
#[napi(object, object_to_js = false)]
pub struct Column {
    pub bytes: Buffer,
    pub ends: Uint32Array,
}

impl Column {
    /// Iterates over the items. An end offset that decreases or is out of bounds is an error.
    fn items(&self) -> impl Iterator<Item = Result<&[u8]>> {
        let mut start = 0;
        self.ends.iter().map(move |&end| {
            let item = self.bytes.get(start..end as usize);
            start = end as usize;
            item.ok_or_else(|| invalid_argument("the ends of a column do not ascend inside its bytes"))
        })
    }
}

/// The records of one append call.
#[napi(object, object_to_js = false)]
pub struct Records {
    pub payloads: Column,
    pub keys: Column,
    /// For every record, 1 if it is an HRecord and 0 if it is raw.
    pub kinds: Uint8Array,
    pub extras: Vec<RecordExtra>,
    /// For a named producer, the sequence number of each record.
    pub sequences: Option<BigUint64Array>,
    pub annotations: Option<Annotations>,
}

/// The annotations of those records that have any.
#[napi(object, object_to_js = false)]
pub struct Annotations {
    /// An empty item means no key.
    pub idempotency_keys: Column,
    /// Three numbers per record: its index, and its delivery time and delay in milliseconds. NaN means none.
    pub numbers: Float64Array,
}

impl Annotations {
    /// Sets the annotations in a batch that lacks the `invalid` records.
    fn apply(&self, batch: &mut RecordBatch, invalid: &[InvalidRecord]) -> Result<()> {
        for (key, &[index, time, delay]) in self.idempotency_keys.items().zip(self.numbers.as_chunks::<3>().0)
        {
            let Err(left_out) = invalid.binary_search_by_key(&(index as u32), |invalid| invalid.index) else {
                continue;
            };
            let index = (index as usize).saturating_sub(left_out);
            let key =
                std::str::from_utf8(key?).map_err(|_| invalid_argument("an idempotency key is not UTF-8"))?;
            if !key.is_empty() {
                batch.set_idempotency_key(index, key);
            }
            if !time.is_nan() {
                batch.set_deliver_at_ms(index, time as i64);
            }
            if !delay.is_nan() {
                batch.set_delay(index, Duration::from_millis(delay as u64));
            }
        }
        Ok(())
    }
}

/// The parts of a record other than its kind, an encoded payload and a key.
#[napi(object, object_to_js = false)]
pub struct RecordExtra {
    pub index: u32,
    /// The payload is the JSON text of an HRecord.
    pub is_json: bool,
    pub attributes: Vec<Vec<String>>,
    /// Why JavaScript could not convert the record.
    pub refusal: Option<String>,
}

/// A record that was rejected before it reached the core.
#[napi(object, object_from_js = false)]
pub struct InvalidRecord {
    pub index: u32,
    /// JSON as in `errors.rs`.
    pub error: String,
}

impl Records {
    /// Passes the valid records to `take`: as views, and also as a batch if they have sequence numbers or annotations.
    /// Returns its result and the invalid records, in ascending order.
    pub fn show<T>(
        self,
        take: impl FnOnce(&[RecordView<'_>], Option<RecordBatch>) -> T,
    ) -> Result<(T, Vec<InvalidRecord>)> {
        let Records { payloads, keys, kinds, extras, sequences, annotations } = self;
        let mut sequences = sequences.map(|sequences| sequences.to_vec()).unwrap_or_default();
        if payloads.ends.len() != keys.ends.len() || payloads.ends.len() != kinds.len() {
            return Err(invalid_argument("as many keys and kinds as payloads are needed"));
        }
        let mut views: Vec<RecordView<'_>> = Vec::with_capacity(kinds.len());
        for ((payload, key), kind) in payloads.items().zip(keys.items()).zip(kinds.iter()) {
            let key = std::str::from_utf8(key?).map_err(|_| invalid_argument("a key is not UTF-8"))?;
            let kind = if *kind == 0 { PayloadKind::Raw } else { PayloadKind::HRecord };
            views.push(RecordView { kind, ..RecordView::raw(key, payload?) });
        }
        let make = |extra: RecordExtra| {
            let index = extra.index;
            let view = views.get(index as usize);
            let view = view.ok_or_else(|| invalid_argument("attributes belong to no record"))?;
            Ok((index, record(view, extra)))
        };
        let made: Vec<(u32, Result<Record>)> = extras.into_iter().map(make).collect::<Result<_>>()?;
        let mut invalid: Vec<InvalidRecord> = Vec::new();
        for (index, made) in &made {
            match (made, views.get_mut(*index as usize)) {
                (Ok(record), Some(view)) => *view = record.view(),
                (Err(error), _) => {
                    invalid.push(InvalidRecord { index: *index, error: error.reason.clone() });
                }
                _ => {}
            }
        }
        if !invalid.is_empty() {
            remove_invalid(&mut sequences, &invalid);
            remove_invalid(&mut views, &invalid);
        }
        if sequences.is_empty() && annotations.is_none() {
            return Ok((take(&views, None), invalid));
        }
        let mut batch = RecordBatch::from_iter(views.iter().copied()).with_sequences(sequences);
        if let Some(annotations) = annotations {
            annotations.apply(&mut batch, &invalid)?;
        }
        Ok((take(&views, Some(batch)), invalid))
    }
}

/// Removes the items at the ascending indexes of `invalid`.
fn remove_invalid<T>(items: &mut Vec<T>, invalid: &[InvalidRecord]) {
    let (mut index, mut left_out) = (0.., invalid.iter().peekable());
    items.retain(|_| {
        let index = index.next();
        left_out.next_if(|invalid| Some(invalid.index) == index).is_none()
    });
}

fn record(&RecordView { key, payload, kind, .. }: &RecordView<'_>, extra: RecordExtra) -> Result<Record> {
    if let Some(refusal) = extra.refusal {
        return Err(invalid_argument(refusal));
    }
    let record = if extra.is_json {
        let text = std::str::from_utf8(payload).map_err(|_| invalid_argument("an HRecord is JSON text"))?;
        Record::hrecord_json_of_doubles(text).map_err(|error| to_napi(&error))?
    } else {
        Record { kind, ..Record::raw(bytes::Bytes::copy_from_slice(payload)) }
    };
    extra.attributes.into_iter().try_fold(record.with_key(key), |record, attribute| {
        let [name, value] = <[String; 2]>::try_from(attribute)
            .map_err(|_| invalid_argument("an attribute is a name and a value"))?;
        Ok(record.with_attribute(name, value))
    })
}

/// Encodes the text of a JSON object, for a test record.
#[napi]
pub fn hrecord_payload(json: String) -> Result<Buffer> {
    let record = Record::hrecord_json_of_doubles(&json).map_err(|error| to_napi(&error))?;
    Ok(record.payload.to_vec().into())
}

/// An error of the records `start..end` of a call.
#[napi(object, object_from_js = false)]
pub struct RangeError {
    pub start: u32,
    pub end: u32,
    /// JSON as in `errors.rs`.
    pub error: String,
}

/// The outcome of every record of a call.
#[napi(object, object_from_js = false)]
pub struct Appended {
    /// Three numbers per record; zeros where an error covers the record.
    pub ids: Numbers<u64>,
    pub errors: Vec<RangeError>,
}

impl From<AppendOutcome> for Appended {
    fn from(outcome: AppendOutcome) -> Self {
        let mut ids = Vec::with_capacity(outcome.ids.len() * 3);
        for id in &outcome.ids {
            match id {
                Some(id) => ids.extend([id.shard_id, id.batch_id, u64::from(id.batch_index)]),
                None => ids.extend([0; 3]),
            }
        }
        let to_u32 = |offset| u32::try_from(offset).unwrap_or(u32::MAX);
        let errors = outcome.errors.iter().map(|(range, error)| RangeError {
            start: to_u32(range.start),
            end: to_u32(range.end),
            error: to_json(error),
        });
        Appended { errors: errors.collect(), ids: ids.into() }
    }
}
