//! Tracks the programs of each node, to decide where a connector can run.
//!
//! Each node stores its programs and its session under `io/program/<node>`. An entry from an
//! earlier session is ignored, because the node may now run a release without connectors.

use super::registry::{ConnectorKind, Registry};
use bytes::Bytes;
use hstream_cluster::NodeId;
use hstream_cluster::ownership::{Candidate, Fitness};
use hstream_store::{StoreError, Versioned};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Key prefix of the nodes' program lists.
pub(super) const PROGRAMS: &str = "io/program/";

/// The programs of one node, by target name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Programs {
    /// The session in which the node published the list.
    session: u64,
    #[serde(default)]
    sources: BTreeSet<String>,
    #[serde(default)]
    sinks: BTreeSet<String>,
}

impl Programs {
    /// Returns the programs that this node can run now. Accesses the file system.
    pub fn of(registry: &Registry, session: u64) -> Programs {
        let mut programs = Programs { session, ..Programs::default() };
        for program in registry.programs() {
            if registry.program(program.kind, &program.target).is_ok() {
                programs.targets(program.kind).insert(program.target.clone());
            }
        }
        programs
    }

    fn targets(&mut self, kind: ConnectorKind) -> &mut BTreeSet<String> {
        match kind {
            ConnectorKind::Source => &mut self.sources,
            ConnectorKind::Sink => &mut self.sinks,
        }
    }

    fn has(&self, kind: ConnectorKind, target: &str) -> bool {
        match kind {
            ConnectorKind::Source => self.sources.contains(target),
            ConnectorKind::Sink => self.sinks.contains(target),
        }
    }

    fn is_empty(&self) -> bool {
        self.sources.is_empty() && self.sinks.is_empty()
    }

    /// Returns the key of a node's program list.
    pub fn key(node: NodeId) -> String {
        format!("{PROGRAMS}{node}")
    }

    pub fn encode(&self) -> Result<Bytes, StoreError> {
        let text = serde_json::to_vec(self);
        text.map(Bytes::from)
            .map_err(|error| StoreError::Io(format!("cannot encode the programs of this node: {error}")))
    }
}

/// The programs of all nodes.
#[derive(Debug, Default)]
pub(super) struct NodePrograms(BTreeMap<NodeId, Programs>);

impl NodePrograms {
    /// Updates or removes a node's list. An unreadable list counts as removed.
    pub fn apply(&mut self, node: &str, value: Option<&Versioned>) {
        let Ok(node) = node.parse().map(NodeId) else { return };
        match value.and_then(|found| serde_json::from_slice(&found.value).ok()) {
            Some(programs) => self.0.insert(node, programs),
            None => self.0.remove(&node),
        };
    }

    /// Returns the last list that a node published, in any session.
    pub fn said(&self, node: NodeId) -> Option<&Programs> {
        self.0.get(&node)
    }

    fn of(&self, Candidate { node, session }: Candidate) -> Option<&Programs> {
        self.0.get(&node).filter(|programs| Some(programs.session) >= session)
    }

    /// Rates a node for a connector with this program. With `None`, for a connector that does not
    /// exist yet, any node that has a program qualifies.
    pub fn fitness(&self, program: Option<(ConnectorKind, &str)>, node: Candidate) -> Fitness {
        let Some(programs) = self.of(node) else { return Fitness::Useless };
        let serves = match program {
            Some((kind, target)) => programs.has(kind, target),
            None => !programs.is_empty(),
        };
        if serves { Fitness::Serves } else { Fitness::Answers }
    }

    /// Returns those of `nodes` that have the program.
    pub fn with(&self, kind: ConnectorKind, target: &str, nodes: &[Candidate]) -> Vec<NodeId> {
        let has = |node: &&Candidate| self.of(**node).is_some_and(|programs| programs.has(kind, target));
        nodes.iter().filter(has).map(|node| node.node).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::Program;

    const FAKER: (ConnectorKind, &str) = (ConnectorKind::Source, "faker");

    fn node(node: u32, session: u64) -> Candidate {
        Candidate { node: NodeId(node), session: Some(session) }
    }

    fn node_programs(published: &[(&str, &str)]) -> NodePrograms {
        let mut node_programs = NodePrograms::default();
        for (node, text) in published {
            node_programs
                .apply(node, Some(&Versioned { value: Bytes::copy_from_slice(text.as_bytes()), version: 1 }));
        }
        node_programs
    }

    #[test]
    fn node_advertises_only_programs_that_exist() {
        let registry = Registry::default()
            .with(Program::new(ConnectorKind::Source, "faker", "/bin/sh"))
            .with(Program::new(ConnectorKind::Sink, "lake", "/bin/sh"))
            .with(Program::new(ConnectorKind::Sink, "gone", "/nowhere/at/all"));
        let programs = Programs::of(&registry, 7);
        assert_eq!(programs.encode().unwrap(), r#"{"session":7,"sources":["faker"],"sinks":["lake"]}"#);
    }

    #[test]
    fn node_fitness_depends_on_its_advertised_programs() {
        let node_programs = node_programs(&[
            ("1", r#"{"session": 5, "sources": ["faker"]}"#),
            ("2", r#"{"session": 5, "sinks": ["faker"], "views": ["of a later release"]}"#),
            ("3", r#"{"session": 5}"#),
            ("5", "what is this"),
            ("house", r#"{"session": 5}"#),
        ]);
        for (number, with_it, any) in [
            (1, Fitness::Serves, Fitness::Serves),
            (2, Fitness::Answers, Fitness::Serves),
            (3, Fitness::Answers, Fitness::Answers),
            // A node of a release without connectors, and a node with an unreadable list.
            (4, Fitness::Useless, Fitness::Useless),
            (5, Fitness::Useless, Fitness::Useless),
        ] {
            let fitness = |program| node_programs.fitness(program, node(number, 5));
            assert_eq!((fitness(Some(FAKER)), fitness(None)), (with_it, any), "node {number}");
        }
        let all: Vec<Candidate> = (1..=5).map(|number| node(number, 5)).collect();
        assert_eq!(node_programs.with(ConnectorKind::Sink, "faker", &all), [NodeId(2)]);
        assert_eq!(node_programs.with(ConnectorKind::Sink, "lake", &all), []);
    }

    #[test]
    fn programs_advertised_by_an_earlier_session_are_ignored() {
        let mut node_programs = node_programs(&[("1", r#"{"session": 5, "sources": ["faker"]}"#)]);
        let fitness = |node_programs: &NodePrograms, session| {
            node_programs.fitness(Some(FAKER), Candidate { node: NodeId(1), session })
        };
        // The lease of a new session may become visible after the list written in that session.
        for (session, expected) in
            [(None, Fitness::Serves), (Some(4), Fitness::Serves), (Some(6), Fitness::Useless)]
        {
            assert_eq!(fitness(&node_programs, session), expected, "{session:?}");
        }
        node_programs.apply("1", None);
        assert_eq!(fitness(&node_programs, Some(5)), Fitness::Useless);
    }
}
