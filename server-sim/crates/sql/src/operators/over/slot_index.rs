//! A hash index from keys to the slots that hold them.

use hashbrown::{DefaultHashBuilder, HashTable};
use std::hash::{BuildHasher as _, Hasher as _};

#[derive(Debug, Default)]
pub(super) struct SlotIndex {
    /// Each slot with the hash of its key, so that growing the table reads no keys.
    table: HashTable<(u32, u32)>,
    hasher: DefaultHashBuilder,
}

/// The table uses both the low and the high bits of a hash.
fn widened(hash: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(hash)
}

impl SlotIndex {
    fn hash(&self, key: &[u8]) -> u32 {
        let mut hasher = self.hasher.build_hasher();
        hasher.write(key);
        let hash = hasher.finish();
        (hash >> 32 ^ hash) as u32
    }

    pub(super) fn find<'k>(&self, key: &[u8], key_of: impl Fn(u32) -> &'k [u8]) -> Option<u32> {
        let hash = self.hash(key);
        let found = self.table.find(widened(hash), |(slot, other)| *other == hash && key_of(*slot) == key);
        found.map(|(slot, _)| *slot)
    }

    /// Adds a key that the index does not have.
    pub(super) fn insert(&mut self, key: &[u8], slot: u32) {
        let hash = self.hash(key);
        self.table.insert_unique(widened(hash), (slot, hash), |(_, hash)| widened(*hash));
    }

    pub(super) fn remove(&mut self, key: &[u8], slot: u32) {
        let hash = self.hash(key);
        if let Ok(entry) = self.table.find_entry(widened(hash), |(other, _)| *other == slot) {
            entry.remove();
        }
    }

    pub(super) fn held_bytes(&self) -> usize {
        2 * self.table.len() * size_of::<(u32, u32)>()
    }
}
