//! Emits a deletion for each current result of a restored pipeline with `CHANGE_COLUMN`.
//!
//! Its last stages may keep no rows. The nearest stages that do, and the tables, then pass their rows on again.

use super::graph::Pipeline;
use super::stage::{Operation, Stage};
use crate::operators::flow::{self, Flow};
use crate::operators::materialize::{Written, as_deletion};
use crate::operators::node::Outcome;
use crate::values::record::key_and_fields;
use bytes::Bytes;
use hashbrown::HashMap;
use hstream_query::PARTS;
use hstream_query::engine::{Operator, Output, Rows, SqlError, Step};
use xxhash_rust::xxh3::xxh3_128;

/// See [`Withdrawal::operator`](hstream_query::engine::Withdrawal::operator).
pub(crate) struct CurrentResults {
    pipeline: Pipeline,
    column: String,
    /// Whether the rows of each stage reach the result without being kept by a later one.
    is_needed: Vec<bool>,
    /// The first part of the state whose rows have not been listed.
    next_part: u32,
    /// Counts the results that the query had not written yet, by the hash of their deletion.
    unwritten: HashMap<u128, usize>,
}

impl CurrentResults {
    pub(crate) fn new(pipeline: Pipeline, column: String) -> CurrentResults {
        let count = pipeline.stages.len();
        let mut is_needed = Vec::from_iter((1..=count).map(|number| number == count));
        for (index, stage) in pipeline.stages.iter().enumerate().rev() {
            if let Some(stage) =
                stage.operation().filter(|stage| is_needed[index] && stage.node.passes_rows())
            {
                stage.inputs.iter().for_each(|input| is_needed[*input] = true);
            }
        }
        CurrentResults { pipeline, column, is_needed, next_part: 0, unwritten: HashMap::new() }
    }

    /// See [`Withdrawal::needed_tables`](hstream_query::engine::Withdrawal::needed_tables).
    pub(crate) fn needed_tables(&self) -> Vec<usize> {
        let initial = |(stage, is_needed): (&Stage, &bool)| match stage {
            Stage::Scan(scan) if *is_needed => scan.initial,
            _ => None,
        };
        self.pipeline.stages.iter().zip(&self.is_needed).filter_map(initial).collect()
    }

    /// Returns the results for some rows of tables, and for one part of the state.
    fn list(&mut self, batches: &[Rows<'_>], part: Option<u32>, time_ms: i64) -> Result<Flow, SqlError> {
        let mut flows = Vec::<Flow>::new();
        let mut scanned = HashMap::new();
        for (index, stage) in self.pipeline.stages.iter_mut().enumerate() {
            let mut outcome = Outcome::default();
            match stage {
                _ if !self.is_needed[index] => {}
                Stage::Scan(scan) => _ = scanned.insert(index, scan.select(batches)),
                Stage::Operation(Operation { node, inputs, .. }) if node.passes_rows() => {
                    let rows = |input: &usize| {
                        scanned.get(input).cloned().unwrap_or_else(|| flows[*input].batches())
                    };
                    let rows = Vec::from_iter(inputs.iter().map(rows));
                    let inputs =
                        inputs.iter().zip(&rows).map(|(input, rows)| flows[*input].input(rows, time_ms));
                    node.step(&Vec::from_iter(inputs), &mut outcome)?;
                }
                Stage::Operation(Operation { node, .. }) => {
                    part.map_or(Ok(()), |part| node.emit_current(part, time_ms, &mut outcome))?;
                }
            }
            flows.push(outcome.rows.finish());
        }
        Ok(flows.pop().unwrap_or_default())
    }

    fn was_written(&mut self, deletion: &Bytes) -> bool {
        self.unwritten
            .get_mut(&xxh3_128(deletion))
            .filter(|count| **count > 0)
            .map(|count| *count -= 1)
            .is_none()
    }
}

impl Operator for CurrentResults {
    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        self.pipeline.restore(key, state)
    }

    fn step(&mut self, batches: &[Rows<'_>], watermark_ms: u64) -> Result<Step, SqlError> {
        let time_ms = i64::try_from(watermark_ms).unwrap_or(i64::MAX - 1);
        // The stages agree with each other only once they have finished the work that the query has left.
        let is_finishing = self.pipeline.is_busy();
        let rows = if is_finishing {
            self.pipeline.run(&[], |_| time_ms)?.rows
        } else {
            let part = Some(self.next_part).filter(|part| *part < PARTS);
            self.next_part += u32::from(part.is_some());
            self.list(batches, part, time_ms)?
        };
        let mut deletions = flow::Output::default();
        let mut step = Step::default();
        let changes =
            Vec::from_iter(rows.records.iter().map(|row| as_deletion(&self.column, row, &mut deletions)));
        for (record, change) in deletions.finish().records.into_iter().zip(changes) {
            match change {
                Written::Insert if is_finishing => *self.unwritten.entry(xxh3_128(&record)).or_default() += 1,
                Written::Update if is_finishing => {}
                _ if self.was_written(&record) => {
                    step.results.push(Output { key: key_and_fields(&record).0.to_owned(), record });
                }
                _ => {}
            }
        }
        Ok(step)
    }

    fn is_busy(&self) -> bool {
        self.next_part < PARTS
    }

    fn held_bytes(&self) -> usize {
        self.pipeline.held_bytes()
    }
}
