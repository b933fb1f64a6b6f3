//! `GROUP BY`, aggregates and `HAVING` over finite rows.

use super::failures::{Failures, HAVING_FAILED, LEFT_OUT};
use super::output::{Output, check_memory};
use crate::expressions::aggregates::{Column, exact_codec};
use crate::logical::select::Grouping;
use crate::state::key_set::KeySet;
use crate::state::state_codec;
use crate::values::Value;
use hstream_query::engine::{Dialect, SqlError};
use smallvec::SmallVec;
use std::ops::ControlFlow;

#[derive(Debug)]
pub(super) struct Groups<'r> {
    grouping: &'r Grouping,
    keys: KeySet,
    /// The `GROUP BY` values of all groups, with the types that they had in each group's first row.
    values: Vec<u8>,
    columns: Vec<Box<dyn Column>>,
    max_bytes: usize,
    /// A buffer for encoding a key.
    key: Vec<u8>,
}

impl<'r> Groups<'r> {
    pub(super) fn new(grouping: &'r Grouping, max_bytes: usize) -> Self {
        // These states are never stored, so they need not be readable by an earlier release.
        let columns =
            grouping.aggregates.iter().map(|aggregate| aggregate.function.column(Dialect::STANDARD));
        let (keys, columns) = (KeySet::default(), columns.collect());
        let mut groups = Groups { grouping, keys, values: Vec::new(), columns, max_bytes, key: Vec::new() };
        // Without `GROUP BY`, there is one group even if there are no rows.
        if grouping.by.is_empty() {
            groups.group(&[]);
        }
        groups
    }

    /// Finds or creates the group with these `GROUP BY` values.
    fn group(&mut self, by: &[Value<'_>]) -> usize {
        self.key.clear();
        by.iter().for_each(|value| state_codec::write(&mut self.key, value));
        let (group, is_new) = self.keys.insert(&self.key);
        if is_new {
            by.iter().for_each(|value| exact_codec::write(&mut self.values, value));
            self.columns.iter_mut().for_each(|column| column.begin(group));
        }
        group
    }

    /// # Errors
    /// The groups take too much memory.
    pub(super) fn add(
        &mut self,
        row: &[Value<'_>],
        failures: &mut Failures,
    ) -> Result<ControlFlow<()>, SqlError> {
        let Grouping { by, aggregates, .. } = self.grouping;
        let mut values: SmallVec<[Value<'_>; 4]> =
            by.iter().map(|key| failures.evaluate(&key.expression, row)).collect();
        let group = self.group(&values);
        for (aggregate, column) in aggregates.iter().zip(&mut self.columns) {
            values.clear();
            values.extend(aggregate.inputs.iter().map(|input| failures.evaluate(input, row)));
            if let Err(why) = column.add_row(group, &values) {
                failures.add(LEFT_OUT, format!("{}: {why}", aggregate.text));
            }
        }
        let advice = "add a WHERE condition, or group by fewer distinct values";
        check_memory(self.held_bytes(), self.max_bytes, advice).map(ControlFlow::Continue)
    }

    fn held_bytes(&self) -> usize {
        self.keys.held_bytes()
            + self.values.len()
            + self.columns.iter().map(|column| column.held_bytes()).sum::<usize>()
    }

    /// Passes the groups that satisfy `HAVING` to the output, in order of their first rows.
    ///
    /// # Errors
    /// The groups and the result together take too much memory.
    pub(super) fn emit(mut self, output: &mut Output<'_>, failures: &mut Failures) -> Result<(), SqlError> {
        let count = std::mem::take(&mut self.keys).len();
        let having = self.grouping.having.as_ref().map(|(condition, _)| condition);
        let (mut values, mut row, held_bytes) = (self.values.as_slice(), Vec::new(), self.held_bytes());
        for group in 0..count {
            row.clear();
            row.extend(
                self.grouping.by.iter().map(|_| exact_codec::read(&mut values).unwrap_or(Value::Null)),
            );
            row.extend(self.columns.iter().map(|column| column.value(group)));
            if failures.holds(having, &row, HAVING_FAILED)
                && output.add(&row, held_bytes, failures)?.is_break()
            {
                break;
            }
        }
        Ok(())
    }
}
