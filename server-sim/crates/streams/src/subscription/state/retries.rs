//! Shares a consumer's time between retries and other records.
//!
//! A retry is a record that its consumer has failed or postponed. While both kinds wait, retries get at most a third of
//! the handlers' time. See `docs/decisions/0080-fair-scheduling.md`.

use super::{Job, State};
use crate::subscription::ConsumerId;
use crate::subscription::ack_window::Queue;
use crate::subscription::part::Part;
use hstream_store::ShardId;
use hstreamdb_proto::workload::{Activity, Lanes, Workload};
use std::collections::BTreeMap;
use tokio::time::Instant;

/// Other records get this multiple of the time of retries.
const OTHERS_PER_RETRY: f64 = 2.0;
/// Retries may exceed their share by the time of this many successful records, so that a rare one never waits.
const BURST_RECORDS: f64 = 32.0;
const MAX_FAILURE_COST: u64 = 1_000_000;
/// A consumer gets retries beyond their share while it has fewer unstarted records than this, whatever its pace.
const MIN_SPARE_RECORDS: u64 = 16;

/// The number of retries that a consumer was sent in about the last second.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct RetryPace(Option<(f64, Instant)>);

impl RetryPace {
    fn at(self, now: Instant) -> f64 {
        self.0.map_or(0.0, |(records, at)| records / now.saturating_duration_since(at).as_secs_f64().exp())
    }

    fn count(&mut self, records: usize, now: Instant) {
        self.0 = Some((self.at(now) + records as f64, now));
    }
}

pub(super) fn failure_cost(workload: &Workload) -> f64 {
    workload.failure_cost.clamp(1, MAX_FAILURE_COST) as f64
}

impl State {
    /// Returns whether a consumer receives its retries in record order, and before all later records.
    fn keeps_record_order(&self, to: ConsumerId) -> bool {
        self.rules.max_unacked == 1 || !self.kind_of(to).reports_failures()
    }

    /// Returns the number of retries that a consumer may receive ahead of other records.
    pub(super) fn retry_allowance(&self, to: ConsumerId) -> u64 {
        let consumer = self.consumers.get(&to).filter(|_| !self.keeps_record_order(to));
        consumer.map_or(u64::MAX, |consumer| {
            (BURST_RECORDS / failure_cost(&consumer.workload) - consumer.retry_debt).ceil() as u64
        })
    }

    /// Returns whether records in a shard's window precede its new ones.
    pub(super) fn has_earlier_records(&self, id: ShardId, to: ConsumerId) -> bool {
        self.shards.get(&id).is_some_and(|shard| {
            shard.window.waiting().next().is_some()
                || (shard.window.due_retries() > 0 && self.retry_allowance(to) > 0)
        })
    }

    /// Returns the number of retries that are due in all shards.
    pub(super) fn due_retries(&self) -> u64 {
        self.retrying
            .iter()
            .filter_map(|id| self.shards.get(id))
            .map(|shard| shard.window.due_retries())
            .sum()
    }

    /// Plans retries that precede the other records of a shard. They can be of any shard of the same consumer.
    pub(super) fn retry_in_turn(&mut self, id: ShardId) -> Option<Job> {
        self.retrying.front()?;
        let (to, _) = self.capacity(id)?;
        if self.keeps_record_order(to) {
            let window = &self.shards.get(&id)?.window;
            let first_of = |queue| window.queue(queue).first().copied();
            let first = first_of(Queue::Retries)
                .filter(|first| first_of(Queue::Others).is_none_or(|other| *first < other))?;
            return self.plan_redelivery(id, Queue::Retries, first, u64::MAX);
        }
        let allowance = Some(self.retry_allowance(to)).filter(|allowance| *allowance > 0)?;
        // Smaller batches would cost a batch handler more time, not less.
        let max = if self.consumers.get(&to)?.workload.call_records == 1 { allowance } else { u64::MAX };
        let can_send =
            |other: &ShardId| self.owner(*other) == self.owner(id) && self.capacity(*other).is_some();
        self.plan_retry(self.retrying.iter().position(can_send)?, max)
    }

    /// Plans retries beyond their share. Call this when there is nothing else to send.
    pub(super) fn spare_retry(&mut self, now: Instant) -> Option<Job> {
        self.retrying.front()?;
        self.consumers.keys().find_map(|id| self.with_room(*id))?;
        let mut unstarted = BTreeMap::new();
        let (position, max) = self.retrying.iter().enumerate().find_map(|(position, id)| {
            let (to, _) = self.capacity(*id)?;
            if !self.paces_retries(*id, to) {
                return Some((position, u64::MAX));
            }
            let count = || self.shards.values().map(|shard| shard.window.load_of(to).sent).sum::<u64>();
            Some((position, self.spare_room(to, *unstarted.entry(to).or_insert_with(count), now)?))
        })?;
        self.plan_retry(position, max)
    }

    /// Returns whether a shard's retries would queue in a consumer, ahead of the records that are appended next. On a
    /// shared subscription, the credit prevents that.
    fn paces_retries(&self, id: ShardId, to: ConsumerId) -> bool {
        let consumer = self.consumers.get(&to).filter(|_| !self.queue.shared);
        consumer.is_some_and(|consumer| match consumer.workload.activity {
            Activity::Unknown | Activity::Filling => false,
            // The idle handler may be able to run them.
            Activity::Ordered | Activity::Crowded => {
                consumer.workload.backlog == Some(Lanes::Shards)
                    && self.shards.get(&id).is_some_and(|shard| shard.window.load_of(to).sent > 0)
            }
            Activity::Idle | Activity::Busy | Activity::Paused | Activity::Stopping => true,
        })
    }

    /// Returns the most retries for the next message, unless the consumer has work for half a second. The limit doubles
    /// with each round trip in which it starts all of them.
    fn spare_room(&self, to: ConsumerId, unstarted: u64, now: Instant) -> Option<u64> {
        let consumer = self.consumers.get(&to)?;
        let per_call = consumer.workload.call_records;
        let least = MIN_SPARE_RECORDS.max(per_call.saturating_mul(2));
        let room = least.saturating_add(consumer.retry_pace.at(now) as u64 / 2).saturating_sub(unstarted);
        (room > 0).then_some(if per_call == 1 { room.max(MIN_SPARE_RECORDS) } else { u64::MAX })
    }

    /// Plans the next retries of the shard at `position` in `retrying`. Shards take turns, and so do their records.
    fn plan_retry(&mut self, position: usize, max: u64) -> Option<Job> {
        let id = *self.retrying.get(position)?;
        let first = self.shards.get_mut(&id)?.next_retry()?;
        let job = self.plan_redelivery(id, Queue::Retries, first, max)?;
        self.retrying.remove(position);
        self.retrying.push_back(id);
        Some(job)
    }

    /// Counts retries that were sent, up to the record before `end`. Those beyond the allowance delayed no other
    /// record.
    pub(super) fn count_retries(
        &mut self,
        id: ShardId,
        to: ConsumerId,
        records: usize,
        end: Part,
        now: Instant,
    ) {
        let is_charged = !self.keeps_record_order(to) && self.retry_allowance(to) > 0;
        if let Some(consumer) = self.consumers.get_mut(&to) {
            consumer.retry_debt += if is_charged { records as f64 } else { 0.0 };
            consumer.retry_pace.count(records, now);
        }
        if let Some(shard) = self.shards.get_mut(&id) {
            shard.retry_sweep.start = end;
        }
    }

    /// Counts other records that were sent. Retries save up their share only while they wait.
    pub(super) fn count_others(&mut self, to: ConsumerId, records: usize) {
        let has_retries = self.retrying.iter().any(|id| self.is_receiver(*id, to));
        let max_saved = if has_retries { self.rules.max_unacked as f64 } else { 0.0 };
        if let Some(consumer) = self.consumers.get_mut(&to) {
            let per_retry = OTHERS_PER_RETRY * failure_cost(&consumer.workload);
            consumer.retry_debt =
                (consumer.retry_debt - records as f64 / per_retry).max(-max_saved / per_retry);
        }
    }
}
