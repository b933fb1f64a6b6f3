//! The rows of a view. [`super::rows`] describes their state entries.

use super::rows::{BY_NUMBER, Row};
use crate::state::key_range::KeyRange;
use crate::state::row_store::{RowStore, StoredRow};
use crate::state::state_codec::write_sized;
use hstream_query::part_of;

#[derive(Debug, Default)]
pub(super) struct KeptRows {
    /// By state key.
    pub(super) store: RowStore,
}

impl KeptRows {
    /// Returns whether the row has changed.
    pub(super) fn set(&mut self, key: &[u8], row: Row<'_>) -> bool {
        self.store.insert_record(key, part_of(key), row.key, row.fields)
    }

    /// Returns whether the row existed.
    pub(super) fn remove(&mut self, key: &[u8]) -> bool {
        self.store.remove(key)
    }

    /// The oldest row that has no id, and its time.
    pub(super) fn oldest(&self) -> Option<(StoredRow<'_>, i64)> {
        let row = self.store.range(&KeyRange::after(&[BY_NUMBER])).next()?;
        Some((row, i64::from_be_bytes(*row.key.last_chunk()?)))
    }

    pub(super) fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        let mut state = Vec::new();
        for row in self.store.part(part) {
            state.clear();
            write_sized(&mut state, row.partition_key().as_bytes());
            row.write_fields(&mut state);
            each(row.key, &state);
        }
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.store.held_bytes()
    }
}
