//! Relates tables to the capture sources that write their streams: the commit logs, and the warnings about wrong rows.

use super::context::QueryContext;
use super::manager::Queries;
use crate::query::definitions::definition::Definition;
use crate::query::definitions::inputs::Input;
use crate::store::{ShardId, StoreError, now_ms};
use futures::future::BoxFuture;
use hstream_query::engine::{Effect, Warning, quoted_name};
use hstream_query::{Captured, Notice, SourceLookup};
use hstream_records::commit_log::{Commit, Link, TableSchema, last_commit};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The reason of the warning that a source is paused or has failed.
const STOPPED_SOURCE: &str = "source";
/// The newest entry of a commit log is reused for this long, unless this node sees a later one.
const ENTRY_LIFETIME: Duration = Duration::from_millis(250);
/// Maximum wait for that entry. The tables report its states too, a moment later.
const ENTRY_TIMEOUT: Duration = Duration::from_secs(2);
/// The wait of a view's read for its tables, within [`MIGRATION_MS`] after a migration in place.
const MIGRATION_WAIT: Duration = Duration::from_secs(1);
const MIGRATION_MS: u64 = 60_000;

/// A table, and the link of its stream.
pub(crate) type CapturedTable = (Arc<Definition>, Arc<Link>);

/// The newest entries of the commit logs that reads have needed recently.
#[derive(Debug, Default)]
pub(crate) struct NewestEntries(Mutex<BTreeMap<ShardId, (Instant, Arc<Commit>)>>);

/// Tells the run of a table about its source.
#[derive(Debug)]
pub(super) struct TableSource {
    pub context: Arc<QueryContext>,
    pub table: Definition,
}

impl SourceLookup for TableSource {
    fn known(&self) -> Captured {
        let Some(input) = self.table.sources.first() else { return Captured::No };
        let catalog = self.context.catalog.read();
        let mut links = catalog.links_of(input.stream);
        match (links.next(), links.next()) {
            (None, _) => Captured::No,
            (Some(link), None) => Captured::By(link.log),
            (Some(_), Some(_)) => Captured::BySeveral,
        }
    }

    fn refresh(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async {
            self.context.catalog.catch_up().await?;
            self.context.streams.catch_up().await.map_err(|error| StoreError::Unreachable(error.to_string()))
        })
    }

    fn adopted_schema(&self, log: ShardId) -> Option<u32> {
        self.table.adopted_schema(log)
    }

    fn migrates_in_place(&self) -> bool {
        self.context
            .link_of(&self.table)
            .is_some_and(|link| link.latest().is_some_and(TableSchema::is_in_place))
    }
}

impl QueryContext {
    /// Returns the link of a table's stream.
    pub(in crate::query) fn link_of(&self, table: &Definition) -> Option<Arc<Link>> {
        self.catalog.read().link(table.sources.first().filter(|_| table.is_table)?.stream).cloned()
    }

    /// Says which values of its source a table lacks, although it has all records. `query` is the table or a reader.
    fn lacking_values(&self, query: &Definition, (table, link): &CapturedTable) -> Option<String> {
        let source = link.latest()?;
        let name = &table.result.name;
        if table.follows_source() {
            // The rows lack a column until the table has adopted the schema that captures it.
            let adopted = || link.schema(query.adopted_schema(link.log)?)?.missing_columns();
            // A view cannot use such a column.
            return source
                .missing_columns()
                .or_else(adopted)
                .filter(|_| query.is_table)
                .map(|missing| format!("table {name} {missing}"));
        }
        source.is_in_place().then(|| source.histories().next()).flatten()?;
        let info = self.table_info(&table.sql)?;
        let lacking = source.histories().filter_map(|column| {
            let own = &info.schema.columns.get(info.schema.position(column.name, false)?)?.name;
            let is_unfilled = column.fill.is_some() && !info.default_columns.contains(own);
            let is_renamed = column
                .former_names
                .iter()
                .any(|former| !info.lineage.current(former).eq_ignore_ascii_case(own));
            (is_unfilled || is_renamed).then_some(own.as_str())
        });
        let lacking = Vec::from_iter(lacking).join(", ");
        (!lacking.is_empty()).then(|| {
            format!(
                "table {name} may be wrong: earlier rows lack the values of column {lacking}, which the source has added or \
                 renamed; run ALTER TABLE {} FOLLOW SOURCE, and then reset the table in its source connector",
                quoted_name(name)
            )
})
    }

    /// Returns the captured tables that some queries are or follow, by the shard of their commit log.
    pub(in crate::query) fn captured_tables<'q>(
        &self,
        queries: impl IntoIterator<Item = &'q Definition>,
    ) -> BTreeMap<ShardId, Vec<CapturedTable>> {
        let mut by_log: BTreeMap<ShardId, Vec<CapturedTable>> = BTreeMap::new();
        for query in queries {
            let followed = self.tables_of(query).into_values();
            let catalog = self.catalog.read();
            for table in followed.chain(catalog.definition(&query.id).filter(|own| own.is_table).cloned()) {
                let Some(link) = table.sources.first().and_then(|input| catalog.link(input.stream)) else {
                    continue;
                };
                let tables = by_log.entry(link.log).or_default();
                if tables.iter().all(|(known, _)| known.id != table.id) {
                    tables.push((table, link.clone()));
                }
            }
        }
        by_log
    }
}

impl Queries {
    /// Resolves when a read should take the last transaction that a view has, because a table may be restoring its
    /// rows. All tables must be captured ones: their reads lag behind the database in any case.
    pub(in crate::query) async fn slow_migration(&self, view: &Definition) {
        loop {
            sleep(MIGRATION_WAIT).await;
            let tables = self.context.tables_of(view);
            let mut times = tables.values().filter_map(|table| table.captured.as_ref()?.migrated_ms);
            if times.any(|time| now_ms().abs_diff(time) < MIGRATION_MS)
                && tables.values().all(|table| self.context.link_of(table).is_some())
                && view.inputs().iter().all(Input::is_of_tables)
            {
                return;
            }
        }
    }

    /// With `is_exact`, the entry is at least as new as any that another node has applied.
    pub(in crate::query) async fn newest_entry(&self, log: ShardId, is_exact: bool) -> Option<Arc<Commit>> {
        let store = &*self.context.journals;
        let cache = &self.newest_entries.0;
        let cached = cache.lock().get(&log).cloned();
        if let Some((read, entry)) = cached
            && !is_exact
            && read.elapsed() < ENTRY_LIFETIME
            && store.tail(log).is_ok_and(|tail| tail == entry.lsn)
        {
            return Some(entry);
        }
        let entry = Arc::new(timeout(ENTRY_TIMEOUT, last_commit(store, log)).await.ok()?.ok()??);
        let mut cache = cache.lock();
        cache.retain(|_, (read, _)| read.elapsed() < ENTRY_LIFETIME);
        cache.insert(log, (Instant::now(), entry.clone()));
        Some(entry)
    }

    /// Adds the states in the newest entries. A table that gets no records learns of its state after the other tables.
    pub(in crate::query) async fn add_source_states(&self, query: &Definition, notices: &mut Vec<Notice>) {
        let captured = self.context.captured_tables([query]);
        for (log, tables) in captured {
            let Some(entry) = self.newest_entry(log, tables.len() > 1).await else { continue };
            for (table, link) in tables {
                let Some(notice) = entry.table(link.stream_id).and_then(Notice::of_source) else { continue };
                let table = if query.is_table { String::new() } else { table.result.name.clone() };
                if !notices.iter().any(|known| known.table == table && known.reason == notice.reason) {
                    notices.push(Notice { table, ..notice });
                }
            }
        }
    }

    /// Returns the warnings for the notices of a query, its stopped sources, and the values that its tables lack.
    pub(in crate::query) fn capture_warnings(&self, query: &Definition, notices: &[Notice]) -> Vec<Warning> {
        let wrong = notices.iter().map(|notice| notice.to_warning(&query.result.name));
        let stopped = self.stopped_sources(query).into_iter().map(|(_, warning)| warning);
        let tables = self.context.captured_tables([query]).into_values().flatten();
        let lacking = tables.filter_map(|table| self.context.lacking_values(query, &table));
        wrong
            .chain(stopped)
            .chain(lacking.map(|message| Warning::new("differs from source", message)))
            .collect()
    }

    /// Returns the commit log of each source that delivers no changes to a query, with a warning.
    fn stopped_sources(&self, query: &Definition) -> Vec<(ShardId, Warning)> {
        let stopped = self.context.captured_tables([query]).into_iter().filter_map(|(log, tables)| {
            let source = &tables.first()?.1.connector;
            let why = self.context.connectors.stopped_source(source)?;
            let message = format!("{} may be out of date: {why}", table_names(&tables));
            let mut warning = Warning::new(STOPPED_SOURCE, message).with_effect(Effect::Stale);
            warning.failing_since_ms = self.context.connectors.failing_since_ms(source);
            Some((log, warning))
        });
        stopped.collect()
    }

    /// Returns the time since which a query may lack changes because a source has stopped.
    pub(super) async fn stopped_since_ms(&self, query: &Definition) -> Option<u64> {
        let mut times = Vec::new();
        for (log, _) in self.stopped_sources(query) {
            times.extend(self.newest_entry(log, false).await.map(|entry| entry.time_ms));
        }
        times.into_iter().min()
    }
}

/// Names tables for a message.
pub(crate) fn table_names(tables: &[CapturedTable]) -> String {
    let names = Vec::from_iter(tables.iter().map(|(table, _)| table.result.name.as_str()));
    format!("{} {}", if names.len() == 1 { "table" } else { "tables" }, names.join(", "))
}
