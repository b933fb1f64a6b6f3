//! Records, record ids, offsets and batches, both to append and as received.

pub(crate) mod annotation;
mod batch;
pub(crate) mod codec;
mod content;
mod hrecord;
mod id;
mod invalid;
mod limits;
mod offset;
mod received;
mod row;
#[cfg(test)]
pub(crate) mod samples;
pub(crate) mod structured;

pub(crate) use annotation::Annotation;
pub(crate) use batch::Records;
pub use batch::{RecordBatch, RecordView};
pub use content::{BatchContent, RecordLocation};
pub use hrecord::HRecord;
pub use id::{Appended, RecordId};
pub use invalid::InvalidRecord;
pub(crate) use limits::{BatchLimits, BatchSpace, Undecoded};
pub use offset::Offset;
pub(crate) use received::DecodeWatch;
pub use received::{ReceivedBatch, ReceivedRecord};
pub use row::{plain_payload, typed_payload};
pub use structured::{StructDecoder, StructEncoder, Token, label_refusal, split_label};

use crate::error::Result;
use bytes::Bytes;
use hstreamdb_proto::sql_value::struct_codec::{write_plain_record, write_record_of_doubles};
use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

/// The format of a record's payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum PayloadKind {
    /// Opaque bytes.
    #[default]
    Raw,
    /// A serialised `google.protobuf.Struct`, shown as a JSON object.
    HRecord,
}

impl PayloadKind {
    /// Returns `raw` or `hrecord`.
    pub fn name(self) -> &'static str {
        match self {
            PayloadKind::Raw => "raw",
            PayloadKind::HRecord => "hrecord",
        }
    }
}

/// A record to append: a payload with an optional partition key and attributes.
///
/// ```
/// use hstreamdb::Record;
/// let record = Record::raw("42 degrees").with_key("sensor-7").with_attribute("unit", "celsius");
/// assert_eq!(record.key, "sensor-7");
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Record {
    /// The partition key. Records with the same key go to the same shard, in order. The empty key is not special.
    pub key: String,
    /// The content: opaque bytes, or an encoded Struct for [`PayloadKind::HRecord`].
    pub payload: Bytes,
    /// The kind of `payload`.
    pub kind: PayloadKind,
    /// Name-value pairs that are stored with the record. If a name repeats, the last value wins.
    pub attributes: Vec<(String, String)>,
}

/// Converts a received record for appending again, with the same payload, kind, key and attributes.
impl From<ReceivedRecord> for Record {
    fn from(ReceivedRecord { key, payload, kind, attributes, .. }: ReceivedRecord) -> Self {
        Record { key, payload, kind, attributes }
    }
}

/// Creates the record that a consumer would receive, for a unit test. Its id and time are zero.
impl From<Record> for ReceivedRecord {
    fn from(Record { key, payload, kind, attributes }: Record) -> Self {
        let attributes = BTreeMap::from_iter(attributes).into_iter().filter(annotation::is_stored).collect();
        ReceivedRecord { id: RecordId::default(), key, attributes, publish_time_ms: 0, kind, payload }
    }
}

impl Record {
    /// Creates a record with an opaque payload and no key.
    pub fn raw(payload: impl Into<Bytes>) -> Self {
        Record { payload: payload.into(), ..Record::default() }
    }

    /// Creates a record from the text of a JSON object.
    ///
    /// # Errors
    /// As [`HRecord::from_json`].
    pub fn hrecord_json(json: &str) -> Result<Self> {
        structured::from_json(json, write_plain_record).map(Record::structured)
    }

    /// Like `hrecord_json`, for languages whose numbers are already doubles. They print integers above 2^53 with
    /// inexact trailing digits. The text can have type labels.
    #[doc(hidden)]
    pub fn hrecord_json_of_doubles(json: &str) -> Result<Self> {
        structured::from_json(json, write_record_of_doubles).map(Record::structured)
    }

    /// Creates a record from an [`HRecord`], with no key.
    pub fn hrecord(hrecord: &HRecord) -> Self {
        Record::structured(hrecord.encode())
    }

    pub(crate) fn structured(payload: Bytes) -> Self {
        Record { payload, kind: PayloadKind::HRecord, ..Record::default() }
    }

    /// Sets the partition key.
    #[must_use]
    pub fn with_key(mut self, key: impl Into<String>) -> Self {
        self.key = key.into();
        self
    }

    /// Adds an attribute.
    #[must_use]
    pub fn with_attribute(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.attributes.push((name.into(), value.into()));
        self
    }

    /// Sets an idempotency key of 1 to 1,024 bytes. Within the stream's idempotency window, records with the same key
    /// and idempotency key are stored once. The others are reported as [duplicates](RecordId::is_duplicate).
    ///
    /// The append fails with `Unimplemented` if a node does not support idempotency keys, and with `Overloaded` if the
    /// server cannot remember more of them. The value is kept in an attribute that is not stored.
    ///
    /// ```
    /// let record = hstreamdb::Record::raw("paid").with_key("customer-7").with_idempotency_key("payment-1041");
    /// ```
    #[must_use]
    pub fn with_idempotency_key(self, idempotency_key: impl Into<String>) -> Self {
        self.with_attribute(annotation::IDEMPOTENCY_KEY, idempotency_key)
    }

    /// Makes subscriptions deliver the record no earlier than `time`, by the server's clock. Readers see it at once.
    ///
    /// The append fails with `InvalidArgument` if the time is beyond the stream's retention or the record also has a
    /// delay, and with `Unimplemented` if a node does not support it. The value is kept in an attribute that is not
    /// stored.
    #[must_use]
    pub fn with_deliver_at(self, time: SystemTime) -> Self {
        self.with_attribute(annotation::DELIVER_AT_MS, annotation::unix_millis(time).to_string())
    }

    /// Like [`with_deliver_at`](Self::with_deliver_at), for the time `delay` after the server has stored the record.
    #[must_use]
    pub fn with_delay(self, delay: Duration) -> Self {
        self.with_attribute(annotation::DELAY_MS, annotation::millis(delay).to_string())
    }

    /// Borrows the record as a [`RecordView`].
    pub fn view(&self) -> RecordView<'_> {
        RecordView { key: &self.key, payload: &self.payload, kind: self.kind, attributes: &self.attributes }
    }
}
