//! The records of a change log.
//!
//! A record has the key, the old row and the new row. Each follows a varint with its length plus one, which is 0 for a
//! missing row.
//!
//! The id of the input record can follow: its shard, LSN and index, in 8, 8 and 4 big-endian bytes. For a record that
//! the table has dropped, the key is empty, both rows are missing, and the reason and the record follow the id as two
//! further fields. Readers ignore further bytes.

use crate::engine::{RowError, Rows};
use bytes::{Buf as _, BufMut as _, Bytes};
use hstream_store::{Lsn, ShardId};
use prost::encoding::{decode_varint, encode_varint};
use std::collections::BTreeMap;
use std::ops::Range;

/// One change of one row. The key and the rows are encoded as in a [`KeyedRow`](crate::engine::KeyedRow).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RowChange<'a> {
    /// The primary key.
    pub key: &'a [u8],
    /// `None` if the row is new.
    pub old: Option<&'a [u8]>,
    /// `None` if the row is deleted.
    pub new: Option<&'a [u8]>,
}

/// The shard, the LSN and the index of a record.
pub(crate) type Place = (ShardId, Lsn, u32);

/// The input record behind a record of the log.
#[derive(Debug, Clone, Copy)]
pub(crate) struct InputRecord<'a> {
    pub place: Place,
    /// The reason and the record itself, if the table has dropped it.
    pub dropped: Option<(&'a [u8], &'a [u8])>,
}

impl<'a> InputRecord<'a> {
    /// Returns `None` if the record of the log names no input.
    pub fn of(mut record: &'a [u8]) -> Option<InputRecord<'a>> {
        let is_dropped = RowChange::take(&mut record)?.is_dropped();
        let place = (record.try_get_u64().ok()?, record.try_get_u64().ok()?, record.try_get_u32().ok()?);
        let dropped = if is_dropped { take_field(&mut record)?.zip(take_field(&mut record)?) } else { None };
        Some(InputRecord { place, dropped })
    }
}

fn take_field<'a>(record: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    match decode_varint(record).ok()?.checked_sub(1) {
        None => Some(None),
        Some(len) => record.split_off(..usize::try_from(len).ok()?).map(Some),
    }
}

fn write_fields(out: &mut Vec<u8>, fields: &[Option<&[u8]>]) {
    for field in fields {
        encode_varint(field.map_or(0, |field| field.len() as u64 + 1), out);
        out.extend_from_slice(field.unwrap_or_default());
    }
}

impl<'a> RowChange<'a> {
    const DROPPED: RowChange<'static> = RowChange { key: &[], old: None, new: None };

    /// Whether it changes no row, and stands for a record that the table has dropped.
    pub fn is_dropped(&self) -> bool {
        *self == RowChange::DROPPED
    }

    /// Reads a record without copying. Returns `None` if it is empty or malformed.
    pub fn parse(mut record: &'a [u8]) -> Option<RowChange<'a>> {
        RowChange::take(&mut record)
    }

    fn take(record: &mut &'a [u8]) -> Option<RowChange<'a>> {
        Some(RowChange { key: take_field(record)??, old: take_field(record)?, new: take_field(record)? })
    }

    /// Appends the record to `out`.
    pub fn write(&self, out: &mut Vec<u8>) {
        write_fields(out, &[Some(self.key), self.old, self.new]);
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
    /// Adds a change, with the append time of its input or the time of its statement. The log raises a time that would
    /// go back.
    pub fn push(&mut self, time_ms: u64, change: RowChange<'_>) {
        self.push_from(time_ms, change, None);
    }

    /// Like [`ChangeBuffer::push`], with the id of the input record.
    pub fn push_from(&mut self, time_ms: u64, change: RowChange<'_>, input: Option<Place>) {
        self.add(time_ms, change, input, &[]);
    }

    /// Like [`ChangeBuffer::push`], with the input record of another encoded change.
    pub fn push_like(&mut self, time_ms: u64, change: RowChange<'_>, other: &[u8]) {
        self.push_from(time_ms, change, InputRecord::of(other).map(|input| input.place));
    }

    /// Adds the records that a step has dropped, for the dead-letter streams of followers.
    pub fn push_dropped(&mut self, batches: &[Rows<'_>], errors: &[RowError]) {
        let errors = BTreeMap::from_iter(errors.iter().filter_map(|error| Some((error.place?, error))));
        // The early deletions of a full table have no time, and are applied again later.
        for &Rows { shard, lsn, first, time_ms, records, .. } in
            batches.iter().filter(|batch| batch.time_ms > 0)
        {
            for (place, error) in errors.range((shard, lsn, first)..=(shard, lsn, u32::MAX)) {
                let Some(record) = records.get((place.2 - first) as usize) else { break };
                let reason = error.describe();
                self.add(
                    time_ms,
                    RowChange::DROPPED,
                    Some(*place),
                    &[Some(reason.as_bytes()), Some(&record[..])],
                );
            }
        }
    }

    fn add(&mut self, time_ms: u64, change: RowChange<'_>, input: Option<Place>, fields: &[Option<&[u8]>]) {
        let start = self.bytes.len();
        change.write(&mut self.bytes);
        if let Some((shard, lsn, index)) = input {
            self.bytes.put_u64(shard);
            self.bytes.put_u64(lsn);
            self.bytes.put_u32(index);
        }
        write_fields(&mut self.bytes, fields);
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
        self.records()
            .filter_map(|(_, record)| RowChange::parse(record))
            .filter(|change| !change.is_dropped())
    }

    /// Returns each record with its time.
    pub fn records(&self) -> impl DoubleEndedIterator<Item = (u64, &[u8])> {
        self.records.iter().filter_map(|(time_ms, at)| Some((*time_ms, self.bytes.get(at.clone())?)))
    }

    /// Returns the records, as [`Rows::records`] has them. They share one allocation.
    pub fn into_records(self) -> Vec<Bytes> {
        let bytes = Bytes::from(self.bytes);
        self.records.into_iter().map(|(_, at)| bytes.slice(at)).collect()
    }
}
