//! The SQL capabilities and features of a node.

use super::release::StoredRelease;
use super::zone_rules::zone_rules_feature;
use crate::cluster::NodeId;
use crate::store::StoreError;
use bytes::Bytes;
use hstream_query::engine::{Engine, FeatureNames};
use serde::{Deserialize, Serialize};

/// Key prefix of the nodes' SQL capabilities.
pub(super) const NODES: &str = "query/node/";
/// Nodes of release 1.0 look for these features before they use the options.
const OPTION_FEATURES: [&str; 3] =
    ["the option ONLINE", "the option SKIP_ERRORS", "STATE = WARN or the default STATE = REBUILD"];

/// The capabilities of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SqlCapability {
    /// The node's session. Entries of earlier sessions are ignored.
    pub session: u64,
    /// Whether the node has a SQL engine. Only an embedded node of release 1.0 can lack one.
    pub sql: bool,
    /// The latest dialect whose statements and state the node can read.
    #[serde(default = "first_version")]
    pub dialect: u32,
    /// The memory that the node has left for queries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub free_bytes: Option<u64>,
}

/// Returns the features that a node has for queries.
pub(crate) fn sql_features(engine: &dyn Engine) -> FeatureNames {
    let mut features = engine.features();
    features.extend(OPTION_FEATURES.map(str::to_owned));
    features.insert(zone_rules_feature());
    features.extend(StoredRelease::of(engine.release()).map(StoredRelease::feature));
    // The nodes of the preceding release look for its functions.
    features.insert(StoredRelease::PRECEDING.feature());
    features
}

fn first_version() -> u32 {
    1
}

impl SqlCapability {
    /// Returns the capabilities of this node.
    pub fn of(engine: &dyn Engine, session: u64) -> SqlCapability {
        SqlCapability { session, sql: true, dialect: engine.dialect().0, free_bytes: None }
    }

    pub fn key(node: NodeId) -> String {
        format!("{NODES}{node}")
    }

    pub fn encode(&self) -> Result<Bytes, StoreError> {
        let text = serde_json::to_vec(self);
        text.map(Bytes::from).map_err(|error| StoreError::Io(format!("what this node can run: {error}")))
    }
}
