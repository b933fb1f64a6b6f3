//! Caches decompressed batches while they are delivered in parts, and the few records of a batch that remain for
//! retries.

use super::part::count;
use hstream_records::decoder::Unpacked;
use hstream_store::memory::scaled;
use hstream_store::{Lsn, ShardId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::Arc;

/// Cache size limit for the whole node. The newest batch is kept even if it is larger.
const MAX_CACHED_BYTES: usize = 32 << 20;
/// The memory of an entry besides its records.
const ENTRY_BYTES: usize = 512;
/// Maximum number of whole batches. A small one may share the buffer of a larger read.
const MAX_WHOLE_BATCHES: usize = 256;

/// A batch, and for a remainder the incarnation of its subscription.
type Key = (ShardId, Lsn, Option<u64>);

/// An LRU cache of unpacked batches. It avoids reading and decompressing a large batch once per part or retry.
#[derive(Debug, Default)]
pub(super) struct BatchCache {
    kept: Mutex<CacheState>,
}

/// Some records of a batch.
#[derive(Debug)]
pub(super) struct Selection {
    pub(super) batch: Arc<Unpacked>,
    /// Their positions in `batch`. In a remainder, these differ from the indexes in their ids.
    pub(super) positions: Vec<Range<u32>>,
}

#[derive(Debug)]
struct Entry {
    batch: Arc<Unpacked>,
    /// The index of each record of a remainder. Empty for a whole batch.
    indexes: Vec<u32>,
    used_at: u64,
}

impl Entry {
    fn bytes(&self) -> usize {
        match self.indexes.as_slice() {
            [] => self.batch.bytes().max(scaled(MAX_CACHED_BYTES) / MAX_WHOLE_BATCHES),
            indexes => self.batch.bytes() + size_of_val(indexes) + ENTRY_BYTES,
        }
    }

    fn positions(&self, range: &Range<u32>) -> Option<Range<u32>> {
        let [start, end] =
            [range.start, range.end].map(|at| self.indexes.partition_point(|index| *index < at));
        (end - start == range.len()).then_some(start as u32..end as u32)
    }
}

#[derive(Debug, Default)]
struct CacheState {
    entries: HashMap<Key, Entry>,
    by_use: BTreeMap<u64, Key>,
    uses: u64,
    bytes: usize,
}

impl CacheState {
    fn get(&mut self, key: Key) -> Option<&Entry> {
        let entry = self.entries.get_mut(&key)?;
        if entry.used_at != self.uses {
            self.uses += 1;
            self.by_use.remove(&std::mem::replace(&mut entry.used_at, self.uses));
            self.by_use.insert(self.uses, key);
        }
        Some(entry)
    }

    fn insert(&mut self, key: Key, batch: Arc<Unpacked>, indexes: Vec<u32>) {
        self.remove(key);
        self.uses += 1;
        let entry = Entry { batch, indexes, used_at: self.uses };
        self.bytes += entry.bytes();
        while self.bytes > scaled(MAX_CACHED_BYTES)
            && let Some((_, oldest)) = self.by_use.pop_first()
        {
            self.remove(oldest);
        }
        self.by_use.insert(self.uses, key);
        self.entries.insert(key, entry);
    }

    fn remove(&mut self, key: Key) -> Option<Entry> {
        let entry = self.entries.remove(&key)?;
        self.by_use.remove(&entry.used_at);
        self.bytes -= entry.bytes();
        Some(entry)
    }
}

impl BatchCache {
    /// Returns a whole cached batch. The caller must check that it has not been trimmed.
    pub(super) fn get(&self, shard: ShardId, lsn: Lsn) -> Option<Arc<Unpacked>> {
        self.kept.lock().get((shard, lsn, None)).map(|entry| entry.batch.clone())
    }

    /// Like [`BatchCache::get`] for some records, which may also be in the subscription's remainder of the batch.
    pub(super) fn select(
        &self,
        incarnation: u64,
        shard: ShardId,
        lsn: Lsn,
        indexes: &[Range<u32>],
    ) -> Option<Selection> {
        let mut kept = self.kept.lock();
        if let Some(whole) = kept.get((shard, lsn, None)) {
            return Some(Selection { batch: whole.batch.clone(), positions: indexes.to_vec() });
        }
        let remainder = kept.get((shard, lsn, Some(incarnation)))?;
        let positions = indexes.iter().map(|range| remainder.positions(range)).collect::<Option<_>>()?;
        Some(Selection { batch: remainder.batch.clone(), positions })
    }

    /// Inserts a batch and evicts the least recently used ones as needed.
    pub(super) fn keep(&self, shard: ShardId, lsn: Lsn, batch: Arc<Unpacked>) {
        self.kept.lock().insert((shard, lsn, None), batch, Vec::new());
    }

    /// Keeps the records that a subscription may still need: as a copy if they are few, or else with their batch.
    pub(super) fn keep_remainder(
        &self,
        incarnation: u64,
        shard: ShardId,
        lsn: Lsn,
        batch: &Arc<Unpacked>,
        needed: &[Range<u32>],
    ) {
        let is_few = (1..=batch.records().len() / 2).contains(&(count(needed) as usize));
        match is_few.then(|| Unpacked::of(batch.pick(needed)?, count(needed))) {
            Some(Ok(copy)) => {
                let indexes = needed.iter().cloned().flatten().collect();
                self.kept.lock().insert((shard, lsn, Some(incarnation)), Arc::new(copy), indexes);
            }
            _ => self.keep(shard, lsn, batch.clone()),
        }
    }

    /// Removes a batch that has been fully delivered, and returns it.
    pub(super) fn forget(&self, shard: ShardId, lsn: Lsn) -> Option<Arc<Unpacked>> {
        self.kept.lock().remove((shard, lsn, None)).map(|entry| entry.batch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstream_records::encoder::Batch;
    use hstream_store::{NewBatch, StoredBatch};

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
        assert_eq!(batches.kept.lock().entries.len(), 1);
        batches.forget(1, 6);
        assert_eq!(batches.kept.lock().bytes, 0);
        (0..1_000).for_each(|lsn| batches.keep(1, lsn, unpacked(1)));
        assert_eq!(batches.kept.lock().entries.len(), MAX_WHOLE_BATCHES);
    }

    #[test]
    fn a_remainder_serves_only_its_own_records_and_subscription() {
        let mut batch = Batch::default();
        (0..10_u8).for_each(|number| batch.push(&[number].as_slice()));
        let NewBatch { bytes, records, .. } = batch.finish();
        let batch = Arc::new(Unpacked::open(&StoredBatch { lsn: 2, time_ms: 1, records, bytes }).unwrap());
        let cache = BatchCache::default();
        cache.keep_remainder(7, 1, 2, &batch, &[1..2, 4..7]);
        let select = |incarnation, indexes| {
            let Selection { batch, positions } = cache.select(incarnation, 1, 2, indexes)?;
            Some(Vec::from_iter(positions.into_iter().flatten().map(|at| batch.records()[at as usize][0])))
        };
        assert_eq!(select(7, &[1..2, 5..7]), Some(vec![1, 5, 6]));
        assert_eq!(select(7, &[1..2, 3..5]), None);
        assert_eq!(select(8, &[1..2, 5..7]), None);
    }
}
