//! Errors that keep a node from joining a cluster.

use hstream_store::StoreError;

/// Why a node can be no member of this cluster.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BootstrapError {
    /// The store is another cluster's.
    #[error(
        "the store belongs to the cluster {theirs:?}, this node to {ours:?}: give --cluster-name {theirs}, or another \
         store"
    )]
    OtherCluster {
        /// Name of this node's cluster.
        ours: String,
        /// Name the store carries.
        theirs: String,
    },
    /// What is stored cannot be read.
    #[error("the record of the cluster in the metadata is damaged: {0}")]
    Corrupt(String),
    /// The store does not answer.
    #[error("the metadata cannot be used: {0}")]
    Store(StoreError),
}
