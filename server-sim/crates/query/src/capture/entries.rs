//! Reads a commit log for one table, and skips the entries that do not concern it.

use super::{Mark, SourceLookup};
use crate::frozen_texts::{BEHIND, OLD_COLUMNS};
use crate::notice::Notice;
use hstream_records::commit_log::{Commit, CommitReader, TableCommit, batch_position, last_commit};
use hstream_store::{LogStore, Lsn, Result, ShardId, StoredBatch};
use hstreamdb_proto::change::Position;
use std::cmp::Ordering;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Interval at which a table without new batches and without notices reads the newest entry.
const IDLE_INTERVAL: Duration = Duration::from_millis(if cfg!(test) { 5 } else { 250 });
/// Reads and other tables wait this long for a table to get the new columns of its source.
const ADOPTION_WAIT: Duration = Duration::from_secs(5);
/// The same for a migration in place, which follows only after the previous one is complete.
const IN_PLACE_WAIT: Duration = Duration::from_secs(15);
const NEW_COLUMNS: &str =
    "it has the new columns of its source table, and is catching up with the changes before them";

/// A batch that a capture source has written.
#[derive(Debug, Clone, Copy)]
pub(super) struct SourceBatch {
    shard: ShardId,
    lsn: Lsn,
    position: Position,
}

impl SourceBatch {
    pub fn of(shard: ShardId, batch: &StoredBatch) -> Option<SourceBatch> {
        Some(SourceBatch { shard, lsn: batch.lsn, position: batch_position(batch)? })
    }

    fn follows(&self, entry: &Commit) -> bool {
        self.position > entry.position
            && entry.tables.iter().all(|table| table.end(self.shard) < Some(self.lsn))
    }
}

/// The next state of a table.
#[derive(Debug)]
pub(super) struct Target {
    pub mark: Mark,
    /// The last batch of each shard. Empty if the table has them all.
    pub ends: Vec<(ShardId, Lsn)>,
}

#[derive(Debug)]
pub(super) struct Entries {
    pub shard: ShardId,
    store: Arc<dyn LogStore>,
    reader: CommitReader,
    last: Option<Commit>,
    /// An entry that is read and has to wait.
    peeked: Option<Commit>,
    /// The last batch of each shard that the table may have applied before its entry.
    early: Vec<SourceBatch>,
    idle_until: Instant,
    /// See [`SourceLookup::adopted_schema`].
    schema: Option<u32>,
    /// See [`SourceLookup::migrates_in_place`].
    is_in_place: bool,
    /// The time since which the peeked entry needs a later schema.
    outdated_since: Option<Instant>,
}

impl Entries {
    /// Begins with the entry of `mark`, which the table may not have finished.
    pub fn open(
        store: Arc<dyn LogStore>,
        mark: &Mark,
        early: Vec<SourceBatch>,
        lookup: &dyn SourceLookup,
    ) -> Result<Entries> {
        let reader = CommitReader::open(store.clone(), mark.log, mark.lsn.saturating_sub(1))?;
        Ok(Entries {
            shard: mark.log,
            store,
            reader,
            last: None,
            peeked: None,
            early,
            idle_until: Instant::now(),
            schema: lookup.adopted_schema(mark.log),
            is_in_place: lookup.migrates_in_place(),
            outdated_since: None,
        })
    }

    /// Whether a batch belongs to an entry after those that were taken.
    pub fn lacks(&self, batch: &SourceBatch) -> bool {
        self.last.as_ref().is_none_or(|last| batch.follows(last))
    }

    pub fn note_early(&mut self, batch: SourceBatch) {
        self.early.retain(|known| known.shard != batch.shard);
        self.early.push(batch);
    }

    /// For a table without new batches: returns whether it should read entries now, and skips to the newest if it can.
    pub async fn skip_while_idle(&mut self, positions: &[(ShardId, Lsn)]) -> Result<bool> {
        if Instant::now() < self.idle_until {
            return Ok(false);
        }
        self.idle_until = Instant::now() + IDLE_INTERVAL;
        if let Some(newest) = last_commit(&*self.store, self.shard).await?
            && own_table(&newest, positions).is_none_or(|table| !has_batches(table, positions))
        {
            self.reader = CommitReader::open(self.store.clone(), self.shard, newest.lsn)?;
            self.peeked = Some(newest);
        }
        Ok(true)
    }

    /// Takes entries up to the LSN `limit`, until one changes a table that has this mark and these positions.
    pub async fn next(
        &mut self,
        mark: &Mark,
        positions: &[(ShardId, Lsn)],
        limit: Lsn,
    ) -> Result<Option<Target>> {
        loop {
            if self.peeked.is_none() {
                self.peeked = self.reader.try_next().await?;
            }
            let Some(entry) = self.peeked.as_ref().filter(|entry| entry.lsn <= limit.max(mark.lsn)) else {
                return Ok(None);
            };
            if self.compare_schema(own_table(entry, positions)).is_lt() {
                let wait = if self.is_in_place { IN_PLACE_WAIT } else { ADOPTION_WAIT };
                let is_late = self.outdated_since.get_or_insert_with(Instant::now).elapsed() >= wait;
                let is_news = is_late && !mark.has_notice(OLD_COLUMNS);
                return Ok(is_news.then(|| Target { mark: mark.with_notice(OLD_COLUMNS), ends: Vec::new() }));
            }
            let target = self.target(entry, mark, positions).await?;
            let is_next =
                entry.lsn == mark.lsn || entry.number == self.last.as_ref().map_or(0, |last| last.number) + 1;
            // Other tables may still apply the missing entries one by one, so followers need the notice before those.
            if !is_next
                && target.as_ref().is_some_and(|target| !target.ends.is_empty())
                && !mark.has_notice(BEHIND)
            {
                return Ok(Some(Target { mark: mark.with_notice(BEHIND), ends: Vec::new() }));
            }
            self.early.retain(|batch| batch.follows(entry));
            self.last = self.peeked.take();
            if target.is_some() {
                return Ok(target);
            }
            tokio::task::consume_budget().await;
        }
    }

    /// Whether an entry waits for a new run, and the mark does not say so yet.
    pub fn awaits_columns(&self, mark: &Mark) -> bool {
        self.outdated_since.is_some() && !mark.has_notice(OLD_COLUMNS)
    }

    fn compare_schema(&self, table: Option<&TableCommit>) -> Ordering {
        self.schema.zip(table).map_or(Ordering::Equal, |(adopted, table)| adopted.cmp(&table.schema_version))
    }

    async fn target(
        &self,
        entry: &Commit,
        before: &Mark,
        positions: &[(ShardId, Lsn)],
    ) -> Result<Option<Target>> {
        let Some(table) = own_table(entry, positions) else { return Ok(None) };
        let is_missing =
            || table.ends.iter().any(|(shard, end)| self.store.tail(*shard).is_ok_and(|tail| tail < *end));
        if is_missing() {
            self.store.catch_up(&Vec::from_iter(table.ends.iter().map(|(shard, _)| *shard))).await?;
        }
        let notices = Vec::from_iter(Notice::of_source(table));
        let mut mark =
            Mark { log: self.shard, lsn: entry.lsn, time_ms: entry.time_ms, notices, ..Mark::default() };
        // A restored backup can have an entry without all its batches.
        if entry.is_partial || is_missing() || self.early.iter().any(|batch| batch.follows(entry)) {
            mark = mark.partial();
        }
        if self.compare_schema(Some(table)).is_gt() && !self.is_in_place {
            mark = mark.with_notice(NEW_COLUMNS);
        }
        let ends = if has_batches(table, positions) { table.ends.clone() } else { Vec::new() };
        let is_change = !ends.is_empty() || before.is_open || mark.notices != before.notices;
        Ok(is_change.then_some(Target { mark, ends }))
    }

    /// Waits until [`Entries::next`] may find an entry. Cancel-safe.
    pub async fn wait(&mut self, is_idle: bool, limit: Lsn) -> Result<()> {
        if is_idle {
            sleep_until(self.idle_until).await;
        }
        match &self.peeked {
            Some(entry) if entry.lsn > limit || self.outdated_since.is_some() => std::future::pending().await,
            Some(_) => Ok(()),
            None => self.reader.wait().await,
        }
    }
}

fn own_table<'e>(entry: &'e Commit, positions: &[(ShardId, Lsn)]) -> Option<&'e TableCommit> {
    let (shard, _) = positions.first()?;
    entry.tables.iter().find(|table| table.end(*shard).is_some())
}

fn has_batches(table: &TableCommit, positions: &[(ShardId, Lsn)]) -> bool {
    positions.iter().any(|(shard, next)| table.end(*shard) >= Some(*next))
}
