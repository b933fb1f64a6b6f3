//! Applies delivery reports, and revokes prefetched records from stalled consumers.

use super::{MAX_IN_FLIGHT, State};
use crate::subscription::ConsumerId;
use crate::subscription::ack_window::Part;
use crate::subscription::attempt::{Attempts, Stage};
use hstream_store::ShardId;
use hstreamdb_proto::api::RecordId;
use hstreamdb_proto::directives::{self, Directive};
use hstreamdb_proto::id_runs::{self, Run};
use std::sync::Arc;
use tokio::time::Instant;

impl State {
    /// Applies the directives of one request. `acknowledged` is whether it also acknowledged records.
    ///
    /// `reason` goes on the dead letters that the request causes, unless it is empty.
    pub(in crate::subscription) fn report(
        &mut self,
        id: ConsumerId,
        entries: &[RecordId],
        reason: &str,
        acknowledged: bool,
        now: Instant,
    ) {
        let mut is_active = acknowledged;
        let reason = (!reason.is_empty()).then(|| Arc::<str>::from(directives::reason(reason)));
        for (directive, ids) in directives::parse(entries) {
            let Some(consumer) = self.consumers.get(&id) else { return };
            match directive {
                Directive::Started | Directive::StartedAlone => {
                    is_active = true;
                    let alone = directive == Directive::StartedAlone;
                    id_runs::runs(ids).into_iter().for_each(|run| self.start(id, run, alone, now));
                }
                Directive::Returned => {
                    id_runs::runs(ids).into_iter().for_each(|run| self.withdraw(id, run, now))
                }
                Directive::Ready => {
                    is_active = true;
                    self.reinstate(id, now);
                }
                Directive::Receipt(number) => consumer.outbox.receipt(number),
                Directive::Nack(delay_ms) => {
                    is_active = true;
                    id_runs::runs(ids)
                        .into_iter()
                        .for_each(|run| self.nack(id, run, delay_ms, reason.as_ref(), now));
                }
                Directive::Reject => {
                    is_active = true;
                    id_runs::runs(ids).into_iter().for_each(|run| self.reject(run, reason.as_ref(), now));
                }
                Directive::Extend => {
                    is_active = true;
                    let applies = |holder, attempts: Attempts| attempts.may_run_at(holder == id);
                    for run in id_runs::runs(ids) {
                        self.restart_timeout(id, run, applies, Attempts::running, now);
                    }
                }
                Directive::Suspect
                | Directive::LastAttempt
                | Directive::Revoked
                | Directive::Deliveries(_) => {}
            }
        }
        if is_active && let Some(consumer) = self.consumers.get_mut(&id) {
            consumer.active_at = now;
        }
    }

    /// Counts an attempt and starts the ack timeout. The records may have come in an earlier call of the consumer.
    fn start(&mut self, id: ConsumerId, run: Run, alone: bool, now: Instant) {
        let applies =
            |holder, attempts: Attempts| attempts.may_run_at(holder == id) && !attempts.is_started();
        self.restart_timeout(id, run, applies, |attempts| attempts.started(alone), now);
    }

    /// Gives the parts of `run` that `applies` accepts to a consumer, for one ack timeout.
    fn restart_timeout(
        &mut self,
        id: ConsumerId,
        run: Run,
        applies: impl Fn(ConsumerId, Attempts) -> bool,
        change: impl Fn(Attempts) -> Attempts,
        now: Instant,
    ) {
        let parts = self.parts_of(run, applies);
        let Some(shard) = self.shards.get_mut(&run.shard_id) else { return };
        for part in parts {
            let Some(attempts) = shard.window.attempts(part) else { continue };
            let moved = shard.window.start(part, id, change(attempts), now + self.rules.ack_timeout);
            if let Some((from, records)) = moved.filter(|(from, _)| *from != id) {
                self.shares.hand_over(from, id, u64::from(records));
            }
        }
        self.note(run.shard_id);
    }

    fn withdraw(&mut self, id: ConsumerId, run: Run, now: Instant) {
        let applies = |holder, attempts: Attempts| {
            holder == id && (attempts.stage == Stage::Prefetched || attempts.is_started())
        };
        let parts = self.parts_of(run, applies);
        let Some(shard) = self.shards.get_mut(&run.shard_id) else { return };
        parts.into_iter().for_each(|part| shard.window.withdraw(part, now));
        self.note(run.shard_id);
    }

    pub(super) fn parts_of(&mut self, run: Run, applies: impl Fn(ConsumerId, Attempts) -> bool) -> Vec<Part> {
        let Some(shard) = self.shards.get_mut(&run.shard_id) else { return Vec::new() };
        let before = shard.window.parts();
        let parts = shard.window.parts_of(run, self.in_flight < MAX_IN_FLIGHT, applies);
        self.in_flight += shard.window.parts() - before;
        parts
    }

    /// Handles a part that has stayed in the buffer of `holder` for the ack timeout.
    ///
    /// It is revoked if its shard has a new owner, or if the holder has stalled and another consumer is
    /// available.
    pub(super) fn prefetch_expired(&mut self, id: ShardId, part: Part, holder: ConsumerId, now: Instant) {
        let stalls_at =
            self.consumers.get(&holder).map_or(now, |held| held.active_at + self.rules.ack_timeout);
        if self.assignment.owner(id) != Some(holder) {
            self.revoke(holder, id, now);
        } else if stalls_at <= now && self.has_substitute(holder) {
            self.suspend(holder, now);
        } else if let Some(shard) = self.shards.get_mut(&id) {
            let next = if stalls_at > now { stalls_at } else { now + self.rules.ack_timeout };
            shard.window.postpone(part, next);
        }
    }

    /// Returns whether another consumer could take over. Those with a record limit are too short-lived.
    fn has_substitute(&self, stalled: ConsumerId) -> bool {
        self.consumers.iter().any(|(id, other)| {
            *id != stalled && !other.suspended && !other.departing && other.settings.record_limit.is_none()
        })
    }

    fn revoke(&mut self, holder: ConsumerId, id: ShardId, now: Instant) {
        if self.shards.get_mut(&id).is_some_and(|shard| shard.window.revoke(holder, now)) {
            if let Some(consumer) = self.consumers.get(&holder) {
                consumer.outbox.revoke(id);
            }
            self.note(id);
            // Shards other than the current one may be due now.
            self.sent = true;
        }
    }

    /// Gives the shards and the prefetched records of a stalled consumer to the others, until it reports that it is ready.
    fn suspend(&mut self, id: ConsumerId, now: Instant) {
        let Some(consumer) = self.consumers.get_mut(&id) else { return };
        consumer.suspended = true;
        tracing::info!(
            subscription = self.rules.subscription,
            consumer = consumer.settings.name,
            "the consumer took no record within the ack timeout; its shards go to other consumers"
        );
        let shards: Vec<ShardId> = self.shards.keys().copied().collect();
        shards.into_iter().for_each(|shard| self.revoke(id, shard, now));
        let moved = self.assignment.detach(id);
        self.reassigned(moved, now);
    }

    /// Lets a suspended consumer own shards again.
    pub(super) fn reinstate(&mut self, id: ConsumerId, now: Instant) {
        if self.consumers.get_mut(&id).is_some_and(|consumer| std::mem::take(&mut consumer.suspended)) {
            let moved = self.assignment.attach(id);
            self.reassigned(moved, now);
        }
    }
}
