//! The read, delivery and acknowledgement positions of one shard of a subscription.

use super::ConsumerId;
use super::ack_window::{AckWindow, Queue};
use super::lane_limit::LaneLimit;
use super::part::Part;
use super::record_state::Stage;
use super::schedule::StoredList;
use super::wall_clock::WallClock;
use crate::stream::due_times;
use crate::stream::holds::removals::Reads;
use hstream_store::{Lsn, StoredBatch};
use std::collections::VecDeque;
use std::ops::Range;
use tokio::time::Instant;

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
    /// The append time of that batch, and its [`due_times`].
    rest_time_ms: u64,
    pub(super) rest_due_ms: Vec<u64>,
    /// Read, but not delivered yet.
    ahead: VecDeque<StoredBatch>,
    ahead_bytes: usize,
    /// The consumers that were asked to return their unstarted records. Later ones would overtake those.
    pub(super) returning: Vec<ConsumerId>,
    /// The consumer that was last sent a record.
    pub(super) last_receiver: Option<ConsumerId>,
    /// The keys are tracked until the records before this one are settled.
    pub(super) tracked_until: Part,
    /// The last batch whose records another consumer or the server may have settled.
    inherited_up_to: Lsn,
    /// After a failure, the shard is skipped until this time.
    pub(super) retry_at: Option<Instant>,
    pub(super) lane_limit: Option<LaneLimit>,
    /// The records whose retries come before any other record's next one.
    pub(super) retry_sweep: Range<Part>,
    /// Whether the subscription lists the shard as having due retries.
    pub(super) is_retrying: bool,
    /// The last checkpoint known to be durable; `None` before the first.
    pub(super) persisted: Option<Lsn>,
    /// The position at which delivery started. A checkpoint is only written beyond it.
    started_after: Lsn,
    /// The record at which a restored snapshot ends, until its batch is read.
    resumes_at: Option<Part>,
    /// The first batch of the window whose keys are needed and have not been read.
    pub(super) unkeyed: Option<Lsn>,
    /// Whether the previous owner's consumers may hold records of this shard.
    pub(super) has_former_holders: bool,
    /// The version of the window in the stored snapshot.
    pub(super) saved_version: u64,
    /// The number of entries of that snapshot.
    pub(super) saved_parts: usize,
    /// The checkpoint that the window had then.
    pub(super) saved_committed: Lsn,
    pub(super) saved_list: StoredList,
    /// With an order by key, the last batch that has overtaken a released record.
    pub(super) reordered_up_to: Lsn,
    /// The parts, bytes, delayed and scheduled records of the window that the subscription has accounted for.
    pub(super) accounted: (usize, usize, u64, usize),
}

impl Shard {
    /// Creates a shard in which everything up to and including `done` is acknowledged.
    pub(super) fn new(done: Lsn, checkpoint: Option<Lsn>) -> Self {
        Shard {
            window: AckWindow::new(done),
            next: done.saturating_add(1),
            reads: Reads::after(done),
            tail: 0,
            rest: None,
            rest_time_ms: 0,
            rest_due_ms: Vec::new(),
            ahead: VecDeque::new(),
            ahead_bytes: 0,
            returning: Vec::new(),
            last_receiver: None,
            tracked_until: Part::default(),
            inherited_up_to: 0,
            retry_at: None,
            lane_limit: None,
            retry_sweep: Range::default(),
            is_retrying: false,
            persisted: checkpoint,
            started_after: done,
            resumes_at: None,
            unkeyed: None,
            has_former_holders: false,
            saved_version: 0,
            saved_parts: 0,
            saved_committed: done,
            saved_list: StoredList::default(),
            reordered_up_to: 0,
            accounted: (0, 0, 0, 0),
        }
    }

    /// Continues reading at the end of a restored snapshot.
    pub(super) fn resume_at(&mut self, end: Part) {
        let done = end.lsn.saturating_sub(1);
        self.window.pass(done);
        (self.next, self.reads) = (end.lsn, Reads::after(done));
        self.resumes_at = (end.first > 0).then_some(end);
    }

    /// Returns whether there are records to deliver, or keys to read.
    pub(super) fn has_data(&self) -> bool {
        self.window.records_in(Stage::Waiting) > 0
            || self.unkeyed.is_some()
            || self.has_new_records()
            || self.has_due_records()
    }

    /// Returns whether the schedule has records that are due.
    pub(super) fn has_due_records(&self) -> bool {
        self.window.schedule.has_due_before(u64::MAX)
    }

    /// Returns a lower bound of the append time of the next batch, or the maximum at the tail.
    pub(super) fn next_append_ms(&self) -> u64 {
        match (&self.rest, self.ahead.front()) {
            (Some(_), _) => self.rest_time_ms,
            (None, Some(batch)) => batch.time_ms,
            (None, None) if self.next <= self.tail => 0,
            (None, None) => u64::MAX,
        }
    }

    /// Returns whether the next batch has scheduled records.
    pub(super) fn is_next_scheduled(&self) -> bool {
        match self.ahead.front().filter(|_| self.rest.is_none()) {
            Some(batch) => !due_times(batch, self.window.schedule.now_ms()).is_empty(),
            None => !self.rest_due_ms.is_empty(),
        }
    }

    /// Returns whether one of these records is cancelled.
    pub(super) fn has_cancelled(&self, records: &NewRecords) -> bool {
        self.window.cancelled.among(records.lsn, &records.indexes).next().is_some()
    }

    pub(super) fn has_new_records(&self) -> bool {
        self.rest.is_some() || !self.ahead.is_empty() || self.next <= self.tail
    }

    /// Returns the retry whose turn it is. A sweep has a fixed end, so that new failures cannot prolong it.
    pub(super) fn next_retry(&mut self) -> Option<Part> {
        let retries = self.window.queue(Queue::Retries);
        let next =
            retries.range(self.retry_sweep.start..).next().filter(|next| **next < self.retry_sweep.end);
        if next.is_none() {
            let (lsn, indexes, _) = self.window.parts_from(*retries.last()?).next()?;
            self.retry_sweep = Part::default()..Part { lsn, first: indexes.end };
        }
        next.or(retries.first()).copied()
    }

    /// Returns the number of records that the lane limit lets a consumer receive.
    pub(super) fn lane_room(&self, to: ConsumerId) -> u64 {
        self.lane_limit.as_ref().map_or(u64::MAX, |limit| limit.room(self.window.load_of(to).sent))
    }

    /// Returns when the shard next needs attention if no new data arrives.
    pub(super) fn timer(&self, due_clock: WallClock) -> Option<Instant> {
        let due = self.window.schedule.next_due_ms().map(|due_ms| due_clock.end_of(due_ms));
        self.retry_at.or_else(|| self.window.next_deadline().into_iter().chain(due).min())
    }

    /// Returns the first record that has not entered the window. It may not exist yet.
    pub(super) fn first_new(&self) -> Part {
        let after_position = Part::start_of(self.window.position().saturating_add(1));
        let in_batch = self.rest.as_ref().map(|rest| Part { lsn: rest.lsn, first: rest.indexes.start });
        in_batch.or(self.resumes_at).map_or(after_position, |in_batch| in_batch.max(after_position))
    }

    /// Lets the next call of a consumer take the place of its earlier one.
    pub(super) fn pass_on(&mut self, earlier: ConsumerId, id: ConsumerId) {
        for receiver in [&mut self.window.receiver, &mut self.last_receiver] {
            if *receiver == Some(earlier) {
                *receiver = Some(id);
            }
        }
    }

    /// Notes that the next receiver has not settled the records so far itself.
    pub(super) fn note_inherited_records(&mut self) {
        self.inherited_up_to = self.first_new().last_batch_before();
    }

    /// Returns whether a crash could reopen a record whose outcome the receiver does not know.
    pub(super) fn has_unsaved_incident(&self) -> bool {
        self.window.key_order().is_some()
            || self.persisted.unwrap_or(self.started_after) < self.inherited_up_to
    }

    /// Returns the checkpoint if it is ahead of the durable one.
    pub(super) fn unsaved(&self) -> Option<Lsn> {
        // With an older snapshot, a crash would repeat records without the scheduled ones that followed them.
        let committed = Some(self.window.committed())
            .filter(|lsn| *lsn >= self.reordered_up_to)
            .unwrap_or(self.saved_committed);
        (committed > self.persisted.unwrap_or(self.started_after)).then_some(committed)
    }

    /// Buffers batches until they can be delivered.
    pub(super) fn read_ahead(&mut self, batches: Vec<StoredBatch>) {
        self.ahead_bytes += batches.iter().map(|batch| batch.bytes.len()).sum::<usize>();
        self.reads.records += batches.iter().map(|batch| u64::from(batch.records)).sum::<u64>();
        self.ahead.extend(batches);
        if let Some(next) = self.upcoming()
            && let Some(end) = self.resumes_at.take().filter(|end| end.lsn == next.lsn)
        {
            self.begin_parts();
            self.went_up_to(end.first.min(next.indexes.end));
        }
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

    /// Returns whether this batch is the one that is partly delivered.
    pub(super) fn continues(&self, lsn: Lsn) -> bool {
        self.rest.as_ref().is_some_and(|rest| rest.lsn == lsn)
    }

    /// Records of the next batch that were delivered, or count as acknowledged.
    pub(super) fn begun(&self) -> u32 {
        self.first_new().first
    }

    /// Takes the next batch to deliver it whole.
    pub(super) fn take_ahead(&mut self) -> Option<StoredBatch> {
        let batch = self.ahead.pop_front()?;
        self.ahead_bytes -= batch.bytes.len();
        if self.ahead.is_empty() {
            self.ahead = VecDeque::new();
        }
        Some(batch)
    }

    /// Starts delivering the next batch in parts. Returns the batch, unless it must be read again.
    pub(super) fn begin_parts(&mut self) -> Option<StoredBatch> {
        if self.rest.is_some() {
            return None;
        }
        self.rest = self.upcoming();
        let batch = self.take_ahead()?;
        (self.rest_time_ms, self.rest_due_ms) =
            (batch.time_ms, due_times(&batch, self.window.schedule.now_ms()));
        if !self.rest_due_ms.is_empty() {
            // LSNs can have gaps, and a schedule knows no other predecessor of a batch.
            self.window.pass(batch.lsn.saturating_sub(1));
        }
        Some(batch)
    }

    /// Advances a partly delivered batch to record index `end`.
    pub(super) fn went_up_to(&mut self, end: u32) {
        let Some(rest) = &mut self.rest else { return };
        rest.indexes.start = end;
        if rest.indexes.is_empty() {
            self.window.pass(rest.lsn);
            (self.rest, self.rest_due_ms) = (None, Vec::new());
        }
    }

    /// Drops the read-ahead buffer. Its batches are read again later.
    pub(super) fn drop_ahead(&mut self) {
        // Keep the next batch's record count, to avoid rereading it before the window has space.
        self.begin_parts();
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
