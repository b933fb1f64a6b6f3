//! The operator for queries without grouping: a filter and a projection.

mod node;

pub(crate) use node::node;

use crate::expressions::evaluator::Evaluated;
use crate::logical::select::Select;
use crate::operators::results::{NO_ROW, Refusal, Results, write_field};
use crate::operators::scan::Scan;
use crate::operators::select_list::{SelectList, Source};
use crate::values::Value;
use crate::values::record::{self, Columns, Records};
use bytes::Bytes;
use hstream_query::engine::{Operator, Rows, SqlError, Step};
use std::collections::HashSet;

/// A stateless operator that processes each row independently.
#[derive(Debug)]
pub(crate) struct Projection {
    scan: Scan,
    shape: Shape,
}

/// The fields of each result.
#[derive(Debug)]
struct Shape {
    members: SelectList,
    /// The columns that are copied to results unchanged.
    copied: Columns,
    /// For `*`: the field names that other select items override.
    all_but: Option<HashSet<String>>,
}

impl Projection {
    pub(crate) fn new(select: Select) -> Projection {
        let (members, expressions) = SelectList::new(select.items, select.columns.len());
        let filter = select.filter.map(|(condition, _)| condition);
        let shape = Shape {
            copied: Columns::new(&select.columns, &members.copied),
            all_but: members.has_all.then(|| members.iter().map(|(name, _)| name.to_owned()).collect()),
            members,
        };
        Projection { scan: Scan::new(&select.columns, filter, expressions), shape }
    }
}

impl Shape {
    /// Adds the result of a row. `copied` is a scratch buffer for the row's values.
    fn write<'v>(
        &self,
        (records, row): (&'v Records<'_>, usize),
        copied: &mut Vec<Value<'v>>,
        (evaluated, place): (&Evaluated<'_>, usize),
        results: &mut Results,
    ) -> Result<(), Refusal> {
        if !self.copied.is_empty() {
            records.columns(row, &self.copied, copied).map_err(|why| (NO_ROW, why))?;
        }
        let value = |source: Source| match source {
            Source::Column(column) => copied[column].borrowed(),
            Source::Expression(expression) => evaluated.result(expression, place),
        };
        let key = self.members.key(value).unwrap_or_else(|| records.key(row).to_owned());
        results.add(key, |out| {
            if let Some(all_but) = &self.all_but {
                for (name, value) in
                    records.members(row).flatten().filter(|(name, _)| !all_but.contains(*name))
                {
                    let value = record::read_member(name, value).map_err(|why| (NO_ROW, why))?;
                    write_field(out, name, &value)?;
                }
            }
            self.members.iter().try_for_each(|(name, source)| write_field(out, name, &value(source)))
        })
    }
}

impl Operator for Projection {
    /// A projection has no state.
    fn restore(&mut self, _: &[u8], _: &[u8]) -> Result<bool, SqlError> {
        Ok(false)
    }

    fn step(&mut self, batches: &[Rows<'_>], _: u64) -> Result<Step, SqlError> {
        self.scan.refresh_now();
        let mut results = Results::default();
        // Results are about as large as their rows. Untouched capacity uses no physical memory.
        results.reserve(batches.iter().flat_map(|batch| batch.records).map(Bytes::len).sum());
        let wanted = self.shape.all_but.is_none().then(|| self.scan.named());
        let records = Records::read(batches, wanted, |place, why| results.leave_out(NO_ROW, place, why));
        let mut copied = Vec::new();
        self.scan.read(&records, &mut results, |evaluated, results| {
            for (place, row) in evaluated.rows.iter().copied().enumerate() {
                let written = self.shape.write((&records, row), &mut copied, (evaluated, place), results);
                if let Err((reason, why)) = written {
                    results.leave_out(reason, records.place(row), why);
                }
                results.check()?;
            }
            Ok(())
        })?;
        Ok(results.into_step(Vec::new()))
    }

    fn held_bytes(&self) -> usize {
        0
    }
}

#[cfg(test)]
mod tests;
