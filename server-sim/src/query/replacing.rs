//! Replaces the statement of a query.
//!
//! The query usually continues from its journal. It gets a copy of that journal when it moves to a later dialect, and an empty
//! one when a view is rebuilt. The definition names the new journal only when that is complete.

use super::definition::{Definition, Source};
use super::handle::QueryHandle;
use super::manager::{FLUSH_TIMEOUT, Queries, STOP_GRACE};
use super::run_loop::{copy_journal, flush_results};
use super::statement::{NewStatement, refused};
use crate::auth::Principal;
use crate::cluster::ownership::Claim;
use crate::error::{Class, Result, ServerError};
use crate::task::{DesiredState, TaskHandle as _, checkpoint, new_task};
use hstream_query::engine::{Dialect, SqlError};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Maximum time for copying a journal. It is below the age at which a journal without a query is removed.
const COPY_TIMEOUT: Duration = Duration::from_secs(300);

/// The effect of a replacement on the state of its query.
enum Continuation {
    /// The query keeps its position. The notice says what it does not keep, or not do.
    Resume { notice: Option<&'static str> },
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
            let text = format!("query {} cannot return to the SQL of an earlier release", before.id);
            return Err(self.sql_error(&SqlError { class: SqlError::DIALECT, at: None, text }));
        }
        before.check_create(caller)?;
        let mut after = (*before).clone();
        after.set_statement(statement.sql.clone(), &statement.context);
        after.sources = self.sources(caller, &statement.query, &statement.options, &before.sources).await?;
        after.dead_letters = self.dead_letters(caller, &statement).await?;
        after.check_create(caller)?;
        after.belongs_to(caller);
        after.terminated = false;
        match self.continuation(&before, &after.sources, &statement).await? {
            Continuation::Resume { notice } => after.notice = notice.map(str::to_owned),
            Continuation::Rebuild => {
                after.sources = self.sources(caller, &statement.query, &statement.options, &[]).await?;
                (after.task, after.notice) = (new_task(), None);
            }
        }
        self.renew_targets(&mut after).await?;
        self.check_cycle(&after)?;
        // Once the run has ended, the journal has its final position. If a later step fails, the supervisor restarts the query.
        query.end(STOP_GRACE).await;
        self.stopped_views.evict(&before.id);
        self.prepare_journal(&before, &mut after, &claim).await?;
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

    /// Decides what becomes of the state. `sources` are those of the new statement.
    async fn continuation(
        &self,
        before: &Definition,
        sources: &[Source],
        new: &NewStatement,
    ) -> Result<Continuation> {
        let engine = &**self.context.engine()?;
        let old = before.parse(engine).ok().filter(|_| !new.repeats(engine, before));
        let Some((old, old_options)) = old else { return Ok(Continuation::Resume { notice: None }) };
        let keeps_groups =
            !old.is_grouped || engine.keeps_groups((&old, &before.context()), (&new.query, &new.context));
        let is_known = |source: &&Source| before.sources.iter().any(|one| one.stream == source.stream);
        let known: Vec<&Source> = sources.iter().filter(is_known).collect();
        if !new.options.from_earliest || known.is_empty() {
            let discarded = "the new statement groups rows differently, so the query has discarded its groups and counts only \
                             new records";
            return Ok(Continuation::Resume { notice: (!keeps_groups).then_some(discarded) });
        }
        if before.is_view && (!keeps_groups || self.is_untrimmed(&known).await?) {
            return Ok(Continuation::Rebuild);
        }
        if keeps_groups && (old_options.from_earliest || known.len() < sources.len()) {
            let kept = "the source no longer has all records that the view has counted, so the view keeps its groups instead \
                        of reading the source again";
            return Ok(Continuation::Resume { notice: before.is_view.then_some(kept) });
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
    async fn is_untrimmed(&self, sources: &[&Source]) -> Result<bool> {
        let log = &self.context.records;
        log.catch_up(&Vec::from_iter(sources.iter().flat_map(|source| source.shards()))).await?;
        let mut starts = sources.iter().flat_map(|source| &source.start);
        Ok(starts.all(|(shard, start)| log.trim_point(*shard).is_ok_and(|first| first <= *start)))
    }

    /// Gives `after` a journal of its own, if it cannot use that of `before`.
    async fn prepare_journal(
        &self,
        before: &Definition,
        after: &mut Definition,
        claim: &Claim,
    ) -> Result<()> {
        if after.task != before.task {
            if before.dead_letters.is_some() {
                let _ = timeout(FLUSH_TIMEOUT, flush_results(&self.context, claim, before)).await;
            }
            return self.create_journal(after).await;
        }
        if !after.needs_protected_journal() {
            return Ok(());
        }
        self.create_journal(after).await?;
        let copied = timeout(COPY_TIMEOUT, copy_journal(&self.context, claim, before, after)).await;
        let Err(why) = copied.unwrap_or_else(|_| Err("the store is too slow".to_owned())) else {
            return Ok(());
        };
        self.remove_replaced(after, before).await;
        let text = format!("cannot copy the journal of query {}: {why}; the query is unchanged", before.id);
        Err(ServerError::new(Class::ServerNotAvailable, text))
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
