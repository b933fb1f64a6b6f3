//! A compact set of byte strings, which are numbered in order of insertion.

use super::growth::reserve_gradually;
use hashbrown::{DefaultHashBuilder, HashTable};
use std::hash::BuildHasher as _;

#[derive(Debug, Default)]
pub(crate) struct KeySet {
    /// The concatenated keys.
    bytes: Vec<u8>,
    ends: Vec<usize>,
    /// Key numbers by hash.
    index: HashTable<usize>,
    hasher: DefaultHashBuilder,
}

impl KeySet {
    /// Returns the number of the key, and whether the key is new.
    pub(crate) fn insert(&mut self, key: &[u8]) -> (usize, bool) {
        let KeySet { bytes, ends, index, hasher } = self;
        let hash = hasher.hash_one(key);
        let known =
            |number: usize| &bytes[number.checked_sub(1).map_or(0, |before| ends[before])..ends[number]];
        if let Some(number) = index.find(hash, |number| known(*number) == key) {
            return (*number, false);
        }
        index.insert_unique(hash, ends.len(), |number| hasher.hash_one(known(*number)));
        reserve_gradually(bytes, key.len());
        bytes.extend_from_slice(key);
        ends.push(bytes.len());
        (ends.len() - 1, true)
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.bytes.len() + self.ends.len() * size_of::<usize>() + self.index.allocation_size()
    }
}
