//! Lists the results that a stopped query has written and not withdrawn.

use super::identity::{Identity, fields};
use super::{DELETIONS, Handover, IDENTITY, page, page_key};
use crate::change_log::RowChange;
use crate::compute::run_blocking;
use crate::engine::replacement::Withdrawal;
use crate::engine::{Operator, Output, Rows, SqlError};
use crate::failure::Failure;
use crate::follow::{Build, FollowedTable, Progress};
use crate::journal::{Change, Entry, Journal};
use crate::memory::{Holder, StateMemory, check_restored_bytes};
use crate::recovery::{Recovered, recover};
use crate::run::RunStart;
use crate::state_table::{HANDOVER_GUARD, KeyKind};
use bytes::Bytes;
use hstream_store::StoreError;
use hstream_store::memory::scaled;
use hstreamdb_proto::structure::wire::entries;
use prost::Message as _;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::timeout;

/// Maximum wait for the next rows of a table.
const PAGE_TIMEOUT: Duration = Duration::from_secs(60);
/// The string `delete` as a `google.protobuf.Value`.
const DELETE: &[u8] = b"\x1a\x06delete";

/// The journal entries with which a query begins its handover. There are none if it has nothing to withdraw.
#[derive(Debug, Default)]
pub struct OldResults {
    pub(crate) changes: Vec<Change>,
    _memory: Option<StateMemory>,
}

impl OldResults {
    /// Fences the runs of a query, and lists its results as of the end of its journal. `tables` are its uses of
    /// followed tables. `key` has the columns by which its readers identify a row, and is empty if they are unknown.
    ///
    /// # Errors
    /// See [`Failure`]. A table that sends no rows counts as a failure of the store.
    pub async fn list(
        start: RunStart,
        withdrawal: Withdrawal,
        tables: Vec<FollowedTable>,
        key: BTreeSet<String>,
    ) -> Result<OldResults, Failure> {
        let RunStart { log, query, number, journal, max_batch_bytes, figures, .. } = start;
        let mut journal = Journal::new(log.clone(), journal, query, number, max_batch_bytes, figures.clone());
        let opening = journal.append(&Entry { opening: true, ..Entry::default() }).await?;
        let Withdrawal { operator, needed_tables, column, .. } = withdrawal;
        let Recovered { table, operator, memory: _restored, .. } =
            recover(&mut journal, opening, operator, |_, _| ()).await?;
        let mut listing = Listing::new(operator, column, table.number(&KeyKind::Clock.key(&[])).unwrap_or(0));
        if let Some(unfinished) = Handover::restore(&table)? {
            let has_written = unfinished.is_releasing;
            listing = listing.run(|listing| listing.take_over(unfinished)).await?;
            if !has_written {
                return listing.finish(key).await;
            }
        }
        while listing.operator.is_busy() {
            listing = listing.run(|listing| listing.step(&[])).await?;
        }
        let progress = Progress::of(&table);
        let positions = table.positions();
        for (number, mut used) in (0..=u8::MAX).zip(tables) {
            let Some(cursor) = progress.cursor(number).filter(|_| needed_tables.contains(&used.initial))
            else {
                continue;
            };
            let (batch, offset) =
                positions.get(&used.shard).copied().unwrap_or_default().max((used.start, 0));
            let name = used.name.clone();
            used.start = batch;
            let build = Build::start(log.clone(), number, (used, offset), Bytes::new(), figures.clone());
            listing = listing.read_table(&name, build, cursor).await?;
        }
        listing.finish(key).await
    }
}

/// The deletions so far.
struct Listing {
    operator: Box<dyn Operator>,
    change_column: String,
    watermark_ms: u64,
    pages: Vec<Bytes>,
    /// The deletions that do not fill a page yet, and their size.
    rest: (Vec<Output>, usize),
    columns: BTreeSet<Vec<u8>>,
    /// The memory that a handover needs for the pages, and for the hashes of as many results.
    bytes: usize,
    memory: StateMemory,
}

impl Listing {
    fn new(operator: Box<dyn Operator>, change_column: String, watermark_ms: u64) -> Listing {
        let (pages, rest, columns) = Default::default();
        let memory = StateMemory::new(Holder::Query);
        Listing { operator, change_column, watermark_ms, pages, rest, columns, bytes: 0, memory }
    }

    /// Runs `work` on the blocking thread pool.
    async fn run(
        mut self,
        work: impl FnOnce(&mut Listing) -> Result<(), SqlError> + Send + 'static,
    ) -> Result<Listing, Failure> {
        let mut listing = run_blocking(move || work(&mut self).map(|()| self)).await?;
        listing.memory.resize(listing.bytes).await?;
        Ok(listing)
    }

    fn step(&mut self, rows: &[Rows<'_>]) -> Result<(), SqlError> {
        let deletions = self.operator.step(rows, self.watermark_ms)?.results;
        self.add(deletions)
    }

    fn add(&mut self, deletions: Vec<Output>) -> Result<(), SqlError> {
        for deletion in deletions {
            for (name, _) in entries(&fields(&deletion)).map_while(|field| field) {
                if name != self.change_column.as_bytes() && !self.columns.contains(name) {
                    self.columns.insert(name.to_vec());
                }
            }
            self.bytes += size_of::<u128>();
            self.rest.1 += deletion.record.len();
            self.rest.0.push(deletion);
        }
        if self.rest.1 < scaled(page::PAGE_BYTES) { Ok(()) } else { self.pack() }
    }

    fn pack(&mut self) -> Result<(), SqlError> {
        let pages = page::pack(std::mem::take(&mut self.rest).0)?;
        self.bytes += pages.iter().map(Bytes::len).sum::<usize>();
        self.pages.extend(pages);
        Ok(())
    }

    /// Adds the deletions that the query's own handover has not written.
    fn take_over(
        &mut self,
        Handover { deletions, held, is_releasing, .. }: Handover,
    ) -> Result<(), SqlError> {
        for (_, page) in deletions.into_iter().chain(held.into_iter().filter(|_| is_releasing)) {
            let mut results = page::unpack(&page)?;
            let mark = (self.change_column.as_bytes(), DELETE);
            results.retain(|result| {
                entries(&fields(result)).map_while(|field| field).any(|field| field == mark)
            });
            self.add(results)?;
        }
        Ok(())
    }

    /// Passes the rows of a table to the operator, up to the [cursor](Progress) of the query's own build.
    async fn read_table(mut self, name: &str, mut build: Build, cursor: &[u8]) -> Result<Listing, Failure> {
        let is_read = |key: &[u8]| cursor.is_empty() || key <= cursor;
        loop {
            let silent = |_| StoreError::Unreachable(format!("table {name} does not send its rows"));
            timeout(PAGE_TIMEOUT, build.receive()).await.map_err(silent)??;
            let Some((mut records, last)) = build.take(usize::MAX) else { return Ok(self) };
            records.retain(|record| RowChange::parse(record).is_some_and(|row| is_read(row.key)));
            let source = build.source;
            let time_ms = self.watermark_ms;
            let step = move |listing: &mut Listing| {
                listing.step(&[Rows { source, shard: 0, lsn: 0, time_ms, first: 0, records: &records }])
            };
            self = self.run(step).await?;
            if last.is_empty() || !is_read(&last) {
                return Ok(self);
            }
        }
    }

    async fn finish(self, key: BTreeSet<String>) -> Result<OldResults, Failure> {
        // The new results will need about as much memory again.
        let pack = |listing: &mut Listing| listing.pack().and_then(|()| check_restored_bytes(listing.bytes));
        let Listing { pages, columns, memory, .. } = self.run(pack).await?;
        if pages.is_empty() {
            return Ok(OldResults::default());
        }
        let pages = pages.into_iter().enumerate().map(|(number, page)| (page_key(DELETIONS, number), page));
        let entries = pages.chain([
            (KeyKind::Handover.key(IDENTITY), Identity::new(key, columns).encode_to_vec().into()),
            (KeyKind::Results.shard(HANDOVER_GUARD.0), Bytes::from_static(HANDOVER_GUARD.1)),
        ]);
        let changes = entries.map(|(key, value)| Change { key, value: Some(value) }).collect();
        Ok(OldResults { changes, _memory: Some(memory) })
    }
}
