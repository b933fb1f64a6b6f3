//! Repeats the stored statement of a query, so that it gets the current definitions of its sources.

use super::dependents::Dependency;
use crate::auth::Principal;
use crate::error::{Code, Result, ServerError};
use crate::query::definitions::definition::Definition;
use crate::query::definitions::inputs::ViewCopy;
use crate::query::definitions::statement::NewStatement;
use crate::query::planning::parsed::SqlText;
use crate::query::planning::settings::Settings;
use crate::query::running::manager::Queries;
use crate::task::DesiredState;
use hstream_query::internal::StatePolicy;
use std::sync::Arc;

impl Definition {
    /// Returns the reason why a query cannot be refreshed, with the remedy.
    pub(crate) fn refresh_obstacle(&self) -> Option<String> {
        let (subject, id) = (self.reader_id(), &self.id);
        if self.copies().any(|copy| self.fed_view(&copy.name).is_some()) {
            return Some(format!(
                "{subject} was not refreshed, because it feeds a sink; reset the sink, which replaces its rows"
            ));
        }
        (self.intent.wanted != DesiredState::Running).then(|| {
            format!("{subject} was not refreshed, because it is stopped; run RESUME QUERY {id} and REFRESH QUERY {id}")
        })
    }
}

impl Queries {
    /// Refreshes a query that this node serves, and returns warnings. A table has nothing to refresh.
    ///
    /// # Errors
    /// As [`Queries::create`]; `FAILED_PRECONDITION` for a [`Definition::refresh_obstacle`].
    pub(crate) async fn refresh(
        &self,
        caller: &Principal,
        id: &str,
        state: Option<StatePolicy>,
    ) -> Result<Vec<String>> {
        self.named(id).await?.check_change(caller)?;
        self.refresh_names().await;
        let query = self.manager.entry(id);
        let _turn = query.turn.lock().await;
        let claim = self.manager.claim(id).await?;
        let before = self.manager.find(id).await?;
        before.check_create(caller)?;
        if before.is_table || !before.rules().knows_columns {
            return Ok(Vec::new());
        }
        if let Some(text) = before.refresh_obstacle() {
            return Err(ServerError::plain(Code::FailedPrecondition, text));
        }
        let mut statement = self.as_new(caller, &before)?;
        statement.sql.clone_from(&before.sql);
        (statement.server_options.state, statement.is_refresh) = (state, true);
        // The query has already started there. Starting again would repeat its results or its lookups.
        statement.options.from_earliest = false;
        let replaced = self.replace(caller, statement, &query, claim).await;
        self.end_pending_hold(id).await;
        replaced?;
        Ok(Vec::from_iter(self.manager.find(id).await?.notice.clone()))
    }

    /// Parses the statement of a query with the current columns of its sources.
    fn as_new(&self, caller: &Principal, query: &Definition) -> Result<NewStatement> {
        let context = query.context();
        let command =
            self.context.engine()?.parse(&query.sql, &context).map_err(|error| self.sql_error(&error))?;
        let written = NewStatement::of(command, &query.sql, &context, "");
        let namespace = written.and_then(|written| query.result.name.strip_suffix(&written.result));
        let text =
            SqlText::new(&query.sql, Settings { strict: Some(query.is_strict()), ..Settings::new(None) });
        let text =
            SqlText { parameters: &context.parameters, namespace: namespace.unwrap_or_default(), ..text };
        self.parse_cached(caller, text).and_then(|(command, parsed)| parsed.new_statement(command))
    }

    /// Lists the stored queries that read a view directly or through others. Each follows the views that it reads.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` if the caller may not replace one of them; store errors.
    pub(crate) async fn readers_in_order(
        &self,
        caller: &Principal,
        view: &Definition,
    ) -> Result<Vec<Arc<Definition>>> {
        let mut readers = self.dependents(caller, Dependency { view: Some(view), stream: None }).await?;
        readers.iter().try_for_each(|reader| reader.check_create(caller))?;
        readers.reverse();
        Ok(readers)
    }

    /// Whether the results of a query depend on an earlier definition of a view or a table. Reflects all earlier writes
    /// of any node.
    ///
    /// # Errors
    /// Store errors.
    pub(crate) async fn is_outdated(&self, id: &str) -> Result<bool> {
        self.context.catalog.catch_up().await?;
        let Some(query) = self.manager.definition(id) else { return Ok(false) };
        let differs = |copy: &ViewCopy| {
            let current = self.context.catalog.read().view(&copy.name).cloned();
            match current.filter(|now| now.is_table && now.sql != copy.sql) {
                // A refresh would cost such a query its state, and gain nothing.
                Some(altered) => !self.context.is_unaffected(&query, copy, &altered),
                None => self.context.change_of(copy).is_some(),
            }
        };
        Ok(query.copies().any(differs))
    }
}
