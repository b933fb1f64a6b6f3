//! The interface of a query engine, which parses statements and turns rows into results.

mod action;
mod binding;
pub(crate) mod cause;
pub(crate) mod change_class;
pub(crate) mod conformer;
mod context;
pub(crate) mod description;
mod error;
pub mod feature;
mod finite;
pub(crate) mod index;
pub(crate) mod lineage;
mod oids;
mod operator;
pub(crate) mod outline;
pub(crate) mod pg_catalog;
pub(crate) mod release;
pub(crate) mod replacement;
mod row_set;
pub(crate) mod row_snapshot;
pub(crate) mod rules;
pub(crate) mod server_options;
pub(crate) mod session_rules;
pub(crate) mod session_settings;
pub(crate) mod statement;
mod step;
pub(crate) mod store_room;
pub(crate) mod table;
pub(crate) mod table_operator;
pub(crate) mod table_statement;
pub(crate) mod tagged_name;
pub(crate) mod typed_parameters;
pub(crate) mod view_traits;
pub(crate) mod warning;
pub(crate) mod watcher;
pub(crate) mod words;
pub(crate) mod zone_use;

pub use action::{Action, QueryCreation, QueryTarget, StreamCreation, TableChange};
pub use binding::Binding;
pub use cause::Cause;
pub use change_class::{ChangeClass, Classifier, ColumnSet};
pub use conformer::Conformer;
pub use context::{Context, Dialect, Source};
pub use description::{Attachment, Description, ResultColumn, ViewQueries};
pub use error::SqlError;
pub use feature::{Feature, FeatureNames};
pub use finite::{FiniteQuery, ScanRange};
pub use hstream_records::commit_log::TableSchema;
pub use hstream_records::{
    ColumnChange, ColumnEdit, Schema, SchemaColumn, SchemaKind, changed_schema, quoted_name,
};
pub use hstream_zone::Zone;
pub use index::{CreateIndex, DropIndex, IndexColumn, IndexDefinition, IndexKey, IndexedSource};
pub use lineage::Lineage;
pub use operator::Operator;
pub use outline::Outline;
pub use pg_catalog::{
    Relation, RelationColumn, RelationKind, Session, SessionFacts, SessionUse, VisibleRelation,
};
pub use release::Release;
pub use replacement::{Replacement, Withdrawal};
pub use row_set::RowSet;
pub use row_snapshot::{KeyedRow, RowSnapshot, ViewInput};
pub use rules::{Rules, StateFormat};
pub use server_options::{ServerOptions, StatePolicy};
pub use session_rules::SessionRules;
pub use session_settings::{SessionSettings, SettingRow};
pub use statement::{Kind, Options, Query};
pub use step::{Output, RowError, Rows, ShardProgress, Step};
pub use store_room::{MAKE_SPACE, StoreRoom, check as check_space};
pub use table::{CapturedInput, Partitioner, SourceTables, TableInfo, ViewFetch};
pub use table_operator::{ChangeError, Effects, Execution, TableOperator};
pub use table_statement::{Applied, StatementRead, TableStatement, Verb};
pub use tagged_name::{state_of, tagged};
pub use typed_parameters::{ParameterSet, Repetition, TypedParameters};
pub use view_traits::ViewTraits;
pub use warning::{Effect, Warning};
pub use watcher::{Coverage, Holdup, Watcher};
pub use words::Words;
pub use zone_use::{ZoneUse, ZoneUses};

use hstreamdb_proto::sql_error::Fault;
use std::fmt;
use std::sync::Arc;

/// A query language implementation.
///
/// The defaults serve the engines of tests. The SQL engine implements every method, which a lint checks.
pub trait Engine: Send + Sync + fmt::Debug + 'static {
    /// Returns the engine's name and version for `--version` and logging.
    fn version(&self) -> String;

    /// Returns the latest dialect that the engine knows.
    fn dialect(&self) -> Dialect {
        Dialect::FIRST
    }

    /// Parses one statement. This must be cheap for any input.
    ///
    /// # Errors
    /// The statement is invalid. The error includes the position. Its class is [`SqlError::DIALECT`] if the statement
    /// needs a later dialect.
    fn parse(&self, text: &str, context: &Context) -> Result<Action, SqlError>;

    /// Plans a query that [`Engine::parse`] returned with the same context, and returns an operator with empty state.
    ///
    /// # Errors
    /// The query uses a feature that the engine cannot run.
    fn plan(&self, query: &Query, context: &Context) -> Result<Box<dyn Operator>, SqlError>;

    /// Describes in plain text the plan of a query that [`Engine::parse`] returned with the same context.
    ///
    /// # Errors
    /// As [`Engine::plan`].
    fn describe_plan(&self, query: &Query, context: &Context) -> Result<String, SqlError>;

    /// Returns the name and the expression of each result column. `*` stands for the fields of the source record.
    ///
    /// # Errors
    /// As [`Engine::plan`].
    fn columns(&self, _query: &Query, _context: &Context) -> Result<Vec<(String, String)>, SqlError> {
        Ok(Vec::new())
    }

    /// Returns the result columns that identify a row of a view, or `None` if its columns do not determine them. The
    /// list is empty if the view has at most one row.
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

    /// Returns whether [`Operator::snapshot`] of the only source can answer this `SELECT`, given that the source is a
    /// view. Otherwise it needs [`Engine::plan_finite`].
    fn is_view_read(&self, select: &Query, _context: &Context) -> bool {
        select.sources.len() == 1
    }

    /// Lists the functions, for `SHOW FUNCTIONS`.
    fn functions(&self) -> Vec<FunctionInfo> {
        Vec::new()
    }

    /// Returns the dialect of statements that do not choose one.
    fn default_dialect(&self) -> Dialect {
        self.dialect()
    }

    /// Returns the release of the engine, which the node publishes to its peers.
    fn release(&self) -> Release {
        Release::CURRENT
    }

    /// Returns the features that the engine has and that are stored by name. The node publishes them.
    fn features(&self) -> FeatureNames {
        FeatureNames::new()
    }

    /// Binds and plans a continuous query.
    ///
    /// # Errors
    /// The query cannot run.
    fn bind(&self, _query: &Query, _context: &Context) -> Result<Binding, SqlError> {
        Ok(Binding::default())
    }

    /// Examines the tokens of a statement.
    ///
    /// # Errors
    /// An option for the server is invalid, or the statement does not accept it.
    fn outline(&self, _text: &str) -> Result<Arc<Outline>, SqlError> {
        Ok(Arc::default())
    }

    /// Fills the values of a context into the plan of its described change. Returns `None` if the text must be parsed
    /// instead.
    fn prepared_change(&self, _context: &Context) -> Option<Action> {
        None
    }

    /// Returns the features that a node needs in order to parse a statement, also outside of its query.
    fn syntax_features(&self, _text: &str) -> FeatureNames {
        FeatureNames::new()
    }

    /// Lists the words of a statement, so that the caller can fill [`Context::schemas`]. An invalid text may have none.
    fn words(&self, _text: &str) -> Words {
        Words::default()
    }

    /// Returns the columns of a query's result, or `None` if they depend on the records.
    ///
    /// # Errors
    /// As [`Engine::plan`].
    fn result_schema(&self, _query: &Query, _context: &Context) -> Result<Option<Schema>, SqlError> {
        Ok(None)
    }

    /// Finds the types of the parameters and results of a session's statement, which has no values yet.
    ///
    /// # Errors
    /// As [`Engine::parse`].
    fn describe(
        &self,
        _text: &str,
        _context: &Context,
        _views: &ViewQueries,
    ) -> Result<Description, SqlError> {
        Err(Cause::Plan.error("this engine cannot describe statements"))
    }

    /// Whether `pg_catalog` has a relation of this name that gives way to a user's. In backticks, the name means the
    /// user's.
    fn catalog_yields(&self, _name: &str) -> bool {
        false
    }

    /// Rewrites a PostgreSQL client's spellings of names, strings and comments. Returns `None` if there are none.
    fn plain_spelling(&self, _text: &str) -> Option<String> {
        None
    }

    /// Returns the byte offset of the first name of a resource in a session's statement that lacks `public.`.
    fn unqualified_name(&self, _text: &str) -> Option<usize> {
        None
    }

    /// Writes the fields of the record for one result of [`Action::AppendSelected`], and returns its key.
    ///
    /// # Errors
    /// A value does not fit its column.
    fn write_selected(
        &self,
        _statement: &TableStatement,
        _result: &[u8],
        _out: &mut Vec<u8>,
    ) -> Result<String, SqlError> {
        Err(Cause::Plan.error("this engine cannot append the results of a SELECT"))
    }

    /// Describes a table or a view for PostgreSQL's catalog.
    fn relation(&self, _name: &str, _query: &Query, _context: &Context) -> Option<Relation> {
        None
    }

    /// Lists the columns that a view computes from the clock or at random.
    ///
    /// # Errors
    /// As [`Engine::plan`].
    fn volatile_columns(&self, _view: &Query, _context: &Context) -> Result<Vec<String>, SqlError> {
        Ok(Vec::new())
    }

    /// Describes a `SELECT` that ends, if it can use an index. Among the `sources`, a stream is `None`.
    fn indexed_plan(
        &self,
        _select: &Query,
        _context: &Context,
        _sources: &[Option<IndexedSource>],
    ) -> Option<String> {
        None
    }

    /// Checks that a stored record fits the declared columns.
    ///
    /// # Errors
    /// The reason why it does not.
    fn check_record(&self, _schema: &Schema, _record: &bytes::Bytes) -> Result<(), Fault> {
        Ok(())
    }

    /// Returns the conversion of records to the columns of a declared stream.
    ///
    /// # Errors
    /// A column has an unknown type.
    fn conformer(&self, _schema: &Schema) -> Result<Conformer, SqlError> {
        Err(Cause::Plan.error("this engine has no declared columns"))
    }

    /// Like [`Engine::conformer`], for the change records of a table. It only checks, and writes no output.
    ///
    /// # Errors
    /// The query is no table.
    fn change_checker(&self, _table: &Query) -> Result<Conformer, SqlError> {
        Err(Cause::Plan.error("this engine has no tables"))
    }

    /// Returns the definition of the table that a query maintains, if it maintains one.
    fn table(&self, _query: &Query, _context: &Context) -> Option<TableInfo> {
        None
    }

    /// Returns the columns of a table that follows a capture source with this declaration.
    ///
    /// # Errors
    /// A table cannot have such columns.
    fn source_schema(&self, _source: &TableSchema) -> Result<Schema, SqlError> {
        Err(Cause::Plan.error("this engine has no tables"))
    }

    /// Returns the statement of such a table after the declaration has changed.
    ///
    /// # Errors
    /// As [`Engine::source_schema`].
    fn migrated_table(
        &self,
        _statement: &str,
        _before: Option<&TableSchema>,
        _after: &TableSchema,
    ) -> Result<String, SqlError> {
        Err(Cause::Plan.error("this engine has no tables"))
    }

    /// Returns the classifier for the changes of the table that a query maintains, if it maintains one.
    fn classifier(&self, _table: &Query) -> Option<Classifier> {
        None
    }

    /// Returns the partitioner for the changes of the table that a query maintains, if it maintains one.
    /// It also turns each result that has `delete` in `change_column` into a deletion.
    fn partitioner(&self, _table: &Query, _change_column: Option<String>) -> Option<Partitioner> {
        None
    }

    /// Returns the part of each source that [`Engine::plan_finite`] needs if the source is a view. A source without an
    /// entry is needed whole.
    fn view_fetches(&self, _select: &Query, _context: &Context) -> Vec<ViewFetch> {
        Vec::new()
    }

    /// Lists the views that a continuous query copies, each with the columns that it keeps. `None` is all columns.
    fn copied_columns(&self, _query: &Query, _context: &Context) -> Vec<(String, Option<Vec<String>>)> {
        Vec::new()
    }

    /// Plans the withdrawal of a query's results. Returns `None` unless it has `CHANGE_COLUMN` and no `LIMIT`.
    fn withdrawal(&self, _query: &Query, _context: &Context) -> Option<Withdrawal> {
        None
    }

    /// Compares a query with the one that replaces it.
    fn replacement(&self, _old: (&Query, &Context), _new: (&Query, &Context)) -> Replacement {
        Replacement::default()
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
