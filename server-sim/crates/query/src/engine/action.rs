//! The parsed form of a statement, with one variant for each statement.

use super::index::{CreateIndex, DropIndex};
use super::statement::{Kind, Options, Query};
use super::step::Output;
use super::table::SourceTables;
use super::table_statement::TableStatement;
use hstream_records::{ColumnChange, Schema};
use hstreamdb_proto::api::CreateConnectorRequest;
use hstreamdb_proto::management::AlterStreamRequest;
use std::sync::Arc;

/// What a statement does. Where a variant has a [`Kind`], a table is a view.
#[derive(Debug, Clone, PartialEq)]
#[allow(missing_docs, reason = "the fields of a variant are the parts of its statement")]
pub enum Action {
    /// `CREATE STREAM` without a query.
    CreateStream(StreamCreation),
    /// A statement that starts a continuous query.
    CreateQuery(QueryCreation),
    /// `CREATE TABLE` without columns or `CREATE TABLES`, with the text of each table option.
    CreateTables(SourceTables, Vec<String>),
    /// `CREATE SOURCE CONNECTOR` or `CREATE SINK CONNECTOR`.
    CreateConnector { request: CreateConnectorRequest, if_not_exists: bool },
    /// `CREATE INDEX`.
    CreateIndex(CreateIndex),
    /// `ALTER STREAM … SET`. `None` leaves a limit unchanged, and 0 removes it.
    AlterStream(AlterStreamRequest),
    /// `ALTER STREAM … ADD COLUMN` and the like, with the changes in order.
    AlterColumns(String, Vec<ColumnChange>),
    /// `ALTER TABLE`, which replaces the definition of a table and keeps its rows.
    AlterTable(TableChange),
    /// `ALTER TABLE name CLEAR WARNINGS`.
    ClearWarnings(String),
    /// `ALTER VIEW name SET (HOLD_RECORDS = …)`, or the same for a query.
    SetHold { kind: Kind, name: String, holds_records: bool },
    /// `ALTER … OWNER TO`. `owner` is the name of a token, or `None` for `CURRENT_USER`.
    SetOwner { kind: Kind, name: String, owner: Option<String> },
    /// `REFRESH VIEW name` or `REFRESH QUERY name`, which repeats a stored statement.
    Refresh(Kind, String),
    /// `PAUSE QUERY name` or `PAUSE CONNECTOR name`.
    Pause(Kind, String),
    /// `RESUME QUERY name` or `RESUME CONNECTOR name`.
    Resume(Kind, String),
    /// `TERMINATE QUERY name`.
    Terminate(String),
    /// `DROP VIEW name [IF EXISTS]` and the like.
    Drop { kind: Kind, name: String, if_exists: bool },
    /// `DROP STREAM name CASCADE` or `DROP VIEW name CASCADE`. The subscriptions are those of the stream, or of the
    /// table's own stream.
    DropCascade { kind: Kind, name: String, if_exists: bool, with_subscriptions: bool },
    /// `DROP INDEX`.
    DropIndex(DropIndex),
    /// Appends records to a stream. They can be the changes of a table, if the statement waits for no outcome.
    Insert { stream: String, records: Vec<Output> },
    /// An `INSERT … SELECT` that appends the results of its one read to a stream, which stands in for the table.
    AppendSelected(TableStatement),
    /// A change that the owner of a table applies, and whose caller waits for the outcome.
    ChangeTable(TableStatement),
    /// A `SELECT`. It `emits` if it is a push query. Without `FROM`, it has no sources.
    Select { query: Query, emits: bool, options: Options },
    /// `EXPLAIN` of a query.
    Explain(Query),
    /// `DESCRIBE SELECT …`.
    DescribeSelect(Query),
    /// `DESCRIBE [STREAM | VIEW | QUERY | CONNECTOR] name`.
    Describe(Option<Kind>, String),
    /// `SHOW STREAMS` and the like.
    Show(Kind),
    /// `SHOW CREATE VIEW name` and the like.
    ShowCreate(Kind, String),
    /// `SHOW FUNCTIONS`.
    ShowFunctions,
}

impl Action {
    /// Whether the statement has a query or values, whose meaning depends on its dialect and on columns.
    pub fn computes_rows(&self) -> bool {
        matches!(
            self,
            Action::CreateQuery(_)
                | Action::AlterTable(_)
                | Action::ClearWarnings(_)
                | Action::Insert { .. }
                | Action::AppendSelected(_)
                | Action::ChangeTable(_)
                | Action::Select { .. }
                | Action::Explain(_)
        )
    }
}

/// `CREATE STREAM` without a query.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct StreamCreation {
    /// The name of the stream.
    pub name: String,
    /// The declared columns.
    pub schema: Option<Arc<Schema>>,
    /// The other `WITH` options.
    pub options: Options,
    /// `RETENTION_BYTES`; 0 is unlimited.
    pub retention_bytes: Option<u64>,
    /// `IDEMPOTENCY_WINDOW`, in seconds.
    pub idempotency_window_secs: Option<u32>,
    /// The clause `IF NOT EXISTS`.
    pub if_not_exists: bool,
}

/// `CREATE STREAM … AS`, `CREATE VIEW`, `CREATE TABLE` with a primary key, or a continuous `INSERT … SELECT`.
#[derive(Debug, Clone, PartialEq)]
pub struct QueryCreation {
    /// The kind of output.
    pub into: QueryTarget,
    /// The name of the result stream, view or table.
    pub name: String,
    /// The query that computes the results.
    pub query: Query,
    /// The `WITH` options.
    pub options: Options,
    /// The clause `OR REPLACE`.
    pub or_replace: bool,
    /// The clause `IF NOT EXISTS`.
    pub if_not_exists: bool,
}

impl QueryCreation {
    /// Creates a statement without `OR REPLACE` and `IF NOT EXISTS`.
    pub fn new(into: QueryTarget, name: String, query: Query, options: Options) -> QueryCreation {
        QueryCreation { into, name, query, options, or_replace: false, if_not_exists: false }
    }
}

/// The kind of output of a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QueryTarget {
    /// An existing stream.
    Stream,
    /// A stream that is created for the query.
    NewStream,
    /// A view.
    View,
}

/// An `ALTER TABLE` statement.
#[derive(Debug, Clone, PartialEq)]
pub struct TableChange {
    /// The name of the table.
    pub name: String,
    /// The new `CREATE TABLE` statement.
    pub statement: String,
    /// The stored statement from which the new one was derived.
    pub previous: String,
    /// The columns that it removes.
    pub dropped: Vec<String>,
    /// The columns that it widens, and for each whether its stored values are converted.
    pub widened: Vec<(String, bool)>,
}
