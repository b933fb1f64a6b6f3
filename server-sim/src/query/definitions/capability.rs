//! The capabilities that each node publishes to its peers.

use super::release::StoredRelease;
use super::versions::fields::NEWEST_FORMAT;
use crate::cluster::NodeId;
use crate::store::StoreError;
use bytes::Bytes;
use hstream_query::engine::{Dialect, Engine};
use hstream_query::internal::{FeatureNames, Release, feature};
use serde::{Deserialize, Serialize};

/// Key prefix of the nodes' SQL capabilities.
pub(super) const NODES: &str = "query/node/";

/// The capabilities of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SqlCapability {
    /// The node's session. Entries of earlier sessions are ignored.
    pub session: u64,
    /// Whether the node has a SQL engine.
    pub sql: bool,
    /// Whether the node's release supports push queries. Only release 0.7 reads it.
    #[serde(default)]
    push: bool,
    /// The latest dialect whose statements and state the node can read.
    #[serde(default = "first_version")]
    pub dialect: u32,
    /// The highest format of definitions that the node can read. Only release 0.7 reads it.
    #[serde(default = "first_version")]
    format: u32,
    /// The release whose functions the node has. Release 0.6 publishes none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<StoredRelease>,
    /// Whether the node's release has shared subscriptions. Only release 0.7 reads it.
    #[serde(default)]
    shared_subscriptions: bool,
    /// Whether the node's release respects the holds of readers.
    #[serde(default)]
    pub holds: bool,
    /// Whether the node's release has idempotency keys and scheduled delivery.
    #[serde(default)]
    pub annotations: bool,
    /// The planner features that the node has, of those that queries store by name.
    #[serde(default, skip_serializing_if = "FeatureNames::is_empty")]
    pub features: FeatureNames,
    /// The memory that the node has left for queries. Release 0.7 publishes none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub free_bytes: Option<u64>,
}

fn first_version() -> u32 {
    1
}

impl SqlCapability {
    /// Returns the capabilities of this node. A node without an engine runs no query, so it restricts no statement.
    pub fn of(engine: Option<&dyn Engine>, session: u64) -> SqlCapability {
        SqlCapability {
            session,
            sql: engine.is_some(),
            push: true,
            dialect: engine.map_or(Dialect::STANDARD, Engine::dialect).0,
            format: NEWEST_FORMAT,
            release: StoredRelease::of(engine.map_or(Release::CURRENT, Engine::release)),
            shared_subscriptions: true,
            holds: true,
            annotations: true,
            features: engine.map_or_else(feature::supported, Engine::features),
            free_bytes: None,
        }
    }

    pub fn key(node: NodeId) -> String {
        format!("{NODES}{node}")
    }

    pub fn encode(&self) -> Result<Bytes, StoreError> {
        let text = serde_json::to_vec(self);
        text.map(Bytes::from).map_err(|error| StoreError::Io(format!("what this node can run: {error}")))
    }
}
