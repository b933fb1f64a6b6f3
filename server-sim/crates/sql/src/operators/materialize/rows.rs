//! The stored rows of a flow.
//!
//! | key | state |
//! | --- | --- |
//! | 1, row id | the length-prefixed record key, and the fields as a Struct |
//! | 2, row number, wall-clock time; each as 8 big-endian bytes | the same, for a row of an append-only flow |

use super::row_table::RowTable;
use crate::operators::flow::{Input, Origin};
use crate::operators::results::unreadable_state;
use crate::state::changes::Changes;
use crate::values::record::key_and_fields;

use crate::state::state_codec::{text, write_sized};
use crate::values::struct_codec;
use hstream_query::engine::SqlError;

/// First bytes of keys.
pub(super) const BY_ID: u8 = 1;
pub(super) const BY_NUMBER: u8 = 2;

/// A record key, and fields in the Struct encoding.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Row<'a> {
    pub(super) key: &'a str,
    pub(super) fields: &'a [u8],
}

impl Row<'_> {
    fn parse(mut state: &[u8]) -> Option<Row<'_>> {
        Some(Row { key: text(&mut state)?, fields: state })
    }

    /// Decodes a state entry. A row without an id also has the number of the next row.
    ///
    /// # Errors
    /// The entry cannot be decoded.
    pub(super) fn restored<'s>(key: &[u8], state: &'s [u8]) -> Result<(Row<'s>, Option<u64>), SqlError> {
        let row =
            Row::parse(state).filter(|row| struct_codec::members(row.fields).all(|field| field.is_some()));
        let next = match key.split_first().map(|(kind, rest)| (*kind, rest.as_chunks())) {
            Some((BY_ID, _)) => Some(None),
            Some((BY_NUMBER, ([number, _], []))) => u64::from_be_bytes(*number).checked_add(1).map(Some),
            _ => None,
        };
        row.zip(next).ok_or_else(unreadable_state)
    }

    pub(super) fn write(self, state: &mut Vec<u8>) {
        write_sized(state, self.key.as_bytes());
        state.extend_from_slice(self.fields);
    }
}

/// Iterates over the new rows of an input.
pub(super) fn rows_of<'a>(input: &Input<'a>) -> impl Iterator<Item = (Row<'a>, Origin)> {
    input.batches.iter().flat_map(|batch| {
        (batch.first..).zip(batch.records).map(|(index, record)| {
            let (key, fields) = key_and_fields(record);
            (
                Row { key, fields },
                Origin { position: (batch.shard, batch.lsn, index), time_ms: batch.time_ms },
            )
        })
    })
}

/// Rows by their ids, for an operator that no statement reads.
#[derive(Debug, Default)]
pub(super) struct StoredRows {
    table: RowTable,
    /// The state key of the current row.
    key: Vec<u8>,
    /// A buffer for encoding a state.
    state: Vec<u8>,
}

impl StoredRows {
    /// Makes the row with this id the current one. Returns its number, if it exists.
    pub(super) fn seek(&mut self, id: &[u8]) -> Option<u32> {
        self.key.clear();
        self.key.push(BY_ID);
        self.key.extend_from_slice(id);
        self.table.find(&self.key)
    }

    pub(super) fn row(&self, number: u32) -> Row<'_> {
        Row::parse(self.table.entry(number).1).unwrap_or_default()
    }

    /// Stores and journals the current row. `known` is the result of [`StoredRows::seek`].
    pub(super) fn set(&mut self, known: Option<u32>, row: Row<'_>, changes: &mut Changes) {
        self.state.clear();
        row.write(&mut self.state);
        match known {
            Some(number) => self.table.replace(number, &self.state, ()),
            None => _ = self.table.insert(&self.key, &self.state, ()),
        }
        changes.set(|out| out.extend_from_slice(&self.key), |out| out.extend_from_slice(&self.state));
    }

    pub(super) fn remove(&mut self, number: u32, changes: &mut Changes) {
        changes.remove(|out| out.extend_from_slice(self.table.entry(number).0));
        self.table.remove(number);
    }

    /// # Errors
    /// The entry cannot be decoded.
    pub(super) fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<(), SqlError> {
        Row::restored(key, state).map(|_| _ = self.table.insert(key, state, ()))
    }

    pub(super) fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        self.table.part(part).for_each(|(key, state)| each(key, state));
    }

    pub(super) fn rows_in(&self, part: u32) -> impl Iterator<Item = Row<'_>> {
        self.table.part(part).filter_map(|(_, state)| Row::parse(state))
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.table.held_bytes()
    }
}
