//! Computes how many records of a shard were removed before a reader read them. It performs no I/O.
//!
//! The [record offset](hstream_store::LogStore::record_offset) of a reader's position grows by the records that
//! it reads and by those that are removed ahead of it. Between two samples, the growth that reads do not explain is
//! the loss. Offsets do not outlast the process, so a first sample can only tell whether batches are missing that no
//! node has counted. The total is then a lower bound.

use hstream_store::{Gap, Lsn, ShardId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// The read position of a reader in one shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadCursor {
    pub(crate) shard: ShardId,
    /// The last LSN that was read or skipped.
    pub(crate) position: Lsn,
    pub(crate) reads: Reads,
    /// Number of records after the position that are already acknowledged.
    pub(crate) acked: u64,
}

impl ReadCursor {
    /// Returns a cursor that has read nothing since `position`. Position 0 stands for the oldest record.
    pub(crate) fn at(shard: ShardId, position: Lsn, acked: u64) -> ReadCursor {
        ReadCursor { shard, position, reads: Reads::after(position), acked }
    }

    /// Returns whether the loss that a sample of this cursor shows is real, given the cursor `now`.
    ///
    /// A reader can read on while the store measures, and the removed records may be those that it has just read.
    pub(crate) fn confirms_loss(&self, earlier: Option<&Sample>, now: &ReadCursor) -> bool {
        self == now || self.reads.last_gap != earlier.and_then(|earlier| earlier.cursor.reads.last_gap)
    }
}

/// A range of removed LSNs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Span {
    pub(crate) after: Lsn,
    pub(crate) up_to: Lsn,
}

/// The reads of a shard since a position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Reads {
    /// Only values with the same origin are comparable.
    origin: Lsn,
    pub(crate) records: u64,
    /// The last removed batches that a read skipped.
    pub(crate) last_gap: Option<Span>,
}

impl Reads {
    /// Starts counting after `origin`.
    pub(crate) fn after(origin: Lsn) -> Reads {
        Reads { origin, records: 0, last_gap: None }
    }

    /// Notes that a read has skipped a gap.
    pub(crate) fn skip(&mut self, gap: Gap) {
        self.last_gap = Some(Span { after: gap.from.saturating_sub(1), up_to: gap.to });
    }

    /// Returns whether the reader began at whichever record was the oldest.
    pub(crate) fn is_from_oldest(&self) -> bool {
        self.origin == 0
    }
}

/// A cursor and the record offset of its position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Sample {
    pub(crate) cursor: ReadCursor,
    offset: i64,
    /// The number of acknowledged records that the next removal may include.
    acked: u64,
}

impl Sample {
    /// Returns a new sample, and the number of records that were removed unread since the `earlier` one.
    pub(crate) fn next(earlier: Option<&Sample>, cursor: ReadCursor, offset: i64) -> (Sample, u64) {
        let Some(earlier) = earlier.filter(|earlier| earlier.is_comparable(&cursor)) else {
            return (Sample { cursor, offset, acked: cursor.acked }, 0);
        };
        let skipped =
            |cursor: &ReadCursor, offset: i64| i128::from(offset) - i128::from(cursor.reads.records);
        let removed = skipped(&cursor, offset) - skipped(&earlier.cursor, earlier.offset);
        let removed = u64::try_from(removed).unwrap_or(0);
        let acked = if cursor.reads.records == 0 { earlier.acked.saturating_sub(removed) } else { 0 };
        (Sample { cursor, offset, acked }, removed.saturating_sub(earlier.acked))
    }

    /// Returns whether a cursor counts its reads from the same position as this sample.
    pub(crate) fn is_comparable(&self, cursor: &ReadCursor) -> bool {
        self.cursor.reads.origin == cursor.reads.origin
    }
}

/// The number of records that were removed before a reader had read them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovedUnread {
    /// The records that were counted.
    pub records: u64,
    /// Whether some records were removed while no node could count them.
    pub is_lower_bound: bool,
}

impl RemovedUnread {
    pub(crate) fn add(&mut self, records: u64) {
        self.records = self.records.saturating_add(records);
    }
}

impl fmt::Display for RemovedUnread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bound = if self.is_lower_bound { "at least " } else { "" };
        write!(f, "{bound}{} record{}", self.records, if self.records == 1 { "" } else { "s" })
    }
}

/// The stored losses of a reader.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Losses {
    pub(crate) total: RemovedUnread,
    /// The last span of each shard that the total accounts for.
    counted: BTreeMap<ShardId, Span>,
}

impl Losses {
    /// Decodes a stored value. An unreadable one makes the total a lower bound.
    pub(crate) fn decode(value: &[u8]) -> Losses {
        let total = RemovedUnread { records: 0, is_lower_bound: true };
        serde_json::from_slice(value).unwrap_or(Losses { total, counted: BTreeMap::new() })
    }

    /// Returns whether the total accounts for a span.
    pub(crate) fn covers(&self, shard: ShardId, span: Span) -> bool {
        self.counted
            .get(&shard)
            .is_some_and(|counted| counted.after <= span.after && span.up_to <= counted.up_to)
    }

    /// Returns whether a reader at `position` has yet to read a record after the shard's last loss.
    pub(crate) fn is_at_loss(&self, shard: ShardId, position: Lsn) -> bool {
        self.counted.get(&shard).is_some_and(|counted| position <= counted.up_to)
    }

    /// Adds removed records. If their number is unknown, a span with new LSNs counts as one record.
    pub(crate) fn add(&mut self, shard: ShardId, span: Option<Span>, records: Option<u64>) {
        let counted = self.counted.get(&shard).copied();
        let is_new = span.map(|span| span.up_to) > counted.map(|counted| counted.up_to);
        self.total.add(records.unwrap_or(is_new.into()));
        self.total.is_lower_bound |= records.is_none();
        if let Some(span) = span {
            let adjacent = counted.filter(|counted| span.after <= counted.up_to).unwrap_or(span);
            self.counted.insert(
                shard,
                Span { after: span.after.min(adjacent.after), up_to: span.up_to.max(adjacent.up_to) },
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cursor(records: u64, gaps: u64, acked: u64) -> ReadCursor {
        let last_gap = (gaps > 0).then_some(Span { after: 10, up_to: 10 + gaps });
        ReadCursor { shard: 1, position: 10 + records, reads: Reads { origin: 10, records, last_gap }, acked }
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
    fn a_loss_needs_a_gap_if_the_reader_reads_on_during_the_sample() {
        let earlier = Sample::next(None, cursor(0, 0, 0), 0).0;
        let sample = |gaps| Sample::next(Some(&earlier), cursor(5, gaps, 0), 9).0;
        assert!(sample(0).cursor.confirms_loss(Some(&earlier), &cursor(5, 0, 0)));
        assert!(!sample(0).cursor.confirms_loss(Some(&earlier), &cursor(9, 0, 0)));
        assert!(sample(1).cursor.confirms_loss(Some(&earlier), &cursor(9, 1, 0)));
    }
}
