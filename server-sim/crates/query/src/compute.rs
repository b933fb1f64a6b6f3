//! Runs query steps on the blocking thread pool.

use crate::dead_letters::dead_letter;
use crate::engine::{Operator, Output, RowError, Rows, SqlError, Step};
use crate::failure::Failure;
use hstream_records::decoder::Unpacked;
use hstream_store::{ShardId, StoredBatch};
use std::sync::{Arc, LazyLock};
use tokio::sync::Semaphore;

/// Limits concurrent steps across all queries to half of the CPUs.
static COMPUTE_PERMITS: LazyLock<Semaphore> = LazyLock::new(|| {
    Semaphore::new(std::thread::available_parallelism().map_or(1, |processors| processors.get().div_ceil(2)))
});

/// The outcome of one step.
pub(crate) struct Computed {
    /// The operator, ready for the next step.
    pub operator: Box<dyn Operator>,
    /// Number of input rows.
    pub read: u64,
    pub step: Step,
    /// The failed records, if the query has a dead-letter stream.
    pub dead_letters: Vec<Output>,
}

/// Runs one step of an operator. Each batch comes with the index of its source stream. A query with a dead-letter stream also
/// passes its name.
///
/// # Errors
/// [`Failure::Engine`]. The operator is lost in that case.
pub(crate) async fn compute(
    mut operator: Box<dyn Operator>,
    batches: Vec<(usize, ShardId, StoredBatch)>,
    watermark_ms: u64,
    puts_aside: Option<Arc<str>>,
) -> Result<Computed, Failure> {
    run_blocking(move || {
        let mut dropped = Vec::new();
        let unpacked: Vec<_> = batches
            .iter()
            .filter_map(|(source, shard, batch)| match Unpacked::open(batch) {
                Ok(unpacked) => Some((*source, *shard, batch, unpacked)),
                Err(why) => {
                    let place = |index| Some((*shard, batch.lsn, index));
                    let row =
                        |index| RowError { reason: "unreadable", place: place(index), why: why.clone() };
                    dropped.extend((0..batch.records).map(row));
                    None
                }
            })
            .collect();
        let rows = unpacked.iter().map(|(source, shard, batch, unpacked)| Rows {
            source: *source,
            shard: *shard,
            lsn: batch.lsn,
            time_ms: batch.time_ms,
            first: 0,
            records: unpacked.records(),
        });
        let rows: Vec<Rows<'_>> = rows.collect();
        let read = rows.iter().map(|rows| rows.records.len() as u64).sum();
        let mut step = operator.step(&rows, watermark_ms)?;
        step.dropped.extend(dropped);
        let dead_letters =
            puts_aside.map_or_else(Vec::new, |query| dead_letter(&query, &step.dropped, &rows));
        Ok::<_, SqlError>(Computed { operator, read, step, dead_letters })
    })
    .await
}

/// Runs engine code on the blocking thread pool, once a permit is available.
pub(crate) async fn run_blocking<T: Send + 'static>(
    operator: impl FnOnce() -> Result<T, SqlError> + Send + 'static,
) -> Result<T, Failure> {
    // The semaphore is never closed.
    let turn = COMPUTE_PERMITS.acquire().await.ok();
    let done = tokio::task::spawn_blocking(operator).await;
    drop(turn);
    Ok(done.map_err(|error| broken(&format!("the engine has failed: {error}")))??)
}

pub(crate) fn broken(text: &str) -> Failure {
    Failure::Engine(SqlError { class: "Codegen", at: None, text: text.to_owned() })
}
