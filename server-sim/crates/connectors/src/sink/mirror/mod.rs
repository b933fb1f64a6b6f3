//! Runs a mirror: a sink that applies all tables of a capture source in one process, in the source's order (decision
//! 0096).
//!
//! | module | job |
//! | --- | --- |
//! | `following` | advances from one commit of the source to the next |
//! | `merge` | sends the records up to a commit, ordered by position |
//! | `lanes` | reads many shards within a memory budget |
//! | `table` | the declaration, the progress and the state of one table |
//! | `projection` | rewrites older records to a table's current columns |
//! | `position` | the stored position, and the states that are not confirmed yet |
//! | `messages`, `exchange` | encode the destination's input; write it and handle the output |
//! | `peers` | lists the mirrors that may own tables in the destination |
//! | `uncaptured` | reports the tables that the source cannot capture |
//! | `restore` | holds the tables after a restore of the server |
//! | `state` | the state of a run |

mod exchange;
mod following;
pub(super) mod lanes;
mod merge;
mod messages;
mod peers;
mod position;
mod projection;
mod restore;
mod state;
mod table;
mod uncaptured;

use super::catalog::with_options;
use super::feed::FeedEnd;
use super::session::{Outcome, start};
use super::stall_timer::StallTimer;
use crate::airbyte::ConfiguredCatalog;
use crate::context::ConnectorContext;
use crate::definition::Definition;
use crate::run::{End, Failure, Run};
use crate::source_schemas::SourceSchemas;
use exchange::Halt;
use hstream_records::commit_log::{Commit, Link, SourceLog, last_commit};
use hstream_store::{Backoff, ShardId, StoreError};
use position::Saver;
use state::Mirror;
use std::time::Duration;
use tokio::time::sleep;

/// Delays between the searches for the source's first commit.
const POLL: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));

/// Returns the commit log of a mirror's source and its newest entry, if it has one.
async fn newest(context: &ConnectorContext, sink: &Definition) -> Result<Option<(ShardId, Commit)>, Failure> {
    let found = SourceLog::find(&*context.meta, sink.source().unwrap_or_default()).await?;
    let Some(SourceLog { log, .. }) = found else { return Ok(None) };
    match last_commit(&*context.records, log).await {
        Err(StoreError::ShardNotFound(_)) => Ok(None),
        commit => Ok(commit?.map(|commit| (log, commit))),
    }
}

/// Returns the catalog of the tables that the source has now, for `check`.
///
/// # Errors
/// The store fails.
pub(super) async fn check_catalog(context: &ConnectorContext, sink: &Definition) -> Result<String, Failure> {
    let mut streams = Vec::new();
    if let (Some((log, commit)), Some(source)) = (newest(context, sink).await?, &sink.mirrored) {
        for table in commit.tables.iter().filter(|table| !table.is_dropped && source.writes(&table.stream)) {
            let Some(link) = Link::get(&*context.meta, table.stream_id, log).await? else { continue };
            streams.extend(link.latest().map(|schema| messages::configured(table::name(&link), schema)));
        }
    }
    peers::catalog(context, streams).await
}

/// Mirrors the source until the run is stopped.
///
/// # Errors
/// The destination or the store fails, or the source is gone.
pub(super) async fn run(run: &Run, sources: &SourceSchemas) -> Result<End, Failure> {
    let fencing = run.take_over().await?;
    let Some(first) = run.stop.run_until_cancelled(first_commit(run, sources)).await else {
        return Ok(End::Stopped);
    };
    let (log, commit) = first?;
    let saver = Saver::default();
    let stall_timer = StallTimer::default();
    // The tables follow in the input, once the destination has reported its position.
    let catalog = with_options(ConfiguredCatalog { streams: Vec::new() }.file(), &run.settings);
    let mut process = start(run, &run.folder, &run.config, &catalog).await?;
    let group = process.group.clone();
    let mut mirror = Mirror::new(run, sources, fencing, &mut process, (&saver, &stall_timer));
    let exchange = async {
        let feed_end = match mirror.follow(log, commit).await {
            Ok(()) => Some(Ok(FeedEnd::Stopped)),
            Err(Halt::Ended) => None,
            Err(Halt::Failed(failure)) => return Err(failure),
        };
        Ok((feed_end, mirror.drain().await?))
    };
    let overdue = async {
        run.stop.cancelled().await;
        sleep(run.program.end_within).await;
    };
    let exchanged = tokio::select! {
        exchanged = exchange => exchanged,
        failure = saver.keep(run) => Err(failure),
        () = run.claim.lost().cancelled() => Err(Failure::lost()),
        () = overdue => Err(Failure::passing("the destination did not exit in time")),
        () = stall_timer.stalled(run.program.stall) => Err(StallTimer::failure()),
    };
    drop(mirror);
    let judged = Outcome::conclude(run, &run.stop, &group, exchanged, 0).await;
    saver.save(run).await?;
    judged.map(|_| End::Stopped)
}

async fn first_commit(run: &Run, sources: &SourceSchemas) -> Result<(ShardId, Commit), Failure> {
    let context = &sources.context;
    let source = sources.definition.source().unwrap_or_default();
    let mut polls = 0_u32;
    loop {
        if let Some(found) = newest(context, &sources.definition).await? {
            run.progress.resolve("source");
            return Ok(found);
        }
        if context.catalog.read().definition(source).is_none() {
            return Err(following::source_is_gone(source));
        }
        if polls == 0 {
            let text = format!(
                "source {source} has not committed anything yet; it must reach its database from a node of release 0.8 or later"
            );
            run.progress.warn("source", &text);
        }
        polls = polls.saturating_add(1);
        sleep(POLL.delay_after(polls)).await;
    }
}
