//! The interface of a query engine, which parses statements and turns rows into results.

mod context;
mod error;
mod finite;
mod operator;
mod row_set;
mod statement;
mod step;

pub use context::{Context, Dialect, Source};
pub use error::SqlError;
pub use finite::{FiniteQuery, ScanRange};
pub use operator::Operator;
pub use row_set::RowSet;
pub use statement::{Command, Kind, Options, Query, Statement};
pub use step::{Output, RowError, Rows, ShardProgress, Step};

use std::fmt;

/// A query language implementation.
pub trait Engine: Send + Sync + fmt::Debug + 'static {
    /// Returns the engine's name and version for `--version` and logging.
    fn version(&self) -> String;

    /// Parses one statement. This must be cheap for any input.
    ///
    /// # Errors
    /// The statement is invalid. The error includes the position.
    fn read(&self, text: &str) -> Result<Statement, SqlError>;

    /// Plans a query and returns an operator with empty state.
    ///
    /// # Errors
    /// The query uses a feature that the engine cannot run.
    fn begin(&self, query: &Query) -> Result<Box<dyn Operator>, SqlError>;

    /// Describes the query plan in plain text.
    ///
    /// # Errors
    /// As [`Engine::begin`].
    fn explain(&self, query: &Query) -> Result<String, SqlError>;

    /// Returns the latest dialect that the engine knows.
    fn dialect(&self) -> Dialect {
        Dialect::FIRST
    }

    /// Like [`Engine::read`], with a dialect and parameters. It also knows the statements of later dialects.
    ///
    /// # Errors
    /// The statement is invalid. The class is [`SqlError::DIALECT`] if it needs a later dialect.
    fn parse(&self, text: &str, _context: &Context) -> Result<Command, SqlError> {
        self.read(text).map(Command::Statement)
    }

    /// Like [`Engine::begin`], for a query that [`Engine::parse`] returned with the same context.
    ///
    /// # Errors
    /// As [`Engine::begin`].
    fn plan(&self, query: &Query, _context: &Context) -> Result<Box<dyn Operator>, SqlError> {
        self.begin(query)
    }

    /// Like [`Engine::explain`], for a query that [`Engine::parse`] returned with the same context.
    ///
    /// # Errors
    /// As [`Engine::begin`].
    fn describe_plan(&self, query: &Query, _context: &Context) -> Result<String, SqlError> {
        self.explain(query)
    }

    /// Returns the name and the expression of each result column. `*` stands for the fields of the source record.
    ///
    /// # Errors
    /// As [`Engine::begin`].
    fn columns(&self, _query: &Query, _context: &Context) -> Result<Vec<(String, String)>, SqlError> {
        Ok(Vec::new())
    }

    /// Returns the result columns that identify a row of a view, or `None` if its columns do not determine them. The list is
    /// empty if the view has at most one row.
    ///
    /// # Errors
    /// As [`Engine::begin`].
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
        Err(SqlError { class: "Codegen", at: None, text: "a SELECT needs a FROM clause".to_owned() })
    }

    /// Plans a `SELECT` that reads the current contents of its sources, and then ends.
    ///
    /// The query fails once it needs more than `max_bytes` of memory.
    ///
    /// # Errors
    /// As [`Engine::begin`].
    fn plan_finite(
        &self,
        _select: &Query,
        _context: &Context,
        _max_bytes: usize,
    ) -> Result<Box<dyn FiniteQuery>, SqlError> {
        let text = "this engine cannot read stored records: end the statement with EMIT CHANGES".to_owned();
        Err(SqlError { class: "Codegen", at: None, text })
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
