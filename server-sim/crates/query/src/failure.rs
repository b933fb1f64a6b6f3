//! Errors that end a query run.

use crate::engine::SqlError;
use crate::engine::cause::Cause;
use hstream_store::{ShardId, StoreError};

/// The reason why a run ended. No failure loses or duplicates a result.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// A newer run, on this node or another, has fenced this one.
    #[error("a later run of the query has begun")]
    Lost,
    /// The query was deleted.
    #[error("the journal of the query is gone")]
    NoJournal,
    /// The journal is corrupt, so the query cannot be recovered.
    #[error("the journal of the query is damaged: {0}")]
    Damaged(String),
    /// The result stream or the dead-letter stream was deleted.
    #[error("an output stream of the query was deleted (shard {0})")]
    NoResultStream(ShardId),
    /// A source stream was deleted.
    #[error("the source stream of the query was deleted (shard {0})")]
    NoSource(ShardId),
    /// The engine cannot continue.
    #[error("{0}")]
    Engine(#[from] SqlError),
    /// The store failed. A new run can resume the query.
    #[error("{0}")]
    Store(#[from] StoreError),
}

/// A fault of the engine or of its threads.
pub(crate) fn engine_failure(text: String) -> Failure {
    Failure::Engine(Cause::Internal.error(text))
}
