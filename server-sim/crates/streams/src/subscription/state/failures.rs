//! Handles failed attempts: negative acknowledgements, back-off and rejections.

use super::{Job, MAX_IN_FLIGHT, READ_RETRY_DELAY, State};
use crate::subscription::ConsumerId;
use crate::subscription::ack_window::{Due, Part};
use crate::subscription::attempt::{Attempts, Stage};
use crate::subscription::dead_letter::DeadPart;
use hstream_store::ShardId;
use hstreamdb_proto::directives::MAX_DELAY_MS;
use hstreamdb_proto::id_runs::Run;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Maximum number of parts that wait for the dead-letter stream, which bounds their reasons to 10 MB. Further parts
/// are redelivered after the ack timeout.
pub(super) const MAX_REJECTIONS: usize = 10_000;

/// The parts that wait for their append to the dead-letter stream. They need no attached consumer.
#[derive(Debug, Default)]
pub(super) struct Rejections {
    queue: VecDeque<(ShardId, Part, Option<Arc<str>>)>,
    /// Number of entries that have left the queue.
    finished: u64,
    /// Set while appends fail.
    retry_at: Option<Instant>,
    /// Whether a rejection without a dead-letter stream was logged.
    has_warned: bool,
}

impl Rejections {
    /// Returns when a failed append is retried.
    pub(super) fn timer(&self) -> Option<Instant> {
        self.retry_at
    }
}

impl State {
    pub(in crate::subscription) fn has_dead_letter_stream(&self) -> bool {
        self.rules.max_deliveries > 0
    }

    /// Ends an attempt as failed. The records are redelivered after the delay, or dead-lettered if it was their last.
    pub(super) fn nack(
        &mut self,
        id: ConsumerId,
        run: Run,
        delay_ms: Option<u64>,
        reason: Option<&Arc<str>>,
        now: Instant,
    ) {
        let delay = delay_ms.map(|ms| Duration::from_millis(ms.min(MAX_DELAY_MS)));
        for (part, attempts) in self.failed_parts(run, |holder, attempts| attempts.may_run_at(holder == id)) {
            if self.rules.max_deliveries > 0 && attempts.count >= self.rules.max_deliveries {
                self.queue_rejection(run.shard_id, part, attempts, reason, now);
            } else {
                let delay = delay.unwrap_or_else(|| self.queue.backoff(attempts.count));
                self.delay(run.shard_id, part, attempts, now + delay);
            }
        }
        self.note(run.shard_id);
    }

    /// Sends records to the dead-letter stream. Like an acknowledgement, this is valid from any consumer.
    pub(super) fn reject(&mut self, run: Run, reason: Option<&Arc<str>>, now: Instant) {
        let applies = |_, attempts: Attempts| !matches!(attempts.stage, Stage::Blocked | Stage::Rejected);
        for (part, attempts) in self.failed_parts(run, applies) {
            self.queue_rejection(run.shard_id, part, attempts, reason, now);
        }
        self.note(run.shard_id);
    }

    /// Returns the parts of `run` with their attempts, including the one that failed.
    fn failed_parts(
        &mut self,
        run: Run,
        applies: impl Fn(ConsumerId, Attempts) -> bool,
    ) -> Vec<(Part, Attempts)> {
        // A part that cannot be split would take other records with it. The ack timeout applies instead.
        if self.in_flight >= MAX_IN_FLIGHT {
            return Vec::new();
        }
        let parts = self.parts_of(run, applies);
        let Some(shard) = self.shards.get(&run.shard_id) else { return Vec::new() };
        parts.into_iter().filter_map(|part| Some((part, shard.window.attempts(part)?.running()))).collect()
    }

    /// Starts the back-off of a part whose attempt has timed out or lost its consumer. Returns false if none applies.
    pub(super) fn back_off(&mut self, id: ShardId, part: Part, attempts: Attempts) -> bool {
        let backoff = self.queue.backoff(attempts.count);
        if backoff.is_zero() || !attempts.has_run() {
            return false;
        }
        let Some(failed_at) = self.shards.get(&id).and_then(|shard| shard.window.deadline(part)) else {
            return false;
        };
        self.delay(id, part, attempts, failed_at + backoff);
        true
    }

    fn delay(&mut self, id: ShardId, part: Part, attempts: Attempts, until: Instant) {
        self.hold_back(id, part, attempts.held_back(Stage::Delayed), Due::At(until));
        if let Some(shard) = self.shards.get_mut(&id) {
            shard.last_delayed = shard.last_delayed.max(part.lsn);
            self.must_save = true;
        }
    }

    fn hold_back(&mut self, id: ShardId, part: Part, attempts: Attempts, due: Due) {
        let held = self.shards.get_mut(&id).and_then(|shard| shard.window.hold_back(part, attempts, due));
        if let Some((from, records)) = held {
            self.shares.hand_over(from, ConsumerId::NONE, u64::from(records));
        }
    }

    fn queue_rejection(
        &mut self,
        id: ShardId,
        part: Part,
        attempts: Attempts,
        reason: Option<&Arc<str>>,
        now: Instant,
    ) {
        if self.rules.max_deliveries == 0 || self.rejections.queue.len() >= MAX_REJECTIONS {
            return self.keep_rejected(id, part, attempts, now);
        }
        self.hold_back(id, part, attempts.held_back(Stage::Rejected), Due::Never);
        self.rejections.queue.push_back((id, part, reason.cloned()));
    }

    /// Schedules the redelivery of a rejected part that cannot be dead-lettered. Records are never dropped.
    fn keep_rejected(&mut self, id: ShardId, part: Part, attempts: Attempts, now: Instant) {
        if self.rules.max_deliveries == 0 && !std::mem::replace(&mut self.rejections.has_warned, true) {
            tracing::warn!(
                subscription = self.rules.subscription,
                "a consumer rejects records, but the subscription has no dead-letter stream; they are redelivered"
            );
        }
        let delay = self.queue.backoff(attempts.count).max(self.rules.ack_timeout);
        self.delay(id, part, attempts, now + delay);
    }

    /// Returns the job for the oldest rejection, and for those of the same batch that follow it.
    pub(super) fn next_rejections(&mut self, now: Instant) -> Option<Job> {
        if self.rejections.retry_at.is_some_and(|at| at > now) {
            return None;
        }
        while let Some(&(id, first, _)) = self.rejections.queue.front() {
            let window = self.shards.get(&id).map(|shard| &shard.window);
            let of_batch = self.rejections.queue.iter().map_while(|(shard, part, reason)| {
                let window = window.filter(|_| (*shard, part.lsn) == (id, first.lsn))?;
                let (open, deliveries) = (window.open(*part)?, window.attempts(*part)?.count);
                Some(DeadPart { part: *part, open, deliveries, reason: reason.clone() })
            });
            match window.and_then(|window| window.attempts(first)) {
                Some(_) if self.rules.max_deliveries > 0 => {
                    return Some(Job::Reject { shard: id, parts: of_batch.collect() });
                }
                // The dead-letter stream was removed from the policy meanwhile.
                Some(attempts) => self.keep_rejected(id, first, attempts, now),
                None => {}
            }
            self.rejected(1);
            self.note(id);
        }
        self.rejections.retry_at = None;
        None
    }

    /// Ends a [`Job::Reject`] of this many parts, after [`State::gone`] was called for each.
    pub(in crate::subscription) fn rejected(&mut self, parts: usize) {
        let Rejections { queue, finished, retry_at, .. } = &mut self.rejections;
        *finished += queue.drain(..parts.min(queue.len())).len() as u64;
        *retry_at = None;
    }

    /// Ends a failed [`Job::Reject`]. Its parts are retried after the others.
    pub(in crate::subscription) fn rejection_failed(&mut self, parts: usize, now: Instant) {
        let Rejections { queue, retry_at, .. } = &mut self.rejections;
        queue.rotate_left(parts.min(queue.len()));
        *retry_at = Some(now + READ_RETRY_DELAY);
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
