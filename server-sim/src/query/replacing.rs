//! Replaces the statement of a query.
//!
//! The query usually continues from its journal. It gets a copy of that journal when it moves to a later dialect, a copy without
//! state when a pipeline changes, and an empty journal when a view is rebuilt.

use super::definition::{Definition, Source};
use super::handle::QueryHandle;
use super::inputs::{Input, StreamInput};
use super::manager::{FLUSH_TIMEOUT, Queries, STOP_GRACE};
use super::resolving::Resolved;
use super::run_loop::flush_results;
use super::seeding::{copy_journal, copy_journal_without_state, seed_of, write_seed};
use super::statement::{NewStatement, refused};
use crate::auth::Principal;
use crate::cluster::ownership::Claim;
use crate::error::Result;
use crate::task::{DesiredState, TaskHandle as _, checkpoint, new_task};
use hstream_query::engine::{Dialect, SqlError};
use hstream_query::{Engine, ViewState};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::time::timeout;

const GROUPS_DISCARDED: &str = "the new statement groups rows differently, so the query has discarded its groups and counts only new records";
const GROUPS_KEPT: &str = "the source no longer has all records that the view has counted, so the view keeps its groups \
                           instead of reading the source again";
const STATE_DISCARDED: &str = "the statement or one of its views has changed, so the query has discarded its state; it starts \
                               from the current rows of its views and from the unread records of its streams";

/// The effect of a replacement on the state of its query.
#[derive(Debug, Clone, Copy)]
enum Continuation {
    /// The query keeps its position. The notice says what it does not keep, or not do.
    Resume { notice: Option<&'static str> },
    /// The query is or was a pipeline. It keeps its position in the streams that it names, discards its state, and copies its
    /// views again.
    Reset { notice: Option<&'static str> },
    /// The view starts again with empty state, at the oldest records of its sources.
    Rebuild,
}

impl Queries {
    /// Replaces the statement of a query. New sources start where the statement says.
    pub(super) async fn replace(
        &self,
        caller: &Principal,
        statement: NewStatement,
        query: &Arc<QueryHandle>,
        claim: Claim,
    ) -> Result<()> {
        let before = self.manager.find(query.name()).await?;
        // A query that keeps its dialect makes no new demands on the nodes.
        let is_upgrade = statement.context.dialect > before.dialect();
        self.check_nodes(if is_upgrade { statement.context.dialect } else { Dialect::FIRST })?;
        if statement.context.dialect < before.dialect() {
            let (id, from, to) = (&before.id, before.dialect().0, statement.context.dialect.0);
            let text =
                format!("query {id} has SQL dialect {from}, and gets dialect {to} only if you drop it first");
            return Err(self.sql_error(&SqlError { class: SqlError::DIALECT, at: None, text }));
        }
        before.check_create(caller)?;
        let mut after = (*before).clone();
        after.set_statement(statement.sql.clone(), &statement.context);
        let mut resolved = self.resolve(caller, &statement.query, statement.context.dialect).await?;
        resolved.store_in(&mut after);
        self.check_plan(&mut after)?;
        after.dead_letters = self.dead_letters(caller, &statement).await?;
        after.check_create(caller)?;
        after.belongs_to(caller);
        after.terminated = false;
        let continuation = self.continuation(&before, &after, &statement).await?;
        self.renew_targets(&mut after).await?;
        self.check_cycle(&after)?;
        let (mut kept, mut views) = (before.inputs(), BTreeMap::new());
        let notice = match continuation {
            Continuation::Resume { notice } => {
                let copies = resolved.inputs.iter_mut().zip(&kept).filter(|(_, old)| old.as_view().is_some());
                copies.for_each(|(new, old)| new.clone_from(old));
                notice
            }
            Continuation::Reset { notice } => {
                (after.generation, views) =
                    (before.generation.wrapping_add(1), self.load_views(&mut resolved).await?);
                notice
            }
            Continuation::Rebuild => {
                (after.task, kept, views) = (new_task(), Vec::new(), self.load_views(&mut resolved).await?);
                None
            }
        };
        self.start_streams(&mut resolved, statement.options.from_earliest, &kept).await?;
        resolved.store_in(&mut after);
        self.context.catalog.catch_up().await?;
        let notices = notice.map(str::to_owned).into_iter().chain(self.outdated_readers(&after));
        after.notice = notices.reduce(|first, second| format!("{first}; {second}"));
        // Once the run has ended, the journal has its final position. If a later step fails, the supervisor restarts the query.
        query.end(STOP_GRACE).await;
        self.stopped_views.evict(&before.id);
        if let Err(error) = self.prepare_journal(&before, &mut after, &claim, resolved, views).await {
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
        let earlier = self.report_of(&after.id).task;
        self.manager.start(query, claim, earlier, after.intent.revision);
        tracing::info!(query = after.id, notice = after.notice, "the statement of a query was replaced");
        self.remove_replaced(&before, &after).await;
        Ok(())
    }

    /// Decides what becomes of the state. `after` has the new statement and its sources.
    async fn continuation(
        &self,
        before: &Definition,
        after: &Definition,
        new: &NewStatement,
    ) -> Result<Continuation> {
        let engine = &**self.context.engine()?;
        let (old_inputs, new_inputs) = (before.inputs(), after.inputs());
        let has_same_views = have_same_views(engine, &old_inputs, &new_inputs);
        if has_same_views && new.repeats(engine, before) {
            return Ok(Continuation::Resume { notice: None });
        }
        let (select, context) = self.stored(after)?;
        let stored = before.parse(engine).and_then(|old| Ok((old, before.plan_context(engine)?))).ok();
        let old = stored.as_ref().map(|((query, _), context)| (query, context));
        // A statement that an earlier release accepted by mistake no longer parses, and its state is wrong.
        let was_pipeline = old.is_none_or(|(query, context)| engine.is_pipeline(query, context));
        let was_grouped = old.is_some_and(|(query, _)| query.is_grouped);
        let has_pipeline = was_pipeline || engine.is_pipeline(&select, &context);
        let keeps_groups = has_same_views
            && (!(was_grouped || has_pipeline)
                || old.is_some_and(|old| engine.keeps_groups(old, (&select, &context))));
        let is_named = |old: &&Input| new_inputs.iter().any(|new| new.is_same_stream(old));
        let known: Vec<&StreamInput> =
            old_inputs.iter().filter(is_named).filter_map(Input::as_stream).collect();
        if !new.options.from_earliest || known.is_empty() {
            return Ok(match keeps_groups {
                true => Continuation::Resume { notice: None },
                false if has_pipeline || !has_same_views => {
                    Continuation::Reset { notice: (was_pipeline || was_grouped).then_some(STATE_DISCARDED) }
                }
                false => Continuation::Resume { notice: Some(GROUPS_DISCARDED) },
            });
        }
        if before.is_view && (!keeps_groups || self.is_untrimmed(&known).await?) {
            return Ok(Continuation::Rebuild);
        }
        let streams = new_inputs.iter().filter_map(Input::as_stream).count();
        let was_from_earliest = stored.as_ref().is_some_and(|((_, options), _)| options.from_earliest);
        if keeps_groups && (was_from_earliest || known.len() < streams) {
            return Ok(Continuation::Resume { notice: before.is_view.then_some(GROUPS_KEPT) });
        }
        let (id, name) = (&before.id, &before.result.name);
        Err(refused(match before.is_view {
            true => format!(
                "START = EARLIEST would rebuild view {name}, but its source no longer has all records that the view has \
                 counted; omit the option to keep the groups, or run DROP VIEW {name} first"
            ),
            false => format!(
                "START = EARLIEST would write results to {name} a second time; omit the option to continue from the current \
                 position, or run TERMINATE QUERY {id} and DROP STREAM {name} first"
            ),
        }))
    }

    /// Whether the sources still have every record from the query's start positions on.
    async fn is_untrimmed(&self, streams: &[&StreamInput]) -> Result<bool> {
        let log = &self.context.records;
        let starts = || streams.iter().flat_map(|stream| &stream.start);
        log.catch_up(&Vec::from_iter(starts().map(|(shard, ..)| *shard))).await?;
        Ok(starts().all(|(shard, start, _)| log.trim_point(*shard).is_ok_and(|first| first <= *start)))
    }

    /// Gives `after` a journal of its own, if it cannot use that of `before`. `views` has the state of its new copies.
    async fn prepare_journal(
        &self,
        before: &Definition,
        after: &mut Definition,
        claim: &Claim,
        mut resolved: Resolved,
        views: BTreeMap<u8, ViewState>,
    ) -> Result<()> {
        let context = &*self.context;
        if after.task != before.task {
            if before.dead_letters.is_some() {
                let _ = timeout(FLUSH_TIMEOUT, flush_results(context, claim, before)).await;
            }
            self.create_journal(after).await?;
            if !views.is_empty() {
                write_seed(context, claim, after, seed_of(&resolved, views)).await?;
            }
        } else if after.generation != before.generation {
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
            let mut seed = seed_of(&resolved, views);
            seed.reported = positions;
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

/// Whether two statements name the same definitions of views, at the same indices.
fn have_same_views(engine: &dyn Engine, old: &[Input], new: &[Input]) -> bool {
    let are_in = |inputs: &[Input], others: &[Input]| {
        let mut views = inputs.iter().enumerate().filter(|(_, input)| input.as_view().is_some());
        views.all(|(index, view)| others.get(index).is_some_and(|other| other.is_same(view, engine)))
    };
    are_in(old, new) && are_in(new, old)
}
