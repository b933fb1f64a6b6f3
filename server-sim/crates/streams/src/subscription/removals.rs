//! Computes how many records of a shard were removed before a subscription read them. It performs no I/O.
//!
//! The [record offset](hstream_store::LogStore::record_offset) of a subscription's position grows by the records that
//! it reads and by those that are removed ahead of it. Between two samples, the growth that reads do not explain is
//! the loss. A first sample counts nothing, so neither a restart nor a new owner counts a record again.

use hstream_store::{Lsn, ShardId};
use std::collections::HashMap;
use tokio::time::Instant;

/// The read position of a subscription in one shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ReadCursor {
    pub(super) shard: ShardId,
    /// The last LSN that was read or skipped.
    pub(super) position: Lsn,
    pub(super) reads: Reads,
    /// Number of records after the position that are already acknowledged.
    pub(super) acked: u64,
}

/// The reads of a shard since a position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Reads {
    /// Only values with the same origin are comparable.
    origin: Lsn,
    pub(super) records: u64,
    /// Number of reads that skipped removed batches.
    pub(super) gaps: u64,
}

impl Reads {
    /// Starts counting after `origin`.
    pub(super) fn after(origin: Lsn) -> Reads {
        Reads { origin, records: 0, gaps: 0 }
    }
}

/// A cursor and the record offset of its position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Sample {
    pub(super) cursor: ReadCursor,
    offset: i64,
    /// The number of acknowledged records that the next removal may include.
    acked: u64,
}

impl Sample {
    /// Returns a new sample, and the number of records that were removed unread since the `earlier` one.
    pub(super) fn next(earlier: Option<&Sample>, cursor: ReadCursor, offset: i64) -> (Sample, u64) {
        let Some(earlier) = earlier.filter(|earlier| earlier.cursor.reads.origin == cursor.reads.origin)
        else {
            return (Sample { cursor, offset, acked: cursor.acked }, 0);
        };
        let skipped =
            |cursor: &ReadCursor, offset: i64| i128::from(offset) - i128::from(cursor.reads.records);
        let removed = skipped(&cursor, offset) - skipped(&earlier.cursor, earlier.offset);
        let removed = u64::try_from(removed).unwrap_or(0);
        let acked = if cursor.reads.records == 0 { earlier.acked.saturating_sub(removed) } else { 0 };
        (Sample { cursor, offset, acked }, removed.saturating_sub(earlier.acked))
    }

    /// Returns whether the loss that this sample shows is real, given the cursor `now`.
    ///
    /// A subscription can read on while the store measures, and the removed records may be those that it has just read.
    pub(super) fn is_confirmed(&self, earlier: &Sample, now: &ReadCursor) -> bool {
        self.cursor == *now || self.cursor.reads.gaps != earlier.cursor.reads.gaps
    }
}

/// The last samples of a subscription.
#[derive(Debug, Clone, Default)]
pub(super) struct Samples {
    pub(super) incarnation: u64,
    pub(super) by_shard: HashMap<ShardId, Sample>,
    /// The stored cursors, which do not change while the subscription is not running.
    pub(super) stored: Option<Vec<ReadCursor>>,
}

/// What this node knows about the removed records of a subscription.
#[derive(Debug, Default)]
pub(super) struct Removals {
    /// `None` unless this node owns the subscription or would own it.
    pub(super) samples: Option<Samples>,
    /// The time of the last warning, and the count by then.
    pub(super) logged: Option<(Instant, u64)>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cursor(records: u64, gaps: u64, acked: u64) -> ReadCursor {
        ReadCursor { shard: 1, position: 10 + records, reads: Reads { origin: 10, records, gaps }, acked }
    }

    /// Returns the loss that each sample shows.
    fn losses<const N: usize>(samples: [(ReadCursor, i64); N]) -> [u64; N] {
        let mut last = None;
        samples.map(|(cursor, offset)| {
            let (sample, removed) = Sample::next(last.as_ref(), cursor, offset);
            last = Some(sample);
            removed
        })
    }

    #[test]
    fn the_growth_that_reads_do_not_explain_counts_once() {
        let [idle, reading, behind_gap] = [cursor(0, 0, 0), cursor(5, 0, 0), cursor(8, 1, 0)];
        let samples = [(idle, -4), (idle, 3), (idle, 3), (reading, 8), (reading, 10), (behind_gap, 14)];
        assert_eq!(losses(samples), [0, 7, 0, 0, 2, 1]);
        let restarted = ReadCursor { reads: Reads::after(99), ..idle };
        assert_eq!(losses([(idle, 0), (restarted, 50), (restarted, 51)]), [0, 0, 1]);
    }

    #[test]
    fn records_that_were_acknowledged_ahead_are_no_loss() {
        let idle = cursor(0, 0, 3);
        assert_eq!(losses([(idle, 0), (idle, 2), (idle, 5), (idle, 6)]), [0, 0, 2, 1]);
        assert_eq!(losses([(idle, 0), (cursor(4, 0, 0), 4), (cursor(4, 0, 0), 6)]), [0, 0, 2]);
    }

    #[test]
    fn a_loss_needs_a_gap_if_the_subscription_reads_on_during_the_sample() {
        let earlier = Sample::next(None, cursor(0, 0, 0), 0).0;
        let sample = |gaps| Sample::next(Some(&earlier), cursor(5, gaps, 0), 9).0;
        assert!(sample(0).is_confirmed(&earlier, &cursor(5, 0, 0)));
        assert!(!sample(0).is_confirmed(&earlier, &cursor(9, 0, 0)));
        assert!(sample(1).is_confirmed(&earlier, &cursor(9, 1, 0)));
    }
}
