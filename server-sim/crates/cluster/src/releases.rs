//! The releases that may share a cluster: this one and the preceding one. See docs/decisions/0086.

use crate::{Members, NodeId};

/// The major and the minor version of the preceding release.
pub const PRECEDING: (u32, u32) = (1, 0);

/// Whether a node of this version must not share a cluster with this one. An unreadable version passes.
pub fn is_too_old(version: &str) -> bool {
    release_of(version).is_some_and(|release| release < PRECEDING)
}

fn release_of(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

/// A running node whose release is too old for this one.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "node {id} at {address} runs version {version}, and version {own} shares a cluster only with {major}.{minor} or later",
    own = env!("CARGO_PKG_VERSION"),
    major = PRECEDING.0,
    minor = PRECEDING.1
)]
pub struct OlderNode {
    /// The node's id.
    pub id: NodeId,
    /// The address in the node's lease, which is its internal address in a cluster.
    pub address: String,
    /// The node's version.
    pub version: String,
}

impl OlderNode {
    /// The remedy if the older node was there first, as a clause.
    pub const UPGRADE_ADVICE: &str =
        "upgrade all nodes to 1.0.0 first, or stop all older nodes before you start this one";
    /// The remedy if the older node has joined this one, as a clause.
    pub const STOP_ADVICE: &str =
        "stop that node and upgrade it, because it ignores the settings of later releases";
}

impl Members {
    /// Returns the nodes that are too old for this one, unless they are dead or have left.
    pub fn older_nodes(&self) -> impl Iterator<Item = OlderNode> {
        let older = self.nodes.values().filter(|node| is_too_old(&node.version) && !self.is_gone(node.id));
        older.map(|node| OlderNode {
            id: node.id,
            address: node.internal.to_string(),
            version: node.version.clone(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Member, MemberState, Phase};
    use std::sync::Arc;

    #[test]
    fn rule_and_advice_name_the_preceding_release() {
        let (major, minor) = PRECEDING;
        let own = release_of(env!("CARGO_PKG_VERSION")).unwrap();
        assert!([(major, minor + 1), (major + 1, 0)].contains(&own), "raise PRECEDING with the version");
        assert!(OlderNode::UPGRADE_ADVICE.contains(&format!(" {major}.{minor}.")));
    }

    #[test]
    fn older_node_gets_no_resources_and_is_reported_until_it_is_gone() {
        let nodes = [
            (1, "1.10.0-rc.1", MemberState::Alive),
            (2, "1.0.0", MemberState::Alive),
            (3, "", MemberState::Alive),
            (4, "0.9.0", MemberState::Alive),
            (5, "0.1.0", MemberState::Suspect),
            (6, "0.6.0", MemberState::Down),
            (7, "0.6.0", MemberState::Left),
        ];
        let nodes = nodes.map(|(id, version, state)| {
            let alive = Member::alive(NodeId(id), ([127, 0, 0, 1], 1).into(), Phase::Running);
            (alive.id, Member { version: version.into(), state, ..alive })
        });
        let members = Members { me: NodeId(1), nodes: Arc::new(nodes.into()) };
        assert_eq!(Vec::from_iter(members.takers().map(|node| node.id.0)), [1, 2, 3]);
        assert_eq!(Vec::from_iter(members.older_nodes().map(|node| node.id.0)), [4, 5]);
    }
}
