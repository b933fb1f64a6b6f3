//! Reads the initial rows of one use of a table, ahead of the steps that process them.

use super::rewind::Rewind;
use super::tables::{FollowedTable, SnapshotPages};
use crate::change_log::{ChangeBuffer, RowChange};
use crate::failure::{Failure, engine_failure};
use crate::status::QueryStats;
use bytes::Bytes;
use futures::StreamExt as _;
use hstream_store::memory::scaled;
use hstream_store::{Backoff, LogStore, background};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// The size of a page, and so the most that one step takes.
const PAGE_BYTES: usize = if cfg!(test) { 16 } else { 2 << 20 };
/// Back-off while the table's owner has no snapshot.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(500));

/// Consecutive initial rows, each encoded as an insertion.
#[derive(Debug)]
struct Page {
    records: VecDeque<Bytes>,
    is_last: bool,
}

/// A build in progress. Its task ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Build {
    /// The number of the use.
    pub number: u8,
    /// See [`FollowedTable::initial`].
    pub source: usize,
    pages: mpsc::Receiver<Result<Page, Failure>>,
    page: Option<Page>,
}

impl Build {
    /// Begins after a key. The rows also reflect the first `offset` changes of the batch at the start of the use.
    pub fn start(
        log: Arc<dyn LogStore>,
        number: u8,
        (table, offset): (FollowedTable, u32),
        after: Bytes,
        stats: QueryStats,
    ) -> Build {
        let (sender, pages) = mpsc::channel(1);
        let source = table.initial;
        let reader = PageReader {
            log,
            table,
            offset,
            after,
            records: ChangeBuffer::default(),
            sender: sender.clone(),
            stats,
        };
        reader.report(None);
        background::spawn(async move {
            tokio::select! {
                biased;
                () = sender.closed() => {}
                Err(failure) = reader.read_all() => drop(sender.send(Err(failure)).await),
            }
        });
        Build { number, source, pages, page: None }
    }

    pub fn has_page(&self) -> bool {
        self.page.is_some()
    }

    /// Waits until that is so. Cancel-safe.
    pub async fn receive(&mut self) -> Result<(), Failure> {
        if self.page.is_none() {
            let ended = || engine_failure("the reader of a table's rows has ended".to_owned());
            self.page = Some(self.pages.recv().await.ok_or_else(ended)??);
        }
        Ok(())
    }

    /// Takes rows of the page, and returns them with the new [cursor](super::progress).
    pub fn take(&mut self, max_rows: usize) -> Option<(Vec<Bytes>, Bytes)> {
        let rest = &mut self.page.as_mut()?.records;
        let records = Vec::from_iter(rest.drain(..max_rows.max(1).min(rest.len())));
        let cursor = match self.page.take_if(|page| page.records.is_empty()) {
            Some(Page { is_last: true, .. }) => Bytes::new(),
            _ => Bytes::copy_from_slice(RowChange::parse(records.last()?)?.key),
        };
        Some((records, cursor))
    }
}

struct PageReader {
    log: Arc<dyn LogStore>,
    table: FollowedTable,
    offset: u32,
    /// The last key that is sent, in `records`, or known to have had no row.
    after: Bytes,
    records: ChangeBuffer,
    sender: mpsc::Sender<Result<Page, Failure>>,
    stats: QueryStats,
}

impl PageReader {
    fn report(&self, obstacle: Option<&str>) {
        let name = &self.table.name;
        self.stats.set_build(Some(match obstacle {
            None => format!("is reading the rows of table {name}"),
            Some(why) => format!("waits for the rows of table {name} ({why})"),
        }));
    }

    async fn read_all(mut self) -> Result<(), Failure> {
        let mut backoff = BACKOFF;
        loop {
            let obstacle = match (self.table.open)(self.after.clone()).await {
                Ok(snapshot) if (snapshot.next, 0) >= (self.table.start, self.offset) => {
                    self.read(snapshot).await?
                }
                Ok(_) => Some("its owner is catching up".to_owned()),
                Err(why) => Some(why),
            };
            if obstacle.is_none() {
                self.send(true).await;
                return Ok(());
            }
            self.report(obstacle.as_deref());
            // The log is deleted with its table.
            self.log.tail(self.table.shard).map_err(crate::input::unreadable)?;
            backoff.wait().await;
        }
    }

    /// Returns the reason if the snapshot ends early.
    async fn read(
        &mut self,
        SnapshotPages { next, pages }: SnapshotPages,
    ) -> Result<Option<String>, Failure> {
        self.report(None);
        let mut rewind = Rewind::load(&*self.log, (&self.table, self.offset), next, &self.after).await?;
        let mut pages = pages.fuse();
        let mut rows = VecDeque::new();
        let page_bytes = scaled(PAGE_BYTES);
        loop {
            while rows.is_empty() {
                match pages.next().await {
                    Some(Ok(page)) => rows = page.into(),
                    Some(Err(why)) => return Ok(Some(why)),
                    None => break,
                }
            }
            if rewind.is_used_up() {
                rewind = Rewind::load(&*self.log, (&self.table, self.offset), next, &self.after).await?;
            }
            let Some((key, row)) = rewind.take(&mut rows) else { return Ok(None) };
            if let Some(row) = row {
                self.records.push(0, RowChange { key: &key, old: None, new: Some(&row) });
            }
            self.after = key;
            if self.records.bytes() > page_bytes {
                self.send(false).await;
            }
        }
    }

    async fn send(&mut self, is_last: bool) {
        let records = std::mem::take(&mut self.records).into_records().into();
        // The task ends once the receiver is gone.
        let _ = self.sender.send(Ok(Page { records, is_last })).await;
        tokio::task::yield_now().await;
    }
}
