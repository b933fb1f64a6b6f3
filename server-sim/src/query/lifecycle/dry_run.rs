//! Plans the change of a view or a table and the refreshes of its readers, without any effect.

use super::replacing::Bound;
use crate::auth::Principal;
use crate::error::Result;
use crate::query::definitions::catalog::Planned;
use crate::query::definitions::definition::Definition;
use crate::query::definitions::statement::NewStatement;
use crate::query::planning::parsed::Parsed;
use crate::query::running::manager::Queries;
use hstream_query::engine::{Action, StatePolicy};
use std::sync::Arc;

/// The definitions that a statement would have stored so far. Each method fails as the real step would.
pub(crate) struct DryRun<'a> {
    queries: &'a Queries,
    caller: &'a Principal,
    planned: Planned,
    /// The tables that cannot take the new results of a query, each with a cause.
    pub misfit_tables: Vec<(Arc<Definition>, String)>,
}

impl<'a> DryRun<'a> {
    /// Plans a `CREATE OR REPLACE`, an `ALTER TABLE` or a `REFRESH` of `view`.
    pub async fn of(
        queries: &'a Queries,
        caller: &'a Principal,
        view: &Definition,
        (action, parsed): (&Action, &Parsed),
    ) -> Result<DryRun<'a>> {
        let mut run = DryRun { queries, caller, planned: Planned::new(), misfit_tables: Vec::new() };
        match action {
            Action::AlterTable(change) => {
                let mut after = view.clone();
                after.sql.clone_from(&change.statement);
                queries.plan_altered(caller, &mut after)?;
                run.enter(after);
            }
            Action::Refresh(..) if view.is_table || !view.rules().knows_columns => {}
            Action::Refresh(..) => run.refresh(view, parsed.options.state).await?,
            _ => run.replace(view, &parsed.new_statement(action.clone())?).await?,
        }
        Ok(run)
    }

    /// Whether a view would get a definition that its readers notice.
    pub fn changes(&self, view: &Definition) -> bool {
        let engine = self.queries.context.engine();
        let planned = self.planned.get(&view.result.name);
        planned.is_some_and(|after| !after.to_copy().is_same(&view.to_copy(), engine))
    }

    pub fn outdates(&self, reader: &Definition) -> bool {
        self.queries.is_outdated_by(reader, &self.planned)
    }

    /// Like [`Queries::feed_key`], for the definition that a view would have.
    pub async fn feed_key(&self, view: &str) -> Result<Option<Vec<String>>> {
        match self.planned.get(view) {
            Some(planned) => self.queries.key_in_feed(planned),
            None => self.queries.feed_key(self.caller, view).await,
        }
    }

    /// Plans the refresh of a query. It must follow those of the views that it reads.
    pub async fn refresh(&mut self, query: &Definition, state: Option<StatePolicy>) -> Result<()> {
        let statement = self.queries.as_new(self.caller, query, state, &self.planned)?;
        self.replace(query, &statement).await
    }

    /// Checks that the statement of a query stays valid. It is not refreshed, so the caller needs no right to it.
    pub async fn bind(&self, query: &Definition) -> Result<()> {
        let server = Principal::anonymous();
        let statement = self.queries.as_new(&server, query, None, &self.planned)?;
        self.queries.bind_replacement(&server, query, &statement, &self.planned, &[]).await.map(drop)
    }

    async fn replace(&mut self, before: &Definition, statement: &NewStatement) -> Result<()> {
        let (Bound { after, .. }, _) =
            self.queries.plan_replacement(self.caller, before, statement, &self.planned).await?;
        self.queries.check_cycle(&after)?;
        self.misfit_tables.extend(self.queries.misfit_tables(before, &after));
        self.enter(after);
        Ok(())
    }

    fn enter(&mut self, query: Definition) {
        if query.is_view {
            self.planned.insert(query.result.name.clone(), Arc::new(query));
        }
    }
}
