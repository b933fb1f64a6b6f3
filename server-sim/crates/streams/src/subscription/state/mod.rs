//! The live state of one subscription and every decision about it, without waiting or I/O.

mod attached;
mod consumers;
mod new_records;
mod reports;

pub(super) use attached::ConsumerSettings;

use super::ConsumerId;
use super::ack_window::{AckedAhead, Delivery, Part};
use super::assignment::Assignment;
use super::attempt::Stage;
use super::delivery::Outgoing;
use super::early_acks::EarlyAcks;
use super::fair_share::FairShares;
use super::ready_shards::ReadyShards;
use super::shard::{NewRecords, Shard};
use super::unacked::count;
use crate::error::ServerError;
use crate::stats::SubscriptionStats;
use attached::Attached;
use hstream_store::{Lsn, ReadLimits, ShardId, StoredBatch};
use hstreamdb_proto::api::RecordId;
use hstreamdb_proto::id_runs::{self, Run};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Pause of a shard after a failed read.
const READ_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Number of a message that never was one: its batch is due without having gone out.
const NEVER_SENT: u64 = u64::MAX;

/// Most parts in flight, so that the memory of a subscription is bounded whatever `maxUnackedRecords` says.
const MAX_IN_FLIGHT: usize = 1 << 20;

/// Pause after the node's memory for deliveries was found taken.
const MEMORY_RETRY_DELAY: Duration = Duration::from_millis(100);

/// What the dispatcher does next, outside the lock.
#[derive(Debug, PartialEq)]
pub(super) enum Job {
    /// Read new batches and hand them to [`State::arrived`].
    Read { shard: ShardId, from: Lsn, limits: ReadLimits },
    /// Cut the open ones of some new records out of their batch, which has to be read if it is not `stored` here, and hand
    /// them to [`State::cut_out`]; a batch that cannot be taken apart goes there whole.
    Part { shard: ShardId, records: NewRecords, open: Vec<Range<u32>>, stored: Option<StoredBatch> },
    /// Read one batch again and hand what is open of a part of it to [`State::again`].
    Redeliver { shard: ShardId, part: Part, open: Vec<Range<u32>> },
    /// Read one batch again and put what is open of a part of it aside for good, then tell [`State::gone`].
    Bury { shard: ShardId, part: Part, open: Vec<Range<u32>>, deliveries: u32 },
    /// Nothing until a wake-up, or until this time.
    Wait(Option<Instant>),
}

/// What a subscription asks for.
#[derive(Debug, Clone)]
pub(super) struct Rules {
    /// Its name, for the log.
    pub(super) subscription: String,
    /// How long a delivered record may wait for its acknowledgement.
    pub(super) ack_timeout: Duration,
    /// Most records in flight; 0 delivers nothing.
    pub(super) max_unacked: u64,
    /// Whether what a departed consumer has goes to others at once.
    pub(super) redeliver_on_disconnect: bool,
    /// Attempts of a record before it goes to the dead-letter stream; 0 is no limit.
    pub(super) max_deliveries: u32,
}

/// Where a shard continues.
#[derive(Debug, Clone)]
pub(super) struct Start {
    pub(super) shard: ShardId,
    /// Everything up to here is done.
    pub(super) done: Lsn,
    /// The durable checkpoint, if there is one.
    pub(super) checkpoint: Option<Lsn>,
    /// Records behind the checkpoint that are acknowledged.
    pub(super) acked: AckedAhead,
}

/// How far a shard is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Progress {
    pub(super) shard: ShardId,
    /// Everything up to here is acknowledged.
    pub(super) committed: Lsn,
    /// Everything up to here was delivered; of the next batch there may be a part.
    pub(super) delivered: Lsn,
    /// Records behind that which need not be delivered: those of the next batch that were, and all that are acknowledged.
    pub(super) begun: u64,
    /// Records delivered and not acknowledged.
    pub(super) unacked: u64,
    /// The batch of the last one of them.
    pub(super) open: Option<Lsn>,
}

/// Consumers that were found without room on a walk over the shards: their other shards need no look.
#[derive(Debug)]
struct Full {
    found: BTreeSet<ConsumerId>,
    owners: usize,
}

impl Full {
    /// Among so many consumers that may own shards.
    fn among(owners: usize) -> Self {
        Full { found: BTreeSet::new(), owners }
    }

    fn add(&mut self, consumer: ConsumerId) {
        self.found.insert(consumer);
    }

    fn has(&self, consumer: Option<ConsumerId>) -> bool {
        consumer.is_some_and(|consumer| self.found.contains(&consumer))
    }

    fn is_everybody(&self) -> bool {
        self.found.len() >= self.owners
    }
}

/// State of one subscription on this node.
#[derive(Debug)]
pub(super) struct State {
    rules: Rules,
    shards: BTreeMap<ShardId, Shard>,
    consumers: BTreeMap<ConsumerId, Attached>,
    assignment: Assignment,
    ready_shards: ReadyShards,
    shares: FairShares,
    in_flight: usize,
    ahead_bytes: usize,
    next_consumer: u64,
    /// What was acknowledged and has not come up for delivery.
    early: EarlyAcks,
    /// Something was passed over, so that a checkpoint may move without an acknowledgement.
    passed_over: bool,
    /// A batch went out since this was cleared, so shards looked at earlier may be able to send now.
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
            assignment: Assignment::new(shards.keys().copied()),
            shards,
            consumers: BTreeMap::new(),
            ready_shards: ReadyShards::default(),
            in_flight: 0,
            ahead_bytes: 0,
            next_consumer: 0,
            early,
            passed_over: false,
            sent: false,
            ended: None,
            stats: Arc::default(),
        }
    }

    /// Counts there what happens.
    pub(super) fn counted_by(self, stats: Arc<SubscriptionStats>) -> Self {
        State { stats, ..self }
    }

    /// Other rules from now on; ack timeouts that run already keep their deadlines.
    pub(super) fn set_policy(&mut self, redeliver_on_disconnect: bool, max_deliveries: u32) {
        self.rules.redeliver_on_disconnect = redeliver_on_disconnect;
        self.rules.max_deliveries = max_deliveries;
    }

    /// Ends everything; every consumer's stream ends with `reason`. Only the first end counts.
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

    /// Acknowledges records; ids that are unknown, of other shards or acknowledged already are ignored. What was not
    /// delivered by this process counts once it would be, if the consumer is `informed` which incarnation of the
    /// subscription it acknowledges. True if anything changed.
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
                    // Mostly all that went out together is acknowledged together.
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
            }
            self.in_flight -= parts - shard.window.parts();
            if here {
                changed = true;
                self.note(id);
            }
        }
        changed
    }

    /// Notes how far a shard can be read.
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

    /// Keeps the agenda in step with a shard; called after every change of one.
    fn note(&mut self, id: ShardId) {
        if let Some(shard) = self.shards.get_mut(&id) {
            let timer = shard.timer();
            self.ready_shards.note(id, shard.has_data(), timer);
        }
    }

    /// Decides what comes next; batches that were read already go out on the way.
    pub(super) fn next_job(&mut self, now: Instant) -> Job {
        let job = self.decide(now);
        self.stats.in_flight(self.in_flight);
        job
    }

    fn decide(&mut self, now: Instant) -> Job {
        if self.consumers.is_empty() {
            return Job::Wait(None);
        }
        loop {
            self.sent = false;
            let job = self.look_around(now);
            if !self.sent || !matches!(job, Job::Wait(_)) {
                return job;
            }
        }
    }

    fn look_around(&mut self, now: Instant) -> Job {
        let mut round = self.ready_shards.round(now);
        // No more than these own shards.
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
                // The one that waits for room lets no other one of its consumer pass.
                if let Some((first, _)) = self.consumers.get(&owner).and_then(|consumer| consumer.waiting) {
                    round.insist_on(first);
                }
                if full.is_everybody() {
                    round.only_due();
                }
            }
            self.sent |= sent;
            if let Some(job) = job {
                return job;
            }
        }
        let patience = self.window_wait_deadline(now);
        let short = self.consumers.values().any(|consumer| consumer.outbox.short_of_memory());
        let again = short.then(|| now + MEMORY_RETRY_DELAY);
        Job::Wait(self.ready_shards.next_timer(now).into_iter().chain(patience).chain(again).min())
    }

    fn job_of(&mut self, id: ShardId, now: Instant) -> Option<Job> {
        let shard = self.shards.get_mut(&id)?;
        if shard.retry_at.is_some_and(|at| at > now) {
            return None;
        }
        shard.retry_at = None;
        shard.yields_until.take_if(|until| *until <= now);
        while let Some(part) = self.shards.get_mut(&id)?.window.first_due(now) {
            // Without a consumer it stays due, and the next one gets it at once.
            let owner_id = self.assignment.owner(id)?;
            let owner = self.consumers.get(&owner_id)?;
            let shard = self.shards.get_mut(&id)?;
            let (holder, message) = shard.window.last_delivery(part)?;
            let attempts = shard.window.attempts(part)?;
            if attempts.stage == Stage::Prefetched {
                self.prefetch_expired(id, part, holder, now);
                continue;
            }
            // What still waits to leave for the same consumer would only arrive twice.
            if holder == owner_id && message != NEVER_SENT && !owner.outbox.took(message) {
                shard.window.postpone(part, now + self.rules.ack_timeout);
                continue;
            }
            if self.rules.max_deliveries > 0 && attempts.count >= self.rules.max_deliveries {
                let open = shard.window.open(part)?;
                return Some(Job::Bury { shard: id, part, open, deliveries: attempts.count });
            }
            // New batches stay behind what is due, so a full outbox holds back both.
            owner.outbox.room()?;
            if self.shares.wants(owner_id) == 0 {
                return None;
            }
            let mut open = shard.window.open(part)?;
            if owner.settings.reports && self.in_flight < MAX_IN_FLIGHT {
                let portion = attempts.portion(count(&open), self.rules.max_deliveries);
                keep_first(&mut open, portion);
            }
            return Some(Job::Redeliver { shard: id, part, open });
        }
        self.send_new(id, now)
    }

    /// Whether a batch of the shard has begun to go out in parts.
    pub(super) fn is_in_parts(&self, id: ShardId) -> bool {
        self.shards.get(&id).is_some_and(Shard::is_in_parts)
    }

    /// Whether something was passed over since this was asked last.
    pub(super) fn passed_over(&mut self) -> bool {
        std::mem::take(&mut self.passed_over)
    }

    /// Takes the result of a [`Job::Redeliver`].
    pub(super) fn again(&mut self, id: ShardId, part: Part, mut outgoing: Outgoing, now: Instant) {
        let owner = self.assignment.owner(id);
        let Some(shard) = self.shards.get_mut(&id) else { return };
        // Acknowledged meanwhile, or nobody there: the next round decides.
        let (Some(owner), Some(attempts)) = (owner, shard.window.attempts(part)) else { return };
        let Some(consumer) = self.consumers.get(&owner) else { return };
        let (records, end, reports) = (outgoing.records(), outgoing.end(), consumer.settings.reports);
        if shard.window.open(part).is_none_or(|open| open.first().is_none_or(|open| open.start >= end)) {
            return;
        }
        // Split only now: a batch that cannot be taken apart has come whole, and must stay one part.
        let parts = shard.window.parts();
        shard.window.portion(part, end, u32::try_from(records).unwrap_or(u32::MAX));
        self.in_flight += shard.window.parts() - parts;
        if let Some(warning) = attempts.warning(self.rules.max_deliveries).filter(|_| reports) {
            outgoing.add(warning);
        }
        if let Some(message) = consumer.outbox.push(outgoing.message, outgoing.bytes) {
            self.stats.resent(records);
            let delivery = Delivery { consumer: owner, message, reports };
            let moved = shard.window.redeliver(part, delivery, now + self.rules.ack_timeout);
            if let Some((from, records)) = moved {
                self.shares.hand_over(from, owner, u64::from(records));
            }
        } else {
            self.stats.not_resent(records);
        }
        self.note(id);
    }

    /// A part that was delivered cannot be read any more, or is buried: it counts as acknowledged.
    pub(super) fn gone(&mut self, id: ShardId, part: Part) {
        if let Some(shard) = self.shards.get_mut(&id)
            && let Some((holder, records)) = shard.window.drop_part(part)
        {
            self.shares.give_back(holder, u64::from(records));
            self.in_flight -= 1;
            self.note(id);
        }
    }

    /// A part could not be read again: try later, and let new ones pass meanwhile.
    pub(super) fn not_again(&mut self, id: ShardId, part: Part, now: Instant) {
        if let Some(shard) = self.shards.get_mut(&id) {
            shard.window.postpone(part, now + READ_RETRY_DELAY);
            self.note(id);
        }
    }

    /// A read failed: leave the shard alone for a moment.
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

    /// Acknowledgements behind the checkpoints that are not written yet.
    pub(super) fn unremembered(&self) -> Vec<(ShardId, AckedAhead)> {
        self.shards.iter().filter_map(|(id, shard)| Some((*id, shard.unremembered()?))).collect()
    }

    /// Notes that acknowledgements behind a checkpoint are durable.
    pub(super) fn remembered(&mut self, id: ShardId, acked: AckedAhead) {
        if let Some(shard) = self.shards.get_mut(&id) {
            shard.remembered = acked;
        }
    }

    /// Notes that a checkpoint is durable, and tells the consumers that want to know.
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

    /// How far every shard is.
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

/// Shortens ranges to their first `records` indexes.
fn keep_first(ranges: &mut Vec<Range<u32>>, mut records: u32) {
    ranges.retain_mut(|range| {
        let kept = records.min(range.end - range.start);
        range.end = range.start + kept;
        records -= kept;
        kept > 0
    });
}

#[cfg(test)]
mod tests;
