//! Tests of resources that only some nodes can serve.

use super::world::World;
use super::{lease_ms, wait_ms};
use crate::ownership::{Candidate, ClaimError, Fitness, Kind, Ownership, ResourceHandler};
use crate::{MemberState, NodeId};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

/// A handler with a shared set of capable nodes, which records its calls.
#[derive(Debug)]
struct SelectiveHandler {
    capable: Arc<Mutex<BTreeSet<u32>>>,
    ownership: Weak<Ownership>,
    /// Whether the resource is running here, which keeps it from being rebalanced.
    runs: AtomicBool,
    looks: AtomicUsize,
    /// Records the calls that end the work, and whether the claim was still valid.
    ended: Mutex<Vec<&'static str>>,
}

impl SelectiveHandler {
    fn note(&self, what: &'static str, id: &str) {
        let held = self.ownership.upgrade().is_some_and(|own| own.held(Kind::Subscription, id).is_some());
        let word = if held { what } else { "without a claim" };
        self.ended.lock().unwrap().push(word);
    }
}

#[async_trait::async_trait]
impl ResourceHandler for SelectiveHandler {
    fn fitness(&self, _: &str, node: Candidate) -> Fitness {
        assert!(node.session.is_some(), "every node here has a lease: {node:?}");
        if self.capable.lock().unwrap().contains(&node.node.0) { Fitness::Serves } else { Fitness::Answers }
    }

    fn is_idle(&self, _: &str) -> bool {
        !self.runs.load(Ordering::Relaxed)
    }

    fn may_move(&self, _: &str) -> bool {
        !self.runs.load(Ordering::Relaxed)
    }

    async fn finish(&self, id: &str) {
        self.note("in order", id);
    }

    async fn let_go(&self, id: &str) {
        self.note("late", id);
    }

    fn look(&self) {
        self.looks.fetch_add(1, Ordering::Relaxed);
    }
}

type Able = Arc<Mutex<BTreeSet<u32>>>;

/// Starts `count` nodes, of which only those in `capable` can serve resources.
fn started(count: u32, capable: &[u32]) -> (World, Able, Vec<Arc<SelectiveHandler>>) {
    let world = World::started(1, count);
    let capable: Able = Arc::new(Mutex::new(capable.iter().copied().collect()));
    let handlers = (1..=count).map(|node| {
        let ownership = world.node(node).ownership().unwrap();
        let handler = Arc::new(SelectiveHandler {
            capable: capable.clone(),
            ownership: Arc::downgrade(&ownership),
            runs: AtomicBool::new(false),
            looks: AtomicUsize::new(0),
            ended: Mutex::default(),
        });
        let weak: Weak<SelectiveHandler> = Arc::downgrade(&handler);
        ownership.keep(Kind::Subscription, weak);
        handler
    });
    let handlers = handlers.collect();
    (world, capable, handlers)
}

fn drain(world: &mut World, node: u32) {
    let ownership = world.node(node).ownership().unwrap();
    world.on(node, async move { ownership.drain(Duration::from_secs(5)).await });
}

#[test]
fn only_nodes_that_can_serve_a_resource_get_it() {
    let (mut world, _, _keepers) = started(4, &[2, 3]);
    for name in ["a", "b", "c", "d", "e", "f"] {
        let owners: Vec<_> = (1..=4).map(|asked| world.owner(asked, name).unwrap()).collect();
        assert!([2, 3].contains(&owners[0]) && owners.iter().all(|owner| *owner == owners[0]), "{owners:?}");
        let elsewhere = world.claim_here(1, name);
        let elsewhere = world.outcome(elsewhere, 1_000).unwrap_err();
        assert_eq!(elsewhere, ClaimError::Elsewhere(NodeId(owners[0])), "also if it is sent there");
        let owner = owners[0];
        world.claimed(owner, name);
    }
    world.kill(2);
    world.all_see(2, MemberState::Down);
    for name in ["a", "b", "c", "d", "e", "f"] {
        assert_eq!(world.owner(1, name), Some(3), "the one that is left");
    }
    world.kill(3);
    world.all_see(3, MemberState::Down);
    let left = world.owner(1, "a").unwrap();
    assert!([1, 4].contains(&left), "calls about it are answered all the same");
    world.run(wait_ms());
    world.claimed(left, "a");
}

#[test]
fn drain_ends_work_first_and_hands_over_only_to_capable_nodes() {
    let (mut world, capable, handlers) = started(3, &[1, 3]);
    let claim = world.claimed(1, "s");
    drain(&mut world, 1);
    assert!(!world.is_valid(1, &claim));
    assert_eq!(*handlers[0].ended.lock().unwrap(), ["in order", "without a claim"]);
    assert_eq!(world.owner(2, "s"), Some(3));
    assert!(handlers[2].looks.load(Ordering::Relaxed) > 0, "it is told that it has something to serve");
    let last = world.claimed(3, "s");
    capable.lock().unwrap().remove(&1);
    drain(&mut world, 3);
    assert!(world.is_valid(3, &last), "no other node can take over: it serves until it has stopped");
}

#[test]
fn running_resources_are_not_rebalanced() {
    let (mut world, _, handlers) = started(2, &[1, 2]);
    handlers[0].runs.store(true, Ordering::Relaxed);
    let names: Vec<String> = (0..8).map(|number| format!("s{number}")).collect();
    let claims: Vec<_> = names.iter().map(|name| world.claimed(1, name)).collect();
    world.run(30_000);
    assert!(claims.iter().all(|claim| world.is_valid(1, claim)));
    handlers[0].runs.store(false, Ordering::Relaxed);
    world.run(30_000);
    let moved = names.iter().filter(|name| world.owner(2, name) == Some(2)).count();
    assert!((2..=4).contains(&moved), "{moved}");
}

#[test]
fn incapable_owner_finishes_its_work_and_releases_its_claim() {
    let (mut world, capable, handlers) = started(2, &[1]);
    handlers[0].runs.store(true, Ordering::Relaxed);
    let claim = world.claimed(1, "s");
    *capable.lock().unwrap() = [2].into();
    assert_eq!(world.owner(1, "s"), Some(2));
    let taking = world.claim(2, "s");
    world.run(3 * wait_ms() - 100);
    assert!(world.is_valid(1, &claim), "it is there, and what runs ends first");
    let refused = world.outcome(taking, 1_000).unwrap_err();
    assert!(matches!(refused, ClaimError::NotYet(_)), "{refused:?}");
    handlers[0].runs.store(false, Ordering::Relaxed);
    let taking = world.claim(2, "s");
    world.outcome(taking, 6_000).unwrap();
    assert!(!world.is_valid(1, &claim));
    assert_eq!(*handlers[0].ended.lock().unwrap(), ["in order", "without a claim"]);
}

#[test]
fn node_looks_for_work_when_a_peer_dies() {
    let (mut world, _, handlers) = started(2, &[1, 2]);
    world.claimed(1, "s");
    world.run(lease_ms());
    let before = handlers[1].looks.load(Ordering::Relaxed);
    world.run(lease_ms());
    assert_eq!(handlers[1].looks.load(Ordering::Relaxed), before, "renewed leases are no news");
    world.kill(1);
    world.all_see(1, MemberState::Down);
    world.run(100);
    assert_eq!(handlers[1].looks.load(Ordering::Relaxed), before + 1);
}
