//! The delivery state machine of one subscription. It makes all decisions, and never waits or does I/O.

mod admission;
mod attached;
mod capacity;
mod claims;
mod consumers;
mod crashes;
mod failures;
mod filling;
mod handover;
mod key_tracking;
mod lanes;
mod new_records;
mod notices;
mod open_jobs;
mod outlook;
mod progress;
mod redelivery;
mod rejections;
mod releases;
mod reports;
mod retries;
mod settling;
mod status;
mod storage;
mod temporary_shards;
mod turns;
mod waiting_times;
mod waits;
mod workloads;

pub(super) use attached::ConsumerSettings;
pub(super) use open_jobs::OpenJob;
pub(super) use progress::Progress;
pub(super) use redelivery::Redelivery;
pub(super) use settling::Sender;
pub(super) use storage::{Restored, Start, UnsavedWindow};

use super::ConsumerId;
use super::ack_window::{AckWindow, Change};
use super::assignment::Assignment;
use super::dead_letter::RejectedBatch;
use super::early_acks::EarlyAcks;
use super::fair_share::FairShares;
use super::leases::Leases;
use super::queue_settings::QueueSettings;
use super::ready_shards::ReadyShards;
use super::record_state::{RecordState, Stage};
use super::shard::{NewRecords, Shard};
use super::wall_clock::WallClock;
use super::window_memory::{NodeWindowMemory, WindowMemory};
use crate::error::ServerError;
use crate::stats::SubscriptionStats;
use attached::Attached;
use claims::Claims;
use hstream_store::{Lsn, ReadLimits, ShardId, StoredBatch};
use outlook::Comparison;
use rejections::Rejections;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use turns::Turns;

/// Delay before a shard is read again after a failure.
const READ_RETRY_DELAY: Duration = Duration::from_secs(1);

/// The dispatcher's next job, which it runs outside the lock.
#[derive(Debug, PartialEq)]
pub(super) enum Job {
    /// Read new batches and hand them to [`State::arrived`].
    Read { shard: ShardId, from: Lsn, limits: ReadLimits },
    /// Extract the `open` records from a batch and pass them to [`State::cut_out`].
    ///
    /// The batch is read unless it is in `stored`. A batch that cannot be unpacked is passed whole.
    Part {
        shard: ShardId,
        to: ConsumerId,
        records: NewRecords,
        open: Vec<Range<u32>>,
        stored: Option<StoredBatch>,
    },
    /// Reread a batch and pass waiting records of it to [`State::again`].
    Redeliver(Redelivery),
    /// Dead-letter records of these sorted batches, call [`State::gone`] for them, and then [`State::end_rejections`].
    ///
    /// Other jobs may run meanwhile.
    Reject(Vec<RejectedBatch>),
    /// Pass the keys of the first of these batches, or of more, to [`State::restore_keys`].
    RestoreKeys { shard: ShardId, batches: Vec<Lsn> },
    /// Pass the keys of new records to [`State::admit`]. The batch is read unless it is in `stored`.
    Keys { shard: ShardId, records: NewRecords, stored: Option<StoredBatch> },
    /// Let other tasks run, and ask again.
    Yield,
    /// Wait for a wake-up, or until this time.
    Wait(Option<Instant>),
}

/// The delivery settings of a subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Rules {
    /// The subscription's name, for logging.
    pub(super) subscription: String,
    /// How long a delivered record may wait for its acknowledgement.
    pub(super) ack_timeout: Duration,
    /// Maximum number of records that consumers hold. 0 delivers nothing.
    pub(super) max_unacked: u64,
    /// Whether a departed consumer's records are redelivered immediately.
    pub(super) redeliver_on_disconnect: bool,
    /// Attempts of a record before it goes to the dead-letter stream; 0 is no limit.
    pub(super) max_deliveries: u32,
}

/// The consumers found full in the current round. Their other shards can be skipped.
#[derive(Debug)]
struct Full {
    found: BTreeSet<ConsumerId>,
    owners: usize,
}

impl Full {
    /// Creates an empty set. `owners` is the maximum number of consumers that own shards.
    fn among(owners: usize) -> Self {
        Full { found: BTreeSet::new(), owners }
    }

    fn add(&mut self, consumer: ConsumerId) {
        self.found.insert(consumer);
    }

    fn has(&self, consumer: Option<ConsumerId>) -> bool {
        consumer.is_some_and(|consumer| self.found.contains(&consumer))
    }

    fn has_all_owners(&self) -> bool {
        self.found.len() >= self.owners
    }
}

/// State of one subscription on this node.
#[derive(Debug)]
pub(super) struct State {
    rules: Rules,
    queue: QueueSettings,
    clock: WallClock,
    /// The clock of the schedules.
    due_clock: WallClock,
    rejections: Rejections,
    shards: BTreeMap<ShardId, Shard>,
    consumers: BTreeMap<ConsumerId, Attached>,
    leases: Leases,
    /// The owners of the shards, unless the subscription is shared.
    assignment: Assignment,
    /// The consumer of a shared subscription that was served last.
    last_served: ConsumerId,
    /// The consumers that have reported idle handlers since they were last sent a record.
    idle: BTreeSet<ConsumerId>,
    /// When unstarted records may next be recalled for idle consumers.
    recall_at: Instant,
    comparison: Comparison,
    claims: Claims,
    ready_shards: ReadyShards,
    /// The shards with due retries, in the order of their turns.
    retrying: VecDeque<ShardId>,
    shares: FairShares,
    /// The number of parts in all ack windows.
    parts: usize,
    /// The number of delayed records in all ack windows.
    delayed: u64,
    /// The number of records in all schedules, and whether the log says that they have reached the memory limit.
    scheduled: usize,
    has_reported_limit: bool,
    memory: WindowMemory,
    incarnation: u64,
    ahead_bytes: usize,
    turns: Turns,
    next_consumer: u64,
    /// Acknowledgements of records not yet delivered.
    early: EarlyAcks,
    /// The stored progress may have changed without an acknowledgement.
    must_save: bool,
    /// A batch was sent since this was cleared, so shards visited earlier may be able to send now.
    sent: bool,
    ended: Option<ServerError>,
    stats: Arc<SubscriptionStats>,
}

impl State {
    pub(super) fn new(
        rules: Rules,
        queue: QueueSettings,
        restored: Restored,
        memory: NodeWindowMemory,
    ) -> Self {
        let Restored { starts, leases, incarnation, clock } = restored;
        let mut next_consumer = 0;
        let next_id = || {
            next_consumer += 1;
            ConsumerId(next_consumer - 1)
        };
        let mut state = State {
            shares: FairShares::new(rules.max_unacked),
            rules,
            queue,
            clock,
            due_clock: clock,
            rejections: Rejections::default(),
            assignment: Assignment::new(starts.iter().map(|start| start.shard)),
            shards: BTreeMap::new(),
            consumers: BTreeMap::new(),
            leases: Leases::restore(leases, incarnation, queue.orders_in_consumers(), next_id, clock.instant),
            last_served: ConsumerId::NONE,
            idle: BTreeSet::new(),
            recall_at: clock.instant,
            comparison: Comparison::default(),
            claims: Claims::default(),
            ready_shards: ReadyShards::default(),
            retrying: VecDeque::new(),
            parts: 0,
            delayed: 0,
            scheduled: 0,
            has_reported_limit: false,
            memory: WindowMemory::of(memory),
            incarnation,
            ahead_bytes: 0,
            turns: Turns::default(),
            next_consumer,
            early: EarlyAcks::default(),
            must_save: false,
            sent: false,
            ended: None,
            stats: Arc::default(),
        };
        starts.into_iter().for_each(|start| state.restore_shard(start));
        state
    }

    /// Sets the statistics that this state updates.
    pub(super) fn counted_by(self, stats: Arc<SubscriptionStats>) -> Self {
        State { stats, ..self }
    }

    /// Applies new rules. Running ack timeouts keep their deadlines, unless the new timeout would end earlier.
    pub(super) fn set_rules(&mut self, rules: Rules, now: Instant) {
        if rules == self.rules {
            return;
        }
        if rules.ack_timeout < self.rules.ack_timeout {
            let latest = now + rules.ack_timeout;
            for id in self.unsettled_shards() {
                let is_later = |state: RecordState| state.stage.is_held() && state.deadline > Some(latest);
                self.change_window(id, |window| {
                    window.change_all(Lsn::MAX, is_later, |state| Change::To(state.until(latest)))
                });
            }
        }
        self.prepare_delivery_limit(rules.max_deliveries);
        // On other subscriptions, later records could overtake the recalled ones after a short pause.
        if rules.max_unacked == 0 && self.queue.shared {
            self.recall_all(|_| true);
        }
        self.shares.resize(rules.max_unacked);
        self.rules = rules;
        self.reassigned(Vec::new());
        self.consumers.values().for_each(|consumer| self.announce_rules(consumer));
    }

    /// Applies a new back-off. Running delays keep their deadlines.
    pub(super) fn set_backoff(&mut self, settings: QueueSettings) {
        let QueueSettings { backoff_base_ms, backoff_max_ms, backoff_on_lost_worker, .. } = settings;
        self.queue = QueueSettings { backoff_base_ms, backoff_max_ms, backoff_on_lost_worker, ..self.queue };
        self.notify_all(&self.backoff_notices());
    }

    pub(super) fn queue_settings(&self) -> QueueSettings {
        self.queue
    }

    /// Stops delivery and ends every consumer's stream with `reason`. The first reason is kept.
    pub(super) fn end(&mut self, reason: ServerError) {
        for consumer in std::mem::take(&mut self.consumers).into_values() {
            consumer.outbox.end(Err(reason.clone()));
        }
        for shard in self.shards.values_mut() {
            shard.drop_ahead();
        }
        self.ahead_bytes = 0;
        self.turns = Turns::default();
        self.ended.get_or_insert(reason);
        self.stats.in_flight(0);
    }

    pub(super) fn ended(&self) -> Option<&ServerError> {
        self.ended.as_ref()
    }

    /// Updates the tail of a shard.
    pub(super) fn tail(&mut self, shard: ShardId, tail: Lsn) {
        if let Some(state) = self.shards.get_mut(&shard) {
            state.tail = state.tail.max(tail);
            self.note(shard);
        }
    }

    /// Forgets a shard whose data is gone.
    pub(super) fn remove_shard(&mut self, id: ShardId) {
        self.change_window(id, |window| {
            window.schedule.trim(Lsn::MAX) + window.change_all(Lsn::MAX, |_| true, |_| Change::Settle)
        });
        if let Some(shard) = self.shards.remove(&id) {
            self.ahead_bytes -= shard.ahead_bytes();
            self.memory.change(shard.accounted.1, 0);
            self.assignment.remove(id);
            self.ready_shards.remove(id);
            self.share_window();
            self.early.remove_shard(id);
        }
    }

    /// Changes the ack window of a shard, and returns the result of `change`, or 0 if the shard is gone.
    fn change_window(&mut self, id: ShardId, change: impl FnOnce(&mut AckWindow) -> u64) -> u64 {
        let changed = self.shards.get_mut(&id).map_or(0, |shard| change(&mut shard.window));
        self.note(id);
        changed
    }

    /// Updates the shares, the memory and `ready_shards`. Call this after every change of a shard.
    fn note(&mut self, id: ShardId) {
        self.account(id);
        if let Some(shard) = self.shards.get(&id) {
            self.ready_shards.note(id, shard.has_data(), shard.timer(self.due_clock));
        }
    }

    fn account(&mut self, id: ShardId) {
        let Some(shard) = self.shards.get_mut(&id) else { return };
        for (consumer, change) in shard.window.take_load_changes() {
            match change > 0 {
                true => self.shares.take(consumer, change.unsigned_abs()),
                false => self.shares.give_back(consumer, change.unsigned_abs()),
            }
        }
        let is_retrying = shard.window.due_retries() > 0;
        match (std::mem::replace(&mut shard.is_retrying, is_retrying), is_retrying) {
            (false, true) => self.retrying.push_back(id),
            (true, false) => {
                self.retrying.retain(|other| *other != id);
                shard.retry_sweep = Range::default();
            }
            _ => {}
        }
        let window = &shard.window;
        let time_bytes = size_of_val(shard.rest_due_ms.as_slice());
        let now = (
            window.parts(),
            window.bytes() + time_bytes,
            window.records_in(Stage::Delayed),
            window.schedule.len(),
        );
        let (parts, bytes, delayed, scheduled) = std::mem::replace(&mut shard.accounted, now);
        self.parts = self.parts + now.0 - parts;
        self.delayed = self.delayed + now.2 - delayed;
        self.scheduled = self.scheduled + now.3 - scheduled;
        self.memory.change(bytes, now.1);
    }

    /// Returns whether every ack window is empty.
    pub(super) fn is_settled(&self) -> bool {
        self.parts == 0 && self.scheduled == 0
    }

    /// Returns the shards whose ack windows have records, or that are in the middle of a batch.
    pub(super) fn unsettled_shards(&self) -> Vec<ShardId> {
        let unsettled =
            self.shards.iter().filter(|(_, shard)| shard.window.last_open().is_some() || shard.begun() > 0);
        unsettled.map(|(id, _)| *id).collect()
    }

    /// Sends any buffered batches that fit, and returns the next job.
    pub(super) fn next_job(&mut self, now: Instant) -> Job {
        self.turns.keep(self.ahead_bytes);
        let job = self.decide(now);
        self.stats.in_flight(self.parts);
        job
    }

    fn decide(&mut self, now: Instant) -> Job {
        self.expire_leases(now);
        self.expire_claims(now);
        self.compare_consumers(now);
        loop {
            if let Some(job) = self.next_rejections(now) {
                return job;
            }
            self.sent = false;
            let must_wait = self.consumers.is_empty() || self.rejections.is_behind();
            let job = if must_wait { Job::Wait(None) } else { self.find_job(now) };
            let Job::Wait(until) = job else { return job };
            if !self.sent {
                let lease_end = self.leases.first_end().map(|(end, _)| end);
                let timers = [
                    until,
                    self.rejections.timer(now),
                    lease_end,
                    self.recall_for_idle(now),
                    self.comparison.timer(),
                    self.claims.first_end(),
                ];
                return self.rest(timers.into_iter().flatten().min(), now);
            }
        }
    }

    fn find_job(&mut self, now: Instant) -> Job {
        let mut round = self.ready_shards.round(now);
        // An upper bound on the number of consumers that own shards.
        let mut full = Full::among(self.consumers.len().min(self.shards.len()));
        if self.queue.shared && self.next_sharing_consumer().is_none() {
            round.only_due();
        }
        while let Some(id) = round.next(&self.ready_shards) {
            let owner = self.owner(id);
            if full.has(owner) && !round.is_due(id) {
                continue;
            }
            let sent = std::mem::take(&mut self.sent);
            let mut job = self.job_of(id, now);
            self.note(id);
            // Retries have their own turns.
            if let Some(retry) = job.take_if(|job| matches!(job, Job::Redeliver(plan) if plan.is_retry())) {
                return retry;
            }
            if self.sent || job.is_some() {
                self.ready_shards.served(id);
            } else if let Some(owner) = owner.filter(|owner| self.is_full(*owner)) {
                full.add(owner);
                // The waiting shard blocks its consumer's other shards, so it must be visited.
                if let Some((first, _)) = self.consumers.get(&owner).and_then(|consumer| consumer.waiting) {
                    round.mark_due(first);
                }
                if full.has_all_owners() {
                    round.only_due();
                }
            }
            self.sent |= sent;
            if let Some(job) = job {
                return job;
            }
        }
        if self.sent {
            return Job::Wait(None);
        }
        if let Some(job) = self.spare_retry(now) {
            return job;
        }
        let window_deadline = self.window_wait_deadline(now);
        let timers = [
            self.ready_shards.next_timer(now),
            window_deadline,
            self.limit_lanes(now),
            self.end_fill_waits(now),
        ];
        Job::Wait(timers.into_iter().flatten().min())
    }

    /// Returns whether the shard has a partly delivered batch.
    pub(super) fn is_in_parts(&self, id: ShardId) -> bool {
        self.shards.get(&id).is_some_and(Shard::is_in_parts)
    }

    /// Returns whether the stored progress has changed without an acknowledgement since the last call.
    pub(super) fn must_save(&mut self) -> bool {
        std::mem::take(&mut self.must_save)
    }

    /// Delays a shard after a failed read.
    pub(super) fn failed(&mut self, id: ShardId, now: Instant) {
        if let Some(shard) = self.shards.get_mut(&id) {
            shard.retry_at = Some(now + READ_RETRY_DELAY);
            self.note(id);
        }
    }
}

#[cfg(test)]
mod tests;
