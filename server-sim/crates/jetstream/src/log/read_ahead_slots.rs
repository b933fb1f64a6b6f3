//! Limits read-ahead to a few shards, with one fetch in flight for each.

use super::cache::CacheKey;
use hstream_store::Lsn;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::{Instant, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Cache capacity per shard with read-ahead, which holds four fetches. More shards would evict each other's unread
/// frames.
const CACHE_BYTES_PER_SHARD: usize = 16 << 20;
/// A shard without a fetch for this long can lose its slot to another shard.
const SLOT_IDLE_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum wait of a reader for a fetch in flight. The request may have gone to a failed peer.
pub const MAX_WAIT: Duration = Duration::from_secs(1);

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
    pub fn begin(&self, shard: CacheKey, from: Lsn) -> Option<DropGuard> {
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
