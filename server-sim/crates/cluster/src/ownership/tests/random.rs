//! Randomised ownership tests.
//!
//! Nodes pause, crash, restart, lose the store and are wrongly declared dead, while each serves the resources it
//! believes it owns. Every step checks that a resource has one owner and that checkpoints never move backwards. The end
//! of each history checks that all resources are served again.
//!
//! Set `HSTREAM_OWNERSHIP_ROUNDS` to run more histories.

use super::sim_store::Ms;
use super::world::{LEASE, LONG_LEASE, World};
use crate::ownership::timing::with_drift;
use crate::ownership::{Claim, Kind, Ownership};
use crate::{MemberState, NodeId};
use bytes::Bytes;
use hstream_store::{MetaStore, StoreError};
use hstream_testkit::sample;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const RESOURCES: [&str; 4] = ["a", "b", "c", "d"];
/// Steps of a history, in tenths of a second.
const LENGTH: u64 = 900;

/// Serves one resource whenever this node believes that it should.
async fn serve(ownership: Arc<Ownership>, meta: Arc<dyn MetaStore>, resource: &'static str) {
    loop {
        if ownership.owner_of(Kind::Subscription, resource).await == Ok(ownership.me())
            && let Ok(claim) = ownership.claim_here(Kind::Subscription, resource).await
        {
            own(&ownership, &*meta, resource, &claim).await;
        }
        tokio::time::sleep(Duration::from_millis(150)).await;
    }
}

/// Advances the checkpoint until the claim ends or the worker restarts under the same claim.
async fn own(ownership: &Ownership, meta: &dyn MetaStore, resource: &str, claim: &Claim) {
    if ownership.settle(claim).await.is_err() {
        return;
    }
    let key = format!("checkpoint/{resource}");
    let Ok(found) = meta.get(&key).await else { return };
    let at: u64 = found.map_or(0, |found| String::from_utf8_lossy(&found.value).parse().unwrap());
    // An unanswered write may still be applied after later acknowledgements.
    for next in at + 1..=at + 30 {
        if !claim.is_valid() {
            return;
        }
        let next = vec![(key.clone(), Bytes::from(next.to_string()))];
        if let Err(StoreError::Conflict { .. }) = ownership.write(claim, meta, next).await {
            return;
        }
        tokio::time::sleep(Duration::from_millis(70)).await;
    }
}

struct History {
    world: World,
    rng: StdRng,
    count: u32,
    checkpoints: BTreeMap<String, u64>,
    /// Scheduled changes of view: (time, observer, node, state).
    rumours: Vec<(u64, u32, u32, MemberState)>,
    trace: Vec<String>,
    serving: Vec<bool>,
    /// The time at which all nodes can reach the store again.
    elected: Option<Ms>,
    /// The time since which two nodes have been serving each resource.
    twice: BTreeMap<&'static str, Ms>,
}

impl History {
    fn new(seed: u64, lease: Duration) -> History {
        let mut rng = StdRng::seed_from_u64(seed);
        let count = rng.random_range(2..=4);
        let slow = *[2, 10, 60, 250].choose(&mut rng).unwrap();
        let mut world = World::new(seed, count, slow);
        let late = *[0, 10, 40].choose(&mut rng).unwrap();
        world.store.late(late);
        world.lease = lease;
        for node in 1..=count {
            world.start(node);
            // Clock drift between nodes stays below the tolerated 10 %.
            world.clock(node, rng.random_range(97..=103));
        }
        let serving = vec![false; count as usize];
        let trace = vec![format!("{count} nodes, ways of up to {slow} ms, {late} of 1000 calls late")];
        let (checkpoints, rumours) = (BTreeMap::new(), Vec::new());
        let (elected, twice) = (None, BTreeMap::new());
        History { world, rng, count, checkpoints, rumours, trace, serving, elected, twice }
    }

    fn tell(&mut self, what: String) {
        self.trace.push(format!("{:>7} ms: {what}", self.world.now));
    }

    /// Schedules all other nodes to see `node` in `state`, each after a random delay.
    fn rumour(&mut self, node: u32, state: MemberState, after: std::ops::Range<u64>) {
        self.rumours.retain(|(_, _, about, _)| *about != node);
        for observer in (1..=self.count).filter(|observer| *observer != node) {
            let when = self.world.now + self.rng.random_range(after.clone());
            self.rumours.push((when, observer, node, state));
        }
    }

    /// With long leases, other nodes take over from a node that seems dead and does not renew. If gossip is wrong, that
    /// node serves until its lease expires or it reads the owner records again.
    fn longest_overlap(&self) -> Ms {
        if self.world.lease == LEASE { 0 } else { self.world.lease.as_millis() as Ms }
    }

    fn check(&mut self) -> Result<(), String> {
        for resource in RESOURCES {
            let serving = self.world.serving(resource);
            if serving.len() < 2 {
                self.twice.remove(resource);
                continue;
            }
            let since = *self.twice.entry(resource).or_insert(self.world.now);
            if self.world.now - since >= self.longest_overlap() {
                return Err(format!("{resource} is served by {serving:?} since {since} ms"));
            }
        }
        for written in self.world.store.written() {
            let Some(resource) = written.key.strip_prefix("checkpoint/") else { continue };
            let value: u64 = String::from_utf8_lossy(&written.after).parse().unwrap();
            let last = self.checkpoints.entry(resource.to_owned()).or_default();
            if value <= *last {
                let (from, node) = (*last, written.node + 1);
                return Err(format!(
                    "the checkpoint of {resource} went from {from} to {value} by node {node}"
                ));
            }
            *last = value;
        }
        Ok(())
    }

    /// Advances by a tenth of a second.
    fn go(&mut self) -> Result<(), String> {
        let now = self.world.now;
        let (due, later) = self.rumours.drain(..).partition(|(when, ..)| *when <= now);
        self.rumours = later;
        if self.elected.take_if(|elected| *elected <= now).is_some() {
            self.tell("the store has a leader again".to_owned());
            (1..=self.count).for_each(|node| self.world.cut(node, false));
        }
        let due: Vec<_> = due;
        for (_, observer, node, state) in due {
            self.world.sees(observer, node, state);
        }
        for node in 1..=self.count {
            let there = self.world.node(node);
            let serving = &mut self.serving[node as usize - 1];
            if !*serving && let Some(ownership) = there.ownership() {
                *serving = true;
                for resource in RESOURCES {
                    there.spawn(serve(ownership.clone(), self.world.store.link(node as usize - 1), resource));
                }
            }
        }
        for _ in 0..10 {
            self.world.step();
            self.check()?;
        }
        Ok(())
    }

    /// Injects or heals a random fault.
    fn trouble(&mut self) {
        let node = self.rng.random_range(1..=self.count);
        if self.world.lease != LEASE && self.rng.random_bool(0.3) {
            return self.more_trouble(node);
        }
        let (alive, paused) = (self.world.node(node).is_alive(), self.world.node(node).is_paused());
        match self.rng.random_range(0..10) {
            0 | 1 if alive && !paused => {
                self.tell(format!("node {node} pauses"));
                self.world.pause(node, true);
                self.rumour(node, MemberState::Down, 1_500..7_000);
            }
            0..=2 if paused => {
                self.tell(format!("node {node} goes on"));
                self.world.pause(node, false);
                self.rumour(node, MemberState::Alive, 100..1_500);
            }
            3 if alive => {
                self.tell(format!("node {node} dies"));
                self.world.kill(node);
                self.world.pause(node, false);
                self.serving[node as usize - 1] = false;
                self.rumour(node, MemberState::Down, 1_500..7_000);
            }
            3 | 4 => {
                self.tell(format!("node {node} is started"));
                self.world.start(node);
                self.serving[node as usize - 1] = false;
                self.rumour(node, MemberState::Alive, 100..1_500);
            }
            5 => {
                self.tell(format!("node {node} loses the store"));
                self.world.cut(node, true);
            }
            6 | 7 => {
                self.tell(format!("node {node} reaches the store"));
                self.world.cut(node, false);
            }
            8 => {
                self.tell(format!("node {node} is wrongly found dead"));
                self.rumour(node, MemberState::Down, 0..500);
            }
            _ => {
                self.tell(format!("node {node} is heard of again"));
                if alive && !paused {
                    self.rumour(node, MemberState::Alive, 0..500);
                }
            }
        }
    }

    /// Injects the faults that matter for long leases.
    fn more_trouble(&mut self, node: u32) {
        match self.rng.random_range(0..3) {
            0 => {
                let lasts = self.rng.random_range(1_000..8_000);
                self.tell(format!("the store elects a leader for {lasts} ms"));
                (1..=self.count).for_each(|node| self.world.cut(node, true));
                self.elected = Some(self.world.now + lasts);
            }
            1 => {
                self.tell(format!("node {node} reaches no other node"));
                self.world.leave_alone(node, true);
                self.rumour(node, MemberState::Down, 400..7_000);
            }
            _ => {
                self.tell(format!("node {node} reaches the others"));
                self.world.leave_alone(node, false);
                self.rumour(node, MemberState::Alive, 0..1_500);
            }
        }
    }

    fn run(&mut self) -> Result<(), String> {
        for _ in 0..LENGTH {
            if self.rng.random_bool(0.06) {
                self.trouble();
            }
            self.go()?;
        }
        // Keep one node healthy, whatever the state of the others.
        let well = self.rng.random_range(1..=self.count);
        self.tell(format!("node {well} is well"));
        self.elected = None;
        if !self.world.node(well).is_alive() {
            self.world.start(well);
            self.serving[well as usize - 1] = false;
        }
        self.world.pause(well, false);
        self.world.cut(well, false);
        self.rumour(well, MemberState::Alive, 0..500);
        let others: Vec<u32> = (1..=self.count).filter(|node| *node != well).collect();
        let gone = self.rng.random_bool(0.5);
        for node in others {
            match (gone, self.rng.random_range(0..3)) {
                (false, _) => {
                    self.world.pause(node, false);
                    self.world.cut(node, false);
                    if !self.world.node(node).is_alive() {
                        self.world.start(node);
                        self.serving[node as usize - 1] = false;
                    }
                    self.rumour(node, MemberState::Alive, 0..500);
                }
                (true, 0) => {
                    self.world.kill(node);
                    self.serving[node as usize - 1] = false;
                    self.rumour(node, MemberState::Down, 0..500);
                }
                (true, 1) => {
                    self.world.pause(node, true);
                    self.rumour(node, MemberState::Down, 0..500);
                }
                (true, _) => {
                    self.world.cut(node, true);
                    let alive = self.world.node(node).is_alive();
                    let state = if alive { MemberState::Alive } else { MemberState::Down };
                    self.rumour(node, state, 0..500);
                }
            }
        }
        // Allow for lease expiry (twice without gossip) and then for timeouts of lost responses.
        self.world.store.late(0);
        (1..=self.count).for_each(|node| self.world.leave_alone(node, false));
        let bound = 3 * with_drift(self.world.lease).as_millis() as Ms + 6_000;
        let start = self.world.now;
        loop {
            self.go()?;
            let unserved = RESOURCES.iter().find(|resource| {
                let serving = self.world.serving(resource);
                if gone { serving != [NodeId(well)] } else { serving.is_empty() }
            });
            let Some(resource) = unserved else { break };
            if self.world.now - start > bound {
                let record = self.world.store.get(&format!("owner/subscription/{resource}"));
                let serving = self.world.serving(resource);
                return Err(format!("{resource} is served by {serving:?} {bound} ms later: {record:?}"));
            }
        }
        Ok(())
    }
}

#[test]
fn histories_have_one_owner_at_a_time_and_checkpoints_that_never_go_back() {
    histories(LEASE);
}

#[test]
fn long_leases_keep_checkpoints_monotonic_and_bound_owner_overlap() {
    histories(LONG_LEASE);
}

fn histories(lease: Duration) {
    let rounds = std::env::var("HSTREAM_OWNERSHIP_ROUNDS").ok().and_then(|rounds| rounds.parse().ok());
    let (mut progress, mut moves) = (0, 0);
    for seed in (sample::seed()..).take(rounds.unwrap_or(sample::some_or_all(4, 8))) {
        let mut history = History::new(seed, lease);
        if let Err(broken) = history.run() {
            panic!("seed {seed}: {broken}\n{}", history.trace.join("\n"));
        }
        progress += history.checkpoints.values().sum::<u64>();
        moves += history.trace.len();
    }
    assert!(progress > 1_000 && moves > 60, "nothing happened: {progress} checkpoints, {moves} events");
}
