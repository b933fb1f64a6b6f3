//! A row that an operator holds. Its bytes are also its stored form, which must never change:
//!
//! 1. One byte for its [`Stage`].
//! 2. Four length-prefixed strings: the sort key, the partition key, the id, and the inputs of the functions.
//! 3. Unless the row is [`Stage::Emitted`]: the origin as four varints, the length-prefixed record key, and the fields.
//!
//! A sort key ends with the row's arrival number, which is unique. It starts with a time if the order is timed.

use super::sort_bytes;
use crate::operators::flow::{Origin, Output};
use crate::operators::materialize::narrowed;
use crate::state::state_codec::{self, sized, write_sized};
use crate::values::struct_codec::{varint, write_varint};

/// The size of a time and of an arrival number in a sort key.
pub(super) const NUMBER_BYTES: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// The row is in its partition.
    Joined = 0,
    /// The row waits for the watermark, outside its partition.
    Buffered = 1,
    /// The row has been emitted for good. Only later rows need its inputs.
    Emitted = 2,
    /// The row is in its partition, and the updating input will not change it again.
    Settled = 3,
}

/// The parts of a row.
#[derive(Debug, Clone, Copy)]
pub(super) struct NewRow<'a> {
    pub(super) sort_key: &'a [u8],
    pub(super) partition_key: &'a [u8],
    pub(super) id: &'a [u8],
    pub(super) inputs: &'a [u8],
    pub(super) origin: Origin,
    pub(super) key: &'a str,
    pub(super) fields: &'a [u8],
}

#[derive(Debug, Default)]
pub(super) struct Row {
    bytes: Vec<u8>,
    /// The slot of its partition.
    pub(super) partition: u32,
    /// Whether an updating output has this version of the row.
    pub(super) is_shown: bool,
    /// A hash of the function values that the output has for the row.
    pub(super) fingerprint: u64,
}

/// A sort key without its arrival number. Rows that agree in it are peers.
pub(super) fn peer_key(sort_key: &[u8]) -> &[u8] {
    &sort_key[..sort_key.len().saturating_sub(NUMBER_BYTES)]
}

/// The time at the start of a timed sort key, in microseconds.
pub(super) fn time_of_key(sort_key: &[u8]) -> i64 {
    sort_key.first_chunk().map_or(0, |bytes| sort_bytes::to_integer(*bytes))
}

impl Row {
    /// Replaces the content, and reuses the buffer if its size fits. `head` is a scratch buffer.
    pub(super) fn fill(&mut self, stage: Stage, new: &NewRow<'_>, head: &mut Vec<u8>) {
        head.clear();
        head.push(stage as u8);
        for part in [new.sort_key, new.partition_key, new.id, new.inputs] {
            write_sized(head, part);
        }
        let Origin { position: (shard, lsn, index), time_ms } = new.origin;
        [shard, lsn, index.into(), time_ms].into_iter().for_each(|number| write_varint(head, number));
        write_sized(head, new.key.as_bytes());
        let length = head.len() + new.fields.len();
        if !(length..2 * length).contains(&self.bytes.capacity()) {
            self.bytes = Vec::with_capacity(length.next_multiple_of(16));
        }
        self.bytes.clear();
        self.bytes.extend_from_slice(head);
        self.bytes.extend_from_slice(new.fields);
    }

    /// Returns `None` if the stored row is malformed.
    pub(super) fn restored(stored: &[u8]) -> Option<Row> {
        let (stage, mut rest) = stored.split_first().filter(|(stage, _)| **stage <= Stage::Settled as u8)?;
        sized(&mut rest).filter(|sort_key| sort_key.len() >= NUMBER_BYTES)?;
        (0..3).try_for_each(|_| sized(&mut rest).map(drop))?;
        let row = Row { bytes: stored.to_vec(), ..Row::default() };
        (*stage == Stage::Emitted as u8 || row.record().is_some()).then_some(row)
    }

    /// Keeps only these and the hidden fields.
    pub(super) fn narrow(&mut self, kept: &[String]) {
        let Some((.., fields)) = self.record() else { return };
        if let Some(narrow) = narrowed(fields, kept) {
            self.bytes = [&self.bytes[..self.bytes.len() - fields.len()], &narrow].concat();
        }
    }

    pub(super) fn stored(&self) -> &[u8] {
        &self.bytes
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.bytes.capacity()
    }

    pub(super) fn is(&self, stage: Stage) -> bool {
        self.bytes.first() == Some(&(stage as u8))
    }

    pub(super) fn set_stage(&mut self, stage: Stage) {
        self.bytes[0] = stage as u8;
        if stage == Stage::Emitted {
            self.bytes.truncate(self.bytes.len() - self.after(4).len());
            self.bytes.shrink_to_fit();
        }
    }

    /// The bytes after the stage and this many strings.
    #[inline]
    fn after(&self, strings: usize) -> &[u8] {
        let mut rest = self.bytes.get(1..).unwrap_or_default();
        for _ in 0..strings {
            sized(&mut rest);
        }
        rest
    }

    #[inline]
    fn string(&self, index: usize) -> &[u8] {
        sized(&mut self.after(index)).unwrap_or_default()
    }

    #[inline]
    pub(super) fn sort_key(&self) -> &[u8] {
        self.string(0)
    }

    pub(super) fn peer_key(&self) -> &[u8] {
        peer_key(self.sort_key())
    }

    /// The encoded arrival number.
    pub(super) fn arrival(&self) -> [u8; NUMBER_BYTES] {
        self.sort_key().last_chunk().copied().unwrap_or_default()
    }

    /// See [`time_of_key`].
    pub(super) fn time(&self) -> i64 {
        time_of_key(self.sort_key())
    }

    pub(super) fn set_time(&mut self, micros: i64) {
        let start = self.bytes.len() - self.after(1).len() - self.sort_key().len();
        self.bytes[start..][..NUMBER_BYTES].copy_from_slice(&sort_bytes::of_integer(micros));
    }

    pub(super) fn partition_key(&self) -> &[u8] {
        self.string(1)
    }

    pub(super) fn id(&self) -> &[u8] {
        self.string(2)
    }

    /// For each function that is not a rank: its length-prefixed input values in `exact_codec`.
    pub(super) fn inputs(&self) -> &[u8] {
        self.string(3)
    }

    fn record(&self) -> Option<(Origin, &str, &[u8])> {
        let rest = &mut self.after(4);
        let position = (varint(rest)?, varint(rest)?, varint(rest)?.try_into().ok()?);
        Some((Origin { position, time_ms: varint(rest)? }, state_codec::text(rest)?, rest))
    }

    /// Whether a new version of the row differs at most in its origin.
    pub(super) fn equals(&self, new: &NewRow<'_>) -> bool {
        (self.sort_key(), self.partition_key(), self.inputs())
            == (new.sort_key, new.partition_key, new.inputs)
            && self.record().is_some_and(|(_, key, fields)| (key, fields) == (new.key, new.fields))
    }

    pub(super) fn origin(&self) -> Origin {
        self.record().map_or(Origin::at(0), |(origin, ..)| origin)
    }

    /// Adds the row to an output, with further fields and with a time of at least `earliest_ms`.
    pub(super) fn emit(&self, id: Option<&[u8]>, earliest_ms: i64, added: &[u8], output: &mut Output) {
        let Some((mut origin, key, fields)) = self.record() else { return };
        origin.time_ms = origin.time_ms.max(earliest_ms.try_into().unwrap_or(0));
        output.push(id, origin, key, |out| {
            out.extend_from_slice(fields);
            out.extend_from_slice(added);
        });
    }
}

/// The time of an origin in milliseconds.
pub(super) fn millis(origin: Origin) -> i64 {
    origin.time_ms.try_into().unwrap_or(i64::MAX)
}
