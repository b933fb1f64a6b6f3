//! The interface of a query engine, which parses statements and turns rows into results.

pub(crate) mod cause;
pub(crate) mod change_class;
pub(crate) mod conformer;
mod context;
pub(crate) mod description;
mod error;
mod fallback;
#[doc(hidden)]
pub mod feature;
mod finite;
pub(crate) mod lineage;
mod oids;
mod operator;
pub(crate) mod parameter_sets;
pub(crate) mod pg_catalog;
pub(crate) mod release;
pub(crate) mod replacement;
mod row_set;
pub(crate) mod row_snapshot;
pub(crate) mod rules;
pub(crate) mod server_options;
#[doc(hidden)]
pub mod session;
pub(crate) mod statement;
mod step;
pub(crate) mod table;
pub(crate) mod table_operator;
pub(crate) mod table_statement;
pub(crate) mod tagged_name;
pub(crate) mod warning;
pub(crate) mod watcher;
pub(crate) mod words;

pub use context::{Context, Dialect, Source};
pub use error::SqlError;
pub use finite::{FiniteQuery, ScanRange};
pub use operator::Operator;
pub use row_set::RowSet;
pub use statement::{Command, Kind, Options, Query, Statement};
pub use step::{Output, RowError, Rows, ShardProgress, Step};

use cause::Cause;
use description::{Description, ViewQueries};
use fallback::without_recursion;
use feature::FeatureNames;
use hstream_records::commit_log::TableSchema;
use hstream_records::internal::Schema;
use hstreamdb_proto::sql_error::Fault;
use release::Release;
use replacement::Replacement;
use server_options::{RequestDefaults, ServerOptions};
use std::fmt;
use table::{Partitioner, TableInfo, ViewFetch};
use words::Words;

/// A query language implementation.
///
/// An engine implements [`Engine::parse`], [`Engine::plan`] and [`Engine::describe_plan`], or their deprecated counterparts. The
/// default of each calls its counterpart, and returns an error if the engine has neither.
pub trait Engine: Send + Sync + fmt::Debug + 'static {
    /// Returns the engine's name and version for `--version` and logging.
    fn version(&self) -> String;

    /// Like [`Engine::parse`], in the latest dialect and without parameters.
    ///
    /// # Errors
    /// The statement is invalid, or is of a kind that [`Statement`] lacks.
    #[deprecated(note = "use `Engine::parse`")]
    fn read(&self, text: &str) -> Result<Statement, SqlError> {
        match without_recursion(self, "parse", || self.parse(text, &Context::new(self.dialect())))? {
            Command::Statement(statement) => Ok(statement),
            _ => {
                let text = "Engine::read cannot return this kind of statement: use Engine::parse".to_owned();
                Err(Cause::Plan.error(text))
            }
        }
    }

    /// Like [`Engine::plan`], in the latest dialect and without parameters.
    ///
    /// # Errors
    /// As [`Engine::plan`].
    #[deprecated(note = "use `Engine::plan`")]
    fn begin(&self, query: &Query) -> Result<Box<dyn Operator>, SqlError> {
        without_recursion(self, "plan", || self.plan(query, &Context::new(self.dialect())))
    }

    /// Like [`Engine::describe_plan`], in the latest dialect and without parameters.
    ///
    /// # Errors
    /// As [`Engine::plan`].
    #[deprecated(note = "use `Engine::describe_plan`")]
    fn explain(&self, query: &Query) -> Result<String, SqlError> {
        without_recursion(self, "describe_plan", || self.describe_plan(query, &Context::new(self.dialect())))
    }

    /// Returns the latest dialect that the engine knows.
    fn dialect(&self) -> Dialect {
        Dialect::FIRST
    }

    /// Parses one statement. This must be cheap for any input.
    ///
    /// # Errors
    /// The statement is invalid. The error includes the position. Its class is [`SqlError::DIALECT`] if the statement needs a
    /// later dialect.
    #[expect(deprecated, reason = "engines may implement only the deprecated method")]
    fn parse(&self, text: &str, _context: &Context) -> Result<Command, SqlError> {
        self.read(text).map(Command::Statement)
    }

    /// Plans a query that [`Engine::parse`] returned with the same context, and returns an operator with empty state.
    ///
    /// # Errors
    /// The query uses a feature that the engine cannot run.
    #[expect(deprecated, reason = "engines may implement only the deprecated method")]
    fn plan(&self, query: &Query, _context: &Context) -> Result<Box<dyn Operator>, SqlError> {
        self.begin(query)
    }

    /// Describes in plain text the plan of a query that [`Engine::parse`] returned with the same context.
    ///
    /// # Errors
    /// As [`Engine::plan`].
    #[expect(deprecated, reason = "engines may implement only the deprecated method")]
    fn describe_plan(&self, query: &Query, _context: &Context) -> Result<String, SqlError> {
        self.explain(query)
    }

    /// Returns the name and the expression of each result column. `*` stands for the fields of the source record.
    ///
    /// # Errors
    /// As [`Engine::plan`].
    fn columns(&self, _query: &Query, _context: &Context) -> Result<Vec<(String, String)>, SqlError> {
        Ok(Vec::new())
    }

    /// Returns the result columns that identify a row of a view, or `None` if its columns do not determine them. The list is
    /// empty if the view has at most one row.
    ///
    /// # Errors
    /// As [`Engine::plan`].
    fn key_columns(&self, _view: &Query, _context: &Context) -> Result<Option<Vec<String>>, SqlError> {
        Ok(None)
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
        Err(Cause::Plan.error("a SELECT needs a FROM clause"))
    }

    /// Plans a `SELECT` that reads the current contents of its sources, and then ends.
    ///
    /// The query fails once it needs more than `max_bytes` of memory.
    ///
    /// # Errors
    /// As [`Engine::plan`].
    fn plan_finite(
        &self,
        _select: &Query,
        _context: &Context,
        _max_bytes: usize,
    ) -> Result<Box<dyn FiniteQuery>, SqlError> {
        let text = "this engine cannot read stored records: end the statement with EMIT CHANGES".to_owned();
        Err(Cause::Plan.error(text))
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

    /// Internal. Returns the release of the engine, which the node publishes to its peers.
    #[doc(hidden)]
    fn release(&self) -> Release {
        Release::CURRENT
    }

    /// Internal. Returns the name and the release of the newest function that a query or one of its views calls.
    #[doc(hidden)]
    fn newest_function(&self, _query: &Query, _context: &Context) -> Option<(&'static str, Release)> {
        None
    }

    /// Internal. Names a part of a continuous query that differs from its [first plan](Context::needs_first_plan), or that has none.
    #[doc(hidden)]
    fn second_plan_feature(&self, _query: &Query, _context: &Context) -> Option<&'static str> {
        None
    }

    /// Internal. Returns the [features](feature) that the engine has and that are stored by name. The node publishes them.
    #[doc(hidden)]
    fn features(&self) -> FeatureNames {
        FeatureNames::new()
    }

    /// Internal. Returns those of [`Context::features`] that a continuous query uses. The views that it copies have their own.
    ///
    /// # Errors
    /// As [`Engine::plan`].
    #[doc(hidden)]
    fn used_features(&self, _query: &Query, _context: &Context) -> Result<FeatureNames, SqlError> {
        Ok(FeatureNames::new())
    }

    /// Internal. Returns the features that a node needs in order to parse a statement, also outside of its query.
    #[doc(hidden)]
    fn syntax_features(&self, _text: &str) -> FeatureNames {
        FeatureNames::new()
    }

    /// Internal. Lists the words of a statement, so that the caller can fill [`Context::schemas`]. An invalid text may have none.
    #[doc(hidden)]
    fn words(&self, _text: &str) -> Words {
        Words::default()
    }

    /// Internal. Returns the columns of a query's result, or `None` if they depend on the records.
    ///
    /// # Errors
    /// As [`Engine::plan`].
    #[doc(hidden)]
    fn result_schema(&self, _query: &Query, _context: &Context) -> Result<Option<Schema>, SqlError> {
        Ok(None)
    }

    /// Internal. Finds the types of the parameters and results of a [session]'s statement, which has no values yet.
    ///
    /// # Errors
    /// As [`Engine::parse`].
    #[doc(hidden)]
    fn describe(&self, _text: &str, _context: &Context, _: &ViewQueries) -> Result<Description, SqlError> {
        Err(Cause::Plan.error("this engine cannot describe statements"))
    }

    /// Internal. Rewrites a PostgreSQL client's spellings of names, strings and comments. Returns `None` if there are none.
    #[doc(hidden)]
    fn plain_spelling(&self, _text: &str) -> Option<String> {
        None
    }

    /// Internal. Writes the fields of the record for one result of [`Command::AppendSelected`], and returns its key.
    ///
    /// # Errors
    /// A value does not fit its column.
    #[doc(hidden)]
    fn write_selected(
        &self,
        _statement: &table_statement::TableStatement,
        _result: &[u8],
        _out: &mut Vec<u8>,
    ) -> Result<String, SqlError> {
        Err(Cause::Plan.error("this engine cannot append the results of a SELECT"))
    }

    /// Internal. Describes a table or a view for PostgreSQL's catalog.
    #[doc(hidden)]
    fn relation(&self, _name: &str, _query: &Query, _context: &Context) -> Option<pg_catalog::Relation> {
        None
    }

    /// Internal. Describes the ways in which a continuous query can differ from its `SELECT` over stored records.
    #[doc(hidden)]
    fn warnings(&self, _query: &Query, _context: &Context) -> Vec<String> {
        Vec::new()
    }

    /// Internal. Checks that a stored record fits the declared columns.
    ///
    /// # Errors
    /// The reason why it does not.
    #[doc(hidden)]
    fn check_record(&self, _schema: &Schema, _record: &bytes::Bytes) -> Result<(), Fault> {
        Ok(())
    }

    /// Internal. Returns the conversion of records to the columns of a declared stream.
    ///
    /// # Errors
    /// A column has an unknown type.
    #[doc(hidden)]
    fn conformer(&self, _schema: &Schema) -> Result<conformer::Conformer, SqlError> {
        Err(Cause::Plan.error("this engine has no declared columns"))
    }

    /// Internal. Returns the definition of the table that a query maintains, if it maintains one.
    #[doc(hidden)]
    fn table(&self, _query: &Query, _context: &Context) -> Option<TableInfo> {
        None
    }

    /// Internal. Returns the columns of a table that follows a capture source with this declaration.
    ///
    /// # Errors
    /// A table cannot have such columns.
    #[doc(hidden)]
    fn source_schema(&self, _source: &TableSchema) -> Result<Schema, SqlError> {
        Err(Cause::Plan.error("this engine has no tables"))
    }

    /// Internal. Returns the statement of such a table after the declaration has changed.
    ///
    /// # Errors
    /// As [`Engine::source_schema`].
    #[doc(hidden)]
    fn migrated_table(
        &self,
        _statement: &str,
        _before: Option<&TableSchema>,
        _after: &TableSchema,
    ) -> Result<String, SqlError> {
        Err(Cause::Plan.error("this engine has no tables"))
    }

    /// Internal. Returns the classifier for the changes of the table that a query maintains, if it maintains one.
    #[doc(hidden)]
    fn classifier(&self, _table: &Query) -> Option<change_class::Classifier> {
        None
    }

    /// Internal. Returns the partitioner for the changes of the table that a query maintains, if it maintains one.
    /// It also turns each result that has `delete` in `change_column` into a deletion.
    #[doc(hidden)]
    fn partitioner(&self, _table: &Query, _change_column: Option<String>) -> Option<Partitioner> {
        None
    }

    /// Internal. Returns the part of each source that [`Engine::plan_finite`] needs if the source is a view. A source without an
    /// entry is needed whole.
    #[doc(hidden)]
    fn view_fetches(&self, _select: &Query, _context: &Context) -> Vec<ViewFetch> {
        Vec::new()
    }

    /// Internal. Lists the views that a continuous query copies, each with the columns that it keeps. `None` is all columns.
    #[doc(hidden)]
    fn copied_columns(&self, _query: &Query, _context: &Context) -> Vec<(String, Option<Vec<String>>)> {
        Vec::new()
    }

    /// Internal. Compares a query with the one that replaces it.
    #[doc(hidden)]
    fn replacement(&self, _old: (&Query, &Context), _new: (&Query, &Context)) -> Replacement {
        Replacement::default()
    }

    /// Internal. Returns the dialect of statements that do not choose one.
    #[doc(hidden)]
    fn default_dialect(&self) -> Dialect {
        self.dialect()
    }

    /// Internal. If a statement chooses its dialect, returns that dialect and the text to parse in it.
    ///
    /// # Errors
    /// The choice is invalid.
    #[doc(hidden)]
    fn take_dialect(&self, _text: &str) -> Result<Option<(Dialect, String)>, SqlError> {
        Ok(None)
    }

    /// Internal. Returns the statement with the defaults written as options, or `None` if that adds none.
    #[doc(hidden)]
    fn add_options(&self, _text: &str, _defaults: RequestDefaults) -> Option<String> {
        None
    }

    /// Internal. If a statement has options for the server, returns them and the text without them.
    ///
    /// # Errors
    /// A value is invalid, or the statement does not accept the option.
    #[doc(hidden)]
    fn take_options(&self, _text: &str) -> Result<Option<(ServerOptions, String)>, SqlError> {
        Ok(None)
    }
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

#[doc(hidden)]
#[deprecated(note = "renamed to `Operator`")]
pub use self::Operator as Work;

#[doc(hidden)]
#[deprecated(note = "renamed to `RowError`")]
pub type Dropped = RowError;
