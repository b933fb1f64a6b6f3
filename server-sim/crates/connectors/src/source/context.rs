//! The access of a source to metadata outside its checkpoints.

use super::checkpoint::target_streams;
use crate::catalog::Catalog;
use crate::registry::ConnectorKind;
use crate::run::{Failure, Run};
use bytes::Bytes;
use hstream_cluster::ownership::Ownership;
use hstream_store::{MetaMirror, MetaStore, StoreError};
use hstream_task::DesiredState;
use std::sync::Arc;

/// The node's services that a source needs.
#[derive(Debug)]
pub(crate) struct SourceContext {
    pub meta: Arc<dyn MetaStore>,
    pub catalog: Arc<MetaMirror<Catalog>>,
    pub ownership: Arc<Ownership>,
}

impl SourceContext {
    /// Writes metadata under the claim of a run.
    pub(super) async fn write(&self, run: &Run, values: Vec<(String, Bytes)>) -> Result<(), Failure> {
        if !values.is_empty() {
            self.ownership.write(&run.claim, &*self.meta, values).await?;
        }
        Ok(())
    }

    /// Returns whether a source other than `own` writes a stream.
    pub(super) async fn has_other_writer(&self, own: &str, stream: &str) -> Result<bool, StoreError> {
        self.catalog.catch_up().await?;
        let definitions: Vec<_> = self.catalog.read().definitions().cloned().collect();
        for other in definitions {
            if other.kind != ConnectorKind::Source
                || other.name == own
                || other.intent.wanted == DesiredState::Deleted
            {
                continue;
            }
            let is_writer = match other.settings().map(|settings| settings.stream) {
                Ok(Some(exact)) => exact == stream,
                _ => target_streams(&*self.meta, &other.saved()).await?.iter().any(|target| target == stream),
            };
            if is_writer {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
