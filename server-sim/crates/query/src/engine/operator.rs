//! The interface of a continuous query.

use super::cause::Cause;
use super::context::Context;
use super::error::SqlError;
use super::index::IndexKey;
use super::row_set::{EncodedRows, RowSet};
use super::row_snapshot::RowSnapshot;
use super::statement::Query;
use super::step::{Rows, ShardProgress, Step};
use super::table_operator::TableOperator;
use super::watcher::{Holdup, Watcher};
use bytes::Bytes;
use hstreamdb_proto::sql_error::Fault;
use std::sync::Arc;
use std::time::Duration;

/// A running query.
///
/// An operator is deterministic: it has no access to storage or wall time, so the same rows and watermarks give the
/// same results.
pub trait Operator: Send {
    /// Restores a state entry from an earlier [`Step`] of this query, or of a statement that it replaced.
    ///
    /// Entries arrive in key order. Returns `false` if the entry is obsolete, in which case the caller deletes it.
    ///
    /// # Errors
    /// The entry cannot be decoded.
    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError>;

    /// Returns the start of the state keys of a view's rows, if [`Operator::replay_row`] can take them.
    fn replayed_prefix(&self) -> Option<Vec<u8>> {
        None
    }

    /// Like [`Operator::restore`], for changes in the order of the journal. `None` deletes the entry. Returns
    /// whether the key existed.
    ///
    /// # Errors
    /// The entry cannot be decoded.
    fn replay_row(&mut self, key: &[u8], state: Option<&[u8]>) -> Result<bool, SqlError> {
        self.table().map_or(Ok(false), |table| table.replay(key, state))
    }

    /// Processes rows and returns the results and state changes. A failing row is reported and does not affect other
    /// rows.
    ///
    /// `watermark_ms` is in milliseconds since the Unix epoch and never decreases, even across runs. The operator has
    /// received all rows appended before it, counting those in this call, apart from occasional late rows.
    ///
    /// # Errors
    /// The query cannot continue.
    fn step(&mut self, rows: &[Rows<'_>], watermark_ms: u64) -> Result<Step, SqlError>;

    /// Returns the watermark at which the operator needs a step even without rows, for example to close a window.
    fn due_ms(&self) -> Option<u64> {
        None
    }

    /// Returns the wall-clock time, in milliseconds since the Unix epoch, at which a condition on `NOW()`
    /// next changes for a row. The runtime then runs a step, and runs one before a view read. Such an operator reads
    /// the clock, and is not deterministic.
    fn clock_due_ms(&self) -> Option<u64> {
        None
    }

    /// Returns the minimum interval between steps. Larger steps produce fewer intermediate results.
    fn pace(&self) -> Duration {
        Duration::ZERO
    }

    /// Evaluates `SELECT … FROM view` on the current state. Each row is an encoded `google.protobuf.Struct`.
    ///
    /// # Errors
    /// The operator is not a view, or cannot answer this query.
    fn select(&self, _select: &Query) -> Result<Vec<Bytes>, SqlError> {
        Err(Cause::Plan.error("only a view can be read without EMIT CHANGES"))
    }

    /// Like [`Operator::select`], with a dialect and parameters, for results of any size.
    ///
    /// # Errors
    /// As [`Operator::select`]. The snapshot would take more than `max_bytes`.
    fn snapshot(
        &self,
        select: &Query,
        _context: &Context,
        max_bytes: usize,
    ) -> Result<Box<dyn RowSet>, SqlError> {
        EncodedRows::boxed(self.select(select)?, max_bytes)
    }

    /// Returns the current rows of a table. The operator must not be busy.
    fn rows(&self) -> Option<Arc<dyn RowSnapshot>> {
        None
    }

    /// Gives a restored table or view exactly these indexes, and builds a bounded part of them. Returns
    /// whether all are complete. Steps can run between the calls. Indexes are part of [`Operator::held_bytes`], but are
    /// not stored.
    fn build_indexes(&mut self, _keys: &[IndexKey]) -> bool {
        true
    }

    /// Tells the operator about its source shards. The runtime calls this before each step.
    fn observe_shards(&mut self, _shards: &[ShardProgress]) {}

    /// Tells the operator whether a commit of a table, or the table's initial rows, will be incomplete after
    /// the next step. The runtime calls this before each step.
    fn observe_commit(&mut self, _is_open: bool) {}

    /// Returns the largest number of rows for the next step. An operator lowers it if one row causes many results.
    ///
    /// The runtime then splits its input, also within a stored batch.
    fn max_step_rows(&self) -> usize {
        usize::MAX
    }

    /// Returns whether a step over a backlog should take more bytes than usual, because the operator writes each
    /// changed group once per step.
    fn prefers_large_steps(&self) -> bool {
        false
    }

    /// Returns whether the operator has work left from earlier rows, or from its restored state. The runtime then calls
    /// [`Operator::step`] without rows, and journals each outcome, until this is `false`.
    fn is_busy(&self) -> bool {
        false
    }

    /// Returns whether the operator needs the batches of all its shards in order of append time.
    ///
    /// A shard without unread records delays no other. All stored batches of the same millisecond belong to one step,
    /// unless that exceeds the size of a step. Among those, the sources that [`Operator::leading_sources`] names come
    /// first.
    fn needs_time_order(&self) -> bool {
        false
    }

    /// Returns the values of [`Rows::source`] that fill the lookup tables of joins.
    fn leading_sources(&self) -> Vec<usize> {
        Vec::new()
    }

    /// Returns whether the query has reached its `LIMIT` and will emit no more results.
    fn is_finished(&self) -> bool {
        false
    }

    /// Visits every state entry whose key [belongs](crate::part_of) to the given one of the [`PARTS`](crate::PARTS)
    /// parts.
    ///
    /// A large part is read in several calls, so the order must stay the same until the next step.
    fn part(&self, _part: u32, _each: &mut dyn FnMut(&[u8], &[u8])) {}

    /// Returns the further methods of an operator that maintains a table. A copy of a table has none.
    fn table(&mut self) -> Option<&mut dyn TableOperator> {
        None
    }

    /// Returns the watcher that sees the rows of each step, if there is one.
    fn watcher(&mut self) -> Option<&mut dyn Watcher> {
        None
    }

    /// Returns the reason why results wait although no records are unread.
    fn holdup(&mut self) -> Option<Holdup> {
        None
    }

    /// Returns the failures that affect the current rows of a view: each reason, its number of rows, and one
    /// message. Returns `None` if the operator does not track them.
    fn current_failures(&self) -> Option<Vec<(String, u64, Fault)>> {
        None
    }

    /// Returns the part of [`Operator::held_bytes`] for the copy of each source, up to the last copy.
    fn copy_bytes(&self) -> Vec<usize> {
        Vec::new()
    }

    /// Returns the partition key for the primary key in a change of a followed table.
    fn partition_key(&self, _primary_key: &[u8]) -> Option<String> {
        None
    }

    /// Returns the approximate memory used by the state, in bytes.
    fn held_bytes(&self) -> usize;
}
