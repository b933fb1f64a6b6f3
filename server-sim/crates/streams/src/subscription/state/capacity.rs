//! Decides which consumer may be sent how many records of a shard.

use super::State;
use crate::subscription::ConsumerId;
use crate::subscription::delivery::Outgoing;
use crate::subscription::outbox::Room;
use crate::subscription::record_state::Delivery;
use hstream_store::ShardId;
use std::ops::Bound;
use tokio::time::Instant;

impl State {
    /// Returns the owner of a shard. A shared subscription has none.
    pub(super) fn owner(&self, id: ShardId) -> Option<ConsumerId> {
        self.assignment.owner(id).filter(|_| !self.queue.shared)
    }

    /// Returns the consumer to send a shard's next records to, and its capacity, if any can be sent now.
    pub(super) fn capacity(&self, id: ShardId, now: Instant) -> Option<(ConsumerId, Room)> {
        if self.is_held_up(id, now) {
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
        let is_unknown = self.queue.strict_order && self.leases.get(id).is_some_and(|lease| !lease.is_stored);
        consumer.outbox.room().filter(|_| !is_unknown)
    }

    /// Returns whether a shard must wait: after a failure, or while another consumer may run earlier records of it.
    pub(super) fn is_held_up(&self, id: ShardId, now: Instant) -> bool {
        let Some(shard) = self.shards.get(&id) else { return true };
        let will_return = |holder| {
            self.leases.is_running(holder)
                && self
                    .consumers
                    .get(&holder)
                    .is_none_or(|consumer| consumer.is_resuming || consumer.is_stopping())
        };
        shard.retry_at.is_some()
            || self.stops.holder_of(id).is_some()
            || self.awaits_claimed_keys(id)
            || shard.lane_limit.as_ref().is_some_and(|limit| !limit.returning.is_empty())
            || (shard.has_former_holders && self.leases.awaits_former())
            || (shard.yields_until.is_some_and(|until| now < until) && self.is_held_by_others(id))
            || (!self.queue.shared
                && shard.window.loads().any(|(holder, load)| {
                    load.sent > 0 && Some(holder) != self.owner(id) && will_return(holder)
                }))
    }

    /// Queues a message for a consumer. Returns `None` if the consumer has left.
    pub(super) fn push(&mut self, to: ConsumerId, outgoing: Outgoing, now: Instant) -> Option<Delivery> {
        let consumer = self.consumers.get_mut(&to)?;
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
    pub(super) fn may_receive(&self, id: ShardId, to: ConsumerId, now: Instant) -> bool {
        self.is_receiver(id, to)
            && self.rules.max_unacked > 0
            && self.consumers.get(&to).is_some_and(|consumer| !consumer.suspended)
            && !self.is_held_up(id, now)
    }
}
