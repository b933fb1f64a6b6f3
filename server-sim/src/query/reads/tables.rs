//! The snapshots of this node's tables, for statements and for the queries that begin to follow them.

use super::held_views::Tails;
use super::pins::Pins;
use super::views::VIEW_READ_TIMEOUT;
use crate::error::{Class, Result, ServerError};
use crate::query::definitions::definition::Definition;
use crate::query::running::manager::Queries;
use crate::store::{Lsn, ShardId, background};
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use hstream_query::engine::{KeyedRow, RowSnapshot, Warning};
use hstream_query::{Failure, Published, SnapshotPages, TableLink};
use hstreamdb_proto::internal::TableRowsRequest;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// Target size of a page for a follower.
const PAGE_BYTES: usize = 1 << 20;

/// Rows that a scan reads itself, and the warnings about their table or view.
pub type PinnedRows = (Arc<dyn RowSnapshot>, Vec<Warning>);

impl Queries {
    fn running_table(&self, table: &Definition) -> Option<TableLink> {
        let query =
            self.manager.known(&table.id).filter(|query| table.is_table && query.view_reads().is_some())?;
        Some(query.table.clone())
    }

    /// Returns the rows after all earlier changes, or at the batches where the caller holds the table. `None` if no run
    /// is active.
    pub(super) async fn published(
        &self,
        table: &Definition,
        held_at: Option<&Tails>,
    ) -> Result<Option<Arc<Published>>> {
        let Some(link) = self.running_table(table) else { return Ok(None) };
        let current = link.current(&*self.context.journals);
        let Some(tails) = held_at else { return Ok(current.await?) };
        let awaited = self.context.awaited_input(table, tails);
        let is_held = |rows: &Published| {
            tails.iter().all(|(shard, tail)| rows.has_read(*shard, *tail))
                || awaited.is_covered_by(rows.uncommitted.as_ref())
        };
        tokio::select! {
            biased;
            rows = link.first(is_held) => Ok(rows),
            // A full table does not reach the tails.
            rows = current => Ok(rows?),
        }
    }

    /// Takes the rows of running tables at one instant, without stopping them. Returns `None` if one changes meanwhile.
    pub async fn pin_tables(&self, tables: &[Arc<Definition>]) -> Option<Vec<PinnedRows>> {
        let mut all = Vec::with_capacity(tables.len());
        for table in tables {
            self.check_may_run(table).ok()?;
            self.stopped_state(table).await.ok().filter(Option::is_none)?;
            all.push((table, self.published(table, None).await.ok()??));
        }
        // A later table may have applied an entry whose other batches this node has not seen yet.
        if all.len() > 1 && !self.context.captured_tables(tables.iter().map(Arc::as_ref)).is_empty() {
            let shards = Vec::from_iter(all.iter().flat_map(|(_, rows)| rows.positions.keys().copied()));
            self.context.journals.catch_up(&shards).await.ok()?;
        }
        // A statement is published only after its echoes, so it also moves a tail.
        let is_unchanged = |rows: &Published| {
            rows.passed
                .as_ref()
                .unwrap_or(&rows.positions)
                .iter()
                .all(|(shard, next)| self.context.journals.tail(*shard).is_ok_and(|tail| tail < *next))
        };
        if all.len() > 1 && !all.iter().all(|(_, rows)| is_unchanged(rows)) {
            return None;
        }
        let mut pinned = Vec::with_capacity(all.len());
        for (table, published) in all {
            self.count_read(table);
            let mut read = self.table_rows(table, &published, ());
            self.add_source_states(table, &mut read.notices).await;
            pinned.push((published.rows.clone(), self.view_warnings(table, &read)));
        }
        Some(pinned)
    }

    /// Streams a table that this node serves to a follower.
    ///
    /// # Errors
    /// [`Class::ServerNotAvailable`] if the table has no rows with a position in that log yet.
    pub async fn table_pages(&self, request: TableRowsRequest) -> Result<SnapshotPages> {
        let TableRowsRequest { table: name, log, after } = request;
        let table = self.view(&name).await?;
        let found = match self.stopped_state(&table).await? {
            Some(_) => self.stopped_rows_in_log(&table, log).await,
            None => {
                Ok(timeout(VIEW_READ_TIMEOUT, self.running_rows_in_log(&table, log)).await.ok().flatten())
            }
        };
        let unavailable = |why| ServerError::new(Class::ServerNotAvailable, format!("table {name} {why}"));
        let found = found.map_err(|failure| unavailable(format!("cannot be read: {failure}")))?;
        let (rows, next) = found.ok_or_else(|| unavailable("is not running yet".to_owned()))?;
        let (sender, receiver) = mpsc::channel(1);
        background::spawn(async move {
            let pins = Pins::of([&rows]);
            let last = tokio::select! {
                error = pins.exceeded() => Err(error.detail()),
                sent = send_pages(rows, after, &sender) => sent.map(|()| Vec::new()),
            };
            let _ = sender.send(last).await;
        });
        // Only an empty page ends the rows, so a cancelled task cannot shorten the table.
        let pages = stream::try_unfold(receiver, |mut receiver| async {
            let page = receiver.recv().await.ok_or("the table's node is stopping")??;
            Ok((!page.is_empty()).then_some((page, receiver)))
        });
        Ok(SnapshotPages { next, pages: pages.boxed() })
    }

    async fn running_rows_in_log(
        &self,
        table: &Definition,
        log: ShardId,
    ) -> Option<(Arc<dyn RowSnapshot>, Lsn)> {
        let is_in_log = |rows: &Published| rows.log.is_some_and(|(shard, _)| shard == log);
        let published = self.running_table(table)?.first(is_in_log).await?;
        Some((published.rows.clone(), published.log?.1))
    }

    async fn stopped_rows_in_log(
        &self,
        table: &Arc<Definition>,
        log: ShardId,
    ) -> Result<Option<(Arc<dyn RowSnapshot>, Lsn)>, Failure> {
        let view = self.stopped_views.get(&self.context, table).await?;
        let next = view.log_position(&*self.context.journals, log).await?;
        Ok(view.rows().await.zip(next))
    }
}

async fn send_pages(
    rows: Arc<dyn RowSnapshot>,
    mut after: Bytes,
    pages: &mpsc::Sender<Result<Vec<KeyedRow>, String>>,
) -> Result<(), String> {
    while let Ok(permit) = pages.reserve().await {
        let rows = rows.clone();
        let page = tokio::task::spawn_blocking(move || rows.page(&after, PAGE_BYTES));
        let page = page.await.map_err(|error| format!("the engine has failed: {error}"))?;
        let Some(last) = page.last() else { break };
        after = last.key.clone();
        permit.send(Ok(page));
    }
    Ok(())
}
