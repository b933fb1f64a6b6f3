//! Filters rows and builds results from them, as a whole query or as an operator of a pipeline.

mod shape;

use crate::expressions::evaluator::step_too_large;
use crate::logical::operator_plans::{Encoding, ProjectionPlan, Star};
use crate::logical::select::Select;
use crate::operators::flow::{Input, Origin};
use crate::operators::node::{InterimRows, Node, Outcome};
use crate::operators::results::{NO_ROW, Results};
use crate::operators::scan::Scan;
use crate::values::record::{HIDDEN, Records};
use bytes::Bytes;
use hstream_query::engine::{Cause, Operator, Rows, SqlError, Step};
use hstream_query::step_limit;
use shape::{Scratch, Shape};
use std::sync::LazyLock;

/// Maximum size of the rows of one step in a pipeline.
static MAX_STEP_BYTES: LazyLock<usize> = LazyLock::new(|| step_limit(512 << 20));

/// A stateless operator that processes each row independently. Its output is updating if its input is.
#[derive(Debug)]
pub(crate) struct Projection {
    scan: Scan,
    shape: Shape,
    /// The text of `WHERE`.
    condition: Option<String>,
}

impl Projection {
    pub(crate) fn new(
        ProjectionPlan { columns, filter, items, star, encoding }: ProjectionPlan,
    ) -> Projection {
        let (filter, condition) = filter.unzip();
        let (shape, expressions) = Shape::new(&columns, filter.as_ref(), items, star, encoding);
        Projection { scan: Scan::new(&columns, filter, expressions), shape, condition }
    }

    /// Creates the only operator of a query that has no grouping.
    pub(crate) fn of_select(Select { columns, filter, items, .. }: Select) -> Projection {
        let star = Star { copies_hidden: true, ..Star::default() };
        Projection::new(ProjectionPlan { columns, filter, items, star, encoding: Encoding::Labelled })
    }

    /// Begins a step, and extracts its rows.
    fn records<'r>(&mut self, batches: &'r [Rows<'r>], errors: &mut Results) -> Records<'r> {
        self.scan.refresh_now();
        let wanted = (!self.shape.has_star()).then(|| self.scan.named());
        Records::read(batches, wanted, |position, why| errors.leave_out(NO_ROW, position, why))
    }
}

/// Results are about as large as their rows. Capacity that stays untouched uses no physical memory.
fn total_bytes(batches: &[Rows<'_>]) -> usize {
    batches.iter().flat_map(|batch| batch.records).map(Bytes::len).sum()
}

impl Operator for Projection {
    /// A projection has no state.
    fn restore(&mut self, _: &[u8], _: &[u8]) -> Result<bool, SqlError> {
        Ok(false)
    }

    fn step(&mut self, batches: &[Rows<'_>], _: u64) -> Result<Step, SqlError> {
        let mut results = Results::default();
        results.reserve(total_bytes(batches));
        let records = self.records(batches, &mut results);
        let shape = &self.shape;
        let mut scratch = Scratch::default();
        self.scan.read(&records, &mut results, |evaluated, results| {
            for (index, row) in evaluated.rows.iter().copied().enumerate() {
                let written = shape.read(&records, row, &mut scratch).and_then(|()| {
                    let key = shape.key((evaluated, index), &scratch);
                    results.add(key.unwrap_or_else(|| records.key(row).to_owned()), |out| {
                        shape.write(out, records.fields(row), (evaluated, index), &mut scratch)
                    })
                });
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

impl Node for Projection {
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError> {
        let input = &inputs[0];
        let Outcome { rows: output, errors, .. } = outcome;
        input.deleted.iter().for_each(|id| output.delete(id));
        input.settled.iter().for_each(|id| output.settle(id));
        if input.batches.is_empty() {
            return Ok(input.watermark);
        }
        output.reserve(total_bytes(input.batches) / 2 * 3);
        let records = self.records(input.batches, errors);
        let shape = &self.shape;
        let mut scratch = Scratch::default();
        let mut is_kept = vec![false; input.ids.len()];
        self.scan.read(&records, errors, |evaluated, errors| {
            for (index, row) in evaluated.rows.iter().copied().enumerate() {
                let origin = Origin { position: records.place(row), time_ms: records.time_ms(row) };
                let written = shape.read(&records, row, &mut scratch).and_then(|()| {
                    let id = input.ids.get(row);
                    let key = shape.key((evaluated, index), &scratch);
                    let key = key.as_deref().unwrap_or_else(|| records.key(row));
                    output.try_push(id.map(|id| &id[..]), origin, key, |out| {
                        shape.write(out, records.fields(row), (evaluated, index), &mut scratch)
                    })
                });
                match written {
                    Ok(()) => is_kept.get_mut(row).into_iter().for_each(|is_kept| *is_kept = true),
                    Err((reason, why)) => errors.leave_out_row(reason, (&records, row), why),
                }
                if output.bytes() > *MAX_STEP_BYTES {
                    return Err(Cause::Limit.error(step_too_large("the rows", *MAX_STEP_BYTES)));
                }
            }
            Ok(())
        })?;
        // An earlier version of a dropped row may have passed.
        input.ids.iter().zip(is_kept).filter(|(_, is_kept)| !is_kept).for_each(|(id, _)| output.delete(id));
        Ok(input.watermark)
    }

    fn is_repeatable(&self) -> bool {
        self.scan.is_repeatable()
    }

    fn interim_rows(&self, of_inputs: InterimRows) -> InterimRows {
        of_inputs
    }

    fn describe(&self) -> Vec<String> {
        let names = self.shape.names().map(|name| name.trim_start_matches(HIDDEN));
        let names: Vec<&str> =
            self.shape.has_star().then_some("all fields").into_iter().chain(names).collect();
        let selects = if names.is_empty() { "no columns".to_owned() } else { names.join(", ") };
        let filter =
            self.condition.iter().map(|condition| format!("Keeps the rows where {condition} is TRUE."));
        filter.chain([format!("Selects {selects}.")]).collect()
    }
}

#[cfg(test)]
mod tests;
