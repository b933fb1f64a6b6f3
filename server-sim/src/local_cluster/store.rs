//! The one store that all nodes of a test cluster share.

use super::error::TestClusterError;
use super::remote_store::{RemoteLog, RemoteMeta};
use crate::node::{NodeConfig, OwnStore, StartError, Stores, location_of, open_own};
use crate::store::LogStore;
use crate::stream::Streams;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;

/// Timeout for closing the store. After it, the store is abandoned, and the next start recovers it.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A store whose work runs on the runtime of the cluster.
#[derive(Debug)]
pub(super) struct SharedStore {
    own: OwnStore,
    pub(super) log: Arc<dyn LogStore>,
    pub(super) meta: Arc<RemoteMeta>,
}

impl SharedStore {
    /// Opens the store. Must be called on the cluster's runtime.
    pub(super) async fn open(config: &NodeConfig) -> Result<SharedStore, TestClusterError> {
        let own = open_own(config).await.map_err(TestClusterError::Store)?;
        let Stores { log, meta } = own.stores();
        if own.is_exclusive() {
            // Reclaim orphaned data here. The nodes do not, because each must assume that it belongs to
            // another node.
            let unusable = |source| {
                TestClusterError::Store(StartError::Catalogue { place: location_of(config), source })
            };
            let streams = Streams::open(log.clone(), meta.clone()).await.map_err(unusable)?;
            streams.reclaim().await.map_err(unusable)?;
        }
        let log = RemoteLog::over(log, Handle::current());
        let meta = RemoteMeta::new(meta, Handle::current());
        Ok(SharedStore { own, log, meta })
    }

    pub(super) async fn close(&self) {
        if tokio::time::timeout(CLOSE_TIMEOUT, self.own.close()).await.is_err() {
            tracing::warn!("the store of the test cluster does not answer and is left as it is");
        }
    }
}
