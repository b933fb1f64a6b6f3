//! The records of a change log.
//!
//! A record has the key, the old row and the new row. Each follows a varint with its length plus one, which is 0 for a missing row.
//! Readers ignore further bytes.

use bytes::Bytes;
use prost::encoding::{decode_varint, encode_varint};
use std::ops::Range;

/// One change of one row. The key and the rows are encoded as in a [`KeyedRow`](crate::internal::KeyedRow).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RowChange<'a> {
    /// The primary key.
    pub key: &'a [u8],
    /// `None` if the row is new.
    pub old: Option<&'a [u8]>,
    /// `None` if the row is deleted.
    pub new: Option<&'a [u8]>,
}

impl<'a> RowChange<'a> {
    /// Reads a record without copying. Returns `None` if it is empty or malformed.
    pub fn parse(mut record: &'a [u8]) -> Option<RowChange<'a>> {
        let mut field = || match decode_varint(&mut record).ok()?.checked_sub(1) {
            None => Some(None),
            Some(len) => record.split_off(..usize::try_from(len).ok()?).map(Some),
        };
        Some(RowChange { key: field()??, old: field()?, new: field()? })
    }

    /// Appends the record to `out`.
    pub fn write(&self, out: &mut Vec<u8>) {
        for field in [Some(self.key), self.old, self.new] {
            encode_varint(field.map_or(0, |field| field.len() as u64 + 1), out);
            out.extend_from_slice(field.unwrap_or_default());
        }
    }
}

/// Encoded changes in one buffer, in order.
#[derive(Debug, Default)]
pub struct ChangeBuffer {
    bytes: Vec<u8>,
    /// The time and the place of each record.
    records: Vec<(u64, Range<usize>)>,
}

impl ChangeBuffer {
    /// Adds a change, with the append time of its input or the time of its statement. The log raises a time that would go back.
    pub fn push(&mut self, time_ms: u64, change: RowChange<'_>) {
        let start = self.bytes.len();
        change.write(&mut self.bytes);
        self.records.push((time_ms, start..self.bytes.len()));
    }

    /// Adds the changes of another buffer.
    pub fn append(&mut self, later: ChangeBuffer) {
        if self.is_empty() {
            *self = later;
            return;
        }
        let offset = self.bytes.len();
        self.records
            .extend(later.records.into_iter().map(|(time, at)| (time, offset + at.start..offset + at.end)));
        self.bytes.extend_from_slice(&later.bytes);
    }

    /// Gives all changes one time.
    pub(crate) fn set_time(&mut self, time_ms: u64) {
        self.records.iter_mut().for_each(|record| record.0 = time_ms);
    }

    /// Returns the number of changes.
    pub fn len(&self) -> usize {
        self.records.len()
    }

    /// Returns whether there are no changes.
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Returns the size of the records.
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the changes.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = RowChange<'_>> {
        self.records().filter_map(|(_, record)| RowChange::parse(record))
    }

    /// Returns each record with its time.
    pub fn records(&self) -> impl DoubleEndedIterator<Item = (u64, &[u8])> {
        self.records.iter().filter_map(|(time_ms, at)| Some((*time_ms, self.bytes.get(at.clone())?)))
    }

    /// Returns the records, as [`Rows::records`](crate::engine::Rows::records) has them. They share one allocation.
    pub fn into_records(self) -> Vec<Bytes> {
        let bytes = Bytes::from(self.bytes);
        self.records.into_iter().map(|(_, at)| bytes.slice(at)).collect()
    }
}
