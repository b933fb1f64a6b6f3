//! Creates and removes the commit logs of sources, and allocates their epochs.

use crate::definition::Definition;
use crate::run::{Failure, Run};
use hstream_records::commit_log::{Link, SourceLog};
use hstream_store::{Expect, MetaStore, ShardId, ShardSpec, StoreError, concurrently, now_ms};
use hstream_streams::error::{Class, Result, ServerError};
use hstream_streams::stream::{NewStream, Stream, Streams};
use std::sync::Arc;

/// Name prefix of the hidden streams.
const LOG_PREFIX: &str = ".commits-";
/// Metadata key of the last epoch of any source.
const LAST_EPOCH: &str = "capture/epoch";
/// Maximum attempts to allocate an epoch while other sources do the same.
const MAX_ATTEMPTS: usize = 64;

/// Returns the name of the log of the source with this producer id.
pub(super) fn log_name(producer: u128) -> String {
    format!("{LOG_PREFIX}{producer:032x}")
}

impl Definition {
    /// Returns the name that the commit log of a source has, whenever it has one.
    pub fn commit_log_name(&self) -> String {
        log_name(self.producer())
    }
}

async fn find(streams: &Streams, producer: u128) -> Result<Option<Arc<Stream>>> {
    streams.catch_up().await?;
    Ok(streams.with_prefix(&log_name(producer)).pop())
}

fn only_shard(log: &Stream) -> ShardId {
    log.shards.first().map_or(0, |shard| shard.id)
}

fn unavailable(error: ServerError) -> Failure {
    Failure::passing(format!("the commit log of the source cannot be opened: {error}"))
}

/// Returns the shard of the source's log, if an earlier run has created it.
pub(super) async fn find_log(run: &Run) -> Result<Option<ShardId>, Failure> {
    Ok(find(&run.streams, run.producer).await.map_err(unavailable)?.as_deref().map(only_shard))
}

/// Creates the source's log, and returns its shard.
pub(super) async fn create_log(run: &Run) -> Result<ShardId, Failure> {
    let name = log_name(run.producer);
    let replication_factor = Some(ShardSpec::AS_METADATA);
    let created = run.streams.create(NewStream { name, replication_factor, backlog_secs: 0, shard_count: 1 });
    Ok(only_shard(&*created.await.map_err(unavailable)?))
}

/// Removes the log of a deleted source, if it has one.
pub(crate) async fn remove_log(meta: &dyn MetaStore, streams: &Streams, producer: u128) -> Result<()> {
    match find(streams, producer).await? {
        Some(log) => remove(meta, streams, &log).await,
        None => Ok(()),
    }
}

/// Removes a log and its metadata. The stream goes last, so that another call can finish after a crash.
async fn remove(meta: &dyn MetaStore, streams: &Streams, log: &Stream) -> Result<()> {
    let shard = only_shard(log);
    let suffix = format!("/{shard}");
    let links = meta.list(Link::PREFIX).await?.into_iter().map(|(key, _)| key);
    let links = links.filter(|key| key.ends_with(&suffix)).collect();
    concurrently::delete_all(meta, links).await?;
    for (key, found) in meta.list(SourceLog::PREFIX).await? {
        if serde_json::from_slice(&found.value).is_ok_and(|source: SourceLog| source.log == shard) {
            match meta.delete(&key, Expect::Version(found.version)).await {
                // A new connector has the name.
                Ok(()) | Err(StoreError::Conflict { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
    match streams.delete(&log.name, true, |_| Box::pin(async { Ok(false) })).await {
        Err(error) if error.class() == Some(Class::StreamNotFound) => Ok(()),
        deleted => deleted.map(drop),
    }
}

/// Returns an epoch above `previous` that no other source has, so that a source recognises its records in a shared
/// stream.
///
/// It is at least the Unix time in seconds, and so also exceeds the epochs that a restored backup does not know.
pub(super) async fn allocate_epoch(meta: &dyn MetaStore, previous: u32) -> Result<u32, Failure> {
    for _ in 0..MAX_ATTEMPTS {
        let stored = meta.get(LAST_EPOCH).await?;
        let last = stored.as_ref().and_then(|last| serde_json::from_slice(&last.value).ok()).unwrap_or(0);
        let epoch = previous.max(last).saturating_add(1).max(u32::try_from(now_ms() / 1000).unwrap_or(0));
        let expect = stored.map_or(Expect::Absent, |last| Expect::Version(last.version));
        match meta.put(LAST_EPOCH, epoch.to_string().into(), expect).await {
            Ok(_) => return Ok(epoch),
            Err(StoreError::Conflict { .. }) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(Failure::passing("too many sources start at the same time"))
}
