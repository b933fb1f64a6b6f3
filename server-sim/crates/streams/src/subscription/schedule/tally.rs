//! Counts scheduled records by whether they are due.

use super::{RestoredList, StoredList};
use crate::error::Result;
use crate::subscription::cancellations::Cancellations;
use crate::subscription::registry::Subscriptions;
use crate::subscription::snapshot::Snapshot;
use hstream_store::{Lsn, ShardId, now_ms};
use std::ops::Add;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::subscription) struct DueTally {
    /// The records that are due, and the earliest of their times.
    pub(in crate::subscription) due: u64,
    pub(in crate::subscription) due_since_ms: Option<u64>,
    /// The others, and the earliest of their times.
    pub(in crate::subscription) undue: u64,
    pub(in crate::subscription) next_due_ms: Option<u64>,
}

impl DueTally {
    pub(in crate::subscription) fn of(records: u64, due_ms: u64, now_ms: u64) -> Self {
        match due_ms < now_ms {
            true => DueTally { due: records, ..DueTally::since(Some(due_ms)) },
            false => DueTally { undue: records, next_due_ms: Some(due_ms), ..DueTally::default() },
        }
    }

    /// Returns the age of due records that are counted elsewhere.
    pub(in crate::subscription) fn since(due_since_ms: Option<u64>) -> Self {
        DueTally { due_since_ms, ..DueTally::default() }
    }
}

impl Add for DueTally {
    type Output = DueTally;

    fn add(self, other: DueTally) -> DueTally {
        DueTally {
            due: self.due + other.due,
            due_since_ms: self.due_since_ms.into_iter().chain(other.due_since_ms).min(),
            undue: self.undue + other.undue,
            next_due_ms: self.next_due_ms.into_iter().chain(other.next_due_ms).min(),
        }
    }
}

impl Subscriptions {
    /// Counts the stored schedule of a shard after its checkpoint. Also returns the number of its records that were
    /// removed. Returns `None` if the snapshot is unusable.
    pub(in crate::subscription) async fn stored_tally(
        &self,
        incarnation: u64,
        shard: ShardId,
        checkpoint: Lsn,
        snapshot: &Snapshot,
    ) -> Result<Option<(DueTally, u64)>> {
        let mut tally = DueTally::default();
        let mut removed = 0;
        let now_ms = now_ms();
        let Some(head) = &snapshot.schedule else { return Ok(Some((tally, removed))) };
        let first_stored = self.log.trim_point(shard).unwrap_or(0);
        let oldest = head.oldest.record.lsn;
        if head.first_due_ms >= now_ms
            && oldest > checkpoint
            && oldest >= first_stored
            && head.end == snapshot.end
        {
            return Ok(Some((DueTally::of(head.records, head.first_due_ms, now_ms), removed)));
        }
        let _permit = self.schedule_reads.acquire().await;
        let list = RestoredList::read(snapshot, StoredList::prefix(incarnation, shard), &*self.meta).await?;
        let Some(RestoredList { mut records, .. }) = list else { return Ok(None) };
        let pages = self.meta.list(&Cancellations::prefix(incarnation, shard)).await?;
        for cancelled in Cancellations::decode_all(&pages).values() {
            records.retain(|one| !cancelled.contains(one.rank.record));
        }
        for rank in records.iter().map(|one| one.rank).filter(|rank| rank.record.lsn > checkpoint) {
            match rank.record.lsn < first_stored {
                true => removed += 1,
                false => tally = tally + DueTally::of(1, rank.due_ms, now_ms),
            }
        }
        Ok(Some((tally, removed)))
    }
}
