//! What an engine for queries has to do: read a text, and turn rows into results.

use bytes::Bytes;
use hstream_store::{Lsn, ShardId};
use std::fmt;
use std::time::Duration;

/// A language for queries.
pub trait Engine: Send + Sync + fmt::Debug + 'static {
    /// Its name and version, such as `hstream-sql 0.6.0`, for `--version` and the log.
    fn version(&self) -> String;

    /// Reads one statement. Costs little, whatever the text is.
    ///
    /// # Errors
    /// What is wrong with it, and where.
    fn read(&self, text: &str) -> Result<Statement, SqlError>;

    /// Makes a query ready to run, without any state.
    ///
    /// # Errors
    /// What of it cannot be run.
    fn begin(&self, query: &Query) -> Result<Box<dyn Operator>, SqlError>;

    /// Says in words what a query does.
    ///
    /// # Errors
    /// As [`Engine::begin`].
    fn explain(&self, query: &Query) -> Result<String, SqlError>;
}

/// A query that is running. It has no store, and only the clock that it is told: the same rows and times give the same results.
pub trait Operator: Send {
    /// Takes back a state that an earlier [`Step`] has given, of this query or of an earlier statement of it. False if this one has no
    /// use for it: it is forgotten then. States come in the order of their keys.
    ///
    /// # Errors
    /// It cannot be read.
    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError>;

    /// Takes rows in, and says what comes of them. A row that fails is counted, and fails alone.
    ///
    /// `watermark_ms` is a time in milliseconds since 1970 that never goes back, also from run to run. All rows that were appended before
    /// have been given, those of this call included; only a few may come late.
    ///
    /// # Errors
    /// The query cannot go on.
    fn step(&mut self, rows: &[Rows<'_>], watermark_ms: u64) -> Result<Step, SqlError>;

    /// The time of the clock at which something follows without any rows, such as the end of a window: then there is a step without rows.
    fn due_ms(&self) -> Option<u64> {
        None
    }

    /// Least time between two steps: with more rows in one, fewer results follow one another.
    fn pace(&self) -> Duration {
        Duration::ZERO
    }

    /// What `SELECT … FROM view` gives at this moment, each an encoded `google.protobuf.Struct`.
    ///
    /// # Errors
    /// What of it cannot be answered.
    fn select(&self, _select: &Query) -> Result<Vec<Bytes>, SqlError> {
        Err(SqlError { class: "Codegen", at: None, text: "only a view can be read at once".to_owned() })
    }

    /// All states whose key [belongs](crate::part_of) to one of [`PARTS`](crate::PARTS) parts.
    fn part(&self, _part: u32, _each: &mut dyn FnMut(&[u8], &[u8])) {}

    /// Bytes of its states in memory, about.
    fn held_bytes(&self) -> usize;
}

/// The records of one stored batch.
#[derive(Debug, Clone, Copy)]
pub struct Rows<'a> {
    /// Place of the stream in [`Query::sources`].
    pub source: usize,
    /// The shard they come from.
    pub shard: ShardId,
    /// Their batch.
    pub lsn: Lsn,
    /// When it was appended, in milliseconds since 1970.
    pub time_ms: u64,
    /// Index of the first one in its batch.
    pub first: u32,
    /// Each an encoded `HStreamRecord`.
    pub records: &'a [Bytes],
}

/// What came of some rows.
#[derive(Debug, Default)]
pub struct Step {
    /// Records for the result stream, in their order.
    pub results: Vec<Output>,
    /// States that have changed, by key; `None` for those that are gone.
    pub changes: Vec<(Bytes, Option<Bytes>)>,
    /// Each row that gave no result although it might have, or one with NULL for what failed.
    pub dropped: Vec<RowError>,
}

/// One result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Output {
    /// Partition key.
    pub key: String,
    /// An encoded `HStreamRecord` with that key.
    pub record: Bytes,
}

/// A row in which something went wrong.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowError {
    /// Few words that stay the same, such as `no JSON object`.
    pub reason: &'static str,
    /// The row: shard, batch and index. Nothing for what belongs to no single one.
    pub place: Option<(ShardId, Lsn, u32)>,
    /// What was wrong with it.
    pub why: String,
}

/// A `SELECT` over streams.
#[derive(Debug, Clone, PartialEq)]
pub struct Query {
    /// The text from `SELECT` to the end of the statement, as it was written.
    pub text: String,
    /// The streams it reads, in the order in which they are named. None comes twice.
    pub sources: Vec<String>,
    /// Whether it groups, which views have to.
    pub is_grouped: bool,
    /// Whether it fills a view: it gives no results then, and its groups stay for [`Operator::select`].
    pub is_view: bool,
}

/// One statement.
#[derive(Debug, Clone, PartialEq)]
pub enum Statement {
    /// `CREATE STREAM name WITH (…)`.
    CreateStream {
        /// Its name.
        name: String,
        /// What `WITH` says.
        options: Options,
    },
    /// `CREATE [OR REPLACE] STREAM name AS SELECT … WITH (…)`.
    CreateStreamAs {
        /// Name of the result stream.
        name: String,
        /// What fills it.
        query: Query,
        /// What `WITH` says.
        options: Options,
        /// Whether a query of this name goes on with the new text.
        or_replace: bool,
    },
    /// `CREATE [OR REPLACE] VIEW name AS SELECT … GROUP BY …`.
    CreateView {
        /// Name of the view.
        name: String,
        /// What fills it.
        query: Query,
        /// What `WITH` says.
        options: Options,
        /// Whether a view of this name goes on with the new text.
        or_replace: bool,
    },
    /// `CREATE SOURCE CONNECTOR name FROM target WITH (…)` or `CREATE SINK CONNECTOR name TO target WITH (…)`.
    CreateConnector {
        /// Its name.
        name: String,
        /// Whether it reads from elsewhere, and not into it.
        is_source: bool,
        /// The kind of system at the other end.
        target: String,
        /// Whether one that exists is left as it is.
        if_not_exists: bool,
        /// Its configuration as a JSON object.
        config: String,
    },
    /// `INSERT INTO stream (…) VALUES (…)`.
    Insert {
        /// The stream.
        stream: String,
        /// The record, encoded.
        record: Output,
    },
    /// `INSERT INTO stream SELECT …`, which goes on for ever.
    InsertSelect {
        /// The stream.
        stream: String,
        /// What is written into it.
        query: Query,
        /// What `WITH` says.
        options: Options,
    },
    /// `SELECT … EMIT CHANGES`, or `SELECT …` from a view.
    Select {
        /// The query.
        query: Query,
        /// Whether changes are wanted as they come.
        emits: bool,
        /// What `WITH` says.
        options: Options,
    },
    /// `SHOW STREAMS` and the like.
    Show(Kind),
    /// `DROP VIEW name [IF EXISTS]` and the like.
    Drop {
        /// What it is.
        kind: Kind,
        /// Its name.
        name: String,
        /// Whether a missing one is fine.
        if_exists: bool,
    },
    /// `TERMINATE QUERY name`.
    Terminate(String),
    /// `PAUSE QUERY name` or `PAUSE CONNECTOR name`.
    Pause(Kind, String),
    /// `RESUME QUERY name` or `RESUME CONNECTOR name`.
    Resume(Kind, String),
    /// `EXPLAIN` of a query.
    Explain(Query),
}

/// What statements are about.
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

/// What `WITH` says of a stream or a query; nothing for what it does not say.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Options {
    /// `REPLICATE`: copies of the stream.
    pub replicate: Option<u32>,
    /// `DURATION`: how long it keeps records.
    pub duration: Option<Duration>,
    /// `SHARDS` of the stream.
    pub shards: Option<u32>,
    /// `START = EARLIEST`: from the first record on that the sources still have.
    pub from_earliest: bool,
    /// `DEAD_LETTER_STREAM`: where records go with which something went wrong.
    pub dead_letters: Option<String>,
}

/// What is wrong with a text. Shown as `Parse exception at <line 1, column 8>: …`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{class} exception{}: {text}", self.place())]
pub struct SqlError {
    /// `Parse`, `Bind` or `Codegen`, as published servers say.
    pub class: &'static str,
    /// Line and column, from 1.
    pub at: Option<(usize, usize)>,
    /// What was found, what was expected, and the nearest known name.
    pub text: String,
}

impl SqlError {
    fn place(&self) -> String {
        self.at.map_or_else(String::new, |(line, column)| format!(" at <line {line}, column {column}>"))
    }
}

#[doc(hidden)]
#[deprecated(note = "renamed to `Operator`")]
pub use self::Operator as Work;

#[doc(hidden)]
#[deprecated(note = "renamed to `RowError`")]
pub type Dropped = RowError;
