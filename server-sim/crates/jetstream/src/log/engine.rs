//! The state that all parts of the log share. Other modules add their methods to [`Engine`].

use super::api::JetStreamApi;
use super::cache::Cache;
use super::directory::Directory;
use super::lane::Lane;
use super::read_ahead_slots::ReadAhead;
use super::scrub::ScrubRecord;
use super::settings::LogSettings;
use super::shard::Shard;
use super::snapshots::Snapshots;
use crate::agreement::Replicas;
use futures::{StreamExt as _, TryStreamExt as _};
use hstream_store::disk_full_log::DiskFullLog;
use hstream_store::{LogThrottle, RECLAIM_TIMEOUT, Result, ShardId, ShardSpec, StoreError, background};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

/// Memory overhead of a queued batch.
const QUEUE_ENTRY_OVERHEAD: usize = 128;
/// Maximum number of concurrent requests per call.
pub(super) const MAX_CONCURRENT_REQUESTS: usize = 64;

/// The shared state of the log.
#[derive(Debug)]
pub(super) struct Engine {
    pub(super) settings: LogSettings,
    pub(super) jetstream: JetStreamApi,
    pub(super) directory: Directory,
    pub(super) snapshots: Snapshots,
    pub(super) snapshot_replicas: Replicas,
    pub(super) scrub: ScrubRecord,
    pub(super) cache: Cache,
    pub(super) read_ahead: ReadAhead,
    /// Free bytes of the append queue.
    pub(super) room: Arc<Semaphore>,
    pub(super) closed: AtomicBool,
    pub(super) end: CancellationToken,
    /// Limits concurrent lookups of positions for their lag.
    pub(super) lookup_permits: Arc<Semaphore>,
    /// The requested replica counts that have already caused a warning.
    pub(super) warned_replicas: Mutex<HashSet<u32>>,
    /// Held from a space check until the replica counts are changed.
    pub(super) scaling: tokio::sync::Mutex<()>,
    pub(super) notice: DiskFullLog,
    pub(super) stamp_warnings: LogThrottle,
    /// Limits the prefetches in flight.
    pub(super) prefetch_permits: Arc<Semaphore>,
}

impl Engine {
    pub(super) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    pub(super) fn open(&self) -> Result<()> {
        if self.is_closed() { Err(StoreError::Closed) } else { Ok(()) }
    }

    /// Waits for capacity in the append queue.
    pub(super) async fn room(&self, bytes: usize) -> Result<OwnedSemaphorePermit> {
        // A batch larger than the queue takes its whole capacity.
        let wanted = bytes.saturating_add(QUEUE_ENTRY_OVERHEAD).min(self.settings.queue_bytes);
        let wanted = u32::try_from(wanted).unwrap_or(u32::MAX);
        Arc::clone(&self.room).acquire_many_owned(wanted).await.map_err(|_| StoreError::Closed)
    }

    /// Waits until all earlier appends to the lanes of these shards have been observed.
    pub(super) async fn catch_up<'a>(&self, shards: impl IntoIterator<Item = &'a Arc<Shard>>) -> Result<()> {
        let lanes: BTreeMap<_, _> = shards.into_iter().map(|shard| (shard.lane.id, &shard.lane)).collect();
        futures::future::try_join_all(lanes.into_values().map(|lane| lane.catch_up())).await.map(|_| ())
    }

    /// Clamps a requested replica count to the store's maximum.
    pub(super) fn replicas(&self, wanted: u32) -> u32 {
        let max_replicas = self.settings.replicas.max(1);
        if wanted != max_replicas && wanted != ShardSpec::AS_METADATA {
            let mut warned = self.warned_replicas.lock();
            // Bound the set, because a client can request any number.
            if warned.len() < 16 && warned.insert(wanted) {
                if wanted > max_replicas {
                    tracing::warn!(
                        "streams ask for {wanted} replicas; this store keeps {max_replicas}, the number that its servers are configured for"
                    );
                } else if wanted <= 1 {
                    tracing::warn!(
                        "streams ask for one replica: their records are lost if one NATS server loses its disk, and are \
                         unavailable while that server is down; this store keeps up to {max_replicas} (replication factor)"
                    );
                }
            }
        }
        wanted.clamp(1, max_replicas)
    }

    pub(super) async fn create(&self, specs: Vec<ShardSpec>) -> Result<()> {
        let mut ids = HashSet::new();
        for spec in &specs {
            if !ids.insert(spec.shard) || self.directory.find(spec.shard).is_some() {
                return Err(StoreError::ShardExists(spec.shard));
            }
        }
        let begun: Vec<(ShardId, Arc<Lane>)> =
            specs.iter().map(|spec| (spec.shard, self.directory.lanes.of(spec))).collect();
        let lanes: BTreeMap<_, _> = begun.iter().map(|(_, lane)| (lane.id, lane)).collect();
        futures::future::try_join_all(lanes.into_values().map(|lane| lane.make(self.settings.replicas)))
            .await?;
        let begun =
            futures::stream::iter(begun).map(|(shard, lane)| async move { self.begin(&lane, shard).await });
        begun.buffer_unordered(MAX_CONCURRENT_REQUESTS).try_collect::<()>().await?;
        self.directory.add(&specs).await
    }

    pub(super) async fn delete(self: &Arc<Self>, ids: &[ShardId]) -> Result<()> {
        let gone = self.directory.remove(ids).await?;
        gone.iter().for_each(|shard| shard.delete());
        let engine = Arc::clone(self);
        self.reclaim_space(async move {
            let purged = futures::stream::iter(gone).map(|shard| {
                let engine = &engine;
                async move {
                    if let Err(error) = engine.purge(&shard.lane, shard.spec.shard).await {
                        let shard = shard.spec.shard;
                        tracing::warn!(shard, %error, "cannot purge a deleted shard; it uses storage until the next start");
                    }
                }
            });
            purged.buffer_unordered(MAX_CONCURRENT_REQUESTS).collect::<()>().await;
        })
        .await;
        Ok(())
    }

    /// Runs work that frees storage, and waits for it for a limited time.
    pub(super) async fn reclaim_space(&self, work: impl Future<Output = ()> + Send + 'static) {
        let end = self.end.clone();
        let work = background::spawn(async move { end.run_until_cancelled(work).await });
        // The work continues after the timeout.
        let _ = tokio::time::timeout(RECLAIM_TIMEOUT, work).await;
    }
}
