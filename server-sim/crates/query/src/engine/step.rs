//! The input and the outcome of one step of a query.

use super::tagged_name::tagged;
use bytes::Bytes;
use hstream_store::{Lsn, ShardId};
use hstreamdb_proto::sql_error::Fault;

/// The progress of a query in one source shard, counting the rows of the next step as read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShardProgress {
    /// The source shard.
    pub shard: ShardId,
    /// Whether the shard has records that the query has not read yet. Such a shard is not idle.
    pub has_backlog: bool,
}

/// The records of one stored batch.
#[derive(Debug, Clone, Copy)]
pub struct Rows<'a> {
    /// Index of the stream in [`Query::sources`](super::Query::sources).
    pub source: usize,
    /// The source shard.
    pub shard: ShardId,
    /// LSN of the batch.
    pub lsn: Lsn,
    /// Append time of the batch, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// Index of the first record within the batch.
    pub first: u32,
    /// The records, each an encoded `HStreamRecord`.
    pub records: &'a [Bytes],
}

/// The outcome of one [`Operator::step`](super::Operator::step).
#[derive(Debug, Default)]
pub struct Step {
    /// Records for the result stream, in order.
    pub results: Vec<Output>,
    /// Changed state entries by key. `None` deletes the entry.
    pub changes: Vec<(Bytes, Option<Bytes>)>,
    /// Rows that were dropped because of an error, or whose result has NULL in place of a failed expression.
    pub dropped: Vec<RowError>,
}

/// One result record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Output {
    /// Partition key.
    pub key: String,
    /// An encoded `HStreamRecord` with that key.
    pub record: Bytes,
}

/// An error in processing one row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowError {
    /// A short, stable category, such as `no JSON object`.
    pub reason: &'static str,
    /// Shard, LSN and batch index of the row. `None` if the error does not belong to a single row.
    pub place: Option<(ShardId, Lsn, u32)>,
    /// The detailed error message.
    pub why: String,
}

impl RowError {
    /// Creates an error that keeps the kind of its fault.
    pub fn of(reason: &'static str, place: Option<(ShardId, Lsn, u32)>, why: Fault) -> RowError {
        RowError { reason: tagged(reason, why.state), place, why: why.into() }
    }

    /// Returns the reason of its dead letter.
    pub(crate) fn describe(&self) -> String {
        format!("{}: {}", self.reason, self.why)
    }
}
