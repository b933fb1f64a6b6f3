//! Ends timeouts and delays, and sends the records that wait in the ack window.

use super::failures::Failure;
use super::{Job, State};
use crate::subscription::ConsumerId;
use crate::subscription::ack_window::{Change, Queue};
use crate::subscription::delivery::Outgoing;
use crate::subscription::part::{Part, WHOLE_BATCH, count};
use crate::subscription::record_state::{NO_MESSAGE, RecordState, Stage};
use hstream_store::{Lsn, ShardId};
use hstreamdb_proto::directives::Directive;
use hstreamdb_proto::leases::LeaseDirective;
use hstreamdb_proto::management::NO_DELIVERY_LIMIT;
use std::ops::Range;
use std::time::Duration;
use tokio::time::Instant;

/// A consumer with a lease that has been silent for this long may be unable to extend its deadlines.
const MAX_SILENCE: Duration = Duration::from_millis(500);
/// One read for redeliveries covers at most this many batches, and is planned from at most this many parts.
const MAX_READ_AHEAD_BATCHES: u64 = 256;
const MAX_READ_AHEAD_PARTS: usize = 1024;
/// Scheduled records with scattered times are in fewer nearby batches than this, and the ones between are not needed.
const MIN_SCHEDULED_BATCHES: usize = 4;

/// Waiting records of one batch to send to a consumer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::subscription) struct Redelivery {
    pub(in crate::subscription) shard: ShardId,
    pub(in crate::subscription) lsn: Lsn,
    pub(in crate::subscription) open: Vec<Range<u32>>,
    to: ConsumerId,
    state: RecordState,
}

impl Redelivery {
    pub(super) fn is_retry(&self) -> bool {
        self.state.is_retry
    }
}

impl State {
    /// Returns the next job of a shard. Waiting records precede new ones, but retries only in their turn.
    pub(super) fn job_of(&mut self, id: ShardId, now: Instant) -> Option<Job> {
        let shard = self.shards.get_mut(&id)?;
        if shard.retry_at.is_some_and(|at| at > now) {
            return None;
        }
        shard.retry_at = None;
        while let Some((lsn, indexes, state)) = self.shards.get(&id)?.window.first_due(now) {
            self.deadline_passed(id, lsn, indexes, state, now);
        }
        self.update_due(id, now);
        self.update_lane_limit(id);
        self.update_key_order(id);
        let first_waiting = self.shards.get(&id)?.window.first_waiting();
        self.retry_in_turn(id)
            .or_else(|| {
                first_waiting.and_then(|(queue, first)| self.plan_redelivery(id, queue, first, u64::MAX))
            })
            .or_else(|| self.next_claimed_keys(id))
            .or_else(|| self.next_unkeyed(id))
            .or_else(|| self.send_new(id, now))
    }

    fn deadline_passed(
        &mut self,
        id: ShardId,
        lsn: Lsn,
        indexes: Range<u32>,
        state: RecordState,
        now: Instant,
    ) {
        let holder = self.consumers.get(&state.holder);
        let lease = self.leases.get(state.holder).filter(|_| self.leases.is_running(state.holder));
        let is_silent = lease.is_some_and(|lease| lease.heard_at + MAX_SILENCE < now);
        let is_in_outbox =
            state.message != NO_MESSAGE && holder.is_some_and(|holder| !holder.outbox.took(state.message));
        let deadline = match state.stage {
            Stage::Sent if holder.is_some() => Some(self.prefetch_expired(id, state.holder, now)),
            Stage::Sent if lease.is_some() => Some(now + self.rules.ack_timeout),
            // A redelivery would only duplicate the records.
            Stage::Started if is_in_outbox && self.is_only_receiver(id, state.holder) => {
                Some(now + self.rules.ack_timeout)
            }
            Stage::Started if is_silent && self.lease_decides(state.holder) => Some(now + MAX_SILENCE / 2),
            // An earlier record of the key has not been acknowledged, so these run again after it.
            Stage::Started if state.is_acknowledged => {
                self.sent = true;
                self.change_window(id, |window| {
                    window.change(lsn, indexes, |_, _| Change::To(state.withdrawn(None)))
                });
                return;
            }
            _ if state.has_run() => {
                let at = state.deadline.unwrap_or(now);
                let reason = state.loss_reason(self.queue.job_queue).map(Into::into);
                let failure =
                    Failure { at, delay: None, is_final: false, is_timeout: true, reason: reason.as_ref() };
                return self.fail(id, lsn, indexes, state, failure);
            }
            _ => None,
        };
        self.sent |= deadline.is_none() && state.stage.is_held();
        let next = deadline.map_or(state.waiting(), |deadline| state.until(deadline));
        self.change_window(id, |window| {
            window.change(
                lsn,
                indexes,
                |_, current| if current == state { Change::To(next) } else { Change::Keep },
            )
        });
    }

    /// Returns whether the attempts of a silent consumer last until it is heard again or its lease ends.
    ///
    /// Under strict order, it does not know yet that it must stop. Otherwise a timeout would hide its crash, and its
    /// records would all use up their attempts alike.
    fn lease_decides(&self, holder: ConsumerId) -> bool {
        self.queue.strict_order || self.has_dead_letter_stream() || self.redelivers_at_lease_end(holder)
    }

    /// Returns whether a redelivery of a shard's records would go to this consumer again.
    fn is_only_receiver(&self, id: ShardId, holder: ConsumerId) -> bool {
        if self.queue.shared { !self.has_substitute(holder) } else { self.owner(id) == Some(holder) }
    }

    /// Selects up to `max` records of a queue that fit in one message, beginning at `from`.
    pub(super) fn plan_redelivery(&mut self, id: ShardId, queue: Queue, from: Part, max: u64) -> Option<Job> {
        let (to, room) = self.capacity(id)?;
        self.turns.begin_job()?;
        let consumer = self.consumers.get(&to)?;
        let is_divided = consumer.settings.kind.reports_starts() || self.is_ordered_fetch(to);
        let max_deliveries = self.rules.max_deliveries;
        // Without a delivery limit, there is time to repeat a failed batch once as it was.
        let has_limit = !matches!(max_deliveries, 0 | NO_DELIVERY_LIMIT);
        let excused = consumer.workload.excused_failures.max(u64::from(!has_limit));
        let window = &mut self.shards.get_mut(&id)?.window;
        let (lsn, _, first) = window.queued(queue, from).next()?;
        let goes_with_first = |(of, _, state): &(Lsn, _, RecordState)| *of == lsn && state.goes_with(first);
        if is_divided && first.divided(1, excused) != first {
            let failed: Vec<_> = window
                .queued(queue, from)
                .take_while(goes_with_first)
                .map(|(_, indexes, _)| indexes)
                .collect();
            let records = count(&failed);
            for indexes in failed {
                window.change(lsn, indexes, |_, state| Change::To(state.divided(records, excused)));
            }
        }
        let (_, _, state) = window.queued(queue, from).next()?;
        let portion = if is_divided { state.portion(max_deliveries) } else { u32::MAX };
        let mut left = portion.min(u32::try_from(room.records.min(max)).unwrap_or(u32::MAX));
        let mut open: Vec<Range<u32>> = Vec::new();
        for (_, indexes, _) in
            window.queued(queue, from).take_while(|(of, _, other)| *of == lsn && other.goes_with(state))
        {
            let end = indexes.end.min(indexes.start.saturating_add(left));
            left -= end - indexes.start;
            match open.last_mut() {
                Some(last) if last.end == indexes.start => last.end = end,
                // The ids of a message ascend, but those of scheduled records need not.
                Some(last) if last.end > indexes.start => break,
                _ => open.push(indexes.start..end),
            }
            if left == 0 {
                break;
            }
        }
        Some(Job::Redeliver(Redelivery { shard: id, lsn, open, to, state }))
    }

    /// Returns the first batches with waiting records, as far as they are close together and the consumer has room.
    pub(in crate::subscription) fn batches_due_with(&self, plan: &Redelivery) -> Vec<Lsn> {
        let (Some(shard), Some((_, room))) = (self.shards.get(&plan.shard), self.with_room(plan.to)) else {
            return Vec::new();
        };
        let records = room.records.min(shard.lane_room(plan.to));
        let parts = usize::try_from(records).unwrap_or(usize::MAX).min(MAX_READ_AHEAD_PARTS);
        let near = plan.lsn..plan.lsn.saturating_add(MAX_READ_AHEAD_BATCHES);
        let queue = Queue::of(plan.state);
        let waiting = shard.window.queued(queue, Part::start_of(plan.lsn)).take(parts).map(|(lsn, ..)| lsn);
        let mut batches: Vec<Lsn> = waiting.take_while(|lsn| near.contains(lsn)).collect();
        batches.sort_unstable();
        batches.dedup();
        let is_scattered = queue == Queue::Joined && batches.len() < MIN_SCHEDULED_BATCHES;
        batches.truncate(if is_scattered { 0 } else { room.messages });
        batches
    }

    /// Returns the records of a batch that may be sent soon, or nothing while part of it has yet to enter the window.
    pub(in crate::subscription) fn remainder(&self, id: ShardId, lsn: Lsn) -> Vec<Range<u32>> {
        let window =
            self.shards.get(&id).map(|shard| &shard.window).filter(|window| window.position() >= lsn);
        let Some(window) = window else { return Vec::new() };
        let scheduled = window.schedule.soon_due(lsn);
        let mut needed: Vec<_> = window.among(lsn, WHOLE_BATCH).map(|(indexes, _)| indexes).collect();
        needed.extend(scheduled.map(|index| index..index + 1));
        needed.sort_unstable_by_key(|indexes| indexes.start);
        needed.dedup();
        needed
    }

    pub(in crate::subscription) fn has_delayed_records(&self, id: ShardId, lsn: Lsn) -> bool {
        let mut parts =
            self.shards.get(&id).into_iter().flat_map(|shard| shard.window.among(lsn, WHOLE_BATCH));
        parts.any(|(_, state)| state.stage == Stage::Delayed)
    }

    /// Takes the result of a [`Job::Redeliver`]. A batch that cannot be unpacked arrives whole.
    pub(in crate::subscription) fn again(&mut self, plan: &Redelivery, mut outgoing: Outgoing, now: Instant) {
        let &Redelivery { shard: id, lsn, to, state, .. } = plan;
        let (Some(shard), Some(consumer)) = (self.shards.get(&id), self.consumers.get(&to)) else { return };
        // A report may have settled, started or delayed records meanwhile.
        let parts = plan.open.iter().flat_map(|indexes| shard.window.among(lsn, indexes.clone()));
        let unchanged: usize =
            parts.filter(|(_, now)| now.goes_with(state)).map(|(indexes, _)| indexes.len()).sum();
        if unchanged != count(&plan.open) as usize || !self.may_receive(id, to) {
            return;
        }
        let records = outgoing.records();
        let max_deliveries = self.rules.max_deliveries;
        let sent = if outgoing.indexes() == plan.open { plan.open.clone() } else { vec![WHOLE_BATCH] };
        let state = state.with_attempt_left(max_deliveries);
        if let Some(warning) =
            state.warning(max_deliveries).filter(|_| consumer.settings.kind.reports_starts())
        {
            outgoing.add(warning.entry());
        }
        if state.is_crashing() && consumer.settings.kind.reports_starts() {
            outgoing.add(LeaseDirective::LostWorkers(state.lost_workers.into()).entry());
        }
        // Without a count, the consumer would take an overtaken record for a redelivery.
        if consumer.settings.kind.counts_deliveries() && (state.attempts > 0 || state.was_scheduled) {
            outgoing.add(Directive::Deliveries(state.attempts.saturating_add(1)).entry());
        }
        let Some(delivery) = self.push(id, to, outgoing, now) else { return self.stats.not_resent(records) };
        match plan.open.last().filter(|_| plan.is_retry()) {
            Some(last) => self.count_retries(id, to, records, Part { lsn, first: last.end }, now),
            None => self.count_others(to, records),
        }
        if state.deliveries > 0 || state.attempts > 0 {
            self.stats.resent(records);
        }
        let send = |_, state: RecordState| match state.stage {
            Stage::Waiting => Change::To(state.with_attempt_left(max_deliveries).sent(delivery)),
            _ => Change::Keep,
        };
        self.change_window(id, |window| {
            sent.into_iter().map(|indexes| window.change(lsn, indexes, send)).sum()
        });
        if self.is_ordered_fetch(to) && state.portion(max_deliveries) != u32::MAX {
            // Further records would fail together with this group.
            self.shares.limit(to, 0);
        }
    }

    /// Returns whether a consumer is a short fetch, in which a bad record would stall the keys of the others.
    fn is_ordered_fetch(&self, id: ConsumerId) -> bool {
        let is_fetch =
            self.consumers.get(&id).is_some_and(|consumer| consumer.settings.record_limit.is_some());
        is_fetch && self.queue.orders_in_consumers()
    }
}
