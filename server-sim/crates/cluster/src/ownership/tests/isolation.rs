//! Tests of long leases: healthy nodes survive store elections, and dead nodes are taken over early.

use super::sim_store::Ms;
use super::world::{LONG_LEASE, World};
use crate::ownership::ClaimError;
use crate::{MemberState, NodeId};

/// Maximum time from a dead node's last renewal until its lease expires.
const WHOLE_LEASE: Ms = 11_000;
/// Maximum time from a node's death to the takeover, unless gossip is slower.
const EARLY: Ms = 3_300 + 200;

fn started(seed: u64, count: u32) -> World {
    World::leased(seed, count, LONG_LEASE)
}

/// Makes one node, then all nodes, notice that `node` is unresponsive.
fn is_missed(world: &mut World, node: u32, after: Ms) {
    world.run(after);
    world.all_see(node, MemberState::Suspect);
}

#[test]
fn dead_owner_is_replaced_long_before_its_lease_expires() {
    for seed in 0..4 {
        let mut world = started(seed, 3);
        world.claimed(1, "s");
        world.run(2_000 + 260 * seed);
        world.kill(1);
        let killed = world.now;
        is_missed(&mut world, 1, 900);
        let ownership = world.node(2).ownership().unwrap();
        let session = world.store.get("lease/1").unwrap().value;
        let session = serde_json::from_slice::<serde_json::Value>(&session).unwrap()["generation"].as_u64();
        // The call that a node makes about a suspect.
        world.on(2, async move { ownership.session_over(NodeId(1), session.unwrap()).await }).unwrap();
        assert!(world.now - killed <= EARLY, "{} ms until the verdict", world.now - killed);
        world.all_see(1, MemberState::Down);
        world.claimed(2, "s");
        assert!(world.now - killed <= EARLY + 100, "{} ms", world.now - killed);
    }
}

#[test]
fn claims_survive_a_leader_election_in_the_store() {
    for seed in 0..2 {
        let mut world = started(seed, 3);
        let claims = [1, 2, 3].map(|node| (node, world.claimed(node, &format!("s{node}"))));
        for _ in 0..2 {
            world.run(3_000 + 470 * seed);
            world.elect(6_000);
            world.run(5_000);
            assert!(claims.iter().all(|(node, claim)| world.is_valid(*node, claim)), "seed {seed}");
        }
        // A node that is wrongly declared dead during the election also keeps its resources.
        world.cut(1, true);
        world.cut(2, true);
        world.run(4_000);
        world.all_see(1, MemberState::Down);
        let taking = world.claim_here(2, "s1");
        world.run(2_000);
        world.cut(1, false);
        world.cut(2, false);
        world.run(3_500);
        world.all_see(1, MemberState::Alive);
        world.run(1_000);
        assert!(world.is_valid(1, &claims[0].1) && taking.is_done(), "seed {seed}");
    }
}

#[test]
fn node_cut_off_from_peers_but_not_the_store_keeps_its_claims() {
    let mut world = started(1, 3);
    let claim = world.claimed(1, "s");
    world.leave_alone(1, true);
    world.run(900);
    world.all_see(1, MemberState::Down);
    world.run(30_000);
    assert!(world.is_valid(1, &claim));
    let (taking, start) = (world.claim_here(2, "s"), world.now);
    world.outcome(taking, 2 * WHOLE_LEASE).unwrap();
    assert!(world.now - start >= WHOLE_LEASE, "after {} ms", world.now - start);
}

#[test]
fn isolated_owner_stops_before_its_successor_starts() {
    for seed in 0..8 {
        let mut world = started(seed, 2);
        let claim = world.claimed(1, "s");
        world.clock(1, 97);
        world.clock(2, 103);
        world.run(2_000 + 90 * seed);
        world.cut(1, true);
        // The node still receives gossip for a while after it loses the store.
        world.run(400 * seed);
        assert!(world.is_valid(1, &claim), "it is not isolated yet");
        world.leave_alone(1, true);
        is_missed(&mut world, 1, 300);
        world.all_see(1, MemberState::Down);
        let _taking = world.claim_here(2, "s");
        world.until("the other one serves", EARLY + 500, |world| {
            let serving = world.serving("s");
            assert!(serving.len() < 2, "seed {seed}: both serve");
            serving == [NodeId(2)]
        });
    }
}

#[test]
fn a_node_without_others_keeps_its_whole_lease() {
    let mut world = started(1, 2);
    let claim = world.claimed(1, "s");
    world.kill(2);
    world.all_see(2, MemberState::Down);
    // Until its lease expires, the dead node could return and reclaim its resources.
    world.run(WHOLE_LEASE + 3_000);
    world.elect(6_000);
    world.run(5_000);
    assert!(world.is_valid(1, &claim));
    world.cut(1, true);
    let lasted = world.until("its lease is over", WHOLE_LEASE, |world| !world.is_valid(1, &claim));
    assert!(lasted > 8_000, "{lasted} ms");
}

#[test]
fn restart_at_the_same_address_does_not_wait_for_the_whole_lease() {
    let mut world = started(1, 2);
    world.claimed(1, "s");
    world.run(700);
    world.kill(1);
    world.start(1);
    let start = world.now;
    world.until("it has begun again", 1_000, |world| world.node(1).ownership().is_some());
    world.claimed(1, "s");
    let waited = world.now - start;
    assert!((3_000..=EARLY).contains(&waited), "{waited} ms: the old process may live");
}

#[test]
fn long_pause_invalidates_claims_on_resume() {
    for (paused, should_continue) in [(1_500, true), (4_000, false)] {
        let mut world = started(1, 2);
        let claim = world.claimed(1, "s");
        world.run(1_000);
        world.pause(1, true);
        world.run(paused);
        world.pause(1, false);
        world.step();
        assert_eq!(world.is_valid(1, &claim), should_continue, "after {paused} ms");
    }
}

#[test]
fn a_suspect_that_reaches_the_store_is_left_alone() {
    let mut world = started(1, 2);
    let claim = world.claimed(1, "s");
    world.all_see(1, MemberState::Suspect);
    let taking = world.claim_here(2, "s");
    assert_eq!(world.outcome(taking, 1_000).unwrap_err(), ClaimError::Elsewhere(NodeId(1)));
    world.run(15_000);
    assert!(world.is_valid(1, &claim));
}
