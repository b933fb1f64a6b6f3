//! The hold of a query whose definition is not stored yet, or is never stored.
//!
//! A new query starts at the positions of its views. Copying them can take minutes, in which their own holds move on.

use crate::store::{Lsn, ShardId, StoreError, now_ms};
use crate::stream::StreamId;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// Key prefix of pending holds, which the name of the query follows.
pub(crate) const PENDING_HOLDS: &str = "query/hold/";
/// The hold of a node that has crashed ends after this time, which exceeds the timeouts for filling a journal.
const EXPIRES_AFTER_MS: u64 = 900_000;

/// Holds records of some streams while a query is created or replaced, or while a transient query runs.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct PendingHold {
    pub streams: Vec<StreamId>,
    /// The node that runs the statement.
    pub node: u32,
    pub created_ms: u64,
    /// The first held batch of each shard. A shard without an entry is held whole.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub positions: Vec<(ShardId, Lsn)>,
}

impl PendingHold {
    pub fn new(streams: Vec<StreamId>, node: u32) -> PendingHold {
        PendingHold { streams, node, created_ms: now_ms(), positions: Vec::new() }
    }

    pub fn key(query: &str) -> String {
        format!("{PENDING_HOLDS}{query}")
    }

    pub fn is_expired(&self) -> bool {
        now_ms().saturating_sub(self.created_ms) >= EXPIRES_AFTER_MS
    }

    pub fn encode(&self) -> Result<Bytes, StoreError> {
        serde_json::to_vec(self)
            .map(Bytes::from)
            .map_err(|error| StoreError::Io(format!("the hold of a new query: {error}")))
    }
}
