//! Which nodes have which programs, and so which of them can run a connector.
//!
//! Every node writes under `io/program/<node>` what it can run, together with its session: what a process had that is gone does not
//! count for the one that has its number now, which may be of a release without connectors.

use super::registry::{ConnectorKind, Registry};
use bytes::Bytes;
use hstream_cluster::NodeId;
use hstream_cluster::ownership::{Candidate, Fitness};
use hstream_store::{StoreError, Versioned};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Prefix of what nodes say about their programs.
pub(super) const PROGRAMS: &str = "io/program/";

/// The programs of one node, by what users call them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Programs {
    /// The session of the node that has them.
    session: u64,
    #[serde(default)]
    sources: BTreeSet<String>,
    #[serde(default)]
    sinks: BTreeSet<String>,
}

impl Programs {
    /// Those that can be run on this node now; looks at the disk.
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

    /// Key of what a node says.
    pub fn key(node: NodeId) -> String {
        format!("{PROGRAMS}{node}")
    }

    pub fn encode(&self) -> Result<Bytes, StoreError> {
        let text = serde_json::to_vec(self);
        text.map(Bytes::from).map_err(|error| StoreError::Io(format!("the programs of this node: {error}")))
    }
}

/// The programs of all nodes.
#[derive(Debug, Default)]
pub(super) struct NodePrograms(BTreeMap<NodeId, Programs>);

impl NodePrograms {
    /// Takes what a node says now, or that it says nothing any more. What cannot be read counts as nothing.
    pub fn apply(&mut self, node: &str, value: Option<&Versioned>) {
        let Ok(node) = node.parse().map(NodeId) else { return };
        match value.and_then(|found| serde_json::from_slice(&found.value).ok()) {
            Some(programs) => self.0.insert(node, programs),
            None => self.0.remove(&node),
        };
    }

    /// What a node has said last, whichever process of it that was.
    pub fn said(&self, node: NodeId) -> Option<&Programs> {
        self.0.get(&node)
    }

    fn of(&self, Candidate { node, session }: Candidate) -> Option<&Programs> {
        self.0.get(&node).filter(|programs| Some(programs.session) >= session)
    }

    /// What a node can do for a connector with this program, or for one that does not exist yet: that goes to any node that has
    /// programs.
    pub fn fitness(&self, program: Option<(ConnectorKind, &str)>, node: Candidate) -> Fitness {
        let Some(programs) = self.of(node) else { return Fitness::Useless };
        let serves = match program {
            Some((kind, target)) => programs.has(kind, target),
            None => !programs.is_empty(),
        };
        if serves { Fitness::Serves } else { Fitness::Answers }
    }

    /// Those of these nodes that have a program.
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

    fn places(said: &[(&str, &str)]) -> NodePrograms {
        let mut places = NodePrograms::default();
        for (node, text) in said {
            places
                .apply(node, Some(&Versioned { value: Bytes::copy_from_slice(text.as_bytes()), version: 1 }));
        }
        places
    }

    #[test]
    fn a_node_says_what_it_can_run_and_not_what_it_was_told_to() {
        let registry = Registry::default()
            .with(Program::new(ConnectorKind::Source, "faker", "/bin/sh"))
            .with(Program::new(ConnectorKind::Sink, "lake", "/bin/sh"))
            .with(Program::new(ConnectorKind::Sink, "gone", "/nowhere/at/all"));
        let programs = Programs::of(&registry, 7);
        assert_eq!(programs.encode().unwrap(), r#"{"session":7,"sources":["faker"],"sinks":["lake"]}"#);
    }

    #[test]
    fn a_connector_goes_to_nodes_with_its_program_and_a_new_one_to_nodes_with_any() {
        let places = places(&[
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
            // Of a release without connectors, and one that cannot be read.
            (4, Fitness::Useless, Fitness::Useless),
            (5, Fitness::Useless, Fitness::Useless),
        ] {
            let fitness = |program| places.fitness(program, node(number, 5));
            assert_eq!((fitness(Some(FAKER)), fitness(None)), (with_it, any), "node {number}");
        }
        let all: Vec<Candidate> = (1..=5).map(|number| node(number, 5)).collect();
        assert_eq!(places.with(ConnectorKind::Sink, "faker", &all), [NodeId(2)]);
        assert_eq!(places.with(ConnectorKind::Sink, "lake", &all), []);
    }

    #[test]
    fn what_an_earlier_session_had_does_not_count() {
        let mut places = places(&[("1", r#"{"session": 5, "sources": ["faker"]}"#)]);
        let fitness = |places: &NodePrograms, session| {
            places.fitness(Some(FAKER), Candidate { node: NodeId(1), session })
        };
        // The lease of a new session may be seen after what was written under it.
        for (session, expected) in
            [(None, Fitness::Serves), (Some(4), Fitness::Serves), (Some(6), Fitness::Useless)]
        {
            assert_eq!(fitness(&places, session), expected, "{session:?}");
        }
        places.apply("1", None);
        assert_eq!(fitness(&places, Some(5)), Fitness::Useless);
    }
}
