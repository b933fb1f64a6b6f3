//! Batch encoding and decoding. Records are encoded directly into the buffer that is sent.

use super::{BatchContent, PayloadKind, RecordId, RecordView, annotation::is_stored};
use crate::error::{Error, ErrorKind, Result};
use bytes::Bytes;
use hstreamdb_proto::{api, compression};
use prost::encoding::{WireType, decode_varint, encode_varint, encoded_len_varint, key_len};

/// Largest encoded batch that servers accept, in bytes.
pub(crate) const MAX_BATCH_BYTES: usize = 1_048_576;

// Field numbers of record.proto.
pub(super) const BATCH_RECORDS: u32 = 1;
pub(super) const RECORD_HEADER: u32 = 1;
pub(super) const RECORD_PAYLOAD: u32 = 2;
pub(super) const HEADER_FLAG: u32 = 1;
pub(super) const HEADER_ATTRIBUTES: u32 = 2;
pub(super) const HEADER_KEY: u32 = 3;
pub(super) const ENTRY_KEY: u32 = 1;
pub(super) const ENTRY_VALUE: u32 = 2;

/// Flag `RAW`; `JSON` is 0, the default, which proto3 does not write.
pub(super) const FLAG_RAW: u64 = 1;
/// That flag as an encoded field.
pub(super) const RAW_FLAG_FIELD: [u8; 2] = [field_key(HEADER_FLAG, WireType::Varint), FLAG_RAW as u8];

/// The encoded lengths of a record's parts, computed once for both accounting and encoding.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RecordLayout {
    header: usize,
    record: usize,
}

impl RecordLayout {
    /// Measures a record.
    pub fn of(view: &RecordView<'_>) -> Self {
        let mut header = field_len(HEADER_KEY, view.key.len());
        if view.kind == PayloadKind::Raw {
            header += key_len(HEADER_FLAG) + 1;
        }
        for (name, value) in view.attributes.iter().filter(|pair| is_stored(pair)) {
            header += nested_len(HEADER_ATTRIBUTES, entry_len(name, value));
        }
        let record = nested_len(RECORD_HEADER, header) + field_len(RECORD_PAYLOAD, view.payload.len());
        RecordLayout { header, record }
    }

    /// Bytes the record adds to a batch's content.
    pub fn len_in_batch(&self) -> usize {
        nested_len(BATCH_RECORDS, self.record)
    }
}

/// Length of a non-empty string or bytes field; empty ones are not written.
fn field_len(number: u32, length: usize) -> usize {
    if length == 0 { 0 } else { nested_len(number, length) }
}

fn nested_len(number: u32, length: usize) -> usize {
    key_len(number) + encoded_len_varint(length as u64) + length
}

fn entry_len(name: &str, value: &str) -> usize {
    field_len(ENTRY_KEY, name.len()) + field_len(ENTRY_VALUE, value.len())
}

/// Builds an encoded `BatchHStreamRecords`, one record at a time.
#[derive(Debug, Default)]
pub(crate) struct BatchEncoder {
    content: Vec<u8>,
    records: u32,
}

impl BatchEncoder {
    /// Creates an empty batch with capacity for `bytes` of content.
    pub fn with_capacity(bytes: usize) -> Self {
        BatchEncoder { content: Vec::with_capacity(bytes), records: 0 }
    }

    /// Number of records so far.
    pub fn records(&self) -> u32 {
        self.records
    }

    /// Length of the content so far.
    pub fn content_len(&self) -> usize {
        self.content.len()
    }

    /// The last byte of the content.
    pub fn last_byte(&self) -> Option<u8> {
        self.content.last().copied()
    }

    /// Exact length of the encoded, uncompressed `BatchedRecord` if a record of this layout were added.
    pub fn encoded_len_with(&self, layout: RecordLayout) -> usize {
        batched_record_len(self.records + 1, self.content.len() + layout.len_in_batch())
    }

    /// Returns the end of the record that starts at this offset of the content, if there is one.
    pub fn record_end(&self, start: usize) -> Option<usize> {
        record_end(&self.content, start)
    }

    /// Keeps the first records that fit into `bytes`, at least one. Returns the others, if there are any.
    pub fn split_off(&mut self, bytes: usize) -> Option<BatchEncoder> {
        let mut kept = 0;
        let mut end = 0;
        while let Some(next) = self.record_end(end) {
            if next > bytes && kept > 0 {
                let others =
                    BatchEncoder { content: self.content.split_off(end), records: self.records - kept };
                self.content.shrink_to_fit();
                self.records = kept;
                return Some(others);
            }
            (kept, end) = (kept + 1, next);
        }
        None
    }

    /// Exact length of the encoded, uncompressed `BatchedRecord`.
    pub fn encoded_len(&self) -> usize {
        batched_record_len(self.records, self.content.len())
    }

    /// Appends a record; `layout` must be the one measured from `view`.
    pub fn push(&mut self, view: &RecordView<'_>, layout: RecordLayout) {
        let out = &mut self.content;
        out.reserve(layout.len_in_batch());
        put_length(out, BATCH_RECORDS, layout.record);
        put_length(out, RECORD_HEADER, layout.header);
        if view.kind == PayloadKind::Raw {
            out.extend_from_slice(&RAW_FLAG_FIELD);
        }
        for (name, value) in view.attributes.iter().filter(|pair| is_stored(pair)) {
            put_length(out, HEADER_ATTRIBUTES, entry_len(name, value));
            put_field(out, ENTRY_KEY, name.as_bytes());
            put_field(out, ENTRY_VALUE, value.as_bytes());
        }
        put_field(out, HEADER_KEY, view.key.as_bytes());
        put_field(out, RECORD_PAYLOAD, view.payload);
        self.records += 1;
    }

    /// Finishes and compresses the batch. Content that does not shrink is sent uncompressed, so the result never
    /// exceeds [`encoded_len`](Self::encoded_len).
    ///
    /// # Errors
    /// `InvalidArgument` when the compression level is out of range.
    pub fn finish(self, kind: api::CompressionType, level: Option<i32>) -> Result<api::BatchedRecord> {
        let content = Bytes::from(self.content);
        let packed = compression::compress(kind, level, content.clone()).map_err(|error| {
            Error::new(ErrorKind::InvalidArgument, "compress batch").with_message(error.to_string())
        })?;
        // The compression type field costs two bytes.
        let (kind, payload) = if packed.len() + 2 <= content.len() {
            (kind, packed)
        } else {
            (api::CompressionType::None, content)
        };
        Ok(api::BatchedRecord {
            compression_type: kind as i32,
            publish_time: None,
            batch_size: self.records,
            payload,
        })
    }
}

/// Returns the records at the ascending `positions` of a batch that a [`BatchEncoder`] has finished.
pub(crate) fn select(
    encoded: &api::BatchedRecord,
    positions: &[usize],
    level: Option<i32>,
) -> Result<api::BatchedRecord> {
    let kind = encoded.compression_type();
    let content = compression::decompress(kind, &encoded.payload, i32::MAX as usize)
        .map_err(|error| Error::new(ErrorKind::Internal, "unpack batch").with_message(error.to_string()))?;
    let mut selected = BatchEncoder::with_capacity(content.len());
    let mut wanted = positions.iter().peekable();
    let mut start = 0;
    for position in 0..encoded.batch_size as usize {
        let Some(end) = record_end(&content, start) else { break };
        if wanted.next_if_eq(&&position).is_some() {
            selected.content.extend_from_slice(content.get(start..end).unwrap_or_default());
            selected.records += 1;
        }
        start = end;
    }
    selected.finish(kind, level)
}

fn record_end(content: &[u8], start: usize) -> Option<usize> {
    let length = decode_varint(&mut content.get(start + 1..)?).ok()?;
    Some(start + nested_len(BATCH_RECORDS, length as usize))
}

fn batched_record_len(records: u32, content: usize) -> usize {
    let mut length = nested_len(4, content);
    if records > 0 {
        length += key_len(3) + encoded_len_varint(u64::from(records));
    }
    length
}

/// Returns the key of a field. All field numbers here are below 16, so it has one byte.
pub(super) const fn field_key(number: u32, wire_type: WireType) -> u8 {
    (number << 3) as u8 | wire_type as u8
}

#[inline]
fn put_length(out: &mut Vec<u8>, number: u32, length: usize) {
    let key = field_key(number, WireType::LengthDelimited);
    match length {
        0..0x80 => out.extend_from_slice(&[key, length as u8]),
        0x80..0x4000 => out.extend_from_slice(&[key, length as u8 | 0x80, (length >> 7) as u8]),
        _ => {
            out.push(key);
            encode_varint(length as u64, out);
        }
    }
}

#[inline]
fn put_field(out: &mut Vec<u8>, number: u32, value: &[u8]) {
    if !value.is_empty() {
        put_length(out, number, value.len());
        out.extend_from_slice(value);
    }
}

/// Decodes a batch into one record per id. If there are fewer ids than records, their batch indexes select the
/// records.
pub(crate) fn decode_batch(
    encoded: &api::BatchedRecord,
    ids: &[RecordId],
    limit: usize,
) -> Result<BatchContent> {
    let broken = |message: String| Error::new(ErrorKind::Codec, "decode batch").with_message(message);
    let kind = api::CompressionType::try_from(encoded.compression_type)
        .map_err(|_| broken(format!("unknown compression type {}", encoded.compression_type)))?;
    let bytes =
        compression::decompress(kind, &encoded.payload, limit).map_err(|error| broken(error.to_string()))?;
    let mut content = BatchContent::new(bytes, ids.len())
        .map_err(|reason| broken(format!("the content is not a list of records: {reason}")))?;
    let records = content.records().len();
    if records != ids.len() {
        content.select(ids).map_err(|index| {
            broken(format!("{} ids for {records} records, none at index {index}", ids.len()))
        })?;
    }
    Ok(content)
}

#[cfg(test)]
mod tests;
