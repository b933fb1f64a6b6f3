//! Merges the batches of several shards by append time.
//!
//! A shard without unread batches delays no other. This node's tail of such a shard may be stale, though. The merge therefore
//! releases a batch only after it has [caught up](LogStore::catch_up) with the store at least once since that batch was stored.

use futures::future::select_all;
use hstream_records::cursor::{Cursor, Step};
use hstream_records::tailer::{BULK_READ_LIMITS, TailEvent};
use hstream_store::memory::scaled;
use hstream_store::{Gap, LogStore, Lsn, ReadLimits, Result, Retry, ShardId, StoreError, StoredBatch};
use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::sync::Arc;

/// Bytes that all shards together read ahead.
const MAX_READ_AHEAD_BYTES: usize = 32 << 20;
/// Lower bound for the size of one read.
const MIN_READ_BYTES: usize = 16 << 10;

/// The state of the step that is being filled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fill {
    Empty,
    Partial,
    /// The step takes only further batches of its last millisecond.
    Full,
}

/// Reads shards in order of append time. Within one millisecond, the leading shards come first.
#[derive(Debug)]
pub(crate) struct TimeMerge {
    log: Arc<dyn LogStore>,
    limits: ReadLimits,
    shards: Vec<MergedShard>,
    /// The append time of the first buffered batch, and the index, of each shard that has one.
    heads: BinaryHeap<Reverse<(u64, usize)>>,
    /// The indices of the other shards, if they may have unread batches.
    unread: Vec<usize>,
    /// The indices of the shards that were at their tail.
    idle: Vec<usize>,
    gap: Option<(ShardId, Gap)>,
    /// The append time of the last released batch.
    last_ms: u64,
}

#[derive(Debug)]
struct MergedShard {
    cursor: Cursor,
    batches: VecDeque<StoredBatch>,
    /// The batches up to this LSN were stored before the last catch-up began.
    confirmed: Lsn,
}

impl TimeMerge {
    /// Opens the merge. Each shard comes with its first LSN, and with whether it leads.
    pub fn open(log: Arc<dyn LogStore>, mut starts: Vec<(ShardId, Lsn, bool)>) -> Result<TimeMerge> {
        starts.sort_by_key(|(shard, _, leads)| (!leads, *shard));
        let open = |(shard, next, _): &(ShardId, Lsn, bool)| {
            let cursor = Cursor::open(&*log, *shard, *next, None)?;
            Ok(MergedShard { cursor, batches: VecDeque::new(), confirmed: 0 })
        };
        let shards: Vec<MergedShard> = starts.iter().map(open).collect::<Result<_>>()?;
        let max_bytes = (scaled(MAX_READ_AHEAD_BYTES) / shards.len().max(1))
            .clamp(MIN_READ_BYTES, BULK_READ_LIMITS.max_bytes);
        Ok(TimeMerge {
            log,
            limits: ReadLimits { max_bytes, ..BULK_READ_LIMITS },
            heads: BinaryHeap::new(),
            unread: (0..shards.len()).collect(),
            idle: Vec::new(),
            shards,
            gap: None,
            last_ms: 0,
        })
    }

    /// Returns the next event that belongs to the step, or `None` if the step is complete.
    pub async fn try_next(&mut self, fill: Fill) -> Result<Option<TailEvent>> {
        if fill == Fill::Empty {
            self.unread.append(&mut self.idle);
        }
        loop {
            self.read_ahead().await?;
            if let Some((shard, gap)) = self.gap.take() {
                return Ok(Some(TailEvent::Missing { shard, gap }));
            }
            let Some(&Reverse((time_ms, index))) = self.heads.peek() else { return Ok(None) };
            let Some(shard) = self.shards.get(index) else { return Ok(None) };
            let is_confirmed =
                self.idle.is_empty() || shard.batches.front().is_some_and(|next| next.lsn <= shard.confirmed);
            // A step that has rows does not wait for the store again, except to complete its last millisecond.
            if time_ms != self.last_ms && (fill == Fill::Full || (fill == Fill::Partial && !is_confirmed)) {
                return Ok(None);
            }
            if is_confirmed {
                return Ok(self.release());
            }
            self.catch_up().await?;
        }
    }

    fn release(&mut self) -> Option<TailEvent> {
        let Reverse((time_ms, index)) = self.heads.pop()?;
        let shard = self.shards.get_mut(index)?;
        let batch = shard.batches.pop_front()?;
        match shard.batches.front() {
            Some(next) => self.heads.push(Reverse((next.time_ms, index))),
            None => self.unread.push(index),
        }
        self.last_ms = time_ms;
        Some(TailEvent::Batch { shard: shard.cursor.shard, batch, skip: 0 })
    }

    /// Confirms the batches that are stored now.
    async fn catch_up(&mut self) -> Result<()> {
        let tail = |shard: &MergedShard| {
            let buffered = shard.batches.back().map_or(0, |last| last.lsn);
            Ok(self.log.tail(shard.cursor.shard)?.max(buffered))
        };
        let tails: Vec<Lsn> = self.shards.iter().map(tail).collect::<Result<_>>()?;
        let ids: Vec<ShardId> = self.shards.iter().map(|shard| shard.cursor.shard).collect();
        let mut tries = Retry::default();
        loop {
            match self.log.catch_up(&ids).await {
                Err(StoreError::Unreachable(_)) if tries.again().await => {}
                caught_up => break caught_up?,
            }
        }
        self.shards.iter_mut().zip(tails).for_each(|(shard, tail)| shard.confirmed = tail);
        self.unread.append(&mut self.idle);
        Ok(())
    }

    /// Reads until each shard has a buffered batch or is at its tail. Stops early at a gap. Cancel-safe.
    async fn read_ahead(&mut self) -> Result<()> {
        while self.gap.is_none()
            && let Some(&index) = self.unread.last()
        {
            if self.shards.get_mut(index).is_some_and(|shard| !shard.cursor.is_at_tail()) {
                let unread = self.unread.iter().rev().filter_map(|index| self.shards.get(*index));
                self.log.prefetch(&mut unread.map(|shard| shard.cursor.position()), self.limits);
            }
            let Some(shard) = self.shards.get_mut(index) else { break };
            let step = shard.read(&*self.log, self.limits).await?;
            let Step::Batches(batches) = step else {
                self.idle.extend(self.unread.pop());
                continue;
            };
            self.gap = shard.cursor.gap().map(|gap| (shard.cursor.shard, gap));
            shard.batches = batches.into();
            if let Some(first) = shard.batches.front() {
                self.heads.push(Reverse((first.time_ms, index)));
                self.unread.pop();
            }
        }
        Ok(())
    }

    /// Returns the append time of the next batch of each shard that has a buffered one.
    pub fn next_times(&self) -> impl Iterator<Item = (ShardId, u64)> {
        self.shards.iter().filter_map(|shard| Some((shard.cursor.shard, shard.batches.front()?.time_ms)))
    }

    /// Returns whether an event is already buffered.
    pub fn has_found(&self) -> bool {
        self.gap.is_some() || !self.heads.is_empty()
    }

    /// Waits until an event is available. Cancel-safe.
    pub async fn ready(&mut self) -> Result<()> {
        while !self.has_found() {
            self.unread.append(&mut self.idle);
            self.read_ahead().await?;
            if !self.has_found() {
                select_all(self.shards.iter_mut().map(|shard| Box::pin(shard.cursor.wait()))).await.0?;
            }
        }
        Ok(())
    }
}

impl MergedShard {
    async fn read(&mut self, log: &dyn LogStore, limits: ReadLimits) -> Result<Step> {
        if self.cursor.is_at_tail() {
            return Ok(Step::AtTail);
        }
        let mut tries = Retry::default();
        loop {
            match self.cursor.step(log, limits).await {
                // A replicated store is briefly unreachable during a leader election.
                Err(StoreError::Unreachable(_)) if tries.again().await => {}
                step => return step,
            }
        }
    }
}
