//! The main loop of a query run.

use crate::engine::Operator;
use crate::failure::Failure;
use crate::run::{Run, RunStart};
use crate::view_reads::{ViewRead, ViewReads};
use futures::future::BoxFuture;
use hstream_records::followers::{BULK_READ_LIMITS, TailEvent, Tailer};
use hstream_store::{Gap, GapKind, ShardId, StoreError, StoredBatch};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};

/// Row and byte limits of a step. A step may exceed them by one batch.
const MAX_STEP_ROWS: u32 = 64 << 10;
const MAX_STEP_BYTES: usize = 4 << 20;

/// Runs a query and serves its view reads until `stop` resolves. Batches already received are processed before it returns.
///
/// # Errors
/// See [`Failure`].
pub async fn serve(
    start: RunStart,
    operator: Box<dyn Operator>,
    view_reads: &mut mpsc::Receiver<ViewRead>,
    mut stop: BoxFuture<'_, ()>,
) -> Result<(), Failure> {
    let (log, quiesce) = (start.log.clone(), start.standstill.clone());
    let mut step = quiesce.step().await;
    let mut run = Run::begin(start, operator).await?;
    let shards = run.positions().map(|(shard, next)| (shard, Some((next, 0)))).collect::<Vec<_>>();
    let mut followers = Tailer::open(log, shards.into_iter(), BULK_READ_LIMITS).map_err(unreadable)?;
    let mut view_reads = ViewReads::new(view_reads);
    loop {
        let batches = gather(&mut run, &mut followers).await?;
        // A full step means a backlog, so a delay would not make the next step larger.
        let pause = if batches.is_empty() || is_full(&batches) { Duration::ZERO } else { run.pace() };
        if !batches.is_empty() || run.due().is_some_and(|due| due <= Instant::now()) {
            run.step(batches).await?;
        }
        view_reads.answer(&mut run).await?;
        if !pause.is_zero() {
            run.send().await?;
            drop(step);
            let is_over = tokio::select! {
                biased;
                () = &mut stop => true,
                () = sleep(pause) => false,
            };
            step = quiesce.step().await;
            if is_over {
                return run.end().await;
            }
        }
        let rest = match followers.has_found() {
            true => None,
            false => run.rest().await?,
        };
        // An operator may close only some windows in one step, and is then due again immediately.
        let next = rest.into_iter().chain(run.due()).min();
        drop(step);
        let is_over = tokio::select! {
            biased;
            () = &mut stop => true,
            ready = followers.ready() => ready.map_err(unreadable).map(|()| false)?,
            () = view_reads.come() => false,
            () = sleep_until(next.unwrap_or_else(Instant::now)), if next.is_some() => false,
        };
        step = quiesce.step().await;
        if is_over {
            return run.end().await;
        }
    }
}

/// Whether these batches reach the limits of a step.
fn is_full(batches: &[(ShardId, StoredBatch)]) -> bool {
    batches.iter().map(|(_, batch)| u64::from(batch.records)).sum::<u64>() >= u64::from(MAX_STEP_ROWS)
        || batches.iter().map(|(_, batch)| batch.bytes.len()).sum::<usize>() >= MAX_STEP_BYTES
}

/// Collects the available batches, up to the limits of a step.
async fn gather(run: &mut Run, followers: &mut Tailer) -> Result<Vec<(ShardId, StoredBatch)>, Failure> {
    let mut batches = Vec::new();
    while let Some((shard, gap)) = fill(&mut batches, followers).await? {
        // Process the batches before the gap as a separate step, so that positions never decrease.
        if !batches.is_empty() {
            run.step(std::mem::take(&mut batches)).await?;
        }
        run.miss(shard, gap.from, gap.to);
    }
    Ok(batches)
}

/// Adds batches until the step is full, no more are available, or there is a gap, which it returns.
pub(crate) async fn fill(
    batches: &mut Vec<(ShardId, StoredBatch)>,
    followers: &mut Tailer,
) -> Result<Option<(ShardId, Gap)>, Failure> {
    let (mut rows, mut bytes) = (0_u32, 0);
    while rows < MAX_STEP_ROWS && bytes < MAX_STEP_BYTES {
        match followers.try_next().await.map_err(unreadable)? {
            None => break,
            Some(TailEvent::Batch { shard, batch, .. }) => {
                (rows, bytes) = (rows.saturating_add(batch.records), bytes + batch.bytes.len());
                batches.push((shard, batch));
            }
            Some(TailEvent::Missing { shard, gap }) => {
                if gap.kind == GapKind::DataLoss {
                    tracing::error!(shard, from = gap.from, to = gap.to, "query skips lost records");
                }
                return Ok(Some((shard, gap)));
            }
        }
    }
    Ok(None)
}

pub(crate) fn unreadable(error: StoreError) -> Failure {
    match error {
        StoreError::ShardNotFound(shard) => Failure::NoSource(shard),
        error => error.into(),
    }
}
