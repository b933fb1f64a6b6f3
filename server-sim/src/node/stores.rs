//! Opens the log store and the metadata store of a node.

use super::copied_directory::warn_if_copied;
use super::start_error::StartError;
use crate::cluster::ownership::end_sessions;
use crate::node_state::config::NodeConfig;
use crate::store::disk::{Disk, LocalDisk};
use crate::store::embedded::{EmbeddedOptions, EmbeddedStore};
use crate::store::jetstream::{JetStreamOptions, JetStreamStore};
use crate::store::memory::scaled;
use crate::store::{LogStore, MetaStore, StoreError};
use std::path::Path;
use std::sync::Arc;

/// A node's handles to the store. All nodes of a cluster use the same store.
#[derive(Debug, Clone)]
pub struct Stores {
    /// The records of every shard.
    pub log: Arc<dyn LogStore>,
    /// The metadata.
    pub meta: Arc<dyn MetaStore>,
}

impl Stores {
    /// Returns the log and metadata handles of an embedded store.
    pub fn of(store: &EmbeddedStore) -> Stores {
        Stores { log: store.log(), meta: store.meta() }
    }
}

/// A store that the node opened itself, and closes when it stops.
#[derive(Debug)]
pub(crate) enum OwnStore {
    /// In the data directory, exclusive to this process.
    Embedded(EmbeddedStore),
    /// Shared with other nodes.
    Shared(JetStreamStore),
}

impl OwnStore {
    /// Returns the log and metadata handles.
    pub(crate) fn stores(&self) -> Stores {
        match self {
            OwnStore::Embedded(store) => Stores::of(store),
            OwnStore::Shared(store) => Stores { log: store.log(), meta: store.meta() },
        }
    }

    /// Returns whether only this process can use the store.
    pub(crate) fn is_exclusive(&self) -> bool {
        matches!(self, OwnStore::Embedded(_))
    }

    /// Closes the store after all accepted operations have completed.
    pub(crate) async fn close(&self) {
        match self {
            OwnStore::Embedded(store) => store.close().await,
            OwnStore::Shared(store) => store.close().await,
        }
    }
}

/// Returns the store's URL or directory, for error messages.
pub(crate) fn location_of(config: &NodeConfig) -> String {
    match &config.store {
        Some(store) => store.url.to_string(),
        None => config.data_dir.display().to_string(),
    }
}

/// Opens the store that the configuration selects.
pub(crate) async fn open_own(config: &NodeConfig) -> Result<OwnStore, StartError> {
    match &config.store {
        None => {
            let open = |path: &Path| {
                let disk = if config.sync { LocalDisk::open(path) } else { LocalDisk::open_unsynced(path) };
                Ok(Arc::new(disk?) as _)
            };
            let store = open_embedded(config, open).await?;
            warn_if_copied(&config.data_dir, &*store.meta()).await;
            if let Err(error) = store.serve_exports(&config.data_dir) {
                let directory = config.data_dir.display();
                tracing::warn!(%error, "cannot create a socket in {directory}; `hstream-server backup` works only while the server is stopped");
            }
            Ok(OwnStore::Embedded(store))
        }
        Some(options) => {
            let max_batch_bytes = usize::try_from(config.max_record_size).unwrap_or(usize::MAX);
            let options = JetStreamOptions { max_batch_bytes, ..options.clone() };
            Ok(OwnStore::Shared(JetStreamStore::open(options).await?))
        }
    }
}

/// Opens the embedded store in the data directory, exclusively.
pub(crate) async fn open_embedded(
    config: &NodeConfig,
    open: impl FnOnce(&Path) -> Result<Arc<dyn Disk>, StoreError>,
) -> Result<EmbeddedStore, StartError> {
    let failed = |source| StartError::Store { path: config.data_dir.clone(), source };
    let disk = open(&config.data_dir).map_err(failed)?;
    let full = EmbeddedOptions::default();
    let options = EmbeddedOptions {
        serve_damaged: config.serve_damaged_log,
        verify_log: config.verify_log,
        queue_bytes: scaled(full.queue_bytes).max(2 * full.group_bytes),
        meta_cache_bytes: scaled(full.meta_cache_bytes),
        ..full
    };
    let store = EmbeddedStore::open(disk, options).await.map_err(failed)?;
    if lacks_metadata(&store).await.map_err(failed)? {
        store.close().await;
        return Err(StartError::NoMetadata { path: config.data_dir.clone() });
    }
    end_sessions(&*store.meta()).await.map_err(failed)?;
    Ok(store)
}

/// Whether the log has shards although the metadata are empty. A node writes metadata before it creates its first
/// shard.
async fn lacks_metadata(store: &EmbeddedStore) -> Result<bool, StoreError> {
    Ok(!store.log().shards().is_empty() && store.meta().list("").await?.is_empty())
}
