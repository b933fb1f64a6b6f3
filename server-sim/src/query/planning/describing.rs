//! Describes a statement of a PostgreSQL session, after checking that its sources exist and may be read.

use super::parsed::Parsed;
use super::stalling::without_stalling;
use crate::auth::{Principal, Right};
use crate::error::{Class, Result, ServerError};
use crate::query::definitions::definition::Definition;
use crate::query::running::manager::Queries;
use hstream_query::engine::{Action, Description, ViewQueries};
use std::sync::Arc;

impl Queries {
    /// Returns the view or the table behind each source of a `SELECT`, or the table of a change, according to this
    /// node's catalog.
    pub(crate) fn views_of(&self, action: &Action) -> Vec<Option<Arc<Definition>>> {
        if let Action::ChangeTable(change) = action {
            return vec![self.table_of_stream(&change.table)];
        }
        let Action::Select { query, emits, .. } = action else { return Vec::new() };
        let view = |name: &String| match emits {
            true => self.view_as_source(name),
            false => self.context.catalog.read().view(name).cloned(),
        };
        query.sources.iter().map(view).collect()
    }

    /// Describes the statement that [`Queries::parse`] has returned. `views` is from [`Queries::views_of`].
    ///
    /// # Errors
    /// [`Class::StreamNotFound`], [`Class::PermissionDenied`], [`Class::InvalidQuerySql`]; store errors.
    pub(crate) async fn describe_statement(
        &self,
        caller: &Principal,
        action: &Action,
        Parsed { plain_text: text, context, .. }: &Parsed,
        views: &[Option<Arc<Definition>>],
    ) -> Result<Description> {
        let mut untyped = ViewQueries::new();
        match action {
            Action::Select { query, .. } => {
                for (name, view) in query.sources.iter().zip(views) {
                    let Some(view) = view else {
                        self.check_stream_exists(caller, Right::Read, name).await?;
                        continue;
                    };
                    view.check_select(caller)?;
                    let mut columns =
                        context.schemas.get(name).into_iter().flat_map(|schema| &schema.columns);
                    if !view.is_table && columns.any(|column| column.data_type.is_empty()) {
                        untyped.insert(name.clone(), self.stored(view)?);
                    }
                }
            }
            Action::Insert { stream, .. } => {
                // The run checks the right to write, and audits its refusal.
                if caller.check(Right::Write, stream).is_ok() {
                    self.check_stream_exists(caller, Right::Write, stream).await?;
                }
                if !text.contains(['$', '?']) {
                    return Ok(Description::default());
                }
            }
            _ => {}
        }
        let engine = self.context.engine();
        without_stalling(text, context, || engine.describe(text, context, &untyped))
            .map_err(|error| self.sql_error(&error))
    }

    /// Replaces the error for a missing stream if the caller sees a view of that name, or a table that follows another
    /// stream.
    pub(crate) fn explain_missing_target(
        &self,
        caller: &Principal,
        name: &str,
        error: ServerError,
    ) -> ServerError {
        let is_view = self.view_as_source(name).is_some_and(|view| view.check_see(caller).is_ok());
        if !is_view || error.class() != Some(Class::StreamNotFound) {
            return error;
        }
        ServerError::new(
            Class::InvalidSqlStatement,
            format!("{name} gets its rows from its source: write them there"),
        )
    }

    /// Only a caller that may see the name learns that it is missing.
    pub(crate) async fn check_stream_exists(
        &self,
        caller: &Principal,
        right: Right,
        name: &str,
    ) -> Result<()> {
        if caller.check(Right::Describe, name).is_ok() && self.context.streams.find(name).await?.is_none() {
            return Err(self.explain_missing_target(
                caller,
                name,
                ServerError::new(Class::StreamNotFound, name),
            ));
        }
        caller.check(right, name)
    }
}
