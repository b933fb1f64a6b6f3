//! Moves shards and unstarted records between consumers.
//!
//! A consumer with a lease returns the records that the server revokes, so two consumers never start the same
//! delivery. From other consumers the server takes them at once.

use super::State;
use crate::subscription::ConsumerId;
use crate::subscription::ack_window::{Change, Load};
use crate::subscription::record_state::Stage;
use hstream_store::ShardId;
use hstreamdb_proto::workload::Activity;
use std::time::Duration;
use tokio::time::Instant;

/// How long a reassigned shard waits while its previous owner has unacknowledged records.
///
/// This lets a healthy consumer finish, without a stalled one causing much delay.
pub(super) const HANDOVER_TIMEOUT: Duration = Duration::from_secs(1);
/// Minimum interval between two recalls for the idle consumers of a shared subscription.
pub(super) const RECALL_INTERVAL: Duration = Duration::from_millis(250);

impl State {
    /// Call this after every change of the assignment.
    pub(super) fn reassigned(&mut self, moved: Vec<ShardId>, now: Instant) {
        self.share_window();
        self.hand_over(moved, now);
    }

    pub(super) fn share_window(&mut self) {
        let is_active = |id| self.consumers.get(&id).is_some_and(|consumer| !consumer.suspended);
        self.shares.share_among(|id| (self.queue.shared && is_active(id)) || self.assignment.owns(id));
    }

    /// Holds shards back while consumers other than their owners have records of them, and recalls the unstarted ones.
    pub(super) fn hand_over(&mut self, shards: Vec<ShardId>, now: Instant) {
        for id in shards.into_iter().filter(|_| !self.queue.shared).collect::<Vec<_>>() {
            let foreign = self.is_held_by_others(id);
            let owner = self.owner(id);
            self.recall_from_former_owners(id, owner);
            if self.stops.holds_keys_of(id) {
                self.announce_overtaking(id);
            }
            if let Some(shard) = self.shards.get_mut(&id) {
                shard.yields_until = foreign.then(|| now + HANDOVER_TIMEOUT);
                self.note(id);
            }
        }
    }

    /// Whether an attached consumer that does not own the shard has unacknowledged records of it. Stopping ones have
    /// [their own rule](super::stops).
    pub(super) fn is_held_by_others(&self, id: ShardId) -> bool {
        let owner = self.owner(id);
        let is_other = |holder| {
            Some(holder) != owner && self.consumers.get(&holder).is_some_and(|other| !other.is_stopping())
        };
        self.shards.get(&id).is_some_and(|shard| shard.window.loads().any(|(holder, _)| is_other(holder)))
    }

    /// Asks the selected consumers with a lease to return their unstarted records of a shard.
    pub(super) fn recall(&self, id: ShardId, selects: impl Fn(ConsumerId) -> bool) {
        self.recall_loads(id, |holder, load| load.sent > 0 && selects(holder));
    }

    /// Recalls the records of a shard that has moved. A consumer with only started ones is told too: a failed record
    /// may wait there for its next try, and the new owner would overtake it.
    fn recall_from_former_owners(&self, id: ShardId, owner: Option<ConsumerId>) {
        let may_hold_keys = |holder| {
            !self.queue.strict_order && self.consumers.get(&holder).is_some_and(|held| !held.is_stopping())
        };
        self.recall_loads(id, |holder, load| {
            Some(holder) != owner && (load.sent > 0 || (load.started > 0 && may_hold_keys(holder)))
        });
    }

    fn recall_loads(&self, id: ShardId, selects: impl Fn(ConsumerId, Load) -> bool) {
        let loads = self.shards.get(&id).into_iter().flat_map(|shard| shard.window.loads());
        for (holder, _) in loads.filter(|(holder, load)| selects(*holder, *load)) {
            if let Some(consumer) =
                self.consumers.get(&holder).filter(|consumer| consumer.settings.kind.returns_revoked())
            {
                consumer.outbox.revoke(id);
            }
        }
    }

    /// While a consumer of a shared subscription is idle, recalls the unstarted records of clients before 0.8, which
    /// report no [waiting times](super::outlook). Call this when there is nothing to send. Returns when to call it
    /// again.
    pub(super) fn recall_for_idle(&mut self, now: Instant) -> Option<Instant> {
        if !self.queue.shared || self.idle.is_empty() || self.shares.unacked() == 0 {
            return None;
        }
        if self.recall_at <= now {
            self.recall_at = now + RECALL_INTERVAL;
            // The unstarted records of an idle consumer wait for their keys. Only a consumer without records is sure to
            // start them; between others they would move back and forth.
            let recalls_all = self.idle_without_records().next().is_some();
            let is_old = |holder| self.consumers.get(&holder).is_some_and(|held| held.outlook.is_none());
            let selects = |holder| is_old(holder) && (recalls_all || !self.idle.contains(&holder));
            self.shards.keys().for_each(|id| self.recall(*id, selects));
        }
        Some(self.recall_at)
    }

    /// Handles records that have stayed in the buffer of `holder` for the ack timeout. Returns their next deadline.
    ///
    /// They are revoked if their shard has a new owner, or if the holder has stalled and another consumer is
    /// available.
    pub(super) fn prefetch_expired(&mut self, id: ShardId, holder: ConsumerId, now: Instant) -> Instant {
        // An application that waits for its records has not stalled, however slow their link is.
        if let Some(held) =
            self.consumers.get_mut(&holder).filter(|held| held.workload.activity == Activity::Idle)
        {
            held.active_at = now;
        }
        let stalls_at =
            self.consumers.get(&holder).map_or(now, |held| held.active_at + self.rules.ack_timeout);
        if !self.queue.shared && self.owner(id) != Some(holder) {
            self.revoke(holder, id);
        } else if stalls_at > now {
            return stalls_at;
        } else if self.has_substitute(holder) {
            self.suspend(holder, now);
        }
        now + self.rules.ack_timeout
    }

    /// Returns whether another consumer could take over.
    pub(super) fn has_substitute(&self, stalled: ConsumerId) -> bool {
        self.consumers.iter().any(|(id, other)| *id != stalled && other.can_take_over())
    }

    fn revoke(&mut self, holder: ConsumerId, id: ShardId) {
        if self.kind_of(holder).returns_revoked() {
            return self.recall(id, |other| other == holder);
        }
        let revoked = self.change_window(id, |window| {
            window.change_held(holder, |state| {
                if state.stage == Stage::Sent { Change::To(state.waiting()) } else { Change::Keep }
            })
        });
        if revoked > 0
            && let Some(consumer) = self.consumers.get(&holder)
        {
            consumer.outbox.revoke(id);
            // Shards other than the current one may be due now.
            self.sent = true;
        }
    }

    /// Gives the shards and the prefetched records of a stalled or stopping consumer to the others.
    pub(super) fn suspend(&mut self, id: ConsumerId, now: Instant) {
        let Some(consumer) = self.consumers.get_mut(&id) else { return };
        if !std::mem::replace(&mut consumer.suspended, true) {
            tracing::info!(
                subscription = self.rules.subscription,
                consumer = consumer.settings.name,
                "the consumer took no record within the ack timeout; its shards go to other consumers"
            );
        }
        self.shards_held_by(id).into_iter().for_each(|shard| self.revoke(id, shard));
        self.idle.remove(&id);
        let moved = self.assignment.detach(id);
        self.reassigned(moved, now);
    }

    /// Lets a suspended consumer receive records again.
    pub(super) fn reinstate(&mut self, id: ConsumerId, now: Instant) {
        if self
            .consumers
            .get_mut(&id)
            .is_some_and(|consumer| !consumer.is_stopping() && std::mem::take(&mut consumer.suspended))
        {
            let moved = self.assignment.attach(id);
            self.reassigned(moved, now);
        }
    }
}
