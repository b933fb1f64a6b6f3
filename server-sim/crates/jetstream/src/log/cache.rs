//! A cache of recently appended or read frames, which serves tailing readers from memory.

use super::chunk::LoadedFrame;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};

/// Memory overhead of one entry.
const ENTRY_OVERHEAD: usize = 256;

/// Identifies a shard in the cache. A shard that is deleted and created again with the same id gets another key.
pub type CacheKey = u64;

/// Returns an unused key.
pub fn new_key() -> CacheKey {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// A size-bounded FIFO cache of frames.
#[derive(Debug)]
pub struct Cache {
    max_bytes: usize,
    entries: Mutex<Entries>,
}

#[derive(Debug, Default)]
struct Entries {
    bytes: usize,
    parts: BTreeMap<(CacheKey, u64), LoadedFrame>,
    /// Keys in insertion order.
    order: VecDeque<(CacheKey, u64)>,
}

impl Cache {
    /// Creates a cache of about `max_bytes`.
    pub fn new(max_bytes: usize) -> Self {
        Cache { max_bytes, entries: Mutex::default() }
    }

    /// Inserts a frame, evicting the oldest ones if necessary.
    pub fn put(&self, shard: CacheKey, part: LoadedFrame) {
        let cost = part.body_len() + ENTRY_OVERHEAD;
        if cost > self.max_bytes {
            return;
        }
        let mut entries = self.entries.lock();
        let entries = &mut *entries;
        let key = (shard, part.seq);
        if entries.parts.insert(key, part).is_some() {
            return;
        }
        entries.order.push_back(key);
        entries.bytes += cost;
        while entries.bytes > self.max_bytes {
            let Some(oldest) = entries.order.pop_front() else { break };
            if let Some(part) = entries.parts.remove(&oldest) {
                entries.bytes -= part.body_len() + ENTRY_OVERHEAD;
            }
        }
    }

    /// Returns the first cached frame of a shard at or after `seq`.
    pub fn next(&self, shard: CacheKey, seq: u64) -> Option<LoadedFrame> {
        let entries = self.entries.lock();
        entries.parts.range((shard, seq)..=(shard, u64::MAX)).next().map(|(_, part)| part.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::super::chunk::tests::part;
    use super::*;

    #[test]
    fn cache_keeps_the_newest_entries_within_its_limit() {
        let cache = Cache::new(10 * (ENTRY_OVERHEAD + 100));
        for seq in 1..=50 {
            cache.put(seq % 2, part(seq, 0, 1, 100));
            cache.put(seq % 2, part(seq, 0, 1, 100));
        }
        assert!(cache.entries.lock().bytes <= cache.max_bytes);
        assert_eq!(cache.entries.lock().parts.len(), 10);
        assert_eq!(cache.next(0, 0).map(|part| part.seq), Some(42));
        assert_eq!(cache.next(1, 44).map(|part| part.seq), Some(45));
        assert_eq!(cache.next(1, 50).map(|part| part.seq), None);
        cache.put(1, part(60, 0, 1, 100_000));
        assert_eq!(cache.next(1, 50).map(|part| part.seq), None, "what does not fit is not kept");
    }
}
