//! Relates a query to the tables whose logs it follows: their rows, their progress and their state.

use super::context::QueryContext;
use super::manager::Queries;
use crate::error::{Class, Result, ServerError};
use crate::query::definitions::definition::{Definition, Source};
use crate::query::definitions::followed::{initial_source, uses};
use crate::query::definitions::inputs::{Input, ViewCopy};
use crate::query::definitions::remnant::remnant_name;
use crate::query::definitions::report::{BACKLOG, Report};
use crate::store::{Lsn, ShardId};
use hstream_query::engine::{Effect, Warning, quoted_name};
use hstream_query::{AwaitedInput, Commit, FollowedTable, OpenSnapshot};
use hstreamdb_proto::api::TaskStatusPb;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Interval at which a wait for a table checks whether the table has stopped.
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The batches that a view must process to reflect all earlier writes.
#[derive(Debug, Default)]
pub(crate) struct Awaited {
    pub batches: BTreeMap<ShardId, Lsn>,
    /// Whether a stopped table has writes left, which these batches lack.
    pub is_stale: bool,
}

impl QueryContext {
    /// Describes the followed tables behind some inputs to the runtime.
    pub(in crate::query) fn followed_tables(self: &Arc<Self>, inputs: &[Input]) -> Vec<FollowedTable> {
        let described = uses(inputs).enumerate().map(|(number, (table, log))| {
            let context = self.clone();
            let copy = table.clone();
            let shard = log.shard;
            let open: OpenSnapshot = Arc::new(move |after| {
                let name = context
                    .original_of(&copy)
                    .map_or_else(|| copy.name.clone(), |now| now.result.name.clone());
                let context = context.clone();
                Box::pin(async move {
                    context
                        .table_snapshot(&name, shard, after)
                        .await
                        .map_err(|error| error.detail().to_owned())
                })
            });
            let context = self.clone();
            let followed = table.clone();
            FollowedTable {
                name: table.name.clone(),
                shard,
                start: log.start.0,
                initial: initial_source(number),
                open,
                is_stopped: Arc::new(move || context.has_stopped(&followed)),
            }
        });
        described.collect()
    }

    /// Says why a table with this report does not run until a user acts, as a predicate.
    pub(super) fn stop_reason(&self, table: &Definition, report: &Report) -> Option<String> {
        let resumable =
            |state| Some(format!("is {state}; RESUME QUERY {} continues it", quoted_name(&table.id)));
        match report.state(table.intent, table.terminated) {
            TaskStatusPb::TaskPaused => resumable("paused"),
            TaskStatusPb::TaskTerminated => resumable("terminated"),
            TaskStatusPb::TaskAborted => {
                Some(format!("is aborted: {}", report.trouble().unwrap_or_default()))
            }
            _ => table.check_maker(&self.tokens).err().map(|why| format!("has stopped: {why}")),
        }
    }

    /// Whether a table applies no changes, according to its stored report.
    fn has_stopped(&self, table: &ViewCopy) -> bool {
        self.original_of(table).is_none_or(|table| {
            let report = self.catalog.read().report(&table.id).cloned().unwrap_or_default();
            self.stop_reason(&table, &report).is_some()
                || report.full.as_ref().is_some_and(|full| full.has_backlog)
        })
    }

    /// Returns the part of these tails that a table must apply. They can include its commit log.
    pub(in crate::query) fn awaited_input(
        &self,
        table: &Definition,
        tails: &BTreeMap<ShardId, Lsn>,
    ) -> AwaitedInput {
        let tail = |shard| Some((shard, *tails.get(&shard)?));
        let commits = self.captured_tables([table]).into_keys().find_map(tail);
        AwaitedInput {
            tails: table.sources.iter().flat_map(Source::shards).filter_map(tail).collect(),
            commits,
        }
    }

    /// Returns the current definition of a table, or its remnant.
    pub(in crate::query) fn original_of(&self, table: &ViewCopy) -> Option<Arc<Definition>> {
        let catalog = self.catalog.read();
        let current = catalog.view(&table.name).filter(|current| current.task == table.task);
        current.or_else(|| catalog.view(&remnant_name(&table.task))).cloned()
    }

    /// Returns the message for a query that follows a table that no longer exists.
    pub(super) fn dropped_table(&self, query: &Definition) -> Option<String> {
        let (table, _) = query.followed().find(|(table, _)| self.original_of(table).is_none())?;
        Some(format!(
            "table {}, a source of {}, was dropped; CREATE OR REPLACE continues with a new source",
            table.name,
            query.reader_id()
        ))
    }

    /// Returns the distinct tables that a query follows, by the shard of their log.
    pub(in crate::query) fn tables_of(&self, query: &Definition) -> BTreeMap<ShardId, Arc<Definition>> {
        query.followed().filter_map(|(table, log)| Some((log.shard, self.original_of(table)?))).collect()
    }
}

impl Queries {
    /// Says why a table applies no changes, as a predicate. Returns `None` if it runs or is about to.
    fn stop_of(&self, id: &str) -> Option<String> {
        let Some(table) = self.manager.definition(id) else { return Some("was dropped".to_owned()) };
        let is_full = || self.has_backlog(id).then(|| "is full; SHOW QUERIES has the details".to_owned());
        let lacks_space = || self.waits_for_disk_space(&table).then(|| "needs disk space".to_owned());
        self.stop_reason(&table).or_else(is_full).or_else(lacks_space)
    }

    fn has_backlog(&self, table: &str) -> bool {
        self.report_of(table).full.is_some_and(|full| full.has_backlog)
    }

    /// Waits until a table's log has its input up to these tails, and returns the last commit. Also returns the reason
    /// if the table stops before that.
    pub(super) async fn await_commit(
        &self,
        table: &Definition,
        log: ShardId,
        tails: &BTreeMap<ShardId, Lsn>,
    ) -> Result<(Option<Commit>, Option<String>)> {
        let mut awaited = self.context.awaited_input(table, tails);
        let mut tail = self.context.journals.watch_tail(log)?;
        loop {
            tail.latest();
            let last = self.context.last_commit(log).await?;
            if let Some(Commit { header, .. }) = &last
                && (awaited.is_before(&header.inputs)
                    || awaited.check(&*self.context.journals, header.uncommitted.as_ref()).await?)
            {
                return Ok((last, None));
            } else if let Some(stop) = self.stop_of(&table.id) {
                return Ok((last, Some(stop)));
            }
            let _ = timeout(STOP_POLL_INTERVAL, tail.moved()).await;
        }
    }

    /// Refuses a query whose table was dropped without a remnant.
    ///
    /// # Errors
    /// [`Class::ViewNotFound`].
    pub(in crate::query) fn check_tables_exist(&self, query: &Definition) -> Result<()> {
        self.context
            .dropped_table(query)
            .map_or(Ok(()), |text| Err(ServerError::explained(Class::ViewNotFound, text)))
    }

    /// Returns a warning for each followed table that applies no changes.
    pub(in crate::query) fn stopped_tables(&self, query: &Definition) -> Vec<Warning> {
        let subject = if query.is_push() { "the query".to_owned() } else { query.reader_id().to_string() };
        let waits = self.context.tables_of(query).into_values().filter_map(|table| {
            let message =
                format!("{subject} waits for {}, which {}", table.reader_id(), self.stop_of(&table.id)?);
            let reason = if self.has_backlog(&table.id) { BACKLOG } else { "waiting" };
            let is_paused =
                self.report_of(&table.id).state(table.intent, table.terminated) == TaskStatusPb::TaskPaused;
            let has_ended = reason != BACKLOG && !is_paused && self.stop_reason(&table).is_some();
            let effect = if has_ended { Effect::Stopped } else { Effect::Stale };
            Some(Warning::new(reason, message).about(&table.result.name).with_effect(effect))
        });
        waits.collect()
    }

    /// Waits until the logs of a view's tables have all earlier writes, and returns what the view must then process.
    ///
    /// # Errors
    /// Store errors.
    pub(in crate::query) async fn awaited_by(&self, view: &Definition) -> Result<Awaited> {
        let log = &self.context.journals;
        let tables = self.context.tables_of(view);
        let sources = view.sources.iter().chain(tables.values().flat_map(|table| &table.sources));
        let shards = Vec::from_iter(sources.flat_map(Source::shards).chain(tables.keys().copied()));
        log.catch_up(&shards).await?;
        let tails = shards.into_iter().filter_map(|shard| Some((shard, log.tail(shard).ok()?))).collect();
        self.awaited_at(view, &tails).await
    }

    /// Like [`Queries::awaited_by`], for the writes up to these tails of the streams behind the view.
    pub(in crate::query) async fn awaited_at(
        &self,
        view: &Definition,
        tails: &BTreeMap<ShardId, Lsn>,
    ) -> Result<Awaited> {
        let batches = self.context.awaited_input(view, tails).tails.into_iter().collect();
        let mut awaited = Awaited { batches, is_stale: false };
        let has_streams = !awaited.batches.is_empty();
        for (shard, table) in self.context.tables_of(view) {
            let (commit, stop) = self.await_commit(&table, shard, tails).await?;
            awaited.is_stale |= stop.is_some();
            awaited.batches.insert(shard, commit.map_or(0, |commit| commit.next.saturating_sub(1)));
        }
        // A record waits for the stopped table, and later changes of other tables wait for that record.
        if awaited.is_stale && has_streams {
            awaited.batches.clear();
        }
        Ok(awaited)
    }

    /// Says which table a view lacks rows or changes of, as a clause.
    pub(in crate::query) fn wait_for_tables(&self, view: &Definition) -> Option<String> {
        let build = self.report_of(&view.id).build.map(|activity| format!("it {activity}"));
        build.or_else(|| {
            let mut tables = self.context.tables_of(view).into_values();
            let behind = tables.find(|table| self.lag(table, &self.report_of(&table.id)).records > 0)?;
            Some(format!("it waits for {} to apply earlier changes", behind.reader_id()))
        })
    }
}
