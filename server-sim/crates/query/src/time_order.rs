//! Merges the batches of several shards by append time.
//!
//! A shard without unread batches delays no other. This node's tail of such a shard may be stale, though. The merge
//! therefore releases a batch only after it has [caught up](LogStore::catch_up) with the store at least once since that
//! batch was stored.
//!
//! A batch that is still being stored can precede a stored one. A [settled](TimeMerge::settled) merge waits for it.
//!
//! The order needs only the time of each shard's next batch. If memory is short, the merge frees batches and reads them
//! again.

use futures::future::select_all;
use hstream_records::cursor::{Cursor, Step};
use hstream_records::read_bytes;
use hstream_records::tailer::{BULK_READ_LIMITS, TailEvent};
use hstream_store::memory::scaled;
use hstream_store::{Gap, LogStore, Lsn, ReadLimits, Result, Retry, ShardId, StoreError, StoredBatch};
use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Bytes that all shards together read ahead.
const MAX_READ_AHEAD_BYTES: usize = 32 << 20;
/// Lower bound for the size of one read.
const MIN_READ_BYTES: usize = 16 << 10;
/// After this time, new batches have a later append time than the stored ones.
const TICK: Duration = Duration::from_millis(2);
/// Maximum wait for batches that are being stored.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(5);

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
    /// The append time of the next batch, and the index, of each shard for which it is known.
    heads: BinaryHeap<Reverse<(u64, usize)>>,
    /// The indices of the other shards, if they may have unread batches.
    unread: Vec<usize>,
    /// The indices of the shards that were at their tail.
    idle: Vec<usize>,
    /// The heads of the shards that have passed their end.
    stopped: Vec<Reverse<(u64, usize)>>,
    gap: Option<(ShardId, Gap)>,
    /// The append time of the last released batch.
    last_ms: u64,
    buffered_bytes: usize,
    /// Beyond this, only the shard that is next keeps the batches that it reads.
    max_buffered_bytes: usize,
    is_settled: bool,
}

#[derive(Debug)]
struct MergedShard {
    cursor: Cursor,
    batches: VecDeque<StoredBatch>,
    /// The batches up to this LSN were stored before the last catch-up began.
    confirmed: Lsn,
    /// See [`TimeMerge::stop_at`].
    end: Lsn,
}

impl TimeMerge {
    /// Opens the merge. Each shard comes with its first LSN, and with whether it leads. It buffers about
    /// `max_buffered_bytes`.
    pub fn open(
        log: Arc<dyn LogStore>,
        mut starts: Vec<(ShardId, Lsn, bool)>,
        max_buffered_bytes: usize,
    ) -> Result<TimeMerge> {
        starts.sort_by_key(|(shard, _, leads)| (!leads, *shard));
        let open = |(shard, next, _): &(ShardId, Lsn, bool)| {
            let cursor = Cursor::open(&*log, *shard, *next, None)?;
            Ok(MergedShard { cursor, batches: VecDeque::new(), confirmed: 0, end: Lsn::MAX })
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
            stopped: Vec::new(),
            shards,
            gap: None,
            last_ms: 0,
            buffered_bytes: 0,
            max_buffered_bytes,
            is_settled: false,
        })
    }

    /// Gives new batches the order that a backlog of them would have, at the cost of some latency. A view and its
    /// copies then agree.
    pub fn settled(self) -> TimeMerge {
        TimeMerge { is_settled: true, ..self }
    }

    /// Returns the next event that belongs to the step, or `None` if the step is complete.
    pub async fn try_next(&mut self, fill: Fill) -> Result<Option<TailEvent>> {
        Ok(if self.find_next(fill).await? { self.take_next() } else { None })
    }

    /// Returns no batch after these, which must be stored and below this node's tails. An empty list ends the limit.
    pub fn stop_at(&mut self, ends: &[(ShardId, Lsn)]) {
        for shard in &mut self.shards {
            let end = ends.iter().find(|(id, _)| *id == shard.cursor.shard).map(|(_, end)| *end);
            (shard.end, shard.confirmed) = (end.unwrap_or(Lsn::MAX), shard.confirmed.max(end.unwrap_or(0)));
        }
        self.heads.extend(self.stopped.drain(..));
        self.unread.append(&mut self.idle);
    }

    /// Returns the first batch of each shard that is not released.
    pub fn positions(&self) -> impl Iterator<Item = (ShardId, Lsn)> {
        self.shards.iter().map(|shard| (shard.cursor.shard, shard.next_lsn()))
    }

    /// Returns the event that [`TimeMerge::find_next`] has found, unless it is a gap.
    pub fn next_batch(&self) -> Option<(ShardId, &StoredBatch)> {
        let Reverse((_, index)) = self.heads.peek().filter(|_| self.gap.is_none())?;
        let shard = self.shards.get(*index)?;
        Some((shard.cursor.shard, shard.batches.front()?))
    }

    /// Like [`TimeMerge::try_next`], but leaves the event for [`TimeMerge::take_next`].
    pub async fn find_next(&mut self, fill: Fill) -> Result<bool> {
        if fill == Fill::Empty {
            self.unread.append(&mut self.idle);
        }
        let mut needed = None;
        loop {
            self.read_ahead(needed).await?;
            if self.gap.is_some() {
                return Ok(true);
            }
            let Some(&Reverse((time_ms, index))) = self.heads.peek() else { return Ok(false) };
            let Some(shard) = self.shards.get(index) else { return Ok(false) };
            if shard.next_lsn() > shard.end {
                self.stopped.extend(self.heads.pop());
                continue;
            }
            let is_confirmed = self.idle.is_empty() || shard.next_lsn() <= shard.confirmed;
            // A step that has rows does not wait for the store again, except to complete its last millisecond.
            if time_ms != self.last_ms && (fill == Fill::Full || (fill == Fill::Partial && !is_confirmed)) {
                return Ok(false);
            }
            if shard.batches.is_empty() {
                self.heads.pop();
                self.unread.push(index);
                needed = Some(index);
            } else if is_confirmed {
                return Ok(true);
            } else {
                self.catch_up().await?;
            }
        }
    }

    pub fn take_next(&mut self) -> Option<TailEvent> {
        if let Some((shard, gap)) = self.gap.take() {
            return Some(TailEvent::Missing { shard, gap });
        }
        let Reverse((time_ms, index)) = self.heads.pop()?;
        let shard = self.shards.get_mut(index)?;
        let batch = shard.batches.pop_front()?;
        match shard.batches.front() {
            Some(next) => self.heads.push(Reverse((next.time_ms, index))),
            None => {
                shard.batches = VecDeque::new();
                self.unread.push(index);
            }
        }
        self.last_ms = time_ms;
        self.buffered_bytes -= batch.bytes.len();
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
        if self.is_settled {
            settle(&*self.log, &ids).await?;
        }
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

    /// Reads until each shard has a known next batch or is at its tail. Stops early at a gap. The `needed` shard keeps
    /// its batches in any case. Cancel-safe.
    async fn read_ahead(&mut self, needed: Option<usize>) -> Result<()> {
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
            let bytes: usize = shard.batches.iter().map(|batch| batch.bytes.len()).sum();
            if needed == Some(index) || self.buffered_bytes + bytes <= self.max_buffered_bytes {
                self.buffered_bytes += bytes;
            } else {
                shard.unread();
            }
        }
        Ok(())
    }

    /// Returns the append time of the next batch of each shard for which it is known.
    pub fn next_times(&self) -> impl Iterator<Item = (ShardId, u64)> {
        self.heads
            .iter()
            .filter_map(|Reverse((time_ms, index))| Some((self.shards.get(*index)?.cursor.shard, *time_ms)))
    }

    /// Returns whether an event is already known.
    pub fn has_found(&self) -> bool {
        self.gap.is_some() || !self.heads.is_empty()
    }

    /// Returns whether an event is known, or a read may find one.
    pub fn has_unread(&mut self) -> bool {
        self.has_found() || self.shards.iter_mut().any(|shard| shard.cursor.has_unread())
    }

    /// Waits until that is so, without reading. Cancel-safe.
    pub async fn readable(&mut self) -> Result<()> {
        while !self.has_unread() {
            select_all(self.shards.iter_mut().map(|shard| Box::pin(shard.cursor.wait()))).await.0?;
        }
        Ok(())
    }

    pub fn buffered_bytes(&self) -> usize {
        self.buffered_bytes
    }

    /// Returns the bytes by which the buffer may grow.
    pub fn spare_bytes(&self) -> usize {
        (self.shards.len() * read_bytes()).min(self.max_buffered_bytes).saturating_sub(self.buffered_bytes)
    }

    /// Frees the buffered batches. They are read again later.
    pub fn unread(&mut self) {
        self.shards.iter_mut().for_each(MergedShard::unread);
        self.buffered_bytes = 0;
    }
}

/// Waits until no further batch can have the append time of one that is stored now, as far as the store knows.
async fn settle(log: &dyn LogStore, shards: &[ShardId]) -> Result<()> {
    sleep(TICK).await;
    let accepted: Vec<Lsn> = shards.iter().map(|shard| log.accepted_tail(*shard)).collect::<Result<_>>()?;
    let deadline = Instant::now() + SETTLE_TIMEOUT;
    for (shard, accepted) in shards.iter().zip(accepted) {
        // The accepted tail falls if a write fails.
        while log.tail(*shard)? < accepted.min(log.accepted_tail(*shard)?) && Instant::now() < deadline {
            sleep(TICK).await;
        }
    }
    Ok(())
}

impl MergedShard {
    fn next_lsn(&self) -> Lsn {
        self.batches.front().map_or(self.cursor.next(), |next| next.lsn)
    }

    fn unread(&mut self) {
        if let Some(next) = std::mem::take(&mut self.batches).front() {
            self.cursor.back_to(next.lsn);
        }
    }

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
