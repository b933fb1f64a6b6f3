//! The parts of our own engine that are not released. No method has a default, so an implementation cannot forget one.

use super::change_class::Classifier;
use super::conformer::Conformer;
use super::context::Context;
use super::description::{Description, ViewQueries};
use super::error::SqlError;
use super::feature::FeatureNames;
use super::index::IndexedSource;
use super::outline::Outline;
use super::pg_catalog::Relation;
use super::release::Release;
use super::replacement::{Replacement, Withdrawal};
use super::statement::{Command, Query};
use super::table::{Partitioner, TableInfo, ViewFetch};
use super::table_statement::TableStatement;
use super::view_traits::ViewTraits;
use super::words::Words;
use hstream_records::commit_log::TableSchema;
use hstream_records::internal::Schema;
use hstreamdb_proto::sql_error::Fault;
use std::sync::Arc;

/// The facts about a continuous query that follow from its plan.
#[derive(Debug, Clone, Default)]
pub struct Binding {
    /// Those of [`Context::features`] that it uses. The views that it copies have their own.
    pub features: FeatureNames,
    /// A part that differs from its first plan, or that has none.
    pub second_plan_feature: Option<&'static str>,
    /// The name and the release of the newest function that it or one of its views calls.
    pub newest_function: Option<(&'static str, Release)>,
    /// The ways in which it can differ from its `SELECT` over stored records.
    pub warnings: Vec<String>,
    /// Its properties, most of which matter only for a view.
    pub traits: ViewTraits,
}

/// The part of an engine that differs between releases, and so decides which nodes can run a query.
pub trait Planner: Send + Sync {
    /// Returns the release of the engine, which the node publishes to its peers.
    fn release(&self) -> Release;

    /// Returns the features that the engine has and that are stored by name. The node publishes them.
    fn features(&self) -> FeatureNames;

    /// Binds and plans a continuous query.
    ///
    /// # Errors
    /// The query cannot run.
    fn bind(&self, query: &Query, context: &Context) -> Result<Binding, SqlError>;
}

/// Options, prepared statements, declared columns and tables.
pub trait Internals: Send + Sync {
    /// Examines the tokens of a statement.
    ///
    /// # Errors
    /// An option for the server is invalid, or the statement does not accept it.
    fn outline(&self, text: &str) -> Result<Arc<Outline>, SqlError>;

    /// Fills the values of a context into the plan of its described change. Returns `None` if the text must be parsed
    /// instead.
    fn prepared_change(&self, context: &Context) -> Option<Command>;

    /// Returns the features that a node needs in order to parse a statement, also outside of its query.
    fn syntax_features(&self, text: &str) -> FeatureNames;

    /// Lists the words of a statement, so that the caller can fill [`Context::schemas`]. An invalid text may have none.
    fn words(&self, text: &str) -> Words;

    /// Returns the columns of a query's result, or `None` if they depend on the records.
    ///
    /// # Errors
    /// As `Engine::plan`.
    fn result_schema(&self, query: &Query, context: &Context) -> Result<Option<Schema>, SqlError>;

    /// Finds the types of the parameters and results of a session's statement, which has no values yet.
    ///
    /// # Errors
    /// As `Engine::parse`.
    fn describe(&self, text: &str, context: &Context, views: &ViewQueries) -> Result<Description, SqlError>;

    /// Whether `pg_catalog` has a relation of this name that gives way to a user's. In backticks, the name means the
    /// user's.
    fn catalog_yields(&self, name: &str) -> bool;

    /// Rewrites a PostgreSQL client's spellings of names, strings and comments. Returns `None` if there are none.
    fn plain_spelling(&self, text: &str) -> Option<String>;

    /// Returns the byte offset of the first name of a resource in a session's statement that lacks `public.`.
    fn unqualified_name(&self, text: &str) -> Option<usize>;

    /// Writes the fields of the record for one result of [`Command::AppendSelected`], and returns its key.
    ///
    /// # Errors
    /// A value does not fit its column.
    fn write_selected(
        &self,
        statement: &TableStatement,
        result: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<String, SqlError>;

    /// Describes a table or a view for PostgreSQL's catalog.
    fn relation(&self, name: &str, query: &Query, context: &Context) -> Option<Relation>;

    /// Lists the columns that a view computes from the clock or at random.
    ///
    /// # Errors
    /// As `Engine::plan`.
    fn volatile_columns(&self, view: &Query, context: &Context) -> Result<Vec<String>, SqlError>;

    /// Describes a `SELECT` that ends, if it can use an index. Among the `sources`, a stream is `None`.
    fn indexed_plan(
        &self,
        select: &Query,
        context: &Context,
        sources: &[Option<IndexedSource>],
    ) -> Option<String>;

    /// Checks that a stored record fits the declared columns.
    ///
    /// # Errors
    /// The reason why it does not.
    fn check_record(&self, schema: &Schema, record: &bytes::Bytes) -> Result<(), Fault>;

    /// Returns the conversion of records to the columns of a declared stream.
    ///
    /// # Errors
    /// A column has an unknown type.
    fn conformer(&self, schema: &Schema) -> Result<Conformer, SqlError>;

    /// Like [`Internals::conformer`], for the change records of a table. It only checks, and writes no output.
    ///
    /// # Errors
    /// The query is no table.
    fn change_checker(&self, table: &Query) -> Result<Conformer, SqlError>;

    /// Returns the definition of the table that a query maintains, if it maintains one.
    fn table(&self, query: &Query, context: &Context) -> Option<TableInfo>;

    /// Returns the columns of a table that follows a capture source with this declaration.
    ///
    /// # Errors
    /// A table cannot have such columns.
    fn source_schema(&self, source: &TableSchema) -> Result<Schema, SqlError>;

    /// Returns the statement of such a table after the declaration has changed.
    ///
    /// # Errors
    /// As [`Internals::source_schema`].
    fn migrated_table(
        &self,
        statement: &str,
        before: Option<&TableSchema>,
        after: &TableSchema,
    ) -> Result<String, SqlError>;

    /// Returns the classifier for the changes of the table that a query maintains, if it maintains one.
    fn classifier(&self, table: &Query) -> Option<Classifier>;

    /// Returns the partitioner for the changes of the table that a query maintains, if it maintains one.
    /// It also turns each result that has `delete` in `change_column` into a deletion.
    fn partitioner(&self, table: &Query, change_column: Option<String>) -> Option<Partitioner>;

    /// Returns the part of each source that `Engine::plan_finite` needs if the source is a view. A source without an
    /// entry is needed whole.
    fn view_fetches(&self, select: &Query, context: &Context) -> Vec<ViewFetch>;

    /// Lists the views that a continuous query copies, each with the columns that it keeps. `None` is all columns.
    fn copied_columns(&self, query: &Query, context: &Context) -> Vec<(String, Option<Vec<String>>)>;

    /// Plans the withdrawal of a query's results. Returns `None` unless it has `CHANGE_COLUMN` and no `LIMIT`.
    fn withdrawal(&self, query: &Query, context: &Context) -> Option<Withdrawal>;

    /// Compares a query with the one that replaces it.
    fn replacement(&self, old: (&Query, &Context), new: (&Query, &Context)) -> Replacement;
}
