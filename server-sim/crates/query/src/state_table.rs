//! What a query knows, by key: how far it has read, what it has sent, what it has counted, and the states of its engine.
//!
//! The journal holds each change. Now and then it gets a part of the table anew, so that what stands before can go.

use bytes::{BufMut as _, Bytes, BytesMut};
use hstream_store::ShardId;
use std::collections::BTreeMap;

/// Parts that the journal gets anew one by one.
pub const PARTS: u32 = 64;

/// The part that a state of an engine belongs to.
pub fn part_of(key: &[u8]) -> u32 {
    // FNV-1a, which never changes: the journal says to which part a key belongs by where it writes it.
    let hash = key.iter().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    });
    (hash >> 32) as u32 % PARTS
}

/// What a value is about. Its first byte is that of the key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyKind {
    /// The next batch to read from a shard.
    Position = b'p' as isize,
    /// The next result for a shard.
    Results = b'r' as isize,
    /// Rows that were dropped for a reason.
    Dropped = b'd' as isize,
    /// Rows read and results written.
    Totals = b't' as isize,
    /// The clock of the engine.
    Clock = b'c' as isize,
    /// A state of the engine.
    State = b's' as isize,
}

impl KeyKind {
    /// The key of this about something.
    pub fn key(self, what: &[u8]) -> Bytes {
        let mut key = BytesMut::with_capacity(1 + what.len());
        key.put_u8(self as u8);
        key.put_slice(what);
        key.freeze()
    }

    /// The key of this about a shard.
    pub fn shard(self, shard: ShardId) -> Bytes {
        self.key(&shard.to_be_bytes())
    }

    /// What a key of this kind is about.
    pub fn of(self, key: &[u8]) -> Option<&[u8]> {
        key.strip_prefix(&[self as u8])
    }

    /// The same for a shard.
    pub fn shard_of(self, key: &[u8]) -> Option<ShardId> {
        Some(ShardId::from_be_bytes(self.of(key)?.try_into().ok()?))
    }
}

/// All values but the states of the engine, which keeps those itself.
#[derive(Debug, Default)]
pub(crate) struct StateTable {
    values: BTreeMap<Bytes, Bytes>,
    bytes: usize,
}

impl StateTable {
    pub fn get(&self, key: &[u8]) -> Option<&Bytes> {
        self.values.get(key)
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

    /// Forgets a part.
    pub fn clear(&mut self, part: u32) {
        let gone: Vec<Bytes> = self.part(part).map(|(key, _)| key.clone()).collect();
        gone.into_iter().for_each(|key| self.set(key, None));
    }

    /// What belongs to a part.
    pub fn part(&self, part: u32) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        self.values.iter().filter(move |(key, _)| part_of(key.get(1..).unwrap_or_default()) == part)
    }

    /// All about one thing.
    pub fn about(&self, about: KeyKind) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        let first = about.key(&[]);
        self.values.range(first..).take_while(move |(key, _)| about.of(key).is_some())
    }

    /// Bytes of keys and values.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}
