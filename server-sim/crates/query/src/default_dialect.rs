//! An engine decorator that sets the dialect of statements that do not choose one.

use crate::engine::{
    Action, Binding, Classifier, Conformer, Context, Description, Dialect, Engine, FeatureNames, FiniteQuery,
    FunctionInfo, IndexedSource, Operator, Outline, Partitioner, Query, Relation, Release, Replacement,
    RowSet, Schema, SqlError, TableInfo, TableSchema, TableStatement, ViewFetch, ViewQueries, Withdrawal,
    Words,
};
use hstreamdb_proto::sql_error::Fault;
use std::sync::Arc;

/// An engine with another default dialect. It carries `--sql-dialect`.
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
        fn dialect() -> Dialect;
        fn parse(text: &str, context: &Context) -> Result<Action, SqlError>;
        fn columns(query: &Query, context: &Context) -> Result<Vec<(String, String)>, SqlError>;
        fn key_columns(view: &Query, context: &Context) -> Result<Option<Vec<String>>, SqlError>;
        fn keeps_groups(old: (&Query, &Context), new: (&Query, &Context)) -> bool;
        fn is_pipeline(query: &Query, context: &Context) -> bool;
        fn evaluate(select: &Query, context: &Context) -> Result<Box<dyn RowSet>, SqlError>;
        fn plan_finite(select: &Query, context: &Context, max_bytes: usize) -> Result<Box<dyn FiniteQuery>, SqlError>;
        fn is_view_read(select: &Query, context: &Context) -> bool;
        fn functions() -> Vec<FunctionInfo>;
        fn release() -> Release;
        fn features() -> FeatureNames;
        fn bind(query: &Query, context: &Context) -> Result<Binding, SqlError>;
        fn outline(text: &str) -> Result<Arc<Outline>, SqlError>;
        fn prepared_change(context: &Context) -> Option<Action>;
        fn syntax_features(text: &str) -> FeatureNames;
        fn words(text: &str) -> Words;
        fn result_schema(query: &Query, context: &Context) -> Result<Option<Schema>, SqlError>;
        fn describe(text: &str, context: &Context, views: &ViewQueries) -> Result<Description, SqlError>;
        fn catalog_yields(name: &str) -> bool;
        fn plain_spelling(text: &str) -> Option<String>;
        fn unqualified_name(text: &str) -> Option<usize>;
        fn write_selected(
            statement: &TableStatement, result: &[u8], out: &mut Vec<u8>
        ) -> Result<String, SqlError>;
        fn relation(name: &str, query: &Query, context: &Context) -> Option<Relation>;
        fn volatile_columns(view: &Query, context: &Context) -> Result<Vec<String>, SqlError>;
        fn indexed_plan(
            select: &Query, context: &Context, sources: &[Option<IndexedSource>]
        ) -> Option<String>;
        fn check_record(schema: &Schema, record: &bytes::Bytes) -> Result<(), Fault>;
        fn conformer(schema: &Schema) -> Result<Conformer, SqlError>;
        fn change_checker(table: &Query) -> Result<Conformer, SqlError>;
        fn table(query: &Query, context: &Context) -> Option<TableInfo>;
        fn source_schema(source: &TableSchema) -> Result<Schema, SqlError>;
        fn migrated_table(
            statement: &str, before: Option<&TableSchema>, after: &TableSchema
        ) -> Result<String, SqlError>;
        fn classifier(table: &Query) -> Option<Classifier>;
        fn partitioner(table: &Query, change_column: Option<String>) -> Option<Partitioner>;
        fn view_fetches(select: &Query, context: &Context) -> Vec<ViewFetch>;
        fn copied_columns(query: &Query, context: &Context) -> Vec<(String, Option<Vec<String>>)>;
        fn withdrawal(query: &Query, context: &Context) -> Option<Withdrawal>;
        fn replacement(old: (&Query, &Context), new: (&Query, &Context)) -> Replacement;
    }
}
