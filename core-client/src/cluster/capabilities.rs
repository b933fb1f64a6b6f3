//! Tells our nodes, which have all extensions, from upstream servers, which have none.

use super::{Cluster, NodeAddress, Target};
use crate::error::{Error, ErrorKind, Result};
use hstreamdb_proto::metadata::{CAPABILITIES, CAPABILITY_EDITION_2028};
use tonic::metadata::MetadataMap;

/// Whether a response announces the extensions of release 1.0. An upstream server announces nothing.
pub(crate) fn announces_extensions(metadata: &MetadataMap) -> bool {
    let list = metadata.get(CAPABILITIES).and_then(|value| value.to_str().ok());
    list.unwrap_or_default().split(',').any(|name| name.trim() == CAPABILITY_EDITION_2028)
}

/// Refuses a node that announces only some extensions. It would silently ignore settings.
///
/// # Errors
/// `FailedPrecondition`, with the upgrade step.
pub(super) fn check_release(address: &NodeAddress, description: &MetadataMap) -> Result<()> {
    if !description.contains_key(CAPABILITIES) || announces_extensions(description) {
        return Ok(());
    }
    Err(Error::new(ErrorKind::FailedPrecondition, "connect to")
        .with_resource(address.to_string())
        .with_message("the node runs a release before 1.0; upgrade all nodes to 1.0 before their clients"))
}

impl Cluster {
    /// Whether the cluster has our extensions. If no node is known to, asks one.
    ///
    /// # Errors
    /// As [`call`](Self::call).
    pub(crate) async fn has_extensions(&self) -> Result<bool> {
        if !self.has_seen_extensions() {
            self.describe(Target::Any).await?;
        }
        Ok(self.has_seen_extensions())
    }

    /// Like [`has_extensions`](Self::has_extensions), without asking a node.
    pub(crate) fn has_seen_extensions(&self) -> bool {
        !self.0.extended_nodes.lock().is_empty()
    }

    /// Notes whether a response announces the extensions, and marks the node as alive.
    pub(crate) fn note_capabilities(&self, address: &NodeAddress, metadata: &MetadataMap) {
        self.trust(address);
        if announces_extensions(metadata) {
            self.0.extended_nodes.lock().insert(address.clone());
        }
    }
}
