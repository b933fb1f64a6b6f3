//! The in-memory index of a shard's durable idempotency keys. It performs no I/O.

use super::keyed_batch::KeyedBatch;
use super::memory::StreamShare;
use hashbrown::{DefaultHashBuilder, HashTable};
use hstream_store::Lsn;
use hstreamdb_proto::annotations::Digest;
use std::collections::VecDeque;
use std::hash::BuildHasher as _;
use std::sync::Arc;

/// The keys in log order, with a hash table over them.
#[derive(Debug)]
pub(super) struct KeyIndex {
    /// Each batch with the number of its first key. Numbers wrap around.
    batches: VecDeque<(u32, KeyedBatch)>,
    next_number: u32,
    slots: HashTable<Slot>,
    /// Randomly seeded, because clients choose the digests.
    hasher: DefaultHashBuilder,
    pub(super) share: Arc<StreamShare>,
}

/// A key in the hash table. It includes the hash, so that a resize need not read the digests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Slot {
    hash: u32,
    number: u32,
}

impl Slot {
    /// Spreads the hash over 64 bits, because the table uses both the lowest and the highest ones.
    fn wide_hash(&self) -> u64 {
        u64::from(self.hash).wrapping_mul(0x9e37_79b9_7f4a_7c15)
    }
}

impl KeyIndex {
    pub(super) fn new(share: Arc<StreamShare>) -> Self {
        let (batches, slots, hasher) = Default::default();
        // Starting just before the wrap-around lets every test cross it.
        KeyIndex { batches, next_number: u32::MAX - 1, slots, hasher, share }
    }

    fn slot(&self, digest: &Digest, number: u32) -> Slot {
        Slot { hash: self.hasher.hash_one(u128::from_le_bytes(*digest)) as u32, number }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// Returns the LSN and the position of the record with this key.
    pub(super) fn find(&self, digest: &Digest) -> Option<(Lsn, u32)> {
        let wanted = self.slot(digest, 0);
        self.slots.iter_hash(wanted.wide_hash()).filter(|slot| slot.hash == wanted.hash).find_map(|slot| {
            let oldest = self.batches.front()?.0;
            let age = |number: u32| number.wrapping_sub(oldest);
            let next = self.batches.partition_point(|(first, _)| age(*first) <= age(slot.number));
            let (first, batch) = self.batches.get(next.checked_sub(1)?)?;
            let index = slot.number.wrapping_sub(*first) as usize;
            (batch.digests().get(index) == Some(digest)).then(|| (batch.lsn, batch.position(index)))
        })
    }

    /// Adds the shard's next batch with keys. Returns false if there is no memory for it.
    pub(super) fn push(&mut self, batch: KeyedBatch) -> bool {
        if !self.share.reserve(batch.memory_bytes()) {
            return false;
        }
        let first = self.next_number;
        for digest in batch.digests() {
            let slot = self.slot(digest, self.next_number);
            self.slots.insert_unique(slot.wide_hash(), slot, Slot::wide_hash);
            self.next_number = self.next_number.wrapping_add(1);
        }
        self.batches.push_back((first, batch));
        true
    }

    /// Removes the keys that were appended before `time_ms`.
    pub(super) fn expire(&mut self, time_ms: u64) {
        while self.batches.front().is_some_and(|(_, oldest)| oldest.time_ms < time_ms)
            && let Some((first, batch)) = self.batches.pop_front()
        {
            for (index, digest) in (0..).zip(batch.digests()) {
                let slot = self.slot(digest, first.wrapping_add(index));
                if let Ok(found) = self.slots.find_entry(slot.wide_hash(), |other| *other == slot) {
                    found.remove();
                }
            }
            self.share.release(batch.memory_bytes());
        }
        if self.slots.capacity() > 4 * self.slots.len() {
            self.slots.shrink_to_fit(Slot::wide_hash);
        }
        if self.batches.capacity() > 4 * self.batches.len() {
            self.batches.shrink_to_fit();
        }
    }

    pub(super) fn batches_after(&self, lsn: Lsn) -> impl Iterator<Item = &KeyedBatch> {
        self.batches
            .range(self.batches.partition_point(|(_, batch)| batch.lsn <= lsn)..)
            .map(|(_, batch)| batch)
    }
}

impl Drop for KeyIndex {
    fn drop(&mut self) {
        self.share.release(self.batches_after(0).map(KeyedBatch::memory_bytes).sum());
    }
}
