//! The queue of the records that wait for their append to the dead-letter stream. They need no attached consumer.

use super::failures::Failure;
use super::{Job, READ_RETRY_DELAY, State};
use crate::subscription::dead_letter::{DeadPart, RejectedBatch};
use crate::subscription::part::Part;
use crate::subscription::record_state::{RecordState, Stage};
use hstream_store::{Lsn, ShardId};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use tokio::time::Instant;

/// One job takes at most this many rejections. With more in the queue, delivery waits for the dead-letter stream.
pub(super) const BULK_REJECTIONS: usize = 2_000;
/// Maximum length of the queue, which bounds the reasons to 12 MB and leaves room for a default window. Further
/// rejections with a reason are redelivered after the ack timeout.
pub(super) const MAX_REJECTIONS: usize = BULK_REJECTIONS + 10_000;

#[derive(Debug)]
struct Rejection {
    shard: ShardId,
    lsn: Lsn,
    indexes: Range<u32>,
    reason: Option<Arc<str>>,
}

#[derive(Debug, Default)]
pub(super) struct Rejections {
    queue: VecDeque<Rejection>,
    /// Number of entries at the front of the queue that the running job has taken.
    taken: usize,
    /// Number of entries that have left the queue.
    finished: u64,
    /// Set while appends fail.
    retry_at: Option<Instant>,
    /// Whether a rejection without a dead-letter stream was logged.
    pub(super) has_warned: bool,
}

impl Rejections {
    /// Returns when a failed append is retried.
    pub(super) fn timer(&self, now: Instant) -> Option<Instant> {
        self.retry_at.filter(|at| *at > now)
    }

    pub(super) fn has_room(&self) -> bool {
        self.queue.len() < MAX_REJECTIONS
    }

    /// Returns whether the dead-letter stream works, but more slowly than consumers reject records.
    pub(super) fn is_behind(&self) -> bool {
        self.queue.len() > BULK_REJECTIONS && self.retry_at.is_none()
    }

    pub(super) fn push(&mut self, shard: ShardId, lsn: Lsn, indexes: Range<u32>, reason: Option<Arc<str>>) {
        self.queue.push_back(Rejection { shard, lsn, indexes, reason });
    }

    /// Returns the reason of each rejection, by its first record.
    pub(super) fn reasons(&self) -> BTreeMap<(ShardId, Part), &str> {
        let start = |one: &Rejection| (one.shard, Part { lsn: one.lsn, first: one.indexes.start });
        self.queue.iter().map(|one| (start(one), one.reason.as_deref().unwrap_or_default())).collect()
    }
}

impl State {
    /// Returns the records of a rejection that have not been settled since.
    fn still_rejected(&self, one: &Rejection) -> impl Iterator<Item = (Range<u32>, RecordState)> {
        let parts = self.shards.get(&one.shard).map(|shard| shard.window.among(one.lsn, one.indexes.clone()));
        parts.into_iter().flatten().filter(|(_, state)| state.stage == Stage::Rejected)
    }

    /// Returns the job for the oldest rejections, unless one is running.
    pub(super) fn next_rejections(&mut self, now: Instant) -> Option<Job> {
        if self.rejections.queue.is_empty()
            || self.rejections.taken > 0
            || self.rejections.timer(now).is_some()
        {
            return None;
        }
        if !self.has_dead_letter_stream() {
            // It was removed from the policy meanwhile. Records are never dropped.
            let failure = Failure { at: now, delay: None, is_final: true, is_timeout: false, reason: None };
            while let Some(one) = self.rejections.queue.pop_front() {
                for (indexes, state) in self.still_rejected(&one).collect::<Vec<_>>() {
                    self.fail(one.shard, one.lsn, indexes, state, failure);
                }
                self.rejections.finished += 1;
            }
            self.rejections.retry_at = None;
            return None;
        }
        self.rejections.taken = self.rejections.queue.len().min(BULK_REJECTIONS);
        let mut batches: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for one in self.rejections.queue.iter().take(self.rejections.taken) {
            for (indexes, state) in self.still_rejected(one) {
                let part = DeadPart { indexes, deliveries: state.attempts, reason: one.reason.clone() };
                batches.entry((one.shard, one.lsn)).or_default().push(part);
            }
        }
        let batches = batches.into_iter().map(|((shard, lsn), parts)| RejectedBatch { shard, lsn, parts });
        Some(Job::Reject(batches.collect()))
    }

    /// Ends a [`Job::Reject`]. The records that it has not settled are retried later, after the others.
    pub(in crate::subscription) fn end_rejections(&mut self, now: Instant) {
        self.rejections.retry_at = None;
        for _ in 0..std::mem::take(&mut self.rejections.taken) {
            match self.rejections.queue.pop_front().filter(|one| self.still_rejected(one).next().is_some()) {
                Some(failed) => {
                    self.rejections.queue.push_back(failed);
                    self.rejections.retry_at = Some(now + READ_RETRY_DELAY);
                }
                None => self.rejections.finished += 1,
            }
        }
    }

    /// Returns whether the dead letter of a record may be on its way to the store.
    pub(in crate::subscription) fn is_dead_lettering(&self, id: ShardId, record: Part) -> bool {
        let is_rejected = self.state_of(id, record).is_some_and(|state| state.stage == Stage::Rejected);
        is_rejected && self.rejections.taken > 0
    }

    /// Returns the number of rejections so far.
    pub(in crate::subscription) fn rejection_count(&self) -> u64 {
        self.rejections.finished + self.rejections.queue.len() as u64
    }

    /// Returns whether one of the first `count` rejections is about to be appended.
    pub(in crate::subscription) fn is_rejecting(&self, count: u64) -> bool {
        self.rejections.finished < count && self.rejections.retry_at.is_none() && self.ended.is_none()
    }
}
