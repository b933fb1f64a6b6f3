//! Parsed statements.

use super::index::{CreateIndex, DropIndex};
use super::step::Output;
use super::table::SourceTables;
use super::table_statement::TableStatement;
use hstream_records::internal::{ColumnChange, Schema};
use hstreamdb_proto::management::AlterStreamRequest;
use std::sync::Arc;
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
    /// `ALTER STREAM name SET (…)`. `None` leaves a limit unchanged, and 0 removes it.
    AlterStream {
        /// Name of the stream.
        name: String,
        /// `DURATION`, in seconds.
        duration_secs: Option<u32>,
        /// `RETENTION_BYTES`.
        retention_bytes: Option<u64>,
    },
    /// `CREATE STREAM [IF NOT EXISTS] name WITH (RETENTION_BYTES = …)`.
    CreateLimitedStream {
        /// Name of the stream.
        name: String,
        /// The other `WITH` options.
        options: Options,
        /// The size limit; 0 is unlimited.
        retention_bytes: u64,
        /// Whether to leave an existing stream unchanged instead of failing.
        if_not_exists: bool,
    },
    /// Internal. `ALTER TABLE`, which replaces the definition of a table and keeps its rows.
    #[doc(hidden)]
    AlterTable {
        /// Name of the table.
        name: String,
        /// The new `CREATE TABLE` statement.
        statement: String,
        /// The statement that the new one is derived from.
        previous: String,
        /// The dropped columns.
        dropped: Vec<String>,
        /// The widened columns, and for each whether its stored values are converted.
        widened: Vec<(String, bool)>,
    },
    /// Internal. `ALTER TABLE name CLEAR WARNINGS`.
    #[doc(hidden)]
    ClearWarnings(String),
    /// Internal. A change of a table whose caller waits for the outcome.
    #[doc(hidden)]
    ChangeTable(TableStatement),
    /// Internal. An `INSERT … SELECT` that appends the results of its one read to a stream, which stands in for the
    /// table.
    #[doc(hidden)]
    AppendSelected(TableStatement),
    /// Internal. A further statement that changes or reads only the catalog.
    #[doc(hidden)]
    Catalog(CatalogCommand),
    /// Internal. `REFRESH VIEW name` or `REFRESH QUERY name`, which repeats a stored statement. A table is a view.
    #[doc(hidden)]
    Refresh(Kind, String),
    /// Internal. `ALTER VIEW name SET (HOLD_RECORDS = …)`, or the same for a query. A table is a view.
    #[doc(hidden)]
    SetHold {
        /// The kind of resource.
        kind: Kind,
        /// Name of the resource.
        name: String,
        /// The new value of the option.
        holds_records: bool,
    },
}

/// A statement that changes or reads only the catalog.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq)]
pub enum CatalogCommand {
    /// `CREATE STREAM [IF NOT EXISTS] name` with columns or an idempotency window.
    CreateStream {
        /// Name of the stream.
        name: String,
        /// The columns.
        schema: Option<Arc<Schema>>,
        /// The `WITH` options.
        options: Options,
        /// `RETENTION_BYTES`; 0 is unlimited.
        retention_bytes: Option<u64>,
        /// `IDEMPOTENCY_WINDOW`, in seconds.
        idempotency_window_secs: Option<u32>,
        /// Whether to leave an existing stream unchanged instead of failing.
        if_not_exists: bool,
    },
    /// [`Command::AlterStream`] with `IDEMPOTENCY_WINDOW`.
    AlterStream(AlterStreamRequest),
    /// `ALTER STREAM name ADD COLUMN …` and the like, with the changes in order.
    AlterColumns(String, Vec<ColumnChange>),
    /// `ALTER … OWNER TO`. A table is a view.
    SetOwner {
        /// The kind of resource.
        kind: Kind,
        /// Name of the resource.
        name: String,
        /// Name of the token; `None` for `CURRENT_USER`.
        owner: Option<String>,
    },
    /// `CREATE TABLE` without columns or `CREATE TABLES`, with the text of each table option.
    CreateTables(SourceTables, Vec<String>),
    /// `CREATE INDEX`.
    CreateIndex(CreateIndex),
    /// `DROP INDEX`.
    DropIndex(DropIndex),
    /// `DESCRIBE SELECT …`.
    DescribeSelect(Query),
    /// `SHOW CREATE VIEW name` and the like. A table is a view.
    ShowCreate(Kind, String),
    /// `DROP STREAM name CASCADE` or `DROP VIEW name CASCADE`.
    DropCascade {
        /// The kind of resource.
        kind: Kind,
        /// Name of the resource.
        name: String,
        /// Whether to succeed if the resource does not exist.
        if_exists: bool,
        /// Whether to delete the subscriptions of the stream, or of the table's own stream.
        with_subscriptions: bool,
    },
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
