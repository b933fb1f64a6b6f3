//! The interface between `COPY … FROM` and the stream or table that it fills.

use crate::node_state::access::Access;
use futures::future::BoxFuture;
use hstream_pgwire::{Error, Result};
use hstreamdb_proto::sql_error::{SqlState, Violation};
use hstreamdb_proto::sql_value::Value;
use hstreamdb_proto::sql_value::declared::DeclaredColumn;

/// The size of a part, unless the input is short enough to be stored whole.
pub(super) const PART_BYTES: usize = 4 << 20;

/// Buffers rows, and stores them in parts.
pub(super) trait Target: Send {
    /// Buffers a row, whose values already have the types of their columns.
    fn push(&mut self, row: &[Value<'_>]) -> Result<()>;

    /// The approximate size that the buffered rows have when they are stored.
    fn bytes(&self) -> usize;

    /// Does the work for the buffered rows that can overlap with storing earlier ones. [`Target::take`] must follow.
    fn prepare<'a>(&'a mut self, _node: &'a Access) -> BoxFuture<'a, ()> {
        Box::pin(async move {})
    }

    /// Takes the buffered rows. The future stores them, and returns the warnings. `is_whole` says that they are all
    /// rows.
    fn take(&mut self, node: Access, is_whole: bool) -> BoxFuture<'static, Result<Vec<String>, FailedPart>>;
}

/// A part that was not stored completely. If [`Error::has_written`] is set, more rows may have been stored than these.
pub(super) struct FailedPart {
    pub error: Error,
    /// The number of stored rows at its start.
    pub leading: u64,
    /// The number of later rows that other shards have stored.
    pub scattered: u64,
}

/// Returns NULL, unless the column refuses it.
pub(super) fn null_for(relation: &str, column: &DeclaredColumn) -> Result<Value<'static>> {
    column.fit(Value::Null).map_err(|why| {
        Error::new(SqlState::NotNullViolation.code(), why)
            .with_violation(Violation::not_null(relation, &column.name))
    })
}
