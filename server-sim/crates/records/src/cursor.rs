//! A cursor that reads a shard from a given LSN and follows its tail.

use super::received::gap_ids;
use hstream_store::{
    Gap, GapKind, LogStore, Lsn, ReadLimits, Result, ShardId, StoreError, StoredBatch, TailWatch,
};
use hstreamdb_proto::api::RecordId;

/// A read position in one shard.
#[derive(Debug)]
pub struct Cursor {
    /// The shard that is read.
    pub shard: ShardId,
    next: Lsn,
    end: Option<Lsn>,
    tail: TailWatch,
    /// The gap that the last step skipped before its batches.
    gap: Option<Gap>,
    /// The tail at the last step, if that found nothing.
    exhausted_at: Option<Lsn>,
}

/// The result of [`Cursor::step`].
#[derive(Debug)]
pub enum Step {
    /// Batches in LSN order. Empty if the cursor only skipped a gap.
    Batches(Vec<StoredBatch>),
    /// No more batches are available yet.
    AtTail,
    /// The cursor has reached its end position.
    Done,
}

impl Cursor {
    /// Opens a cursor over the batches from `next` to `end` inclusive. Without `end`, it follows the tail.
    ///
    /// # Errors
    /// Returns any store error.
    pub fn open(log: &dyn LogStore, shard: ShardId, next: Lsn, end: Option<Lsn>) -> Result<Self> {
        Ok(Cursor { shard, next, end, tail: log.watch_tail(shard)?, gap: None, exhausted_at: None })
    }

    /// Returns the first LSN that has not been read.
    pub fn next(&self) -> Lsn {
        self.next
    }

    /// Returns the shard and LSN of the next read, for [`LogStore::prefetch`].
    pub fn position(&self) -> (ShardId, Lsn) {
        (self.shard, self.next)
    }

    /// Returns the gap that the last step skipped.
    pub fn gap(&self) -> Option<Gap> {
        self.gap
    }

    /// Returns the gap that the last step skipped, if it was caused by data loss.
    pub fn lost(&self) -> Option<Gap> {
        self.gap.filter(|gap| gap.kind == GapKind::DataLoss)
    }

    /// Returns whether the cursor has read every batch appended so far.
    pub fn is_at_tail(&mut self) -> bool {
        self.tail.latest() < self.next
    }

    /// Returns whether a step may find something. Otherwise [`Cursor::wait`] resolves when that changes.
    pub fn has_unread(&mut self) -> bool {
        let tail = self.tail.latest();
        tail >= self.next && self.exhausted_at != Some(tail)
    }

    /// Returns the gap that the last step skipped, encoded as the record ids that report it to a client.
    pub fn gap_ids(&self) -> Option<[RecordId; 2]> {
        self.gap.map(|gap| gap_ids(self.shard, gap))
    }

    /// Rewinds the cursor to a batch that was read but not used.
    pub fn back_to(&mut self, lsn: Lsn) {
        self.next = self.next.min(lsn);
        self.exhausted_at = None;
    }

    /// Reads the next batches, without waiting for new ones.
    ///
    /// # Errors
    /// Returns any store error.
    pub async fn step(&mut self, log: &dyn LogStore, limits: ReadLimits) -> Result<Step> {
        if self.end.is_some_and(|end| self.next > end) {
            return Ok(Step::Done);
        }
        // Any append after this point wakes `wait`.
        let tail = self.tail.latest();
        let chunk = log.read(self.shard, self.next, limits).await?;
        // Clip the gap to the end of the cursor's range.
        self.gap = chunk.gap.map(|gap| Gap { to: self.end.map_or(gap.to, |end| gap.to.min(end)), ..gap });
        if let Some(gap) = self.lost() {
            tracing::error!(
                shard = self.shard,
                from = gap.from,
                to = gap.to,
                "records are lost; skipping them"
            );
        }
        let moved = chunk.next > self.next;
        self.exhausted_at = (!moved).then_some(tail);
        self.next = self.next.max(chunk.next);
        let mut batches = chunk.batches;
        if let Some(end) = self.end {
            batches.retain(|batch| batch.lsn <= end);
            if !moved && batches.is_empty() && tail >= end {
                return Ok(Step::Done);
            }
        }
        if !moved && batches.is_empty() { Ok(Step::AtTail) } else { Ok(Step::Batches(batches)) }
    }

    /// Waits until the tail has moved since the last [`Cursor::step`]. Fails if the shard is deleted.
    pub async fn wait(&mut self) -> Result<()> {
        self.tail.moved().await.map_err(|_| StoreError::ShardNotFound(self.shard))
    }
}
