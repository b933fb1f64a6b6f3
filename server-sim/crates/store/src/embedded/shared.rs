//! State that the writer thread, the background tasks and the callers of the log share.

use super::entry::Entry;
use super::options::EmbeddedOptions;
use super::queue::{Queue, fail};
use super::segments::Segments;
use super::shard::Shard;
use super::snapshot;
use crate::disk::Disk;
use crate::{Result, ShardId, StoreError};
use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};
use prometheus_client::metrics::histogram::Histogram;
use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::sync::{Notify, Semaphore};

/// What the writer and the users of the log share.
#[derive(Debug)]
pub struct Shared {
    pub options: EmbeddedOptions,
    pub disk: Arc<dyn Disk>,
    pub shards: RwLock<HashMap<ShardId, Arc<Shard>>>,
    pub segments: Segments,
    pub queue: Queue,
    /// Bytes the queue can still take.
    pub room: Arc<Semaphore>,
    /// Held while shards are created or deleted.
    pub exclusive: Arc<tokio::sync::Mutex<()>>,
    /// True once no file but the active segment may be touched.
    pub closing: AtomicBool,
    /// Held while files are touched.
    pub file_access: Mutex<()>,
    /// Told when there may be something to do for `housekeeping`.
    pub housekeeping: Notify,
    /// Bytes of state that the last segment began with: putting the state of all shards together takes time.
    pub start_len: AtomicU64,
    /// How long the writer's syncs take, in seconds.
    pub syncs: Histogram,
}

impl Shared {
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

    /// The durable state of all shards as a frame body.
    pub fn encode_snapshot(&self) -> Vec<u8> {
        let shards: Vec<_> = self.sorted_shards().iter().map(|shard| shard.snapshot()).collect();
        snapshot::encode_snapshot(shards.iter())
    }

    /// Batches in segments with these numbers, in log order.
    pub fn entries_in(&self, segments: RangeInclusive<u32>) -> Vec<(ShardId, Entry)> {
        let numbers = self.segments.numbers();
        // A segment that is not listed was begun a moment ago and is the last.
        let number = |slot: u32| numbers.get(&slot).copied().unwrap_or(u32::MAX);
        let mut found: Vec<(ShardId, Entry)> = Vec::new();
        for shard in self.sorted_shards() {
            let entries = shard.entries_in(segments.clone(), number);
            found.extend(entries.into_iter().map(|entry| (shard.spec.shard, entry)));
        }
        found.sort_by_key(|(_, entry)| (number(entry.segment), entry.offset));
        found
    }

    /// From now on a batch that cannot be read is a gap, unless it was trimmed or moved meanwhile.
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
        }
    }

    /// Leave to touch files until it is dropped; `None` once the store is closed.
    pub fn open(&self) -> Option<MutexGuard<'_, ()>> {
        let file_access = self.file_access.lock();
        (!self.closing.load(Ordering::Relaxed)).then_some(file_access)
    }

    /// Waits for whoever touches files and lets nobody else.
    pub fn end_housekeeping(&self) {
        self.closing.store(true, Ordering::Relaxed);
        drop(self.file_access.lock());
        self.housekeeping.notify_one();
    }

    /// Removes files nobody wants; the caller has leave to.
    pub fn remove_dead(&self) {
        let wanted = |shard, lsn| {
            let trimmed = self.find(shard).and_then(|shard| shard.trimmed().ok());
            trimmed.is_some_and(|trimmed| trimmed < lsn)
        };
        // Closing does not wait for many files. The next start removes those that are left.
        let goes_on = || !self.closing.load(Ordering::Relaxed);
        if let Err(error) = self.segments.remove_dead(&*self.disk, wanted, goes_on) {
            tracing::warn!(%error, "a dead segment of the log could not be removed; it will be tried again");
        }
    }

    /// Takes no more writes and answers everybody who waits for one; the first reason stays.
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

/// Runs what blocks off the async threads.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|error| StoreError::Io(format!("an operation on the store died: {error}")))
}
