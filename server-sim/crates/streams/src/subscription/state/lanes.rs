//! Keeps the backlog of a shard or a key from taking all of a consumer's buffer or window.
//!
//! Nothing is limited until a handler is idle behind such a backlog while other records wait. The server then reclaims
//! the backlog, and sends it again in portions. See `docs/decisions/0080-fair-scheduling.md`.

use super::State;
use super::attached::Attached;
use crate::subscription::ConsumerId;
use crate::subscription::key_order::KeyRule;
use crate::subscription::lane_limit::LaneLimit;
use hstream_store::ShardId;
use hstreamdb_proto::workload::{Activity, Lanes};
use std::time::Duration;
use tokio::time::Instant;

/// The busy lanes together keep one in this many of the records that have crowded a consumer.
const REDUCTION: u64 = 4;
/// A consumer is examined at most this often, so that its reports show the effect of the last limit.
pub(super) const LIMIT_INTERVAL: Duration = Duration::from_millis(500);

impl State {
    /// Limits the lanes of the consumers that have an idle handler and no room. Call this when there is nothing to
    /// send. Returns when to call it again.
    pub(super) fn limit_lanes(&mut self, now: Instant) -> Option<Instant> {
        self.ready_shards.with_data().next()?;
        let crowded =
            self.consumers.iter().filter_map(|(id, consumer)| Some((*id, self.crowding(*id, consumer)?)));
        let crowded: Vec<_> = crowded.collect();
        crowded.into_iter().filter_map(|(id, lanes)| self.limit_lanes_of(id, lanes, now)).min()
    }

    /// Returns the kind of lanes whose backlog has filled a consumer's buffer or its share of the window.
    fn crowding(&self, id: ConsumerId, consumer: &Attached) -> Option<Lanes> {
        let lanes = consumer.workload.backlog.filter(|lanes| match lanes {
            Lanes::Shards => !self.queue.shared,
            Lanes::Keys => matches!(self.key_rule(id), Some(KeyRule::Runs { .. })),
        })?;
        let is_full = match consumer.workload.activity {
            Activity::Crowded => self.with_room(id).is_none() || consumer.waiting.is_some(),
            Activity::Ordered => self.shares.room(id) == 0 || consumer.waiting.is_some(),
            _ => false,
        };
        (is_full && self.rules.max_unacked > 0).then_some(lanes)
    }

    fn limit_lanes_of(&mut self, id: ConsumerId, lanes: Lanes, now: Instant) -> Option<Instant> {
        let consumer = self.consumers.get_mut(&id)?;
        if now < consumer.limits_lanes_at {
            return Some(consumer.limits_lanes_at);
        }
        consumer.limits_lanes_at = now + LIMIT_INTERVAL;
        let workload = consumer.workload;
        let unstarted =
            |shard: ShardId| self.shards.get(&shard).map_or(0, |shard| shard.window.load_of(id).sent);
        let may_have_free_lane =
            |shard| self.is_receiver(shard, id) && (lanes == Lanes::Keys || unstarted(shard) == 0);
        if self.ready_shards.with_data().any(may_have_free_lane) {
            let total: u64 = self.shards.keys().copied().map(unstarted).sum();
            let records = (total / REDUCTION / workload.busy_lanes.max(1))
                .max(workload.call_records.saturating_mul(2))
                .max(1);
            // Each reclaim sends records again, so it must at least halve the limit.
            let crowding = self.shards.iter().filter(|(shard, state)| {
                self.is_receiver(**shard, id)
                    && unstarted(**shard) > records
                    && state.lane_limit.as_ref().is_none_or(|limit| limit.records / 2 >= records)
            });
            for shard in crowding.map(|(shard, _)| *shard).collect::<Vec<_>>() {
                let splits_batches = workload.call_records > 0;
                self.reclaim(
                    shard,
                    LaneLimit { consumer: id, lanes, records, splits_batches, is_refilling: true },
                );
            }
        }
        Some(now + LIMIT_INTERVAL)
    }

    /// Sets a limit, and asks the consumers with a backlog for their unstarted records of the shard.
    fn reclaim(&mut self, id: ShardId, limit: LaneLimit) {
        let Some(shard) = self.shards.get_mut(&id) else { return };
        for (holder, _) in shard.window.loads().filter(|(_, load)| load.sent > 0) {
            if let Some(consumer) =
                self.consumers.get_mut(&holder).filter(|consumer| consumer.workload.backlog.is_some())
            {
                consumer.outbox.reclaim(id);
                consumer.waiting.take_if(|(waiting, _)| *waiting == id);
                shard.returning.push(holder);
            }
        }
        tracing::debug!(subscription = self.rules.subscription, shard = id, ?limit, "limiting a backlog");
        shard.lane_limit = Some(limit);
    }

    /// Notes the records that have returned, and ends a shard's limit with the backlog.
    pub(super) fn update_lane_limit(&mut self, id: ShardId) {
        let Some(shard) = self.shards.get_mut(&id) else { return };
        shard
            .returning
            .retain(|holder| self.consumers.contains_key(holder) && shard.window.load_of(*holder).sent > 0);
        let Some(limit) = shard.lane_limit.as_mut().filter(|_| shard.returning.is_empty()) else { return };
        let unstarted = shard.window.load_of(limit.consumer).sent;
        limit.is_refilling =
            unstarted <= limit.records / 2 || (limit.is_refilling && unstarted < limit.records);
        let consumer = self.consumers.get(&limit.consumer);
        let has_backlog = consumer.is_some_and(|consumer| consumer.workload.backlog == Some(limit.lanes));
        if !has_backlog || self.assignment.owner(id) != Some(limit.consumer) {
            shard.lane_limit = None;
        }
    }
}
