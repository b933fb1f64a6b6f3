//! The background work for the tables that this node owns: it starts, trims and ends their change logs.

use super::manager::Queries;
use super::table_logs::LINGER;
use crate::cluster::ownership::Kind;
use crate::error::Result;
use crate::query::definitions::change_log::ChangeLog;
use crate::query::definitions::definition::Definition;
use crate::store::FIRST_LSN;
use crate::stream::StreamId;
use crate::stream::holds::{Reader, ReaderCatalog as _};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use hstream_store::condition::Priority;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};
use tokio_util::sync::CancellationToken;

/// Interval between trims, and delay after a failure.
const INTERVAL: Duration = Duration::from_secs(2);
/// With less room in the store, a log is trimmed within a commit.
const SHORT_BYTES: u64 = 256 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum LogJob {
    Open,
    Trim,
    Close,
}

/// Runs until `closed` is cancelled. Each table has at most one job of each kind, and no job waits for another table.
pub(crate) async fn keep_up(queries: Weak<Queries>, closed: CancellationToken) {
    let Some(mut changes) = queries.upgrade().map(|own| own.context.catalog.changes()) else { return };
    let mut ticks = interval(INTERVAL);
    let mut unread_since = BTreeMap::new();
    let mut active = BTreeSet::new();
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut jobs = FuturesUnordered::<BoxFuture<'static, (String, LogJob)>>::new();
    loop {
        let is_tick = tokio::select! {
            () = closed.cancelled() => return,
            _ = ticks.tick() => true,
            Ok(()) = changes.changed() => false,
            Some(done) = jobs.next() => {
                active.remove(&done);
                continue;
            }
        };
        let Some(queries) = queries.upgrade() else { return };
        let tables = queries.tables_with_upkeep();
        let mut due = if is_tick { queries.periodic_jobs(&tables, &mut unread_since) } else { Vec::new() };
        due.extend(
            tables.into_iter().filter(|table| queries.lacks_log(table)).map(|table| (table, LogJob::Open)),
        );
        for (table, job) in due.into_iter().filter(|(table, job)| active.insert((table.id.clone(), *job))) {
            jobs.push(Box::pin(run(queries.clone(), table, job)));
        }
    }
}

async fn run(queries: Arc<Queries>, table: Arc<Definition>, job: LogJob) -> (String, LogJob) {
    let done = match (job, &table.change_log) {
        (LogJob::Open, _) => queries.open_log(&table.id).await,
        (LogJob::Trim, Some(log)) => queries.trim_log(&table, log).await,
        (LogJob::Close, Some(log)) => queries.close_log(&table.id, log).await,
        (LogJob::Trim | LogJob::Close, None) => Ok(()),
    };
    drop(queries);
    if let Err(error) = done {
        tracing::debug!(table = table.result.name, ?job, %error, "the upkeep of a table failed, retrying");
        sleep(INTERVAL).await;
    }
    (table.id.clone(), job)
}

impl Queries {
    fn tables_with_upkeep(&self) -> Vec<Arc<Definition>> {
        let catalog = self.context.catalog.read();
        let tables = catalog.definitions().filter(|one| one.is_table && !one.is_deleted());
        let has_upkeep =
            |one: &&Arc<Definition>| one.change_log.is_some() || catalog.is_used_within(&one.id, LINGER);
        let mut tables = Vec::from_iter(tables.filter(has_upkeep).cloned());
        // Placement reads the catalog.
        drop(catalog);
        tables.retain(|table| self.context.ownership.is_here(Kind::Query, &table.id));
        tables
    }

    fn lacks_log(&self, table: &Definition) -> bool {
        self.context.change_log(table).is_none_or(|log| log.is_closing) && self.is_log_requested(&table.id)
    }

    /// `unread_since` has the time since which each log has had no reader.
    fn periodic_jobs(
        &self,
        tables: &[Arc<Definition>],
        unread_since: &mut BTreeMap<StreamId, Instant>,
    ) -> Vec<(Arc<Definition>, LogJob)> {
        let earlier = std::mem::take(unread_since);
        let mut jobs = Vec::new();
        // A backup copies the ends of the logs after its snapshot point.
        if tables.is_empty() || self.context.quiesce.keeps_journals() {
            return jobs;
        }
        let read = BTreeSet::from_iter(self.readers().into_iter().flat_map(|reader| reader.held));
        for table in tables {
            // The write of a definition can take effect although it has failed.
            self.manager
                .known(&table.id)
                .iter()
                .for_each(|query| self.context.connect_log(&table.id, &query.table));
            let Some(log) = &table.change_log else { continue };
            let is_unread = !read.contains(&log.stream);
            let since = is_unread.then(|| earlier.get(&log.stream).copied().unwrap_or_else(Instant::now));
            unread_since.extend(since.map(|since| (log.stream, since)));
            let ends =
                since.is_some_and(|since| since.elapsed() >= LINGER) && !self.is_log_requested(&table.id);
            jobs.push((table.clone(), if ends { LogJob::Close } else { LogJob::Trim }));
        }
        jobs
    }

    /// Removes the batches that all readers have journalled. The end of the last commit stays, because it has the
    /// table's positions, unless the next commit could fill the store.
    async fn trim_log(&self, table: &Definition, &ChangeLog { stream, shard, .. }: &ChangeLog) -> Result<()> {
        let log = &self.context.journals;
        let first = log.trim_point(shard)?;
        if first >= log.tail(shard)? {
            return Ok(());
        }
        let mut kept = log.tail(shard)?;
        let readers = self.log_readers(stream);
        for reader in &readers {
            kept = kept.min(self.positions(&reader.id).await?.get(&shard).map_or(FIRST_LSN, |next| next.0));
        }
        if kept <= first {
            return Ok(());
        }
        let last = self.context.last_commit(shard).await?;
        let is_within_commit = !readers.is_empty() && last.as_ref().is_none_or(|last| kept > last.next);
        let is_short = || log.room(shard, Priority::Normal).is_some_and(|room| room < SHORT_BYTES);
        if !(is_within_commit && table.own_stream().is_some() && is_short()) {
            kept = kept.min(last.map_or(FIRST_LSN, |last| last.lsn));
        }
        // A new query can start at an earlier position of one of those readers.
        self.context.catalog.catch_up().await?;
        let is_known =
            |new: &Reader| readers.iter().any(|old| (&old.id, old.generation) == (&new.id, new.generation));
        if kept > first
            && self.log_readers(stream).iter().all(is_known)
            && !self.context.quiesce.keeps_journals()
        {
            log.trim(shard, kept - 1).await?;
        }
        Ok(())
    }
}
