//! The hold of a query whose definition is not stored yet.
//!
//! A new view starts at the position of its table. Copying the table can take minutes, in which the table's own hold moves on.

use crate::store::{StoreError, now_ms};
use crate::stream::StreamId;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// Key prefix of pending holds, which the name of the query follows.
pub(crate) const PENDING_HOLDS: &str = "query/hold/";
/// The hold of a node that has crashed ends after this time, which exceeds the timeouts for filling a journal.
const EXPIRES_AFTER_MS: u64 = 900_000;

/// Holds all records of some streams, while a query is created or replaced.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct PendingHold {
    pub streams: Vec<StreamId>,
    /// The node that runs the statement.
    pub node: u32,
    pub created_ms: u64,
}

impl PendingHold {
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
