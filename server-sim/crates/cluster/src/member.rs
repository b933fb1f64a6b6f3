//! The member list: the cluster's nodes as seen by one node.

use crate::listener::Advertised;
use crate::releases::is_too_old;
use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

/// A node's id (`--server-id`), unique within its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub struct NodeId(pub u32);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A node's state according to the failure detector.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum MemberState {
    /// The node responds.
    Alive,
    /// The node missed a probe and can still refute the suspicion.
    Suspect,
    /// The node was declared dead.
    Down,
    /// The node announced that it was leaving.
    Left,
}

/// The lifecycle phase that a node reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum Phase {
    /// The node is up but may not serve resources yet.
    Starting,
    /// The node serves resources.
    Running,
    /// The node is about to stop and accepts no new resources.
    Draining,
    /// The node has no lease, usually because the store is unreachable, and serves none of its resources.
    NoLease,
}

impl Phase {
    /// Returns the phase to report: `Running` becomes `NoLease` if the lease is not valid.
    pub fn under_lease(self, valid: bool) -> Phase {
        if self == Phase::Running && !valid { Phase::NoLease } else { self }
    }
}

/// One node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// The node's id.
    pub id: NodeId,
    /// Identifies the run of the node. Later runs have higher generations.
    pub generation: u64,
    /// The gossip address.
    pub internal: SocketAddr,
    /// The state according to the failure detector.
    pub state: MemberState,
    /// The phase that the node reports.
    pub phase: Phase,
    /// The addresses advertised to clients.
    pub advertised: Advertised,
    /// The server version.
    pub version: String,
    /// The commit that the server was built from; empty if unknown.
    pub commit: String,
}

impl Member {
    /// Whether resources may be placed on the node: it is alive and running, and its release is not too old.
    pub fn takes_resources(&self) -> bool {
        self.state == MemberState::Alive && self.phase == Phase::Running && !is_too_old(&self.version)
    }

    /// Creates a live member, for tests.
    pub fn alive(id: NodeId, internal: SocketAddr, phase: Phase) -> Self {
        let main = crate::listener::Address { host: "127.0.0.1".into(), port: 1 };
        Member {
            id,
            generation: 1,
            internal,
            state: MemberState::Alive,
            phase,
            advertised: Advertised { main, extra: Vec::new() },
            version: String::new(),
            commit: String::new(),
        }
    }
}

/// A snapshot of all nodes known to one node, including itself. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Members {
    /// The node whose view this is.
    pub me: NodeId,
    /// The nodes by id. Only the newest run of a restarted node is listed.
    pub nodes: Arc<BTreeMap<NodeId, Member>>,
}

impl Members {
    /// Creates a list that holds only `me`.
    pub fn alone(me: Member) -> Self {
        Members { me: me.id, nodes: Arc::new(BTreeMap::from([(me.id, me)])) }
    }

    /// Returns the node with this id, in any state.
    pub fn get(&self, id: NodeId) -> Option<&Member> {
        self.nodes.get(&id)
    }

    /// Whether the node's resources may be reassigned: it is dead, has left or is unknown. A suspect is not gone.
    pub fn is_gone(&self, id: NodeId) -> bool {
        self.get(id).is_none_or(|member| matches!(member.state, MemberState::Down | MemberState::Left))
    }

    /// Returns the nodes that accept resources, ordered by id.
    pub fn takers(&self) -> impl Iterator<Item = &Member> {
        self.nodes.values().filter(|member| member.takes_resources())
    }
}
