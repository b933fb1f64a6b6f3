//! Follows the reads of one run of a query or sink. It performs no I/O.

use super::removals::{ReadCursor, Reads};
use hstream_store::{GapKind, Lsn, ReadChunk, ShardId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

/// The cursors of a run.
#[derive(Debug)]
pub(in crate::stream) struct ReadCounter {
    pub generation: u64,
    shards: Mutex<BTreeMap<ShardId, ShardReads>>,
    has_ended: AtomicBool,
}

#[derive(Debug)]
struct ShardReads {
    cursor: ReadCursor,
    /// The start of the last read. The reader may discard its batches and read them again.
    last_from: Lsn,
    /// The LSN and the record count of each of those batches.
    last_batches: Box<[(Lsn, u32)]>,
    pending_reads: usize,
}

impl ReadCounter {
    pub fn new(generation: u64, cursors: Vec<ReadCursor>) -> ReadCounter {
        let shards = cursors.into_iter().map(|cursor| {
            let last_from = cursor.position.saturating_add(1);
            (cursor.shard, ShardReads { cursor, last_from, last_batches: Box::default(), pending_reads: 0 })
        });
        ReadCounter { generation, shards: Mutex::new(shards.collect()), has_ended: AtomicBool::new(false) }
    }

    /// Returns the cursor of one shard or of all. A shard that is being read has none, because the read may still
    /// return batches that are removed by now.
    pub fn cursors(&self, only: Option<ShardId>) -> Vec<ReadCursor> {
        let shards = self.shards.lock();
        let selected = shards.range(only.unwrap_or(0)..=only.unwrap_or(ShardId::MAX));
        selected.filter(|(_, shard)| shard.pending_reads == 0).map(|(_, shard)| shard.cursor).collect()
    }

    pub fn begin_read(&self, shard: ShardId) -> PendingRead<'_> {
        self.change(shard, |reads| reads.pending_reads += 1);
        PendingRead { counter: self, shard }
    }

    pub fn end(&self) {
        self.has_ended.store(true, Ordering::SeqCst);
    }

    pub fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::SeqCst)
    }

    fn change(&self, shard: ShardId, change: impl FnOnce(&mut ShardReads)) {
        if let Some(reads) = self.shards.lock().get_mut(&shard) {
            change(reads);
        }
    }
}

impl ShardReads {
    fn apply(&mut self, from: Lsn, chunk: &ReadChunk) -> bool {
        let cursor = &mut self.cursor;
        let after = from.saturating_sub(1);
        let continues = cursor.position == 0 || (from >= self.last_from && after <= cursor.position);
        if continues {
            let repeated = self.last_batches.iter().filter(|(lsn, _)| *lsn >= from);
            cursor.reads.records -= repeated.map(|(_, records)| u64::from(*records)).sum::<u64>();
        } else {
            *cursor = ReadCursor::at(cursor.shard, after, 0);
        }
        if let Some(gap) = chunk.gap {
            if gap.kind == GapKind::DataLoss {
                // The record offsets do not include damaged batches.
                cursor.reads = Reads::after(gap.to);
            }
            cursor.reads.skip(gap);
        }
        cursor.reads.records += chunk.batches.iter().map(|batch| u64::from(batch.records)).sum::<u64>();
        cursor.position = after.max(chunk.next.saturating_sub(1));
        self.last_from = from;
        self.last_batches = chunk.batches.iter().map(|batch| (batch.lsn, batch.records)).collect();
        !continues
    }
}

/// A read in progress.
pub(in crate::stream) struct PendingRead<'a> {
    counter: &'a ReadCounter,
    shard: ShardId,
}

impl PendingRead<'_> {
    /// Counts the result. Returns whether the read has jumped, so that earlier samples are no longer comparable.
    pub fn finish(self, from: Lsn, chunk: &ReadChunk) -> bool {
        self.counter.shards.lock().get_mut(&self.shard).is_some_and(|reads| reads.apply(from, chunk))
    }
}

impl Drop for PendingRead<'_> {
    fn drop(&mut self) {
        self.counter.change(self.shard, |reads| reads.pending_reads -= 1);
    }
}
