//! The interface between ownership and the components that serve resources.

use crate::NodeId;
use crate::features::FeatureNames;
use async_trait::async_trait;
use std::fmt;

/// A node that may receive a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Candidate {
    /// The node's id.
    pub node: NodeId,
    /// The generation of its newest observed session.
    pub session: Option<u64>,
}

/// A node's ability to serve a resource, in ascending order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fitness {
    /// The node cannot handle the resource at all.
    Useless,
    /// The node can answer calls about the resource but cannot serve it.
    Answers,
    /// The node can serve the resource.
    Serves,
}

/// The component that serves one kind of resource on this node.
#[async_trait]
pub trait ResourceHandler: Send + Sync + fmt::Debug + 'static {
    /// Returns a node's fitness for a resource, which need not exist. The default is [`Fitness::Serves`]. All nodes
    /// must converge quickly on the same result.
    fn fitness(&self, _id: &str, _node: Candidate) -> Fitness {
        Fitness::Serves
    }

    /// Returns the features that a node needs in order to serve a resource, which need not exist.
    fn needed_features(&self, _id: &str) -> FeatureNames {
        FeatureNames::new()
    }

    /// Returns the memory that a node has left for resources of this kind, if the node has published it.
    fn free_bytes(&self, _node: Candidate) -> Option<u64> {
        None
    }

    /// Returns the memory that a node must have left to receive a resource, which need not exist.
    fn needed_bytes(&self, _id: &str) -> u64 {
        0
    }

    /// Whether a resource lacks memory on this node, and should move to a node that has enough.
    fn lacks_memory(&self, _id: &str) -> bool {
        false
    }

    /// Whether the resource can move without affecting a client.
    fn is_idle(&self, id: &str) -> bool;

    /// Whether the resource may be moved for load balancing.
    fn may_move(&self, _id: &str) -> bool {
        true
    }

    /// Cleanly finishes the work on a resource that is about to move. The claim is still valid, but no new work may
    /// start under it afterwards.
    async fn finish(&self, _id: &str) {}

    /// Stops serving a resource whose claim has just ended. Returns once its state is persisted or cannot be.
    async fn let_go(&self, id: &str);

    /// Called when a node has gone or has assigned a resource to this one. The handler should check for resources to
    /// start without a client request.
    fn look(&self) {}
}
