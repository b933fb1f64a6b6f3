//! Steps of engines, where they hold nothing up.

use crate::dead_letters::put_aside;
use crate::engine::{Dropped, Output, Rows, SqlError, Step, Work};
use crate::failure::Failure;
use hstream_records::decoder::Unpacked;
use hstream_store::{ShardId, StoredBatch};
use std::sync::{Arc, LazyLock};
use tokio::sync::Semaphore;

/// Steps that are computed at a time, over all queries: half of the processors stay free for everything else.
static COMPUTED: LazyLock<Semaphore> = LazyLock::new(|| {
    Semaphore::new(std::thread::available_parallelism().map_or(1, |processors| processors.get().div_ceil(2)))
});

/// What came of some rows.
pub(crate) struct Computed {
    /// The engine, ready for the next step.
    pub work: Box<dyn Work>,
    /// How many rows there were.
    pub read: u64,
    pub step: Step,
    /// The records with which something went wrong, if they are wanted.
    pub dead_letters: Vec<Output>,
}

/// Gives an engine the records of these batches, each with the place of its stream in the query, and the time. A query that puts records
/// aside says its name.
///
/// # Errors
/// [`Failure::Engine`]; the engine is gone then.
pub(crate) async fn compute(
    mut work: Box<dyn Work>,
    batches: Vec<(usize, ShardId, StoredBatch)>,
    clock_ms: u64,
    puts_aside: Option<Arc<str>>,
) -> Result<Computed, Failure> {
    apart(move || {
        let mut dropped = Vec::new();
        let unpacked: Vec<_> = batches
            .iter()
            .filter_map(|(source, shard, batch)| match Unpacked::open(batch) {
                Ok(unpacked) => Some((*source, *shard, batch, unpacked)),
                Err(why) => {
                    let place = |index| Some((*shard, batch.lsn, index));
                    let row = |index| Dropped { reason: "unreadable", place: place(index), why: why.clone() };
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
        let mut step = work.step(&rows, clock_ms)?;
        step.dropped.extend(dropped);
        let dead_letters = puts_aside.map_or_else(Vec::new, |query| put_aside(&query, &step.dropped, &rows));
        Ok::<_, SqlError>(Computed { work, read, step, dead_letters })
    })
    .await
}

/// Lets an engine work where that holds nothing up.
pub(crate) async fn apart<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, SqlError> + Send + 'static,
) -> Result<T, Failure> {
    // It is never closed.
    let turn = COMPUTED.acquire().await.ok();
    let done = tokio::task::spawn_blocking(work).await;
    drop(turn);
    Ok(done.map_err(|error| broken(&format!("the engine has failed: {error}")))??)
}

pub(crate) fn broken(text: &str) -> Failure {
    Failure::Engine(SqlError { class: "Codegen", at: None, text: text.to_owned() })
}
