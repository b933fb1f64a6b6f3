//! The log on JetStream.
//!
//! Decision 0024 (`docs/decisions/`) says why it is as it is. In short: a few streams, the lanes, hold all shards; a message is
//! a frame of batches; it is stored only if the shard's last message is the one its sender knew; every node follows the headers
//! of everything.
//!
//! | file | what |
//! | --- | --- |
//! | `engine` | the state that all parts share |
//! | `lsn` | LSNs |
//! | `frame_header` | what stands in the header of a message |
//! | `api`, `responses` | requests to JetStream, and what the answers mean |
//! | `reads`, `recent` | reading, over a connection of its own; how much there is to read |
//! | `lag_index`, `lag_backfill` | how many records are behind a place, from what came by; the same of earlier times |
//! | `quota` | what the account may still store |
//! | `lane`, `barrier` | the streams; everything acknowledged before |
//! | `replica_status`, `replicas`, `placement` | which servers have a lane and which copies are missing; where a lane with one copy goes |
//! | `fences`, `fencing` | epochs that producers have taken before they append; taking one |
//! | `demux`, `follower` | what comes by, and for whom |
//! | `directory` | which shards there are |
//! | `shard_state`, `shard` | what a node knows of a shard |
//! | `append_queue`, `precondition`, `writer` | batches in line; what a frame expects before it; appending |
//! | `stamps`, `snapshots` | producers' stamps, and writing them down |
//! | `chunk`, `cache`, `reader` | reading |
//! | `retention` | trims, retention, deletion |
//! | `sequence_repair` | going on above what the servers have lost |
//! | `lane_recovery` | lanes whose servers are away when a node starts |

pub(super) mod api;
mod append_queue;
mod barrier;
mod cache;
mod chunk;
mod demux;
pub(super) mod directory;
mod engine;
mod fences;
mod fencing;
mod follower;
pub(super) mod frame_header;
mod lag_backfill;
mod lag_index;
pub(super) mod lane;
mod lane_recovery;
pub(super) mod lsn;
mod placement;
mod precondition;
mod quota;
mod reader;
mod reads;
mod recent;
pub(super) mod replica_status;
mod replicas;
pub(super) mod responses;
mod retention;
mod sequence_repair;
mod settings;
mod shard;
mod shard_state;
pub(super) mod snapshots;
mod stamps;
#[cfg(test)]
mod tests;
mod writer;

pub use api::LogConnections;
pub use settings::LogSettings;

use api::JetStreamApi;
use async_trait::async_trait;
use cache::Cache;
use directory::{Directory, Lanes};
use engine::Engine;
use hstream_store::room_notice::RoomNotice;
use hstream_store::{
    Appended, Lag, LogFigures, LogStore, Lsn, MetaStore, MissingCopies, NewBatch, ReadChunk, ReadLimits,
    Result, ShardId, ShardSpec, StoreError, TailWatch, background,
};
use parking_lot::Mutex;
use shard::Shard;
use snapshots::Snapshots;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio_util::sync::{CancellationToken, DropGuard};

/// The records of every shard, on JetStream. What runs in the background ends when it is dropped.
pub struct JetStreamLog {
    engine: Arc<Engine>,
    _end: DropGuard,
}

impl fmt::Debug for JetStreamLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JetStreamLog").field("settings", &self.engine.settings).finish_non_exhaustive()
    }
}

impl JetStreamLog {
    /// Opens the log of a namespace, or founds it. On return the tails of all shards are what they were or more; those whose servers
    /// are away answer [`StoreError::Unreachable`] until they are back.
    ///
    /// # Errors
    /// [`StoreError::Unreachable`] if JetStream does not answer in time; what it refuses; what the metadata report.
    pub async fn open(
        connections: LogConnections,
        meta: Arc<dyn MetaStore>,
        settings: LogSettings,
    ) -> Result<Self> {
        let settings = settings.checked();
        let jetstream = JetStreamApi::new(connections, &settings);
        let looks = retention::refresh_quota(&jetstream).await;
        let count = Lanes::count(&*meta, settings.lanes).await?;
        let end = CancellationToken::new();
        let guard = end.clone().drop_guard();
        let snapshots = Snapshots::new(&settings.namespace, settings.replicas);
        jetstream.ensure_stream(&snapshots.config()).await?;
        let lanes = Lanes::new(settings.namespace.clone(), count, jetstream.clone(), end.clone());
        let directory = Directory::open(meta, lanes).await?;
        let engine = Arc::new(Engine {
            cache: Cache::new(settings.cache_bytes),
            room: Arc::new(Semaphore::new(settings.queue_bytes)),
            closed: AtomicBool::new(false),
            backfill_permits: Arc::new(Semaphore::new(lag_backfill::MAX_CONCURRENT_BACKFILLS)),
            warned_replicas: Mutex::default(),
            notice: RoomNotice::default(),
            jetstream,
            directory,
            snapshots,
            end: end.clone(),
            settings,
        });
        engine.recover_lanes().await?;
        // Stamps outlive the frames that they were in.
        engine.outgrow(&engine.covered().await?).await?;
        let interval = engine.settings.retention_interval;
        background::spawn(retention::watch_account(engine.jetstream.clone(), looks, end.clone()));
        let looks = engine.settings.copies_interval;
        background::spawn(replicas::watch(Arc::downgrade(&engine), looks, end.clone()));
        background::spawn(retention::run_maintenance(Arc::downgrade(&engine), interval, end));
        Ok(JetStreamLog { engine, _end: guard })
    }

    /// Waits for what is on its way and ends. Later calls answer [`StoreError::Closed`]; closing twice is fine.
    pub async fn close(&self) {
        let engine = &self.engine;
        if engine.closed.swap(true, Ordering::AcqRel) {
            return;
        }
        let shards = engine.directory.all();
        let drained = async {
            for shard in &shards {
                while !shard.state().writer.as_ref().is_none_or(|writer| writer.is_idle()) {
                    let _ = tokio::time::timeout(Duration::from_millis(20), shard.news.notified()).await;
                }
            }
            engine.snapshot_idle_shards(Duration::ZERO).await;
        };
        if tokio::time::timeout(engine.settings.timeout, drained).await.is_err() {
            tracing::warn!("the log was closed before everything was stored");
        }
        engine.end.cancel();
        shards.iter().for_each(|shard| shard.close());
    }

    fn shard(&self, id: ShardId) -> Result<Arc<Shard>> {
        self.engine.open()?;
        self.engine.directory.find(id).ok_or(StoreError::ShardNotFound(id))
    }

    /// One of which it is known what is in it.
    fn available_shard(&self, id: ShardId) -> Result<Arc<Shard>> {
        let shard = self.shard(id)?;
        shard.lane.check_available()?;
        Ok(shard)
    }
}

#[async_trait]
impl LogStore for JetStreamLog {
    async fn create_shards(&self, shards: &[ShardSpec]) -> Result<()> {
        self.engine.open()?;
        let capped =
            |spec: &ShardSpec| ShardSpec { replicas: self.engine.replicas(spec.replicas), ..spec.clone() };
        self.engine.create(shards.iter().map(capped).collect()).await
    }

    async fn delete_shards(&self, shards: &[ShardId]) -> Result<()> {
        self.engine.open()?;
        self.engine.delete(shards).await
    }

    fn shards(&self) -> Vec<ShardSpec> {
        self.engine.directory.all().iter().map(|shard| shard.spec.clone()).collect()
    }

    fn copies(&self, chosen: Option<u32>) -> u32 {
        self.engine.settings.copies(chosen)
    }

    async fn away(&self, shards: &[ShardSpec]) -> Vec<ShardId> {
        self.engine.away(shards).await
    }

    fn missing_copies(&self) -> Vec<MissingCopies> {
        self.engine.missing_copies()
    }

    async fn append(&self, shard: ShardId, batch: NewBatch) -> Result<Appended> {
        let shard = self.available_shard(shard).map_err(|error| writer::with_outcome(error, false))?;
        self.engine.append(shard, batch).await
    }

    async fn fence(&self, shard: ShardId, producer: u128, epoch: u32) -> Result<()> {
        let shard = self.available_shard(shard)?;
        self.engine.fence(&shard, producer, epoch).await
    }

    async fn read(&self, shard: ShardId, from: Lsn, limits: ReadLimits) -> Result<ReadChunk> {
        let shard = self.available_shard(shard)?;
        self.engine.read(&shard, from, limits).await
    }

    fn tail(&self, shard: ShardId) -> Result<Lsn> {
        Ok(self.available_shard(shard)?.known()?.tail)
    }

    /// Also of a shard whose servers are away: it moves when they are back.
    fn watch_tail(&self, shard: ShardId) -> Result<TailWatch> {
        self.shard(shard)?.watch().map(TailWatch::from)
    }

    /// May be lower than what servers have removed by age; a read from there says so.
    fn trim_point(&self, shard: ShardId) -> Result<Lsn> {
        Ok(self.available_shard(shard)?.known()?.trimmed + 1)
    }

    async fn trim(&self, shard: ShardId, up_to: Lsn) -> Result<()> {
        let shard = self.available_shard(shard)?;
        self.engine.trim(&shard, up_to).await
    }

    async fn find_time(&self, shard: ShardId, time_ms: u64) -> Result<Lsn> {
        let shard = self.available_shard(shard)?;
        self.engine.find_time(&shard, time_ms).await
    }

    fn lag(&self, shard: ShardId, after: Lsn) -> Result<Lag> {
        let shard = self.available_shard(shard)?;
        Ok(self.engine.lag(&shard, after.max(shard.known()?.trimmed)))
    }

    fn figures(&self) -> LogFigures {
        let engine = &*self.engine;
        let queue = engine.settings.queue_bytes;
        LogFigures {
            bytes: engine.jetstream.quota.used(),
            queued_bytes: queue.saturating_sub(engine.room.available_permits()) as u64,
            queue_bytes: queue as u64,
            free_bytes: engine.jetstream.quota.free(engine.settings.replicas),
            is_writable: !engine.is_closed() && engine.jetstream.is_connected(),
            ..LogFigures::default()
        }
    }

    async fn catch_up(&self, shards: &[ShardId]) -> Result<()> {
        self.engine.open()?;
        let shards: Vec<Arc<Shard>> =
            shards.iter().filter_map(|id| self.engine.directory.find(*id)).collect();
        shards.iter().try_for_each(|shard| shard.lane.check_available())?;
        self.engine.catch_up(&shards).await
    }

    async fn outgrow(&self, given_out: &[(ShardId, Lsn)]) -> Result<()> {
        self.engine.open()?;
        self.engine.outgrow(given_out).await
    }
}
