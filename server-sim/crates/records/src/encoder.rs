//! Encodes records directly into the bytes of a stored batch.
//!
//! A stored batch is an encoded `BatchedRecord` whose payload is the list of records. The record count and
//! payload length are known only at the end, so space for them is reserved before the first record. Record
//! data is copied once, from its source into the batch.

use crate::{MAX_ID_BYTES, MAX_MESSAGE_BYTES};
use bytes::Bytes;
use hstream_store::NewBatch;
use hstreamdb_proto::api::{BatchedRecord, CompressionType, HStreamRecord};
use hstreamdb_proto::compression::compress;
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};

// Field numbers of record.proto.
const BATCH_SIZE: u32 = 3;
const BATCH_PAYLOAD: u32 = 4;
const RECORD: u32 = 1;
const RECORD_HEADER: u32 = 1;
const RECORD_PAYLOAD: u32 = 2;
const HEADER_FLAG: u32 = 1;
const HEADER_ATTRIBUTES: u32 = 2;
const HEADER_KEY: u32 = 3;
const ENTRY_NAME: u32 = 1;
const ENTRY_VALUE: u32 = 2;

/// The `RAW` flag: the payload is opaque bytes, not a Struct.
const RAW: u64 = 1;

/// Maximum size of a batch with several records. The batch and its record ids must fit in one response.
pub const MAX_BATCH_BYTES: usize = 1 << 20;
/// Maximum number of records in a batch, so that their ids fit in the same response.
const MAX_BATCH_RECORDS: u32 = ((MAX_MESSAGE_BYTES - MAX_BATCH_BYTES) / MAX_ID_BYTES) as u32;

/// Space for the record count and payload length. Each is a one-byte key and a varint of up to five bytes.
const MAX_PREFIX_BYTES: usize = 12;

/// A value that can be added to a batch as a record.
pub trait Encode {
    /// Returns the length of the encoded record in bytes.
    fn encoded_len(&self) -> usize;

    /// Appends the encoded record to `out`.
    fn encode(&self, out: &mut Vec<u8>);
}

/// Returns the number of bytes that a record adds to a batch.
pub fn added_len(record: &impl Encode) -> usize {
    field_len(record.encoded_len())
}

/// A record that is already encoded.
impl Encode for &[u8] {
    fn encoded_len(&self) -> usize {
        self.len()
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }
}

impl Encode for HStreamRecord {
    fn encoded_len(&self) -> usize {
        prost::Message::encoded_len(self)
    }

    fn encode(&self, out: &mut Vec<u8>) {
        self.encode_raw(out);
    }
}

/// Encoded header fields that many records share.
#[derive(Debug, Clone, Default)]
pub struct Header(Vec<u8>);

impl Header {
    /// Creates a header with the RAW flag and no attributes.
    pub fn new() -> Self {
        let mut header = Vec::new();
        encode_key(HEADER_FLAG, WireType::Varint, &mut header);
        encode_varint(RAW, &mut header);
        Header(header)
    }

    /// Adds an attribute.
    #[must_use]
    pub fn with(mut self, name: &str, value: &str) -> Self {
        self.add(name, value.as_bytes());
        self
    }

    /// Adds an attribute in place. The value must be UTF-8.
    pub fn add(&mut self, name: &str, value: &[u8]) {
        put_attribute(&mut self.0, name, value);
    }

    /// Replaces the fields with those of `other`, and keeps the buffer.
    pub fn reset_to(&mut self, other: &Header) {
        self.0.clone_from(&other.0);
    }
}

/// A RAW record that is encoded from borrowed parts.
#[derive(Debug, Clone, Copy)]
pub struct NewRecord<'a> {
    /// Header fields shared with other records.
    pub header: &'a Header,
    /// Per-record attributes. Those without a value are omitted.
    pub attributes: [(&'static str, Option<&'a str>); 2],
    /// Partition key.
    pub key: &'a str,
    /// The data as received.
    pub payload: &'a [u8],
}

impl NewRecord<'_> {
    fn header_len(&self) -> usize {
        let attributes = self
            .attributes
            .iter()
            .filter_map(|(name, value)| Some(field_len(entry_len(name, (*value)?.as_bytes()))));
        self.header.0.len() + attributes.sum::<usize>() + optional_len(self.key.len())
    }
}

impl Encode for NewRecord<'_> {
    fn encoded_len(&self) -> usize {
        field_len(self.header_len()) + optional_len(self.payload.len())
    }

    fn encode(&self, out: &mut Vec<u8>) {
        put_length(out, RECORD_HEADER, self.header_len());
        out.extend_from_slice(&self.header.0);
        for (name, value) in self.attributes {
            if let Some(value) = value {
                put_attribute(out, name, value.as_bytes());
            }
        }
        put_optional(out, HEADER_KEY, self.key.as_bytes());
        put_optional(out, RECORD_PAYLOAD, self.payload);
    }
}

/// A batch under construction.
#[derive(Debug)]
pub struct Batch {
    bytes: Vec<u8>,
    records: u32,
}

impl Default for Batch {
    fn default() -> Self {
        Batch::with_capacity(0)
    }
}

impl Batch {
    /// Creates an empty batch with capacity for `content` bytes of records.
    pub fn with_capacity(content: usize) -> Self {
        let mut bytes = Vec::with_capacity(MAX_PREFIX_BYTES + content);
        bytes.resize(MAX_PREFIX_BYTES, 0);
        Batch { bytes, records: 0 }
    }

    /// Returns the stored size of a batch with a single record whose [`added_len`] is `record`.
    pub fn len_alone(record: usize) -> usize {
        2 + field_len(record)
    }

    /// Returns an upper bound on the stored size after adding `more` bytes.
    pub fn len_with(&self, more: usize) -> usize {
        self.bytes.len() + more
    }

    /// Returns whether `more` bytes fit within the size limit `most`. An empty batch accepts any record.
    pub fn has_room(&self, more: usize, max: usize) -> bool {
        self.records == 0
            || (self.len_with(more) <= max.min(MAX_BATCH_BYTES) && self.records < MAX_BATCH_RECORDS)
    }

    /// Returns the size of the records in bytes.
    pub fn content_len(&self) -> usize {
        self.bytes.len() - MAX_PREFIX_BYTES
    }

    /// Returns the number of records.
    pub fn records(&self) -> u32 {
        self.records
    }

    /// Adds a record.
    pub fn push(&mut self, record: &impl Encode) {
        put_length(&mut self.bytes, RECORD, record.encoded_len());
        record.encode(&mut self.bytes);
        self.records += 1;
    }

    /// Returns the concatenated, encoded records and their count.
    pub fn content(self) -> (Bytes, u32) {
        (Bytes::from(self.bytes).slice(MAX_PREFIX_BYTES..), self.records)
    }

    /// Finishes the batch without compression.
    pub fn finish(mut self) -> NewBatch {
        let mut lengths = Vec::with_capacity(MAX_PREFIX_BYTES);
        encode_key(BATCH_SIZE, WireType::Varint, &mut lengths);
        encode_varint(u64::from(self.records), &mut lengths);
        put_length(&mut lengths, BATCH_PAYLOAD, self.content_len());
        let start = MAX_PREFIX_BYTES - lengths.len();
        self.bytes.iter_mut().skip(start).zip(lengths).for_each(|(room, byte)| *room = byte);
        // Stores cache these bytes for a while, which also retains any unused capacity.
        if self.bytes.capacity() > 2 * self.bytes.len() {
            self.bytes.shrink_to_fit();
        }
        NewBatch { bytes: Bytes::from(self.bytes).slice(start..), records: self.records, producer: None }
    }

    /// Finishes the batch with the given compression.
    ///
    /// # Errors
    /// Returns the reason if compression fails.
    pub fn compressed(self, kind: CompressionType) -> Result<NewBatch, String> {
        if kind == CompressionType::None {
            return Ok(self.finish());
        }
        let (content, records) = self.content();
        let payload = compress(kind, None, content).map_err(|error| error.to_string())?;
        let batch =
            BatchedRecord { compression_type: kind as i32, publish_time: None, batch_size: records, payload };
        Ok(NewBatch { bytes: batch.encode_to_vec().into(), records, producer: None })
    }
}

/// Returns the encoded size of a length-delimited field.
fn field_len(length: usize) -> usize {
    1 + encoded_len_varint(length as u64) + length
}

/// Like [`field_len`], for a field that is omitted when empty.
fn optional_len(length: usize) -> usize {
    if length == 0 { 0 } else { field_len(length) }
}

fn entry_len(name: &str, value: &[u8]) -> usize {
    optional_len(name.len()) + optional_len(value.len())
}

fn put_length(out: &mut Vec<u8>, field: u32, length: usize) {
    encode_key(field, WireType::LengthDelimited, out);
    encode_varint(length as u64, out);
}

fn put_optional(out: &mut Vec<u8>, field: u32, value: &[u8]) {
    if !value.is_empty() {
        put_length(out, field, value.len());
        out.extend_from_slice(value);
    }
}

fn put_attribute(out: &mut Vec<u8>, name: &str, value: &[u8]) {
    put_length(out, HEADER_ATTRIBUTES, entry_len(name, value));
    put_optional(out, ENTRY_NAME, name.as_bytes());
    put_optional(out, ENTRY_VALUE, value);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decoder::Unpacked;
    use hstream_store::StoredBatch;
    use hstreamdb_proto::api::{BatchHStreamRecords, HStreamRecordHeader};
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn batch_encoding_matches_the_upstream_messages(
            shared in ".{0,20}",
            records in proptest::collection::vec((".{0,10}", ".{0,200}", proptest::option::of(".{0,9}")), 1..40),
            capacity in 0..5000usize,
        ) {
            let header = Header::new().with("stream", &shared);
            let mut batch = Batch::with_capacity(capacity);
            let mut expected = Vec::new();
            for (key, data, own) in &records {
                let own = [("own", own.as_deref()), ("same", Some(key.as_str()))];
                let record = NewRecord { header: &header, attributes: own, key, payload: data.as_bytes() };
                let before = batch.content_len();
                batch.push(&record);
                prop_assert_eq!(batch.content_len() - before, added_len(&record));
                let mut attributes = vec![("stream".to_owned(), shared.clone())];
                attributes.extend(own.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?.to_owned()))));
                let attributes = attributes.into_iter().collect();
                let header = HStreamRecordHeader { flag: 1, attributes, key: key.clone() };
                let payload = Bytes::from(data.clone());
                expected.push(HStreamRecord { header: Some(header), payload });
            }
            let max = batch.len_with(0);
            let NewBatch { bytes, records: count, .. } = batch.finish();
            prop_assert!(bytes.len() <= max);
            prop_assert_eq!(count as usize, records.len());
            let stored = BatchedRecord::decode(bytes.clone()).unwrap();
            prop_assert_eq!(stored.batch_size, count);
            prop_assert_eq!(stored.compression_type, CompressionType::None as i32);
            prop_assert_eq!(BatchHStreamRecords::decode(stored.payload.clone()).unwrap().records, expected);
            // The length must be exact, because it is compared with limits.
            prop_assert_eq!(bytes.len(), stored.encoded_len());
        }

        #[test]
        fn plain_and_pre_encoded_records_round_trip_with_every_compression(
            texts in proptest::collection::vec(".{0,200}", 1..40),
            kind in proptest::sample::select(vec![CompressionType::None, CompressionType::Gzip, CompressionType::Zstd]),
        ) {
            let records = texts.iter().map(|text| HStreamRecord { header: None, payload: text.clone().into() });
            let records: Vec<HStreamRecord> = records.collect();
            let encoded: Vec<Vec<u8>> = records.iter().map(prost::Message::encode_to_vec).collect();
            let (mut whole, mut pieces) = (Batch::default(), Batch::default());
            records.iter().for_each(|record| whole.push(record));
            encoded.iter().for_each(|record| pieces.push(&record.as_slice()));
            let NewBatch { bytes, records, .. } = whole.compressed(kind).unwrap();
            prop_assert_eq!(&bytes, &pieces.compressed(kind).unwrap().bytes);
            let unpacked = Unpacked::open(&StoredBatch { lsn: 1, time_ms: 1, records, bytes }).unwrap();
            prop_assert_eq!(unpacked.kind(), kind);
            prop_assert_eq!(unpacked.records(), encoded);
        }
    }
}
