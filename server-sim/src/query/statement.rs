//! Parses and validates statements that create a query.

use super::definition::{Definition, is_push};
use super::manager::Queries;
use crate::error::{Class, Result, ServerError};
use crate::task::DesiredState;
use hstream_query::engine::{Options, Query, SqlError, Statement};
use std::sync::Arc;

/// Maximum source streams of a query.
const MAX_SOURCES: usize = 16;
/// A push query is stored as this text followed by its `SELECT`. The name of the stream is not used.
pub(super) const PUSH_PREFIX: &str = "CREATE STREAM results AS ";

/// A request to create a query.
#[derive(Debug, Clone)]
pub struct NewQuery {
    /// Name of the query, already validated.
    pub id: String,
    /// `CREATE STREAM … AS SELECT …` or `INSERT INTO … SELECT …`.
    pub sql: String,
    /// Prefix for the stream names in the statement.
    pub namespace: String,
}

/// A parsed statement that creates a query, with the namespace applied to its names.
pub(super) struct NewStatement {
    pub query: Query,
    /// The name of the result stream or view.
    pub result: String,
    pub into: QueryTarget,
    pub options: Options,
    or_replace: bool,
}

/// The kind of output of a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum QueryTarget {
    /// An existing stream.
    Stream,
    /// A stream that is created for the query.
    NewStream,
    /// A view.
    View,
}

/// Converts the error of an invalid or unsupported statement for the client.
pub(crate) fn invalid_sql(error: &SqlError) -> ServerError {
    ServerError::new(Class::InvalidQuerySql, error.to_string())
}

/// Adjusts an error position to exclude a prefix of `columns` characters.
fn without_prefix(error: SqlError, columns: usize) -> SqlError {
    match error.at {
        Some((1, column)) => SqlError { at: Some((1, column.saturating_sub(columns).max(1))), ..error },
        _ => error,
    }
}

impl NewStatement {
    /// Returns `None` for a statement that creates no query.
    fn of(statement: Statement) -> Option<NewStatement> {
        let (query, result, into, options, or_replace) = match statement {
            Statement::CreateStreamAs { name, query, options, or_replace } => {
                (query, name, QueryTarget::NewStream, options, or_replace)
            }
            Statement::InsertSelect { stream, query, options } => {
                (query, stream, QueryTarget::Stream, options, false)
            }
            Statement::CreateView { name, query, options, or_replace } => {
                (query, name, QueryTarget::View, options, or_replace)
            }
            _ => return None,
        };
        Some(NewStatement { query, result, into, options, or_replace })
    }

    /// Returns whether this statement replaces that of `existing`.
    pub fn replaces(&self, existing: &Definition) -> bool {
        let is_same = match self.into {
            QueryTarget::Stream => false,
            QueryTarget::NewStream => existing.result.made.is_some(),
            QueryTarget::View => existing.is_view,
        };
        self.or_replace && is_same && existing.result.name == self.result
    }
}

impl Queries {
    /// Parses and plans the statement of a new query.
    ///
    /// # Errors
    /// Fails if the statement is invalid, creates no query or has too many sources.
    pub(super) fn read(&self, new: &NewQuery) -> Result<NewStatement> {
        let engine = self.context.engine()?;
        let prefix = if is_push(&new.id) { PUSH_PREFIX.len() } else { 0 };
        let wrong = |error| invalid_sql(&without_prefix(error, prefix));
        let statement = engine.read(&new.sql).map_err(wrong)?;
        let mut read = NewStatement::of(statement).ok_or_else(|| {
            let text = "a query is made by CREATE STREAM … AS SELECT …, CREATE VIEW … AS SELECT … or INSERT INTO … SELECT …";
            ServerError::new(Class::WrongExecutionPlan, text)
        })?;
        // Plan now, so that a query that cannot run fails at creation and not in its first run.
        engine.begin(&read.query).map_err(wrong)?;
        let written = [&mut read.result].into_iter().chain(&mut read.options.dead_letters);
        for name in read.query.sources.iter_mut().chain(written) {
            name.insert_str(0, &new.namespace);
        }
        if read.query.sources.len() > MAX_SOURCES {
            let text = format!("a query reads at most {MAX_SOURCES} streams");
            return Err(invalid_sql(&SqlError { class: "Codegen", at: None, text }));
        }
        Ok(read)
    }

    /// Returns the query that an `OR REPLACE` statement replaces: the one that writes its stream or view.
    pub fn replaced_by(&self, sql: &str, namespace: &str) -> Option<String> {
        let mut read = NewStatement::of(self.context.engine().ok()?.read(sql).ok()?)?;
        read.result.insert_str(0, namespace);
        let catalog = self.context.catalog.read();
        let is_replaced =
            |one: &&Arc<Definition>| read.replaces(one) && one.intent.wanted != DesiredState::Deleted;
        catalog.definitions().find(is_replaced).map(|definition| definition.id.clone())
    }
}
