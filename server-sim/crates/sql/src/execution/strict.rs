//! Turns the failed rows of a strict statement into errors.

use crate::operators::failures::Failures;
use hstream_query::engine::{Cause, Context, RowError, Rows, SqlError, state_of};
use hstreamdb_proto::sql_error::Fault;
use std::collections::HashMap;

/// A late row is dropped because of `GRACE`, so it is no error.
const LATE: &str = "late";
/// Maximum characters of a message. It can quote a value of any size.
const MAX_MESSAGE_CHARS: usize = 300;

/// Returns the error for a failed row, unless strict mode allows its reason.
pub(crate) fn error_for(row: &RowError) -> Option<SqlError> {
    let why: String = row.why.chars().take(MAX_MESSAGE_CHARS).collect();
    let record = row.place.map(|(shard, batch, index)| format!(" (record {shard}-{batch}-{index})"));
    (row.reason != LATE)
        .then(|| Cause::Evaluation.error(Fault::new(state_of(row.reason), why + &record.unwrap_or_default())))
}

/// Fails if a row of a view read has failed. An entry without rows is only a warning.
pub(crate) fn check(failures: &Failures) -> Result<(), SqlError> {
    let mut failed = failures.counts.iter().filter(|(_, rows, _)| *rows > 0);
    failed
        .find_map(|(reason, _, why)| error_for(&RowError { reason, place: None, why: why.clone() }))
        .map_or(Ok(()), Err)
}

/// Stops a strict continuous query at a failed row. The step is not journalled, so the query stays before that row.
#[derive(Debug)]
pub(super) struct StopAtFailure {
    /// See [`Context::skips_errors_before_ms`].
    skips_before_ms: u64,
    /// The watermark of the previous step. It stands for the time of an error that belongs to no row of its own step.
    watermark_ms: u64,
}

impl StopAtFailure {
    pub(super) fn new(context: &Context) -> Option<StopAtFailure> {
        context
            .rules()
            .strict
            .then_some(StopAtFailure { skips_before_ms: context.skips_errors_before_ms, watermark_ms: 0 })
    }

    /// Examines the failures of a step.
    pub(super) fn check(
        &mut self,
        rows: &[Rows<'_>],
        watermark_ms: u64,
        failed: &[RowError],
    ) -> Result<(), SqlError> {
        let previous_ms = std::mem::replace(&mut self.watermark_ms, watermark_ms);
        let is_skipped = |time_ms: u64| time_ms < self.skips_before_ms;
        if failed.is_empty()
            || (is_skipped(previous_ms) && rows.iter().all(|batch| is_skipped(batch.time_ms)))
        {
            return Ok(());
        }
        let times: HashMap<_, _> =
            rows.iter().map(|batch| ((batch.shard, batch.lsn), batch.time_ms)).collect();
        let time_of =
            |row: &RowError| row.place.and_then(|(shard, lsn, _)| times.get(&(shard, lsn)).copied());
        let mut new = failed.iter().filter(|row| !is_skipped(time_of(row).unwrap_or(previous_ms)));
        new.find_map(error_for).map_or(Ok(()), Err)
    }
}
