//! Reports of under-replicated shards.

use crate::shard::ShardId;

/// A group of under-replicated shards that are stored on the same servers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingReplicas {
    /// The shards.
    pub shards: Vec<ShardId>,
    /// The configured number of replicas.
    pub wanted: u32,
    /// Whether the shards can still be read and appended to.
    pub is_reachable: bool,
    /// The servers that are known to be unresponsive or lagging, sorted by name.
    pub servers: Vec<String>,
}
