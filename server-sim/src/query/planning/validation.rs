//! Parses and plans the statement of a new query, so that a query that cannot run fails at creation.

use super::dialects::{Choice, SqlText};
use crate::auth::Principal;
use crate::error::{Class, Result, ServerError};
use crate::query::definitions::definition::{Definition, is_push};
use crate::query::definitions::statement::{NewQuery, NewStatement};
use crate::query::running::manager::Queries;
use hstream_query::engine::{Command, SqlError, Statement};
use hstream_query::internal::Words;

/// Makes a continuous query of any `SELECT`, with or without `EMIT`. The name of the stream is not used.
const PUSH_PREFIX: &str = "CREATE STREAM results AS ";

impl Queries {
    /// Parses the statement of a new query.
    ///
    /// # Errors
    /// Fails if the statement is invalid or creates no query.
    pub(in crate::query) fn validate(&self, caller: &Principal, new: &NewQuery) -> Result<NewStatement> {
        if is_push(&new.id) {
            self.parse_push(caller, new.text())
        } else {
            self.parse_new(caller, new.text())
        }
    }

    /// Plans a new definition, whose sources are resolved, and checks that all nodes have its functions.
    pub(in crate::query) fn check_plan(&self, definition: &mut Definition) -> Result<()> {
        let has_prefix = definition.is_push() && definition.sql.starts_with(PUSH_PREFIX);
        let prefix = if has_prefix { PUSH_PREFIX.len() } else { 0 };
        self.context.plan(definition).map_err(|error| self.sql_error(&without_prefix(error, prefix)))?;
        self.require_functions(definition)
    }

    fn parse_new(&self, caller: &Principal, sql: SqlText<'_>) -> Result<NewStatement> {
        let (command, Choice { text, context, options, .. }) = self.parse_chosen(caller, sql)?;
        NewStatement::of(command, &text, &context, sql.namespace)
            .map(|new| new.with_options(options))
            .ok_or_else(no_query)
    }

    /// A push query is stored as it is if its rules allow that, because `CREATE STREAM` refuses `LIMIT`.
    fn parse_push(&self, caller: &Principal, select: SqlText<'_>) -> Result<NewStatement> {
        let engine = self.context.engine()?;
        let words = Words { is_read: false, ..engine.words(select.text) };
        let Choice { text, context, .. } = self.choose(select, &self.known_names(caller, &words, ""))?;
        let is_plain = context.rules().stores_push_as_select;
        let plain_error = match engine.parse(&text, &context) {
            Ok(Command::Statement(Statement::Select { query, emits: true, options })) if is_plain => {
                return Ok(NewStatement::of_push(query, options, &text, context));
            }
            other => other.err().filter(|error| is_plain || error.class == SqlError::DIALECT),
        };
        let sql = format!("{PUSH_PREFIX}{text}");
        let command = engine.parse(&sql, &context).map_err(|error| {
            self.sql_error(&plain_error.unwrap_or_else(|| without_prefix(error, PUSH_PREFIX.len())))
        })?;
        NewStatement::of(command, &sql, &context, "").ok_or_else(no_query)
    }

    /// Returns the sources of a `SELECT` that is valid as a push query.
    pub fn push_sources(&self, caller: &Principal, select: &str, parameters: &str) -> Option<Vec<String>> {
        let select = SqlText { parameters, ..SqlText::new(select, self.default_dialect()) };
        Some(self.parse_push(caller, select).ok()?.query.sources)
    }

    /// Returns the query that an `OR REPLACE` statement replaces: the one that writes its stream or view.
    pub fn replaced_by(&self, caller: &Principal, sql: SqlText<'_>) -> Option<String> {
        Some(self.replaced(&self.parse_new(caller, sql).ok()?)?.id.clone())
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
