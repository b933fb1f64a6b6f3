//! Tests of rebalancing.

use super::world::World;
use crate::ownership::{Kind, ResourceHandler};
use crate::{MemberState, NodeId};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

#[test]
fn newcomers_get_their_share_one_by_one() {
    let mut world = World::started(1, 3);
    world.kill(3);
    world.all_see(3, MemberState::Down);
    let names: Vec<String> = (0..24).map(|number| format!("s{number}")).collect();
    for (number, name) in names.iter().enumerate() {
        world.claimed(1 + number as u32 % 2, name);
    }
    world.run(20_000);
    let on =
        |world: &mut World, node: u32| names.iter().filter(|name| world.owner(1, name) == Some(node)).count();
    assert_eq!([on(&mut world, 1), on(&mut world, 2)], [12, 12], "nothing moves while no node joins");
    world.start(3);
    world.until("it has begun", 6_000, |world| world.node(3).ownership().is_some());
    world.all_see(3, MemberState::Alive);
    world.run(11_000);
    let moved = on(&mut world, 3);
    assert!((1..=6).contains(&moved), "{moved} at once is not gentle");
    world.run(60_000);
    let [one, two, three] = [1, 2, 3].map(|node| on(&mut world, node));
    assert!(one <= 9 && two <= 9 && three >= 6, "{one} {two} {three}");
    world.run(30_000);
    assert_eq!([1, 2, 3].map(|node| on(&mut world, node)), [one, two, three], "it comes to rest");
}

/// A handler whose resources always have clients.
#[derive(Debug)]
struct Busy;

#[async_trait::async_trait]
impl ResourceHandler for Busy {
    fn is_idle(&self, _: &str) -> bool {
        false
    }

    async fn let_go(&self, _: &str) {}
}

#[test]
fn queries_and_subscriptions_are_balanced_separately() {
    let mut world = World::started(1, 3);
    let busy = Arc::new(Busy);
    // The sums are nearly even: 28, 26 and 19.
    let start = [(Kind::Query, [0, 3, 8]), (Kind::Subscription, [28, 23, 11])];
    for node in 1..=3 {
        let ownership = world.node(node).ownership().unwrap();
        let handler: Weak<Busy> = Arc::downgrade(&busy);
        ownership.keep(Kind::Query, handler);
        world.on(node, async move {
            for (kind, counts) in start {
                for number in 0..counts[node as usize - 1] {
                    ownership.claim_here(kind, &format!("r{node}-{number}")).await.unwrap();
                }
            }
        });
    }
    let spread = |world: &World| {
        start.map(|(kind, counts)| {
            let mut owned = [0; 3];
            for (node, count) in (1..).zip(counts) {
                for number in 0..count {
                    let record = world.store.get(&format!("owner/{}/r{node}-{number}", kind.name())).unwrap();
                    let owner =
                        serde_json::from_slice::<serde_json::Value>(&record.value).unwrap()["node"].as_u64();
                    owned[owner.unwrap() as usize - 1] += 1;
                }
            }
            owned
        })
    };
    world.run(60_000);
    let [queries, subscriptions] = spread(&world);
    assert!(queries.iter().all(|count| (3..=4).contains(count)), "{queries:?}");
    assert!(subscriptions.iter().all(|count| (18..=23).contains(count)), "{subscriptions:?}");
    world.run(30_000);
    assert_eq!(spread(&world), [queries, subscriptions], "nothing moves back");
}

/// A handler in which every fourth subscription has consumers. It records which subscriptions were interrupted.
#[derive(Debug, Default)]
struct Consumers {
    disturbed: Mutex<BTreeSet<String>>,
}

#[async_trait::async_trait]
impl ResourceHandler for Consumers {
    fn is_idle(&self, id: &str) -> bool {
        !id.ends_with(['0', '4', '8'])
    }

    async fn let_go(&self, id: &str) {
        if !self.is_idle(id) {
            self.disturbed.lock().unwrap().insert(id.to_owned());
        }
    }
}

#[test]
fn load_is_even_a_minute_after_a_rolling_restart() {
    const COUNT: usize = 300;
    let mut world = World::started(1, 3);
    let names: Vec<String> = (0..COUNT).map(|number| format!("s{number:03}")).collect();
    let consumers = Arc::new(Consumers::default());
    let keep = |world: &World, node: u32| {
        let handler: Weak<Consumers> = Arc::downgrade(&consumers);
        world.node(node).ownership().unwrap().keep(Kind::Subscription, handler);
    };
    let claims: Vec<_> = names.iter().map(|name| (world.owner(1, name).unwrap(), name)).collect();
    let claims: Vec<_> = claims.into_iter().map(|(owner, name)| world.claim(owner, name)).collect();
    for claim in claims {
        world.outcome(claim, 1_000).unwrap();
    }
    for node in 1..=3 {
        let ownership = world.node(node).ownership().unwrap();
        world.on(node, async move {
            ownership.drain(Duration::from_secs(20)).await;
            ownership.session().release().await;
        });
        world.all_see(node, MemberState::Left);
        world.start(node);
        world.until("it has begun again", 6_000, |world| world.node(node).ownership().is_some());
        world.all_see(node, MemberState::Alive);
        keep(&world, node);
    }
    let owners = |world: &World| -> Vec<NodeId> {
        let record = |name: &String| world.store.get(&format!("owner/subscription/{name}")).unwrap().value;
        let owner =
            |name| serde_json::from_slice::<serde_json::Value>(&record(name)).unwrap()["node"].as_u64();
        names.iter().map(|name| NodeId(owner(name).unwrap() as u32)).collect()
    };
    let counts =
        |owners: &[NodeId]| [1, 2, 3].map(|node| owners.iter().filter(|owner| owner.0 == node).count());
    let before = counts(&owners(&world));
    assert!(before[2] < 30, "the last one has hardly anything: {before:?}");
    consumers.disturbed.lock().unwrap().clear();
    world.run(60_000);
    let spread = owners(&world);
    let after = counts(&spread);
    assert!(after.iter().all(|count| (90..=111).contains(count)), "{before:?} became {after:?}");
    assert_eq!(*consumers.disturbed.lock().unwrap(), BTreeSet::new(), "there were enough idle ones");
    world.run(20_000);
    assert_eq!(owners(&world), spread, "it comes to rest");
}
