//! What serves the resources of one kind on this node, as ownership sees it.

use crate::NodeId;
use async_trait::async_trait;
use std::fmt;

/// A node that may be given something.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Candidate {
    /// Its number.
    pub node: NodeId,
    /// Its newest session that this node has seen.
    pub session: Option<u64>,
}

/// What a node can do for a resource, the least first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fitness {
    /// Nothing.
    Useless,
    /// Answer calls about it.
    Answers,
    /// Serve it.
    Serves,
}

/// What serves the resources of one kind on this node.
#[async_trait]
pub trait ResourceHandler: Send + Sync + fmt::Debug + 'static {
    /// What a node can do for a resource, whether that exists or not. By default every node serves everything. All nodes have to
    /// come to the same answer, a moment later at the latest.
    fn fitness(&self, _id: &str, _node: Candidate) -> Fitness {
        Fitness::Serves
    }

    /// Whether no client would notice if this resource moved.
    fn is_idle(&self, id: &str) -> bool;

    /// Whether this resource may move although this node goes on, so that others have as much to do.
    fn may_move(&self, _id: &str) -> bool {
        true
    }

    /// Ends in order what is done for a resource that is about to move. The claim is still valid, and nothing may begin under it
    /// after that.
    async fn finish(&self, _id: &str) {}

    /// Stops serving a resource whose claim has just ended: on return, what is to be kept has been written, or cannot be.
    async fn let_go(&self, id: &str);

    /// This node may have something to serve that no client asks for: a node has gone, or has given something to this one.
    fn look(&self) {}
}
