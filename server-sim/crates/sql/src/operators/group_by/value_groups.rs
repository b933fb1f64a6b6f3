//! Groups rows that are values instead of records, as in a view read.

use super::input::LEFT_OUT;
use super::table::Table;
use crate::expressions::aggregates::exact_codec;
use crate::expressions::window::Span;
use crate::logical::select::Grouping;
use crate::operators::failures::Failures;
use crate::operators::results::HAVING_FAILED;
use crate::state::growth::reserve_gradually;
use crate::state::state_codec::{self, sized, write_sized};
use crate::values::Value;
use crate::values::struct_codec::{varint, write_varint};
use hashbrown::DefaultHashBuilder;
use hstream_query::engine::StateFormat;
use smallvec::SmallVec;
use std::ops::ControlFlow;

/// Fills the [`Table`] that every grouped query uses.
#[derive(Debug)]
pub(crate) struct ValueGroups {
    table: Table,
    /// The number and the `GROUP BY` values of each group whose key loses a type, such as that of the FLOAT 7.0.
    exact_values: Vec<u8>,
    /// A buffer for encoding a key.
    key: Vec<u8>,
}

impl ValueGroups {
    /// The grouping must have no window. The other methods take the same one.
    pub(crate) fn new(grouping: &Grouping) -> Self {
        // These states are never stored, so they need not be readable by an earlier release.
        let mut table = Table::new(grouping, StateFormat::Exact, false, DefaultHashBuilder::default());
        // Without `GROUP BY`, there is one group even if there are no rows.
        if grouping.by.is_empty() {
            table.begin(table.row(&[]), Span::default());
        }
        ValueGroups { table, exact_values: Vec::new(), key: Vec::new() }
    }

    /// Finds or creates the group with these `GROUP BY` values.
    fn group(&mut self, by: &[Value<'_>]) -> u32 {
        self.key.clear();
        by.iter().for_each(|value| state_codec::write(&mut self.key, value));
        let known = self.table.len();
        let key_bytes = self.key.len();
        let group = self.table.group(self.table.row(&self.key), Span::default());
        if self.table.len() > known {
            by.iter().for_each(|value| exact_codec::write(&mut self.key, value));
            let (key, exact) = self.key.split_at(key_bytes);
            if exact != key {
                reserve_gradually(&mut self.exact_values, exact.len());
                write_varint(&mut self.exact_values, group.into());
                write_sized(&mut self.exact_values, exact);
            }
        }
        group
    }

    pub(crate) fn add(&mut self, grouping: &Grouping, row: &[Value<'_>], failures: &mut Failures) {
        let Grouping { by, aggregates, .. } = grouping;
        let mut values: SmallVec<[Value<'_>; 4]> =
            by.iter().map(|key| failures.evaluate(&key.expression, row)).collect();
        let group = self.group(&values);
        for (aggregate, column) in aggregates.iter().zip(self.table.columns_mut()) {
            values.clear();
            values.extend(aggregate.inputs.iter().map(|input| failures.evaluate(input, row)));
            if let Err(why) = column.add_row(group as usize, &values) {
                failures.add(LEFT_OUT, why.about(&aggregate.text));
            }
        }
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.table.held_bytes() + self.exact_values.len()
    }

    /// Passes the columns of the groups that satisfy `HAVING` to `each`, in order of their first rows, until it breaks.
    ///
    /// # Errors
    /// Those of `each`.
    pub(crate) fn emit<E>(
        &self,
        grouping: &Grouping,
        failures: &mut Failures,
        mut each: impl FnMut(&[Value<'_>], &mut Failures) -> Result<ControlFlow<()>, E>,
    ) -> Result<(), E> {
        let having = grouping.having.as_ref().map(|(condition, _)| condition);
        let mut rest = self.exact_values.as_slice();
        let mut row = Vec::new();
        let mut exact = std::iter::from_fn(move || Some((varint(&mut rest)?, sized(&mut rest)?))).peekable();
        for group in self.table.groups() {
            row.clear();
            match exact.next_if(|(number, _)| *number == u64::from(group)) {
                Some((_, mut values)) => row.extend(std::iter::from_fn(|| exact_codec::read(&mut values))),
                None => row.extend(self.table.by(group)),
            }
            row.resize(grouping.by.len(), Value::Null);
            row.extend((0..grouping.aggregates.len()).map(|index| self.table.value(group, index)));
            if failures.holds(having, &row, HAVING_FAILED) && each(&row, failures)?.is_break() {
                break;
            }
        }
        Ok(())
    }
}
