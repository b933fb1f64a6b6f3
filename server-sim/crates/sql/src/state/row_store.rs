//! Rows in key order, whose clones share their memory.

use super::key_range::KeyRange;
use super::packed_row::{Field, Names, pack};
use super::row_tree::RowTree;
use super::state_codec::{sized, write_sized};
use crate::values::Value;
use std::sync::Arc;

/// The buffer for packing keeps at most this capacity.
const MAX_BUFFER_BYTES: usize = 16 << 10;

/// Takes and returns rows as the fields of a Struct, and keeps them [packed](super::packed_row) in a [`RowTree`].
#[derive(Debug, Clone, Default)]
pub(crate) struct RowStore {
    tree: RowTree,
    names: Arc<Names>,
    /// Empty between calls.
    buffer: Vec<u8>,
}

impl RowStore {
    /// Adds or replaces a row of a journal [part](hstream_query::part_of). Returns whether the store has changed.
    pub(crate) fn insert(&mut self, key: &[u8], part: u32, fields: &[u8]) -> bool {
        self.insert_record(key, part, "", fields)
    }

    /// Like [`RowStore::insert`], for a row that has a partition key.
    pub(crate) fn insert_record(
        &mut self,
        key: &[u8],
        part: u32,
        partition_key: &str,
        fields: &[u8],
    ) -> bool {
        write_sized(&mut self.buffer, partition_key.as_bytes());
        pack(&mut self.buffer, &mut self.names, fields);
        let has_changed = self.tree.insert(key, part, &self.buffer);
        self.buffer.clear();
        self.buffer.shrink_to(MAX_BUFFER_BYTES);
        has_changed
    }

    /// Returns whether the key had a row.
    pub(crate) fn remove(&mut self, key: &[u8]) -> bool {
        self.tree.remove(key)
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<StoredRow<'_>> {
        self.tree.get(key).map(|entry| self.row(entry))
    }

    pub(crate) fn range<'a>(
        &'a self,
        range: &KeyRange,
    ) -> impl DoubleEndedIterator<Item = StoredRow<'a>> + use<'a> {
        self.tree.range(range).map(|entry| self.row(entry))
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = StoredRow<'_>> {
        self.range(&KeyRange::ALL)
    }

    pub(crate) fn part(&self, part: u32) -> impl Iterator<Item = StoredRow<'_>> {
        self.tree.part(part).map(|entry| self.row(entry))
    }

    #[inline]
    fn row<'a>(&'a self, (key, mut packed): (&'a [u8], &'a [u8])) -> StoredRow<'a> {
        StoredRow { key, partition_key: sized(&mut packed).unwrap_or_default(), packed, names: &self.names }
    }

    pub(crate) fn names(&self) -> &Names {
        &self.names
    }

    pub(crate) fn len(&self) -> usize {
        self.tree.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// See [`RowTree::held_bytes`].
    pub(crate) fn held_bytes(&self) -> usize {
        self.tree.held_bytes()
    }

    /// See [`RowTree::pinned_bytes`].
    pub(crate) fn pinned_bytes(&self) -> usize {
        self.tree.pinned_bytes()
    }
}

/// A row of a [`RowStore`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct StoredRow<'a> {
    pub(crate) key: &'a [u8],
    partition_key: &'a [u8],
    packed: &'a [u8],
    names: &'a Names,
}

impl<'a> StoredRow<'a> {
    pub(crate) fn partition_key(self) -> &'a str {
        std::str::from_utf8(self.partition_key).unwrap_or_default()
    }

    pub(crate) fn packed_bytes(self) -> usize {
        self.packed.len()
    }

    #[inline]
    pub(crate) fn each_field(mut self) -> impl Iterator<Item = Field<'a>> {
        std::iter::from_fn(move || Field::take(self.names, &mut self.packed))
    }

    /// The values in the order of the fields. A damaged one is NULL.
    pub(crate) fn values(self) -> impl Iterator<Item = Value<'a>> {
        self.each_field().map(|field| field.value().unwrap_or(Value::Null))
    }

    /// Appends the fields to a Struct.
    pub(crate) fn write_fields(self, out: &mut Vec<u8>) {
        self.each_field().for_each(|field| field.write(out));
    }

    /// The fields as a Struct.
    pub(crate) fn fields(self) -> Vec<u8> {
        let mut fields = Vec::with_capacity(self.packed.len() + 256);
        self.write_fields(&mut fields);
        fields
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::values::struct_codec;

    /// Returns the memory of the row.
    fn round_trip(json: &str) -> usize {
        let (mut store, mut fields) = (RowStore::default(), Vec::new());
        struct_codec::write_object_of_text(&mut fields, json.as_bytes()).unwrap();
        assert!(store.insert(b"key", 0, &fields) && !store.insert(b"key", 0, &fields));
        let row = store.get(b"key").unwrap();
        assert_eq!(row.fields(), fields, "{json}");
        let values =
            struct_codec::entries(&fields).map(|entry| struct_codec::read(entry.unwrap().1).unwrap());
        assert!(row.values().eq(values), "{json}");
        store.held_bytes()
    }

    #[test]
    fn rows_keep_their_bytes_and_values_in_less_memory() {
        let order = r#"{"id": 1999999, "customer": 19999, "status": "paid", "units": 3,
            "amount": {"$numberDecimal": "123.40"}, "at": {"$timestamp": "2026-01-02T03:04:05Z"}}"#;
        assert!(round_trip(order) < 90);
        round_trip(
            r#"{"a": {"$numberDouble": "NaN"}, "b": {"$date": "no date"}, "": [1.5, null], "c": {"d": "e"}}"#,
        );
        (100..140).for_each(|length| {
            _ = round_trip(&format!(r#"{{"{0}": {{"$date": "{0}"}}}}"#, "x".repeat(length)))
        });
        round_trip(&format!("{{{}}}", Vec::from_iter((0..1100).map(|n| format!(r#""{n}": {n}"#))).join(",")));
    }
}
