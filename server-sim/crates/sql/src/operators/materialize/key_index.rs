//! Finds the stored rows of a view by its key columns. The index is not stored: restoring the rows rebuilds it.

use crate::state::state_codec;
use crate::values::{Types, Value, struct_codec};
use hashbrown::{DefaultHashBuilder, HashTable};
use std::hash::BuildHasher as _;

#[derive(Debug)]
pub(super) struct KeyIndex {
    /// The name of each key column, and the types that its values have had.
    columns: Vec<(String, Types)>,
    table: HashTable<u32>,
    /// The hash of each row's key, by row number.
    hashes: Vec<u64>,
    hasher: DefaultHashBuilder,
    /// A buffer for encoding a key.
    key: Vec<u8>,
}

impl KeyIndex {
    pub(super) fn new(columns: &[String]) -> KeyIndex {
        let columns = columns.iter().map(|name| (name.clone(), Types::NULL)).collect();
        let (table, hashes, hasher, key) = Default::default();
        KeyIndex { columns, table, hashes, hasher, key }
    }

    pub(super) fn columns(&self) -> &[(String, Types)] {
        &self.columns
    }

    /// Adds a row that the index does not have.
    pub(super) fn insert(&mut self, number: u32, fields: &[u8]) {
        self.key.clear();
        for (column, types) in &mut self.columns {
            let found = struct_codec::entries(fields)
                .map_while(|entry| entry)
                .filter(|(name, _)| *name == column.as_bytes());
            let value = found.last().and_then(|(_, value)| struct_codec::read(value)).unwrap_or(Value::Null);
            *types = types.or(Types::of(value.kind()));
            state_codec::write(&mut self.key, &value);
        }
        let (hash, index) = (self.hasher.hash_one(self.key.as_slice()), number as usize);
        self.hashes.resize(self.hashes.len().max(index + 1), 0);
        self.hashes[index] = hash;
        self.table.insert_unique(hash, number, |row| self.hashes[*row as usize]);
    }

    pub(super) fn remove(&mut self, number: u32) {
        let Some(hash) = self.hashes.get(number as usize) else { return };
        if let Ok(entry) = self.table.find_entry(*hash, |row| *row == number) {
            entry.remove();
        }
    }

    /// The rows that may have this encoded key.
    pub(super) fn find(&self, key: &[u8]) -> impl Iterator<Item = u32> {
        let hash = self.hasher.hash_one(key);
        self.table.iter_hash(hash).copied().filter(move |row| self.hashes[*row as usize] == hash)
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.table.len() * (size_of::<u64>() + 2 * size_of::<u32>())
    }
}
