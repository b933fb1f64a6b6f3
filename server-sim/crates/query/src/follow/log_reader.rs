//! Reads the log of one table, and finds out whether the table has caught up with its input.

use super::progress::Progress;
use super::tables::FollowedTable;
use crate::capture::{AwaitedInput, Uncommitted};
use crate::change_log::{Header, InputPosition, Joiner, last_commit};
use crate::engine::cause::Cause;
use crate::failure::Failure;
use crate::frozen_texts::LEFT_BEHIND;
use crate::hold::{Allowance, InputHold};
use crate::input::unreadable;
use crate::notice::Notice;
use hstream_records::cursor::{Cursor, Step};
use hstream_records::read_bytes;
use hstream_records::tailer::BULK_READ_LIMITS;
use hstream_store::{FIRST_LSN, LogStore, Lsn, ReadLimits, Retry, ShardId, StoreError, StoredBatch};
use std::collections::VecDeque;

/// Memory of a buffered batch besides its content.
const BATCH_BYTES: usize = 256;

/// A position in a log. It returns whole batches, which have the time of their changes.
#[derive(Debug)]
pub(super) struct LogCursor {
    table: String,
    cursor: Cursor,
    joiner: Joiner,
}

impl LogCursor {
    pub fn open(log: &dyn LogStore, table: &FollowedTable, next: Lsn) -> Result<LogCursor, Failure> {
        let cursor = Cursor::open(log, table.shard, next, None).map_err(unreadable)?;
        Ok(LogCursor { table: table.name.clone(), cursor, joiner: Joiner::default() })
    }

    pub fn next(&self) -> Lsn {
        self.cursor.next()
    }

    /// Waits until a read may find a batch. Cancel-safe.
    pub async fn readable(&mut self) -> Result<(), Failure> {
        while !self.cursor.has_unread() {
            self.cursor.wait().await.map_err(unreadable)?;
        }
        Ok(())
    }

    pub async fn read(&mut self, log: &dyn LogStore) -> Result<Vec<(Header, StoredBatch)>, Failure> {
        let mut tries = Retry::default();
        let limits = ReadLimits { max_bytes: read_bytes(), ..BULK_READ_LIMITS };
        let step = loop {
            match self.cursor.step(log, limits).await {
                Err(StoreError::Unreachable(_)) if tries.again().await => {}
                step => break step.map_err(unreadable)?,
            }
        };
        if self.cursor.gap().is_some() {
            return Err(self.lost());
        }
        let Step::Batches(batches) = step else { return Ok(Vec::new()) };
        let mut whole = Vec::with_capacity(batches.len());
        for batch in batches {
            if let Some((header, batch)) = self.joiner.push(batch)? {
                let records = if header.is_empty { 0 } else { batch.records };
                let batch = StoredBatch { time_ms: header.time_ms, records, ..batch };
                whole.push((header, batch));
            }
        }
        Ok(whole)
    }

    /// The error for missing changes. Later old rows would not match the query's state, so it cannot skip them.
    pub fn lost(&self) -> Failure {
        Failure::Engine(Cause::State.error(format!(
            "the store has lost changes of table {} that the query had not read; REFRESH QUERY … WITH (STATE = DISCARD) \
             starts it again from the table's rows",
            self.table
        )))
    }
}

/// The tails of a log and of its table's input at one instant.
#[derive(Debug)]
struct Tails {
    log: Lsn,
    input: AwaitedInput,
}

/// The batches of a log that are read and not yet released to the operator.
#[derive(Debug)]
pub(super) struct LogReader {
    pub shard: ShardId,
    table: FollowedTable,
    cursor: LogCursor,
    /// A batch that ends a commit has the notices.
    batches: VecDeque<(StoredBatch, Option<Vec<Notice>>)>,
    commits: usize,
    pub bytes: usize,
    max_bytes: usize,
    /// Whether a part of the first buffered commit is released.
    pub has_begun: bool,
    /// Whether the last read has filled the buffer.
    pub was_full: bool,
    /// The time of the last batch that was read.
    last_ms: u64,
    /// The table's positions in its input at the last commit that was read. Empty before the first.
    inputs: Vec<InputPosition>,
    uncommitted: Option<Uncommitted>,
    awaited: Option<Tails>,
    /// Set while the table is too far behind for other tables to wait for it.
    pub is_late: bool,
    /// The shard of the commit log whose entries the table applies, or 0.
    pub source: ShardId,
    /// The notices of the last released commit.
    pub notices: Vec<Notice>,
    /// The changes of all entries up to this time are read.
    pub complete_ms: u64,
    /// The query may have changes up to this time.
    pub released_ms: u64,
    /// The time of an entry, and tails that include its batches.
    probe: Option<(u64, Tails)>,
    is_stopped: bool,
}

impl LogReader {
    pub async fn open(
        log: &dyn LogStore,
        table: &FollowedTable,
        next: Lsn,
        progress: &Progress,
        max_bytes: usize,
    ) -> Result<LogReader, Failure> {
        log.catch_up(&[table.shard]).await?;
        let cursor = LogCursor::open(log, table, next)?;
        let last = last_commit(log, table.shard).await?;
        let Header { source, mut notices, .. } =
            last.as_ref().map(|commit| commit.header.clone()).unwrap_or_default();
        if let Some(journalled) = &progress.notices {
            notices = journalled
                .iter()
                .filter(|one| one.table == table.name && one.clause != LEFT_BEHIND)
                .cloned()
                .collect();
        }
        let last = last.filter(|commit| commit.next <= next);
        let Header { time_ms, inputs, uncommitted, .. } =
            last.map(|commit| commit.header).unwrap_or_default();
        Ok(LogReader {
            shard: table.shard,
            table: table.clone(),
            cursor,
            batches: VecDeque::new(),
            commits: 0,
            bytes: 0,
            max_bytes,
            has_begun: false,
            was_full: false,
            last_ms: time_ms,
            inputs,
            uncommitted,
            awaited: None,
            is_late: false,
            source,
            notices,
            complete_ms: time_ms,
            released_ms: progress.open.get(&table.shard).copied().unwrap_or(0),
            probe: None,
            is_stopped: false,
        })
    }

    pub fn name(&self) -> &str {
        &self.table.name
    }

    fn is_full(&self) -> bool {
        self.bytes > self.max_bytes
    }

    pub fn can_read(&mut self) -> bool {
        let has_unread = self.cursor.cursor.has_unread();
        self.was_full &= has_unread;
        has_unread && !self.is_full()
    }

    /// Waits until that is so. Cancel-safe.
    pub async fn readable(&mut self) -> Result<(), Failure> {
        if self.is_full() { std::future::pending().await } else { self.cursor.readable().await }
    }

    /// Reads up to the current tail, or until the buffer is full.
    pub async fn fill(&mut self, log: &dyn LogStore) -> Result<(), Failure> {
        let tail = log.tail(self.shard).map_err(unreadable)?;
        while self.cursor.next() <= tail && self.can_read() {
            for (Header { time_ms, ends_commit, inputs, source, notices, uncommitted, .. }, batch) in
                self.cursor.read(log).await?
            {
                // A table with a notice may have let the others pass entries that it applies now.
                if self.uncommitted.is_some() && uncommitted.is_none() {
                    self.complete_ms = 0;
                }
                if ends_commit {
                    (self.commits, self.inputs, self.uncommitted) = (self.commits + 1, inputs, uncommitted);
                }
                if std::mem::replace(&mut self.source, source) != source {
                    (self.awaited, self.probe) = (None, None);
                }
                self.complete_ms = self.complete_ms.max(time_ms.saturating_sub((!ends_commit).into()));
                (self.last_ms, self.bytes) = (time_ms, self.bytes + BATCH_BYTES + batch.bytes.len());
                self.batches.push_back((batch, ends_commit.then_some(notices)));
            }
        }
        self.was_full = self.is_full();
        self.is_late &= !self.has_reached_tails();
        if let Some((time_ms, _)) = self.probe.as_ref().filter(|(_, tails)| self.has_reached(tails)) {
            self.complete_ms = self.complete_ms.max(*time_ms);
        }
        self.probe.take_if(|(time_ms, _)| *time_ms <= self.complete_ms);
        Ok(())
    }

    /// Returns the first buffered batch.
    pub fn first(&self) -> Option<&StoredBatch> {
        self.batches.front().map(|(batch, _)| batch)
    }

    /// Returns the LSN of the first batch that is not released.
    pub fn next_lsn(&self) -> Lsn {
        self.first().map_or(self.cursor.next(), |batch| batch.lsn)
    }

    /// Like [`LogReader::first`], unless the rest of its commit is missing and may still fit in the buffer.
    pub fn offered(&self) -> Option<&StoredBatch> {
        self.first().filter(|_| self.commits > 0 || self.has_begun || self.is_full())
    }

    /// Takes the first batch, with whether it ends a commit.
    pub fn pop(&mut self) -> Option<(StoredBatch, bool)> {
        let (batch, notices) = self.batches.pop_front()?;
        let ends_commit = notices.is_some();
        notices.into_iter().for_each(|notices| self.notices = notices);
        self.released_ms = self.released_ms.max(batch.time_ms);
        self.bytes -= BATCH_BYTES + batch.bytes.len();
        (self.commits, self.has_begun) = (self.commits - usize::from(ends_commit), !ends_commit);
        Some((batch, ends_commit))
    }

    /// Returns the time of the last buffered batch up to an LSN.
    pub fn newest_ms(&self, up_to: Lsn) -> Option<u64> {
        self.offered()?;
        self.batches.iter().rfind(|(batch, _)| batch.lsn <= up_to).map(|(batch, _)| batch.time_ms)
    }

    /// Returns the lowest time of a change that is not released, or `None` if all changes up to the awaited tails are
    /// released.
    pub fn next_ms(&self) -> Option<u64> {
        self.first().map(|batch| batch.time_ms).or((!self.has_reached_tails()).then_some(self.last_ms))
    }

    pub fn forget_tails(&mut self) {
        self.awaited = None;
    }

    /// Returns the shards whose tails say whether the table is current.
    pub fn shards(&self) -> impl Iterator<Item = ShardId> {
        self.inputs
            .iter()
            .map(|input| input.shard)
            .chain([self.shard, self.source])
            .filter(|shard| *shard != 0)
    }

    /// Whether the table has named its input, and no tails are awaited.
    pub fn lacks_tails(&self) -> bool {
        self.awaited.is_none() && !self.inputs.is_empty()
    }

    /// Notes the current tails if that is so.
    pub fn await_tails(&mut self, log: &dyn LogStore) -> Result<(), Failure> {
        if self.lacks_tails() {
            self.awaited = Some(self.tails(log)?);
        }
        Ok(())
    }

    fn tails(&self, log: &dyn LogStore) -> Result<Tails, Failure> {
        // A deleted shard has nothing left to apply.
        let tail = |shard| Some((shard, log.tail(shard).ok()?));
        let input = AwaitedInput {
            tails: self.inputs.iter().filter_map(|input| tail(input.shard)).collect(),
            commits: tail(self.source),
        };
        Ok(Tails { input, log: log.tail(self.shard).map_err(unreadable)? })
    }

    fn has_reached_tails(&self) -> bool {
        self.awaited.as_ref().is_some_and(|tails| self.has_reached(tails))
    }

    fn has_reached(&self, Tails { log, input }: &Tails) -> bool {
        self.cursor.next() > *log
            && (input.is_before(&self.inputs) || input.is_covered_by(self.uncommitted.as_ref()))
    }

    pub fn is_at_limit(&self, hold: &InputHold) -> bool {
        matches!(hold.allowance(self.shard), Allowance::UpTo(last) if self.next_lsn() > last)
    }

    /// Whether the table is captured, or has not said yet.
    pub fn may_be_captured(&self) -> bool {
        self.source != 0 || self.cursor.next() == FIRST_LSN
    }

    pub fn is_sibling_of(&self, other: &LogReader) -> bool {
        self.source != 0 && self.source == other.source
    }

    /// Returns the time of the newest entry that is known to concern the table.
    pub fn newest_entry_ms(&self) -> u64 {
        self.last_ms.max(self.released_ms)
    }

    /// Returns the lowest time of an entry whose changes may not all be released.
    pub fn unreleased_ms(&self) -> u64 {
        let unread_ms = if self.has_begun { self.last_ms } else { self.complete_ms.saturating_add(1) };
        self.first().map_or(unread_ms, |batch| batch.time_ms)
    }

    /// Returns the append time of the first batch that waits for a late entry.
    pub fn uncommitted_ms(&self) -> Option<u64> {
        self.uncommitted.as_ref().map(|waiting| waiting.first_ms)
    }

    pub fn can_probe(&self) -> bool {
        self.probe.is_none() && !self.inputs.is_empty()
    }

    /// Finds out whether the table has changes up to an entry, which was stored before the last catch-up. An idle table
    /// then needs no commit of its own.
    pub fn probe(&mut self, log: &dyn LogStore, entry_ms: u64) -> Result<(), Failure> {
        self.probe = Some((entry_ms, self.tails(log)?));
        Ok(())
    }

    pub fn check_stopped(&mut self) {
        self.is_stopped = (self.table.is_stopped)();
    }

    /// Whether the table has stopped, and its log has nothing left to release.
    pub fn is_excused(&self) -> bool {
        self.is_stopped && !self.was_full && self.offered().is_none()
    }

    /// Whether the table has input that the commits so far do not include.
    pub fn is_behind(&self, log: &dyn LogStore) -> bool {
        self.inputs.iter().any(|input| log.tail(input.shard).is_ok_and(|tail| tail >= input.next))
    }
}
