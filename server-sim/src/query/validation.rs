//! Parses and plans the statement of a new query, so that a query that cannot run fails at creation.

use super::definition::{Definition, is_push};
use super::manager::Queries;
use super::statement::{NewQuery, NewStatement};
use crate::error::{Class, Result, ServerError};
use hstream_query::engine::{Command, Context, Dialect, SqlError, Statement};

/// Makes a continuous query of any `SELECT`, with or without `EMIT`. The name of the stream is not used.
const PUSH_PREFIX: &str = "CREATE STREAM results AS ";

impl Queries {
    /// Parses the statement of a new query.
    ///
    /// # Errors
    /// Fails if the statement is invalid or creates no query.
    pub(super) fn validate(&self, new: &NewQuery) -> Result<NewStatement> {
        if is_push(&new.id) { self.parse_push(new) } else { self.parse_new(new) }
    }

    /// Plans a new definition, whose sources are resolved. `written` is the statement as the user wrote it.
    pub(super) fn check_plan(&self, definition: &Definition, written: &str) -> Result<()> {
        // A push query may have got a prefix.
        let prefix = definition.sql.len().saturating_sub(written.len());
        self.context
            .plan(definition)
            .map(drop)
            .map_err(|error| self.sql_error(&without_prefix(error, prefix)))
    }

    fn parse_new(&self, new: &NewQuery) -> Result<NewStatement> {
        let (command, context) = self.parse_in(&new.namespace, &new.sql, &new.parameters)?;
        NewStatement::of(command, &new.sql, &context, &new.namespace).ok_or_else(no_query)
    }

    /// From [`Dialect::STANDARD`] on, a push query is stored as it is, because `CREATE STREAM` refuses `LIMIT`.
    fn parse_push(&self, new: &NewQuery) -> Result<NewStatement> {
        let engine = self.context.engine()?;
        let context = Context::new(self.dialect()).with_parameters(&new.parameters);
        let mut plain_error = None;
        if context.dialect >= Dialect::STANDARD {
            match engine.parse(&new.sql, &context) {
                Ok(Command::Statement(Statement::Select { query, emits: true, options })) => {
                    return Ok(NewStatement::of_push(query, options, &new.sql, context));
                }
                other => plain_error = other.err(),
            }
        }
        let sql = format!("{PUSH_PREFIX}{}", new.sql);
        let command = engine.parse(&sql, &context).map_err(|error| {
            self.sql_error(&plain_error.unwrap_or_else(|| without_prefix(error, PUSH_PREFIX.len())))
        })?;
        NewStatement::of(command, &sql, &context, "").ok_or_else(no_query)
    }

    /// Returns the sources of a `SELECT` that is valid as a push query.
    pub fn push_sources(&self, select: &str, parameters: &str) -> Option<Vec<String>> {
        let (sql, parameters) = (select.to_owned(), parameters.to_owned());
        let new = NewQuery { id: String::new(), sql, namespace: String::new(), parameters };
        Some(self.parse_push(&new).ok()?.query.sources)
    }

    /// Returns the query that an `OR REPLACE` statement replaces: the one that writes its stream or view.
    pub fn replaced_by(&self, sql: &str, namespace: &str, parameters: &str) -> Option<String> {
        let (command, context) = self.parse_in(namespace, sql, parameters).ok()?;
        Some(self.replaced(&NewStatement::of(command, sql, &context, namespace)?)?.id.clone())
    }
}

fn no_query() -> ServerError {
    let text =
        "a query is made by CREATE STREAM … AS SELECT …, CREATE VIEW … AS SELECT … or INSERT INTO … SELECT …";
    ServerError::new(Class::WrongExecutionPlan, text)
}

/// Adjusts an error position to exclude a prefix of `columns` characters.
fn without_prefix(error: SqlError, columns: usize) -> SqlError {
    match error.at {
        Some((1, column)) => SqlError { at: Some((1, column.saturating_sub(columns).max(1))), ..error },
        _ => error,
    }
}
