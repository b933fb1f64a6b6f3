//! Reads the log of one table, and finds out whether the table has caught up with its input.

use super::tables::FollowedTable;
use crate::change_log::{Header, InputPosition, Joiner, last_commit};
use crate::engine::cause::Cause;
use crate::failure::Failure;
use crate::input::unreadable;
use hstream_records::cursor::{Cursor, Step};
use hstream_records::internal::read_bytes;
use hstream_records::tailer::BULK_READ_LIMITS;
use hstream_store::{LogStore, Lsn, ReadLimits, Retry, ShardId, StoreError, StoredBatch};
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
        let (mut tries, limits) =
            (Retry::default(), ReadLimits { max_bytes: read_bytes(), ..BULK_READ_LIMITS });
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
    inputs: Vec<(ShardId, Lsn)>,
}

/// The batches of a log that are read and not yet released to the operator.
#[derive(Debug)]
pub(super) struct LogReader {
    pub shard: ShardId,
    cursor: LogCursor,
    /// Each with whether it ends a commit.
    batches: VecDeque<(StoredBatch, bool)>,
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
    awaited: Option<Tails>,
    /// Set while the table is too far behind for other tables to wait for it.
    pub is_late: bool,
}

impl LogReader {
    pub async fn open(
        log: &dyn LogStore,
        table: &FollowedTable,
        next: Lsn,
        max_bytes: usize,
    ) -> Result<LogReader, Failure> {
        log.catch_up(&[table.shard]).await?;
        let cursor = LogCursor::open(log, table, next)?;
        let last = last_commit(log, table.shard).await?.filter(|commit| commit.next <= next);
        let Header { time_ms, inputs, .. } = last.map(|commit| commit.header).unwrap_or_default();
        Ok(LogReader {
            shard: table.shard,
            cursor,
            batches: VecDeque::new(),
            commits: 0,
            bytes: 0,
            max_bytes,
            has_begun: false,
            was_full: false,
            last_ms: time_ms,
            inputs,
            awaited: None,
            is_late: false,
        })
    }

    fn is_full(&self) -> bool {
        self.bytes > self.max_bytes
    }

    pub fn can_read(&mut self) -> bool {
        !self.is_full() && self.cursor.cursor.has_unread()
    }

    /// Waits until that is so. Cancel-safe.
    pub async fn readable(&mut self) -> Result<(), Failure> {
        if self.is_full() { std::future::pending().await } else { self.cursor.readable().await }
    }

    /// Reads up to the current tail, or until the buffer is full.
    pub async fn fill(&mut self, log: &dyn LogStore) -> Result<(), Failure> {
        let tail = log.tail(self.shard).map_err(unreadable)?;
        while self.cursor.next() <= tail && self.can_read() {
            for (Header { time_ms, ends_commit, inputs, .. }, batch) in self.cursor.read(log).await? {
                if ends_commit {
                    (self.commits, self.inputs) = (self.commits + 1, inputs);
                }
                (self.last_ms, self.bytes) = (time_ms, self.bytes + BATCH_BYTES + batch.bytes.len());
                self.batches.push_back((batch, ends_commit));
            }
        }
        self.was_full = self.is_full();
        self.is_late &= !self.has_reached_tails();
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
        let (batch, ends_commit) = self.batches.pop_front()?;
        self.bytes -= BATCH_BYTES + batch.bytes.len();
        (self.commits, self.has_begun) = (self.commits - usize::from(ends_commit), !ends_commit);
        Some((batch, ends_commit))
    }

    /// Returns the time of the last buffered batch up to an LSN.
    pub fn newest_ms(&self, up_to: Lsn) -> Option<u64> {
        self.offered()?;
        self.batches.iter().rfind(|(batch, _)| batch.lsn <= up_to).map(|(batch, _)| batch.time_ms)
    }

    /// Returns the lowest time of a change that is not released, or `None` if all changes up to the awaited tails are released.
    pub fn next_ms(&self) -> Option<u64> {
        self.first().map(|batch| batch.time_ms).or((!self.has_reached_tails()).then_some(self.last_ms))
    }

    pub fn forget_tails(&mut self) {
        self.awaited = None;
    }

    /// Returns the shards whose tails [`LogReader::await_tails`] would note.
    pub fn unawaited(&self) -> impl Iterator<Item = ShardId> {
        let is_due = self.awaited.is_none() && !self.inputs.is_empty();
        self.inputs.iter().map(|input| input.shard).chain([self.shard]).filter(move |_| is_due)
    }

    /// Notes the current tails, unless some are awaited already or the table has not named its input yet.
    pub fn await_tails(&mut self, log: &dyn LogStore) -> Result<(), Failure> {
        if self.unawaited().next().is_some() {
            // A deleted shard has nothing left to apply.
            let inputs =
                self.inputs.iter().filter_map(|input| Some((input.shard, log.tail(input.shard).ok()?)));
            self.awaited =
                Some(Tails { inputs: inputs.collect(), log: log.tail(self.shard).map_err(unreadable)? });
        }
        Ok(())
    }

    fn has_reached_tails(&self) -> bool {
        let is_applied = |(shard, tail): &(ShardId, Lsn)| {
            self.inputs.iter().any(|input| input.shard == *shard && input.next > *tail)
        };
        self.awaited
            .as_ref()
            .is_some_and(|tails| self.cursor.next() > tails.log && tails.inputs.iter().all(is_applied))
    }

    /// Whether the table has input that the commits so far do not include.
    pub fn is_behind(&self, log: &dyn LogStore) -> bool {
        self.inputs.iter().any(|input| log.tail(input.shard).is_ok_and(|tail| tail >= input.next))
    }
}
