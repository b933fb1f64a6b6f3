//! Errors that keep a node from starting gossip or joining.

use crate::NodeId;
use std::net::SocketAddr;

/// An error that keeps a node from joining its cluster. The message tells the operator what to do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GossipError {
    /// The gossip settings are invalid.
    #[error("gossip: {0}")]
    Settings(String),
    /// There are too many seeds.
    #[error(
        "--seed-nodes: {0} nodes are named, and at most 64 may be; three to seven are enough for any cluster"
    )]
    Seeds(usize),
    /// The node's metadata does not fit into a packet.
    #[error("{0}")]
    Description(String),
    /// A live node of the cluster has the same id.
    #[error(
        "--server-id {id} is taken: the node at {address} is alive and has it; give this node another id, or \
         stop that one first"
    )]
    DuplicateId {
        /// The duplicate id.
        id: NodeId,
        /// Gossip address of the other node.
        address: SocketAddr,
    },
    /// The cluster lists a live node with the same id, but that node does not respond.
    #[error(
        "--server-id {id} is taken: the cluster sees a node with it at {address}, which does not answer; start \
         again when that one is down, or give this node another id"
    )]
    IdLives {
        /// The duplicate id.
        id: NodeId,
        /// Gossip address of the other node.
        address: SocketAddr,
    },
    /// A seed failed the handshake, for example because its cluster name, store or key differs.
    #[error("node {id} at {address} {difference}")]
    Stranger {
        /// Gossip address of the seed.
        address: SocketAddr,
        /// The id that the seed reported.
        id: NodeId,
        /// The mismatch and how to fix it.
        difference: String,
    },
    /// The node stopped before it joined.
    #[error("the node stopped before it had joined its cluster")]
    Stopped,
}
