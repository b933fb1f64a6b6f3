//! Moves shards and unstarted records between consumers.
//!
//! A consumer with a lease returns the records that the server revokes, so two consumers never start the same
//! delivery. From other consumers the server takes them at once.

use super::State;
use super::attached::Attached;
use crate::subscription::ConsumerId;
use crate::subscription::ack_window::Change;
use crate::subscription::record_state::Stage;
use hstream_store::ShardId;
use hstreamdb_proto::workload::Activity;
use std::time::Duration;
use tokio::time::Instant;

/// Minimum interval between two recalls for the idle consumers of a shared subscription.
pub(super) const RECALL_INTERVAL: Duration = Duration::from_millis(250);

impl State {
    /// Call this after every change of the assignment.
    pub(super) fn reassigned(&mut self, moved: Vec<ShardId>) {
        self.share_window();
        self.hand_over(moved);
    }

    pub(super) fn share_window(&mut self) {
        let is_active = |id| self.consumers.get(&id).is_some_and(|consumer| !consumer.suspended);
        self.shares.share_among(|id| (self.queue.shared && is_active(id)) || self.assignment.owns(id));
    }

    /// Recalls the unstarted records of shards from the consumers that no longer own them.
    pub(super) fn hand_over(&mut self, shards: Vec<ShardId>) {
        if self.queue.shared {
            return;
        }
        for id in shards {
            let owner = self.owner(id);
            self.recall(id, |holder| Some(holder) != owner);
            self.note(id);
        }
    }

    /// Asks the selected consumers with a lease to return their unstarted records of a shard.
    pub(super) fn recall(&mut self, id: ShardId, selects: impl Fn(ConsumerId) -> bool) {
        let Some(shard) = self.shards.get_mut(&id) else { return };
        for (holder, _) in shard.window.loads().filter(|(holder, load)| load.sent > 0 && selects(*holder)) {
            let consumer = self.consumers.get(&holder);
            let Some(consumer) = consumer.filter(|consumer| consumer.settings.kind.returns_revoked()) else {
                continue;
            };
            consumer.outbox.revoke(id);
            if !self.queue.shared && !shard.returning.contains(&holder) {
                shard.returning.push(holder);
            }
        }
    }

    /// Like [`State::recall`], for all shards.
    pub(super) fn recall_all(&mut self, selects: impl Fn(ConsumerId) -> bool) {
        for id in self.shards.keys().copied().collect::<Vec<_>>() {
            self.recall(id, &selects);
        }
    }

    /// Moves the shards and the unstarted records of a consumer that begins to stop.
    pub(super) fn begin_stop(&mut self, id: ConsumerId) {
        let Some(consumer) = self.consumers.get_mut(&id) else { return };
        consumer.suspended = true;
        consumer.waiting = None;
        self.leases.note_stop(id);
        self.suspend(id);
        self.ensure_owner();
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
            let is_selected = |(id, consumer): &(&ConsumerId, &Attached)| {
                consumer.outlook.is_none() && (recalls_all || !self.idle.contains(id))
            };
            let selected: Vec<ConsumerId> =
                self.consumers.iter().filter(is_selected).map(|(id, _)| *id).collect();
            self.recall_all(|holder| selected.contains(&holder));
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
            self.suspend(holder);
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
    pub(super) fn suspend(&mut self, id: ConsumerId) {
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
        self.reassigned(moved);
    }

    /// Lets a suspended consumer receive records again.
    pub(super) fn reinstate(&mut self, id: ConsumerId) {
        if self
            .consumers
            .get_mut(&id)
            .is_some_and(|consumer| !consumer.is_stopping() && std::mem::take(&mut consumer.suspended))
        {
            let moved = self.assignment.attach(id);
            self.reassigned(moved);
        }
    }
}
