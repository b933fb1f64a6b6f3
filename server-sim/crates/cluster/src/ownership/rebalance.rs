//! Hands resources to other nodes: all of them before a planned stop, and the surplus to less loaded nodes.

use super::owners::OwnershipState;
use super::placement::place_resource;
use super::record::OwnerRecord;
use super::resource::{Kind, Resource};
use super::resource_handler::Fitness;
use super::room::FreeMemory;
use crate::NodeId;
use futures::stream::{self, StreamExt as _};
use hstream_store::{Expect, StoreError};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, MissedTickBehavior, interval_at};

/// Interval between rebalancing rounds.
const REBALANCE_INTERVAL: Duration = Duration::from_secs(5);
/// Number of rounds over which a node gives away its surplus, whatever its size.
const REBALANCE_ROUNDS: usize = 8;
const MAX_CONCURRENT_HANDOVERS: usize = 16;
/// Timeout for a handler to persist its state during a handover.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

/// A node's resources of one kind in excess of its fair share.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Surplus {
    /// The number above the fair share. Up to this many idle resources move.
    idle: usize,
    /// The number above the fair share plus a tenth plus one. Up to this many move even if they have clients.
    busy: usize,
    /// How many resources each other node should receive.
    room: BTreeMap<NodeId, usize>,
}

impl Surplus {
    /// Returns the surplus of `me`, or `None` if it has none or no other node has room. `counts` holds the
    /// resources per node, and `takers` are the nodes that accept resources.
    pub(super) fn of(me: NodeId, takers: &[NodeId], counts: &BTreeMap<NodeId, usize>) -> Option<Surplus> {
        let count = |node: &NodeId| counts.get(node).copied().unwrap_or(0);
        let share = takers.iter().map(count).sum::<usize>() / takers.len().max(1);
        if !takers.contains(&me) || count(&me) <= share {
            return None;
        }
        let enough = share + share / 10 + 1;
        // Other nodes may have a surplus too, and they fill each deficit together.
        let idle = count(&me) - share;
        let of_all: usize = takers.iter().map(|node| count(node).saturating_sub(share)).sum();
        let lacks = |node: &NodeId| share.max(1).saturating_sub(count(node));
        let room = takers.iter().filter(|node| **node != me && lacks(node) > 0);
        let room: BTreeMap<_, _> =
            room.map(|node| (*node, (lacks(node) * idle).div_ceil(of_all.max(1)))).collect();
        let busy = count(&me).saturating_sub(enough);
        if !room.is_empty() {
            return Some(Surplus { idle, busy, room });
        }
        // The share is rounded down, so this node may hold the whole remainder. That matters with few, large resources.
        let at_share = takers.iter().filter(|node| count(node) == share);
        let room: BTreeMap<_, _> = at_share.map(|node| (*node, 1)).collect();
        (busy > 0 && !room.is_empty()).then_some(Surplus { idle: busy, busy, room })
    }

    /// Whether to rebalance, which starts once `busy` is positive. Updates `pace`, the number of moves per round.
    fn should_continue(&self, pace: &mut usize) -> bool {
        if *pace > 0 || self.busy > 0 {
            *pace = self.idle.div_ceil(REBALANCE_ROUNDS).max(*pace);
        }
        *pace > 0
    }

    /// Chooses up to `at_most` resources and their targets. Idle resources go first, especially those whose placement
    /// is a target node.
    pub(super) fn choose(
        mut self,
        mine: impl Iterator<Item = Movable>,
        at_most: usize,
        mut free: FreeMemory,
    ) -> Vec<(Resource, NodeId)> {
        let rated = mine.map(|movable| {
            let home = place_resource(&movable.resource, movable.takers.iter().copied());
            let belongs_there = home.is_some_and(|home| self.room.contains_key(&home));
            ((!movable.idle, !belongs_there), movable)
        });
        let mut rated: Vec<_> = rated.collect();
        rated.sort_by(|(one, a), (other, b)| one.cmp(other).then_with(|| a.resource.cmp(&b.resource)));
        let mut chosen = Vec::new();
        for (_, Movable { resource, idle, takers, bytes }) in rated {
            if chosen.len() >= at_most.min(if idle { self.idle } else { self.busy }) {
                break;
            }
            let room = |node: &NodeId| self.room.get(node).is_some_and(|room| *room > 0);
            let Some(to) = free.place(&resource, bytes, takers.into_iter().filter(room)) else { continue };
            self.room.entry(to).and_modify(|room| *room -= 1);
            chosen.push((resource, to));
        }
        chosen
    }
}

/// A resource that this node may hand over.
#[derive(Debug, Clone)]
pub(super) struct Movable {
    pub(super) resource: Resource,
    /// Whether it can move without affecting a client.
    pub(super) idle: bool,
    /// The nodes that can serve it.
    pub(super) takers: Vec<NodeId>,
    /// The memory that its next node must have left.
    pub(super) bytes: u64,
}

impl OwnershipState {
    /// Runs the rebalancing loop. It starts moving resources well above the fair share and stops at the fair share.
    ///
    /// Each kind is balanced separately: a query can hold gigabytes, and an idle subscription almost nothing.
    pub(super) async fn spread(&self) {
        let mut round = interval_at(Instant::now() + REBALANCE_INTERVAL, REBALANCE_INTERVAL);
        round.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // Moves per round for each kind; 0 while that kind is balanced.
        let mut paces = Kind::ALL.map(|kind| (kind, 0));
        loop {
            round.tick().await;
            if self.draining.load(Ordering::Acquire) || !self.session.term().is_valid() {
                continue;
            }
            if self.table.resync_if_stale().await.is_err() {
                continue;
            }
            self.give(self.misplaced(), "nodes that can serve them").await;
            // One move may relieve the others, and it outdates the published memory of two nodes.
            if let Some(starved) = self.starved() {
                self.give(vec![starved], "nodes with enough memory").await;
                continue;
            }
            let takers = self.takers();
            let mut chosen = Vec::new();
            for (kind, pace) in &mut paces {
                let surplus = Surplus::of(self.me(), &takers, &self.table().counts(*kind));
                let of_kind = match surplus.filter(|surplus| surplus.should_continue(pace)) {
                    Some(surplus) => {
                        surplus.choose(self.movable(*kind, &takers), *pace, self.free_memory(*kind, &takers))
                    }
                    None => Vec::new(),
                };
                if of_kind.is_empty() {
                    *pace = 0;
                }
                chosen.extend(of_kind);
            }
            self.give(chosen, "less loaded nodes").await;
        }
    }

    async fn give(&self, given: Vec<(Resource, NodeId)>, to_whom: &str) {
        if given.is_empty() {
            return;
        }
        tracing::info!(count = given.len(), "handing resources over to {to_whom}");
        let given = stream::iter(given).map(async |(resource, to): (Resource, NodeId)| {
            match self.hand_over(&resource, to).await {
                Ok(()) => tracing::debug!(%resource, %to, "handed over to another node"),
                Err(error) => tracing::warn!(%resource, %to, %error, "the handover to another node failed"),
            }
        });
        given.buffer_unordered(MAX_CONCURRENT_HANDOVERS).collect::<Vec<()>>().await;
    }

    /// Returns the owned resources that this node cannot serve but another can, with their targets.
    fn misplaced(&self) -> Vec<(Resource, NodeId)> {
        let mine: Vec<Resource> = self.table().of(self.me()).cloned().collect();
        let cannot = |resource: &Resource| self.fitness(resource, self.me()) != Fitness::Serves;
        let mine = mine.into_iter().filter(|resource| cannot(resource) && self.may_move(resource));
        self.with_successors(mine.collect())
    }

    /// Returns a resource that lacks memory on this node, and a node that is known to have enough.
    fn starved(&self) -> Option<(Resource, NodeId)> {
        let mine: Vec<Resource> = self.table().of(self.me()).cloned().collect();
        let is_starved = |resource: &Resource| {
            self.handler(resource.kind).is_some_and(|handler| handler.lacks_memory(&resource.id))
                && self.may_move(resource)
        };
        mine.into_iter().filter(is_starved).find_map(|resource| {
            let mut nodes = self.capable(&resource, &self.other_takers());
            let mut free = self.free_memory(resource.kind, &nodes);
            nodes.retain(|node| free.is_known(*node));
            let to = free.place(&resource, self.needed_bytes(&resource), nodes)?;
            Some((resource, to))
        })
    }

    /// Returns the resources of one kind that may move for load balancing.
    fn movable(&self, kind: Kind, takers: &[NodeId]) -> impl Iterator<Item = Movable> {
        let mine: Vec<Resource> =
            self.table().of(self.me()).filter(|one| one.kind == kind).cloned().collect();
        mine.into_iter().filter(|resource| self.may_move(resource)).map(|resource| Movable {
            idle: self.handler(resource.kind).is_none_or(|handler| handler.is_idle(&resource.id)),
            takers: self.capable(&resource, takers),
            bytes: self.needed_bytes(&resource),
            resource,
        })
    }

    fn may_move(&self, resource: &Resource) -> bool {
        self.handler(resource.kind).is_none_or(|handler| handler.may_move(&resource.id))
    }

    /// Keeps the nodes that can serve a resource.
    fn capable(&self, resource: &Resource, nodes: &[NodeId]) -> Vec<NodeId> {
        let serves = |node: &NodeId| self.fitness(resource, *node) == Fitness::Serves;
        nodes.iter().copied().filter(serves).collect()
    }

    fn other_takers(&self) -> Vec<NodeId> {
        self.takers().into_iter().filter(|node| *node != self.me()).collect()
    }

    /// Chooses the nodes that take over resources which cannot stay here. The largest resources choose first.
    fn with_successors(&self, mut resources: Vec<Resource>) -> Vec<(Resource, NodeId)> {
        resources.sort_by_cached_key(|resource| Reverse(self.needed_bytes(resource)));
        let others = self.other_takers();
        let mut free = BTreeMap::new();
        let with_successor = |resource: Resource| {
            let free = free.entry(resource.kind).or_insert_with(|| self.free_memory(resource.kind, &others));
            let to = free.place_anyway(
                &resource,
                self.needed_bytes(&resource),
                &self.capable(&resource, &others),
            )?;
            Some((resource, to))
        };
        resources.into_iter().filter_map(with_successor).collect()
    }

    /// Stops accepting resources and hands all of them over.
    pub(super) async fn drain(&self, time_limit: Duration) {
        self.draining.store(true, Ordering::Release);
        let all = async {
            if let Err(error) = self.table.resync_if_stale().await {
                tracing::warn!(%error, "cannot read the owner records of this node");
            }
            let mine: Vec<Resource> = self.table().of(self.me()).cloned().collect();
            let given = stream::iter(self.with_successors(mine)).map(async |(resource, to): (Resource, NodeId)| {
                if let Err(error) = self.hand_over(&resource, to).await {
                    tracing::warn!(%resource, %to, %error, "the handover failed; another node takes over after this one has left");
                }
            });
            given.buffer_unordered(MAX_CONCURRENT_HANDOVERS).collect::<Vec<()>>().await;
        };
        if tokio::time::timeout(time_limit, all).await.is_err() {
            tracing::warn!(
                "the handover timed out; other nodes take the remaining resources after this one has left"
            );
        }
    }

    /// Hands a resource to another node, which can serve it immediately.
    pub(super) async fn hand_over(&self, resource: &Resource, to: NodeId) -> Result<(), StoreError> {
        self.leaving().insert(resource.clone(), to);
        let _stays = HandoverGuard { state: self, resource };
        let held = self.claims().get(resource).cloned();
        let handler = self.handler(resource.kind);
        if let Some(claim) = &held {
            if let Some(handler) = &handler {
                handler.finish(&resource.id).await;
            }
            // After the claim ends nothing is delivered, but state can still be persisted until the owner record
            // changes.
            let settled = tokio::time::timeout(RELEASE_TIMEOUT, self.settle(claim)).await;
            if !matches!(settled, Ok(Ok(()))) {
                tracing::debug!(%resource, "handing over although the outcome of the last write is unknown");
            }
            self.end(claim);
            if let Some(handler) = &handler
                && tokio::time::timeout(RELEASE_TIMEOUT, handler.let_go(&resource.id)).await.is_err()
            {
                tracing::warn!(%resource, "handing over before the last acknowledgements were written");
            }
        }
        let key = resource.key();
        self.with_write_lock(resource, async |_: &Notify| {
            let Some((record, version)) =
                self.stored(&key).await?.filter(|(record, _)| record.node == self.me())
            else {
                return Ok(());
            };
            let term = self.session.term();
            let term = held.as_ref().map_or(&term, |claim| claim.term());
            // If it was claimed again while waiting for the lock, this node releases it on seeing the record. The
            // target waits for that.
            let taken = self.held(resource).is_some();
            let previous = record.holder().filter(|holder| taken || !self.is_ours(holder, term));
            let next = OwnerRecord::assigned(record.epoch + 1, to, previous);
            match self.write(&key, &next, Expect::Version(version)).await {
                Ok(_) | Err(StoreError::Conflict { .. }) => Ok(()),
                Err(error) => Err(error),
            }
        })
        .await
    }
}

/// Clears the handover marker on drop.
struct HandoverGuard<'a> {
    state: &'a OwnershipState,
    resource: &'a Resource,
}

impl Drop for HandoverGuard<'_> {
    fn drop(&mut self) {
        self.state.leaving().remove(self.resource);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstream_testkit::sample;
    use proptest::prelude::*;

    fn nodes(ids: &[u32]) -> Vec<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    fn counts(of: &[(u32, usize)]) -> BTreeMap<NodeId, usize> {
        of.iter().map(|&(node, count)| (NodeId(node), count)).collect()
    }

    fn given(
        mine: impl Iterator<Item = Movable>,
        surplus: &Surplus,
        at_most: usize,
    ) -> Vec<(Resource, NodeId)> {
        surplus.clone().choose(mine, at_most, FreeMemory::default())
    }

    #[test]
    fn only_overloaded_nodes_shed_and_only_to_underloaded_nodes() {
        let all = nodes(&[1, 2, 3]);
        let to = |me, of: &[(u32, usize)]| {
            let surplus = Surplus::of(NodeId(me), &all, &counts(of));
            surplus
                .filter(|surplus| surplus.should_continue(&mut 0))
                .map(|surplus| surplus.room)
                .unwrap_or_default()
        };
        assert_eq!(to(1, &[(1, 10), (2, 10)]), counts(&[(3, 3)]), "half of what it lacks");
        assert_eq!(to(3, &[(1, 10), (2, 10)]), counts(&[]));
        assert_eq!(to(1, &[(1, 8), (2, 7), (3, 6)]), counts(&[]), "near enough");
        assert_eq!(to(1, &[(1, 1)]), counts(&[]), "one thing cannot be shared");
        assert_eq!(to(1, &[(1, 3)]), counts(&[(2, 1), (3, 1)]));
        assert_eq!(to(1, &[(1, 2)]), counts(&[(2, 1), (3, 1)]));
        assert_eq!(
            to(1, &[(1, 30), (9, 60)]),
            counts(&[(2, 10), (3, 10)]),
            "the resources of a departed node do not count"
        );
        assert_eq!(to(1, &[(1, 5), (2, 3), (3, 3)]), counts(&[(2, 1), (3, 1)]), "the remainder is spread");
        assert_eq!(to(1, &[(1, 4), (2, 4), (3, 3)]), counts(&[]));
        let drains = Surplus::of(NodeId(1), &nodes(&[2, 3]), &counts(&[(1, 30)]));
        assert_eq!(drains, None, "who drains does that otherwise");
        assert_eq!(Surplus::of(NodeId(1), &[], &counts(&[(1, 30)])), None);
    }

    #[test]
    fn idle_resources_move_first_and_placement_breaks_ties() {
        let all = nodes(&[1, 2, 3]);
        let things: Vec<Resource> =
            (0..40).map(|id| Resource::new(Kind::Subscription, format!("s{id:02}"))).collect();
        let belongs = |thing: &Resource| place_resource(thing, all.iter().copied()) == Some(NodeId(3));
        let idle = |thing: &Resource| thing.id.as_str() >= "s20";
        let movable = |thing: &Resource| Movable {
            resource: thing.clone(),
            idle: idle(thing),
            takers: all.clone(),
            bytes: 0,
        };
        let mine = || things.iter().map(movable);
        let surplus = Surplus { idle: 30, busy: 25, room: counts(&[(3, 30)]) };
        let order = given(mine(), &surplus, 30);
        assert!(order.iter().all(|(_, to)| *to == NodeId(3)));
        let rated: Vec<_> = order.iter().map(|(thing, _)| (!idle(thing), !belongs(thing))).collect();
        assert!(rated.is_sorted() && rated.iter().filter(|(busy, _)| !busy).count() == 20, "{rated:?}");
        assert_eq!(order.len(), 25, "what has clients stays when this node has near enough its share");
        assert_eq!(given(mine(), &surplus, 3), order[..3]);
        assert_eq!(given(mine(), &Surplus { room: counts(&[(3, 2)]), ..surplus.clone() }, 30), order[..2]);
        let elsewhere = mine().map(|thing| Movable { takers: nodes(&[1, 2]), ..thing });
        assert_eq!(given(elsewhere, &surplus, 30), [], "who cannot serve it gets nothing");
    }

    proptest! {
        #![proptest_config(sample::seeded())]

        /// All nodes rebalance concurrently, from the same counts.
        #[test]
        fn concurrent_rebalancing_converges_to_an_even_spread(
            start in proptest::collection::vec(0_usize..120, 1..8),
            idle in 0_usize..10,
        ) {
            let takers: Vec<NodeId> = (0..start.len() as u32).map(NodeId).collect();
            let mut has: BTreeMap<NodeId, Vec<Resource>> = BTreeMap::new();
            for (node, count) in takers.iter().zip(start) {
                let things = (0..count).map(|id| Resource::new(Kind::Subscription, format!("{node}-{id}")));
                has.insert(*node, things.collect());
            }
            let total: usize = has.values().map(Vec::len).sum();
            let share = total / takers.len();
            let mut paces = vec![0; takers.len()];
            let mut rounds = 0;
            loop {
                let counts: BTreeMap<NodeId, usize> = has.iter().map(|(node, things)| (*node, things.len())).collect();
                let mut moves = Vec::new();
                for (me, pace) in takers.iter().zip(&mut paces) {
                    let surplus = Surplus::of(*me, &takers, &counts);
                    let Some(surplus) = surplus.filter(|surplus| surplus.should_continue(pace)) else {
                        *pace = 0;
                        continue;
                    };
                    let movable = |thing: &Resource| Movable {
                        resource: thing.clone(),
                        idle: usize::from(thing.id.as_bytes()[thing.id.len() - 1]) % 10 < idle,
                        takers: takers.clone(), bytes: 0,
                    };
                    let given = surplus.choose(has[me].iter().map(movable), *pace, FreeMemory::default());
                    if given.is_empty() {
                        *pace = 0;
                    }
                    moves.extend(given.into_iter().map(|(thing, to)| (*me, thing, to)));
                }
                if moves.is_empty() {
                    break;
                }
                for (from, thing, to) in moves {
                    has.get_mut(&from).unwrap().retain(|there| *there != thing);
                    has.get_mut(&to).unwrap().push(thing);
                }
                rounds += 1;
                prop_assert!(rounds <= REBALANCE_ROUNDS + 3, "{rounds} rounds of five seconds");
            }
            prop_assert!(has.values().all(|things| things.len() <= share + share / 10 + takers.len()));
        }
    }
}
