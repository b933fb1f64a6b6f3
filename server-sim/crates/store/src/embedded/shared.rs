//! State that the writer thread, the background tasks and the callers of the log share.

use super::entry::Entry;
use super::meta::RedbMeta;
use super::options::EmbeddedOptions;
use super::queue::{Queue, fail};
use super::retention_clock::RetentionClock;
use super::scrub::Scrub;
use super::segments::Segments;
use super::shard::Shard;
use super::snapshot;
use crate::disk::Disk;
use crate::{Result, ShardId, StoreError};
use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};
use prometheus_client::metrics::histogram::Histogram;
use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Instant;
use tokio::sync::{Notify, Semaphore};

/// The shared state of a log.
#[derive(Debug)]
pub struct Shared {
    pub options: EmbeddedOptions,
    pub disk: Arc<dyn Disk>,
    /// Stores the log's records about its files.
    pub meta: Weak<RedbMeta>,
    pub scrub: Scrub,
    pub shards: RwLock<HashMap<ShardId, Arc<Shard>>>,
    pub segments: Segments,
    pub queue: Queue,
    /// Free capacity of the queue, in bytes.
    pub room: Arc<Semaphore>,
    /// Held while shards are created or deleted.
    pub exclusive: Arc<tokio::sync::Mutex<()>>,
    /// True once the store is closing. Only the active segment may be accessed after that.
    pub closing: AtomicBool,
    /// Held while background work accesses files.
    pub file_access: Mutex<()>,
    /// Held while the writer applies durable frames to the shards.
    pub applying: Mutex<()>,
    /// Number of exports that need the segment files. It increases only under `file_access`.
    pub pins: AtomicUsize,
    /// Wakes the housekeeping task.
    pub housekeeping: Notify,
    /// Wakes the task that enforces retention.
    pub retention_changed: Arc<Notify>,
    pub retention_clock: Mutex<RetentionClock>,
    /// Size of the active segment's initial snapshots. Cached because building a snapshot is expensive.
    pub start_len: AtomicU64,
    /// Size of the output of the running compaction.
    pub copied_bytes: AtomicU64,
    /// The last reading of the free space, and its time.
    pub last_free: Mutex<Option<(u64, Instant)>>,
    /// How long the writer's syncs take, in seconds.
    pub syncs: Histogram,
}

impl Shared {
    /// Returns the time by which batches expire, in Unix milliseconds.
    pub fn retention_time_ms(&self) -> u64 {
        self.retention_clock.lock().time_ms((self.options.clock)())
    }

    pub fn shards(&self) -> RwLockReadGuard<'_, HashMap<ShardId, Arc<Shard>>> {
        self.shards.read()
    }

    pub fn shards_mut(&self) -> RwLockWriteGuard<'_, HashMap<ShardId, Arc<Shard>>> {
        self.shards.write()
    }

    pub fn find(&self, id: ShardId) -> Option<Arc<Shard>> {
        self.shards().get(&id).cloned()
    }

    pub fn sorted_shards(&self) -> Vec<Arc<Shard>> {
        let mut shards: Vec<Arc<Shard>> = self.shards().values().cloned().collect();
        shards.sort_by_key(|shard| shard.spec.shard);
        shards
    }

    /// Encodes a snapshot of all shards as a frame body.
    pub fn encode_snapshot(&self) -> Vec<u8> {
        let shards: Vec<_> = self.sorted_shards().iter().map(|shard| shard.snapshot()).collect();
        snapshot::encode_snapshot(shards.iter())
    }

    /// Batches in segments with these numbers, in log order.
    pub fn entries_in(&self, segments: RangeInclusive<u32>) -> Vec<(ShardId, Entry)> {
        let numbers = self.segments.numbers();
        // An unlisted segment was just created, so it is the last one.
        let number = |slot: u32| numbers.get(&slot).copied().unwrap_or(u32::MAX);
        let mut found: Vec<(ShardId, Entry)> = Vec::new();
        for shard in self.sorted_shards() {
            let entries = shard.entries_in(segments.clone(), number);
            found.extend(entries.into_iter().map(|entry| (shard.spec.shard, entry)));
        }
        found.sort_by_key(|(_, entry)| (number(entry.segment), entry.offset));
        found
    }

    /// Turns an unreadable batch into a gap, unless it was trimmed or moved in the meantime.
    pub fn lose(&self, shard: &Shard, entry: &Entry, why: &str) {
        if shard.lose(entry) {
            let segment = self.segments.numbers().get(&entry.segment).copied();
            tracing::error!(
                shard = shard.spec.shard,
                lsn = entry.lsn,
                segment,
                offset = entry.offset,
                "a stored batch is lost: {why}"
            );
            self.segments.lose(shard.spec.shard, entry);
            self.scrub.wake();
        }
    }

    /// Takes the lock for file access. Returns `None` once the store is closed.
    pub fn open(&self) -> Option<MutexGuard<'_, ()>> {
        let file_access = self.file_access.lock();
        (!self.closing.load(Ordering::Relaxed)).then_some(file_access)
    }

    /// Runs blocking work under the lock for file access. Returns `None` once the store is closed.
    pub async fn work<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Shared) -> T + Send + 'static,
    ) -> Option<T> {
        let shared = Arc::clone(self);
        blocking(move || shared.open().map(|_open| work(&shared))).await.ok().flatten()
    }

    /// Waits for the current file access to finish, and prevents further ones.
    pub fn end_housekeeping(&self) {
        self.closing.store(true, Ordering::Relaxed);
        drop(self.file_access.lock());
        self.housekeeping.notify_one();
        self.scrub.wake();
    }

    /// Whether an export forbids removing and compacting segments.
    pub fn is_pinned(&self) -> bool {
        self.pins.load(Ordering::Acquire) > 0
    }

    /// Removes dead segments. The caller must hold the lock from [`Shared::open`].
    pub fn remove_dead(&self) {
        if self.is_pinned() {
            return;
        }
        let wanted = |shard, lsn| {
            let trimmed = self.find(shard).and_then(|shard| shard.trimmed().ok());
            trimmed.is_some_and(|trimmed| trimmed < lsn)
        };
        // Stop early when the store closes. The next start removes the remaining files.
        let goes_on = || !self.closing.load(Ordering::Relaxed);
        if let Err(error) = self.segments.remove_dead(&*self.disk, wanted, goes_on) {
            tracing::warn!(%error, "cannot remove an unused segment; retrying later");
        }
    }

    /// Rejects further writes and fails all pending ones. The first error is kept.
    pub fn stop(&self, error: StoreError) {
        fail(self.queue.stop(error), self.stop_reason());
        self.room.close();
        let reason = self.stop_reason();
        for shard in self.sorted_shards() {
            shard.fail_pending(&reason);
        }
    }

    pub fn stop_reason(&self) -> StoreError {
        let died = || StoreError::Poisoned("the writer of the log died".into());
        self.queue.stopped().unwrap_or_else(died)
    }
}

/// Runs `work` on the blocking thread pool.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|error| StoreError::Io(format!("a store operation panicked or was cancelled: {error}")))
}
