//! Turns groups into results by applying `HAVING` and the select list.

use super::table::Table;
use crate::expressions::evaluator::{Chunk, Evaluated, Evaluator, MAX_CHUNK_BYTES};
use crate::expressions::window::Span;
use crate::logical::select::{Grouping, Item};
use crate::operators::results::{HAVING_FAILED, NO_VALUE, Refusal, Results, check_step_bytes, write_field};
use crate::operators::select_list::{SelectList, Source};
use crate::values::Value;
use crate::values::record;
use chrono::DateTime;
use hstream_query::engine::{Cause, SqlError};
use hstreamdb_proto::sql_error::Fault;

/// The columns of a group: the `GROUP BY` values, the window bounds if any, and the aggregates.
#[derive(Debug, Clone, Copy)]
pub(super) struct GroupColumns {
    pub(super) by: usize,
    pub(super) first_aggregate: usize,
    pub(super) count: usize,
}

impl GroupColumns {
    pub(super) fn new(grouping: &Grouping) -> GroupColumns {
        let first_aggregate = grouping.first_aggregate();
        GroupColumns {
            by: grouping.by.len(),
            first_aggregate,
            count: first_aggregate + grouping.aggregates.len(),
        }
    }

    /// Reads the wanted columns of a group.
    pub(super) fn read<'t>(self, table: &'t Table, group: u32, wanted: &[bool], values: &mut Vec<Value<'t>>) {
        values.clear();
        if wanted.iter().take(self.by).any(|is_wanted| *is_wanted) {
            values.extend(table.by(group));
        }
        values.resize(self.by, Value::Null);
        if self.first_aggregate > self.by {
            let Span { first, last } = table.span(group);
            let time = |time| DateTime::from_timestamp_millis(time).map_or(Value::Null, Value::Timestamp);
            values.extend([time(first), time(last)]);
        }
        let aggregates = wanted.iter().skip(self.first_aggregate).enumerate();
        values.extend(aggregates.map(|(aggregate, is_wanted)| match is_wanted {
            true => table.value(group, aggregate),
            false => Value::Null,
        }));
    }
}

/// Receives the results of groups.
pub(super) trait Sink {
    /// Adds the result of a group. `write` adds its fields.
    fn add_result(
        &mut self,
        group: (&Table, u32),
        key: String,
        write: impl FnOnce(&mut Vec<u8>) -> Result<(), Refusal>,
    ) -> Result<(), Refusal>;

    /// Notes that a group has no result.
    fn omit(&mut self, _table: &Table, _group: u32) {}

    /// Records an error for a group.
    fn report(&mut self, reason: &'static str, why: Fault);

    /// Like [`Sink::report`], and names the group in the message.
    fn report_group(&mut self, (table, group): (&Table, u32), reason: &'static str, why: &Fault) {
        self.report(reason, named(table, group, why));
    }

    /// Notes that the earlier errors of these groups no longer apply.
    fn clear_failures(&mut self, _table: &Table, _groups: &[u32]) {}

    fn result_bytes(&self) -> usize;

    /// # Errors
    /// There are too many results for one step.
    fn check_size(&self) -> Result<(), SqlError> {
        check_step_bytes(self.result_bytes())
    }
}

impl Sink for Results {
    fn add_result(
        &mut self,
        _: (&Table, u32),
        key: String,
        write: impl FnOnce(&mut Vec<u8>) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        self.add(key, write)
    }

    fn report(&mut self, reason: &'static str, why: Fault) {
        self.leave_out_group(reason, why);
    }

    fn result_bytes(&self) -> usize {
        self.bytes()
    }
}

/// The compiled `HAVING` condition and select list.
#[derive(Debug)]
pub(super) struct Output {
    columns: GroupColumns,
    /// The columns that conditions and expressions need.
    needed: Vec<bool>,
    evaluator: Evaluator,
    fields: SelectList,
}

impl Output {
    pub(super) fn new(grouping: &Grouping, items: Vec<Item>) -> Output {
        let having = grouping.having.as_ref().map(|(condition, _)| condition.clone());
        let columns = GroupColumns::new(grouping);
        let (fields, expressions) = SelectList::new(items, columns.count);
        let mut needed = vec![false; columns.count];
        having.iter().chain(&expressions).for_each(|expression| expression.mark(&mut needed));
        Output { columns, needed, evaluator: Evaluator::new(having, expressions), fields }
    }

    pub(super) fn refresh_now(&mut self) {
        self.evaluator.refresh_now();
    }

    /// Whether the query has neither `GROUP BY` nor a window.
    pub(super) fn is_one_group(&self) -> bool {
        self.columns.first_aggregate == 0
    }

    /// Estimates the size of a result with short values.
    pub(super) fn result_bytes(&self) -> usize {
        64 + self.fields.iter().map(|(name, _)| name.len() + 48).sum::<usize>()
    }

    /// Adds the results of some groups.
    ///
    /// # Errors
    /// There are too many results for one step, or their values take too much memory.
    pub(super) fn write(
        &self,
        table: &Table,
        mut groups: &[u32],
        sink: &mut impl Sink,
    ) -> Result<(), SqlError> {
        sink.clear_failures(table, groups);
        while !groups.is_empty() {
            let chunk_rows = self.evaluator.chunk_rows(self.needed.len()).min(groups.len());
            let mut rows = Chunk::new(self.needed.len(), chunk_rows);
            let mut values = Vec::new();
            let mut count = 0;
            let mut bytes = 0;
            for group in groups.iter().take(chunk_rows) {
                self.columns.read(table, *group, &self.needed, &mut values);
                bytes += values.iter().map(Value::text_bytes).sum::<usize>();
                rows.push(&mut values);
                count += 1;
                if bytes >= MAX_CHUNK_BYTES {
                    break;
                }
            }
            let (now, later) = groups.split_at(count);
            let evaluated = self.evaluator.evaluate(&rows, |failure| {
                let reason = if failure.is_filter { HAVING_FAILED } else { NO_VALUE };
                sink.report_group((table, now[failure.row]), reason, &failure.why);
            });
            let evaluated = evaluated.map_err(|error| Cause::Limit.error(error))?;
            let mut accepted = evaluated.rows.iter().enumerate().peekable();
            for (row, group) in now.iter().copied().enumerate() {
                let Some((index, _)) = accepted.next_if(|(_, accepted)| **accepted == row) else {
                    sink.omit(table, group);
                    continue;
                };
                self.columns.read(table, group, &self.fields.copied, &mut values);
                if let Err((reason, why)) = self.add(table, group, &values, (&evaluated, index), sink) {
                    sink.report_group((table, group), reason, &why);
                    sink.omit(table, group);
                }
                sink.check_size()?;
            }
            groups = later;
        }
        Ok(())
    }

    fn add(
        &self,
        table: &Table,
        group: u32,
        copied: &[Value<'_>],
        (evaluated, index): (&Evaluated<'_>, usize),
        sink: &mut impl Sink,
    ) -> Result<(), Refusal> {
        let value = |source: Source| match source {
            Source::Column(column) => copied[column].borrowed(),
            Source::Expression(expression) => evaluated.result(expression, index),
        };
        let key = self.fields.key(value).unwrap_or_else(|| key_of(table, group));
        sink.add_result((table, group), key, |out| {
            self.fields.iter().try_for_each(|(name, source)| write_field(out, name, &value(source)))
        })
    }
}

/// The values of `GROUP BY` as the key of a record.
fn key_of(table: &Table, group: u32) -> String {
    let mut key = String::new();
    for (index, value) in table.by(group).enumerate() {
        if index > 0 {
            key.push(',');
        }
        key.push_str(&record::key_of(&value));
    }
    key
}

/// Prefixes an error message with the group that it belongs to.
pub(super) fn named(table: &Table, group: u32, why: &Fault) -> Fault {
    let key: String = key_of(table, group).chars().take(40).collect();
    if key.is_empty() { why.clone() } else { why.about(format_args!("group {key}")) }
}
