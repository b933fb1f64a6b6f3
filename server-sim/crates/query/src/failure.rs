//! Why a run of a query ends.

use hstream_store::{ShardId, StoreError};

/// See the module. None of it leaves a result out or writes one twice.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// A later run has begun, on this node or another one.
    #[error("a later run of the query has begun")]
    Lost,
    /// The query was deleted.
    #[error("the journal of the query is gone")]
    NoJournal,
    /// What has happened is not known any more.
    #[error("the journal of the query is damaged: {0}")]
    Damaged(String),
    /// Nothing takes its results, or the records that it puts aside.
    #[error("a stream that it writes into is gone (shard {0})")]
    NoResultStream(ShardId),
    /// A stream that it reads is gone.
    #[error("a stream that it reads is gone (shard {0})")]
    NoSource(ShardId),
    /// The engine cannot go on.
    #[error("{0}")]
    Engine(#[from] crate::engine::SqlError),
    /// The store failed. A new run goes on.
    #[error("{0}")]
    Store(#[from] StoreError),
}
