//! What a text says that makes a query.

use super::definition::{Definition, is_push};
use super::manager::Queries;
use crate::error::{Class, Result, ServerError};
use crate::task::DesiredState;
use hstream_query::engine::{Options, Query, SqlError, Statement};
use std::sync::Arc;

/// Most streams that a query reads.
const MAX_SOURCES: usize = 16;
/// A push query is stored as this text followed by its `SELECT`. The name of the stream is not used.
pub(super) const PUSH_PREFIX: &str = "CREATE STREAM results AS ";

/// What a creator asks for.
#[derive(Debug, Clone)]
pub struct NewQuery {
    /// Name of the query, already validated.
    pub id: String,
    /// `CREATE STREAM … AS SELECT …` or `INSERT INTO … SELECT …`.
    pub sql: String,
    /// What stands before the names of streams in the statement.
    pub namespace: String,
}

/// A statement that makes a query, with the names of its namespace.
pub(super) struct NewStatement {
    pub query: Query,
    /// The name of the stream or view that it fills.
    pub result: String,
    pub into: QueryTarget,
    pub options: Options,
    or_replace: bool,
}

/// What a query fills.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum QueryTarget {
    /// A stream that exists.
    Stream,
    /// A stream that is made for it.
    NewStream,
    /// A view.
    View,
}

/// What the author of a text is told that is no SQL, or none that runs.
pub(crate) fn invalid_sql(error: &SqlError) -> ServerError {
    ServerError::new(Class::InvalidQuerySql, error.to_string())
}

/// The error with its position in the text that follows a prefix of so many columns.
fn without_prefix(error: SqlError, columns: usize) -> SqlError {
    match error.at {
        Some((1, column)) => SqlError { at: Some((1, column.saturating_sub(columns).max(1))), ..error },
        _ => error,
    }
}

impl NewStatement {
    /// Nothing for a statement that makes no query.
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

    /// Whether it gives this query another statement.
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
    /// The query in the text of a definition.
    ///
    /// # Errors
    /// What is wrong with it.
    pub(super) fn read(&self, new: &NewQuery) -> Result<NewStatement> {
        let engine = self.context.engine()?;
        let prefix = if is_push(&new.id) { PUSH_PREFIX.len() } else { 0 };
        let wrong = |error| invalid_sql(&without_prefix(error, prefix));
        let statement = engine.read(&new.sql).map_err(wrong)?;
        let mut read = NewStatement::of(statement).ok_or_else(|| {
            let text = "a query is made by CREATE STREAM … AS SELECT …, CREATE VIEW … AS SELECT … or INSERT INTO … SELECT …";
            ServerError::new(Class::WrongExecutionPlan, text)
        })?;
        // What cannot run is refused now, and not by the first run.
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

    /// The query that a statement with `OR REPLACE` is about: the one that fills its stream or view.
    pub fn replaced_by(&self, sql: &str, namespace: &str) -> Option<String> {
        let mut read = NewStatement::of(self.context.engine().ok()?.read(sql).ok()?)?;
        read.result.insert_str(0, namespace);
        let catalog = self.context.catalog.read();
        let is_replaced =
            |one: &&Arc<Definition>| read.replaces(one) && one.intent.wanted != DesiredState::Deleted;
        catalog.definitions().find(is_replaced).map(|definition| definition.id.clone())
    }
}
