//! Computes the fields that the window functions add to a row.

use super::aggregate::Aggregate;
use super::frame::Rows;
use super::ranks::{Ranking, Ranks, Top};
use crate::expressions::aggregates::Column;
use crate::logical::operator_plans::{OverFunction, OverPlan};
use crate::operators::results::{NO_VALUE, Results, write_field};
use crate::values::Value;
use crate::values::record::RecordPosition;
use std::ops::Range;

/// A step of a finite query ends after its aggregates have added about this many rows, so that it can be cancelled.
pub(super) const MAX_STEP_WORK: usize = 4 << 20;
const LEFT_OUT: &str = "left out of an aggregate";

/// A function other than a rank.
#[derive(Debug)]
pub(super) struct ValueFunction {
    field: String,
    input_count: usize,
    kind: Kind,
    /// The source text of the window, for messages.
    text: String,
}

#[derive(Debug)]
enum Kind {
    /// `LAG` or `LEAD`. The inputs are the value and the default.
    Offset(i64),
    Aggregate(Box<Aggregate>, LastValue),
}

/// The encoded field for the last frame. Peers share their frame, and a value such as a median is expensive.
#[derive(Debug, Default)]
struct LastValue {
    frame: Option<(u32, Range<u64>)>,
    field: Vec<u8>,
}

impl ValueFunction {
    pub(super) fn input_count(&self) -> usize {
        self.input_count
    }

    /// Reports the inputs of a new row if an aggregate leaves them out.
    pub(super) fn check(&mut self, values: &[Value<'_>], position: RecordPosition, errors: &mut Results) {
        if let Kind::Aggregate(aggregate, _) = &mut self.kind
            && let Err(why) = aggregate.check(values)
        {
            errors.leave_out(LEFT_OUT, position, why.about(&self.text));
        }
    }
}

#[derive(Debug)]
pub(super) struct Functions {
    /// The field of each rank, and whether a later operator uses its value.
    ranks: Vec<(String, Ranking, bool)>,
    values: Vec<ValueFunction>,
    /// Whether a `RANGE` frame includes the later peers of a row.
    has_peers: bool,
}

impl Functions {
    /// `is_numbered` says that rows are numbered from the start of their partition.
    pub(super) fn new(plan: &OverPlan, has_peers: bool, is_numbered: bool) -> Functions {
        let mut functions = Functions { ranks: Vec::new(), values: Vec::new(), has_peers };
        for (index, (field, function)) in plan.functions.iter().enumerate() {
            let (input_count, kind) = match function {
                OverFunction::Offset { rows, .. } => (2, Kind::Offset(*rows)),
                OverFunction::Aggregate { function, inputs, frame } => {
                    let aggregate =
                        Aggregate::new(function.clone(), *frame, functions.values.len(), is_numbered);
                    (inputs.len(), Kind::Aggregate(Box::new(aggregate), LastValue::default()))
                }
                OverFunction::RowNumber | OverFunction::Rank | OverFunction::DenseRank => {
                    let is_used =
                        plan.is_rank_used || Top::of(plan).and(plan.top).is_none_or(|(top, _)| top != index);
                    functions
                        .ranks
                        .extend(Ranking::of(function).map(|ranking| (field.clone(), ranking, is_used)));
                    continue;
                }
            };
            functions.values.push(ValueFunction {
                field: field.clone(),
                input_count,
                kind,
                text: plan.text.clone(),
            });
        }
        functions
    }

    pub(super) fn with_inputs(&mut self) -> &mut [ValueFunction] {
        &mut self.values
    }

    fn aggregates(&self) -> impl Iterator<Item = &Aggregate> {
        self.values.iter().filter_map(|function| match &function.kind {
            Kind::Aggregate(aggregate, _) => Some(&**aggregate),
            Kind::Offset(_) => None,
        })
    }

    fn aggregates_mut(&mut self) -> impl Iterator<Item = (&mut Aggregate, &mut LastValue)> {
        self.values.iter_mut().filter_map(|function| match &mut function.kind {
            Kind::Aggregate(aggregate, last) => Some((&mut **aggregate, last)),
            Kind::Offset(_) => None,
        })
    }

    /// The states of the running aggregates. The group of a partition is its slot.
    pub(super) fn running(&self) -> impl Iterator<Item = &dyn Column> {
        self.aggregates().filter_map(|aggregate| aggregate.running.as_deref())
    }

    pub(super) fn running_mut(&mut self) -> impl Iterator<Item = &mut Box<dyn Column>> {
        self.aggregates_mut().filter_map(|(aggregate, _)| aggregate.running.as_mut())
    }

    /// Prepares for the first row of a partition, and frees the state of its earlier rows.
    pub(super) fn reset(&mut self, partition: u32) {
        for (aggregate, last) in self.aggregates_mut() {
            aggregate.running.iter_mut().for_each(|running| running.begin(partition as usize));
            aggregate.forget_before(partition, u64::MAX);
            last.frame = None;
        }
    }

    /// Frees the state for the rows before this one.
    pub(super) fn forget_before(&mut self, partition: u32, number: u64) {
        self.aggregates_mut().for_each(|(aggregate, _)| aggregate.forget_before(partition, number));
    }

    /// Writes the fields other than ranks. If there are running aggregates, each row must follow its predecessor.
    pub(super) fn write_values(
        &mut self,
        rows: &Rows<'_>,
        number: u64,
        out: &mut Vec<u8>,
        errors: &mut Results,
    ) {
        let position = || rows.get(number).map_or((0, 0, 0), |row| row.origin().position);
        for (index, ValueFunction { field, kind, text, .. }) in self.values.iter_mut().enumerate() {
            let mut write = |out: &mut Vec<u8>, value: &Value<'_>| {
                let start = out.len();
                if let Err((_, why)) = write_field(out, field, value) {
                    out.truncate(start);
                    errors.leave_out(NO_VALUE, position(), why);
                }
            };
            match kind {
                Kind::Offset(offset) => {
                    let other =
                        number.checked_add_signed(*offset).and_then(|other| rows.inputs(other, index));
                    let value = match other {
                        Some(inputs) => inputs.into_iter().next(),
                        None => rows.inputs(number, index).and_then(|mut inputs| inputs.pop()),
                    };
                    write(out, &value.unwrap_or(Value::Null));
                }
                Kind::Aggregate(aggregate, last) => {
                    let frame = rows.frame(aggregate.frame, number, self.has_peers);
                    let key = Some((rows.partition, frame.clone()));
                    if last.frame != key {
                        let added = rows.previous_end(aggregate.frame, number, self.has_peers, frame.end);
                        last.frame = key;
                        last.field.clear();
                        write(&mut last.field, &aggregate.value(rows, frame, added));
                    }
                    out.extend_from_slice(&last.field);
                    if let Some(why) = aggregate.failure.take() {
                        errors.leave_out(LEFT_OUT, position(), why.about(text));
                    }
                }
            }
        }
    }

    pub(super) fn write_ranks(&self, ranks: &Ranks, out: &mut Vec<u8>) {
        for (field, ranking, _) in &self.ranks {
            // Only a nested value can fail.
            let _ = write_field(out, field, &Value::of_unsigned(ranks.get(*ranking)));
        }
    }

    /// A hash of the ranks that later operators use, and of the other fields.
    pub(super) fn fingerprint(&self, ranks: &Ranks, values: &[u8]) -> u64 {
        let used = self.ranks.iter().filter(|(.., is_used)| *is_used);
        let mix = |hash: u64, rank: u64| (hash.rotate_left(29) ^ rank).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let hash = if values.is_empty() { 0 } else { xxhash_rust::xxh3::xxh3_64(values) };
        used.map(|(_, ranking, _)| ranks.get(*ranking)).fold(hash, mix)
    }

    /// The number of rows that the aggregates have added since the last call.
    pub(super) fn take_work(&mut self) -> usize {
        self.aggregates_mut().map(|(aggregate, _)| std::mem::take(&mut aggregate.added_rows)).sum()
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.aggregates().map(Aggregate::held_bytes).sum()
    }
}
