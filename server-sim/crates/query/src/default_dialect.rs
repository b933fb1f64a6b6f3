//! An engine decorator that sets the dialect of statements that do not choose one.

use crate::engine::internals::{Internals, Planner};
use crate::engine::{
    Command, Context, Dialect, Engine, FiniteQuery, FunctionInfo, Operator, Query, RowSet, SqlError,
    Statement,
};
use std::sync::Arc;

/// An engine with another default dialect. It carries `--sql-dialect`, because a node's configuration cannot gain a
/// field.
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
        fn planner() -> &dyn Planner;
        fn internals() -> &dyn Internals;
    }
}
