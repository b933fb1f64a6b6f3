//! Copies of records that are missing.

use crate::shard::ShardId;

/// Shards that lie on the same servers, and lack copies of their records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingReplicas {
    /// The shards.
    pub shards: Vec<ShardId>,
    /// How many copies they should have.
    pub wanted: u32,
    /// Whether their records can be read, and new ones appended, all the same.
    pub is_reachable: bool,
    /// Servers that do not answer or are behind, in the order of their names, as far as they are known.
    pub servers: Vec<String>,
}
