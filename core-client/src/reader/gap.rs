//! Gaps: ranges of records that a reader could not deliver.

use crate::lock::Mutex;
use crate::metrics::Metrics;
use crate::named_enum::named_enum;
use crate::record::RecordId;
use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

/// Number of gaps retained for [`Reader::gaps`](crate::Reader::gaps). Older ones are only counted.
const MAX_RETAINED_GAPS: usize = 100;

named_enum! {
    /// The reason why records are missing.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    #[non_exhaustive]
    pub enum GapKind {
        /// The records were trimmed, or expired, before they were read.
        Trimmed = "trimmed",
        /// The server lost records that it had stored and acknowledged.
        Lost = "lost",
        /// The server is not permitted to read the records.
        Forbidden = "forbidden",
        /// The server gave no reason. Part or all of the range may never have held records.
        Unknown = "unknown",
    }
}

/// A range of one shard that a reader skipped because its records are missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct ReadGap {
    /// The shard's id.
    pub shard_id: u64,
    /// The reason for the gap.
    pub kind: GapKind,
    /// The first and last missing batch id, if known.
    pub batches: Option<(u64, u64)>,
}

impl fmt::Display for ReadGap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "shard {}: ", self.shard_id)?;
        match self.batches {
            Some((first, last)) if first == last => write!(f, "batch {first} is missing")?,
            Some((first, last)) => write!(f, "batches {first} to {last} are missing")?,
            None => f.write_str("batches are missing")?,
        }
        write!(f, " ({})", self.kind.name())
    }
}

/// The gaps of one reader.
#[derive(Debug)]
pub(super) struct Gaps {
    resource: String,
    metrics: Arc<Metrics>,
    history: Mutex<GapHistory>,
}

#[derive(Debug, Default)]
struct GapHistory {
    count: u64,
    newest: VecDeque<ReadGap>,
}

impl Gaps {
    pub fn new(resource: String, metrics: Arc<Metrics>) -> Self {
        Gaps { resource, metrics, history: Mutex::default() }
    }

    pub fn report(&self, gap: ReadGap) {
        tracing::warn!(reader = %self.resource, %gap, "records are missing and were skipped");
        self.metrics.reader_gaps.add(1);
        let mut history = self.history.lock();
        history.count += 1;
        if history.newest.len() == MAX_RETAINED_GAPS {
            history.newest.pop_front();
        }
        history.newest.push_back(gap);
    }

    pub fn count(&self) -> u64 {
        self.history.lock().count
    }

    pub fn newest(&self) -> Vec<ReadGap> {
        self.history.lock().newest.iter().copied().collect()
    }
}

/// Returns the gap between the expected batch and the batch that arrived, if any.
pub(super) fn between(expected: RecordId, came: u64) -> Option<ReadGap> {
    let last = came.checked_sub(1)?;
    (expected.batch_id <= last).then_some(ReadGap {
        shard_id: expected.shard_id,
        kind: GapKind::Unknown,
        batches: Some((expected.batch_id, last)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_gaps_are_kept_and_all_are_counted() {
        let gaps = Gaps::new("r".into(), Arc::default());
        for batch in 0..MAX_RETAINED_GAPS as u64 + 5 {
            gaps.report(ReadGap { shard_id: 1, kind: GapKind::Lost, batches: Some((batch, batch)) });
        }
        assert_eq!((gaps.count(), gaps.newest().len()), (MAX_RETAINED_GAPS as u64 + 5, MAX_RETAINED_GAPS));
        assert_eq!(gaps.newest()[0].batches, Some((5, 5)));
        assert_eq!(gaps.newest()[0].to_string(), "shard 1: batch 5 is missing (lost)");
    }

    #[test]
    fn gap_covers_only_skipped_batches() {
        let expected = RecordId { shard_id: 1, batch_id: 10, batch_index: 0 };
        assert_eq!(between(expected, 10), None);
        assert_eq!(between(expected, 9), None);
        assert_eq!(between(expected, 0), None);
        assert_eq!(between(expected, 13).unwrap().batches, Some((10, 12)));
    }
}
