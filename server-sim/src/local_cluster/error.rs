//! The error type of test clusters.

use super::status::NodeStatus;
use crate::node::StartError;
use std::io;
use std::time::Duration;

/// An error from an operation on a test cluster.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TestClusterError {
    /// The settings are invalid.
    #[error("{0}")]
    Settings(String),
    /// There is no such node.
    #[error("there is no node {node}; this cluster has the nodes {first} to {last}")]
    UnknownNode {
        /// The requested node id.
        node: u32,
        /// The lowest node id.
        first: u32,
        /// The highest node id.
        last: u32,
    },
    /// The node's state does not allow the operation.
    #[error("cannot {what} node {node}, which is {status}{}", hint(*.status))]
    Status {
        /// The operation, as a verb.
        what: &'static str,
        /// The node id.
        node: u32,
        /// The node's state.
        status: NodeStatus,
    },
    /// A node did not start.
    #[error("node {node} did not start: {source}")]
    Start {
        /// The node id.
        node: u32,
        /// The cause.
        source: StartError,
    },
    /// The store that all nodes share could not be opened.
    #[error("the store of the cluster cannot be used: {0}")]
    Store(StartError),
    /// Threads or a data folder could not be created.
    #[error("cannot {what}: {source}")]
    Machine {
        /// The operation, as a verb phrase.
        what: &'static str,
        /// The operating system's error.
        source: io::Error,
    },
    /// A wait timed out.
    #[error("{what} did not happen within {within:?}: {last}")]
    Timeout {
        /// The awaited condition.
        what: String,
        /// The timeout.
        within: Duration,
        /// The part of the condition that was last unmet.
        last: String,
    },
    /// A task of the cluster died, which is a bug.
    #[error("{what} died: {reason}")]
    Died {
        /// The task.
        what: &'static str,
        /// Its panic or cancellation message.
        reason: String,
    },
}

fn hint(status: NodeStatus) -> &'static str {
    match status {
        NodeStatus::Running => "",
        NodeStatus::Paused => ": resume it first, or kill it",
        NodeStatus::Stopped | NodeStatus::Killed => ": restart it first",
    }
}
