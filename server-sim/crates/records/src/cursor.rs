//! A shard read from some place on, as it grows.

use super::received::gap_ids;
use hstream_store::{
    Gap, GapKind, LogStore, Lsn, ReadLimits, Result, ShardId, StoreError, StoredBatch, TailWatch,
};
use hstreamdb_proto::api::RecordId;

/// A place in one shard that moves forward.
#[derive(Debug)]
pub struct Cursor {
    /// The shard that is read.
    pub shard: ShardId,
    next: Lsn,
    end: Option<Lsn>,
    tail: TailWatch,
    /// What the last step passed over before its batches.
    gap: Option<Gap>,
}

/// What a cursor found.
#[derive(Debug)]
pub enum Step {
    /// Batches, in order; possibly none although the cursor moved.
    Batches(Vec<StoredBatch>),
    /// Nothing now.
    AtTail,
    /// Nothing any more.
    Done,
}

impl Cursor {
    /// Begins with the batch at `next` and ends with the one at `end`, if there is an end.
    ///
    /// # Errors
    /// What the store reports.
    pub fn open(log: &dyn LogStore, shard: ShardId, next: Lsn, end: Option<Lsn>) -> Result<Self> {
        Ok(Cursor { shard, next, end, tail: log.watch_tail(shard)?, gap: None })
    }

    /// First LSN it has not read.
    pub fn next(&self) -> Lsn {
        self.next
    }

    /// What the last step passed over.
    pub fn gap(&self) -> Option<Gap> {
        self.gap
    }

    /// Acknowledged records that the last step found unreadable.
    pub fn lost(&self) -> Option<Gap> {
        self.gap.filter(|gap| gap.kind == GapKind::DataLoss)
    }

    /// Whether nothing was appended since the cursor has come to the end.
    pub fn is_at_tail(&mut self) -> bool {
        self.tail.latest() < self.next
    }

    /// What the last step passed over, as a message that tells so.
    pub fn gap_ids(&self) -> Option<[RecordId; 2]> {
        self.gap.map(|gap| gap_ids(self.shard, gap))
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `gap_ids`")]
    pub fn told_gap(&self) -> Option<[RecordId; 2]> {
        self.gap_ids()
    }

    /// Goes back to a batch that was read and not used.
    pub fn back_to(&mut self, lsn: Lsn) {
        self.next = self.next.min(lsn);
    }

    /// Reads on.
    ///
    /// # Errors
    /// What the store reports.
    pub async fn step(&mut self, log: &dyn LogStore, limits: ReadLimits) -> Result<Step> {
        if self.end.is_some_and(|end| self.next > end) {
            return Ok(Step::Done);
        }
        // What is appended from here on wakes `wait`.
        let tail = self.tail.latest();
        let chunk = log.read(self.shard, self.next, limits).await?;
        // This read ends before the rest of a longer gap.
        self.gap = chunk.gap.map(|gap| Gap { to: self.end.map_or(gap.to, |end| gap.to.min(end)), ..gap });
        if let Some(gap) = self.lost() {
            tracing::error!(shard = self.shard, from = gap.from, to = gap.to, "records are lost and skipped");
        }
        let moved = chunk.next > self.next;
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

    /// Resolves when the tail has moved since the last [`Cursor::step`], or the shard is gone.
    pub async fn wait(&mut self) -> Result<()> {
        self.tail.moved().await.map_err(|_| StoreError::ShardNotFound(self.shard))
    }
}
