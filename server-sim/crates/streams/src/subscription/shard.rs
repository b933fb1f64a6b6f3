//! The read, delivery and acknowledgement positions of one shard of a subscription.

use super::ack_window::{AckWindow, AckedAhead, Part};
use super::key_order::KeyOrder;
use super::removals::Reads;
use super::retries::Retries;
use hstream_store::{Lsn, StoredBatch};
use std::collections::VecDeque;
use std::ops::{Range, RangeInclusive};
use tokio::time::Instant;

/// Maximum number of acknowledged runs stored with a checkpoint, at about 40 bytes each.
const MAX_REMEMBERED: usize = 1000;

/// Undelivered records of one batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct NewRecords {
    pub(super) lsn: Lsn,
    pub(super) indexes: Range<u32>,
}

impl NewRecords {
    pub(super) fn count(&self) -> u32 {
        self.indexes.end - self.indexes.start
    }
}

#[derive(Debug)]
pub(super) struct Shard {
    pub(super) window: AckWindow,
    /// Where the next read begins.
    pub(super) next: Lsn,
    /// The reads that led there.
    pub(super) reads: Reads,
    pub(super) tail: Lsn,
    /// The remainder of a batch that is delivered in parts. It precedes the batches in `ahead`.
    rest: Option<NewRecords>,
    /// Read, but not delivered yet.
    ahead: VecDeque<StoredBatch>,
    ahead_bytes: usize,
    /// After a reassignment, new records wait until this time for the previous owner's acknowledgements.
    pub(super) yields_until: Option<Instant>,
    /// After a failure, the shard is skipped until this time.
    pub(super) retry_at: Option<Instant>,
    /// The last checkpoint known to be durable; `None` before the first.
    pub(super) persisted: Option<Lsn>,
    /// The acknowledgements after the checkpoint that were last written.
    pub(super) remembered: AckedAhead,
    /// The position at which delivery started. A checkpoint is only written beyond it.
    started_after: Lsn,
    /// The queues of the keys in the window. Empty without strict order.
    pub(super) order: KeyOrder,
    /// The last batch with a record that was delayed.
    pub(super) last_delayed: Lsn,
    /// The previous owner's snapshot, until delivery reaches its end.
    pub(super) restored: Option<Retries>,
    /// The snapshot that was last written.
    pub(super) saved_retries: Option<Retries>,
}

impl Shard {
    /// Creates a shard in which everything up to and including `done` is acknowledged.
    pub(super) fn new(done: Lsn, checkpoint: Option<Lsn>, now: Instant) -> Self {
        Shard {
            window: AckWindow::new(done, now),
            next: done.saturating_add(1),
            reads: Reads::after(done),
            tail: 0,
            rest: None,
            ahead: VecDeque::new(),
            ahead_bytes: 0,
            yields_until: None,
            retry_at: None,
            persisted: checkpoint,
            remembered: Vec::new(),
            started_after: done,
            order: KeyOrder::default(),
            last_delayed: 0,
            restored: None,
            saved_retries: None,
        }
    }

    /// Returns whether there is undelivered data.
    pub(super) fn has_data(&self) -> bool {
        self.rest.is_some() || !self.ahead.is_empty() || self.next <= self.tail
    }

    /// Returns when the shard next needs attention if no new data arrives.
    pub(super) fn timer(&mut self) -> Option<Instant> {
        self.retry_at.or_else(|| self.window.next_deadline().into_iter().chain(self.yields_until).min())
    }

    /// Whether a record was never delivered since the subscription started here.
    pub(super) fn is_new(&self, lsn: Lsn, index: u32) -> bool {
        match &self.rest {
            Some(rest) if rest.lsn == lsn => index >= rest.indexes.start,
            _ => lsn > self.window.position(),
        }
    }

    /// Returns the first record that has not entered the window. It may not exist yet.
    pub(super) fn first_new(&self) -> Part {
        match &self.rest {
            Some(rest) => Part { lsn: rest.lsn, first: rest.indexes.start },
            None => Part { lsn: self.window.position().saturating_add(1), first: 0 },
        }
    }

    /// Counts the undelivered batches before `lsn` as acknowledged. Returns false if there are none, or if one is
    /// partly delivered.
    pub(super) fn skip_to(&mut self, lsn: Lsn) -> bool {
        if self.rest.is_some() || lsn <= self.first_new().lsn {
            return false;
        }
        while self.ahead.front().is_some_and(|batch| batch.lsn < lsn) {
            self.take_ahead();
        }
        if lsn > self.next {
            (self.next, self.reads) = (lsn, Reads::after(lsn - 1));
        }
        self.window.pass(lsn - 1);
        true
    }

    /// Makes the next record of each key due, after these records were acknowledged.
    pub(super) fn unblock_after(&mut self, lsn: Lsn, indexes: RangeInclusive<u32>) {
        self.order.finish(lsn, indexes, |next| self.window.unblock(next));
    }

    /// Returns whether the checkpoint has yet to pass a record that was delayed.
    pub(super) fn has_retries(&self) -> bool {
        self.last_delayed > self.window.committed()
    }

    /// Returns the checkpoint if it is ahead of the durable one.
    pub(super) fn unsaved(&self) -> Option<Lsn> {
        let committed = self.window.committed();
        (committed > self.persisted.unwrap_or(self.started_after)).then_some(committed)
    }

    /// Returns the acknowledgements in partly acknowledged batches, unless they are already stored.
    pub(super) fn unremembered(&self) -> Option<AckedAhead> {
        let rest = self.rest.as_ref().map(|rest| Part { lsn: rest.lsn, first: rest.indexes.start });
        let acked = self.window.acked_before_open(rest, MAX_REMEMBERED);
        (!acked.is_empty() && acked != self.remembered).then_some(acked)
    }

    /// Buffers batches until they can be delivered.
    pub(super) fn read_ahead(&mut self, batches: Vec<StoredBatch>) {
        self.ahead_bytes += batches.iter().map(|batch| batch.bytes.len()).sum::<usize>();
        self.reads.records += batches.iter().map(|batch| u64::from(batch.records)).sum::<u64>();
        self.ahead.extend(batches);
    }

    /// Returns the next records to deliver, if they are known.
    pub(super) fn upcoming(&self) -> Option<NewRecords> {
        let of_whole = |batch: &StoredBatch| NewRecords { lsn: batch.lsn, indexes: 0..batch.records };
        self.rest.clone().or_else(|| self.ahead.front().map(of_whole))
    }

    /// Returns whether the next batch is partly delivered or must be read again.
    pub(super) fn is_in_parts(&self) -> bool {
        self.rest.is_some()
    }

    /// Records of the next batch that were delivered, or count as acknowledged.
    pub(super) fn begun(&self) -> u32 {
        self.rest.as_ref().map_or(0, |rest| rest.indexes.start)
    }

    /// Takes the next batch to deliver it whole.
    pub(super) fn take_ahead(&mut self) -> Option<StoredBatch> {
        let batch = self.ahead.pop_front()?;
        self.ahead_bytes -= batch.bytes.len();
        Some(batch)
    }

    /// Starts delivering the next batch in parts. Returns the batch, unless it must be read again.
    pub(super) fn begin_parts(&mut self) -> Option<StoredBatch> {
        if self.rest.is_some() {
            return None;
        }
        self.rest = self.upcoming();
        self.take_ahead()
    }

    /// Advances a partly delivered batch to record index `end`.
    pub(super) fn went_up_to(&mut self, end: u32) {
        let Some(rest) = &mut self.rest else { return };
        rest.indexes.start = end;
        if rest.indexes.is_empty() {
            self.window.pass(rest.lsn);
            self.rest = None;
        }
    }

    /// Drops the read-ahead buffer. Its batches are read again later.
    pub(super) fn drop_ahead(&mut self) {
        // Keep the next batch's record count, to avoid rereading it before the window has space.
        if self.rest.is_none() {
            self.rest = self.upcoming();
            self.take_ahead();
        }
        if let Some(first) = self.ahead.front() {
            self.next = first.lsn;
        }
        let dropped = self.ahead.iter().map(|batch| u64::from(batch.records)).sum();
        self.reads.records = self.reads.records.saturating_sub(dropped);
        self.ahead = VecDeque::new();
        self.ahead_bytes = 0;
    }

    /// Bytes that were read and are not delivered.
    pub(super) fn ahead_bytes(&self) -> usize {
        self.ahead_bytes
    }
}
