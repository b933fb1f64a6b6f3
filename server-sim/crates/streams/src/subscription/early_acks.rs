//! Acknowledgements of records that this process has not delivered.
//!
//! After a restart, everything after the checkpoint is redelivered. A reconnecting consumer resends its
//! earlier acknowledgements, usually before those redeliveries. Keeping them avoids most duplicates.

use super::part::Part;
use hstream_store::{Lsn, ShardId};
use std::collections::BTreeMap;
use std::ops::Range;

/// Maximum number of ranges, about 2 MB. Further acknowledgements are ignored and their records redelivered.
const MAX_RANGES: usize = 50_000;

/// A bounded set of early acknowledgements. Entries are removed as delivery passes them.
#[derive(Debug, Default)]
pub(super) struct EarlyAcks {
    /// Shard, batch and first index of each range, and its end. Ranges neither overlap nor touch.
    ranges: BTreeMap<(ShardId, Lsn, u32), u32>,
}

impl EarlyAcks {
    /// Records one acknowledgement.
    pub(super) fn note(&mut self, shard: ShardId, lsn: Lsn, index: u32) {
        let Some(end) = index.checked_add(1) else { return };
        let before = self.ranges.range(..=(shard, lsn, index)).next_back();
        let touching = before
            .filter(|((in_shard, in_batch, _), last)| {
                (*in_shard, *in_batch) == (shard, lsn) && **last >= index
            })
            .map(|(key, last)| (*key, *last));
        if touching.is_some_and(|(_, last)| last > index) {
            return;
        }
        let end = self.ranges.remove(&(shard, lsn, end)).unwrap_or(end);
        match touching {
            Some((key, _)) => {
                self.ranges.insert(key, end);
            }
            None if self.ranges.len() < MAX_RANGES => {
                self.ranges.insert((shard, lsn, index), end);
            }
            None => {}
        }
    }

    /// Restores a stored range of acknowledgements. It must not overlap existing ranges.
    pub(super) fn restore(&mut self, shard: ShardId, lsn: Lsn, records: Range<u32>) {
        if self.ranges.len() < MAX_RANGES && !records.is_empty() {
            self.ranges.insert((shard, lsn, records.start), records.end);
        }
    }

    /// Returns the acknowledged ranges within `records` of a batch.
    pub(super) fn among(&self, shard: ShardId, lsn: Lsn, records: &Range<u32>) -> Vec<Range<u32>> {
        let up_to_end = self.ranges.range((shard, lsn, 0)..(shard, lsn, records.end));
        up_to_end
            .map(|((_, _, start), end)| *start.max(&records.start)..*end.min(&records.end))
            .filter(|known| !known.is_empty())
            .collect()
    }

    pub(super) fn contains(&self, shard: ShardId, Part { lsn, first }: Part) -> bool {
        self.ranges
            .range((shard, lsn, 0)..=(shard, lsn, first))
            .next_back()
            .is_some_and(|(_, end)| *end > first)
    }

    /// Returns the number of acknowledged records of a shard.
    pub(super) fn records(&self, shard: ShardId) -> u64 {
        let of_shard = self.ranges.range((shard, 0, 0)..=(shard, Lsn::MAX, u32::MAX));
        of_shard.map(|((_, _, start), end)| u64::from(end - start)).sum()
    }

    /// Removes a shard's acknowledgements before record `end` of batch `lsn`.
    pub(super) fn forget(&mut self, shard: ShardId, lsn: Lsn, end: u32) {
        while let Some((key, last)) =
            self.first(shard).filter(|((_, batch, start), _)| (*batch, *start) < (lsn, end))
        {
            self.ranges.remove(&key);
            if key.1 == lsn && last > end {
                self.ranges.insert((shard, lsn, end), last);
            }
        }
    }

    /// Forgets a shard that is gone.
    pub(super) fn remove_shard(&mut self, shard: ShardId) {
        while let Some((key, _)) = self.first(shard) {
            self.ranges.remove(&key);
        }
    }

    fn first(&self, shard: ShardId) -> Option<((ShardId, Lsn, u32), u32)> {
        let first = self.ranges.range((shard, 0, 0)..).next();
        first.filter(|((found, _, _), _)| *found == shard).map(|(key, end)| (*key, *end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use std::slice;

    #[test]
    fn a_batch_acknowledged_in_order_is_one_range_and_forgotten_part_by_part() {
        let mut early = EarlyAcks::default();
        for index in 0..1000 {
            early.note(1, 10, index);
        }
        assert_eq!(early.ranges.len(), 1);
        assert_eq!(
            early.among(1, 10, &(200..600)),
            slice::from_ref(&(200..600)),
            "no more than was asked for"
        );
        early.forget(1, 10, 600);
        assert_eq!(early.among(1, 10, &(0..2000)), slice::from_ref(&(600..1000)));
        early.forget(1, 10, 1000);
        assert!(early.ranges.is_empty());
    }

    #[test]
    fn delivery_discards_earlier_acks_of_its_shard() {
        let mut early = EarlyAcks::default();
        for (shard, lsn) in [(1, 10), (1, 11), (1, 12), (2, 10)] {
            early.note(shard, lsn, 0);
        }
        let known = |early: &EarlyAcks, shard, lsn| !early.among(shard, lsn, &(0..5)).is_empty();
        early.forget(1, 11, 0);
        assert!(!known(&early, 1, 10) && known(&early, 1, 11));
        early.remove_shard(1);
        assert!(!known(&early, 1, 12) && known(&early, 2, 10));
    }

    #[test]
    fn new_ranges_beyond_the_limit_are_ignored() {
        let mut early = EarlyAcks::default();
        for lsn in 0..2 * MAX_RANGES as Lsn {
            early.note(1, lsn, 0);
        }
        assert_eq!(early.ranges.len(), MAX_RANGES);
        early.note(1, 0, u32::MAX);
        early.note(1, 0, 1);
        assert_eq!(early.among(1, 0, &(0..5)), slice::from_ref(&(0..2)), "a range may grow");
    }

    proptest::proptest! {
        #[test]
        fn behaves_like_a_set(
            acks in proptest::collection::vec((0u64..2, 0u64..3, 0u32..12), 0..80),
            forgotten in proptest::collection::vec((0u64..2, 0u64..3, 0u32..12), 0..4),
        ) {
            let mut early = EarlyAcks::default();
            let mut model = BTreeSet::new();
            for (shard, lsn, index) in acks {
                early.note(shard, lsn, index);
                model.insert((shard, lsn, index));
            }
            for (shard, lsn, end) in forgotten {
                early.forget(shard, lsn, end);
                model.retain(|(of, batch, index)| *of != shard || (*batch, *index) >= (lsn, end));
            }
            for shard in 0..2 {
                for lsn in 0..3 {
                    let known = early.among(shard, lsn, &(2..10));
                    proptest::prop_assert!(known.windows(2).all(|pair| pair[0].end < pair[1].start));
                    let expected = (2..10).filter(|index| model.contains(&(shard, lsn, *index)));
                    proptest::prop_assert!(known.into_iter().flatten().eq(expected));
                }
            }
        }
    }
}
