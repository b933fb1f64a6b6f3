//! Identifies one run of a node and its gossip address.

use crate::NodeId;
use std::fmt;
use std::net::SocketAddr;

/// A run of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Peer {
    /// The node's id.
    pub id: NodeId,
    /// The generation of its session.
    pub generation: u64,
    /// Its gossip address.
    pub internal: SocketAddr,
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {} at {} (generation {})", self.id, self.internal, self.generation)
    }
}
