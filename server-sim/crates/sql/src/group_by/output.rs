//! Turns groups into results by applying `HAVING` and the select list.

use super::table::Table;
use crate::evaluator::{Chunk, Evaluated, Evaluator, MAX_CHUNK_BYTES};
use crate::plan::{Grouping, Item};
use crate::record;
use crate::results::{NO_VALUE, Refusal, Results, refused, write_member};
use crate::select_list::{SelectList, Source};
use crate::value::Value;
use crate::window::Span;
use chrono::DateTime;
use hstream_query::engine::SqlError;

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
        results: &mut Results,
    ) -> Result<(), SqlError> {
        while !groups.is_empty() {
            let chunk_rows = self.evaluator.chunk_rows(self.needed.len()).min(groups.len());
            let mut rows = Chunk::new(self.needed.len(), chunk_rows);
            let (mut values, mut count, mut bytes) = (Vec::new(), 0, 0);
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
                let reason = if failure.is_filter { "HAVING failed" } else { NO_VALUE };
                results.leave_out_group(reason, named(table, now[failure.row], &failure.why));
            });
            let evaluated = evaluated.map_err(|error| refused(&error))?;
            for (index, row) in evaluated.rows.iter().enumerate() {
                self.columns.read(table, now[*row], &self.fields.copied, &mut values);
                if let Err((reason, why)) = self.add(table, now[*row], &values, (&evaluated, index), results)
                {
                    results.leave_out_group(reason, named(table, now[*row], &why));
                }
                results.check()?;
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
        results: &mut Results,
    ) -> Result<(), Refusal> {
        let value = |source: Source| match source {
            Source::Column(column) => copied[column].borrowed(),
            Source::Expression(expression) => evaluated.result(expression, index),
        };
        let key = self.fields.key(value).unwrap_or_else(|| key_of(table, group));
        results.add(key, |out| {
            self.fields.iter().try_for_each(|(name, source)| write_member(out, name, &value(source)))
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
fn named(table: &Table, group: u32, why: &str) -> String {
    let key: String = key_of(table, group).chars().take(40).collect();
    if key.is_empty() { why.to_owned() } else { format!("group {key}: {why}") }
}
