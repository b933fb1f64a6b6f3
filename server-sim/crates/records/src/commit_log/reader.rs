//! Reads and follows a commit log.

use super::Commit;
use crate::cursor::{Cursor, Step};
use crate::decoder::envelope;
use hstream_store::{FIRST_LSN, LogStore, Lsn, ReadLimits, Result, ShardId, StoredBatch};
use hstreamdb_proto::api::CompressionType;
use hstreamdb_proto::change::{Attributes, Position, attribute};
use hstreamdb_proto::structure::wire::{tag, tagged};
use std::collections::VecDeque;
use std::sync::Arc;

const LIMITS: ReadLimits = ReadLimits { max_batches: 256, max_bytes: 64 << 10 };

/// Reads the entries of a commit log in order. A jump in their numbers means that entries were trimmed.
///
/// All methods are cancel safe. They return any store error, and `ShardNotFound` once the source is deleted.
#[derive(Debug)]
pub struct CommitReader {
    log: Arc<dyn LogStore>,
    cursor: Cursor,
    unread: VecDeque<StoredBatch>,
}

impl CommitReader {
    /// Opens a reader of the entries after the one with the [`Commit::lsn`] `after`. With 0, it starts at the oldest.
    pub fn open(log: Arc<dyn LogStore>, shard: ShardId, after: Lsn) -> Result<CommitReader> {
        let cursor = Cursor::open(&*log, shard, after.saturating_add(1).max(FIRST_LSN), None)?;
        Ok(CommitReader { log, cursor, unread: VecDeque::new() })
    }

    /// Returns the next entry if there is one now.
    pub async fn try_next(&mut self) -> Result<Option<Commit>> {
        while self.unread.is_empty() && self.cursor.has_unread() {
            match self.cursor.step(&*self.log, LIMITS).await? {
                Step::Batches(batches) => self.unread = batches.into(),
                Step::AtTail | Step::Done => break,
            }
        }
        self.unread.pop_front().as_ref().map(Commit::decode).transpose()
    }

    /// Waits until [`CommitReader::try_next`] may find an entry.
    pub async fn wait(&mut self) -> Result<()> {
        if self.unread.is_empty() && !self.cursor.has_unread() { self.cursor.wait().await } else { Ok(()) }
    }

    /// Waits for the next entry.
    pub async fn next(&mut self) -> Result<Commit> {
        loop {
            match self.try_next().await? {
                Some(commit) => return Ok(commit),
                None => self.wait().await?,
            }
        }
    }
}

/// Returns the newest entry that any node has written, or `None` if the log has no readable entry.
///
/// # Errors
/// Any store error. `ShardNotFound` means that the source is deleted.
pub async fn last_commit(log: &dyn LogStore, shard: ShardId) -> Result<Option<Commit>> {
    log.catch_up(&[shard]).await?;
    let tail = log.tail(shard)?;
    // After a loss or a restore, the tail may not be the LSN of a batch.
    for from in [tail.max(FIRST_LSN), FIRST_LSN] {
        let mut cursor = Cursor::open(log, shard, from, Some(tail))?;
        let mut last = None;
        while let Step::Batches(mut batches) = cursor.step(log, LIMITS).await? {
            last = batches.pop().or(last);
        }
        if let Some(last) = last {
            return Commit::decode(&last).map(Some);
        }
    }
    Ok(None)
}

/// Returns the position of the first record of a batch, or `None` if no source with a commit log wrote the batch.
pub fn batch_position(batch: &StoredBatch) -> Option<Position> {
    // Sources do not compress their batches.
    let batch =
        envelope(batch).ok().filter(|batch| batch.compression_type == CompressionType::None as i32)?;
    let record = tagged(&mut &batch.payload[..], tag::FIRST_FIELD)?;
    Position::parse(Attributes::find(record, attribute::POSITION)?)
}

/// Returns the LSN that a reader must reach for an entry whose end in this shard is `end`.
///
/// It is lower than `end` only if a restored backup has the entry but lacks some of its records.
pub fn readable_end(log: &dyn LogStore, shard: ShardId, end: Lsn) -> Lsn {
    match log.first_lsn_since_restore(shard) {
        Some(first) if end < first => log.tail(shard).map_or(end, |tail| tail.min(end)),
        _ => end,
    }
}
