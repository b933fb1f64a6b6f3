//! Decides when a shard tracks the keys of its records.
//!
//! A shard that is not shared sends whole batches to its owner, which keeps their order. It reads keys only after an
//! incident: a record comes back, or another consumer holds one. It stops when the records of that time are settled.

use super::State;
use crate::subscription::ConsumerId;
use crate::subscription::key_order::{KeyOrder, KeyRule};
use crate::subscription::part::Part;
use crate::subscription::record_state::Stage;
use crate::subscription::shard::Shard;
use hstream_store::ShardId;
use hstreamdb_proto::workload::Lanes;

impl State {
    /// Returns whether a consumer has a lease, and keeps the order of the keys among the records that it has.
    pub(in crate::subscription) fn keeps_key_order(&self, id: ConsumerId) -> bool {
        self.leases.get(id).is_some_and(|lease| lease.keeps_key_order)
    }

    /// Returns whether the late outcomes of a consumer with a lease are void, because they could break an order.
    pub(super) fn is_fenced(&self, id: ConsumerId) -> bool {
        self.queue.strict_order || self.keeps_key_order(id)
    }

    /// Returns the rule for the keys that an attached consumer receives, or `None` if it gets them in no order.
    pub(in crate::subscription) fn key_rule(&self, id: ConsumerId) -> Option<KeyRule> {
        let settings = &self.consumers.get(&id).filter(|_| self.queue.has_key_order())?.settings;
        // Clients of release 1.0 do not say so, but have a lease. Upstream's have none.
        let expects_order = settings.keeps_key_order.unwrap_or(settings.kind.lease().is_some());
        if self.queue.strict_order {
            Some(KeyRule::Single)
        } else if expects_order || settings.record_limit.is_some() {
            Some(KeyRule::UNLIMITED)
        } else {
            None
        }
    }

    pub(super) fn reads_keys(&self, id: ShardId) -> bool {
        self.shards.get(&id).is_some_and(|shard| shard.window.key_order().is_some())
    }

    /// Returns whether it is not known yet which records of a shard may go to its owner.
    pub(super) fn awaits_keys(&self, id: ShardId, shard: &Shard) -> bool {
        let Some(owner) = self.owner(id) else { return false };
        let is_unnoted = shard.window.has_incident && shard.window.key_order().is_none();
        let has_new_owner = shard.window.receiver != Some(owner);
        !self.queue.shared && (is_unnoted || has_new_owner || shard.unkeyed.is_some())
    }

    /// Begins or ends the tracking of a shard's keys. Call this between two jobs.
    pub(super) fn update_key_order(&mut self, id: ShardId) {
        let Some(owner) = self.owner(id) else { return };
        let rule = self.key_rule(owner);
        // The outcomes of a short fetch arrive in any order, and when no consumer is attached to read keys for.
        let is_fetch = self.consumers.get(&owner).is_some_and(|owner| owner.settings.record_limit.is_some());
        let has_claims = self.claims.occupy_keys_of(id);
        let Some(shard) = self.shards.get_mut(&id) else { return };
        if shard.window.receiver != Some(owner) {
            if shard.window.receiver.is_some() {
                shard.note_inherited_records();
            }
            shard.window.set_receiver(owner);
            shard.window.has_incident |= shard.window.has_failed_records();
        }
        let has_incident = std::mem::take(&mut shard.window.has_incident);
        let Some(rule) = rule else { return end_tracking(shard) };
        let rule = paced(rule, shard);
        let is_lasting = is_fetch || has_claims || rule != KeyRule::UNLIMITED;
        if has_incident || is_lasting {
            shard.tracked_until = shard.first_new();
        }
        match shard.window.key_order().map(|order| order.rule) {
            None if has_incident || is_lasting => {
                let orders_keyless = rule == KeyRule::Single;
                begin_tracking(shard, KeyOrder::new(rule, orders_keyless));
            }
            Some(earlier) if earlier != rule => {
                shard.window.set_key_rule(rule);
                if rule.limits_backlogs() && !earlier.limits_backlogs() {
                    // The records without a key are not in a queue yet.
                    shard.unkeyed = shard.window.first_record().map(|first| first.lsn);
                }
            }
            Some(_) if !is_lasting && is_incident_over(shard) => end_tracking(shard),
            _ => {}
        }
    }
}

/// Applies the limit on the backlog of each key, if a shard has one.
fn paced(rule: KeyRule, shard: &Shard) -> KeyRule {
    match (rule, &shard.lane_limit) {
        (KeyRule::Runs { .. }, Some(limit)) if limit.lanes == Lanes::Keys => {
            KeyRule::Runs { max_unstarted: limit.records }
        }
        _ => rule,
    }
}

pub(super) fn begin_tracking(shard: &mut Shard, order: KeyOrder) {
    shard.window.track_keys(order);
    shard.unkeyed = shard.window.first_record().map(|first| first.lsn);
}

/// Waiting for all records from before the incident means that the key of no record is read twice.
fn is_incident_over(shard: &Shard) -> bool {
    let is_later = |first: Part| first >= shard.tracked_until;
    shard.window.first_record().is_none_or(is_later) && shard.window.records_in(Stage::Blocked) == 0
}

fn end_tracking(shard: &mut Shard) {
    if shard.window.key_order().is_some() {
        shard.window.forget_keys();
        shard.unkeyed = None;
        shard.note_inherited_records();
    }
}
