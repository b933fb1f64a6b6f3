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
use crate::query::definitions::inputs::{Input, ViewCopy};
use crate::query::definitions::statement::NewStatement;
use crate::query::planning::resolving::Resolved;
use crate::query::planning::view_copies::check_view_cycle;
use crate::query::running::handle::QueryHandle;
use crate::query::running::manager::{FLUSH_TIMEOUT, Queries};
use crate::query::running::run_loop::flush_results;
use crate::store::{FIRST_LSN, now_ms};
use crate::task::{DesiredState, TaskHandle as _, checkpoint, new_task};
use hstream_query::ViewState;
use hstream_query::engine::StatePolicy;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::time::timeout;

/// A new statement with its sources and its plan.
pub(super) struct Bound {
    pub after: Definition,
    resolved: Resolved,
    plan_notice: Option<String>,
    /// The altered tables whose earlier columns it keeps.
    kept_tables: Vec<ViewCopy>,
}

/// Whether each stream that a statement names is read from the first record that it has ever had.
fn reads_whole_streams(inputs: &[Input]) -> bool {
    let mut starts = inputs.iter().filter_map(Input::as_stream).flat_map(|stream| &stream.start);
    starts.all(|(_, batch, _)| *batch <= FIRST_LSN)
}

impl Queries {
    /// Binds a replacement, and decides on the state. It changes nothing.
    ///
    /// An unchanged statement keeps the earlier columns of an altered table that does not affect it, if it can then
    /// continue. New columns would cost it its state.
    pub(super) async fn plan_replacement(
        &self,
        caller: &Principal,
        before: &Definition,
        statement: &NewStatement,
        planned: &Planned,
    ) -> Result<(Bound, Continuation)> {
        let kept_tables = self.unaffecting_tables(before, statement, planned)?;
        if !kept_tables.is_empty()
            && let Ok(mut bound) =
                self.bind_replacement(caller, before, statement, planned, &kept_tables).await
            && let Ok(continuation @ Continuation::Resume { notice: None }) =
                self.decide_on_state(before, &mut bound.after, statement).await
        {
            return Ok((bound, continuation));
        }
        let mut bound = self.bind_replacement(caller, before, statement, planned, &[]).await?;
        // No value of `STATE` would help, so this error comes first.
        check_view_cycle(&bound.after)?;
        let continuation = self.decide_on_state(before, &mut bound.after, statement).await?;
        Ok((bound, continuation))
    }

    /// Lists the copies of those tables that were altered without an effect on an unchanged statement.
    fn unaffecting_tables(
        &self,
        before: &Definition,
        statement: &NewStatement,
        planned: &Planned,
    ) -> Result<Vec<ViewCopy>> {
        if statement.is_refresh || !self.is_unchanged(before, statement)? {
            return Ok(Vec::new());
        }
        let is_unaffecting = |copy: &&ViewCopy| {
            let table = planned.get(&copy.name).cloned().or_else(|| self.view_as_source(&copy.name));
            table.is_some_and(|table| {
                table.is_table && table.sql != copy.sql && self.context.is_unaffected(before, copy, &table)
            })
        };
        Ok(before.copies().filter(is_unaffecting).cloned().collect())
    }

    fn is_unchanged(&self, before: &Definition, statement: &NewStatement) -> Result<bool> {
        let discards = statement.server_options.state == Some(StatePolicy::Discard);
        Ok(!discards && statement.repeats(self.context.engine(), before))
    }

    /// Resolves and plans the new statement, with the earlier columns of `kept_tables`. It changes nothing.
    pub(super) async fn bind_replacement(
        &self,
        caller: &Principal,
        before: &Definition,
        statement: &NewStatement,
        planned: &Planned,
        kept_tables: &[ViewCopy],
    ) -> Result<Bound> {
        self.check_replaceable(before, &statement.context)?;
        before.check_create(caller)?;
        let mut after = before.clone();
        after.set_statement(statement.sql.clone(), &statement.context);
        if statement.server_options.skip_errors == Some(false) {
            after.stop_skipping_errors(now_ms());
        }
        let mut resolved =
            self.resolve_planned(caller, &statement.query, statement.context.rules(), planned).await?;
        let mut schemas = resolved.schemas(&statement.namespace);
        for table in kept_tables {
            resolved.keep_copy(table);
            let name = table.name.strip_prefix(&statement.namespace).unwrap_or(&table.name);
            schemas.extend(before.context().schemas.remove_entry(name));
        }
        resolved.store_in(&mut after);
        let plan_notice = if self.is_unchanged(before, statement)? {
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
        Ok(Bound { after, resolved, plan_notice, kept_tables: kept_tables.to_vec() })
    }

    /// Decides on the state of a bound replacement, and enters its origin in `after`. It changes nothing else.
    async fn decide_on_state(
        &self,
        before: &Definition,
        after: &mut Definition,
        statement: &NewStatement,
    ) -> Result<Continuation> {
        let continuation = self.continuation(before, after, statement).await?;
        let continuation = self.with_policy(continuation, statement, before, after).await?;
        if !matches!(continuation, Continuation::Resume { .. }) || after.needs_protected_journal() {
            self.check_state_fits(before)?;
        }
        let is_outdated = before.outdated_zone(self.context.engine()).is_some();
        if !matches!(continuation, Continuation::Resume { .. }) || !is_outdated {
            after.note_zone_rules(&self.context.ownership);
        }
        after.note_move_to_utc(before, statement.is_refresh, self.context.engine());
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
        let (Bound { mut after, mut resolved, plan_notice, kept_tables }, continuation) =
            self.plan_replacement(caller, &before, &statement, &Planned::new()).await?;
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
                }
                notice
            }
        };
        let from_earliest =
            statement.options.from_earliest || (statement.is_refresh && self.is_from_earliest(&before));
        self.start_streams(&mut resolved, from_earliest, &kept).await?;
        resolved.store_in(&mut after);
        if loss.is_some() || (starts_anew && reads_whole_streams(&resolved.inputs)) {
            after.state_loss = loss;
        }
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
        if let Err(error) = self.confirm(&after, &kept_tables).await {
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
