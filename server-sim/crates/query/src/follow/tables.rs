//! The tables whose logs a query follows, as the server describes them.

use crate::engine::row_snapshot::KeyedRow;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use hstream_store::{Lsn, ShardId};
use std::fmt;
use std::sync::Arc;

/// The rows of a table after one commit.
pub struct SnapshotPages {
    /// The first batch of the log that the rows do not reflect.
    pub next: Lsn,
    /// The rows in key order. The stream ends only after the last row.
    pub pages: BoxStream<'static, Result<Vec<KeyedRow>, String>>,
}

/// Opens a snapshot with the rows after a key. The empty key precedes all rows. An error is a clause for the query's
/// status.
pub type OpenSnapshot = Arc<dyn Fn(Bytes) -> BoxFuture<'static, Result<SnapshotPages, String>> + Send + Sync>;

/// One use of a table in a query, or in its copy of a view. See [`Source::TableLog`](crate::engine::Source::TableLog).
#[derive(Clone)]
pub struct FollowedTable {
    /// The name of the table, for messages.
    pub name: String,
    /// The shard of its log.
    pub shard: ShardId,
    /// The first batch of the log that this use processes.
    pub start: Lsn,
    /// The value of [`Rows::source`](crate::engine::Rows::source) for the rows that the table had before that batch.
    pub initial: usize,
    /// Reads the table from its owner.
    pub open: OpenSnapshot,
    /// Returns whether the table applies no changes until a user acts. The other tables of its source then go on
    /// without it.
    pub is_stopped: Arc<dyn Fn() -> bool + Send + Sync>,
}

impl fmt::Debug for FollowedTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FollowedTable").field("name", &self.name).finish_non_exhaustive()
    }
}

impl fmt::Debug for SnapshotPages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotPages").field("next", &self.next).finish_non_exhaustive()
    }
}
