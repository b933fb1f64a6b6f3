//! The access of a run to the rows of the tables that it follows.

use super::context::QueryContext;
use crate::error::{Class, Result, ServerError};
use crate::store::ShardId;
use bytes::Bytes;
use futures::future::BoxFuture;
use hstream_query::SnapshotPages;
use hstreamdb_proto::internal::TableRowsRequest;
use std::fmt;

/// Reads tables on whichever node owns them. The node supplies it at start-up.
pub trait TableOwners: Send + Sync + fmt::Debug {
    /// See [`QueryContext::table_snapshot`].
    fn snapshot(&self, request: TableRowsRequest) -> BoxFuture<'_, Result<SnapshotPages>>;
}

impl QueryContext {
    /// Streams the rows of a running or stopped table that follow a key, with their position in its change log. It
    /// checks no rights.
    ///
    /// # Errors
    /// The owner is unavailable, or has no rows with a position in that log yet.
    pub async fn table_snapshot(&self, table: &str, log: ShardId, after: Bytes) -> Result<SnapshotPages> {
        let starting = || ServerError::new(Class::ServerNotAvailable, "the node is starting");
        let request = TableRowsRequest { table: table.to_owned(), log, after };
        self.table_owners.get().ok_or_else(starting)?.snapshot(request).await
    }
}
