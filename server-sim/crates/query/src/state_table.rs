//! A query's key-value state: read positions, producer state, counters and operator state.
//!
//! The journal records every change. Compaction rewrites one part of the table at a time, so that older entries can be
//! trimmed.

use crate::journal::{Change, Entry};
use crate::positions::Positions;
use bytes::{BufMut as _, Bytes, BytesMut};
use hstream_store::{Lsn, ShardId};
use std::collections::BTreeMap;

/// Number of parts into which the state is divided for compaction.
pub const PARTS: u32 = 64;

/// The first bytes of every [`state_prefix`]. No other state key starts with them.
const PREFIX_MARK: [u8; 2] = [0xfe, 0xff];

/// Returns the prefix of the state keys of one operator within a query that has several.
pub fn state_prefix(generation: u16, slot: u8) -> [u8; 5] {
    let [high, low] = generation.to_be_bytes();
    [PREFIX_MARK[0], PREFIX_MARK[1], high, low, slot]
}

/// Splits a key into the generation and slot of its [`state_prefix`], and the rest. Returns `None` if it has no prefix.
pub fn split_state_prefix(key: &[u8]) -> Option<(u16, u8, &[u8])> {
    match key.strip_prefix(&PREFIX_MARK)? {
        [high, low, slot, rest @ ..] => Some((u16::from_be_bytes([*high, *low]), *slot, rest)),
        _ => None,
    }
}

/// Returns the part that an operator's state key belongs to. A [`state_prefix`] does not change it.
pub fn part_of(mut key: &[u8]) -> u32 {
    while let Some((_, _, rest)) = split_state_prefix(key) {
        key = rest;
    }
    // FNV-1a. The hash must never change, because stored journals depend on the part of each key.
    let hash = key.iter().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    });
    (hash >> 32) as u32 % PARTS
}

/// While a position is within a batch, the table has this invalid producer state for shard 0, which does not exist.
/// Release 0.6 Views ignores [`KeyKind::Offset`] and would count rows twice. This entry makes it abort the query
/// instead.
pub(crate) const OFFSET_GUARD: (ShardId, &[u8]) = (0, &[0xff]);

/// The same during a [handover](crate::handover), whose held results release 0.8 would never write.
pub(crate) const HANDOVER_GUARD: (ShardId, &[u8]) = (ShardId::MAX, &[0xff]);

/// Whether a key of the kind [`KeyKind::Results`] belongs to one of these guards.
pub(crate) fn is_guard(key: &[u8]) -> bool {
    KeyKind::Results.shard_of(key).is_some_and(|shard| [OFFSET_GUARD.0, HANDOVER_GUARD.0].contains(&shard))
}

/// The kind of a table entry. The discriminant is the first byte of the key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyKind {
    /// The next batch to read from a shard.
    Position = b'p' as isize,
    /// The number of processed records in the next batch of a shard, if it is not 0.
    Offset = b'o' as isize,
    /// The position in a shard before which row errors are ignored, because a replaced statement has reported them.
    Reported = b'e' as isize,
    /// The next result for a shard.
    Results = b'r' as isize,
    /// Rows that were dropped for a reason.
    Dropped = b'd' as isize,
    /// Rows read and results written.
    Totals = b't' as isize,
    /// The fields that the records have had.
    Fields = b'f' as isize,
    /// The [progress](crate::follow::Progress) through the tables that the query follows.
    Follow = b'b' as isize,
    /// The results of a [handover](crate::handover).
    Handover = b'h' as isize,
    /// The watermark.
    Clock = b'c' as isize,
    /// A fact about the echoes or the change log of a table.
    Table = b'l' as isize,
    /// An entry of the operator's state.
    State = b's' as isize,
}

impl KeyKind {
    /// Builds a key of this kind.
    pub fn key(self, what: &[u8]) -> Bytes {
        let mut key = BytesMut::with_capacity(1 + what.len());
        key.put_u8(self as u8);
        key.put_slice(what);
        key.freeze()
    }

    /// Builds a key of this kind for a shard.
    pub fn shard(self, shard: ShardId) -> Bytes {
        self.key(&shard.to_be_bytes())
    }

    /// Returns the rest of the key, if it is of this kind.
    pub fn of(self, key: &[u8]) -> Option<&[u8]> {
        key.strip_prefix(&[self as u8])
    }

    /// Returns the shard in the key, if the key is of this kind.
    pub fn shard_of(self, key: &[u8]) -> Option<ShardId> {
        Some(ShardId::from_be_bytes(self.of(key)?.try_into().ok()?))
    }
}

pub(crate) fn stored_number(number: u64) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

pub(crate) fn stored_position((batch, offset): (Lsn, u32)) -> Bytes {
    [&batch.to_be_bytes()[..], &offset.to_be_bytes()].concat().into()
}

/// All entries except the operator's state, which the operator holds itself.
#[derive(Debug, Default)]
pub(crate) struct StateTable {
    values: BTreeMap<Bytes, Bytes>,
    bytes: usize,
}

impl StateTable {
    pub fn get(&self, key: &[u8]) -> Option<&Bytes> {
        self.values.get(key)
    }

    pub fn number(&self, key: &[u8]) -> Option<u64> {
        Some(u64::from_be_bytes(self.get(key)?[..].try_into().ok()?))
    }

    /// The next record to process in each shard that has a journalled position.
    pub fn positions(&self) -> Positions {
        self.about(KeyKind::Position).filter_map(|(key, _)| self.position(key)).collect()
    }

    /// The shard and its position, for a key of the kind [`KeyKind::Position`].
    pub fn position(&self, key: &[u8]) -> Option<(ShardId, (Lsn, u32))> {
        let shard = KeyKind::Position.shard_of(key)?;
        let offset = self.number(&KeyKind::Offset.shard(shard)).map_or(0, |offset| offset as u32);
        Some((shard, (self.number(key)?, offset)))
    }

    /// The entries of the kind [`KeyKind::Reported`].
    pub fn reported(&self) -> Positions {
        let position = |(key, value): (&Bytes, &Bytes)| {
            let (batch, offset) = value.split_first_chunk()?;
            let position = (Lsn::from_be_bytes(*batch), u32::from_be_bytes(offset.try_into().ok()?));
            Some((KeyKind::Reported.shard_of(key)?, position))
        };
        self.about(KeyKind::Reported).filter_map(position).collect()
    }

    /// Applies a journal entry, apart from the operator's state.
    pub fn apply(&mut self, entry: &Entry) {
        entry.parts.iter().for_each(|part| self.clear(*part));
        for Change { key, value } in &entry.changes {
            if KeyKind::State.of(key).is_none() {
                // A slice would keep the whole entry in memory.
                self.set(Bytes::copy_from_slice(key), value.as_deref().map(Bytes::copy_from_slice));
            }
        }
    }

    pub fn set(&mut self, key: Bytes, value: Option<Bytes>) {
        let before = match value {
            Some(value) => {
                self.bytes += key.len() + value.len();
                self.values.insert(key.clone(), value)
            }
            None => self.values.remove(&key),
        };
        self.bytes -= before.map_or(0, |before| key.len() + before.len());
    }

    /// Removes all entries of a part.
    pub fn clear(&mut self, part: u32) {
        let gone: Vec<Bytes> = self.part(part).map(|(key, _)| key.clone()).collect();
        gone.into_iter().for_each(|key| self.set(key, None));
    }

    /// The entries of a part.
    pub fn part(&self, part: u32) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        self.values.iter().filter(move |(key, _)| part_of(key.get(1..).unwrap_or_default()) == part)
    }

    /// The entries of one kind.
    pub fn about(&self, about: KeyKind) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        let first = about.key(&[]);
        self.values.range(first..).take_while(move |(key, _)| about.of(key).is_some())
    }

    /// Bytes of keys and values.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}
