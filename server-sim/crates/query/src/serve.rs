//! The main loop of a query run.

use crate::engine::Operator;
use crate::failure::Failure;
use crate::feed::Feed;
use crate::hold::InputHold;
use crate::memory::STEP_POOL;
use crate::run::indexes::IndexBuilder;
use crate::run::{Run, RunHooks, RunStart};
use crate::view_reads::{Read, SnapshotRead, ViewRead, ViewReads};
use futures::future::BoxFuture;
use hstream_store::ShardId;
use std::future::{pending, ready};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};

/// The memory that is reserved for replaying a journal. The restored state is checked separately.
const REPLAY_BYTES: usize = 4 << 20;

/// Runs a query and serves its view reads, until `stop` resolves or the query has [finished](Operator::is_finished).
///
/// The results of all processed rows are written before it returns.
///
/// # Errors
/// See [`Failure`].
pub async fn serve(
    start: RunStart,
    operator: Box<dyn Operator>,
    view_reads: &mut mpsc::Receiver<ViewRead>,
    stop: BoxFuture<'_, ()>,
) -> Result<(), Failure> {
    main_loop(
        start,
        operator,
        ViewReads::new(view_reads),
        stop,
        Box::pin(pending()),
        InputHold::default(),
        RunHooks::default(),
    )
    .await
}

/// Like [`serve`], for snapshot reads and for sources that can be deleted.
///
/// `deleted_source` resolves with the shards of a source stream that will get no more records.
///
/// # Errors
/// [`Failure::NoSource`] once the remaining records of those shards are processed. Otherwise see [`Failure`].
pub async fn serve_snapshots(
    start: RunStart,
    operator: Box<dyn Operator>,
    view_reads: &mut mpsc::Receiver<SnapshotRead>,
    stop: BoxFuture<'_, ()>,
    deleted_source: BoxFuture<'_, Vec<ShardId>>,
) -> Result<(), Failure> {
    main_loop(
        start,
        operator,
        ViewReads::new(view_reads),
        stop,
        deleted_source,
        InputHold::default(),
        RunHooks::default(),
    )
    .await
}

/// Like [`serve_snapshots`], for a query whose input can be held, and with hooks.
///
/// The reads are boxed, because even an empty channel allocates room for 32 of them.
///
/// # Errors
/// As [`serve_snapshots`].
pub async fn serve_with_hold(
    start: RunStart,
    operator: Box<dyn Operator>,
    view_reads: &mut mpsc::Receiver<Box<SnapshotRead>>,
    stop: BoxFuture<'_, ()>,
    deleted_source: BoxFuture<'_, Vec<ShardId>>,
    hold: InputHold,
    hooks: RunHooks,
) -> Result<(), Failure> {
    main_loop(start, operator, ViewReads::new(view_reads), stop, deleted_source, hold, hooks).await
}

/// An idle query holds this future, so the large futures that begin and end a run are boxed.
async fn main_loop<R: Read>(
    start: RunStart,
    operator: Box<dyn Operator>,
    mut view_reads: ViewReads<'_, R>,
    mut stop: BoxFuture<'_, ()>,
    mut deleted_source: BoxFuture<'_, Vec<ShardId>>,
    hold: InputHold,
    hooks: RunHooks,
) -> Result<(), Failure> {
    let quiesce = start.standstill.clone();
    let stats = start.figures.clone();
    // With a stale tail, a shard with a backlog would count as idle.
    start.log.catch_up(&Vec::from_iter(start.sources.keys().copied())).await?;
    let read_before = stats.status().read;
    // A run never waits for memory while it has a permit, because those with memory may wait for a backup.
    let replay = STEP_POOL.clone().reserve(REPLAY_BYTES).await;
    let mut permit = quiesce.step().await;
    let mut run = Box::pin(Run::begin_with(start, operator, hooks)).await?;
    drop(replay);
    let mut feed = run.feed()?;
    let link = run.table_link().unwrap_or_default();
    feed.obey(hold.clone());
    // The run is healthy once it has passed the row at which the previous run stopped, or has no work left.
    let mut unproven_until = Some(read_before.max(stats.status().read));
    let mut indexes = IndexBuilder::new(stats.indexes());
    let mut deleted: Option<Vec<ShardId>> = None;
    // Expired state goes before new rows arrive, which matters for a query that failed at its memory limit.
    if run.is_due() && !run.is_finished() {
        run.advance().await?;
    }
    while !run.is_finished() {
        if run.check_capacity().await {
            feed = run.feed()?;
            feed.obey(hold.clone());
        }
        run.limit_steps();
        let has_more = run.input().fetch(&mut feed).await?;
        if run.must_await_space() {
            continue;
        }
        let has_rows = run.input().has_records();
        if run.input().has_batches() || run.is_due() || run.has_table_work() {
            run.advance().await?;
        }
        if let Some((shard, gap)) = run.input().take_gap() {
            run.miss(shard, gap.from, gap.to);
        }
        view_reads.answer(&mut run).await?;
        if run.is_finished() {
            break;
        }
        run.shrink().await?;
        indexes.advance(&mut run).await?;
        // An operator may close only some windows in one step, and is then due again immediately.
        let is_busy = has_more || !run.input().is_empty() || run.is_due();
        // During a backlog, a delay would not make the next step larger. The statements of a table would wait for it.
        let pause =
            if has_rows && !is_busy && !link.expects_statements() { run.pace() } else { Duration::ZERO };
        let hurries = run.input().follows_capture();
        if !(pause.is_zero() || (hurries && view_reads.has_waiting())) {
            run.send().await?;
            run.input().release(&feed, 0);
            drop(permit);
            let is_stopped = tokio::select! {
                biased;
                () = &mut stop, if run.may_stop() => true,
                () = link.woken() => false,
                () = view_reads.arrival(), if hurries => false,
                () = sleep(pause) => false,
            };
            permit = quiesce.step().await;
            if is_stopped {
                return Box::pin(finish(run, &mut feed)).await;
            }
            view_reads.answer(&mut run).await?;
        }
        let lacks_memory = run.input().lacks_memory();
        let has_input =
            !run.input().is_empty() || (feed.has_found() && !lacks_memory && !run.input().waits_for_table());
        // The next commit of a table is journalled while the results of this one are sent.
        let commits_again =
            run.has_statements() && (run.has_table_work() || (feed.has_unread() && !lacks_memory));
        let rest = if has_input || commits_again { None } else { run.rest().await? };
        let has_work = is_busy || lacks_memory || run.input().is_open();
        if unproven_until.take_if(|read| !has_work || stats.status().read > *read).is_some() {
            stats.set_healthy();
        }
        if let Some(failure) =
            deleted.as_deref().filter(|_| !is_busy).and_then(|shards| run.input().end_of(shards))
        {
            return Box::pin(run.end()).await.and(Err(failure));
        }
        let is_busy = is_busy || commits_again || run.has_table_work();
        let next = rest.into_iter().chain(run.due()).chain(run.next_shrink()).min();
        drop(permit);
        let is_stopped = tokio::select! {
            biased;
            () = &mut stop, if run.may_stop() => true,
            shards = &mut deleted_source, if deleted.is_none() => {
                deleted = Some(shards);
                false
            }
            () = ready(()), if is_busy => false,
            ready = run.input().ready(&mut feed) => ready.map(|()| false)?,
            () = link.woken() => false,
            () = view_reads.arrival() => false,
            () = indexes.ready() => false,
            () = sleep_until(next.unwrap_or_else(Instant::now)), if next.is_some() => false,
        };
        permit = quiesce.step().await;
        if is_stopped {
            return Box::pin(finish(run, &mut feed)).await;
        }
    }
    Box::pin(run.end()).await?;
    stats.set_finished();
    Ok(())
}

/// Ends a run that was stopped. Earlier releases can continue only from the start of a batch, and readers need whole
/// rows and whole transactions.
async fn finish(mut run: Run, feed: &mut Feed) -> Result<(), Failure> {
    while !run.is_finished() {
        if run.input().is_within_entry() && !run.check_capacity().await {
            run.input().fetch(feed).await?;
        }
        let input = run.input();
        if !(input.is_within_batch() || (input.is_within_entry() && input.has_batches()) || run.is_busy()) {
            break;
        }
        run.advance().await?;
    }
    run.end().await
}
