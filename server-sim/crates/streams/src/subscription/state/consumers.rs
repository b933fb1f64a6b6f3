//! Attaches and detaches consumers, and hands shards over between them.

use super::State;
use super::attached::{Attached, ConsumerSettings};
use crate::error::{Class, ServerError};
use crate::subscription::ConsumerId;
use crate::subscription::attempt::Departure;
use crate::subscription::outbox::Outbox;
use hstream_store::ShardId;
use hstreamdb_proto::api::Consumer;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a reassigned shard holds back new records while its previous owner has unacknowledged ones.
///
/// This lets a healthy consumer finish, without a stalled one causing much delay.
pub(super) const HANDOVER_TIMEOUT: Duration = Duration::from_secs(1);

impl State {
    /// Adds a consumer. Returns `None` if another consumer with that name is attached.
    ///
    /// An earlier call of the same instance, or one that is already departing, is replaced.
    pub(in crate::subscription) fn attach(
        &mut self,
        settings: ConsumerSettings,
        now: Instant,
    ) -> Option<(ConsumerId, Arc<Outbox>)> {
        let mut others = self.consumers.iter();
        if let Some((&id, other)) = others.find(|(_, other)| other.settings.name == settings.name) {
            let same = settings.instance.is_some() && other.settings.instance == settings.instance;
            if !same && !other.departing {
                return None;
            }
            let outbox = other.outbox.clone();
            self.detach(id, now);
            outbox.end(Err(ServerError::new(
                Class::ServerNotAvailable,
                "a newer call of this consumer has replaced this one",
            )));
        }
        let id = ConsumerId(self.next_consumer);
        self.next_consumer += 1;
        let outbox = Arc::new(Outbox::new(settings.memory.clone(), settings.credit));
        if settings.confirm {
            for (shard, state) in &self.shards {
                if let Some(checkpoint) = state.persisted {
                    outbox.confirm(*shard, checkpoint);
                }
            }
        }
        let record_limit = settings.record_limit;
        let attached = Attached {
            settings,
            outbox: outbox.clone(),
            waiting: None,
            departing: false,
            active_at: now,
            suspended: false,
        };
        self.consumers.insert(id, attached);
        let moved = self.assignment.attach(id);
        self.shares.attach(id);
        if let Some(records) = record_limit {
            self.shares.limit(id, records);
        }
        self.reassigned(moved, now);
        Some((id, outbox))
    }

    /// Marks a consumer's call as ended. Its name becomes free and it is no longer listed.
    pub(in crate::subscription) fn depart(&mut self, id: ConsumerId) {
        if let Some(consumer) = self.consumers.get_mut(&id) {
            consumer.departing = true;
        }
    }

    /// Removes a disconnected consumer.
    ///
    /// Its unsent records are due immediately. The others are due after the ack timeout, or immediately with
    /// `redeliver_on_disconnect`.
    pub(in crate::subscription) fn detach(&mut self, id: ConsumerId, now: Instant) {
        let is_brief = |consumer: &Attached| consumer.settings.record_limit.is_some();
        let keeps = self.consumers.get(&id).is_some_and(is_brief);
        self.remove(id, now, self.rules.redeliver_on_disconnect && !keeps, false);
    }

    /// Removes a consumer that left gracefully.
    ///
    /// Its records are due immediately if it has an instance id. Without one, another call may still
    /// acknowledge them. With a delivery limit and no delivery reports, they wait for the ack timeout.
    /// Otherwise a few restarts would dead-letter records that no application has seen.
    pub(in crate::subscription) fn leave(&mut self, id: ConsumerId, now: Instant) {
        let Some(Attached { settings, .. }) = self.consumers.get(&id) else { return };
        let at_once = settings.reports || (settings.instance.is_some() && self.rules.max_deliveries == 0);
        self.remove(id, now, at_once || self.rules.redeliver_on_disconnect, true);
    }

    fn remove(&mut self, id: ConsumerId, now: Instant, all_is_due: bool, orderly: bool) {
        let Some(consumer) = self.consumers.remove(&id) else { return };
        self.stats.not_sent(consumer.outbox.records());
        let first_unsent = consumer.outbox.close();
        let from = if all_is_due { 0 } else { first_unsent };
        let departure = consumer.settings.reports.then(|| {
            let windows = self.shards.values().map(|shard| &shard.window);
            let held = windows.filter(|window| window.held_by(id) > 0);
            let single_record = held.map(|window| window.started_by(id)).sum::<u64>() == 1;
            Departure { orderly, single_record, max_deliveries: self.rules.max_deliveries }
        });
        let mut touched = Vec::new();
        for (shard, state) in &mut self.shards {
            if state.window.held_by(id) > 0 {
                if let Some(departure) = departure {
                    state.window.abandon(id, departure, first_unsent);
                }
                // Use the earliest existing deadline, so that the shard's batches are redelivered in order.
                let due = state.window.next_deadline().map_or(now, |first| first.min(now));
                state.window.expire(id, from, due);
                touched.push(*shard);
            }
        }
        touched.into_iter().for_each(|shard| self.note(shard));
        let moved = self.assignment.detach(id);
        self.shares.detach(id);
        self.reassigned(moved, now);
        // Shards need an owner, even a stalled one.
        if self.consumers.values().all(|other| other.suspended)
            && let Some(&first) = self.consumers.keys().next()
        {
            self.reinstate(first, now);
        }
    }

    /// Call this after every change of the assignment.
    pub(super) fn reassigned(&mut self, moved: Vec<ShardId>, now: Instant) {
        self.shares.share_among(|consumer| self.assignment.owns(consumer));
        self.hand_over(moved, now);
    }

    /// Holds back new records of reassigned shards while other attached consumers have unacknowledged ones.
    fn hand_over(&mut self, shards: Vec<ShardId>, now: Instant) {
        for id in shards {
            let foreign = self.is_held_by_others(id);
            if let Some(shard) = self.shards.get_mut(&id) {
                shard.yields_until = foreign.then(|| now + HANDOVER_TIMEOUT);
                self.note(id);
            }
        }
    }

    /// Whether an attached consumer that does not own the shard has unacknowledged records of it.
    pub(super) fn is_held_by_others(&self, id: ShardId) -> bool {
        let owner = self.assignment.owner(id);
        let is_other = |holder| Some(holder) != owner && self.consumers.contains_key(&holder);
        self.shards.get(&id).is_some_and(|shard| shard.window.holders().any(is_other))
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
