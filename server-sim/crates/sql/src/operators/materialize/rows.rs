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
use std::collections::VecDeque;

/// First bytes of keys.
const BY_ID: u8 = 1;
const BY_NUMBER: u8 = 2;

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

#[derive(Debug, Default)]
pub(super) struct StoredRows {
    table: RowTable,
    next_number: u64,
    /// The time and the row of each append-only row, oldest first.
    appended: VecDeque<(i64, u32)>,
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

    /// Stores a row that has no id, and makes it the current one.
    pub(super) fn append(&mut self, row: Row<'_>, time: i64, changes: &mut Changes) {
        self.key.clear();
        self.key.push(BY_NUMBER);
        self.key.extend(self.next_number.to_be_bytes());
        self.key.extend(time.to_be_bytes());
        self.next_number += 1;
        let number = self.set(None, row, changes);
        self.appended.push_back((time, number));
    }

    /// The time of the oldest row that has no id.
    pub(super) fn oldest(&self) -> Option<i64> {
        self.appended.front().map(|(time, _)| *time)
    }

    /// Removes the oldest row that has no id, and makes it the current one.
    pub(super) fn remove_oldest(&mut self, changes: &mut Changes) {
        if let Some((_, number)) = self.appended.pop_front() {
            self.table.entry(number).0.clone_into(&mut self.key);
            self.remove(number, changes);
        }
    }

    /// The state key of the current row.
    pub(super) fn current_key(&self) -> &[u8] {
        &self.key
    }

    pub(super) fn row(&self, number: u32) -> Row<'_> {
        Row::parse(self.table.entry(number).1).unwrap_or_default()
    }

    /// Stores the current row, and returns its number. `known` is the result of [`StoredRows::seek`].
    pub(super) fn set(&mut self, known: Option<u32>, row: Row<'_>, changes: &mut Changes) -> u32 {
        self.state.clear();
        write_sized(&mut self.state, row.key.as_bytes());
        self.state.extend_from_slice(row.fields);
        changes.set(|out| out.extend_from_slice(&self.key), |out| out.extend_from_slice(&self.state));
        let Some(number) = known else { return self.table.insert(&self.key, &self.state, ()) };
        self.table.replace(number, &self.state, ());
        number
    }

    pub(super) fn remove(&mut self, number: u32, changes: &mut Changes) {
        changes.remove(|out| out.extend_from_slice(self.table.entry(number).0));
        self.table.remove(number);
    }

    /// # Errors
    /// The entry cannot be decoded.
    pub(super) fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        let is_valid = |row: Row<'_>| struct_codec::members(row.fields).all(|field| field.is_some());
        let (kind, rest) = key
            .split_first()
            .filter(|_| Row::parse(state).is_some_and(is_valid))
            .ok_or_else(unreadable_state)?;
        match (*kind, rest.as_chunks()) {
            (BY_ID, _) => {
                self.table.insert(key, state, ());
            }
            (BY_NUMBER, ([number, time], [])) => {
                self.next_number = u64::from_be_bytes(*number).checked_add(1).ok_or_else(unreadable_state)?;
                self.appended.push_back((i64::from_be_bytes(*time), self.table.insert(key, state, ())));
            }
            _ => return Err(unreadable_state()),
        }
        Ok(true)
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = Row<'_>> {
        self.table.entries().filter_map(|(_, state)| Row::parse(state))
    }

    /// The state key of each row in a part, and the row.
    pub(super) fn rows_in(&self, part: u32) -> impl Iterator<Item = (&[u8], Row<'_>)> {
        self.table.part(part).filter_map(|(key, state)| Some((key, Row::parse(state)?)))
    }

    pub(super) fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        self.table.part(part).for_each(|(key, state)| each(key, state));
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.table.held_bytes() + self.appended.len() * size_of::<(i64, u32)>()
    }
}
