//! The delivery state machine of one subscription. It makes all decisions, and never waits or does I/O.

mod admission;
mod attached;
mod consumers;
mod failures;
mod new_records;
mod redelivery;
mod reports;
mod temporary_shards;

pub(super) use admission::WallClock;
pub(super) use attached::ConsumerSettings;

use super::ConsumerId;
use super::ack_window::{AckedAhead, Part};
use super::assignment::Assignment;
use super::dead_letter::DeadPart;
use super::early_acks::EarlyAcks;
use super::fair_share::FairShares;
use super::queue_settings::QueueSettings;
use super::ready_shards::ReadyShards;
use super::removals::ReadCursor;
use super::shard::{NewRecords, Shard};
use crate::error::ServerError;
use crate::stats::SubscriptionStats;
use attached::Attached;
use failures::Rejections;
use hstream_store::{Lsn, ReadLimits, ShardId, StoredBatch};
use hstreamdb_proto::api::RecordId;
use hstreamdb_proto::id_runs::{self, Run};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Delay before a shard is read again after a failure.
const READ_RETRY_DELAY: Duration = Duration::from_secs(1);

/// The message number of a part that could not be queued, and is due immediately.
const NEVER_SENT: u64 = u64::MAX;

/// Maximum number of parts in flight, which bounds memory regardless of `maxUnackedRecords`.
const MAX_IN_FLIGHT: usize = 1 << 20;

/// Delay before retrying when the node's delivery memory is exhausted.
const MEMORY_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The dispatcher's next job, which it runs outside the lock.
#[derive(Debug, PartialEq)]
pub(super) enum Job {
    /// Read new batches and hand them to [`State::arrived`].
    Read { shard: ShardId, from: Lsn, limits: ReadLimits },
    /// Extract the `open` records from a batch and pass them to [`State::cut_out`].
    ///
    /// The batch is read unless it is in `stored`. A batch that cannot be unpacked is passed whole.
    Part { shard: ShardId, records: NewRecords, open: Vec<Range<u32>>, stored: Option<StoredBatch> },
    /// Reread a batch and pass a part's unacknowledged records to [`State::again`].
    Redeliver { shard: ShardId, part: Part, open: Vec<Range<u32>> },
    /// Reread a batch, dead-letter a part's unacknowledged records, and call [`State::gone`].
    DeadLetter { shard: ShardId, part: Part, open: Vec<Range<u32>>, deliveries: u32 },
    /// Dead-letter parts of one batch, call [`State::gone`] for each, and then [`State::rejected`].
    Reject { shard: ShardId, parts: Vec<DeadPart> },
    /// Pass the keys of new records to [`State::admit`]. The batch is read unless it is in `stored`.
    Keys { shard: ShardId, records: NewRecords, stored: Option<StoredBatch> },
    /// Wait for a wake-up, or until this time.
    Wait(Option<Instant>),
}

/// The delivery settings of a subscription.
#[derive(Debug, Clone)]
pub(super) struct Rules {
    /// The subscription's name, for logging.
    pub(super) subscription: String,
    /// How long a delivered record may wait for its acknowledgement.
    pub(super) ack_timeout: Duration,
    /// Maximum number of unacknowledged records. 0 delivers nothing.
    pub(super) max_unacked: u64,
    /// Whether a departed consumer's records are redelivered immediately.
    pub(super) redeliver_on_disconnect: bool,
    /// Attempts of a record before it goes to the dead-letter stream; 0 is no limit.
    pub(super) max_deliveries: u32,
}

/// The position at which a shard resumes.
#[derive(Debug, Clone)]
pub(super) struct Start {
    pub(super) shard: ShardId,
    /// Everything up to this LSN is acknowledged or skipped.
    pub(super) done: Lsn,
    /// The durable checkpoint, if there is one.
    pub(super) checkpoint: Option<Lsn>,
    /// Acknowledged records after the checkpoint.
    pub(super) acked: AckedAhead,
}

/// The progress of one shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Progress {
    pub(super) shard: ShardId,
    /// Everything up to here is acknowledged.
    pub(super) committed: Lsn,
    /// Everything up to this LSN was delivered. The next batch may be partly delivered.
    pub(super) delivered: Lsn,
    /// Number of records after `delivered` that are already delivered or acknowledged.
    pub(super) begun: u64,
    /// Records delivered and not acknowledged.
    pub(super) unacked: u64,
    /// The batch of the last unacknowledged record.
    pub(super) open: Option<Lsn>,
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
    rejections: Rejections,
    shards: BTreeMap<ShardId, Shard>,
    consumers: BTreeMap<ConsumerId, Attached>,
    assignment: Assignment,
    ready_shards: ReadyShards,
    shares: FairShares,
    in_flight: usize,
    ahead_bytes: usize,
    next_consumer: u64,
    /// Acknowledgements of records not yet delivered.
    early: EarlyAcks,
    /// Records were skipped or delayed, so the stored progress may change without an acknowledgement.
    must_save: bool,
    /// A batch was sent since this was cleared, so shards visited earlier may be able to send now.
    sent: bool,
    ended: Option<ServerError>,
    stats: Arc<SubscriptionStats>,
}

impl State {
    pub(super) fn new(rules: Rules, starts: impl IntoIterator<Item = Start>, now: Instant) -> Self {
        let mut early = EarlyAcks::default();
        let mut shards = BTreeMap::new();
        for Start { shard, done, checkpoint, acked } in starts {
            shards.insert(shard, Shard::new(done, checkpoint, now));
            for (lsn, records) in acked.into_iter().filter(|(lsn, _)| *lsn > done) {
                early.restore(shard, lsn, records);
            }
        }
        State {
            shares: FairShares::new(rules.max_unacked),
            rules,
            queue: QueueSettings::default(),
            clock: WallClock { instant: now, ms: 0 },
            rejections: Rejections::default(),
            assignment: Assignment::new(shards.keys().copied()),
            shards,
            consumers: BTreeMap::new(),
            ready_shards: ReadyShards::default(),
            in_flight: 0,
            ahead_bytes: 0,
            next_consumer: 0,
            early,
            must_save: false,
            sent: false,
            ended: None,
            stats: Arc::default(),
        }
    }

    /// Sets the statistics that this state updates.
    pub(super) fn counted_by(self, stats: Arc<SubscriptionStats>) -> Self {
        State { stats, ..self }
    }

    /// Applies a new policy. Running ack timeouts keep their deadlines.
    pub(super) fn set_policy(&mut self, redeliver_on_disconnect: bool, max_deliveries: u32) {
        self.rules.redeliver_on_disconnect = redeliver_on_disconnect;
        self.rules.max_deliveries = max_deliveries;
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
        self.ended.get_or_insert(reason);
        self.stats.in_flight(0);
    }

    pub(super) fn ended(&self) -> Option<&ServerError> {
        self.ended.as_ref()
    }

    /// Acknowledges records, and returns true if any were in flight. Unknown and duplicate ids are ignored.
    ///
    /// If the consumer is `informed` of the incarnation, acknowledgements of undelivered records are kept,
    /// and applied when delivery reaches them.
    pub(super) fn ack(&mut self, ids: &[RecordId], informed: bool) -> bool {
        let mut changed = false;
        for runs in id_runs::runs(ids).chunk_by(|one, next| one.shard_id == next.shard_id) {
            let Some(id) = runs.first().map(|run| run.shard_id) else { continue };
            let Some(shard) = self.shards.get_mut(&id) else { continue };
            let parts = shard.window.parts();
            let mut here = false;
            for Run { batch_id, first, last, .. } in runs.iter().copied() {
                let mut next = Some(first);
                while let Some(index) = next.filter(|next| *next <= last) {
                    // Fast path: a part is usually acknowledged as a whole.
                    if let Some((end, holder, records)) = shard.window.ack_part(batch_id, index..=last) {
                        here = true;
                        self.shares.give_back(holder, u64::from(records));
                        next = end.checked_add(1);
                        continue;
                    }
                    if let Some(holder) = shard.window.ack(batch_id, index) {
                        here = true;
                        self.shares.give_back(holder, 1);
                    } else if informed && shard.is_new(batch_id, index) {
                        self.early.note(id, batch_id, index);
                    }
                    next = index.checked_add(1);
                }
                if self.queue.strict_order {
                    shard.unblock_after(batch_id, first..=last);
                }
            }
            self.in_flight -= parts - shard.window.parts();
            if here {
                changed = true;
                self.note(id);
            }
        }
        changed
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
        if let Some(shard) = self.shards.remove(&id) {
            for holder in shard.window.holders() {
                self.shares.give_back(holder, shard.window.held_by(holder));
            }
            self.in_flight -= shard.window.parts();
            self.ahead_bytes -= shard.ahead_bytes();
            self.assignment.remove(id);
            self.ready_shards.remove(id);
            self.shares.share_among(|consumer| self.assignment.owns(consumer));
            self.early.remove_shard(id);
        }
    }

    /// Updates `ready_shards`. Call this after every change of a shard.
    fn note(&mut self, id: ShardId) {
        if let Some(shard) = self.shards.get_mut(&id) {
            let timer = shard.timer();
            self.ready_shards.note(id, shard.has_data(), timer);
        }
    }

    /// Sends any buffered batches that fit, and returns the next job.
    pub(super) fn next_job(&mut self, now: Instant) -> Job {
        let job = self.decide(now);
        self.stats.in_flight(self.in_flight);
        job
    }

    fn decide(&mut self, now: Instant) -> Job {
        if let Some(job) = self.next_rejections(now) {
            return job;
        }
        if self.consumers.is_empty() {
            return Job::Wait(self.rejections.timer());
        }
        loop {
            self.sent = false;
            let job = self.find_job(now);
            if !self.sent || !matches!(job, Job::Wait(_)) {
                return job;
            }
        }
    }

    fn find_job(&mut self, now: Instant) -> Job {
        let mut round = self.ready_shards.round(now);
        // An upper bound on the number of consumers that own shards.
        let mut full = Full::among(self.consumers.len().min(self.shards.len()));
        while let Some(id) = round.next(&self.ready_shards) {
            let owner = self.assignment.owner(id);
            if full.has(owner) && !round.is_due(id) {
                continue;
            }
            let sent = std::mem::take(&mut self.sent);
            let job = self.job_of(id, now);
            self.note(id);
            if self.sent || job.is_some() {
                self.ready_shards.served(id);
            } else if let Some(owner) = owner.filter(|owner| self.is_full(*owner, now)) {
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
        let window_deadline = self.window_wait_deadline(now);
        let short = self.consumers.values().any(|consumer| consumer.outbox.short_of_memory());
        let again = short.then(|| now + MEMORY_RETRY_DELAY);
        let timers = [self.ready_shards.next_timer(now), window_deadline, again, self.rejections.timer()];
        Job::Wait(timers.into_iter().flatten().min())
    }

    /// Returns whether the shard has a partly delivered batch.
    pub(super) fn is_in_parts(&self, id: ShardId) -> bool {
        self.shards.get(&id).is_some_and(Shard::is_in_parts)
    }

    /// Returns whether records were skipped or delayed since the last call.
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

    /// Checkpoints that are ahead of the durable ones.
    pub(super) fn unsaved(&self) -> Vec<(ShardId, Lsn)> {
        self.shards.iter().filter_map(|(id, shard)| Some((*id, shard.unsaved()?))).collect()
    }

    /// Returns the acknowledgements after the checkpoints that are not stored yet.
    pub(super) fn unremembered(&self) -> Vec<(ShardId, AckedAhead)> {
        self.shards.iter().filter_map(|(id, shard)| Some((*id, shard.unremembered()?))).collect()
    }

    /// Records that the acknowledgements after a checkpoint are durable.
    pub(super) fn remembered(&mut self, id: ShardId, acked: AckedAhead) {
        if let Some(shard) = self.shards.get_mut(&id) {
            shard.remembered = acked;
        }
    }

    /// Records that a checkpoint is durable, and confirms it to the consumers that asked.
    pub(super) fn saved(&mut self, id: ShardId, lsn: Lsn) {
        let Some(shard) = self.shards.get_mut(&id) else { return };
        shard.persisted = shard.persisted.max(Some(lsn));
        for consumer in self.consumers.values().filter(|consumer| consumer.settings.confirm) {
            consumer.outbox.confirm(id, lsn);
        }
    }

    /// The durable checkpoint of every shard, 0 where there is none.
    pub(super) fn checkpoints(&self) -> Vec<(ShardId, Lsn)> {
        self.shards.iter().map(|(id, shard)| (*id, shard.persisted.unwrap_or(0))).collect()
    }

    /// Returns the read position of every shard.
    pub(super) fn read_cursors(&self) -> Vec<ReadCursor> {
        let cursor = |(id, shard): (&ShardId, &Shard)| ReadCursor {
            shard: *id,
            position: shard.next.saturating_sub(1),
            reads: shard.reads,
            acked: if shard.reads.records == 0 { self.early.records(*id) } else { 0 },
        };
        self.shards.iter().map(cursor).collect()
    }

    /// Returns the progress of every shard.
    pub(super) fn progress(&self) -> Vec<Progress> {
        let progress = |(id, shard): (&ShardId, &Shard)| Progress {
            shard: *id,
            committed: shard.window.committed(),
            delivered: shard.window.position(),
            begun: u64::from(shard.begun()) + self.early.records(*id),
            unacked: shard.window.unacked(),
            open: shard.window.last_open(),
        };
        self.shards.iter().map(progress).collect()
    }
}

#[cfg(test)]
mod tests;
