//! Replaces the statement of a query.
//!
//! The query usually continues from its journal. It gets a copy of that journal when it moves to a later dialect or
//! plan, a copy without state when a pipeline changes, and an empty journal when a view is rebuilt.

use super::continuation::Continuation;
use super::seeding::{copy_journal, copy_journal_without_state, write_seed};
use super::side_effects::recreated_source;
use crate::auth::Principal;
use crate::cluster::ownership::Claim;
use crate::error::Result;
use crate::query::definitions::catalog::Planned;
use crate::query::definitions::definition::{Definition, Source};
use crate::query::definitions::inputs::Input;
use crate::query::definitions::statement::NewStatement;
use crate::query::planning::resolving::Resolved;
use crate::query::running::handle::QueryHandle;
use crate::query::running::manager::{FLUSH_TIMEOUT, Queries};
use crate::query::running::run_loop::flush_results;
use crate::store::now_ms;
use crate::task::{DesiredState, TaskHandle as _, checkpoint, new_task};
use hstream_query::ViewState;
use hstream_query::internal::StatePolicy;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::time::timeout;

impl Queries {
    /// Returns the new definition of a query, its sources, and the warning about its plan. It changes nothing.
    pub(super) async fn bind_replacement(
        &self,
        caller: &Principal,
        before: &Definition,
        statement: &NewStatement,
        planned: &Planned,
    ) -> Result<(Definition, Resolved, Option<String>)> {
        self.check_replaceable(before, &statement.context)?;
        before.check_create(caller)?;
        let mut after = before.clone();
        after.set_statement(statement.sql.clone(), &statement.context);
        if statement.server_options.skip_errors == Some(false) {
            after.stop_skipping_errors(now_ms());
        }
        let resolved =
            self.resolve_planned(caller, &statement.query, statement.context.rules(), planned).await?;
        resolved.store_in(&mut after);
        let schemas = resolved.schemas(&statement.namespace);
        let is_unchanged = statement.server_options.state != Some(StatePolicy::Discard)
            && statement.repeats(&**self.context.engine()?, before);
        let plan_notice = if is_unchanged {
            self.choose_plan_again(&mut after, schemas)?
        } else {
            self.choose_plan(&mut after, schemas)?
        };
        self.require_deletions(&mut after);
        after.dead_letters = self.dead_letters(caller, statement).await?;
        after.check_create(caller)?;
        after.set_hold(caller, statement.server_options.holds_records, Some(before))?;
        if !statement.is_refresh {
            after.belongs_to(caller);
        }
        after.terminated = false;
        Ok((after, resolved, plan_notice))
    }

    /// Decides on the state of a bound replacement, and enters its origin in `after`. It changes nothing else.
    pub(super) async fn plan_replacement(
        &self,
        before: &Definition,
        after: &mut Definition,
        statement: &NewStatement,
    ) -> Result<Continuation> {
        let continuation = self.continuation(before, after, statement).await?;
        let continuation =
            self.with_policy(continuation, statement.server_options.state, before, after).await?;
        if !matches!(continuation, Continuation::Resume { .. }) || after.needs_protected_journal() {
            self.check_state_fits(before)?;
        }
        let is_outdated = before.outdated_zone(self.context.engine.as_deref()).is_some();
        if !matches!(continuation, Continuation::Resume { .. }) || !is_outdated {
            after.note_zone_rules(&self.context.ownership);
        }
        match continuation {
            Continuation::Resume { .. } => {}
            Continuation::Reset { .. } => after.generation = before.generation.wrapping_add(1),
            Continuation::Rebuild { .. } => after.task = new_task(),
        }
        Ok(continuation)
    }

    /// Replaces the statement of a query. New sources start where the statement says.
    pub(in crate::query) async fn replace(
        &self,
        caller: &Principal,
        statement: NewStatement,
        query: &Arc<QueryHandle>,
        claim: Claim,
    ) -> Result<()> {
        let before = self.manager.find(query.name()).await?;
        let (mut after, mut resolved, plan_notice) =
            self.bind_replacement(caller, &before, &statement, &Planned::new()).await?;
        let continuation = self.plan_replacement(&before, &mut after, &statement).await?;
        self.renew_targets(&mut after).await?;
        self.check_cycle(&after)?;
        self.open_logs(&mut resolved, &after.features).await?;
        resolved.store_in(&mut after);
        self.begin_pending_hold(&after).await?;
        let mut kept = before.inputs();
        let mut views = BTreeMap::new();
        let recreated = recreated_source(&before, &after, &continuation);
        let lookups = self.repeated_lookups(&before, &after, &continuation);
        let loss = continuation.loss().map(str::to_owned).or_else(|| recreated.clone());
        let starts_anew = matches!(
            continuation,
            Continuation::Reset { .. } | Continuation::Rebuild { keeps_start: false, .. }
        );
        if loss.is_some() || starts_anew {
            after.state_loss = loss;
        }
        let mut from_earliest = statement.options.from_earliest;
        let notice = match continuation {
            Continuation::Resume { notice } => {
                let copies = resolved.inputs.iter_mut().zip(&kept).filter(|(_, old)| old.as_view().is_some());
                copies.for_each(|(new, old)| new.clone_from(old));
                notice
            }
            Continuation::Reset { notice } => {
                views = self.load_views(&mut resolved).await?;
                notice
            }
            Continuation::Rebuild { keeps_start, notice } => {
                views = self.load_views(&mut resolved).await?;
                if !keeps_start {
                    kept.clear();
                    from_earliest |= statement.is_refresh && self.is_from_earliest(&before);
                }
                notice
            }
        };
        self.start_streams(&mut resolved, from_earliest, &kept).await?;
        resolved.store_in(&mut after);
        self.context.catalog.catch_up().await?;
        let notices = notice
            .into_iter()
            .chain(recreated)
            .chain(lookups)
            .chain(plan_notice)
            .chain(self.misfit_warnings(caller, &before, &after))
            .chain(self.readers_left_outdated(caller, &after));
        after.notice = notices.reduce(|first, second| format!("{first}; {second}"));
        if self.runs_unchanged(query, &before, &after) {
            if after.notice != before.notice {
                let renew_notice = |stored: &mut Definition| {
                    stored.notice = after.notice;
                    Ok(())
                };
                query.change(&claim, renew_notice).await?;
            }
            return Ok(());
        }
        // Once the run has ended, the journal has its final position. If a later step fails, the supervisor restarts
        // the query.
        self.end_replaced(query, (&before, &after), statement.server_options.online == Some(true)).await;
        self.stopped_views.evict(&before.id);
        if let Err(error) = self
            .prepare_journal(&before, &mut after, &claim, resolved, views, statement.server_options.state)
            .await
        {
            self.remove_replaced(&after, &before).await;
            return Err(error);
        }
        let store = |wanted, definition: Definition| {
            query.change(&claim, move |stored| {
                let intent = stored.intent;
                *stored = definition;
                stored.intent = intent;
                stored.intent.want(wanted);
                Ok(())
            })
        };
        let after = store(DesiredState::Running, after).await?;
        if let Err(error) = self.confirm(&after).await {
            store(before.intent.wanted, (*before).clone()).await?;
            self.remove_replaced(&after, &before).await;
            return Err(error);
        }
        self.restart(query, claim, &after).await?;
        tracing::info!(query = after.id, notice = after.notice, "the statement of a query was replaced");
        self.remove_replaced(&before, &after).await;
        self.redeclare_result(&before, &after).await
    }

    /// Whether a query runs without trouble, and a replacement would change at most its notice.
    fn runs_unchanged(&self, query: &QueryHandle, before: &Definition, after: &Definition) -> bool {
        let mut compared = after.clone();
        compared.notice.clone_from(&before.notice);
        compared == *before
            && before.intent.wanted == DesiredState::Running
            && !after.needs_protected_journal()
            && query.stats().is_some()
            && self.report_of(&before.id).trouble().is_none()
    }

    /// Gives `after` a journal of its own, if it cannot use that of `before`. `views` has the state of its new copies.
    async fn prepare_journal(
        &self,
        before: &Definition,
        after: &mut Definition,
        claim: &Claim,
        mut resolved: Resolved,
        views: BTreeMap<u8, ViewState>,
        policy: Option<StatePolicy>,
    ) -> Result<()> {
        let context = &*self.context;
        if after.task != before.task {
            if before.dead_letters.is_some() {
                let _ = timeout(FLUSH_TIMEOUT, flush_results(context, claim, before)).await;
            }
            self.create_journal(after).await?;
            if !views.is_empty() {
                write_seed(context, claim, after, resolved.seed(views)).await?;
            }
        } else if after.generation != before.generation {
            let old_results = self.old_results(claim, before, after, policy).await?;
            self.create_journal(after).await?;
            let mut positions = copy_journal_without_state(context, claim, before, after).await?;
            let old_inputs = before.inputs();
            for input in &mut resolved.inputs {
                let is_known = old_inputs.iter().any(|old| old.is_same_stream(input));
                match input {
                    Input::Stream(stream) if is_known => stream.advance(&positions),
                    // The previous statement read this stream at most for a view, and perhaps from a later start.
                    Input::Stream(stream) => {
                        stream.start.iter().for_each(|(shard, ..)| _ = positions.remove(shard))
                    }
                    Input::View(_) => {}
                }
            }
            resolved.store_in(after);
            let mut seed = resolved.seed(views);
            (seed.reported, seed.old_results) = (positions, old_results);
            write_seed(context, claim, after, seed).await?;
        } else if after.needs_protected_journal() {
            self.create_journal(after).await?;
            copy_journal(context, claim, before, after).await?;
        }
        Ok(())
    }

    /// Removes the data that `replaced` needs and `current` does not. A failure does not affect the query.
    async fn remove_replaced(&self, replaced: &Definition, current: &Definition) {
        let removed = async {
            if replaced.journal != current.journal {
                self.drop_stream(&replaced.journal_name()).await?;
            }
            if replaced.task != current.task {
                checkpoint::forget(&*self.context.meta, &replaced.saved()).await?;
            }
            let is_read = |source: &&Source| current.sources.iter().any(|one| one.stream == source.stream);
            self.release(replaced.sources.iter().filter(|source| !is_read(source))).await
        };
        if let Err(error) = removed.await {
            tracing::warn!(query = current.id, %error, "data of a replaced statement may remain until the next start");
        }
    }
}
