//! Attaches and detaches consumers, and ends their leases.

use super::State;
use super::attached::{Attached, ConsumerSettings};
use super::retries::RetryPace;
use crate::error::{Class, ServerError};
use crate::subscription::ConsumerId;
use crate::subscription::ack_window::{Change, Load};
use crate::subscription::outbox::Outbox;
use crate::subscription::record_state::{Departure, NO_MESSAGE, RecordState, Stage};
use hstream_store::ShardId;
use hstreamdb_proto::api::Consumer;
use hstreamdb_proto::leases::LeaseDirective;
use hstreamdb_proto::sessions::SessionKind;
use hstreamdb_proto::workload::Workload;
use std::sync::Arc;
use tokio::time::Instant;

impl State {
    /// Adds a consumer. Returns `None` if another consumer with that name is attached.
    ///
    /// An earlier call of the same instance, or one that is already departing, is replaced. With a lease, the new call
    /// takes over the records of the earlier one.
    pub(in crate::subscription) fn attach(
        &mut self,
        settings: ConsumerSettings,
        now: Instant,
    ) -> Option<(ConsumerId, Arc<Outbox>)> {
        const REPLACED: &str = "a newer call of this consumer has replaced this one";
        self.expire_leases(now);
        let kind = settings.kind;
        let lease = settings.instance.clone().zip(kind.lease());
        let earlier = lease.as_ref().and_then(|(instance, _)| self.leases.call_of(instance));
        let mut others = self.consumers.iter();
        if let Some((&id, other)) = others.find(|(_, other)| other.settings.name == settings.name) {
            let same = settings.instance.is_some() && other.settings.instance == settings.instance;
            if !same && !other.departing {
                return None;
            }
            if Some(id) != earlier {
                let outbox = other.outbox.clone();
                self.detach(id, now);
                outbox.end(Err(ServerError::new(Class::ServerNotAvailable, REPLACED)));
            }
        }
        let id = ConsumerId(self.next_consumer);
        self.next_consumer += 1;
        let memory = settings.memory.clone().map(|budget| self.turns.attach(budget));
        let outbox = Outbox::new(memory, settings.credit);
        let outbox = Arc::new(if kind.grants_credit() { outbox.with_lease() } else { outbox });
        if settings.confirm {
            for (shard, state) in &self.shards {
                if let Some(checkpoint) = state.persisted {
                    outbox.confirm(*shard, checkpoint);
                }
            }
        }
        self.shares.attach(id);
        if let Some(records) = settings.record_limit {
            self.shares.limit(id, records);
        }
        let attached = Attached {
            settings,
            outbox: outbox.clone(),
            waiting: None,
            departing: false,
            active_at: now,
            suspended: false,
            outlook: None,
            workload: Workload::default(),
            retry_debt: 0.0,
            retry_pace: RetryPace::default(),
            limits_lanes_at: now,
            fill_ends_at: None,
            listener: None,
            announced_reports: 0,
            may_run_alone: earlier.is_some(),
            is_resuming: kind.resumes(),
        };
        self.announce_rules(&attached);
        if let Some(earlier) = earlier {
            self.end_call(earlier, REPLACED);
            self.change_held(earlier, |state| Change::To(state.held_by(id)));
            self.claims.pass_on(earlier, id);
            self.shards.values_mut().for_each(|shard| shard.pass_on(earlier, id));
        }
        if let Some((instance, duration)) = lease {
            let keeps_key_order =
                attached.settings.keeps_key_order == Some(true) && self.queue.orders_in_consumers();
            self.leases.grant(id, instance, duration, keeps_key_order, now);
            self.must_save |= self.is_fenced(id);
        }
        self.consumers.insert(id, attached);
        let moved = self.assignment.attach(id);
        self.reassigned(moved);
        Some((id, outbox))
    }

    /// Returns the kind of an attached consumer's session.
    pub(super) fn kind_of(&self, id: ConsumerId) -> SessionKind {
        self.consumers.get(&id).map(|consumer| consumer.settings.kind).unwrap_or_default()
    }

    /// Tells a consumer with a lease the rules that it depends on.
    pub(super) fn announce_rules(&self, consumer: &Attached) {
        if consumer.settings.kind.announces_rules() {
            consumer.outbox.announce(vec![
                LeaseDirective::AckTimeout(self.rules.ack_timeout.as_millis() as u64),
                LeaseDirective::HasDeadLetterStream(self.has_dead_letter_stream()),
                LeaseDirective::MaxDeliveries(self.rules.max_deliveries.into()),
            ]);
        }
    }

    /// Returns whether this node has everything that the earlier calls of a consumer with a lease had reported.
    pub(in crate::subscription) fn is_continued(&self, id: ConsumerId) -> bool {
        self.leases.get(id).is_some_and(|lease| lease.is_continued)
    }

    /// Returns whether this node has waited for a consumer since a crash, so that it may repeat what the crash has
    /// lost.
    pub(in crate::subscription) fn is_awaited(&self, id: ConsumerId) -> bool {
        self.leases.get(id).is_some_and(|lease| lease.is_awaited && lease.keeps_key_order)
    }

    /// Returns whether the outcomes of a consumer count.
    pub(super) fn accepts_outcomes(&self, id: ConsumerId) -> bool {
        !self.is_fenced(id) || self.is_continued(id) || self.is_awaited(id)
    }

    /// Completes the attachment of a consumer with a lease. It has dropped the records that it has not reported as
    /// started.
    pub(super) fn resume(&mut self, id: ConsumerId) {
        if self.consumers.get_mut(&id).is_some_and(|consumer| std::mem::take(&mut consumer.is_resuming)) {
            self.leases.resume(id);
            self.end_stale_claims(id);
            for shard in self.shards_held_by(id) {
                self.change_window(shard, |window| window.recall_unstarted(id));
            }
            self.hand_over(self.shards_held_by(id));
        }
    }

    /// Marks a consumer's call as ended. Its name becomes free and it is no longer listed.
    pub(in crate::subscription) fn depart(&mut self, id: ConsumerId) {
        if let Some(consumer) = self.consumers.get_mut(&id) {
            consumer.departing = true;
        }
    }

    /// Removes a disconnected consumer.
    ///
    /// With a lease, it keeps its records until the lease ends. Otherwise its unsent records are due immediately, and
    /// the others after the ack timeout, or immediately with `redeliver_on_disconnect`.
    pub(in crate::subscription) fn detach(&mut self, id: ConsumerId, now: Instant) {
        let Some((settings, first_unsent)) = self.remove(id) else { return };
        let at_once = self.rules.redeliver_on_disconnect && settings.record_limit.is_none();
        if !settings.kind.resumes() {
            let departure = settings.kind.reports_starts().then(|| self.departure(id, false));
            self.abandon(id, departure, first_unsent, at_once.then_some(now));
        } else if at_once && !self.is_fenced(id) {
            self.end_lease(id, now);
        }
    }

    /// Removes a consumer that left gracefully.
    ///
    /// Its records are due immediately if it has an instance id. Without one, another call may still
    /// acknowledge them. With a delivery limit and no delivery reports, they wait for the ack timeout.
    /// Otherwise a few restarts would dead-letter records that no application has seen.
    pub(in crate::subscription) fn leave(&mut self, id: ConsumerId, now: Instant) {
        let Some((settings, first_unsent)) = self.remove(id) else { return };
        let at_once =
            settings.kind.reports_starts() || (settings.instance.is_some() && self.rules.max_deliveries == 0);
        let departure = settings.kind.reports_starts().then(|| self.departure(id, true));
        self.abandon(
            id,
            departure,
            first_unsent,
            (at_once || self.rules.redeliver_on_disconnect).then_some(now),
        );
        self.end_claims_of(id);
        self.leases.remove(id);
    }

    /// Ends the leases whose consumers have been silent for too long.
    pub(super) fn expire_leases(&mut self, now: Instant) {
        while let Some((_, id)) = self.leases.first_end().filter(|(end, _)| *end <= now) {
            self.end_call(id, "the consumer has not renewed its lease in time; attach again");
            self.end_lease(id, now);
        }
    }

    /// Frees the unstarted records of a consumer whose call is over. The others wait for the ack timeout, because
    /// their handlers may still be running, but leave the window. In a job queue, or if the consumer has asked for it,
    /// they do not wait for that. Only crashing records then back off, with `backoff_on_lost_worker`.
    fn end_lease(&mut self, id: ConsumerId, now: Instant) {
        let departure = self.departure(id, false);
        let redelivers = self.redelivers_at_lease_end(id);
        let at_once = redelivers || self.rules.redeliver_on_disconnect;
        let queue = self.queue;
        self.log_crashing(id, departure);
        self.change_held(id, |state| {
            let departed = state.departed(departure);
            let was_last = (1..=departed.attempts).contains(&departure.max_deliveries);
            Change::To(match state.stage {
                Stage::Sent if departed.has_run() && departure.max_deliveries > 0 => {
                    departed.failed(Stage::Waiting, None)
                }
                Stage::Sent => state.waiting(),
                _ if redelivers && !was_last => {
                    match queue.backoff_on_lost_worker && departed.is_crashing() {
                        true => {
                            departed.failed(Stage::Delayed, Some(now + queue.backoff(departed.attempts, 0.0)))
                        }
                        false => departed.failed(Stage::Waiting, None),
                    }
                }
                _ if at_once => departed.until(now),
                _ => departed,
            })
        });
        // A window of 1 keeps the order of a shard.
        if self.rules.max_unacked != 1 {
            self.shares.expire(id, self.started_by(id));
        }
        let heard_at = self.leases.get(id).map_or(now, |lease| lease.heard_at);
        self.claims.end_at(id, if at_once { now } else { heard_at + self.rules.ack_timeout });
        self.leases.expire(id);
        for expired in self.leases.expired() {
            // The outcomes of the latest one still count if it returns before another consumer gets a record.
            let may_continue = expired == id && self.keeps_key_order(id);
            if !may_continue && self.shards_held_by(expired).is_empty() && !self.claims.outlast(expired) {
                self.leases.remove(expired);
            }
        }
        self.must_save = true;
    }

    pub(super) fn redelivers_at_lease_end(&self, id: ConsumerId) -> bool {
        self.queue.job_queue || self.leases.get(id).is_some_and(|lease| lease.redelivers)
    }

    fn end_call(&mut self, id: ConsumerId, reason: &str) {
        if let Some(outbox) = self.consumers.get(&id).map(|consumer| consumer.outbox.clone()) {
            self.remove(id);
            outbox.end(Err(ServerError::new(Class::ServerNotAvailable, reason)));
        }
    }

    /// Removes a call, but not its records. Returns its settings and the number of its first unsent message.
    fn remove(&mut self, id: ConsumerId) -> Option<(ConsumerSettings, u64)> {
        let consumer = self.consumers.remove(&id)?;
        self.stats.not_sent(consumer.outbox.records());
        let first_unsent = consumer.outbox.close();
        let moved = self.assignment.detach(id);
        self.shares.detach(id);
        self.idle.remove(&id);
        self.reassigned(moved);
        self.ensure_owner();
        Some((consumer.settings, first_unsent))
    }

    /// Reinstates a stalled consumer if no other one can own the shards.
    pub(super) fn ensure_owner(&mut self) {
        if self.consumers.values().all(|other| other.suspended)
            && let Some((&first, _)) = self.consumers.iter().find(|(_, other)| !other.is_stopping())
        {
            self.reinstate(first);
        }
    }

    pub(super) fn started_by(&self, id: ConsumerId) -> u64 {
        self.shards.values().map(|shard| shard.window.load_of(id).started).sum()
    }

    fn departure(&self, id: ConsumerId, orderly: bool) -> Departure {
        Departure {
            orderly,
            was_stopping: self.leases.get(id).is_some_and(|lease| lease.is_stopping),
            single_record: self.started_by(id) == 1,
            max_deliveries: self.rules.max_deliveries,
        }
    }

    /// Gives up the records of a departed consumer. They are `due` then, or else after their ack timeout.
    fn abandon(
        &mut self,
        id: ConsumerId,
        departure: Option<Departure>,
        first_unsent: u64,
        due: Option<Instant>,
    ) {
        departure.into_iter().for_each(|departure| self.log_crashing(id, departure));
        let is_unsent = |state: RecordState| (first_unsent..NO_MESSAGE).contains(&state.message);
        for shard in self.shards_held_by(id) {
            self.change_window(shard, |window| {
                // The deadlines of prefetched records were extended one by one. A common one restores their order.
                let held = window.held_by(id).into_iter().map(|(.., state)| state);
                let latest = held.filter(|state| !is_unsent(*state)).filter_map(|state| state.deadline).max();
                window.change_held(id, |state| {
                    if is_unsent(state) {
                        return Change::To(state.withdrawn(None));
                    }
                    let departed = departure.map_or(state, |departure| state.departed(departure));
                    let deadline = due.or(latest.filter(|_| state.stage == Stage::Sent));
                    Change::To(deadline.map_or(departed, |deadline| departed.until(deadline)))
                })
            });
        }
    }

    pub(super) fn shards_held_by(&self, id: ConsumerId) -> Vec<ShardId> {
        let held = self.shards.iter().filter(|(_, shard)| shard.window.load_of(id) != Load::default());
        held.map(|(id, _)| *id).collect()
    }

    pub(super) fn change_held(&mut self, id: ConsumerId, change: impl Fn(RecordState) -> Change) {
        for shard in self.shards_held_by(id) {
            self.change_window(shard, |window| window.change_held(id, &change));
        }
    }

    pub(in crate::subscription) fn consumers(&self) -> Vec<Consumer> {
        let here = self.consumers.values().filter(|consumer| !consumer.departing);
        let list = here.map(|Attached { settings, .. }| Consumer {
            name: settings.name.clone(),
            uri: settings.uri.clone(),
            user_agent: settings.user_agent.clone(),
        });
        list.collect()
    }

    pub(in crate::subscription) fn has_consumers(&self) -> bool {
        self.consumer_count() > 0
    }

    /// How many consumers are attached.
    pub(in crate::subscription) fn consumer_count(&self) -> usize {
        self.consumers.values().filter(|consumer| !consumer.departing).count()
    }
}
