//! The query manager: lookups, statistics, cleanup and shutdown.

use super::captured_tables::NewestEntries;
use super::context::QueryContext;
use super::handle::{QueryHandle, not_found};
use super::paused_start::PausedStart;
use super::positions::StoredPositions;
use super::run_loop::flush_results;
use super::stopped_views::StoppedViews;
use crate::async_method::async_method;
use crate::auth::Principal;
use crate::cluster::NodeId;
use crate::cluster::features::FeatureNames;
use crate::cluster::ownership::{Candidate, Claim, Fitness, Kind, ResourceHandler};
use crate::disk_space::DiskSpace;
use crate::error::{Class, Result, ServerError};
use crate::query::definitions::capability::SqlCapability;
use crate::query::definitions::catalog::{Catalog, PREFIXES, closed_key, report_key, use_key};
use crate::query::definitions::definition::{Definition, Source, is_push};
use crate::query::definitions::inputs::{Input, flatten};
use crate::query::definitions::pending_holds::PendingHold;
use crate::query::definitions::report::Report;
use crate::store::{Expect, Lag, Lsn, Measured, MetaMirror, MetaStore, ShardId, StoreError};
use crate::task::{Activity, DesiredState, ManagedTask, Manager, Status, TaskHandle as _, checkpoint};
use futures::FutureExt as _;
use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::timeout;

/// Time that a run gets to flush when its query moves, stops or changes.
pub(crate) const STOP_GRACE: Duration = Duration::from_secs(5);
/// Maximum time that a deletion spends writing the results still in the journal.
pub(crate) const FLUSH_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum wait of a status for the last commit of a table.
const COMMIT_TIMEOUT: Duration = Duration::from_millis(500);
/// Shown in place of the details of a dropped row.
const HIDDEN_REASON: &str = "the details require the right to read the query's sources";

/// Manages all queries of the store, and runs those that this node owns.
#[derive(Debug)]
pub struct Queries {
    pub(in crate::query) context: Arc<QueryContext>,
    pub(in crate::query) manager: Manager<QueryHandle>,
    pub(in crate::query) stopped_views: Arc<StoppedViews>,
    pub(in crate::query) paused_start: PausedStart,
    pub(in crate::query) positions: StoredPositions,
    pub(super) newest_entries: NewestEntries,
    /// The number of answered view reads, by query name.
    pub(in crate::query) view_reads: Mutex<HashMap<String, u64>>,
}

impl ManagedTask for QueryHandle {
    const KIND: Kind = Kind::Query;

    type Context = QueryContext;
    type Definition = Definition;
    type Catalog = Catalog;

    fn create(id: &str, context: Arc<QueryContext>) -> QueryHandle {
        QueryHandle::new(id, context)
    }

    fn status_key(id: &str) -> String {
        report_key(id)
    }

    fn not_found(id: &str) -> ServerError {
        not_found(id)
    }

    fn start_runs(self: &Arc<Self>, claim: Claim, earlier: Status, delay: Duration) {
        self.start(claim, earlier, delay);
    }
}

/// Returns the last LSN that a query has read in each shard.
fn read_up_to(definition: &Definition, report: &Report) -> impl Iterator<Item = (ShardId, Lsn)> + use<> {
    let starts = definition.read_sources().into_iter().flat_map(|source| source.start);
    let mut positions: HashMap<ShardId, Lsn> = starts.collect();
    for (shard, next) in &report.positions {
        positions.entry(*shard).and_modify(|known| *known = (*known).max(*next));
    }
    positions.into_iter().map(|(shard, next)| (shard, next.saturating_sub(1)))
}

/// Adds up the lags of a query's shards. The sum is an estimate if an existing shard cannot be measured.
fn total_lag(shards: Vec<Result<Measured, StoreError>>) -> Measured {
    let or_unknown = |error| Measured::new(Lag::default(), 0, !matches!(error, StoreError::ShardNotFound(_)));
    shards.into_iter().map(|shard| shard.unwrap_or_else(or_unknown)).sum()
}

/// A query as users see it.
#[derive(Debug, Clone)]
pub struct QueryDetails {
    /// The stored definition.
    pub definition: Arc<Definition>,
    /// The latest status report.
    pub report: Report,
    /// The node that serves the query, if any.
    pub node: Option<NodeId>,
    /// The rows that the query has not read.
    pub behind: Lag,
    /// Whether their number and their age are estimates.
    pub is_estimate: bool,
    /// The size of its journal in the store, in one replica.
    pub journal_bytes: u64,
    /// The same for the change log of a table.
    pub change_log_bytes: u64,
}

impl QueryDetails {
    /// The query as a caller may see it. The reason for a dropped row may quote the row, so it takes the right to read
    /// the sources.
    pub fn for_caller(mut self, caller: &Principal) -> QueryDetails {
        if self.definition.check_read(caller).is_err() {
            self.report.dropped.values_mut().for_each(|dropped| dropped.why = HIDDEN_REASON.to_owned());
            if self.report.is_stopped_at_row() {
                self.report.task.why = Some(self.definition.stopped_at(HIDDEN_REASON));
            }
            self.report.warnings.clear();
            self.report.notices.clear();
        }
        self
    }

    /// Keeps only the name, the status and the lag of a view, for a caller that may not see its sources.
    pub fn without_sources(self) -> QueryDetails {
        let mut task = self.report.task;
        task.why = task.why.map(|_| HIDDEN_REASON.to_owned());
        task.notes.clear();
        let mut dropped = self.report.dropped;
        dropped.values_mut().for_each(|one| (one.why, one.last) = (HIDDEN_REASON.to_owned(), None));
        QueryDetails {
            definition: Arc::new(self.definition.without_statement()),
            report: Report { task, dropped, ..Report::default() },
            is_estimate: true,
            ..self
        }
    }
}

impl Queries {
    /// Loads the query catalog and keeps it up to date.
    ///
    /// # Errors
    /// Store errors.
    pub async fn follow(meta: Arc<dyn MetaStore>) -> Result<Arc<MetaMirror<Catalog>>> {
        Ok(MetaMirror::open(meta, &PREFIXES, Catalog::default()).await?)
    }

    /// Opens the query manager. No query runs before [`Queries::start`].
    ///
    /// # Errors
    /// Store errors.
    pub async fn open(start: QueryContext) -> Result<Arc<Queries>> {
        let read: Vec<(ShardId, Lsn)> = {
            let catalog = start.catalog.read();
            let places = catalog.definitions().flat_map(|definition| {
                let positions = catalog.report(&definition.id).map(|report| report.positions.clone());
                let inputs = definition.inputs();
                let streams = flatten(&inputs).into_iter().filter_map(Input::as_stream);
                let starts = streams.flat_map(|stream| &stream.start).map(|(shard, next, _)| (*shard, *next));
                let logs = definition.followed().map(|(_, log)| (log.shard, log.start.0));
                positions.into_iter().flatten().chain(starts).chain(logs).collect::<Vec<_>>()
            });
            places.map(|(shard, next)| (shard, next.saturating_sub(1))).collect()
        };
        // A store that lost its tail must not reuse positions that a query has already read.
        start.journals.outgrow(&read).await?;
        let context = Arc::new(start);
        let manager = Manager::new(context.clone(), context.ownership.clone(), context.catalog.clone());
        let stopped_views = Arc::default();
        let view_reads = Mutex::default();
        let paused_start = PausedStart::of(&manager.definitions());
        let queries = Arc::new(Queries {
            context,
            manager,
            stopped_views,
            paused_start,
            positions: StoredPositions::default(),
            newest_entries: NewestEntries::default(),
            view_reads,
        });
        let interrupted = Vec::from_iter(queries.context.catalog.read().pending_holds().keys().cloned());
        join_all(interrupted.iter().map(|id| queries.end_pending_hold(id))).await;
        // Publish before other nodes learn that this node is serving.
        if let Err(error) = queries.publish_capabilities().await {
            tracing::warn!(%error, "the other nodes do not know yet whether this one runs queries");
        }
        let keeper: Weak<Queries> = Arc::downgrade(&queries);
        queries.context.streams.add_readers(keeper.clone());
        queries.context.ownership.keep(Kind::Query, keeper);
        Ok(queries)
    }

    /// Publishes this node's SQL capabilities unless they are up to date. A node with an exclusive store
    /// skips this.
    pub(in crate::query) async fn publish_capabilities(&self) -> Result<(), StoreError> {
        let QueryContext { ownership, catalog, engine, .. } = &*self.context;
        let session = ownership.session();
        let me = ownership.me();
        let term = session.term();
        if session.is_exclusive() || !term.is_valid() {
            return Ok(());
        }
        let mut capability = SqlCapability::of(&**engine, term.generation());
        let me_now = Candidate { node: me, session: Some(term.generation()) };
        capability.free_bytes = Some(self.free_bytes_to_publish(self.published_free_bytes(me_now)));
        let is_published = catalog.read().capability(me_now) == Some(&capability);
        if !is_published {
            catalog.put(&SqlCapability::key(me), capability.encode()?, Expect::Any).await?;
        }
        Ok(())
    }

    /// Returns the shared context.
    pub fn context(&self) -> &QueryContext {
        &self.context
    }

    /// All queries except push queries and the remnants of tables, in name order.
    pub async fn list(&self) -> Vec<QueryDetails> {
        let mut definitions = self.manager.definitions();
        definitions
            .retain(|one| one.intent.wanted != DesiredState::Deleted && !one.is_push() && !one.is_remnant());
        join_all(definitions.into_iter().map(|definition| self.show(definition))).await
    }

    /// Returns a query. Works on any node.
    ///
    /// # Errors
    /// [`Class::QueryNotFound`]; store errors.
    pub async fn get(&self, id: &str) -> Result<QueryDetails> {
        let mut shown = self.show(self.manager.find(id).await?).await;
        shown.report.count_removed(self.context.streams.removed_unread(&shown.definition.reader_id()).await);
        Ok(shown)
    }

    /// The definition of a query that clients may name, so not of a push query.
    ///
    /// # Errors
    /// As [`Queries::get`].
    pub async fn named(&self, id: &str) -> Result<Arc<Definition>> {
        if is_push(id) { Err(not_found(id)) } else { self.manager.find(id).await }
    }

    async fn show(&self, definition: Arc<Definition>) -> QueryDetails {
        let mut report = self.report_with_losses(&definition);
        if definition.is_view {
            report.warnings.extend(self.context.about_copies(&definition));
            report.warnings.extend(definition.zone_warnings(self.context.engine()));
        } else if !definition.is_feed() && !definition.is_push() && !definition.terminated {
            report.warnings.extend(self.context.outdated_copies(&definition));
            report.warnings.extend(self.failing_view(&definition));
            report.warnings.extend(definition.zone_warnings(self.context.engine()));
        }
        report
            .warnings
            .extend(self.stopped_tables(&definition).into_iter().chain(self.copied_tables(&definition)));
        self.add_source_states(&definition, &mut report.notices).await;
        report.warnings.extend(self.capture_warnings(&definition, &report.notices));
        let journals = &self.context.journals;
        let tables = self.context.tables_of(&definition);
        let of_tables = tables.iter().map(|(log, table)| self.applied_by(table, *log));
        let of_tables = join_all(Vec::from_iter(of_tables)).await.concat();
        let processed = Vec::from_iter(read_up_to(&definition, &report).chain(of_tables));
        let measures = processed.into_iter().map(|(shard, after)| journals.measure(shard, after));
        let (lags, journal_bytes, change_log_bytes) = tokio::join!(
            join_all(measures),
            self.stored_bytes(self.context.journal_of(&definition).ok()),
            self.stored_bytes(definition.change_log.as_ref().map(|log| log.shard)),
        );
        let mut measured = total_lag(lags);
        // A build has an unknown number of rows left.
        if report.build.is_some() {
            (measured.lag.records, measured.is_estimate) = (measured.lag.records.max(1), true);
        }
        // The database of a stopped source has an unknown number of further changes.
        if let Some(since_ms) = self.stopped_since_ms(&definition).await {
            (measured.lag.oldest_ms, measured.is_estimate) =
                (measured.lag.oldest_ms.or(Some(since_ms)), true);
        }
        // A standalone node owns everything and stores no owners.
        let node = self.context.ownership.owner_of(Kind::Query, &definition.id).await.ok();
        QueryDetails {
            report,
            node,
            behind: measured.lag,
            is_estimate: measured.is_estimate,
            journal_bytes,
            change_log_bytes,
            definition,
        }
    }

    /// Like [`read_up_to`] for a followed table. The report of another node is seconds old, but the log is current.
    async fn applied_by(&self, table: &Definition, log: ShardId) -> Vec<(ShardId, Lsn)> {
        let mut report = self.report_of(&table.id);
        if !self.context.ownership.is_here(Kind::Query, &table.id)
            && self.lag(table, &report).records > 0
            && let Ok(Ok(Some(last))) = timeout(COMMIT_TIMEOUT, self.context.last_commit(log)).await
        {
            report.positions.extend(last.header.inputs.iter().map(|input| (input.shard, input.next)));
        }
        read_up_to(table, &report).collect()
    }

    /// Returns the size of a hidden shard, or 0 if it cannot be measured.
    async fn stored_bytes(&self, shard: Option<ShardId>) -> u64 {
        let Some(shard) = shard else { return 0 };
        self.context.journals.measure(shard, 0).await.map_or(0, |measured| measured.bytes)
    }

    /// Estimates the rows that follow the positions in a report, without waiting for the store.
    pub(in crate::query) fn lag(&self, definition: &Definition, report: &Report) -> Lag {
        let behind = |(shard, after)| self.context.journals.lag(shard, after).ok();
        self.processed(definition, report).into_iter().filter_map(behind).sum()
    }

    /// Like [`read_up_to`], and includes the followed tables, whose lag adds to that of the query.
    fn processed(&self, definition: &Definition, report: &Report) -> Vec<(ShardId, Lsn)> {
        let tables = self.context.tables_of(definition).into_values();
        let of_tables = tables.flat_map(|table| read_up_to(&table, &self.report_of(&table.id)));
        read_up_to(definition, report).chain(of_tables).collect()
    }

    /// Returns the live report of a query if this node runs it, otherwise the stored one.
    pub fn report_of(&self, id: &str) -> Report {
        let stored = || self.context.catalog.read().report(id).map(|report| (**report).clone());
        self.manager.known(id).and_then(|query| query.report()).or_else(stored).unwrap_or_default()
    }

    /// Like [`Queries::report_of`], with the number of records that were removed unread.
    pub(in crate::query) fn report_with_losses(&self, query: &Definition) -> Report {
        let mut report = self.report_of(&query.id);
        report.count_removed(self.context.streams.known_removed_unread(&query.reader_id()));
        report
    }

    /// Whether the query cannot continue until there is space for its journal. It answers no reads meanwhile.
    pub(in crate::query) fn waits_for_disk_space(&self, definition: &Definition) -> bool {
        Report { full: None, ..self.report_of(&definition.id) }.trouble().is_some()
            && DiskSpace::of(&self.context.journals.figures()) != DiskSpace::Enough
    }

    /// Returns whether the query has failed and will not restart without user action.
    pub(in crate::query) fn has_failed(&self, definition: &Definition) -> bool {
        self.final_activity(definition) == Some(Activity::Failed)
    }

    /// Returns whether the query has reached its `LIMIT`. All its results are written by then.
    pub(in crate::query) fn has_finished(&self, definition: &Definition) -> bool {
        self.final_activity(definition) == Some(Activity::Completed)
    }

    pub(in crate::query) fn final_activity(&self, definition: &Definition) -> Option<Activity> {
        let task = self.report_of(&definition.id).task;
        (task.revision == definition.intent.revision && task.is_final()).then_some(task.activity)
    }

    /// Writes the results still in a deleted query's journal, then removes its data. The definition is
    /// removed last, so that the next owner can finish an interrupted removal. The caller must hold `turn`.
    pub(in crate::query) async fn remove(
        &self,
        query: &QueryHandle,
        definition: &Definition,
        claim: &Claim,
    ) -> Result<()> {
        let QueryContext { ownership, catalog, .. } = &*self.context;
        ownership.settle(claim).await?;
        // The rows of a push query or a view are deleted with it.
        if !(definition.is_push() || definition.is_view) || definition.dead_letters.is_some() {
            let _ = timeout(FLUSH_TIMEOUT, flush_results(&self.context, claim, definition)).await;
        }
        query.forget_runs();
        let id = &definition.id;
        self.stopped_views.evict(id);
        self.view_reads.lock().remove(id);
        let keys = [use_key(id), closed_key(id), report_key(id), Definition::key(id)];
        let versions = self.manager.read_versions(keys).await?;
        if definition.change_log.is_some() {
            catalog.catch_up().await?;
        }
        let remnant = catalog.read().remnant_of(definition);
        match remnant {
            Some(remnant) => {
                match catalog.put(&Definition::key(&remnant.id), remnant.encode()?, Expect::Absent).await {
                    Ok(_) | Err(StoreError::Conflict { .. }) => {}
                    Err(error) => return Err(error.into()),
                }
            }
            None => self.remove_data(definition).await?,
        }
        self.manager.delete_versions(versions).await?;
        self.release(definition.sources.iter()).await
    }

    async fn remove_data(&self, definition: &Definition) -> Result<()> {
        self.drop_stream(&definition.journal_name()).await?;
        if definition.is_push() {
            self.drop_stream(&definition.result.name).await?;
        }
        if definition.is_table {
            self.drop_stream(&definition.change_log_name()).await?;
        }
        self.drop_own_stream(definition).await?;
        checkpoint::forget(&*self.context.meta, &definition.saved()).await?;
        Ok(())
    }

    /// Releases a query's sources. A deleted stream may have kept its data only for this query.
    pub(in crate::query) async fn release(&self, sources: impl Iterator<Item = &Source>) -> Result<()> {
        let QueryContext { streams, subscriptions, .. } = &*self.context;
        for source in sources {
            if streams.by_id(source.stream).is_some_and(|stream| stream.archived) {
                subscriptions.release(source.stream).await?;
            }
        }
        Ok(())
    }

    /// Deletes a stream that was created for a query, if it exists.
    pub(in crate::query) async fn drop_stream(&self, name: &str) -> Result<()> {
        let read_by_none = |_| Box::pin(async { Ok(false) }) as _;
        match self.context.streams.delete(name, true, read_by_none).await {
            Err(error) if error.class() == Some(Class::StreamNotFound) => Ok(()),
            deleted => deleted.map(drop),
        }
    }

    /// Deletes the own stream of a dropped table, if it still exists.
    pub(in crate::query) async fn drop_own_stream(&self, table: &Definition) -> Result<()> {
        let Some(own) = table.own_stream().filter(|_| table.is_deleted()) else { return Ok(()) };
        if self.context.streams.is_named(&own.name, own.stream).await? {
            self.delete_changes(&own.name, true).await?;
        }
        Ok(())
    }

    /// Deletes the stream of a table's changes, if it exists.
    pub(in crate::query) async fn delete_changes(&self, name: &str, force: bool) -> Result<()> {
        let is_read = |stream| self.context.subscriptions.is_read(stream).boxed();
        match self.context.streams.delete(name, force, is_read).await {
            Err(error) if error.class() == Some(Class::StreamNotFound) => Ok(()),
            deleted => deleted.map(drop),
        }
    }

    /// Removes this node's pending hold for a query, if it has one.
    pub(in crate::query) async fn end_pending_hold(&self, id: &str) {
        let catalog = &self.context.catalog;
        let me = self.context.ownership.me();
        let is_own = catalog.read().pending_holds().get(id).is_some_and(|hold| hold.node == me.0);
        if is_own && let Err(error) = catalog.delete(&PendingHold::key(id), Expect::Any).await {
            tracing::warn!(query = id, %error, "cannot remove the temporary hold of a new query; it expires by itself");
        }
    }

    /// Stops all runs gracefully, and aborts those that take longer than `grace`. No run starts afterwards.
    pub async fn close(&self, grace: Duration) {
        self.manager.close(grace).await;
    }
}

impl ResourceHandler for Queries {
    fn fitness(&self, id: &str, node: Candidate) -> Fitness {
        self.context.catalog.read().fitness(id, node)
    }

    fn needed_features(&self, id: &str) -> FeatureNames {
        self.context.catalog.read().definition(id).map(|query| query.node_features()).unwrap_or_default()
    }

    fn free_bytes(&self, node: Candidate) -> Option<u64> {
        self.published_free_bytes(node)
    }

    fn needed_bytes(&self, id: &str) -> u64 {
        self.bytes_to_receive(id)
    }

    fn lacks_memory(&self, id: &str) -> bool {
        self.is_starved(id)
    }

    /// Always true: the next owner continues where this one stopped.
    fn is_idle(&self, _id: &str) -> bool {
        true
    }

    fn may_move(&self, id: &str) -> bool {
        self.manager.known(id).is_none_or(|query| query.turn.try_lock().is_ok())
    }

    async_method!(
        async fn finish<'a>(queries: &Queries, id: &'a str) -> () {
            queries.manager.finish(id, STOP_GRACE).await;
        }
    );

    async_method!(
        async fn let_go<'a>(queries: &Queries, id: &'a str) -> () {
            queries.manager.abandon(id).await;
        }
    );

    fn look(&self) {
        self.manager.wake();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreachable_shard_makes_the_lag_an_estimate_and_a_deleted_one_does_not() {
        let behind = |is_estimate| Measured::new(Lag { records: 3, oldest_ms: Some(9) }, 30, is_estimate);
        let with = |error| total_lag(vec![Ok(behind(false)), Err(error)]);
        assert_eq!(with(StoreError::ShardNotFound(2)), behind(false));
        assert_eq!(with(StoreError::Unreachable("no answer in time".into())), behind(true));
    }
}
