//! The interface of a query engine, which parses statements and turns rows into results.

use bytes::Bytes;
use hstream_store::{Lsn, ShardId};
use prost::Message as _;
use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

/// A query language implementation.
pub trait Engine: Send + Sync + fmt::Debug + 'static {
    /// Returns the engine's name and version for `--version` and logging.
    fn version(&self) -> String;

    /// Parses one statement. This must be cheap for any input.
    ///
    /// # Errors
    /// The statement is invalid. The error includes the position.
    fn read(&self, text: &str) -> Result<Statement, SqlError>;

    /// Plans a query and returns an operator with empty state.
    ///
    /// # Errors
    /// The query uses a feature that the engine cannot run.
    fn begin(&self, query: &Query) -> Result<Box<dyn Operator>, SqlError>;

    /// Describes the query plan in plain text.
    ///
    /// # Errors
    /// As [`Engine::begin`].
    fn explain(&self, query: &Query) -> Result<String, SqlError>;

    /// Returns the latest dialect that the engine knows.
    fn dialect(&self) -> Dialect {
        Dialect::FIRST
    }

    /// Like [`Engine::read`], with a dialect and parameters. It also knows the statements of later dialects.
    ///
    /// # Errors
    /// The statement is invalid. The class is [`SqlError::DIALECT`] if it needs a later dialect.
    fn parse(&self, text: &str, _context: &Context) -> Result<Command, SqlError> {
        self.read(text).map(Command::Statement)
    }

    /// Like [`Engine::begin`], for a query that [`Engine::parse`] returned with the same context.
    ///
    /// # Errors
    /// As [`Engine::begin`].
    fn plan(&self, query: &Query, _context: &Context) -> Result<Box<dyn Operator>, SqlError> {
        self.begin(query)
    }

    /// Like [`Engine::explain`], for a query that [`Engine::parse`] returned with the same context.
    ///
    /// # Errors
    /// As [`Engine::begin`].
    fn describe_plan(&self, query: &Query, _context: &Context) -> Result<String, SqlError> {
        self.explain(query)
    }

    /// Returns the name and the expression of each result column. `*` stands for the fields of the source record.
    ///
    /// # Errors
    /// As [`Engine::begin`].
    fn columns(&self, _query: &Query, _context: &Context) -> Result<Vec<(String, String)>, SqlError> {
        Ok(Vec::new())
    }

    /// Returns whether `new` continues with the groups of `old` when it replaces that query.
    fn keeps_groups(&self, _old: (&Query, &Context), _new: (&Query, &Context)) -> bool {
        true
    }

    /// Returns whether the query has several operators, whose state keys have a [prefix](crate::state_prefix).
    fn is_pipeline(&self, query: &Query, context: &Context) -> bool {
        query.sources.len() > 1 || context.sources.iter().any(|source| matches!(source, Source::View { .. }))
    }

    /// Evaluates a `SELECT` that has no source.
    ///
    /// # Errors
    /// An expression fails.
    fn evaluate(&self, _select: &Query, _context: &Context) -> Result<Box<dyn RowSet>, SqlError> {
        Err(SqlError { class: "Codegen", at: None, text: "a SELECT needs a FROM clause".to_owned() })
    }

    /// Plans a `SELECT` that reads the current contents of its sources, and then ends.
    ///
    /// The query fails once it needs more than `max_bytes` of memory.
    ///
    /// # Errors
    /// As [`Engine::begin`].
    fn plan_finite(
        &self,
        _select: &Query,
        _context: &Context,
        _max_bytes: usize,
    ) -> Result<Box<dyn FiniteQuery>, SqlError> {
        let text = "this engine cannot read stored records: end the statement with EMIT CHANGES".to_owned();
        Err(SqlError { class: "Codegen", at: None, text })
    }

    /// Returns whether [`Operator::snapshot`] of the only source can answer this `SELECT`, given that the source is a view.
    /// Otherwise it needs [`Engine::plan_finite`].
    fn is_view_read(&self, select: &Query, _context: &Context) -> bool {
        select.sources.len() == 1
    }

    /// Lists the functions, for `SHOW FUNCTIONS`.
    fn functions(&self) -> Vec<FunctionInfo> {
        Vec::new()
    }
}

/// A version of the query language and of its stored state. A query keeps the dialect in which it was created.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Dialect(pub u32);

impl Dialect {
    /// The dialect of release `bcdba41e`. Its queries store only state that this release can read.
    pub const FIRST: Dialect = Dialect(1);
    /// Adds standard SQL, and state format 2.
    pub const STANDARD: Dialect = Dialect(2);
}

/// The settings that give a statement its meaning.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Context {
    /// The dialect of the statement.
    pub dialect: Dialect,
    /// The parameter values as JSON: an array for `$1` and `?`, or an object for `$name` and `:name`. Values may have type
    /// labels such as `$timestamp`. Empty if there are none.
    pub parameters: String,
    /// The meaning of each name in [`Query::sources`]. If this is empty, each is a stream with the same index. Parsing ignores it.
    pub sources: Vec<Source>,
    /// Counts the replacements that discarded the query's state. It is part of the [state keys](crate::state_prefix).
    pub generation: u16,
}

/// A stream or a view that a query reads.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum Source {
    /// A stream.
    Stream {
        /// The value of [`Rows::source`] for its records. A query and its views use the same value for the same stream.
        index: usize,
        /// For each shard, the LSN and the batch index of the first record to process. The operator skips earlier records.
        start: Vec<(ShardId, Lsn, u32)>,
    },
    /// A view that a continuous query maintains its own copy of.
    ///
    /// The copy begins with the view's state entries. Their keys get the [prefix](crate::state_prefix) whose slot is the index
    /// of this source.
    View {
        /// The query of the view.
        query: Query,
        /// Its context. The streams start at the positions that belong to the copied state.
        context: Context,
    },
    /// The rows of a view, which a [`FiniteQuery`] receives as records.
    ViewRows {
        /// The value of [`Rows::source`] for these records.
        index: usize,
        /// The columns of the view.
        columns: Vec<String>,
    },
}

impl Context {
    /// Creates a context without parameters.
    pub fn new(dialect: Dialect) -> Context {
        Context { dialect, parameters: String::new(), sources: Vec::new(), generation: 0 }
    }

    /// Sets [`Context::parameters`].
    #[must_use]
    pub fn with_parameters(self, parameters: impl Into<String>) -> Context {
        Context { parameters: parameters.into(), ..self }
    }
}

/// A parsed statement of any dialect.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum Command {
    /// A kind of statement that every dialect has. A `SELECT` without `FROM` has no sources.
    Statement(Statement),
    /// `CREATE STREAM IF NOT EXISTS …` or `CREATE VIEW IF NOT EXISTS …`.
    IfNotExists(Statement),
    /// `INSERT INTO stream (…) VALUES (…), (…)` with more than one row.
    InsertRows {
        /// The target stream.
        stream: String,
        /// The records, in order.
        records: Vec<Output>,
    },
    /// `DESCRIBE [STREAM | VIEW | QUERY | CONNECTOR] name`.
    Describe(Option<Kind>, String),
    /// `SHOW FUNCTIONS`.
    ShowFunctions,
}

/// The documentation of a function.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FunctionInfo {
    /// The name in upper case. Each alias has an entry of its own.
    pub name: String,
    /// The section of the reference, such as `Strings` or `Aggregates`.
    pub category: String,
    /// The call with its arguments, such as `ROUND(x [, digits])`.
    pub signature: String,
    /// One sentence.
    pub description: String,
}

/// The finite result of a `SELECT`. It is a compact snapshot, and encodes rows only when they are taken.
pub trait RowSet: Send + fmt::Debug {
    /// Returns the column names in order.
    fn columns(&self) -> &[String];

    /// Takes the next rows, up to about `max_bytes` and at least one. Each is an encoded `google.protobuf.Struct`. The vector is
    /// empty at the end.
    fn next_page(&mut self, max_bytes: usize) -> Vec<Bytes>;

    /// Returns the rows for which an expression of this `SELECT` failed, as the reason, their number and the last message.
    fn failures(&self) -> Vec<(&'static str, u64, String)>;

    /// Returns the memory that the snapshot uses, in bytes.
    fn held_bytes(&self) -> usize;
}

/// A `SELECT` over the current contents of streams and views. The caller pushes records and takes rows.
pub trait FiniteQuery: Send {
    /// Returns the column names in order. With `*`, the list grows as rows with new fields are returned.
    fn columns(&self) -> &[String];

    /// Returns the records of a source that can affect the result. The caller may skip all others.
    fn range(&self, source: usize) -> ScanRange;

    /// Returns the sources that the caller should read together, in order of append time, if the query needs that to bound its
    /// memory. The caller first reads all other sources, one after the other: views, then streams in ascending order of size.
    fn ordered_sources(&self) -> Vec<usize>;

    /// Processes records. Call it only after [`FiniteQuery::next_page`] has returned no rows.
    ///
    /// All records of the ordered sources that were appended before `watermark_ms` have been pushed, counting these.
    ///
    /// # Errors
    /// The query cannot continue, for example at its memory limit.
    fn push(&mut self, rows: &[Rows<'_>], watermark_ms: u64) -> Result<(), SqlError>;

    /// Notes that all records of a source have been pushed.
    fn end_source(&mut self, source: usize);

    /// Takes the next rows, up to about `max_bytes`. Each is an encoded `google.protobuf.Struct`.
    ///
    /// A call does a bounded amount of work, so the page may be empty. `None` means that the query needs more input, or is finished.
    ///
    /// # Errors
    /// As [`FiniteQuery::push`].
    fn next_page(&mut self, max_bytes: usize) -> Result<Option<Vec<Bytes>>, SqlError>;

    /// Returns whether all rows have been taken. With `LIMIT`, this can happen before the sources end.
    fn is_finished(&self) -> bool;

    /// Returns the rows that were dropped or had a failed expression, as the reason, their number and the last message.
    fn failures(&self) -> Vec<(&'static str, u64, String)>;

    /// Returns the memory in use, in bytes.
    fn held_bytes(&self) -> usize;
}

/// The part of a stream that a [`FiniteQuery`] needs. The default is the whole stream.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScanRange {
    /// The earliest append time, in milliseconds since the Unix epoch.
    pub from_ms: Option<u64>,
    /// The latest append time, inclusive.
    pub to_ms: Option<u64>,
    /// The partition keys, if only some can match.
    pub keys: Option<Vec<String>>,
}

/// The snapshot of an operator that implements only [`Operator::select`].
#[derive(Debug)]
struct EncodedRows {
    columns: Vec<String>,
    rows: std::vec::IntoIter<Bytes>,
    bytes: usize,
}

impl EncodedRows {
    fn boxed(rows: Vec<Bytes>, max_bytes: usize) -> Result<Box<dyn RowSet>, SqlError> {
        let bytes = rows.iter().map(Bytes::len).sum();
        if bytes > max_bytes {
            let text =
                format!("the result has {bytes} bytes, and the limit is {max_bytes}; select fewer rows");
            return Err(SqlError { class: "Codegen", at: None, text });
        }
        let decoded = rows.iter().filter_map(|row| prost_types::Struct::decode(row.clone()).ok());
        let columns: BTreeSet<String> = decoded.flat_map(|row| row.fields.into_keys()).collect();
        Ok(Box::new(EncodedRows { columns: columns.into_iter().collect(), rows: rows.into_iter(), bytes }))
    }
}

impl RowSet for EncodedRows {
    fn columns(&self) -> &[String] {
        &self.columns
    }

    fn next_page(&mut self, max_bytes: usize) -> Vec<Bytes> {
        let (mut page, mut bytes) = (Vec::new(), 0);
        while (page.is_empty() || bytes < max_bytes)
            && let Some(row) = self.rows.next()
        {
            bytes += row.len();
            page.push(row);
        }
        page
    }

    fn failures(&self) -> Vec<(&'static str, u64, String)> {
        Vec::new()
    }

    fn held_bytes(&self) -> usize {
        self.bytes
    }
}

/// A running query.
///
/// An operator is deterministic: it has no access to storage or wall time, so the same rows and watermarks give the same results.
pub trait Operator: Send {
    /// Restores a state entry from an earlier [`Step`] of this query, or of a statement that it replaced.
    ///
    /// Entries arrive in key order. Returns `false` if the entry is obsolete, in which case the caller deletes it.
    ///
    /// # Errors
    /// The entry cannot be decoded.
    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError>;

    /// Processes rows and returns the results and state changes. A failing row is reported and does not affect other rows.
    ///
    /// `watermark_ms` is in milliseconds since the Unix epoch and never decreases, even across runs. The operator has received
    /// all rows appended before it, counting those in this call, apart from occasional late rows.
    ///
    /// # Errors
    /// The query cannot continue.
    fn step(&mut self, rows: &[Rows<'_>], watermark_ms: u64) -> Result<Step, SqlError>;

    /// Returns the watermark at which the operator needs a step even without rows, for example to close a window.
    fn due_ms(&self) -> Option<u64> {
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
        Err(SqlError {
            class: "Codegen",
            at: None,
            text: "only a view can be read without EMIT CHANGES".to_owned(),
        })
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

    /// Tells the operator about its source shards. The runtime calls this before each step.
    fn observe_shards(&mut self, _shards: &[ShardProgress]) {}

    /// Returns the largest number of rows for the next step. An operator lowers it if one row causes many results.
    ///
    /// The runtime then splits its input, also within a stored batch.
    fn max_step_rows(&self) -> usize {
        usize::MAX
    }

    /// Returns whether the operator has work left from earlier rows, or from its restored state. The runtime then calls
    /// [`Operator::step`] without rows, and journals each outcome, until this is `false`.
    fn is_busy(&self) -> bool {
        false
    }

    /// Returns whether the operator needs the batches of all its shards in order of append time.
    ///
    /// A shard without unread records delays no other. All stored batches of the same millisecond belong to one step, unless
    /// that exceeds the size of a step. Among those, the sources that [`Operator::leading_sources`] names come first.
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

    /// Visits every state entry whose key [belongs](crate::part_of) to the given one of the [`PARTS`](crate::PARTS) parts.
    fn part(&self, _part: u32, _each: &mut dyn FnMut(&[u8], &[u8])) {}

    /// Returns the approximate memory used by the state, in bytes.
    fn held_bytes(&self) -> usize;
}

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
    /// Index of the stream in [`Query::sources`].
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

/// The outcome of one [`Operator::step`].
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

/// A `SELECT` over streams.
#[derive(Debug, Clone, PartialEq)]
pub struct Query {
    /// The original text, from `SELECT` to the end of the statement.
    pub text: String,
    /// The source streams in order of appearance, without duplicates.
    pub sources: Vec<String>,
    /// Whether the query groups its rows. Views require this.
    pub is_grouped: bool,
    /// Whether the query maintains a view. It then emits no results and keeps its groups for [`Operator::select`].
    pub is_view: bool,
}

/// A parsed statement.
#[derive(Debug, Clone, PartialEq)]
pub enum Statement {
    /// `CREATE STREAM name WITH (…)`.
    CreateStream {
        /// Name of the stream.
        name: String,
        /// The `WITH` options.
        options: Options,
    },
    /// `CREATE [OR REPLACE] STREAM name AS SELECT … WITH (…)`.
    CreateStreamAs {
        /// Name of the result stream.
        name: String,
        /// The query that writes to the stream.
        query: Query,
        /// The `WITH` options.
        options: Options,
        /// Whether to replace the statement of an existing query with this name.
        or_replace: bool,
    },
    /// `CREATE [OR REPLACE] VIEW name AS SELECT … GROUP BY …`.
    CreateView {
        /// Name of the view.
        name: String,
        /// The query that maintains the view.
        query: Query,
        /// The `WITH` options.
        options: Options,
        /// Whether to replace the statement of an existing view with this name.
        or_replace: bool,
    },
    /// `CREATE SOURCE CONNECTOR name FROM target WITH (…)` or `CREATE SINK CONNECTOR name TO target WITH (…)`.
    CreateConnector {
        /// Name of the connector.
        name: String,
        /// `true` for a source connector, `false` for a sink.
        is_source: bool,
        /// The type of the external system.
        target: String,
        /// Whether to leave an existing connector unchanged instead of failing.
        if_not_exists: bool,
        /// The connector's configuration as a JSON object.
        config: String,
    },
    /// `INSERT INTO stream (…) VALUES (…)`.
    Insert {
        /// The target stream.
        stream: String,
        /// The record, encoded.
        record: Output,
    },
    /// `INSERT INTO stream SELECT …`, a continuous query.
    InsertSelect {
        /// The target stream.
        stream: String,
        /// The query that writes to the stream.
        query: Query,
        /// The `WITH` options.
        options: Options,
    },
    /// `SELECT … EMIT CHANGES`, or `SELECT …` from a view.
    Select {
        /// The query.
        query: Query,
        /// Whether this is a push query, which emits results continuously.
        emits: bool,
        /// The `WITH` options.
        options: Options,
    },
    /// `SHOW STREAMS` and the like.
    Show(Kind),
    /// `DROP VIEW name [IF EXISTS]` and the like.
    Drop {
        /// The kind of resource.
        kind: Kind,
        /// Name of the resource.
        name: String,
        /// Whether to succeed if the resource does not exist.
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
    /// `DURATION`: the stream's retention period.
    pub duration: Option<Duration>,
    /// `SHARDS`: the stream's shard count.
    pub shards: Option<u32>,
    /// `START = EARLIEST`: start at the oldest retained record of each source.
    pub from_earliest: bool,
    /// `DEAD_LETTER_STREAM`: the stream that receives failed records.
    pub dead_letters: Option<String>,
}

/// An error in a statement, displayed as `Parse exception at <line 1, column 8>: …`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{class} exception{}: {text}", self.place())]
pub struct SqlError {
    /// `Parse`, `Bind` or `Codegen`, as in upstream servers.
    pub class: &'static str,
    /// Line and column, starting at 1.
    pub at: Option<(usize, usize)>,
    /// The message. It may include the expected tokens and the closest known name.
    pub text: String,
}

impl SqlError {
    /// The class of an error for a statement that is valid only in a later dialect. The text names the construct.
    pub const DIALECT: &'static str = "Dialect";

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
