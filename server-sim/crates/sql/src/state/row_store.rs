//! Rows in key order, with their indexes. Clones share their memory.

use super::index::{BUILD_BYTES, BUILD_ROW_BYTES, Index, id_of, write_entry};
use super::key_range::KeyRange;
use super::packed_row::{Field, Names, append_default, pack};
use super::row_tree::RowTree;
use super::state_codec::{sized, write_sized};
use crate::values::Value;
use hstream_query::engine::IndexKey;
use std::sync::Arc;

/// A buffer keeps at most this capacity.
const MAX_BUFFER_BYTES: usize = 16 << 10;

/// Takes and returns rows as the fields of a Struct, and keeps them [packed](super::packed_row) in a [`RowTree`].
#[derive(Debug, Clone, Default)]
pub(crate) struct RowStore {
    tree: RowTree,
    names: Arc<Names>,
    /// Empty between calls.
    buffer: Vec<u8>,
    indexes: RowIndexes,
}

/// The indexes of a store. The id of a row is its key in the store.
#[derive(Debug, Clone, Default)]
struct RowIndexes {
    /// The index of a view's key columns.
    key: Option<Index>,
    /// Those of `CREATE INDEX`. Only the last can be incomplete.
    created: Vec<Index>,
    /// That index has the rows before this key.
    unbuilt: Vec<u8>,
    /// Empty between calls.
    buffers: [Vec<u8>; 3],
}

impl RowIndexes {
    fn all(&self) -> impl Iterator<Item = &Index> {
        self.key.iter().chain(&self.created)
    }

    /// Notes that a packed row changes from the first of `versions` to the second.
    #[inline]
    fn update(&mut self, names: &Names, key: &[u8], versions: [Option<&[u8]>; 2]) {
        let RowIndexes { key: by_key, created, unbuilt, buffers } = self;
        for index in by_key.iter_mut().chain(created).filter(|index| index.is_complete || key < &unbuilt[..])
        {
            for (out, packed) in buffers.iter_mut().zip(versions) {
                packed
                    .into_iter()
                    .for_each(|packed| StoredRow::new(names, key, packed).write_entry(index, out));
            }
            let [old, new, buffer] = &mut *buffers;
            index.replace(key, old, new, buffer);
            buffers.iter_mut().for_each(reset);
        }
    }
}

fn reset(buffer: &mut Vec<u8>) {
    buffer.clear();
    buffer.shrink_to(MAX_BUFFER_BYTES);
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
        let RowStore { tree, names, buffer, indexes } = self;
        let has_changed =
            tree.replace(key, part, buffer, |old| indexes.update(names, key, [old, Some(buffer)]));
        reset(buffer);
        has_changed
    }

    /// Gives all rows a further field without rewriting them. Each row must have `position` fields so far.
    pub(crate) fn append_default(&mut self, position: usize, field: &[u8]) {
        append_default(&mut self.names, position, field);
    }

    /// Returns whether the key had a row.
    pub(crate) fn remove(&mut self, key: &[u8]) -> bool {
        self.tree.take(key, |old| self.indexes.update(&self.names, key, [Some(old), None]))
    }

    /// Indexes the key columns of a view. The store must be empty.
    pub(crate) fn index_key(&mut self, columns: &[String]) {
        self.indexes.key.insert(Index::new(columns)).is_complete = true;
    }

    /// See [`Operator::build_indexes`](hstream_query::engine::Operator::build_indexes).
    pub(crate) fn build_indexes(&mut self, keys: &[IndexKey]) -> bool {
        let RowIndexes { created, unbuilt, .. } = &mut self.indexes;
        created.retain(|index| keys.iter().any(|key| **key == *index.columns));
        if created.iter().all(|index| index.is_complete) {
            let is_new = |key: &&IndexKey| created.iter().all(|index| ***key != *index.columns);
            let Some(key) = keys.iter().find(is_new) else { return true };
            created.push(Index::new(key));
            unbuilt.clear();
        }
        let Some(index) = created.last_mut() else { return true };
        let mut entry = Vec::new();
        let mut buffer = Vec::new();
        let mut bytes = 0;
        for (key, packed) in self.tree.range(&KeyRange { start: std::mem::take(unbuilt), end: None }) {
            if bytes >= BUILD_BYTES {
                key.clone_into(unbuilt);
                return false;
            }
            entry.clear();
            StoredRow::new(&self.names, key, packed).write_entry(index, &mut entry);
            index.replace(key, &[], &entry, &mut buffer);
            bytes += key.len() + entry.len() + BUILD_ROW_BYTES;
        }
        index.is_complete = true;
        created.len() == keys.len()
    }

    pub(crate) fn key_index(&self) -> Option<&Index> {
        self.indexes.key.as_ref()
    }

    /// The indexes of `CREATE INDEX`.
    pub(crate) fn indexes(&self) -> &[Index] {
        &self.indexes.created
    }

    /// Counts the rows in ranges of the key of a table or a view, up to `max`.
    pub(crate) fn count(&self, ranges: &[KeyRange], max: usize) -> usize {
        self.key_index().map_or(&self.tree, |index| &index.tree).count(ranges, max)
    }

    /// The rows in a range of one of its indexes, or else of its own keys. Each has its key in that order.
    pub(crate) fn range_by<'a>(
        &'a self,
        index: Option<&'a Index>,
        range: &KeyRange,
    ) -> impl DoubleEndedIterator<Item = (&'a [u8], StoredRow<'a>)> + use<'a> {
        index.map_or(&self.tree, |index| &index.tree).range(range).filter_map(move |entry| {
            Some((entry.0, if index.is_some() { self.get(id_of(entry)?)? } else { self.row(entry) }))
        })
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
    fn row<'a>(&'a self, (key, packed): (&'a [u8], &'a [u8])) -> StoredRow<'a> {
        StoredRow::new(&self.names, key, packed)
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
        self.tree.held_bytes() + self.indexes.all().map(Index::held_bytes).sum::<usize>()
    }

    /// See [`RowTree::pinned_bytes`].
    pub(crate) fn pinned_bytes(&self) -> usize {
        self.tree.pinned_bytes() + self.indexes.all().map(|index| index.tree.pinned_bytes()).sum::<usize>()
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
    #[inline]
    fn new(names: &'a Names, key: &'a [u8], mut packed: &'a [u8]) -> StoredRow<'a> {
        StoredRow { key, partition_key: sized(&mut packed).unwrap_or_default(), packed, names }
    }

    fn write_entry(self, index: &Index, out: &mut Vec<u8>) {
        let value = |column: &String| {
            self.each_field().filter(|field| field.name == column.as_bytes()).last()?.value()
        };
        write_entry(out, index.columns.iter().map(|column| value(column).unwrap_or(Value::Null)));
    }

    pub(crate) fn partition_key(self) -> &'a str {
        std::str::from_utf8(self.partition_key).unwrap_or_default()
    }

    pub(crate) fn packed_bytes(self) -> usize {
        self.packed.len()
    }

    #[inline]
    pub(crate) fn each_field(mut self) -> impl Iterator<Item = Field<'a>> {
        let mut position = 0;
        std::iter::from_fn(move || {
            if self.packed.is_empty() {
                self.packed = self.names.default_at(position)?;
            }
            position += 1;
            Field::take(self.names, &mut self.packed)
        })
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
