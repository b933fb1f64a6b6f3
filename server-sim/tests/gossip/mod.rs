//! Tests of gossip between real processes, each in its own network namespace. All traffic passes through a
//! relay in another namespace, which delays, drops and blocks it.
//!
//! The tests need the privilege to create network namespaces.
#![cfg(target_os = "linux")]

mod cluster;
mod namespaces;
mod node;
mod process;
mod relay;

use cluster::Cluster;
use relay::PathConditions;
use std::time::{Duration, Instant};

/// Timeout for events that take seconds on an idle machine.
const DEADLINE: Duration = hstream_testkit::HANG_TIMEOUT;
/// Default suspicion timeout: three 500 ms probe intervals times ceil(ln(nodes + 1)), which is 2 for five nodes.
const SUSPICION: Duration = Duration::from_secs(3);

/// Network conditions worse than any production cluster should see.
const BAD: PathConditions = PathConditions { delay_ms: 20, jitter_ms: 10, loss: 0.05, blocked: false };

mod privileged {
    use super::*;

    #[test]
    #[ignore = "creates network namespaces"]
    fn nodes_join_and_detect_failures_on_a_bad_network() {
        let mut cluster = Cluster::start(5, BAD);
        cluster.until_all("everybody alive", |seen| seen.count("Alive") == 5);

        let killed = Instant::now();
        cluster.kill(3);
        cluster.until_all("node 3 down", |seen| seen.state(3) == "Down");
        let noticed = killed.elapsed();
        println!("a node killed with SIGKILL is down for all four others after {noticed:?}");
        assert!(noticed >= SUSPICION / 2, "the suspicion cannot have expired after {noticed:?}");

        let left = Instant::now();
        cluster.terminate(5);
        cluster.until_all("node 5 gone", |seen| seen.state(5) == "Left");
        println!("a node stopped with SIGTERM has left for all three others after {:?}", left.elapsed());
        for node in [1, 2, 4] {
            let states = cluster.history(node, 5);
            assert_eq!(states.last().map(String::as_str), Some("Left"));
            assert!(!states.iter().any(|state| state == "Down"), "node {node} saw node 5 {states:?}");
        }
        // The other nodes are unaffected.
        cluster.until_all("three nodes alive", |seen| seen.count("Alive") == 3);
    }

    #[test]
    #[ignore = "creates network namespaces"]
    fn paused_process_is_suspected_and_rejoins_on_resume() {
        let mut cluster = Cluster::start(5, PathConditions::GOOD);
        cluster.until_all("everybody alive", |seen| seen.count("Alive") == 5);

        // Resume the node as soon as it is suspected, before it can be declared dead.
        cluster.pause(2);
        cluster.until_any("node 2 suspected", |seen| seen.state(2) == "Suspect");
        cluster.go_on(2);
        cluster.until_all("everybody alive", |seen| seen.count("Alive") == 5);
        for node in [1, 3, 4, 5] {
            let states = cluster.history(node, 2);
            assert!(!states.iter().any(|state| state == "Down"), "node {node} saw node 2 {states:?}");
        }

        // The resumed node does not declare others dead because of the messages it missed.
        for other in [1, 3, 4, 5] {
            let states = cluster.history(2, other);
            assert!(!states.iter().any(|state| state == "Down"), "node 2 saw node {other} {states:?}");
        }

        // Long enough to be declared dead.
        cluster.pause(4);
        cluster.until_all("node 4 down", |seen| seen.state(4) == "Down");
        cluster.go_on(4);
        let back = Instant::now();
        cluster.until_all("everybody alive", |seen| seen.count("Alive") == 5);
        println!("a node that was declared dead by mistake is back for all after {:?}", back.elapsed());
    }

    #[test]
    #[ignore = "creates network namespaces"]
    fn indirect_probes_keep_a_node_alive_despite_a_blocked_link() {
        let mut cluster = Cluster::start(5, PathConditions::GOOD);
        cluster.until_all("everybody alive", |seen| seen.count("Alive") == 5);
        // Block traffic from node 2 to node 1 only.
        let before = cluster.seen(1).indirect_probes;
        cluster.block(2, 1);
        cluster.until(1, "indirect probes", |seen| seen.indirect_probes >= before + 5 * 3);
        for node in [1, 3, 4, 5] {
            let states = cluster.history(node, 2);
            assert!(!states.iter().any(|state| state == "Down"), "node {node} saw node 2 {states:?}");
        }
        // Indirect probes keep node 2 alive. Without them, node 1 would suspect it after each of its five probes, and
        // node 2 would have to refute.
        let suspected = cluster.history(1, 2).iter().filter(|state| *state == "Suspect").count();
        assert!(suspected <= 2, "suspected {suspected} times in five probes");
        cluster.until_all("everybody alive", |seen| seen.count("Alive") == 5);
    }

    #[test]
    #[ignore = "creates network namespaces"]
    fn both_sides_of_a_partition_find_each_other_again() {
        let mut cluster = Cluster::start(5, PathConditions::GOOD);
        cluster.until_all("everybody alive", |seen| seen.count("Alive") == 5);
        let (left, right) = ([1, 2], [3, 4, 5]);
        for (one, other) in left.iter().flat_map(|one| right.map(|other| (*one, other))) {
            cluster.block(one, other);
            cluster.block(other, one);
        }
        for node in left {
            cluster.until(node, "the others down", |seen| right.iter().all(|id| seen.state(*id) == "Down"));
        }
        for node in right {
            cluster.until(node, "the others down", |seen| left.iter().all(|id| seen.state(*id) == "Down"));
        }
        cluster.heal();
        let healed = Instant::now();
        cluster.until_all("everybody alive", |seen| seen.count("Alive") == 5);
        println!("a partition that ends is healed for all after {:?}", healed.elapsed());
    }
}

mod helper {
    use super::*;

    /// Not a test: the entry point of a node process that the tests spawn.
    #[test]
    #[ignore = "started by the tests"]
    fn be_a_node() {
        node::run();
    }

    /// Not a test: the entry point of the relay process that the tests spawn.
    #[test]
    #[ignore = "started by the tests"]
    fn be_the_relay() {
        relay::run();
    }
}
