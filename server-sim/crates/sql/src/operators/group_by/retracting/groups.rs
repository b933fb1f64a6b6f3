//! The state of groups that take old rows out of their aggregates.
//!
//! | key | state |
//! | --- | --- |
//! | 5, `GROUP BY` values | the number of rows, and the length-prefixed state of each aggregate that counts no values |
//! | 6, index of an aggregate, length-prefixed `GROUP BY` values, a value | its number of rows, and its exact form if that differs |

use crate::expressions::aggregates::{Function, exact_codec};
use crate::expressions::window::Span;
use crate::logical::select::Grouping;
use crate::operators::group_by::rows::Row;
use crate::operators::group_by::table::Table;
use crate::operators::materialize::RowTable;
use crate::state::changes::Changes;
use crate::state::state_codec::{sized, write_sized};
use crate::values::Value;
use crate::values::struct_codec::{self, varint, write_varint};
use hashbrown::DefaultHashBuilder;
use hstream_query::engine::StateFormat;
use hstream_query::part_of;
use hstreamdb_proto::sql_error::Fault;
use std::ops::Range;

const GROUP: u8 = 5;
const VALUE: u8 = 6;

/// Whether a row enters or leaves its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Add,
    Subtract,
}

impl Direction {
    fn counted(self, rows: u64) -> u64 {
        if self == Direction::Add { rows.saturating_add(1) } else { rows.saturating_sub(1) }
    }
}

#[derive(Debug, Clone, Copy, Default)]
struct GroupCount {
    rows: u64,
    /// Whether the group is as an earlier step has left it.
    is_saved: bool,
}

#[derive(Debug)]
pub(super) struct Aggregate {
    function: Function,
    /// The indexes of its inputs among the evaluated expressions.
    pub(super) inputs: Range<usize>,
    pub(super) text: String,
}

#[derive(Debug)]
pub(super) struct Groups {
    pub(super) table: Table,
    pub(super) aggregates: Vec<Aggregate>,
    counts: Vec<GroupCount>,
    /// The counted values, and whether this step has changed each.
    values: RowTable<bool>,
    changed_values: Vec<u32>,
    /// Buffers for the entry of a value.
    key: Vec<u8>,
    state: Vec<u8>,
}

/// The inputs for a column that counts values.
fn inputs_of(mut encoded: &[u8]) -> Option<[Value<'_>; 1]> {
    Some([exact_codec::read(&mut encoded)?])
}

impl Groups {
    /// Every aggregate must have a [reversible column](Function::reversible_column).
    pub(super) fn new(grouping: &Grouping, hasher: DefaultHashBuilder) -> Groups {
        let mut table = Table::new(grouping, StateFormat::Exact, false, hasher);
        table.set_prefix(vec![GROUP]);
        let mut aggregates = Vec::new();
        let mut first = grouping.by.len();
        for (aggregate, column) in grouping.aggregates.iter().zip(table.columns_mut()) {
            let function = aggregate.function.clone();
            let inputs = first..first + aggregate.inputs.len();
            function.reversible_column().into_iter().for_each(|reversible| *column = reversible);
            first = inputs.end;
            aggregates.push(Aggregate { function, inputs, text: aggregate.text.clone() });
        }
        let (counts, values, changed_values, key, state) = Default::default();
        Groups { table, aggregates, counts, values, changed_values, key, state }
    }

    /// The state part of the group with this id.
    pub(super) fn part_of(id: &[u8]) -> u32 {
        part_of(&[&[GROUP], id].concat())
    }

    /// Finds or creates the group of a row. Also returns whether the group existed before this step, and is still
    /// unchanged.
    pub(super) fn touch(&mut self, row: Row<'_>) -> (u32, bool) {
        let group = self.table.group(row, Span::default());
        self.counts.resize(self.counts.len().max(group as usize + 1), GroupCount::default());
        (group, std::mem::take(&mut self.counts[group as usize].is_saved))
    }

    pub(super) fn count_row(&mut self, group: u32, direction: Direction) {
        let rows = &mut self.counts[group as usize].rows;
        *rows = direction.counted(*rows);
    }

    pub(super) fn is_empty(&self, group: u32) -> bool {
        self.counts[group as usize].rows == 0
    }

    /// Applies the inputs of one row to an aggregate of a group, whose encoded values are `by`.
    ///
    /// # Errors
    /// The aggregate leaves the value out.
    #[inline]
    pub(super) fn apply(
        &mut self,
        (group, by): (u32, &[u8]),
        aggregate: usize,
        inputs: &[Value<'_>],
        direction: Direction,
    ) -> Result<(), Fault> {
        let function = &self.aggregates[aggregate].function;
        let column = &mut self.table.columns_mut()[aggregate];
        match (function.counts_values(), direction) {
            (false, Direction::Add) => column.add_row(group as usize, inputs)?,
            (false, Direction::Subtract) => column.remove_row(group as usize, inputs),
            (true, _) if function.accepts(inputs) => {
                self.count_value((group, by), aggregate, inputs, direction)?
            }
            (true, _) => {}
        }
        Ok(())
    }

    /// Counts a value. Its column sees only the first row that has it, and the last.
    fn count_value(
        &mut self,
        (group, by): (u32, &[u8]),
        aggregate: usize,
        inputs: &[Value<'_>],
        direction: Direction,
    ) -> Result<(), Fault> {
        let Groups { table, aggregates, values, changed_values, key, state, .. } = self;
        key.clear();
        key.push(VALUE);
        write_varint(key, aggregate as u64);
        write_sized(key, by);
        let start = key.len();
        aggregates[aggregate].function.write_counted(key, &inputs[0]);
        let known = values.find(key);
        let column = &mut table.columns_mut()[aggregate];
        let mut exact = known.map(|known| values.entry(known).1).unwrap_or_default();
        let rows = varint(&mut exact).unwrap_or(0);
        state.clear();
        write_varint(state, direction.counted(rows));
        match (rows, direction) {
            (0, Direction::Subtract) => return Ok(()),
            (0, Direction::Add) => {
                column.add_row(group as usize, inputs)?;
                exact_codec::write(state, &inputs[0]);
                if state[1..] == key[start..] {
                    state.truncate(1);
                }
            }
            (1, Direction::Subtract) => {
                let added = inputs_of(if exact.is_empty() { &key[start..] } else { exact });
                added.iter().for_each(|inputs| column.remove_row(group as usize, inputs));
            }
            _ => state.extend_from_slice(exact),
        }
        let number = known.unwrap_or_else(|| values.insert(key, state, false));
        changed_values.extend((values.extra(number) == Some(&false)).then_some(number));
        values.replace(number, state, true);
        Ok(())
    }

    /// Explains why each aggregate of a group that has no complete result lacks one.
    pub(super) fn failures(&self, group: u32) -> impl Iterator<Item = Fault> {
        let columns = self.table.columns().iter().zip(&self.aggregates);
        columns.filter_map(move |(column, aggregate)| {
            column.failure(group as usize).map(|why| why.about(&aggregate.text))
        })
    }

    pub(super) fn held_bytes(&self) -> usize {
        let groups = self.table.held_bytes().saturating_sub(self.table.free_bytes());
        groups + size_of_val(&self.counts[..]) + self.values.held_bytes()
    }
}

/// Storing and restoring.
impl Groups {
    fn write(&self, group: u32, changes: &mut Changes) {
        let state = |out: &mut Vec<u8>| {
            write_varint(out, self.counts[group as usize].rows);
            for (column, aggregate) in self.table.columns().iter().zip(&self.aggregates) {
                if !aggregate.function.counts_values() {
                    struct_codec::sized(out, |out| column.write(group as usize, out));
                }
            }
        };
        changes.set(|out| self.table.write_key(group, out), state);
    }

    /// Journals the changes of a step, and removes the groups and the values without rows.
    pub(super) fn save(&mut self, changed: &[u32], removed: &[u32], changes: &mut Changes) {
        for group in changed {
            self.counts[*group as usize].is_saved = true;
            self.write(*group, changes);
        }
        removed.iter().for_each(|group| self.table.remove(*group));
        changes.append(self.table.take_deletions());
        for number in std::mem::take(&mut self.changed_values) {
            let (key, state) = self.values.entry(number);
            if state == [0] {
                changes.remove(|out| out.extend_from_slice(key));
                self.values.remove(number);
            } else {
                changes.set(|out| out.extend_from_slice(key), |out| out.extend_from_slice(state));
                state.clone_into(&mut self.state);
                self.values.replace(number, &self.state, false);
            }
        }
    }

    /// Returns `None` if the entry is malformed.
    pub(super) fn restore(&mut self, key: &[u8], state: &[u8]) -> Option<()> {
        let mut rest = state;
        let rows = varint(&mut rest)?;
        match key.split_first()? {
            (&GROUP, by) => {
                let (group, _) = self.touch(self.table.row(by));
                self.table.take_changed();
                self.counts[group as usize] = GroupCount { rows, is_saved: true };
                for (column, aggregate) in self.table.columns_mut().iter_mut().zip(&self.aggregates) {
                    if !aggregate.function.counts_values()
                        && let stored @ [_, ..] = sized(&mut rest)?
                    {
                        column.read(group as usize, stored)?;
                    }
                }
                rest.is_empty().then_some(())
            }
            (&VALUE, mut value) => {
                let aggregate = varint(&mut value)?;
                let by = sized(&mut value)?;
                let group = self.table.with_key(by).pop()?;
                let inputs = inputs_of(if rest.is_empty() { value } else { rest })?;
                self.values.insert(key, state, false);
                self.table.columns_mut().get_mut(aggregate as usize)?.add_row(group as usize, &inputs).ok()
            }
            _ => None,
        }
    }

    pub(super) fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        let mut entry = Changes::default();
        for group in self.table.part(part) {
            entry.clear();
            self.write(group, &mut entry);
            entry.last().into_iter().for_each(|(key, state)| each(key, state));
        }
        self.values.part(part).for_each(|(key, state)| each(key, state));
    }
}
