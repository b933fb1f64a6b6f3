//! Finds out what the due and the unstarted records of a running subscription wait for.

use super::State;
use super::attached::Attached;
use crate::subscription::ConsumerId;
use crate::subscription::ack_window::Load;
use crate::subscription::key_order::KeyOrder;
use crate::subscription::status::{Cause, Waits};
use hstreamdb_proto::workload::Activity;
use std::collections::{BTreeMap, BTreeSet};

impl State {
    /// The time depends on the numbers of shards and consumers, but not of records.
    pub(super) fn current_waits(&self) -> Waits {
        let mut waits = Waits::default();
        let mut loads = BTreeMap::<ConsumerId, Load>::new();
        for (holder, load) in self.shards.values().flat_map(|shard| shard.window.loads()) {
            let total = loads.entry(holder).or_default();
            (total.sent, total.started) = (total.sent + load.sent, total.started + load.started);
        }
        // `None` stands for the shards of a shared subscription, and for those that no consumer is left to own.
        let owners: BTreeSet<_> = self.ready_shards.with_data().map(|id| self.owner(id)).collect();
        for (id, consumer) in self.consumers.iter().filter(|(_, consumer)| !consumer.departing) {
            let load = loads.remove(id).unwrap_or_default();
            let has_due = owners.contains(&None) || owners.contains(&Some(*id));
            let name = Some(consumer.settings.name.as_str());
            if let Some(cause) = self.cause_at(*id, consumer, load, has_due) {
                waits.add(cause, name, load.sent);
            }
            if consumer.workload.overdue_calls > 0 {
                waits.add(Cause::OverdueCalls, name, consumer.workload.overdue_calls);
            }
            if consumer.workload.has_skipped && load.started > 0 {
                waits.add(Cause::Skipped, name, 0);
            }
        }
        let occupied =
            self.shards.values().filter_map(|shard| shard.window.key_order()).map(KeyOrder::occupied_keys);
        occupied.filter(|keys| *keys > 0).for_each(|keys| waits.add(Cause::OccupiedKeys, None, keys));
        loads.values().for_each(|load| waits.add(Cause::Departed, None, load.sent + load.started));
        if self.has_consumers() && !owners.is_empty() {
            self.add_server_waits(&mut waits);
        }
        waits
    }

    /// Returns why records wait in a consumer, or for it. `has_due` is whether the server has further ones for it.
    fn cause_at(&self, id: ConsumerId, consumer: &Attached, load: Load, has_due: bool) -> Option<Cause> {
        if consumer.is_stopping() {
            return (has_due || load != Load::default()).then_some(Cause::Stopping);
        }
        let refuses_due = has_due && self.shares.free() > 0 && self.with_room(id).is_none();
        (load.sent > 0 || refuses_due).then_some(match consumer.workload.activity {
            _ if consumer.is_resuming => Cause::Handover,
            Activity::Paused => Cause::Paused,
            _ if consumer.suspended => Cause::Stalled,
            Activity::Ordered | Activity::Crowded => Cause::HandlerOrder,
            Activity::Filling => Cause::Filling,
            Activity::Idle if load.sent > 0 => Cause::InTransit,
            Activity::Idle | Activity::Busy | Activity::Unknown | Activity::Stopping => Cause::Busy,
        })
    }

    fn add_server_waits(&self, waits: &mut Waits) {
        for (id, shard) in self.ready_shards.with_data().filter_map(|id| Some((id, self.shards.get(&id)?))) {
            if shard.retry_at.is_some() {
                waits.add(Cause::ReadFailed, None, 1);
            } else if self.is_held_up(id) && !(shard.has_former_holders && self.leases.awaits_former()) {
                waits.add(Cause::Handover, None, 0);
            }
        }
        if self.rejections.is_behind() {
            waits.add(Cause::DeadLettersBehind, None, 0);
        }
        if self.turns.is_queued() {
            waits.add(Cause::DeliveryMemory, None, 0);
        }
        if !self.retrying.is_empty() {
            waits.add(Cause::Retries, None, self.due_retries());
        }
        waits.has_due_records = true;
    }
}
