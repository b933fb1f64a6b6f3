//! Keeps the order of a stopping consumer's application after its shards have moved.
//!
//! A shard waits while that consumer holds records of it. If the order is by key, it waits only until the unstarted
//! ones have returned. The started ones then become [claims](super::claims), which occupy their keys.

use super::State;
use crate::subscription::ConsumerId;
use crate::subscription::ack_window::Load;
use crate::subscription::part::Part;
use hstream_store::ShardId;
use hstreamdb_proto::workload::Lanes;
use std::collections::BTreeMap;
use tokio::time::Instant;

/// The records of a shard that wait for a stopping consumer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Hold {
    /// All of them. The consumer keeps the order of these lanes.
    Shard(Lanes),
    /// Those with the key of one of its `started` records.
    Keys { started: u64 },
}

#[derive(Debug, Default)]
pub(super) struct Stops {
    holds: BTreeMap<(ShardId, ConsumerId), Hold>,
}

impl Stops {
    fn of_shard(&self, id: ShardId) -> impl Iterator<Item = (ConsumerId, Hold)> {
        let holds = self.holds.range((id, ConsumerId(0))..=(id, ConsumerId(u64::MAX)));
        holds.map(|((_, holder), hold)| (*holder, *hold))
    }

    /// Returns a consumer for which the whole shard waits.
    pub(super) fn holder_of(&self, id: ShardId) -> Option<ConsumerId> {
        self.of_shard(id).find(|(_, hold)| matches!(hold, Hold::Shard(_))).map(|(holder, _)| holder)
    }

    pub(super) fn holds(&self, id: ShardId, holder: ConsumerId) -> bool {
        self.holds.contains_key(&(id, holder))
    }

    pub(super) fn holds_keys_of(&self, id: ShardId) -> bool {
        self.of_shard(id).any(|(_, hold)| matches!(hold, Hold::Keys { .. }))
    }

    /// Passes holds to the next call of their consumer.
    pub(super) fn pass_on(&mut self, earlier: ConsumerId, id: ConsumerId) {
        let passed: Vec<_> = self.holds.extract_if(.., |(_, holder), _| *holder == earlier).collect();
        self.holds.extend(passed.into_iter().map(|((shard, _), hold)| ((shard, id), hold)));
    }
}

impl State {
    /// Moves the shards and the unstarted records of a consumer that begins to stop.
    pub(super) fn begin_stop(&mut self, id: ConsumerId, now: Instant) {
        let Some(consumer) = self.consumers.get_mut(&id) else { return };
        (consumer.suspended, consumer.waiting) = (true, None);
        self.leases.note_stop(id);
        let is_resuming = consumer.is_resuming;
        let needs_hold = |lanes: &Lanes| *lanes == Lanes::Shards || !self.queue.strict_order;
        if let Some(lanes) = consumer.workload.backlog.filter(needs_hold).filter(|_| !self.queue.shared) {
            for shard in self.shards_held_by(id) {
                // A shard that already runs elsewhere has no order left to keep.
                let yields = self.shards.get(&shard).is_some_and(|shard| shard.yields_until > Some(now));
                if is_resuming || yields || self.owner(shard) == Some(id) {
                    self.stops.holds.entry((shard, id)).or_insert(Hold::Shard(lanes));
                }
            }
        }
        self.suspend(id, now);
        self.ensure_owner(now);
    }

    /// Narrows and ends the holds. Call this between two jobs, because it changes whether records need their keys.
    pub(super) fn update_stops(&mut self) {
        for ((id, holder), hold) in self.stops.holds.iter().map(|(of, hold)| (*of, *hold)).collect::<Vec<_>>()
        {
            let shard = self.shards.get(&id).filter(|_| self.leases.is_running(holder));
            let load = shard.map(|shard| shard.window.load_of(holder)).unwrap_or_default();
            let next = match hold {
                _ if load == Load::default() => None,
                Hold::Shard(Lanes::Keys) if load.sent == 0 && self.owner(id).is_some() => {
                    Some(self.narrow_to_keys(id, holder, load.started))
                }
                Hold::Keys { started } if started != load.started => {
                    Some(Hold::Keys { started: load.started })
                }
                _ => continue,
            };
            match next {
                Some(next) => self.stops.holds.insert((id, holder), next),
                None => self.stops.holds.remove(&(id, holder)),
            };
            if matches!(hold, Hold::Keys { .. }) {
                self.release_keys(id, holder);
            }
        }
    }

    fn narrow_to_keys(&mut self, id: ShardId, holder: ConsumerId, started: u64) -> Hold {
        if !self.claim_started(id, holder) {
            return Hold::Shard(Lanes::Shards);
        }
        if let Some(shard) = self.shards.get_mut(&id) {
            // Without a limit, pacing only tracks the key of each record. Retries need theirs too.
            shard.lane_limit = None;
            shard.window.pace_keys(Some(u64::MAX));
            shard.unkeyed = shard.window.parts_from(Part::default()).next().map(|(lsn, ..)| lsn);
        }
        self.note(id);
        self.announce_overtaking(id);
        Hold::Keys { started }
    }

    /// Tells a shard's new owner that keys overtake each other, or it would take held-back records for redeliveries.
    pub(super) fn announce_overtaking(&self, id: ShardId) {
        // The notice also asks for unstarted records, and nothing would wait for their return.
        let has_none =
            |owner| self.shards.get(&id).is_some_and(|shard| shard.window.load_of(owner).sent == 0);
        let owner = self.owner(id).filter(|owner| self.kind_of(*owner).returns_revoked() && has_none(*owner));
        if let Some(owner) = owner.and_then(|owner| self.consumers.get(&owner)) {
            owner.outbox.reclaim(id);
        }
    }

    /// Frees the keys of the calls that have ended. After the last one, the shard sends whole batches again.
    fn release_keys(&mut self, id: ShardId, holder: ConsumerId) {
        self.end_finished_claims(id, holder);
        if let Some(shard) = self.shards.get_mut(&id).filter(|_| !self.stops.holds_keys_of(id)) {
            shard.unkeyed = shard.window.pace_keys(None);
            self.note(id);
        }
    }
}
