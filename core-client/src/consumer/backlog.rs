//! A queue of received batches, ordered by arrival and indexed by shard.

use crate::record::{ReceivedBatch, RecordId};
use std::collections::{BTreeMap, HashMap, VecDeque};
use tokio::time::Instant;

/// A queued batch.
#[derive(Debug)]
pub(super) struct QueuedBatch {
    pub batch: ReceivedBatch,
    /// When the batch was last delivered.
    pub since: Instant,
    /// Its memory use in bytes.
    pub bytes: usize,
    /// Its arrival number.
    number: u64,
}

/// A queue from which the batches of single shards can be taken.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    shards: HashMap<u64, VecDeque<QueuedBatch>>,
    /// The shards by the number of their oldest batch.
    oldest: BTreeMap<u64, u64>,
    received: u64,
    batches: usize,
    bytes: usize,
}

impl Backlog {
    pub fn batches(&self) -> usize {
        self.batches
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn push(&mut self, batch: ReceivedBatch, bytes: usize) {
        let (shard, number) = (batch.shard_id(), self.received);
        self.received += 1;
        self.batches += 1;
        self.bytes += bytes;
        let queue = self.shards.entry(shard).or_default();
        if queue.is_empty() {
            self.oldest.insert(number, shard);
        }
        queue.push_back(QueuedBatch { batch, since: Instant::now(), bytes, number });
    }

    /// Removes the oldest batch whose shard is `free`.
    pub fn take(&mut self, free: impl Fn(u64) -> bool) -> Option<QueuedBatch> {
        let (&number, &shard) = self.oldest.iter().find(|(_, shard)| free(**shard))?;
        self.oldest.remove(&number);
        let queue = self.shards.get_mut(&shard)?;
        let taken = queue.pop_front()?;
        match queue.front() {
            Some(next) => _ = self.oldest.insert(next.number, shard),
            None => _ = self.shards.remove(&shard),
        }
        self.batches -= 1;
        self.bytes = self.bytes.saturating_sub(taken.bytes);
        Some(taken)
    }

    /// Drops the batches of a shard, and returns the number of their records.
    pub fn remove_shard(&mut self, shard: u64) -> u64 {
        let queue = self.shards.remove(&shard).unwrap_or_default();
        if let Some(first) = queue.front() {
            self.oldest.remove(&first.number);
        }
        self.batches -= queue.len();
        self.bytes = self.bytes.saturating_sub(queue.iter().map(|waiting| waiting.bytes).sum());
        queue.iter().map(|waiting| waiting.batch.len() as u64).sum()
    }

    /// Handles a redelivery. If all `ids` are already queued, resets their age and returns true. Otherwise
    /// drops the queued parts that the new delivery replaces.
    pub fn renew(&mut self, ids: &[RecordId]) -> bool {
        let Some(first) = ids.first() else { return false };
        let Some(queue) = self.shards.get_mut(&first.shard_id) else { return false };
        let of_batch = |waiting: &QueuedBatch| {
            waiting.batch.ids().first().is_some_and(|id| id.batch_id == first.batch_id)
        };
        let holds = |waiting: &QueuedBatch, id: &RecordId| waiting.batch.ids().binary_search(id).is_ok();
        let parts: Vec<&QueuedBatch> = queue.iter().filter(|waiting| of_batch(waiting)).collect();
        if parts.is_empty() {
            return false;
        }
        if ids.iter().all(|id| parts.iter().any(|part| holds(part, id))) {
            let now = Instant::now();
            queue.iter_mut().filter(|waiting| of_batch(waiting)).for_each(|waiting| waiting.since = now);
            return true;
        }
        let replaced = |waiting: &QueuedBatch| {
            of_batch(waiting) && waiting.batch.ids().iter().all(|id| ids.binary_search(id).is_ok())
        };
        let before = queue.front().map(|waiting| waiting.number);
        let (batches, bytes) = (&mut self.batches, &mut self.bytes);
        queue.retain(|waiting| {
            let stays = !replaced(waiting);
            if !stays {
                *batches -= 1;
                *bytes = bytes.saturating_sub(waiting.bytes);
            }
            stays
        });
        let after = queue.front().map(|waiting| waiting.number);
        if before != after {
            before.and_then(|number| self.oldest.remove(&number));
            match after {
                Some(number) => _ = self.oldest.insert(number, first.shard_id),
                None => _ = self.shards.remove(&first.shard_id),
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstreamdb_proto::api;
    use std::time::Duration;

    fn part(shard_id: u64, batch_id: u64, indexes: std::ops::Range<u32>) -> ReceivedBatch {
        let id = |batch_index| api::RecordId { shard_id, batch_id, batch_index };
        let record = Some(api::BatchedRecord { batch_size: indexes.len() as u32, ..Default::default() });
        ReceivedBatch::from_wire(
            api::ReceivedRecord { record_ids: indexes.map(id).collect(), record },
            1 << 20,
        )
        .unwrap()
    }

    fn taken(backlog: &mut Backlog, free: impl Fn(u64) -> bool) -> Vec<(u64, u64, usize)> {
        std::iter::from_fn(|| backlog.take(&free))
            .map(|taken| (taken.batch.shard_id(), taken.batch.ids()[0].batch_id, taken.batch.len()))
            .collect()
    }

    #[tokio::test(start_paused = true)]
    async fn batches_are_taken_in_order_and_busy_shards_are_skipped() {
        let mut backlog = Backlog::default();
        for (shard, batch) in [(1, 1), (1, 2), (2, 1), (1, 3), (3, 1), (2, 2)] {
            backlog.push(part(shard, batch, 0..1), 10);
        }
        assert_eq!(taken(&mut backlog, |shard| shard != 1), [(2, 1, 1), (3, 1, 1), (2, 2, 1)]);
        assert_eq!((backlog.batches(), backlog.bytes()), (3, 30));
        backlog.push(part(2, 3, 0..1), 10);
        assert_eq!(taken(&mut backlog, |_| true), [(1, 1, 1), (1, 2, 1), (1, 3, 1), (2, 3, 1)]);
        assert_eq!((backlog.batches(), backlog.bytes()), (0, 0));
        assert!(backlog.shards.is_empty() && backlog.oldest.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn redelivery_renews_a_queued_batch_without_duplicating_it() {
        let mut backlog = Backlog::default();
        backlog.push(part(1, 5, 0..10), 10);
        backlog.push(part(1, 5, 10..20), 10);
        backlog.push(part(1, 6, 0..1), 10);
        tokio::time::advance(Duration::from_secs(9)).await;
        assert!(!backlog.renew(part(1, 7, 0..1).ids()) && !backlog.renew(part(2, 5, 0..1).ids()));
        assert!(backlog.renew(part(1, 5, 4..15).ids()), "both parts together have them");
        let now = Instant::now();
        assert_eq!(backlog.take(|_| true).unwrap().since, now);
        // The redelivery has more records than the queued part, so it replaces that part.
        assert!(!backlog.renew(part(1, 5, 10..30).ids()));
        backlog.push(part(1, 5, 10..30), 10);
        assert_eq!(taken(&mut backlog, |_| true), [(1, 6, 1), (1, 5, 20)]);
        assert_eq!((backlog.batches(), backlog.bytes()), (0, 0));
        assert!(backlog.shards.is_empty() && backlog.oldest.is_empty());
    }
}
