//! An engine decorator that sets the dialect of statements that do not choose one.

use crate::engine::conformer::Conformer;
use crate::engine::description::{Description, ViewQueries};
use crate::engine::feature::FeatureNames;
use crate::engine::pg_catalog::Relation;
use crate::engine::release::Release;
use crate::engine::replacement::Replacement;
use crate::engine::server_options::{RequestDefaults, ServerOptions};
use crate::engine::table::{Partitioner, TableInfo, ViewFetch};
use crate::engine::words::Words;
use crate::engine::{
    Command, Context, Dialect, Engine, FiniteQuery, FunctionInfo, Operator, Query, RowSet, SqlError,
    Statement,
};
use hstream_records::commit_log::TableSchema;
use hstream_records::internal::Schema;
use hstreamdb_proto::sql_error::Fault;
use std::sync::Arc;

/// An engine with another default dialect. It carries `--sql-dialect`, because a node's configuration cannot gain a field.
#[derive(Debug)]
pub struct WithDefaultDialect {
    engine: Arc<dyn Engine>,
    default: Dialect,
}

impl WithDefaultDialect {
    /// Wraps an engine that knows this dialect.
    pub fn wrap(engine: Arc<dyn Engine>, default: Dialect) -> Arc<dyn Engine> {
        Arc::new(WithDefaultDialect { engine, default })
    }
}

/// Passes methods on to the wrapped engine.
macro_rules! delegate {
    ($(fn $name:ident($($argument:ident: $kind:ty),*) -> $result:ty;)*) => {
        $(fn $name(&self, $($argument: $kind),*) -> $result {
            self.engine.$name($($argument),*)
        })*
    };
}

#[deny(clippy::missing_trait_methods)]
#[expect(deprecated, reason = "the wrapped engine may implement the deprecated methods")]
impl Engine for WithDefaultDialect {
    fn default_dialect(&self) -> Dialect {
        self.default
    }

    fn plan(&self, query: &Query, context: &Context) -> Result<Box<dyn Operator>, SqlError> {
        self.engine.plan(query, &context.with_node_default(self.default))
    }

    fn describe_plan(&self, query: &Query, context: &Context) -> Result<String, SqlError> {
        self.engine.describe_plan(query, &context.with_node_default(self.default))
    }

    delegate! {
        fn version() -> String;
        fn read(text: &str) -> Result<Statement, SqlError>;
        fn begin(query: &Query) -> Result<Box<dyn Operator>, SqlError>;
        fn explain(query: &Query) -> Result<String, SqlError>;
        fn dialect() -> Dialect;
        fn parse(text: &str, context: &Context) -> Result<Command, SqlError>;
        fn columns(query: &Query, context: &Context) -> Result<Vec<(String, String)>, SqlError>;
        fn key_columns(view: &Query, context: &Context) -> Result<Option<Vec<String>>, SqlError>;
        fn keeps_groups(old: (&Query, &Context), new: (&Query, &Context)) -> bool;
        fn is_pipeline(query: &Query, context: &Context) -> bool;
        fn evaluate(select: &Query, context: &Context) -> Result<Box<dyn RowSet>, SqlError>;
        fn plan_finite(select: &Query, context: &Context, max_bytes: usize) -> Result<Box<dyn FiniteQuery>, SqlError>;
        fn is_view_read(select: &Query, context: &Context) -> bool;
        fn functions() -> Vec<FunctionInfo>;
        fn source_schema(source: &TableSchema) -> Result<Schema, SqlError>;
        fn migrated_table(statement: &str, before: Option<&TableSchema>, after: &TableSchema) -> Result<String, SqlError>;
        fn release() -> Release;
        fn newest_function(query: &Query, context: &Context) -> Option<(&'static str, Release)>;
        fn second_plan_feature(query: &Query, context: &Context) -> Option<&'static str>;
        fn plain_spelling(text: &str) -> Option<String>;
        fn write_selected(statement: &crate::internal::TableStatement, result: &[u8], out: &mut Vec<u8>) -> Result<String, SqlError>;
        fn relation(name: &str, query: &Query, context: &Context) -> Option<Relation>;
        fn words(text: &str) -> Words;
        fn result_schema(query: &Query, context: &Context) -> Result<Option<Schema>, SqlError>;
        fn describe(text: &str, context: &Context, views: &ViewQueries) -> Result<Description, SqlError>;
        fn warnings(query: &Query, context: &Context) -> Vec<String>;
        fn replacement(old: (&Query, &Context), new: (&Query, &Context)) -> Replacement;
        fn check_record(schema: &Schema, record: &bytes::Bytes) -> Result<(), Fault>;
        fn conformer(schema: &Schema) -> Result<Conformer, SqlError>;
        fn table(query: &Query, context: &Context) -> Option<TableInfo>;
        fn view_fetches(select: &Query, context: &Context) -> Vec<ViewFetch>;
        fn copied_columns(query: &Query, context: &Context) -> Vec<(String, Option<Vec<String>>)>;
        fn take_dialect(text: &str) -> Result<Option<(Dialect, String)>, SqlError>;
        fn add_options(text: &str, defaults: RequestDefaults) -> Option<String>;
        fn take_options(text: &str) -> Result<Option<(ServerOptions, String)>, SqlError>;
        fn classifier(table: &Query) -> Option<crate::internal::Classifier>;
        fn partitioner(table: &Query, change_column: Option<String>) -> Option<Partitioner>;
        fn syntax_features(text: &str) -> FeatureNames;
        fn features() -> FeatureNames;
        fn used_features(query: &Query, context: &Context) -> Result<FeatureNames, SqlError>;
    }
}
