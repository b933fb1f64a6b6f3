//! The parts of parsed statements.

use std::time::Duration;

/// A `SELECT` over streams.
#[derive(Debug, Clone, PartialEq)]
pub struct Query {
    /// The original text, from `SELECT` to the end of the statement.
    pub text: String,
    /// The source streams in order of appearance, without duplicates.
    pub sources: Vec<String>,
    /// Whether the query groups its rows. Views require this.
    pub is_grouped: bool,
    /// Whether the query maintains a view. It then emits no results and keeps its groups for
    /// [`Operator::select`](super::Operator::select).
    pub is_view: bool,
}

/// The kind of resource that a statement refers to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A stream.
    Stream,
    /// A query.
    Query,
    /// A view.
    View,
    /// A connector.
    Connector,
}

/// The `WITH` options of a stream or a query. Omitted options are `None` or `false`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Options {
    /// `REPLICATE`: the stream's replication factor.
    pub replicate: Option<u32>,
    /// `DURATION`: the stream's retention period. Zero is unlimited.
    pub duration: Option<Duration>,
    /// `SHARDS`: the stream's shard count.
    pub shards: Option<u32>,
    /// `START = EARLIEST`: start at the oldest retained record of each source.
    pub from_earliest: bool,
    /// `DEAD_LETTER_STREAM`: the stream that receives failed records.
    pub dead_letters: Option<String>,
}
