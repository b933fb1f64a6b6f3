//! Parses and plans the statement of a new query, so that a query that cannot run fails at creation.

use super::parsed::{Parsed, SqlText};
use super::settings::Settings;
use crate::auth::Principal;
use crate::error::{Class, Result, ServerError};
use crate::query::definitions::definition::Definition;
use crate::query::definitions::statement::NewStatement;
use crate::query::running::manager::Queries;
use hstream_query::engine::{Action, Binding, QueryCreation, SqlError};

/// Makes a continuous query of any `SELECT`, with or without `EMIT`. The name of the stream is not used.
const PUSH_PREFIX: &str = "CREATE STREAM results AS ";

impl Queries {
    /// Plans a new definition, whose sources are resolved, and checks that all nodes have its functions.
    pub(in crate::query) fn check_plan(&self, definition: &mut Definition) -> Result<Binding> {
        let has_prefix = definition.is_push() && definition.sql.starts_with(PUSH_PREFIX);
        let prefix = if has_prefix { PUSH_PREFIX.len() } else { 0 };
        self.context.plan(definition).map_err(|error| self.sql_error(&without_prefix(error, prefix)))?;
        let bound = self.binding(definition)?;
        self.require_functions(definition, &bound).map(|()| bound)
    }

    /// A push query is stored as it is if its rules allow that, because `CREATE STREAM` refuses `LIMIT`.
    pub(super) fn parse_push(&self, parsed: Parsed) -> Result<(Action, Parsed)> {
        let engine = self.context.engine();
        let is_plain = parsed.context.rules().stores_push_as_select;
        let plain_error = match engine.parse(&parsed.plain_text, &parsed.context) {
            Ok(select @ Action::Select { emits: true, .. }) if is_plain => return Ok((select, parsed)),
            Ok(_) => None,
            Err(error) => (is_plain || error.class == SqlError::DIALECT).then_some(error),
        };
        let sql = format!("{PUSH_PREFIX}{}", parsed.plain_text);
        let action = engine.parse(&sql, &parsed.context).map_err(|error| {
            self.sql_error(&plain_error.unwrap_or_else(|| without_prefix(error, PUSH_PREFIX.len())))
        })?;
        Ok((action, Parsed { plain_text: sql.into(), ..parsed }))
    }

    /// Returns the sources of a `SELECT` that is valid as a push query.
    pub fn push_sources(&self, caller: &Principal, select: &str, parameters: &str) -> Option<Vec<String>> {
        let select =
            SqlText { parameters, ..SqlText::new(select, Settings { is_push: true, ..self.settings() }) };
        let (action, parsed) = self.parse_cached(caller, select).ok()?;
        Some(parsed.new_statement(action).ok()?.query.sources)
    }
}

impl Parsed {
    /// # Errors
    /// The statement creates no query.
    pub(crate) fn new_statement(&self, action: Action) -> Result<NewStatement> {
        let Parsed { plain_text, context, .. } = self;
        match action {
            Action::Select { query, options, .. } if self.settings.is_push => {
                Ok(NewStatement::of_push(query, options, plain_text, context.clone()))
            }
            Action::CreateQuery(creation) => Ok(self.statement_of(creation)),
            _ => Err(no_query()),
        }
    }

    pub(crate) fn statement_of(&self, creation: QueryCreation) -> NewStatement {
        NewStatement::of(creation, &self.plain_text, &self.context, &self.namespace)
            .with_options(self.options)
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
