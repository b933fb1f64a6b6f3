//! Runs query steps on the blocking thread pool.

use crate::change_log::Place;
use crate::dead_letters::{DeadLetter, dead_letters};
use crate::engine::{Operator, RowError, Rows, SqlError, Step};
use crate::failure::{Failure, engine_failure};
use crate::input::{Slice, StepInput};
use crate::lanes::Lane;
use crate::positions::Positions;
use std::sync::Arc;

/// The size with which a record counts at least, because a batch may be compressed.
const MIN_RECORD_BYTES: usize = 64;

/// The outcome of one step.
pub(crate) struct Computed {
    /// The operator, ready for the next step.
    pub operator: Box<dyn Operator>,
    /// Number of input rows.
    pub read: u64,
    pub step: Step,
    /// The failed records, if the query has a dead-letter stream.
    pub dead_letters: Vec<DeadLetter>,
}

/// How a query reports row errors.
#[derive(Debug, Default)]
pub(crate) struct ErrorPolicy {
    /// The name of the query, if it has a dead-letter stream.
    pub dead_letter_query: Option<Arc<str>>,
    /// Errors in records before these positions are ignored, because a replaced statement has reported them.
    pub reported: Positions,
}

impl ErrorPolicy {
    pub fn is_reported(&self, (shard, batch, index): Place) -> bool {
        self.reported.get(&shard).is_some_and(|reported| (batch, index) < *reported)
    }
}

/// Runs one step of an operator.
///
/// # Errors
/// [`Failure::Engine`]. The operator is lost in that case.
pub(crate) async fn compute(
    operator: Box<dyn Operator>,
    input: StepInput,
    errors: Arc<ErrorPolicy>,
) -> Result<Computed, Failure> {
    let size = |slice: &Slice| slice.fetched.batch.bytes.len().max(slice.records.len() * MIN_RECORD_BYTES);
    let bytes = if operator.is_busy() { operator.held_bytes() } else { input.slices.iter().map(size).sum() };
    Lane::Long.unless_small(bytes).run(move || compute_now(operator, &input, &errors)).await
}

/// Like [`compute`], on the calling thread.
pub(crate) fn compute_now(
    mut operator: Box<dyn Operator>,
    input: &StepInput,
    errors: &ErrorPolicy,
) -> Result<Computed, SqlError> {
    let mut rows = Vec::with_capacity(input.slices.len());
    let mut unreadable = Vec::new();
    for Slice { source, fetched, records } in input.slices.iter().filter(|slice| !slice.records.is_empty()) {
        let source = *source;
        let shard = fetched.shard;
        let lsn = fetched.batch.lsn;
        let time_ms = fetched.batch.time_ms;
        match fetched.records() {
            Ok(unpacked) => {
                let first = records.start;
                let range = records.start as usize..records.end as usize;
                let records = unpacked.get(range).unwrap_or_default();
                rows.push(Rows { source, shard, lsn, time_ms, first, records });
            }
            Err(why) => unreadable.extend(records.clone().map(|index| RowError {
                reason: "unreadable",
                place: Some((shard, lsn, index)),
                why: why.clone(),
            })),
        }
    }
    let read = rows.iter().map(|rows| rows.records.len() as u64).sum();
    operator.observe_shards(&input.shards);
    let mut step = operator.step(&rows, input.watermark_ms)?;
    step.dropped.extend(unreadable);
    step.dropped.retain_mut(|error| {
        // Shard 0 marks a row that an operator has derived from several records.
        error.place.take_if(|(shard, ..)| *shard == 0);
        !error.place.is_some_and(|place| errors.is_reported(place))
    });
    let dead_letters = dead_letters(&*operator, errors, &step.dropped, &input.slices);
    Ok(Computed { operator, read, step, dead_letters })
}

/// Runs engine code on the blocking thread pool, once a permit is available.
pub(crate) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, SqlError> + Send + 'static,
) -> Result<T, Failure> {
    Lane::Long.run(work).await
}

/// Like [`run_blocking`], for a read or a statement.
pub(crate) async fn run_short<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, SqlError> + Send + 'static,
) -> Result<T, Failure> {
    Lane::Short.run(work).await
}

/// The error for an operator that was lost with a cancelled step.
pub(crate) fn step_cancelled() -> Failure {
    engine_failure("an earlier step was cancelled".to_owned())
}
