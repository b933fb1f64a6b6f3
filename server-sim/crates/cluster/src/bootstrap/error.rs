//! Errors that keep a node from joining a cluster.

use hstream_store::StoreError;

/// An error that keeps a node from joining the cluster.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BootstrapError {
    /// The store belongs to another cluster.
    #[error(
        "the store belongs to the cluster {theirs:?}, this node to {ours:?}: give --cluster-name {theirs}, or another \
         store"
    )]
    OtherCluster {
        /// Name of this node's cluster.
        ours: String,
        /// Cluster name recorded in the store.
        theirs: String,
    },
    /// The stored cluster record cannot be decoded.
    #[error("the cluster record in the metadata is damaged: {0}")]
    Corrupt(String),
    /// The store failed.
    #[error("the metadata store failed: {0}")]
    Store(StoreError),
}
