//! The record log on JetStream.
//!
//! A few streams, the lanes, hold all shards. Each message is a frame of batches, which is stored only if the shard's
//! last message is the one that the sender expected. Every node follows the headers of all messages. Decision 0024 in
//! `docs/decisions/` gives the reasons.
//!
//! | file | job |
//! | --- | --- |
//! | `engine`, `settings` | shared state and settings |
//! | `lsn` | converts LSNs |
//! | `imported` | keeps the LSNs of shards that were imported from an embedded store |
//! | `frame_header` | encodes the header of a message |
//! | `api`, `responses` | send JetStream requests and parse the responses |
//! | `reads`, `recent`, `read_timeout` | fetch messages over their own connection; size and time those fetches |
//! | `totals`, `lag_index`, `lag_lookup`, `lag_count` | compute consumer lag from the running totals of frames |
//! | `quota` | tracks the account's remaining storage |
//! | `lane`, `barrier` | the streams and their read barriers |
//! | `replica_status`, `replicas`, `placement` | monitor replicas; place lanes with one replica |
//! | `scaling`, `replica_change` | add and remove replicas; report the outcome |
//! | `peers` | lists the NATS servers |
//! | `fences`, `fencing` | track and write producer fences |
//! | `atomic_batches` | sends the frames of producers that have a fence |
//! | `demux`, `follower`, `witness` | follow a lane, check it against other replicas, and route its messages to shards |
//! | `directory`, `shard_ranges` | list the shards |
//! | `shard_state`, `shard` | a node's view of a shard |
//! | `append_queue`, `precondition`, `writer` | the append path |
//! | `stamps`, `stamp_chain`, `snapshots` | load and snapshot producer stamps |
//! | `chunk`, `cache`, `reader`, `read_ahead`, `read_ahead_slots`, `prefetch` | the read path |
//! | `retention`, `expiry` | trimming, retention and deletion |
//! | `absence` | asks a majority of the replicas before messages count as absent |
//! | `scrub` | compares the replicas in the background |
//! | `losses` | detects shards that have lost all their messages |
//! | `sequence_repair` | skips sequences that the servers have lost |
//! | `lane_recovery` | recovers lanes at start-up, including offline ones |

mod absence;
pub(super) mod api;
mod append_queue;
mod atomic_batches;
mod barrier;
mod cache;
mod chunk;
mod demux;
pub(super) mod directory;
mod engine;
pub(super) mod expiry;
mod fences;
mod fencing;
mod follower;
pub(super) mod frame_header;
mod frame_keys;
pub(super) mod imported;
mod lag_count;
mod lag_index;
mod lag_lookup;
pub(super) mod lane;
mod lane_recovery;
mod losses;
pub(super) mod lsn;
mod peers;
mod placement;
mod precondition;
mod prefetch;
mod quota;
mod read_ahead;
mod read_ahead_slots;
mod read_timeout;
mod reader;
mod reads;
mod recent;
pub(super) mod replica_change;
pub(super) mod replica_status;
mod replicas;
pub(super) mod responses;
pub(super) mod retention;
mod scaling;
pub(super) mod scrub;
mod sequence_repair;
mod settings;
mod shard;
mod shard_ranges;
mod shard_state;
pub(super) mod snapshots;
mod stamp_chain;
mod stamps;
#[cfg(test)]
mod tests;
pub(super) mod totals;
mod witness;
mod writer;

pub use api::LogConnections;
pub use settings::LogSettings;

use crate::agreement::Replicas;
use api::JetStreamApi;
use async_trait::async_trait;
use cache::Cache;
use directory::{Directory, Lanes};
use engine::Engine;
use hstream_store::condition::{AppendCondition, Priority};
use hstream_store::disk_full_log::DiskFullLog;
use hstream_store::named_producer::NamedPosition;
use hstream_store::scrub::ScrubReport;
use hstream_store::{
    Appended, Lag, LogStats, LogStore, LogThrottle, Lsn, MetaStore, MissingReplicas, NewBatch, ReadChunk,
    ReadLimits, Result, ShardId, ShardSpec, StoreError, TailWatch, background,
};
use imported::Imported;
use parking_lot::Mutex;
use read_ahead_slots::ReadAhead;
use scrub::ScrubRecord;
use shard::Shard;
use snapshots::Snapshots;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio_util::sync::{CancellationToken, DropGuard};

/// The [`LogStore`] on JetStream. Dropping it stops its background tasks.
pub struct JetStreamLog {
    engine: Arc<Engine>,
    /// Every LSN that enters or leaves the engine must be converted with this.
    imported: Imported,
    _end: DropGuard,
}

impl fmt::Debug for JetStreamLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JetStreamLog").field("settings", &self.engine.settings).finish_non_exhaustive()
    }
}

impl JetStreamLog {
    /// Opens the log of a namespace, creating it if necessary.
    ///
    /// On return, every shard's tail includes all earlier appends. Shards on offline servers return
    /// [`StoreError::Unreachable`] until those servers are back.
    ///
    /// # Errors
    /// [`StoreError::Unreachable`] if JetStream does not respond in time, or any other error from JetStream or the
    /// metadata store.
    pub async fn open(
        connections: LogConnections,
        meta: Arc<dyn MetaStore>,
        settings: LogSettings,
    ) -> Result<Self> {
        let settings = settings.checked();
        let jetstream = JetStreamApi::new(connections, &settings);
        let looks = retention::refresh_quota(&jetstream).await;
        let count = Lanes::count(&*meta, settings.lanes).await?;
        let imported = Imported::load(&*meta).await?;
        let end = CancellationToken::new();
        let guard = end.clone().drop_guard();
        let snapshots = Snapshots::new(&settings.namespace, settings.replicas);
        let existing = jetstream.ensure_stream(&snapshots.config()).await?;
        let lanes = Lanes::new(settings.namespace.clone(), count, jetstream.clone(), end.clone());
        let directory = Directory::open(Arc::clone(&meta), lanes, settings.replicas);
        let (directory, scrub) = tokio::try_join!(directory, ScrubRecord::open(meta))?;
        let engine = Arc::new(Engine {
            cache: Cache::new(settings.cache_bytes),
            read_ahead: ReadAhead::new(settings.cache_bytes),
            room: Arc::new(Semaphore::new(settings.queue_bytes)),
            closed: AtomicBool::new(false),
            lookup_permits: Arc::new(Semaphore::new(lag_lookup::MAX_CONCURRENT_LOOKUPS)),
            warned_replicas: Mutex::default(),
            scaling: tokio::sync::Mutex::default(),
            notice: DiskFullLog::default(),
            stamp_warnings: LogThrottle::default(),
            prefetch_permits: Arc::new(Semaphore::new(prefetch::MAX_CONCURRENT_PREFETCHES)),
            snapshot_replicas: Replicas::new(
                jetstream.consumers.clone(),
                snapshots.stream.clone(),
                settings.timeout,
            ),
            scrub,
            jetstream,
            directory,
            snapshots,
            end: end.clone(),
            settings,
        });
        if let Some(status) = existing {
            Box::pin(engine.raise_snapshot_replicas(&status)).await;
        }
        engine.recover_lanes().await?;
        // Snapshots of stamps can outlive their frames.
        engine.outgrow(&engine.covered().await?).await?;
        let interval = engine.settings.retention_interval;
        background::spawn(retention::watch_account(engine.jetstream.clone(), looks, end.clone()));
        let looks = engine.settings.copies_interval;
        background::spawn(replicas::watch(Arc::downgrade(&engine), looks, end.clone()));
        background::spawn(scaling::keep_replicas(Arc::downgrade(&engine), looks, end.clone()));
        background::spawn(scrub::run(Arc::downgrade(&engine), looks, end.clone()));
        background::spawn(scrub::watch_leaders(Arc::downgrade(&engine), looks, end.clone()));
        background::spawn(retention::run_maintenance(Arc::downgrade(&engine), interval, end));
        Ok(JetStreamLog { engine, imported, _end: guard })
    }

    /// Lets the scrub begin early once this flag of the metadata's replicas is set.
    pub(crate) fn scrub_on_suspicion(&self, is_metadata_suspect: Arc<AtomicBool>) {
        let _ = self.engine.scrub.is_metadata_suspect.set(is_metadata_suspect);
    }

    /// Waits for pending appends and closes the log. Later calls return [`StoreError::Closed`]. Closing is idempotent.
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

    /// Returns a shard whose lane has been recovered.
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
        let current =
            |shard: &Arc<Shard>| ShardSpec { retention_secs: shard.retention().secs, ..shard.spec.clone() };
        self.engine.directory.all().iter().map(current).collect()
    }

    async fn set_retention(&self, shards: &[ShardId], secs: u32, revision: u64) -> Result<Option<u32>> {
        self.engine.open()?;
        self.engine.set_retention(shards, secs, revision).await
    }

    fn replicas(&self, shard: ShardId) -> Option<u32> {
        Some(self.engine.directory.find(shard)?.lane.replicas().min(self.engine.settings.replicas))
    }

    fn max_replicas(&self) -> u32 {
        self.engine.settings.replicas
    }

    async fn raise_replicas(&self, shards: &[ShardId], replicas: u32) -> Result<()> {
        self.engine.open()?;
        self.engine.raise_replicas(shards, replicas).await
    }

    async fn lower_replicas(&self, shards: &[ShardId], replicas: u32) -> Result<Vec<ShardId>> {
        self.engine.open()?;
        self.engine.lower_replicas(shards, replicas).await
    }

    fn copies(&self, chosen: Option<u32>) -> u32 {
        self.engine.settings.copies(chosen)
    }

    async fn away(&self, shards: &[ShardSpec]) -> Vec<ShardId> {
        self.engine.away(shards).await
    }

    async fn peers(&self) -> Result<Vec<hstream_store::StorePeer>> {
        self.engine.peers().await
    }

    async fn start_scrub(&self) -> Result<()> {
        self.engine.open()?;
        self.engine.start_scrub().await
    }

    async fn scrub_report(&self) -> Result<ScrubReport> {
        self.engine.open()?;
        self.engine.scrub_report().await
    }

    fn missing_copies(&self) -> Vec<MissingReplicas> {
        self.engine.missing_copies()
    }

    async fn append(&self, shard: ShardId, batch: NewBatch) -> Result<Appended> {
        let shard = self.available_shard(shard).map_err(|error| writer::with_outcome(error, false))?;
        self.engine.append(shard, batch).await
    }

    async fn append_if(
        &self,
        shard: ShardId,
        batch: NewBatch,
        condition: AppendCondition,
    ) -> Result<Appended> {
        let condition = condition.translated(|lsn| self.imported.of(shard).stored_up_to(lsn));
        let shard = self.available_shard(shard).map_err(|error| writer::with_outcome(error, false))?;
        self.engine.append_if(shard, batch, condition).await
    }

    fn room(&self, shard: ShardId, priority: Priority) -> Option<u64> {
        let copies = self.replicas(shard).unwrap_or(self.engine.settings.replicas);
        self.engine.jetstream.quota.room_for(copies, priority)
    }

    fn keyless_through(&self, shard: ShardId, after: Lsn) -> Result<Lsn> {
        let map = self.imported.of(shard);
        let shard = self.available_shard(shard)?;
        let state = shard.live()?;
        let stored = state.recent_keys.keyless_through(map.stored_up_to(after), state.known.tail);
        Ok(map.public_up_to(stored).max(after))
    }

    async fn fence(&self, shard: ShardId, producer: u128, epoch: u32) -> Result<()> {
        let shard = self.available_shard(shard)?;
        self.engine.fence(&shard, producer, epoch).await
    }

    async fn named_positions(&self, shard: ShardId) -> Result<Vec<NamedPosition>> {
        let shard = self.available_shard(shard)?;
        self.engine.named_positions(&shard).await
    }

    fn stamps_lost_ms(&self, shard: ShardId) -> Option<u64> {
        self.engine.directory.stamps_lost_ms(shard)
    }

    async fn read(&self, shard: ShardId, from: Lsn, limits: ReadLimits) -> Result<ReadChunk> {
        let map = self.imported.of(shard);
        let shard = self.available_shard(shard)?;
        let chunk = self.engine.read(&shard, map.stored_from(from), limits).await?;
        // A read of one batch is a look-up, such as a redelivery.
        if limits.max_batches > 1 {
            self.engine.fetch_ahead(&shard, &chunk);
        }
        Ok(map.public_chunk(from, chunk))
    }

    fn prefetch(&self, reads: &mut dyn Iterator<Item = (ShardId, Lsn)>, limits: ReadLimits) {
        let stored =
            |(id, from)| Some((self.available_shard(id).ok()?, self.imported.of(id).stored_from(from)));
        self.engine.prefetch(reads.filter_map(stored), limits);
    }

    fn tail(&self, shard: ShardId) -> Result<Lsn> {
        Ok(self.imported.of(shard).public_up_to(self.available_shard(shard)?.known()?.tail))
    }

    /// Also works while the shard's servers are offline. The tail advances when they are back.
    fn watch_tail(&self, shard: ShardId) -> Result<TailWatch> {
        let map = self.imported.of(shard);
        let watch = TailWatch::from(self.shard(shard)?.watch()?);
        Ok(if map.is_imported() { watch.translated(move |tail| map.public_up_to(tail)) } else { watch })
    }

    /// May be lower than the range that the servers have expired. A read from there reports the gap.
    fn trim_point(&self, shard: ShardId) -> Result<Lsn> {
        let map = self.imported.of(shard);
        let shard = self.available_shard(shard)?;
        let trimmed = map.public_up_to(shard.known()?.trimmed);
        // Readers that start here must meet the loss.
        Ok(1 + if self.engine.has_loss(&shard) { lsn::EMPTY_TAIL } else { trimmed })
    }

    async fn trim(&self, shard: ShardId, up_to: Lsn) -> Result<()> {
        let map = self.imported.of(shard);
        let shard = self.available_shard(shard)?;
        self.engine.trim(&shard, map.stored_up_to(up_to)).await
    }

    async fn find_time(&self, shard: ShardId, time_ms: u64) -> Result<Lsn> {
        let map = self.imported.of(shard);
        let shard = self.available_shard(shard)?;
        Ok(map.public_from(self.engine.find_time(&shard, time_ms).await?))
    }

    async fn find_expired(&self, shard: ShardId, secs: u32) -> Result<Option<Lsn>> {
        let map = self.imported.of(shard);
        let shard = self.available_shard(shard)?;
        Ok(self.engine.find_expired(&shard, secs).await?.map(|up_to| map.public_up_to(up_to)))
    }

    fn lag(&self, shard: ShardId, after: Lsn) -> Result<Lag> {
        let map = self.imported.of(shard);
        let shard = self.available_shard(shard)?;
        self.engine.lag(&shard, map.stored_up_to(after))
    }

    async fn measure(&self, shard: ShardId, after: Lsn) -> Result<hstream_store::Measured> {
        let map = self.imported.of(shard);
        let shard = self.available_shard(shard)?;
        self.engine.measure(&shard, map.stored_up_to(after)).await
    }

    async fn record_offset(&self, shard: ShardId, after: Lsn) -> Result<Option<i64>> {
        let map = self.imported.of(shard);
        let shard = self.available_shard(shard)?;
        self.engine.record_offset(&shard, map.stored_up_to(after)).await
    }

    fn figures(&self) -> LogStats {
        let engine = &*self.engine;
        let queue = engine.settings.queue_bytes;
        LogStats {
            bytes: engine.jetstream.quota.used(),
            queued_bytes: queue.saturating_sub(engine.room.available_permits()) as u64,
            queue_bytes: queue as u64,
            free_bytes: engine.jetstream.quota.free_for_appends(engine.settings.replicas),
            is_writable: !engine.is_closed() && engine.jetstream.is_connected(),
            ..LogStats::default()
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
        let stored = |&(shard, lsn): &(ShardId, Lsn)| (shard, self.imported.of(shard).stored_up_to(lsn));
        self.engine.outgrow(&given_out.iter().map(stored).collect::<Vec<_>>()).await
    }
}
