//! Repeats the stored statement of a query, so that it gets the current definitions of its sources.

use super::dependents::Dependency;
use crate::auth::Principal;
use crate::error::{Code, Result, ServerError};
use crate::query::definitions::catalog::Planned;
use crate::query::definitions::definition::Definition;
use crate::query::definitions::inputs::ViewCopy;
use crate::query::definitions::statement::NewStatement;
use crate::query::planning::parsed::SqlText;
use crate::query::planning::settings::Settings;
use crate::query::running::manager::Queries;
use crate::task::DesiredState;
use hstream_query::engine::{Action, ServerOptions, StatePolicy};
use std::sync::Arc;

impl Definition {
    /// Whether the query names only views and tables, so that it is computed from their current rows.
    pub(crate) fn names_no_stream(&self) -> bool {
        self.named_sources().iter().all(|(_, is_view)| *is_view)
    }

    /// Returns the reason why a query cannot be refreshed, with the remedy.
    pub(crate) fn refresh_obstacle(&self) -> Option<String> {
        let subject = self.reader_id();
        let id = &self.id;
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
        options: ServerOptions,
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
        let mut statement = self.as_new(caller, &before, options.state, &Planned::new())?;
        statement.server_options.online = options.online;
        let replaced = self.replace(caller, statement, &query, claim).await;
        self.end_pending_hold(id).await;
        replaced?;
        let after = self.manager.find(id).await?;
        let lost_key = self.changing_key(&after).filter(|_| self.changing_key(&before).is_none());
        Ok(after.notice.clone().into_iter().chain(lost_key).collect())
    }

    /// Parses the statement of a query with the current columns of its sources.
    pub(super) fn as_new(
        &self,
        caller: &Principal,
        query: &Definition,
        state: Option<StatePolicy>,
        planned: &Planned,
    ) -> Result<NewStatement> {
        let context = query.context();
        let action =
            self.context.engine().parse(&query.sql, &context).map_err(|error| self.sql_error(&error))?;
        let namespace = match action {
            Action::CreateQuery(written) => query.result.name.strip_suffix(&written.name),
            _ => None,
        };
        let text =
            SqlText::new(&query.sql, Settings { strict: Some(query.is_strict()), ..Settings::new(None) });
        let text =
            SqlText { parameters: &context.parameters, namespace: namespace.unwrap_or_default(), ..text };
        let (action, parsed) = self.parse_planned(caller, text, planned)?;
        let mut statement = parsed.new_statement(action)?;
        statement.sql.clone_from(&query.sql);
        (statement.server_options.state, statement.is_refresh) = (state, true);
        // The query has already started there. A view starts again only if it would otherwise lose its state.
        statement.options.from_earliest = false;
        Ok(statement)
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
        Ok(self.manager.definition(id).is_some_and(|query| self.is_outdated_by(&query, &Planned::new())))
    }

    /// Like [`Queries::is_outdated`], once some views and tables have other definitions.
    pub(super) fn is_outdated_by(&self, query: &Definition, planned: &Planned) -> bool {
        let engine = self.context.engine();
        let differs = |copy: &ViewCopy| {
            let stored = || self.context.catalog.read().view(&copy.name).cloned();
            match planned.get(&copy.name).cloned().or_else(stored) {
                // A refresh would cost such a query its state, and gain nothing.
                Some(now) if now.is_table && now.sql != copy.sql => {
                    !self.context.is_unaffected(query, copy, &now)
                }
                now => now.is_none_or(|now| !now.to_copy().is_same(copy, engine)),
            }
        };
        query.copies().any(differs)
    }

    /// Whether `--pause-queries` has yet to pause a query. A refresh would start it instead.
    pub(crate) fn awaits_pause(&self, id: &str) -> bool {
        self.manager.definition(id).is_some_and(|query| self.paused_start.applies_to(&query))
    }
}
