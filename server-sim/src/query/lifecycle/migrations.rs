//! Applies the migrations of capture sources to the tables that follow them, and finds the readers that these outdate.
//!
//! Such a table waits before the first commit with a later schema version, so it reads no record with columns that it
//! lacks.

use crate::cluster::ownership::Kind;
use crate::error::Result;
use crate::query::definitions::definition::Definition;
use crate::query::definitions::inputs::ViewCopy;
use crate::query::running::manager::Queries;
use crate::store::now_ms;
use crate::task::DesiredState;
use futures::StreamExt as _;
use hstream_query::Published;
use hstream_records::commit_log::Link;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// The range of the interval between rounds. Each change of the catalog starts one.
const MIN_INTERVAL: Duration = Duration::from_millis(20);
const MAX_INTERVAL: Duration = Duration::from_secs(1);
const MAX_CONCURRENT_TABLES: usize = 8;
/// Maximum time for which a migration in place waits for the earlier changes.
const MAX_DELAY: Duration = Duration::from_secs(10);
/// The time that an idle table gets to publish its rows.
const PUBLICATION_WAIT: Duration = Duration::from_millis(5);

/// Runs until `closed` is cancelled.
pub(super) async fn follow(queries: Weak<Queries>, closed: CancellationToken) {
    let Some(mut changes) = queries.upgrade().map(|own| own.context.catalog.changes()) else { return };
    let rounds = async {
        let mut delayed = BTreeMap::new();
        while let Some(queries) = queries.upgrade() {
            let earlier = std::mem::take(&mut delayed);
            let mut ready = Vec::new();
            for (table, link) in queries.captured_tables() {
                let since: Instant = earlier.get(&table.id).copied().unwrap_or_else(Instant::now);
                if since.elapsed() < MAX_DELAY && queries.delays_migration(&table, &link).await {
                    delayed.insert(table.id.clone(), since);
                } else {
                    ready.push((table, link));
                }
            }
            futures::stream::iter(ready)
                .for_each_concurrent(MAX_CONCURRENT_TABLES, move |(table, link)| {
                    keep_up(queries.clone(), table, link)
                })
                .await;
            sleep(MIN_INTERVAL).await;
            if delayed.is_empty() {
                let _ = timeout(MAX_INTERVAL, changes.changed()).await;
            }
        }
    };
    closed.run_until_cancelled(rounds).await;
}

async fn keep_up(queries: Arc<Queries>, table: Arc<Definition>, link: Arc<Link>) {
    if let Err(error) = queries.migrate(&table, &link).await.and(queries.clear_repaired(&table).await) {
        tracing::debug!(table = table.result.name, %error, "a table cannot follow its source, retrying");
    }
}

impl Queries {
    /// Lists queries that this node owns. Without capture sources, it lists none.
    fn owned(&self, is_listed: impl Fn(&Definition) -> bool) -> Vec<Arc<Definition>> {
        if self.context.catalog.read().links().next().is_none() {
            return Vec::new();
        }
        let mut all = self.manager.definitions();
        all.retain(|one| {
            !one.is_deleted() && is_listed(one) && self.context.ownership.is_here(Kind::Query, &one.id)
        });
        all
    }

    /// Whether a table on any node reads this stream.
    pub(crate) fn has_table_over(&self, stream_id: u64) -> bool {
        self.manager.definitions().iter().any(|one| {
            one.is_table
                && !one.is_deleted()
                && !one.is_remnant()
                && one.sources.iter().any(|input| input.stream.0 == stream_id)
        })
    }

    /// Lists the tables over captured streams that this node owns.
    fn captured_tables(&self) -> Vec<(Arc<Definition>, Arc<Link>)> {
        let link = |table: &Definition| self.context.link_of(table);
        let tables = self.owned(|one| link(one).is_some());
        tables.into_iter().filter_map(|table| link(&table).map(|link| (table, link))).collect()
    }

    /// Whether a table has yet to apply the changes before a migration in place. A migration may restore the rows, so
    /// a series of them would otherwise answer no read until its end.
    async fn delays_migration(&self, table: &Definition, link: &Link) -> bool {
        let adopted = table.adopted_schema(link.log).unwrap_or(u32::MAX);
        let is_due = link.latest().is_some_and(|latest| latest.version > adopted && latest.is_in_place());
        let Some(query) =
            self.manager.known(&table.id).filter(|query| is_due && query.view_reads().is_some())
        else {
            return false;
        };
        let is_read =
            |(shard, next): (&u64, &u64)| self.context.journals.tail(*shard).is_ok_and(|tail| tail < *next);
        // Reads of a table with a notice fail or warn in any case.
        let is_ready = |rows: &Published| {
            rows.uncommitted.is_some() || !rows.notices.is_empty() || rows.positions.iter().all(is_read)
        };
        !matches!(timeout(PUBLICATION_WAIT, query.table.first(is_ready)).await, Ok(Some(_)))
    }

    /// Gives a table the newest columns of its source, if it follows them. It does nothing while another call changes
    /// the table.
    ///
    /// # Errors
    /// The table has moved; store errors.
    async fn migrate(&self, table: &Definition, link: &Link) -> Result<()> {
        let adopted = table.adopted_schema(link.log).unwrap_or(u32::MAX);
        let Some(latest) = link.latest().filter(|latest| latest.version > adopted) else { return Ok(()) };
        let query = self.manager.entry(&table.id);
        let Ok(_turn) = query.turn.try_lock() else { return Ok(()) };
        let claim = self.manager.claim(&table.id).await?;
        if *self.manager.find(&table.id).await? != *table || self.paused_start.applies_to(table) {
            return Ok(());
        }
        let hindered = |why: String, version| {
            let mut kept = table.clone();
            let captured = kept.captured.get_or_insert_default();
            (captured.obstacle, captured.adopted) = (Some(why), Some((link.log, version)));
            kept
        };
        let after = match self.migrated(table, link, latest) {
            Ok(after) if self.check_alter_fits(table, &after).is_err() => {
                hindered("it is full, and waits until it has room for them".to_owned(), adopted)
            }
            Ok(mut after) => {
                if latest.is_in_place() && after.sql != table.sql {
                    after.captured.get_or_insert_default().migrated_ms = Some(now_ms());
                }
                after
            }
            // Its other columns stay current.
            Err(error) => hindered(error.detail().to_string(), latest.version),
        };
        if after == *table {
            return Ok(());
        }
        let after = self.restart_altered(&query, claim, table, after).await?;
        let obstacle = after.captured.as_ref().and_then(|captured| captured.obstacle.as_deref());
        tracing::info!(
            table = after.result.name,
            version = latest.version,
            obstacle,
            "the source of a table has a new schema"
        );
        Ok(())
    }

    /// Ends the warnings about the changes that a table has dropped before the last snapshot.
    ///
    /// # Errors
    /// As [`Queries::migrate`].
    async fn clear_repaired(&self, table: &Definition) -> Result<()> {
        let Some(query) = self.manager.known(&table.id) else { return Ok(()) };
        let mut repaired =
            query.table.watch().borrow().as_ref().map(|last| last.rows.repaired_rows()).unwrap_or_default();
        repaired.retain(|reason, rows| table.cleared_rows.get(reason).is_none_or(|cleared| cleared < rows));
        let Some(_turn) = (!repaired.is_empty()).then(|| query.turn.try_lock().ok()).flatten() else {
            return Ok(());
        };
        let claim = self.manager.claim(&table.id).await?;
        let change = query.change(&claim, |stored| {
            if (&stored.task, &stored.cleared_rows) == (&table.task, &table.cleared_rows) {
                stored.cleared_rows.append(&mut repaired);
            }
            Ok(())
        });
        change.await.map(drop)
    }

    /// Lists the running views over tables, and the feeds of sinks, that this node owns and that predate a migration.
    /// Each has a text that changes whenever it or one of its tables and views does.
    pub(crate) fn migrated_readers(&self) -> Vec<(Arc<Definition>, String)> {
        let current = |copy: &ViewCopy| self.context.catalog.read().view(&copy.name).cloned();
        let is_migrated = |copy: &ViewCopy| {
            copy.is_table
                && current(copy).is_some_and(|table| table.follows_source() && table.sql != copy.sql)
        };
        let readers = self.owned(|one| {
            one.intent.wanted == DesiredState::Running
                && one.all_copies().any(is_migrated)
                && (one.is_feed() || one.is_function_of_tables())
        });
        let versions = |reader: &Arc<Definition>| {
            let all = reader.all_copies().filter_map(current).chain([reader.clone()]);
            all.map(|one| format!("{}/{} ", one.task, one.intent.revision)).collect()
        };
        readers.iter().map(|reader| (reader.clone(), versions(reader))).collect()
    }

    /// Whether one of those readers is outdated, and the views that it reads are not.
    pub(crate) fn awaits_refresh(&self, reader: &Definition) -> bool {
        let current = |copy: &ViewCopy| self.context.catalog.read().view(&copy.name).cloned();
        self.context.outdated_copies(reader).is_some()
            && reader.copies().filter_map(current).all(|view| self.context.outdated_copies(&view).is_none())
    }
}
