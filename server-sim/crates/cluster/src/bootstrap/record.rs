//! The cluster record in the metadata store.

use super::error::BootstrapError;
use bytes::Bytes;
use hstream_store::{Expect, MetaStore, StoreError, now_ms};
use serde::{Deserialize, Serialize};

/// Key of the cluster record. A store without it belongs to no initialised cluster.
pub const KEY: &str = "cluster";

/// The cluster record, written once at initialisation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    /// Cluster name. It keeps nodes of other clusters from using this store.
    pub(super) name: String,
    /// Initialisation time, in milliseconds since the Unix epoch.
    pub(super) founded_ms: u64,
}

impl Record {
    /// Decodes the stored record.
    ///
    /// # Errors
    /// [`BootstrapError::Corrupt`], or [`BootstrapError::OtherCluster`] if the cluster name differs.
    pub(super) fn decode(bytes: &[u8], name: &str) -> Result<Record, BootstrapError> {
        let record: Record =
            serde_json::from_slice(bytes).map_err(|error| BootstrapError::Corrupt(error.to_string()))?;
        if record.name == name {
            return Ok(record);
        }
        Err(BootstrapError::OtherCluster { ours: name.to_owned(), theirs: record.name })
    }
}

/// Reads the record, or returns `None` if the cluster is not initialised.
///
/// # Errors
/// The errors of [`Record::decode`], and [`BootstrapError::Store`].
pub(super) async fn read(meta: &dyn MetaStore, name: &str) -> Result<Option<Record>, BootstrapError> {
    let stored = meta.get(KEY).await.map_err(BootstrapError::Store)?;
    stored.map(|stored| Record::decode(&stored.value, name)).transpose()
}

/// Initialises the cluster, unless it is already initialised.
///
/// # Errors
/// The errors of [`read`]. After [`BootstrapError::Store`] the record may have been written.
pub(super) async fn found(meta: &dyn MetaStore, name: &str) -> Result<Record, BootstrapError> {
    loop {
        if let Some(record) = read(meta, name).await? {
            return Ok(record);
        }
        let record = Record { name: name.to_owned(), founded_ms: now_ms() };
        let bytes =
            serde_json::to_vec(&record).map_err(|error| BootstrapError::Corrupt(error.to_string()))?;
        match meta.put(KEY, Bytes::from(bytes), Expect::Absent).await {
            Ok(_) => return Ok(record),
            // Another node wrote the record first.
            Err(StoreError::Conflict { .. }) => {}
            Err(error) => return Err(BootstrapError::Store(error)),
        }
    }
}
