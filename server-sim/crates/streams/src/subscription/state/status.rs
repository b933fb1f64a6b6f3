//! Describes the unsettled records of a running subscription.

use super::State;
use crate::subscription::part::Part;
use crate::subscription::record_state::{RecordState, Stage, failing_attempts};
use crate::subscription::schedule::Rank;
use crate::subscription::shard::Shard;
use crate::subscription::status::{Blocker, WindowCounts, WindowStatus};
use hstream_store::ShardId;
use hstreamdb_proto::management::JobState;
use tokio::time::Instant;

/// The keys and delays that a status examines in all shards together. It holds the lock meanwhile.
const MAX_EXAMINED: usize = 50_000;
/// The failed keys of a shard that the counters examine to find one that holds back records.
const MAX_COUNTED_KEYS: usize = 1000;

impl State {
    /// Returns the counters. The time does not depend on the number of records.
    pub(in crate::subscription) fn counts(&self) -> WindowCounts {
        let records_in =
            |stage| self.shards.values().map(|shard| shard.window.records_in(stage)).sum::<u64>();
        let awaits_room = self.consumers.values().any(|consumer| consumer.waiting.is_some());
        let stalls = self.shards.iter().filter_map(|(id, shard)| {
            let stall = shard.window.key_order()?.longest_stall(MAX_COUNTED_KEYS)?;
            Some((stall.since.elapsed(), stall.record.id(*id)))
        });
        WindowCounts {
            longest_stall: stalls.max(),
            in_flight: records_in(Stage::Sent) + records_in(Stage::Started),
            delayed: self.delayed,
            held_back: records_in(Stage::Blocked),
            rejected: records_in(Stage::Rejected),
            is_window_full: self.shares.free() == 0 || awaits_room,
            is_memory_full: !self.memory.has_room(),
        }
    }

    pub(in crate::subscription) fn status(&self, now: Instant) -> WindowStatus {
        let attempts = failing_attempts(self.rules.max_deliveries);
        let mut status = WindowStatus {
            counts: self.counts(),
            failing: self.shards.values().map(|shard| shard.window.records_that_failed(attempts)).sum(),
            consumers: self.consumer_count(),
            consumers_without_shard: self.consumers_without_shard(),
            awaits_former: self.leases.awaits_former()
                && self.shards.values().any(|shard| shard.has_former_holders),
            waits: self.current_waits(),
            crashing: self
                .crashing_record()
                .and_then(|(id, record, workers)| Some((self.as_blocker(id, record, 0, now)?, workers))),
            is_crash_ambiguous: self.is_crash_ambiguous(),
            ..WindowStatus::default()
        };
        let open = self.shards.iter().filter(|(_, shard)| shard.window.last_open().is_some());
        let limit = (MAX_EXAMINED / open.clone().count().max(1)).max(1);
        for (id, shard) in open {
            status.blockers.extend(self.blocker(*id, shard, limit, now));
            self.examine_delays(shard, limit, now, &mut status);
            if self.consumers.is_empty() {
                let parts = shard.window.parts_from(Part::default()).take(limit);
                let freed = parts.filter(|(.., state)| self.is_freed_job(*state, now));
                status.counts.in_flight -= freed.map(|(_, indexes, _)| indexes.len() as u64).sum::<u64>();
            }
            status.longest_waits.extend(self.longest_waits(shard, limit).map(|rank| (*id, rank)));
        }
        status
    }

    /// Returns whether a consumer, attached or not, may still start the records that it was sent.
    pub(in crate::subscription) fn has_running_leases(&self) -> bool {
        self.leases.first_end().is_some()
    }

    /// Returns whether the last worker of a queue has left a job behind, which only the next delivery would move.
    fn is_freed_job(&self, state: RecordState, now: Instant) -> bool {
        self.queue.job_queue
            && self.consumers.is_empty()
            && matches!(state.stage, Stage::Sent | Stage::Started)
            && self.job_state(state, now) == JobState::Waiting
    }

    fn consumers_without_shard(&self) -> usize {
        let working = self
            .consumers
            .values()
            .filter(|consumer| !consumer.departing && !consumer.is_stopping() && !consumer.suspended);
        if self.queue.shared { 0 } else { working.count().saturating_sub(self.shards.len()) }
    }

    /// Returns the oldest record and the one that is due last, of both the delayed and the scheduled records.
    fn longest_waits(&self, shard: &Shard, limit: usize) -> impl Iterator<Item = Rank> {
        let window = &shard.window;
        let latest = window.delayed().next_back();
        let mut parts = window.parts_from(Part::default()).take(if latest.is_some() { limit } else { 0 });
        let oldest = parts.find(|(.., state)| state.stage == Stage::Delayed);
        let delayed = oldest.into_iter().chain(latest).filter_map(|(lsn, indexes, state)| {
            Some(Rank {
                due_ms: self.clock.ms_at(state.deadline?),
                record: Part { lsn, first: indexes.start },
            })
        });
        delayed.chain(window.schedule.oldest()).chain(window.schedule.latest())
    }

    /// Finds the next due time. Records whose delay has ended count as waiting, although only delivery moves them.
    fn examine_delays(&self, shard: &Shard, limit: usize, now: Instant, status: &mut WindowStatus) {
        for (examined, (_, indexes, state)) in shard.window.delayed().enumerate() {
            if examined == limit {
                status.is_estimate = true;
                return;
            }
            match state.deadline.filter(|due| *due > now) {
                Some(due) => return status.note_due(self.clock.ms_at(due)),
                None => status.counts.delayed -= indexes.len() as u64,
            }
        }
    }

    fn blocker(&self, id: ShardId, shard: &Shard, limit: usize, now: Instant) -> Option<Blocker> {
        let oldest = || {
            let (lsn, indexes, _) = shard.window.parts_from(Part::default()).next()?;
            Some((Part { lsn, first: indexes.start }, 0))
        };
        let order = shard.window.key_order();
        if let Some(stall) = order.and_then(|order| order.longest_stall(limit)) {
            let blocker = self.as_blocker(id, stall.record, stall.held_back, now)?;
            return Some(Blocker {
                stalled_for: Some(now.saturating_duration_since(stall.since)),
                ..blocker
            });
        }
        let most_blocking = order.and_then(|order| order.most_blocking(limit));
        let (record, held_back) = most_blocking.filter(|(_, held_back)| *held_back > 0).or_else(oldest)?;
        self.as_blocker(id, record, held_back, now)
    }

    fn as_blocker(&self, id: ShardId, record: Part, held_back: u64, now: Instant) -> Option<Blocker> {
        let state = self.state_of(id, record)?;
        let is_due = state.stage == Stage::Delayed && state.deadline.is_some_and(|due| due <= now);
        let state = if is_due || self.is_freed_job(state, now) { state.waiting() } else { state };
        Some(Blocker {
            shard: id,
            record,
            stage: state.stage,
            attempts: state.attempts,
            consumer: self.consumers.get(&state.holder).map(|consumer| consumer.settings.name.clone()),
            due_ms: state.deadline.map(|due| self.clock.ms_at(due)),
            held_back,
            stalled_for: None,
            last_error: self.open_job(id, record, 0, now).and_then(|job| job.last_error).map(str::to_owned),
        })
    }
}
