//! Applies `DISTINCT`, `ORDER BY`, `OFFSET` and `LIMIT` in a finite query.

mod distinct;
mod sorter;

pub(crate) use sorter::Sorter;

use crate::logical::operator_plans::SortPlan;
use crate::operators::flow::{END, Input, Origin, Output};
use crate::operators::node::{MAX_OUTPUT_BYTES, Node, Outcome};
use crate::operators::results::{NO_ROW, Results};
use crate::operators::scan::Scan;
use crate::state::state_codec::{text, write_sized};
use crate::values::record::Records;
use crate::values::struct_codec::{varint, write_varint};
use distinct::Distinct;
use hstream_query::engine::{Cause, SqlError};
use smallvec::SmallVec;

/// Beyond this size, the sorter spends more time to keep fewer surplus rows.
const MAX_RELAXED_BYTES: usize = if cfg!(test) { 16 << 10 } else { 16 << 20 };

/// Creates the operator. Its watermark is `END` as soon as it has reached the limit.
pub(crate) fn node(plan: SortPlan) -> Result<Box<dyn Node>, SqlError> {
    let end = plan.offset.saturating_add(plan.limit.unwrap_or(u64::MAX));
    let keys = plan.order.iter().map(|key| key.expression.clone()).collect();
    let stage = match plan.order.as_slice() {
        _ if plan.limit == Some(0) => Stage::Finished,
        [] => Stage::Streaming { rows: 0 },
        order => Stage::Collecting(Sorter::new(order, plan.distinct_keys, end)),
    };
    let scan = Scan::new(&plan.columns, None, keys);
    Ok(Box::new(Sort { scan, distinct: plan.is_distinct.then(Distinct::default), end, stage, plan }))
}

#[derive(Debug)]
struct Sort {
    plan: SortPlan,
    /// Evaluates the sort keys.
    scan: Scan,
    distinct: Option<Distinct>,
    /// `OFFSET` plus `LIMIT`.
    end: u64,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    /// Without `ORDER BY`. `rows` includes those that `OFFSET` skips.
    Streaming {
        rows: u64,
    },
    Collecting(Sorter),
    /// `next` is the index of the next sorted row.
    Emitting {
        sorter: Sorter,
        next: u64,
    },
    Finished,
}

impl Sort {
    fn add(&mut self, input: &Input<'_>, outcome: &mut Outcome) -> Result<(), SqlError> {
        let Sort { plan, scan, distinct, end, stage } = self;
        let Outcome { rows: output, errors, .. } = outcome;
        let records = Records::read(input.batches, None, |row, why| errors.leave_out(NO_ROW, row, why));
        let mut is_new = |row: usize, errors: &mut Results| {
            let inserted = distinct.as_mut().map_or(Ok(true), |seen| seen.insert(records.fields(row)));
            inserted.map_err(|why| errors.leave_out(NO_ROW, records.place(row), why)) == Ok(true)
        };
        let origin = |row| Origin { position: records.place(row), time_ms: records.time_ms(row) };
        match stage {
            Stage::Streaming { rows } => {
                let wanted = usize::try_from(*end - *rows).unwrap_or(usize::MAX);
                for row in (0..records.len()).filter(|row| is_new(*row, errors)).take(wanted) {
                    *rows += 1;
                    if *rows > plan.offset {
                        let fields = records.fields(row);
                        output.push(None, origin(row), records.key(row), |out| out.extend_from_slice(fields));
                    }
                }
                Ok(())
            }
            Stage::Collecting(sorter) => scan.read(&records, errors, |evaluated, errors| {
                let mut keys = SmallVec::<[_; 4]>::new();
                let mut stored = Vec::new();
                for (index, row) in evaluated.rows.iter().copied().enumerate() {
                    keys.clear();
                    keys.extend((0..plan.order.len()).map(|key| evaluated.result(key, index)));
                    if !sorter.excludes(&keys) && is_new(row, errors) {
                        stored.clear();
                        store(&mut stored, origin(row), records.key(row), records.fields(row));
                        sorter.add(&keys, &stored, MAX_RELAXED_BYTES);
                    }
                }
                Ok(())
            }),
            Stage::Emitting { .. } | Stage::Finished => Ok(()),
        }
    }
}

/// Encodes a row for the sorter.
fn store(out: &mut Vec<u8>, origin: Origin, key: &str, fields: &[u8]) {
    let Origin { position: (shard, lsn, index), time_ms } = origin;
    [shard, lsn, index.into(), time_ms].into_iter().for_each(|number| write_varint(out, number));
    write_sized(out, key.as_bytes());
    out.extend_from_slice(fields);
}

/// Emits a row that [`store`] has encoded.
fn emit(mut stored: &[u8], output: &mut Output) -> Option<()> {
    let rest = &mut stored;
    let position = (varint(rest)?, varint(rest)?, varint(rest)?.try_into().ok()?);
    let origin = Origin { position, time_ms: varint(rest)? };
    let key = text(rest)?;
    output.push(None, origin, key, |out| out.extend_from_slice(rest));
    Some(())
}

/// Emits rows from the index `next` on. Returns the stage that follows.
fn emit_page(sorter: Sorter, mut next: u64, output: &mut Output) -> Result<Stage, SqlError> {
    for row in sorter.rows(next) {
        emit(row, output).ok_or_else(|| Cause::Internal.error("a sorted row is corrupt"))?;
        next += 1;
        if output.bytes() >= *MAX_OUTPUT_BYTES {
            break;
        }
    }
    let has_more = sorter.rows(next).next().is_some();
    Ok(if has_more { Stage::Emitting { sorter, next } } else { Stage::Finished })
}

impl Node for Sort {
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError> {
        let [input] = inputs else { return Err(Cause::Internal.error("a sort needs one input")) };
        self.add(input, outcome)?;
        let has_ended = input.watermark == END;
        self.stage = match std::mem::replace(&mut self.stage, Stage::Finished) {
            Stage::Streaming { rows } if has_ended || rows == self.end => Stage::Finished,
            Stage::Collecting(mut sorter) if has_ended => {
                sorter.sort();
                emit_page(sorter, self.plan.offset, &mut outcome.rows)?
            }
            Stage::Emitting { sorter, next } => emit_page(sorter, next, &mut outcome.rows)?,
            stage => stage,
        };
        if matches!(self.stage, Stage::Emitting { .. } | Stage::Finished) {
            self.distinct = None;
        }
        Ok(match self.stage {
            Stage::Streaming { .. } => input.watermark,
            // Any of the held rows can have an early time.
            Stage::Collecting(_) | Stage::Emitting { .. } => i64::MIN,
            Stage::Finished => END,
        })
    }

    fn describe(&self) -> Vec<String> {
        let SortPlan { is_distinct, order, distinct_keys, offset, limit, .. } = &self.plan;
        let sort = match (distinct_keys, limit) {
            (0, None) => "Sorts the rows, and holds all of them in memory.".to_owned(),
            (0, Some(_)) => format!("Sorts the rows, and holds only the first {} in memory.", self.end),
            _ => "Sorts the rows, and holds only the first for each value of DISTINCT ON.".to_owned(),
        };
        let sentences = [
            is_distinct.then(|| "Drops duplicates, and holds each distinct row in memory.".to_owned()),
            (!order.is_empty()).then_some(sort),
            (*offset > 0).then(|| format!("Skips rows up to OFFSET {offset}.")),
            limit.map(|limit| format!("Ends at LIMIT {limit}.")),
        ];
        sentences.into_iter().flatten().collect()
    }

    fn is_busy(&self) -> bool {
        matches!(self.stage, Stage::Emitting { .. })
    }

    fn held_bytes(&self) -> usize {
        let sorted = match &self.stage {
            Stage::Collecting(sorter) | Stage::Emitting { sorter, .. } => sorter.held_bytes(),
            Stage::Streaming { .. } | Stage::Finished => 0,
        };
        sorted + self.distinct.as_ref().map_or(0, Distinct::held_bytes)
    }

    fn memory_advice(&self) -> String {
        let change = match (self.plan.order.is_empty(), self.plan.limit) {
            (true, None) => "DISTINCT holds each distinct row, so add a LIMIT",
            (false, None) => "ORDER BY holds the rows, so add a LIMIT",
            (_, Some(_)) => "lower the LIMIT or the OFFSET",
        };
        format!("{change}, filter the rows with WHERE, or select fewer columns")
    }
}
