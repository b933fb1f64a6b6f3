//! Detects redelivered records.
//!
//! A subscription first delivers each shard in order, splitting large batches. A record at or below the
//! highest one seen for its shard is therefore a redelivery, so one position per shard is enough.

use crate::record::RecordId;
use std::collections::BTreeMap;

/// Maximum number of tracked shards. A subscription has at most 1,000.
const MAX_SHARDS: usize = 10_000;

/// The last record seen of each shard, as batch and index.
#[derive(Debug, Default)]
pub(in crate::consumer) struct RedeliveryTracker(BTreeMap<u64, (u64, u32)>);

impl RedeliveryTracker {
    /// Records a delivery from one batch. Returns true if any of the records was delivered before.
    pub fn note(&mut self, ids: &[RecordId]) -> bool {
        let (Some(first), Some(last)) = (ids.first(), ids.last()) else { return false };
        let (begin, end) = ((first.batch_id, first.batch_index), (last.batch_id, last.batch_index));
        match self.0.get_mut(&first.shard_id) {
            Some(highest) => {
                let again = begin <= *highest;
                *highest = end.max(*highest);
                again
            }
            None => {
                if self.0.len() >= MAX_SHARDS {
                    self.0.clear();
                }
                self.0.insert(first.shard_id, end);
                false
            }
        }
    }

    /// Whether this record or a later one was delivered.
    pub fn covers(&self, shard: u64, batch: u64, index: u32) -> bool {
        self.0.get(&shard).is_some_and(|highest| (batch, index) <= *highest)
    }

    /// Resets the tracker, for example after the subscription was recreated or moved by a seek.
    pub fn clear(&mut self) {
        self.0.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(shard_id: u64, batch_id: u64) -> [RecordId; 1] {
        [RecordId { shard_id, batch_id, batch_index: 0 }]
    }

    #[test]
    fn ids_up_to_the_highest_of_a_shard_are_redeliveries() {
        let mut seen = RedeliveryTracker::default();
        assert!(!seen.note(&batch(1, 5)) && !seen.note(&batch(1, 9)) && !seen.note(&batch(2, 5)));
        assert!(seen.note(&batch(1, 9)), "part of the last one");
        assert!(seen.note(&batch(1, 5)));
        assert!(!seen.note(&batch(1, 10)));
        assert!(!seen.note(&[]));
        assert!(seen.covers(1, 7, 9) && !seen.covers(1, 11, 0) && !seen.covers(3, 1, 0));
        seen.clear();
        assert!(!seen.note(&batch(1, 5)));
    }

    #[test]
    fn consecutive_parts_of_a_batch_are_not_redeliveries() {
        let part = |from, to| -> Vec<RecordId> {
            (from..to).map(|batch_index| RecordId { shard_id: 1, batch_id: 5, batch_index }).collect()
        };
        let mut seen = RedeliveryTracker::default();
        assert!(!seen.note(&part(0, 100)) && !seen.covers(1, 5, 100));
        assert!(!seen.note(&part(100, 200)) && seen.covers(1, 5, 100));
        assert!(seen.note(&part(150, 250)), "it had some of them");
        assert!(seen.note(&part(0, 1)) && !seen.note(&part(250, 300)));
    }

    #[test]
    fn memory_is_bounded() {
        let mut seen = RedeliveryTracker::default();
        for shard in 0..3 * MAX_SHARDS as u64 {
            seen.note(&batch(shard, 1));
        }
        assert!(seen.0.len() <= MAX_SHARDS);
    }
}
