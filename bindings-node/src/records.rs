//! The memory layout of records appended from JavaScript.

use std::ops::Range;
use std::time::Duration;

use hstreamdb::{PayloadKind, Record, RecordBatch, bindings::RecordView};
use napi::bindgen_prelude::{BigUint64Array, Buffer, Float64Array, Result, Uint8Array, Uint32Array};
use napi_derive::napi;

use crate::errors::{invalid_argument, to_napi};

/// The bits of a record's flags, as in `ts/outbox.ts`.
mod flag {
    pub const HRECORD: u8 = 1;
    /// The record belongs to the same call of the application as the previous one.
    pub const CONTINUES_CALL: u8 = 2;
    /// A refusal of the record stops a named producer.
    pub const STOPS_IF_REFUSED: u8 = 4;
}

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
    /// For every record, its kind and the other bits of [`flag`].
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

/// The annotations of the valid record at `index`.
struct Annotation<'a> {
    index: usize,
    key: &'a str,
    time: f64,
    delay: f64,
}

impl Annotations {
    /// Returns the annotations of all but the `invalid` records.
    fn of_valid(&self, invalid: &[InvalidRecord]) -> Result<Vec<Annotation<'_>>> {
        let mut annotations = Vec::new();
        for (key, &[index, time, delay]) in self.idempotency_keys.items().zip(self.numbers.as_chunks::<3>().0)
        {
            let Err(left_out) = invalid.binary_search_by_key(&(index as u32), |invalid| invalid.index) else {
                continue;
            };
            let key =
                std::str::from_utf8(key?).map_err(|_| invalid_argument("an idempotency key is not UTF-8"))?;
            annotations.push(Annotation {
                index: (index as usize).saturating_sub(left_out),
                key,
                time,
                delay,
            });
        }
        Ok(annotations)
    }
}

/// The valid records of a native call, which can merge many calls of the application.
pub struct ValidRecords<'a> {
    views: Vec<RecordView<'a>>,
    sequences: Vec<u64>,
    annotations: Vec<Annotation<'a>>,
    /// Also of the invalid records.
    flags: &'a [u8],
    invalid: &'a [InvalidRecord],
}

impl ValidRecords<'_> {
    pub fn all(&self) -> Range<usize> {
        0..self.views.len()
    }

    /// Returns the records of each call of the application, and whether their refusal stops a named producer.
    pub fn calls(&self) -> impl Iterator<Item = (Range<usize>, bool)> {
        let valid_before = |end: usize| {
            end.saturating_sub(self.invalid.partition_point(|invalid| (invalid.index as usize) < end))
        };
        let mut end = 0;
        self.flags.chunk_by(|_, next| next & flag::CONTINUES_CALL != 0).filter_map(move |flags| {
            let records = valid_before(end)..valid_before(end + flags.len());
            end += flags.len();
            let stops = flags.first().is_some_and(|flags| flags & flag::STOPS_IF_REFUSED != 0);
            (!records.is_empty()).then_some((records, stops))
        })
    }

    /// Returns records without a copy, unless there are sequence numbers or annotations.
    pub fn views(&self, range: Range<usize>) -> Option<&[RecordView<'_>]> {
        self.views.get(range).filter(|_| self.sequences.is_empty() && self.annotations.is_empty())
    }

    /// Copies records with their sequence numbers and annotations.
    pub fn batch(&self, range: Range<usize>) -> RecordBatch {
        let views = self.views.get(range.clone()).unwrap_or_default();
        let sequences = self.sequences.get(range.clone()).unwrap_or_default();
        let mut batch =
            RecordBatch::from_iter(views.iter().copied()).with_sequences(sequences.iter().copied());
        let first = self.annotations.partition_point(|annotation| annotation.index < range.start);
        let own =
            self.annotations.iter().skip(first).take_while(|annotation| range.contains(&annotation.index));
        for &Annotation { index, key, time, delay } in own {
            let index = index - range.start;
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
        batch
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
    /// Passes the valid records to `take`. Returns its result and the invalid records, in ascending order.
    pub fn show<T>(self, take: impl FnOnce(&ValidRecords<'_>) -> T) -> Result<(T, Vec<InvalidRecord>)> {
        let Records { payloads, keys, kinds: flags, extras, sequences, annotations } = self;
        let mut sequences = sequences.map(|sequences| sequences.to_vec()).unwrap_or_default();
        if payloads.ends.len() != keys.ends.len() || payloads.ends.len() != flags.len() {
            return Err(invalid_argument("as many keys and kinds as payloads are needed"));
        }
        let mut views: Vec<RecordView<'_>> = Vec::with_capacity(flags.len());
        for ((payload, key), flags) in payloads.items().zip(keys.items()).zip(flags.iter()) {
            let key = std::str::from_utf8(key?).map_err(|_| invalid_argument("a key is not UTF-8"))?;
            let kind = if flags & flag::HRECORD == 0 { PayloadKind::Raw } else { PayloadKind::HRecord };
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
        let annotations = annotations.as_ref().map_or(Ok(Vec::new()), |all| all.of_valid(&invalid))?;
        let taken = take(&ValidRecords { views, sequences, annotations, flags: &flags, invalid: &invalid });
        Ok((taken, invalid))
    }
}

/// Removes the items at the ascending indexes of `invalid`.
fn remove_invalid<T>(items: &mut Vec<T>, invalid: &[InvalidRecord]) {
    let mut index = 0..;
    let mut left_out = invalid.iter().peekable();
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

/// Returns the reason to refuse an object, given as JSON text, if it would be read as a type label.
#[napi]
pub fn label_refusal(json: String) -> Option<String> {
    hstreamdb::bindings::label_refusal(&json)
}
