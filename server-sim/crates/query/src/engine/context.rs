//! The dialect, parameters and sources with which a statement is read.

use super::description::Attachment;
use super::feature::FeatureNames;
use super::pg_catalog::Session;
use super::session_rules::SessionRules;
use super::statement::Query;
use super::table::CapturedInput;
use super::typed_parameters::TypedParameters;
use hstream_records::Schema;
use hstream_store::{Lsn, ShardId};
use hstreamdb_proto::sql_value::declared::ColumnType;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A version of the query language and of its stored state. A query keeps the dialect in which it was created.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Dialect(pub u32);

impl Dialect {
    /// The SQL of the first release with views, and state format 1.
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
    /// The parameter values as JSON: an array for `$1` and `?`, or an object for `$name` and `:name`. Values may have
    /// type labels such as `$timestamp`. Empty if there are none.
    pub parameters: String,
    /// The meaning of each name in [`Query::sources`]. If this is empty, each is a stream with the same index. Parsing
    /// ignores it.
    pub sources: Vec<Source>,
    /// Counts the replacements that discarded the query's state. It is part of the [state keys](crate::state_prefix).
    pub generation: u16,
    /// Whether a flag or an option has asked for [`Dialect::FIRST`]. Read it through [`Context::rules`].
    pub chose_first_dialect: bool,
    /// The known columns of the streams, tables and views that the statement names, by their name in its
    /// text.
    pub schemas: BTreeMap<String, Arc<Schema>>,
    /// The `CREATE TABLE` statement of each table that the statement names. Only parsing uses it.
    pub tables: BTreeMap<String, String>,
    /// Whether a continuous query must be planned without features. Read it through [`Context::rules`].
    pub needs_first_plan: bool,
    /// Of the [features](super::feature) that are stored by name, those that the planner may use.
    pub features: FeatureNames,
    /// The option `STRICT`. Read it through [`Context::rules`].
    pub is_strict: bool,
    /// Whether `WAIT` or `STRICT` asks for the outcome of a change to a table.
    pub waits: bool,
    /// Whether the caller drives reads with [`RowSet::advance`](super::RowSet::advance) and
    /// [`FiniteQuery::add_view`](super::FiniteQuery::add_view).
    pub streams_rows: bool,
    /// A strict query does not stop for rows that were appended before this time, in milliseconds since the
    /// Unix epoch.
    pub skips_errors_before_ms: u64,
    /// It applies to a table over a captured stream.
    pub captured: CapturedInput,
    /// The work that the engine has already done for this statement.
    pub attachment: Attachment,
    /// It is set for the run of a `SELECT` that reads PostgreSQL's catalog or its session, and does not leave
    /// the node.
    pub session: Option<Arc<Session>>,
    /// Read them through [`Context::rules`].
    pub session_rules: SessionRules,
    /// For a session outside UTC, the dates and timestamps among the columns of undeclared views, by the
    /// names of the view and of the column.
    pub view_times: BTreeMap<String, BTreeMap<String, ColumnType>>,
    /// A PostgreSQL session has these in place of [`Context::parameters`].
    pub typed_parameters: Option<TypedParameters>,
}

/// A stream or a view that a query reads.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum Source {
    /// A stream.
    Stream {
        /// The value of [`Rows::source`](super::Rows::source) for its records. A query and its views use the same value
        /// for the same stream.
        index: usize,
        /// For each shard, the LSN and the batch index of the first record to process. The operator skips earlier
        /// records.
        start: Vec<(ShardId, Lsn, u32)>,
    },
    /// A view that a continuous query maintains its own copy of.
    ///
    /// The copy begins with the view's state entries. Their keys get the [prefix](crate::state_prefix) whose slot is
    /// the index of this source.
    View {
        /// The query of the view.
        query: Query,
        /// Its context. The streams start at the positions that belong to the copied state.
        context: Context,
    },
    /// The rows of a view, which a [`FiniteQuery`](super::FiniteQuery) receives as records.
    ViewRows {
        /// The value of [`Rows::source`](super::Rows::source) for these records.
        index: usize,
        /// The columns of the view.
        columns: Vec<String>,
    },
    /// A table whose change log a continuous query follows. Each record is one whole change of a row.
    TableLog {
        /// The value of [`Rows::source`](super::Rows::source) for the log. A query and its views use the same value for
        /// the same log.
        index: usize,
        /// The first change to process, as for a stream.
        start: Vec<(ShardId, Lsn, u32)>,
        /// The value of [`Rows::source`](super::Rows::source) for the rows that the table had at `start`. No other
        /// source has it. These rows arrive before any change, as insertions with shard 0 and LSN 0.
        initial: usize,
        /// The `CREATE TABLE` with which the query was created.
        query: Query,
        /// Its context.
        context: Context,
    },
}

impl Context {
    /// Whether every failed row is only a warning, as with the option `SKIP_ERRORS`.
    pub fn skips_errors(&self) -> bool {
        self.skips_errors_before_ms == u64::MAX
    }

    /// Creates a context without parameters.
    pub fn new(dialect: Dialect) -> Context {
        Context {
            dialect,
            parameters: String::new(),
            sources: Vec::new(),
            generation: 0,
            chose_first_dialect: false,
            schemas: BTreeMap::new(),
            tables: BTreeMap::new(),
            needs_first_plan: false,
            features: FeatureNames::new(),
            is_strict: false,
            waits: false,
            streams_rows: false,
            skips_errors_before_ms: 0,
            captured: CapturedInput::default(),
            attachment: Attachment::default(),
            session: None,
            session_rules: SessionRules::NONE,
            view_times: BTreeMap::new(),
            typed_parameters: None,
        }
    }

    /// Sets [`Context::parameters`].
    #[must_use]
    pub fn with_parameters(self, parameters: impl Into<String>) -> Context {
        Context { parameters: parameters.into(), ..self }
    }
}
