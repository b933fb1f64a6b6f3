//! Caches decompressed batches while they are delivered in parts.

use hstream_records::decoder::Unpacked;
use hstream_store::memory::scaled;
use hstream_store::{Lsn, ShardId};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;

/// Cache size limit for the whole node. The newest batch is kept even if it is larger.
const MAX_CACHED_BYTES: usize = 32 << 20;
/// Maximum number of cached batches.
const MAX_CACHED_BATCHES: usize = 256;

/// An LRU cache of unpacked batches. It avoids decompressing a large batch once per part.
#[derive(Debug, Default)]
pub(super) struct BatchCache {
    kept: Mutex<CacheState>,
}

#[derive(Debug, Default)]
struct CacheState {
    /// Least recently used first.
    batches: VecDeque<(ShardId, Lsn, Arc<Unpacked>)>,
    bytes: usize,
}

impl CacheState {
    fn take(&mut self, shard: ShardId, lsn: Lsn) -> Option<Arc<Unpacked>> {
        let at = self.batches.iter().position(|(of, batch, _)| (*of, *batch) == (shard, lsn))?;
        let (_, _, unpacked) = self.batches.remove(at)?;
        self.bytes -= unpacked.bytes();
        Some(unpacked)
    }
}

impl BatchCache {
    /// Returns a cached batch. The caller must check that it has not been trimmed.
    pub(super) fn get(&self, shard: ShardId, lsn: Lsn) -> Option<Arc<Unpacked>> {
        let mut kept = self.kept.lock();
        let unpacked = kept.take(shard, lsn)?;
        kept.bytes += unpacked.bytes();
        kept.batches.push_back((shard, lsn, unpacked.clone()));
        Some(unpacked)
    }

    /// Inserts a batch and evicts the least recently used ones as needed.
    pub(super) fn keep(&self, shard: ShardId, lsn: Lsn, unpacked: Arc<Unpacked>) {
        let mut kept = self.kept.lock();
        kept.take(shard, lsn);
        kept.bytes += unpacked.bytes();
        kept.batches.push_back((shard, lsn, unpacked));
        while kept.batches.len() > 1
            && (kept.bytes > scaled(MAX_CACHED_BYTES) || kept.batches.len() > MAX_CACHED_BATCHES)
        {
            let Some((_, _, oldest)) = kept.batches.pop_front() else { return };
            kept.bytes -= oldest.bytes();
        }
    }

    /// Removes a batch that has been fully delivered.
    pub(super) fn forget(&self, shard: ShardId, lsn: Lsn) {
        self.kept.lock().take(shard, lsn);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unpacked(bytes: usize) -> Arc<Unpacked> {
        Arc::new(Unpacked::of_size(bytes))
    }

    #[test]
    fn the_batches_used_last_are_kept_within_the_bound() {
        let batches = BatchCache::default();
        for lsn in 1..=4 {
            batches.keep(1, lsn, unpacked(MAX_CACHED_BYTES / 4));
        }
        assert!(batches.get(1, 1).is_some() && batches.get(2, 1).is_none());
        batches.keep(1, 5, unpacked(MAX_CACHED_BYTES / 4));
        let there: Vec<Lsn> = (1..=5).filter(|lsn| batches.get(1, *lsn).is_some()).collect();
        assert_eq!(there, [1, 3, 4, 5]);
        batches.keep(1, 6, unpacked(2 * MAX_CACHED_BYTES));
        assert!(batches.get(1, 6).is_some(), "one may be larger");
        assert_eq!(batches.kept.lock().batches.len(), 1);
        batches.forget(1, 6);
        assert_eq!(batches.kept.lock().bytes, 0);
        for lsn in 0..2 * MAX_CACHED_BATCHES as Lsn {
            batches.keep(1, lsn, unpacked(1));
        }
        let kept = batches.kept.lock();
        assert_eq!((kept.batches.len(), kept.bytes), (MAX_CACHED_BATCHES, MAX_CACHED_BATCHES));
    }
}
