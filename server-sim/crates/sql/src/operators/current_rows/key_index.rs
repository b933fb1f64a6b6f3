//! Orders the rows of a view by its key columns. The index is not stored: restoring the rows rebuilds it.

use crate::state::key_range::KeyRange;
use crate::state::ordered_key;
use crate::state::row_store::StoredRow;
use crate::state::row_tree::RowTree;
use crate::values::{Types, Value, struct_codec};

/// Several rows can have the same values.
#[derive(Debug, Clone)]
pub(crate) struct KeyIndex {
    /// The name of each key column, and the types that its values have had.
    columns: Vec<(String, Types)>,
    /// The key of an entry has the values and then the row's state key. Its value is the length of the latter.
    tree: RowTree,
    /// Buffers for the entry of a row before and after a change.
    old: Vec<u8>,
    new: Vec<u8>,
}

impl KeyIndex {
    pub(crate) fn new(columns: &[String]) -> KeyIndex {
        let columns = columns.iter().map(|name| (name.clone(), Types::NULL)).collect();
        KeyIndex { columns, tree: RowTree::default(), old: Vec::new(), new: Vec::new() }
    }

    pub(crate) fn columns(&self) -> &[(String, Types)] {
        &self.columns
    }

    /// Notes that the row with this state key changes from `old` to the fields `new`.
    pub(crate) fn update(&mut self, key: &[u8], old: Option<StoredRow<'_>>, new: Option<&[u8]>) {
        self.old.clear();
        self.new.clear();
        for (column, types) in &mut self.columns {
            if let Some(old) = old {
                let field = old.each_field().filter(|field| field.name == column.as_bytes()).last();
                ordered_key::write(
                    &mut self.old,
                    [&field.and_then(|field| field.value()).unwrap_or(Value::Null)],
                );
            }
            if let Some(new) = new {
                let fields = struct_codec::entries(new).map_while(|entry| entry);
                let field = fields.filter(|(name, _)| *name == column.as_bytes()).last();
                let value = field.and_then(|(_, value)| struct_codec::read(value)).unwrap_or(Value::Null);
                *types = types.or(Types::of(value.kind()));
                ordered_key::write(&mut self.new, [&value]);
            }
        }
        if self.old == self.new {
            return;
        }
        if old.is_some() {
            self.old.extend_from_slice(key);
            self.tree.remove(&self.old);
        }
        if new.is_some() {
            self.new.extend_from_slice(key);
            let end = self.new.len();
            struct_codec::write_varint(&mut self.new, key.len() as u64);
            self.tree.insert(&self.new[..end], 0, &self.new[end..]);
        }
    }

    /// The key of each entry in a range, and the state key of its row.
    pub(super) fn range<'a>(
        &'a self,
        range: &KeyRange,
    ) -> impl DoubleEndedIterator<Item = (&'a [u8], &'a [u8])> + use<'a> {
        self.tree.range(range).filter_map(|(key, mut length)| {
            Some((key, &key[key.len() - struct_codec::varint(&mut length)? as usize..]))
        })
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.tree.held_bytes()
    }

    pub(crate) fn pinned_bytes(&self) -> usize {
        self.tree.pinned_bytes()
    }
}
