//! Orders the ids of rows by the values of some columns. An index is never stored.

use super::key_range::KeyRange;
use super::ordered_key;
use super::row_tree::RowTree;
use crate::values::struct_codec::{varint, write_varint};
use crate::values::{Type, Types, Value};
use smallvec::{SmallVec, smallvec};
use std::sync::Arc;

/// The work of one call that builds an index: the size of the new entries, and [`BUILD_ROW_BYTES`] for each row.
pub(crate) const BUILD_BYTES: usize = if cfg!(test) { 512 } else { 1 << 20 };
pub(crate) const BUILD_ROW_BYTES: usize = 64;

/// The number of values of each [`Type`].
type TypeCounts = [u32; Types::LIST.len() + 1];

/// Several rows can have the same values. A clone shares the entries.
#[derive(Debug, Clone)]
pub(crate) struct Index {
    pub(crate) columns: Arc<[String]>,
    /// Whether it has all rows. Reads use no other.
    pub(crate) is_complete: bool,
    /// Keys sort as their values only within a type, so reads must know the types of each column.
    counts: SmallVec<[TypeCounts; 2]>,
    /// A key has the values and then the id. Its value is the length of the id.
    pub(super) tree: RowTree,
}

/// Appends the entry for the values of a row: a byte with the type of each, and then their ordered key.
pub(crate) fn write_entry<'v>(out: &mut Vec<u8>, values: impl ExactSizeIterator<Item = Value<'v>>) {
    let start = out.len();
    out.resize(start + values.len(), 0);
    for (column, value) in values.enumerate() {
        out[start + column] = value.kind() as u8;
        ordered_key::write(out, [&value]);
    }
}

/// The id in a key and a value of the tree.
pub(super) fn id_of<'a>((key, mut length): (&'a [u8], &[u8])) -> Option<&'a [u8]> {
    key.get(key.len().checked_sub(varint(&mut length)? as usize)?..)
}

impl Index {
    /// Creates an index of at least one column, which is yet to be built.
    pub(crate) fn new(columns: &[String]) -> Index {
        let counts = smallvec![TypeCounts::default(); columns.len()];
        Index { columns: columns.into(), is_complete: false, counts, tree: RowTree::default() }
    }

    /// The name of each column, and the types of its current values.
    pub(crate) fn typed_columns(&self) -> impl Iterator<Item = (&String, Types)> {
        self.columns.iter().zip(&self.counts).map(|(name, counts)| {
            let present = Types::LIST.into_iter().filter(|kind: &Type| counts[*kind as usize] > 0);
            (name, present.map(Types::of).fold(Types::NULL, Types::or))
        })
    }

    /// Replaces the [entry](write_entry) of a row. An empty one stands for no row. `buffer` is overwritten.
    pub(crate) fn replace(&mut self, id: &[u8], old: &[u8], new: &[u8], buffer: &mut Vec<u8>) {
        if old == new {
            return;
        }
        for (entry, change) in [(old, -1), (new, 1)] {
            let Some((types, values)) = entry.split_at_checked(self.columns.len()) else { continue };
            for (counts, kind) in self.counts.iter_mut().zip(types) {
                counts[usize::from(*kind)] = counts[usize::from(*kind)].wrapping_add_signed(change);
            }
            values.clone_into(buffer);
            buffer.extend_from_slice(id);
            if change < 0 {
                self.tree.remove(buffer);
            } else {
                write_varint(buffer, id.len() as u64);
                let (key, length) = buffer.split_at(values.len() + id.len());
                self.tree.insert(key, 0, length);
            }
        }
    }

    /// The ids of the rows in a range of values.
    pub(crate) fn ids<'a>(&'a self, range: &KeyRange) -> impl DoubleEndedIterator<Item = &'a [u8]> + use<'a> {
        self.tree.range(range).filter_map(id_of)
    }

    /// See [`RowTree::count`].
    pub(crate) fn count(&self, ranges: &[KeyRange], max: usize) -> usize {
        self.tree.count(ranges, max)
    }

    pub(crate) fn len(&self) -> usize {
        self.tree.len()
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.tree.held_bytes()
    }
}
