//! The batches that were past their retention when a statement began.
//!
//! A store may remove them at any time, and JetStream reveals that only to a read. A result is complete without them.

use hstream_store::{Gap, GapKind, LogStore, Lsn, ShardId, StoreError, concurrently};
use std::collections::BTreeMap;

/// The expired batches of some shards. The default is none.
#[derive(Debug, Default)]
pub struct ExpiredBatches {
    first_retained: BTreeMap<ShardId, Lsn>,
}

impl ExpiredBatches {
    /// Finds the batches of each shard that are gone, or were appended before its cutoff in Unix milliseconds.
    ///
    /// # Errors
    /// Store errors.
    pub async fn find(
        log: &dyn LogStore,
        cutoffs: Vec<(ShardId, u64)>,
    ) -> Result<ExpiredBatches, StoreError> {
        let searches =
            concurrently::try_all(cutoffs.iter().map(|&(shard, cutoff_ms)| log.find_time(shard, cutoff_ms)));
        let found = searches.await?;
        Ok(ExpiredBatches { first_retained: cutoffs.iter().map(|(shard, _)| *shard).zip(found).collect() })
    }

    /// Whether a gap has only expired batches.
    pub(crate) fn covers(&self, shard: ShardId, gap: &Gap) -> bool {
        gap.kind == GapKind::Trimmed && self.first_retained.get(&shard).is_some_and(|first| gap.to < *first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_with_retained_or_lost_batches_is_not_covered() {
        let expired = ExpiredBatches { first_retained: BTreeMap::from([(1, 10)]) };
        let covers = |shard, kind, to| expired.covers(shard, &Gap { kind, from: 1, to });
        assert!(covers(1, GapKind::Trimmed, 9));
        assert!(!covers(1, GapKind::Trimmed, 10));
        assert!(!covers(1, GapKind::DataLoss, 9));
        assert!(!covers(2, GapKind::Trimmed, 9));
    }
}
