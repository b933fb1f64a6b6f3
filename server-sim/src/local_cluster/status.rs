//! The run state of a node in a test cluster.

use std::fmt;

/// How a node of a test cluster is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum NodeStatus {
    /// It runs.
    Running,
    /// It stands still; see [`TestCluster::pause`](super::TestCluster::pause).
    Paused,
    /// It was stopped in an orderly way.
    Stopped,
    /// It was switched off; see [`TestCluster::kill`](super::TestCluster::kill).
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
