//! Decides which consumer may be sent how many records of a shard.

use super::State;
use crate::subscription::ConsumerId;
use crate::subscription::ack_window::Load;
use crate::subscription::delivery::Outgoing;
use crate::subscription::outbox::Room;
use crate::subscription::record_state::Delivery;
use hstream_store::ShardId;
use hstreamdb_proto::leases::LeaseDirective;
use std::ops::Bound;
use tokio::time::Instant;

impl State {
    /// Returns the owner of a shard. A shared subscription has none.
    pub(super) fn owner(&self, id: ShardId) -> Option<ConsumerId> {
        self.assignment.owner(id).filter(|_| !self.queue.shared)
    }

    /// Returns the consumer to send a shard's next records to, and its capacity, if any can be sent now.
    pub(super) fn capacity(&self, id: ShardId) -> Option<(ConsumerId, Room)> {
        if self.is_held_up(id) {
            return None;
        }
        let (to, room) = match self.queue.shared {
            true => self.next_sharing_consumer()?,
            false => self.with_room(self.owner(id)?)?,
        };
        let records = room.records.min(self.shards.get(&id)?.lane_room(to));
        (records > 0).then_some((to, Room { records, ..room }))
    }

    /// Returns whether the records of a shard go to this consumer, perhaps among others.
    pub(super) fn is_receiver(&self, id: ShardId, consumer: ConsumerId) -> bool {
        self.queue.shared || self.owner(id) == Some(consumer)
    }

    /// Returns the idle consumers in turn, so that a record that one cannot run reaches another.
    fn idle_in_turn(&self) -> impl Iterator<Item = &ConsumerId> {
        let later = self.idle.range((Bound::Excluded(self.last_served), Bound::Unbounded));
        later.chain(self.idle.range(..=self.last_served))
    }

    /// Returns the idle consumers that hold no record.
    pub(super) fn idle_without_records(&self) -> impl Iterator<Item = &ConsumerId> {
        self.idle_in_turn().filter(|id| self.shares.holds_nothing(**id))
    }

    /// Returns an idle consumer of a shared subscription, preferably one without records, or else the next one in turn
    /// that has room.
    pub(super) fn next_sharing_consumer(&self) -> Option<(ConsumerId, Room)> {
        let later = self.consumers.range((Bound::Excluded(self.last_served), Bound::Unbounded));
        let in_turn = later.chain(self.consumers.range(..=self.last_served)).map(|(id, _)| id);
        self.idle_without_records()
            .chain(self.idle_in_turn())
            .chain(in_turn)
            .filter(|id| !self.is_outrun(**id))
            .find_map(|id| self.with_room(*id))
    }

    /// Returns a consumer and its capacity, limited by its share of the window.
    pub(super) fn with_room(&self, id: ConsumerId) -> Option<(ConsumerId, Room)> {
        let room = self.outbox_room(id)?;
        let records = room.records.min(self.shares.room(id));
        (records > 0).then_some((id, Room { records, ..room }))
    }

    /// Returns the capacity of a consumer, ignoring the window.
    pub(super) fn outbox_room(&self, id: ConsumerId) -> Option<Room> {
        let consumer = self.consumers.get(&id).filter(|consumer| !consumer.suspended)?;
        // The next owner must know whom to wait for.
        consumer.outbox.room().filter(|_| !self.awaits_saved_lease(id))
    }

    /// Returns whether a shard must wait: after a failure, or while another consumer may run earlier records of it.
    pub(super) fn is_held_up(&self, id: ShardId) -> bool {
        let Some(shard) = self.shards.get(&id) else { return true };
        let may_start = |(holder, load): (ConsumerId, Load)| {
            let is_leaving = Some(holder) != self.owner(id) || shard.returning.contains(&holder);
            load.sent > 0 && is_leaving && self.leases.is_running(holder)
        };
        shard.retry_at.is_some()
            || self.awaits_keys(id, shard)
            || self.awaits_claimed_keys(id)
            || (shard.has_former_holders && self.leases.awaits_former())
            || (!self.queue.shared && shard.window.loads().any(may_start))
    }

    /// Queues a message for a consumer. Returns `None` if the consumer has left.
    pub(super) fn push(
        &mut self,
        id: ShardId,
        to: ConsumerId,
        mut outgoing: Outgoing,
        now: Instant,
    ) -> Option<Delivery> {
        let consumer = self.consumers.get_mut(&to)?;
        let shard = self.shards.get_mut(&id)?;
        shard.last_receiver = Some(to);
        self.leases.supersede_expired();
        if let Some(lease) = self.leases.get(to).filter(|lease| lease.keeps_key_order) {
            if std::mem::replace(&mut consumer.announced_reports, lease.applied) != lease.applied {
                outgoing.add(LeaseDirective::Applied(lease.applied).entry());
            }
            if shard.has_unsaved_incident() {
                outgoing.add(LeaseDirective::AfterIncident.entry());
            }
        }
        consumer.fill_ends_at = None;
        consumer.outlook.iter_mut().for_each(|outlook| outlook.is_supplied = true);
        let message = consumer.outbox.push(outgoing.message, outgoing.bytes)?;
        self.turns.spend(outgoing.bytes);
        self.last_served = to;
        self.idle.remove(&to);
        let reports = consumer.settings.kind.reports_starts();
        let deadline = now + self.rules.ack_timeout;
        Some(Delivery { consumer: to, message, reports, deadline })
    }

    /// Returns whether a consumer for which a message was prepared may still receive records of the shard.
    pub(super) fn may_receive(&self, id: ShardId, to: ConsumerId) -> bool {
        self.is_receiver(id, to)
            && self.rules.max_unacked > 0
            && self.consumers.get(&to).is_some_and(|consumer| !consumer.suspended)
            && !self.is_held_up(id)
    }
}
