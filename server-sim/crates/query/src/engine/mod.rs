//! The interface of a query engine, which parses statements and turns rows into results.

mod basic;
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
pub(crate) mod index;
pub(crate) mod internals;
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

pub use context::{Context, Dialect, Source};
pub use error::SqlError;
pub use finite::{FiniteQuery, ScanRange};
pub use operator::Operator;
pub use row_set::RowSet;
pub use statement::{Command, Kind, Options, Query, Statement};
pub use step::{Output, RowError, Rows, ShardProgress, Step};

use basic::Basic;
use cause::Cause;
use fallback::without_recursion;
use internals::{Internals, Planner};
use std::fmt;

/// A query language implementation.
///
/// An engine implements [`Engine::parse`], [`Engine::plan`] and [`Engine::describe_plan`], or their deprecated
/// counterparts. The default of each calls its counterpart, and returns an error if the engine has neither.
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
    /// The statement is invalid. The error includes the position. Its class is [`SqlError::DIALECT`] if the statement
    /// needs a later dialect.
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

    /// Internal. Returns the dialect of statements that do not choose one.
    #[doc(hidden)]
    fn default_dialect(&self) -> Dialect {
        self.dialect()
    }

    /// Internal.
    #[doc(hidden)]
    fn planner(&self) -> &dyn Planner {
        &Basic
    }

    /// Internal.
    #[doc(hidden)]
    fn internals(&self) -> &dyn Internals {
        &Basic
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
