//! Selects the batches of a shard that a finite query needs.

use super::key_placement::KeyPlacement;
use crate::engine::ScanRange;
use crate::expired_batches::ExpiredBatches;
use hstream_store::{FIRST_LSN, Gap, LogStore, Lsn, ShardId, StoreError};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// A shard of a source stream, at the start of a statement.
#[derive(Debug, Clone)]
pub struct StreamShard {
    /// The value of [`Rows::source`](crate::engine::Rows::source) for its records.
    pub source: usize,
    /// The shard.
    pub id: ShardId,
    /// Its last batch.
    pub tail: Lsn,
    /// Its range of key hashes, if that range has none of the keys that the query needs.
    pub other_keys: Option<RangeInclusive<u128>>,
}

/// Consecutive batches of a shard.
#[derive(Debug, Clone)]
pub struct ShardSpan {
    pub(super) shard: StreamShard,
    pub(super) first: Lsn,
    pub(super) last: Lsn,
    expired: Option<Arc<ExpiredBatches>>,
    records: u64,
}

impl ShardSpan {
    /// Finds the batches that can match `range`. Returns `None` if there are none.
    ///
    /// # Errors
    /// Store errors.
    pub async fn find(
        log: &dyn LogStore,
        placement: &KeyPlacement,
        shard: StreamShard,
        range: &ScanRange,
    ) -> Result<Option<ShardSpan>, StoreError> {
        let (mut first, mut last) = (log.trim_point(shard.id)?.max(FIRST_LSN), shard.tail);
        if let Some(from_ms) = range.from_ms.filter(|_| first <= last) {
            first = first.max(log.find_time(shard.id, from_ms).await?);
        }
        if let Some(later_ms) = range.to_ms.and_then(|to_ms| to_ms.checked_add(1)).filter(|_| first <= last) {
            last = last.min(log.find_time(shard.id, later_ms).await?.saturating_sub(1));
        }
        if shard.other_keys.is_some() {
            first = placement.first_unchecked(shard.id, first);
        }
        if first > last {
            return Ok(None);
        }
        let records = log.lag(shard.id, first - 1)?.records.saturating_sub(log.lag(shard.id, last)?.records);
        Ok(Some(ShardSpan { shard, first, last, expired: None, records }))
    }

    /// Finds the batches from before `cutoff_ms`, which a scan does not report if they are gone.
    ///
    /// # Errors
    /// Store errors.
    pub async fn mark_expired(
        log: &dyn LogStore,
        spans: &mut [ShardSpan],
        cutoff_ms: u64,
    ) -> Result<(), StoreError> {
        let cutoffs = spans.iter().map(|span| (span.shard.id, cutoff_ms)).collect();
        let expired = Arc::new(ExpiredBatches::find(log, cutoffs).await?);
        for span in spans {
            span.expired = Some(expired.clone());
        }
        Ok(())
    }

    /// Whether a gap has only expired batches.
    pub(super) fn is_expired(&self, gap: &Gap) -> bool {
        self.expired.as_ref().is_some_and(|expired| expired.covers(self.shard.id, gap))
    }

    /// Returns an estimate of the number of records.
    pub fn records(&self) -> u64 {
        self.records
    }
}
