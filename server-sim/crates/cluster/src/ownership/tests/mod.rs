//! Scenario tests of the ownership protocol, in simulated time.

mod fitness;
mod isolation;
mod random;
mod rebalance;
mod sim_store;
mod survey;
mod world;

use super::timing::with_drift;
use super::{Claim, ClaimError, Kind, Ownership, ResourceHandler};
use crate::{MemberState, NodeId, Phase};
use hstream_store::{MetaStore, StoreError};
use std::sync::{Arc, Weak};
use world::{LEASE, World};

/// Maximum time from an owner's last renewal until another node may serve.
fn wait_ms() -> u64 {
    with_drift(LEASE).as_millis() as u64
}

fn lease_ms() -> u64 {
    LEASE.as_millis() as u64
}

#[test]
fn concurrent_claims_have_one_winner_and_redirect_the_loser() {
    for seed in 0..20 {
        let mut world = World::started(seed, 2);
        let (one, two) = (world.claim_here(1, "s"), world.claim_here(2, "s"));
        let outcomes = [world.outcome(one, 1000), world.outcome(two, 1000)];
        match outcomes {
            [Ok(_), Err(ClaimError::Elsewhere(NodeId(1)))] => assert_eq!(world.serving("s"), [NodeId(1)]),
            [Err(ClaimError::Elsewhere(NodeId(2))), Ok(_)] => assert_eq!(world.serving("s"), [NodeId(2)]),
            outcomes => panic!("{outcomes:?}"),
        }
    }
}

#[test]
fn lookups_agree_without_writing_and_claims_override_placement() {
    let mut world = World::started(1, 3);
    for resource in ["a", "b", "c", "d", "e"] {
        let owners: Vec<_> = (1..=3).map(|asked| world.owner(asked, resource)).collect();
        assert!(owners[0].is_some() && owners.iter().all(|owner| *owner == owners[0]), "{owners:?}");
        assert_eq!(world.store.get(&format!("owner/subscription/{resource}")), None);
        let placed = owners[0].unwrap();
        let other = placed % 3 + 1;
        let elsewhere = world.claim(other, resource);
        let elsewhere = world.outcome(elsewhere, 1000);
        assert_eq!(elsewhere.unwrap_err(), ClaimError::Elsewhere(NodeId(placed)));
        world.claimed(other, resource);
        assert!(
            (1..=3).all(|asked| world.owner(asked, resource) == Some(other)),
            "a claim counts more than placement"
        );
    }
}

#[test]
fn owner_cut_off_from_the_store_stops_before_its_successor_starts() {
    for offset in (0..1000).step_by(90) {
        let mut world = World::started(offset, 2);
        let claim = world.claimed(1, "s");
        // Responses to the node take 800 ms. Lease validity must start before the renewal was sent.
        world.store.answers_late(0, 800);
        world.run(3_000 + offset);
        assert!(world.is_valid(1, &claim));
        world.cut(1, true);
        world.all_see(1, MemberState::Down);
        let taking = world.claim_here(2, "s");
        let mut stopped = None;
        let cut = world.now;
        world.until("the other one serves", 3 * wait_ms(), |world| {
            if stopped.is_none() && !world.is_valid(1, &claim) {
                stopped = Some(world.now);
            }
            let serving = world.serving("s");
            assert!(serving.len() < 2, "both serve, {} ms after the cut", world.now - cut);
            serving == [NodeId(2)]
        });
        let (stopped, began) = (stopped.unwrap() - cut, world.now - cut);
        assert!(stopped <= lease_ms(), "it went on for {stopped} ms");
        assert!(began <= wait_ms() + 3_500, "it took {began} ms");
        assert!(taking.is_done());
    }
}

#[test]
fn late_renewal_does_not_revive_an_expired_session() {
    for cut_for in [3_050, 3_200, 3_600, 5_000] {
        let mut world = World::started(cut_for, 1);
        let claim = world.claimed(1, "s");
        let generation = claim.term().generation();
        world.cut(1, true);
        world.until("its lease is over", lease_ms() + 50, |world| !world.is_valid(1, &claim));
        world.run(cut_for - 3_000);
        world.cut(1, false);
        world.until("it has another lease", 5_000, |world| {
            assert!(!world.is_valid(1, &claim), "others may have begun meanwhile");
            world.has_lease(1)
        });
        let ownership = world.node(1).ownership().unwrap();
        assert!(ownership.session().generation() > generation);
        world.claimed(1, "s");
        assert!(!world.is_valid(1, &claim));
    }
}

#[test]
fn takeover_is_immediate_if_the_lease_expired_during_detection() {
    let mut world = World::started(1, 2);
    world.claimed(1, "s");
    world.kill(1);
    // Detection and suspicion take longer than the lease.
    world.run(wait_ms() + 100);
    world.all_see(1, MemberState::Down);
    let taking = world.claim_here(2, "s");
    let start = world.now;
    world.outcome(taking, 1_000).unwrap();
    assert!(world.now - start < 100, "{} ms", world.now - start);
}

#[test]
fn suspect_keeps_its_claims() {
    let mut world = World::started(1, 2);
    let claim = world.claimed(1, "s");
    world.all_see(1, MemberState::Suspect);
    let taking = world.claim_here(2, "s");
    assert_eq!(world.outcome(taking, 1000).unwrap_err(), ClaimError::Elsewhere(NodeId(1)));
    world.run(20_000);
    assert!(world.is_valid(1, &claim));
    assert_eq!(world.owner(2, "s"), Some(1));
}

#[test]
fn paused_owner_is_fenced_after_a_takeover() {
    for late in [0, 30_000] {
        let mut world = World::started(1, 2);
        let claim = world.claimed(1, "s");
        world.checkpoint(1, &claim, 5).unwrap();
        world.run(500);
        world.pause(1, true);
        world.all_see(1, MemberState::Down);
        let taking = world.claim_here(2, "s");
        let taken = world.outcome(taking, 3 * wait_ms()).unwrap();
        world.checkpoint(2, &taken, 9).unwrap();
        world.run(late);
        world.pause(1, false);
        world.step();
        assert!(!world.is_valid(1, &claim), "between a look at the claim and this look there was a pause");
        // Simulate a write that the old owner sent before it checked its claim.
        let refused = world.checkpoint(1, &claim, 6).unwrap_err();
        assert!(matches!(refused, StoreError::Conflict { .. }), "{refused:?}");
        assert_eq!(world.store.get("checkpoint/s").unwrap().value, "9");
        assert_eq!(world.serving("s"), [NodeId(2)]);
    }
}

#[test]
fn clock_drift_does_not_cause_two_owners() {
    // The owner's clock runs slow and the successor's fast, with a total drift of a tenth.
    for seed in 0..10 {
        let mut world = World::started(seed, 2);
        world.clock(1, 96);
        world.clock(2, 105);
        world.claimed(1, "s");
        world.run(1_000 + seed * 100);
        world.cut(1, true);
        world.all_see(1, MemberState::Down);
        let _taking = world.claim_here(2, "s");
        world.until("the other one serves", 3 * wait_ms(), |world| {
            let serving = world.serving("s");
            assert!(serving.len() < 2, "both serve");
            serving == [NodeId(2)]
        });
    }
}

#[test]
fn restarted_node_waits_for_its_previous_lease() {
    let mut world = World::started(1, 2);
    world.claimed(1, "s");
    world.run(700);
    world.kill(1);
    let killed = world.now;
    world.start(1);
    world.until("it has begun again", 4_000, |world| world.node(1).ownership().is_some());
    let claim = world.claim(1, "s");
    world.outcome(claim, 5_000).unwrap();
    let waited = world.now - killed;
    assert!((lease_ms()..wait_ms() + 1_000).contains(&waited), "{waited} ms: the old process may live");
}

#[test]
fn restart_after_a_clean_stop_claims_without_waiting() {
    let mut world = World::started(1, 2);
    world.claimed(1, "s");
    let ownership = world.node(1).ownership().unwrap();
    world.on(1, async move { ownership.session().release().await });
    assert_eq!(world.serving("s"), []);
    world.start(1);
    let start = world.now;
    world.until("it has begun again", 1_000, |world| world.node(1).ownership().is_some());
    let claim = world.claim(1, "s");
    world.outcome(claim, 1_000).unwrap();
    assert!(world.now - start < 200, "{} ms", world.now - start);
}

#[test]
fn older_process_with_the_same_id_yields_until_the_newer_one_stops() {
    let mut world = World::of(vec![NodeId(1), NodeId(1)], 1, 3);
    world.start(1);
    world.until("the first has begun", 2_000, |world| world.node(1).ownership().is_some());
    let old = world.claimed(1, "s");
    // The second process is rejected while the first renews its lease.
    world.start(2);
    world.run(10_000);
    assert!(world.node(2).ownership().is_none() && world.is_valid(1, &old));
    // The second process starts once the first hangs.
    world.pause(1, true);
    world.until("the second has begun", 10_000, |world| world.node(2).ownership().is_some());
    let taking = world.claim_here(2, "s");
    world.until("the second one serves", 3 * wait_ms(), |world| !world.serving("s").is_empty());
    let new = world.outcome(taking, 1_000).unwrap();
    world.pause(1, false);
    world.run(10_000);
    assert!(!world.is_valid(1, &old) && world.is_valid(2, &new));
    let ownership = world.node(2).ownership().unwrap();
    world.on(2, async move { ownership.session().release().await });
    world.until("the first one has a lease again", 5_000, |world| {
        world
            .node(1)
            .ownership()
            .is_some_and(|ownership| ownership.session().generation() > new.term().generation())
    });
    world.claimed(1, "s");
}

#[test]
fn node_falsely_declared_dead_keeps_its_claims_if_it_returns_soon() {
    let mut world = World::started(1, 2);
    let claim = world.claimed(1, "s");
    world.all_see(1, MemberState::Down);
    let taking = world.claim_here(2, "s");
    world.run(1_500);
    world.all_see(1, MemberState::Alive);
    assert_eq!(world.outcome(taking, 1_000).unwrap_err(), ClaimError::Elsewhere(NodeId(1)));
    assert!(world.is_valid(1, &claim));
}

#[test]
fn node_falsely_declared_dead_stops_before_its_successor_starts() {
    let mut world = World::started(1, 2);
    let old = world.claimed(1, "s");
    world.all_see(1, MemberState::Down);
    let taking = world.claim_here(2, "s");
    let start = world.now;
    world.until("the other one serves", 2 * wait_ms(), |world| {
        let serving = world.serving("s");
        assert!(serving.len() < 2, "both serve");
        serving == [NodeId(2)]
    });
    world.outcome(taking, 100).unwrap();
    let took = world.now - start;
    assert!((wait_ms()..wait_ms() + 300).contains(&took), "{took} ms: patience, and then at once");
    assert!(!world.is_valid(1, &old));
    let refused = world.checkpoint(1, &old, 1).unwrap_err();
    assert!(matches!(refused, StoreError::Conflict { .. }));
}

#[test]
fn takeover_after_a_crashed_takeover_waits_for_the_original_owner() {
    let mut world = World::started(1, 3);
    let old = world.claimed(1, "s");
    world.all_see(1, MemberState::Down);
    world.run(500);
    // The owner cannot see the release request without the store, so only lease expiry ends its claim.
    let _taking = world.claim_here(2, "s");
    world.until("the taker wants it", 2 * wait_ms(), |world| {
        let record = world.store.get("owner/subscription/s").unwrap().value;
        let wanted = String::from_utf8_lossy(&record).contains("previous");
        if world.now % 100 == 0 && !wanted {
            assert!(world.is_valid(1, &old));
        }
        wanted
    });
    world.cut(1, true);
    world.kill(2);
    world.all_see(2, MemberState::Down);
    let third = world.claim_here(3, "s");
    world.until("the third one serves", 3 * wait_ms(), |world| {
        let serving = world.serving("s");
        assert!(serving.len() < 2, "both serve");
        serving == [NodeId(3)]
    });
    world.outcome(third, 100).unwrap();
}

#[test]
fn gossiping_node_without_the_store_loses_its_claims() {
    let mut world = World::started(1, 2);
    world.claimed(1, "s");
    world.cut(1, true);
    let start = world.now;
    while world.owner(2, "s") != Some(2) {
        assert!(world.now - start < 3 * wait_ms(), "gossip alone does not preserve ownership");
        world.run(100);
    }
    world.claimed(2, "s");
    world.cut(1, false);
    world.until("it has a lease again", 5_000, |world| world.has_lease(1));
}

#[test]
fn lookup_without_the_store_names_a_live_owner_or_a_serving_node() {
    let mut world = World::started(1, 3);
    let names: Vec<String> = (0..9).map(|number| format!("s{number}")).collect();
    for name in &names {
        world.claimed(2, name);
    }
    let reported = |world: &mut World| {
        let reported: std::collections::BTreeSet<_> = names.iter().map(|name| world.owner(3, name)).collect();
        reported.into_iter().collect::<Vec<_>>()
    };
    world.cut(3, true);
    world.says(3, Phase::NoLease);
    // Much longer than an unrenewed lease lasts.
    world.run(8 * wait_ms());
    assert_eq!(reported(&mut world), [Some(2)], "it does not see that leases are renewed");
    // The owner also loses the store, and another node takes over.
    world.cut(2, true);
    world.says(2, Phase::NoLease);
    world.run(2 * wait_ms());
    for name in &names {
        world.claimed(1, name);
    }
    assert_eq!(reported(&mut world), [Some(1)], "who serves knows better");
    // No node is running any more.
    world.says(1, Phase::NoLease);
    assert_eq!(reported(&mut world), [Some(2)], "what was known last is as good as anything");
    // The node's own gossip phase is stale: it was serving a moment ago.
    world.says(1, Phase::Running);
    world.says(3, Phase::Running);
    world.all_see(2, MemberState::Down);
    assert_eq!(reported(&mut world), [Some(1)], "who has no lease takes nothing");
}

#[test]
fn claim_without_the_store_fails_and_can_be_retried() {
    let mut world = World::started(1, 2);
    world.run(1_000);
    world.cut(2, true);
    let claim = world.claim_here(2, "s");
    let refused = world.outcome(claim, 8_000).unwrap_err();
    assert!(
        matches!(refused, ClaimError::Store(StoreError::Unreachable(_)) | ClaimError::NotYet(_)),
        "{refused:?}"
    );
    world.run(5_000);
    world.cut(2, false);
    world.run(5_000);
    world.claimed(2, "s");
}

#[test]
fn claim_on_a_deleted_resource_cannot_write_to_a_recreated_one() {
    let mut world = World::started(1, 2);
    let old = world.claimed(1, "s");
    let (ownership, claim) = (world.node(1).ownership().unwrap(), old.clone());
    world.on(1, async move { ownership.forget(&claim).await }).unwrap();
    assert_eq!(world.store.get("owner/subscription/s"), None);
    assert!(!world.is_valid(1, &old));
    let refused = world.checkpoint(1, &old, 1).unwrap_err();
    assert!(matches!(refused, StoreError::Conflict { .. }));
    let new = world.claimed(2, "s");
    assert!(world.checkpoint(1, &old, 1).is_err());
    world.checkpoint(2, &new, 1).unwrap();
}

#[test]
fn write_in_doubt_is_fenced_by_a_guard_renewal() {
    let mut world = World::started(1, 2);
    let claim = world.claimed(1, "s");
    let before = claim.guard().unwrap();
    let (ownership, renewed) = (world.node(1).ownership().unwrap(), claim.clone());
    world.on(1, async move { ownership.renew_guard(&renewed).await }).unwrap();
    world.run(500);
    assert!(world.is_valid(1, &claim), "its own change does not end it");
    world.checkpoint(1, &claim, 20).unwrap();
    let meta = world.store.link(0);
    let late = world
        .on(1, async move { meta.put_many(vec![("checkpoint/s".into(), "10".into())], Some(before)).await });
    assert!(matches!(late, Err(StoreError::Conflict { .. })), "{late:?}");
}

#[test]
fn draining_node_hands_over_all_resources_and_takes_none() {
    let mut world = World::started(1, 3);
    let names: Vec<String> = (0..20).map(|number| format!("s{number}")).collect();
    let claims: Vec<_> = names.iter().map(|name| world.claimed(1, name)).collect();
    let ownership = world.node(1).ownership().unwrap();
    world.on(1, async move { ownership.drain(std::time::Duration::from_secs(5)).await });
    assert!(claims.iter().all(|claim| !world.is_valid(1, claim)));
    for name in &names {
        let owner = world.owner(2, name).unwrap();
        assert_ne!(owner, 1);
        let start = world.now;
        world.claimed(owner, name);
        assert!(world.now - start < 100, "the takeover does not wait");
        let back = world.claim_here(1, name);
        assert_eq!(world.outcome(back, 1_000).unwrap_err(), ClaimError::Elsewhere(NodeId(owner)));
    }
    let new = world.claim_here(1, "new");
    assert!(matches!(world.outcome(new, 1_000), Err(ClaimError::Elsewhere(_))));
}

#[test]
fn pending_claim_during_a_drain_never_causes_two_owners() {
    for seed in 155..165 {
        let mut world = World::new(seed, 2, 250);
        let begun = |world: &World| world.nodes.iter().all(|node| node.ownership().is_some());
        world.start(1);
        world.start(2);
        world.until("both have begun", 10_000, begun);
        world.claimed(1, "s");
        world.start(1);
        world.until("it has begun again", 10_000, begun);
        // The claim waits until the previous process can no longer be serving.
        let _claiming = world.claim(1, "s");
        world.run(1_000);
        let ownership = world.node(1).ownership().unwrap();
        world.node(1).spawn(async move { ownership.drain(std::time::Duration::from_secs(20)).await });
        let mut taking = world.claim_here(2, "s");
        world.until("the other one has it", 20_000, |world| {
            if taking.is_done() {
                taking = world.claim_here(2, "s");
            }
            let serving = world.serving("s");
            assert!(serving.len() <= 1, "seed {seed}: two owners at {} ms", world.now);
            serving == [NodeId(2)]
        });
    }
}

#[test]
fn last_node_keeps_its_claims_when_it_drains() {
    let mut world = World::started(1, 1);
    let claim = world.claimed(1, "s");
    let ownership = world.node(1).ownership().unwrap();
    world.on(1, async move { ownership.drain(std::time::Duration::from_secs(5)).await });
    assert!(world.is_valid(1, &claim));
}

/// A handler that writes a checkpoint on release.
#[derive(Debug)]
struct LastWord {
    ownership: Arc<Ownership>,
    meta: Arc<dyn MetaStore>,
    claim: Claim,
}

#[async_trait::async_trait]
impl ResourceHandler for LastWord {
    fn is_idle(&self, _: &str) -> bool {
        false
    }

    async fn let_go(&self, _: &str) {
        let last = vec![("checkpoint/s".to_owned(), "20".into())];
        self.ownership.write(&self.claim, &*self.meta, last).await.unwrap();
    }
}

#[test]
fn drain_writes_the_final_checkpoint_after_an_unanswered_write() {
    let mut world = World::started(1, 2);
    let claim = world.claimed(1, "s");
    let (ownership, meta) = (world.node(1).ownership().unwrap(), world.store.link(0));
    let word = Arc::new(LastWord { ownership: ownership.clone(), meta: meta.clone(), claim: claim.clone() });
    let handler: Weak<LastWord> = Arc::downgrade(&word);
    ownership.keep(Kind::Subscription, handler);
    world.on(1, async move {
        let given_up = ownership.write(&claim, &*meta, vec![("checkpoint/s".to_owned(), "10".into())]);
        assert!(tokio::time::timeout(std::time::Duration::ZERO, given_up).await.is_err());
        ownership.drain(std::time::Duration::from_secs(5)).await;
    });
    assert_eq!(world.store.get("checkpoint/s").unwrap().value, "20");
}
