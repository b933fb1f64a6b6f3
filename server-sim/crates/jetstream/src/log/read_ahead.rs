//! Fetches frames into the cache before a sequential reader needs them, so that NATS and the node work concurrently.
//!
//! A failed read-ahead is not reported. The reader then fetches the frames itself and handles errors and gaps.

use super::cache::CacheKey;
use super::engine::Engine;
use super::lsn;
use super::reader::{MAX_BYTES, MAX_FRAMES};
use super::shard::Shard;
use hstream_store::{Lsn, ReadChunk, ReadLimits, background};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

/// A read of at least this many bytes counts as part of a sequential scan.
const MIN_SEQUENTIAL_BYTES: usize = 128 << 10;
/// Cache capacity per shard with read-ahead. More shards would evict each other's unread frames.
const CACHE_BYTES_PER_SHARD: usize = 4 * MAX_BYTES;
/// A shard without a fetch for this long can lose its slot to another shard.
const SLOT_IDLE_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum wait of a reader for a fetch in flight. The request may have gone to a failed peer.
const MAX_WAIT: Duration = Duration::from_secs(1);

/// The shards that have read-ahead.
#[derive(Debug)]
pub struct ReadAhead {
    max_shards: usize,
    slots: Mutex<HashMap<CacheKey, Slot>>,
}

/// The latest fetch of a shard.
#[derive(Debug)]
struct Slot {
    from: Lsn,
    started: Instant,
    /// Cancelled when the fetch ends.
    done: CancellationToken,
}

impl ReadAhead {
    /// Creates the slots for a cache of `cache_bytes`.
    pub fn new(cache_bytes: usize) -> Self {
        ReadAhead { max_shards: cache_bytes / CACHE_BYTES_PER_SHARD, slots: Mutex::default() }
    }

    /// Registers a fetch, which lasts until the guard is dropped. Returns `None` if the shard has a fetch in flight or
    /// no slot is free.
    fn begin(&self, shard: CacheKey, from: Lsn) -> Option<DropGuard> {
        let mut slots = self.slots.lock();
        slots.retain(|_, slot| !slot.done.is_cancelled() || slot.started.elapsed() < SLOT_IDLE_TIMEOUT);
        let is_free =
            slots.get(&shard).map_or(slots.len() < self.max_shards, |slot| slot.done.is_cancelled());
        is_free.then(|| {
            let done = CancellationToken::new();
            slots.insert(shard, Slot { from, started: Instant::now(), done: done.clone() });
            done.drop_guard()
        })
    }

    /// Waits for the shard's latest fetch if it starts at `from`. Returns whether there is such a fetch.
    pub async fn wait(&self, shard: CacheKey, from: Lsn) -> bool {
        let done =
            self.slots.lock().get(&shard).filter(|slot| slot.from == from).map(|slot| slot.done.clone());
        let Some(done) = done else { return false };
        let _ = timeout(MAX_WAIT, done.cancelled()).await;
        true
    }
}

impl Engine {
    /// Starts to fetch the frames after `chunk`, unless the cache already holds enough of them.
    pub fn fetch_ahead(self: &Arc<Self>, shard: &Arc<Shard>, chunk: &ReadChunk) {
        if chunk.batches.iter().map(|batch| batch.bytes.len()).sum::<usize>() < MIN_SEQUENTIAL_BYTES {
            return;
        }
        let Some(from) = self.first_uncached(shard, chunk.next) else { return };
        let Some(guard) = self.read_ahead.begin(shard.cache_key, from) else { return };
        // Most of the read budget stays free for readers that are waiting.
        let limits = ReadLimits { max_batches: MAX_FRAMES, max_bytes: self.settings.read_bytes / 8 };
        let (engine, shard) = (Arc::clone(self), Arc::clone(shard));
        background::spawn(async move {
            let _guard = guard;
            if let Some(Err(error)) = engine.end.run_until_cancelled(engine.load(&shard, from, limits)).await
            {
                tracing::debug!(shard = shard.spec.shard, %error, "cannot read ahead");
            }
        });
    }

    /// Returns the first position from `from` on that is not cached, unless it is beyond the tail or far ahead.
    fn first_uncached(&self, shard: &Shard, mut from: Lsn) -> Option<Lsn> {
        let tail = shard.known().ok()?.tail;
        let mut bytes = 0;
        for _ in 0..MAX_FRAMES {
            if from > tail || bytes > 2 * MAX_BYTES {
                break;
            }
            let cached = self.cache.next(shard.cache_key, lsn::seq(from));
            let Some(frame) = cached.filter(|frame| frame.follows(from)) else { return Some(from) };
            bytes += frame.body_len();
            from = lsn::lsn(frame.seq + 1, 0);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn fetches_are_limited_per_shard_and_by_the_size_of_the_cache() {
        let ahead = ReadAhead::new(2 * CACHE_BYTES_PER_SHARD);
        let (first, _second) = (ahead.begin(1, 10).unwrap(), ahead.begin(2, 10).unwrap());
        assert!(ahead.begin(1, 20).is_none(), "the shard has a fetch in flight");
        drop(first);
        assert!(ahead.begin(3, 10).is_none(), "the first shard keeps its slot between fetches");
        assert!(!ahead.wait(2, 11).await);
        assert!(ahead.wait(2, 10).await, "the wait ends although the fetch does not");
        assert!(ahead.begin(3, 10).is_some(), "the first shard is idle");
        assert!(ahead.begin(4, 10).is_none());
    }
}
