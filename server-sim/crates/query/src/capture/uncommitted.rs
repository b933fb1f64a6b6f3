//! The batches that wait for an entry of the commit log.
//!
//! Reads and followers wait until a table has reached the tails of its input. If the entry is late, the table reports
//! that it has seen those batches, and that none is committed. The report holds for one position in the commit log.

use super::entries::{Entries, SourceBatch};
use crate::change_log::InputPosition;
use futures::future::select_all;
use hstream_records::cursor::{Cursor, Step};
use hstream_records::read_bytes;
use hstream_records::tailer::BULK_READ_LIMITS;
use hstream_store::{LogStore, Lsn, ReadLimits, Result, ShardId};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// The wait for an entry before a report, and the minimum interval between reports.
const REPORT_DELAY: Duration = Duration::from_millis(if cfg!(test) { 2 } else { 50 });

/// Says that a table has applied all committed batches, although others follow them.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Uncommitted {
    /// The shard of the commit log.
    #[prost(uint64, tag = "1")]
    pub log: ShardId,
    /// The table has applied the entries up to this LSN.
    #[prost(uint64, tag = "2")]
    pub log_tail: Lsn,
    /// The first batch of each input shard that the table has not examined.
    #[prost(message, repeated, tag = "3")]
    pub seen: Vec<InputPosition>,
    /// The append time of the first waiting batch.
    #[prost(uint64, tag = "4")]
    pub first_ms: u64,
}

/// The input that a table must apply before it is current.
#[derive(Debug)]
pub struct AwaitedInput {
    /// The last batch of each input shard.
    pub tails: Vec<(ShardId, Lsn)>,
    /// The shard and the tail of the commit log, if they are known.
    pub commits: Option<(ShardId, Lsn)>,
}

impl AwaitedInput {
    /// Whether the report covers all awaited batches and entries.
    pub fn is_covered_by(&self, report: Option<&Uncommitted>) -> bool {
        report.zip(self.commits).is_some_and(|(report, (log, tail))| {
            log == report.log && tail <= report.log_tail && self.is_before(&report.seen)
        })
    }

    /// Whether all awaited batches precede these positions.
    pub fn is_before(&self, positions: &[InputPosition]) -> bool {
        self.tails
            .iter()
            .all(|(shard, tail)| positions.iter().any(|one| one.shard == *shard && one.next > *tail))
    }

    /// Like [`AwaitedInput::is_covered_by`]. It fetches the tail of the commit log at the first report.
    ///
    /// # Errors
    /// The store failed.
    pub async fn check(&mut self, store: &dyn LogStore, report: Option<&Uncommitted>) -> Result<bool> {
        if let Some(report) = report.filter(|report| self.commits.is_none_or(|(log, _)| log != report.log)) {
            store.catch_up(&[report.log]).await?;
            self.commits = store.tail(report.log).ok().map(|tail| (report.log, tail));
        }
        Ok(self.is_covered_by(report))
    }
}

/// Reads the waiting batches once, and keeps none.
#[derive(Debug)]
pub(super) struct Lookahead {
    cursors: Vec<Cursor>,
    due: Instant,
    /// Whether a report was put off.
    is_owed: bool,
}

impl Lookahead {
    pub fn open(store: &dyn LogStore, starts: impl Iterator<Item = (ShardId, Lsn)>) -> Result<Lookahead> {
        let cursors =
            starts.map(|(shard, next)| Cursor::open(store, shard, next, None)).collect::<Result<_>>()?;
        Ok(Lookahead { cursors, due: Instant::now() + REPORT_DELAY, is_owed: true })
    }

    /// Returns whether it is time for a report. Otherwise [`Lookahead::wait`] ends when it is.
    pub fn begin_report(&mut self, is_urgent: bool) -> bool {
        self.is_owed = !is_urgent && Instant::now() < self.due;
        !self.is_owed
    }

    /// Reads up to the current tails. Returns the last batch that no entry will cover.
    pub async fn find_foreign(
        &mut self,
        store: &dyn LogStore,
        entries: &Entries,
    ) -> Result<Option<(ShardId, Lsn)>> {
        let limits = ReadLimits { max_bytes: read_bytes(), ..BULK_READ_LIMITS };
        for cursor in &mut self.cursors {
            let shard = cursor.shard;
            let tail = store.tail(cursor.shard)?;
            while cursor.next() <= tail
                && let Step::Batches(batches) = cursor.step(store, limits).await?
            {
                let waits = |batch| SourceBatch::of(shard, batch).is_some_and(|batch| entries.lacks(&batch));
                if let Some(foreign) = batches.iter().rfind(|batch| !waits(batch)) {
                    return Ok(Some((shard, foreign.lsn)));
                }
            }
        }
        self.due = Instant::now() + REPORT_DELAY;
        Ok(None)
    }

    pub fn seen(&self) -> Vec<InputPosition> {
        self.cursors.iter().map(|cursor| InputPosition { shard: cursor.shard, next: cursor.next() }).collect()
    }

    /// Waits until the next report may differ from the last. Cancel-safe.
    pub async fn wait(&mut self) -> Result<()> {
        if !self.is_owed && !self.cursors.iter_mut().any(Cursor::has_unread) {
            select_all(self.cursors.iter_mut().map(|cursor| Box::pin(cursor.wait()))).await.0?;
        }
        sleep_until(self.due).await;
        Ok(())
    }
}
