//! Inserts, replaces and deletes the input rows of groups.

use super::aggregation::{Aggregation, InputRow, InputRows};
use crate::expressions::aggregates::exact_codec;
use crate::expressions::evaluator::Evaluated;
use crate::expressions::window::Span;
use crate::operators::group_by::rows::Row;
use crate::operators::group_by::state_schema::{StateSchema, write_state};
use crate::state::changes::Changes;
use crate::state::state_codec::write_sized;
use crate::values::struct_codec::write_varint;
use hstreamdb_proto::sql_error::Fault;

/// Applies the changes of input rows to the state.
pub(super) struct Writer<'a> {
    pub(super) schema: &'a StateSchema,
    pub(super) input_counts: &'a [usize],
    pub(super) rows: &'a mut InputRows,
    pub(super) aggregation: &'a mut Aggregation,
    pub(super) last_arrival: &'a mut u64,
    pub(super) has_ttl: bool,
    pub(super) changes: &'a mut Changes,
    /// The state key of the current row.
    pub(super) key: Vec<u8>,
    /// The length of the part of `key` before the row id.
    pub(super) prefix_bytes: usize,
    pub(super) state: Vec<u8>,
}

impl Writer<'_> {
    /// Sets the current row. Returns its number and its group, if it exists.
    fn seek(&mut self, id: &[u8]) -> Option<(u32, u32)> {
        self.key.truncate(self.prefix_bytes);
        self.key.extend_from_slice(id);
        let row = self.rows.find(&self.key)?;
        Some((row, *self.rows.extra(row)?))
    }

    pub(super) fn delete(&mut self, id: &[u8]) {
        let Some((row, group)) = self.seek(id) else { return };
        self.aggregation.subtract(group, InputRow::of(self.rows, row), self.schema);
        self.aggregation.unlink(group, self.rows, row);
        self.rows.remove(row);
        self.changes.remove(|out| out.extend_from_slice(&self.key));
    }

    /// Encodes the state of the row at an index of `evaluated`.
    pub(super) fn encode(&mut self, key: &[u8], evaluated: &Evaluated<'_>, index: usize) {
        self.state.clear();
        write_varint(&mut self.state, *self.last_arrival + 1);
        write_sized(&mut self.state, key);
        let mut first = self.schema.key_count();
        for (aggregate, count) in self.schema.aggregates.iter().zip(self.input_counts) {
            write_state(&mut self.state, aggregate.number, |out| {
                (first..first + count)
                    .for_each(|input| exact_codec::write(out, &evaluated.result(input, index)));
            });
            first += count;
        }
    }

    /// Inserts or replaces a row with the encoded state.
    pub(super) fn upsert(&mut self, id: &[u8], key: Row<'_>, failed: impl FnMut(usize, Fault)) {
        let known = self.seek(id);
        let new = InputRow::parse(&self.state).unwrap_or_default();
        let old = known.map(|(row, _)| InputRow::of(self.rows, row));
        let is_same = old.is_some_and(|old| (old.key, old.inputs) == (new.key, new.inputs));
        if is_same && !self.has_ttl {
            return;
        }
        let group = self.aggregation.table.group(key, Span::at(key.time));
        if is_same {
            return;
        }
        if let Some(((_, old_group), old)) = known.zip(old) {
            self.aggregation.subtract(old_group, old, self.schema);
        }
        self.aggregation.add(group, (new, self.schema), failed);
        match known {
            Some((row, old_group)) if old_group == group => {
                self.rows.replace(row, &self.state, group);
                self.aggregation.touch(group, self.rows, row);
            }
            Some((row, old_group)) => {
                self.aggregation.unlink(old_group, self.rows, row);
                self.rows.replace(row, &self.state, group);
                self.aggregation.link(group, self.rows, row);
            }
            None => {
                let row = self.rows.insert(&self.key, &self.state, group);
                self.aggregation.link(group, self.rows, row);
            }
        }
        *self.last_arrival += 1;
        self.changes.set(|out| out.extend_from_slice(&self.key), |out| out.extend_from_slice(&self.state));
    }
}
