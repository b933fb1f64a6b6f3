//! The run state of a node in a test cluster.

use std::fmt;

/// The run state of a node in a test cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum NodeStatus {
    /// The node is running.
    Running,
    /// The node is frozen; see [`TestCluster::pause`](super::TestCluster::pause).
    Paused,
    /// The node was stopped gracefully.
    Stopped,
    /// The node was killed; see [`TestCluster::kill`](super::TestCluster::kill).
    Killed,
}

impl fmt::Display for NodeStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            NodeStatus::Running => "running",
            NodeStatus::Paused => "paused",
            NodeStatus::Stopped => "stopped",
            NodeStatus::Killed => "killed",
        })
    }
}
