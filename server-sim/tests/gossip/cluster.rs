//! A cluster of gossip processes and its network, with the faults that tests inject.

use crate::gossip::DEADLINE;
use crate::gossip::namespaces::Namespaces;
use crate::gossip::node::View;
use crate::gossip::process::Process;
use crate::gossip::relay::PathConditions;
use hstream_testkit::{eventually_blocking, sample};
use std::collections::{BTreeMap, BTreeSet};

/// A running cluster. Dropping it removes its processes and namespaces.
#[derive(Debug)]
pub struct Cluster {
    nodes: BTreeMap<u32, Process>,
    paused: BTreeSet<u32>,
    relay: Process,
    answered: usize,
    usual: PathConditions,
    count: u32,
    // Declared last, so that it is dropped after the processes that run in it.
    _namespaces: Namespaces,
}

impl Cluster {
    /// Starts nodes `1..=count`, each with all nodes as seeds.
    pub fn start(count: u32, way: PathConditions) -> Cluster {
        let namespaces = Namespaces::create(count);
        let relay = Process::start(
            namespaces.relay(),
            "gossip::helper::be_the_relay",
            &format!("{count} {}", sample::seed()),
        );
        let mut cluster = Cluster {
            nodes: BTreeMap::new(),
            paused: BTreeSet::new(),
            relay,
            answered: 0,
            usual: way,
            count,
            _namespaces: namespaces,
        };
        cluster.await_relay();
        cluster.heal();
        for node in 1..=count {
            let process = Process::start(
                cluster._namespaces.node(node),
                "gossip::helper::be_a_node",
                &format!("{node} {count}"),
            );
            cluster.nodes.insert(node, process);
        }
        cluster
    }

    fn await_relay(&mut self) {
        let wanted = self.answered + 1;
        eventually_blocking("the relay does as it was told", DEADLINE, || self.relay.said().len() >= wanted);
        self.answered = wanted;
    }

    fn set(&mut self, from: u32, to: u32, way: PathConditions) {
        self.relay.tell(&way.command(from, to));
        self.await_relay();
    }

    /// Blocks all traffic from `from` to `to`.
    pub fn block(&mut self, from: u32, to: u32) {
        self.set(from, to, PathConditions { blocked: true, ..self.usual });
    }

    /// Restores the initial conditions on every path.
    pub fn heal(&mut self) {
        for from in 1..=self.count {
            for to in 1..=self.count {
                self.set(from, to, self.usual);
            }
        }
    }

    /// Sends SIGKILL to a node.
    pub fn kill(&mut self, node: u32) {
        self.nodes.remove(&node).unwrap().signal("KILL");
    }

    /// Sends SIGTERM to a node.
    pub fn terminate(&mut self, node: u32) {
        let mut process = self.nodes.remove(&node).unwrap();
        process.signal("TERM");
        eventually_blocking("the process ends", DEADLINE, || process.has_ended());
    }

    /// Sends SIGSTOP to a node.
    pub fn pause(&mut self, node: u32) {
        self.paused.insert(node);
        self.nodes[&node].signal("STOP");
    }

    /// Sends SIGCONT to a node.
    pub fn go_on(&mut self, node: u32) {
        self.paused.remove(&node);
        self.nodes[&node].signal("CONT");
    }

    /// Returns a node's current view.
    pub fn seen(&self, node: u32) -> View {
        self.nodes[&node].said().iter().rev().find_map(|line| View::read(line)).unwrap_or_default()
    }

    /// Returns the states in which `node` has seen `other`, without consecutive duplicates.
    pub fn history(&self, node: u32, other: u32) -> Vec<String> {
        let views = self.nodes[&node].said();
        let views = views.iter().filter_map(|line| View::read(line));
        let mut states: Vec<String> = views.map(|view| view.state(other).to_owned()).collect();
        states.dedup();
        states
    }

    /// Waits until a node's view satisfies `wanted`.
    pub fn until(&self, node: u32, what: &str, wanted: impl Fn(&View) -> bool) {
        eventually_blocking(&format!("node {node} sees {what}"), DEADLINE, || {
            let view = self.seen(node);
            if wanted(&view) { Ok(()) } else { Err(format!("{view:#?}")) }
        });
    }

    fn running(&self) -> impl Iterator<Item = &u32> {
        self.nodes.keys().filter(|node| !self.paused.contains(node))
    }

    /// Waits until every running node's view satisfies `wanted`.
    pub fn until_all(&self, what: &str, wanted: impl Fn(&View) -> bool) {
        for node in self.running() {
            self.until(*node, what, &wanted);
        }
    }

    /// Waits until any running node's view satisfies `wanted`.
    pub fn until_any(&self, what: &str, wanted: impl Fn(&View) -> bool) {
        let any = || self.running().any(|node| wanted(&self.seen(*node)));
        eventually_blocking(&format!("some node sees {what}"), DEADLINE, any);
    }
}
