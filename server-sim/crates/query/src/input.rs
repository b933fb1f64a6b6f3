//! The input of a query: its position in each source shard, and the batches that it has fetched but not processed.

use crate::engine::{RowError, ShardProgress};
use crate::failure::Failure;
use crate::watermark::{IDLE_LAG_MS, Watermark};
use hstream_records::decoder::Unpacked;
use hstream_records::followers::{BULK_READ_LIMITS, TailEvent, Tailer};
use hstream_store::{Gap, GapKind, LogStore, Lsn, ShardId, StoreError, StoredBatch, now_ms};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::Instant;

/// Row and byte limits of one fetch, and so of a step. A fetch may exceed them by one batch.
const MAX_FETCH_ROWS: u32 = 64 << 10;
const MAX_FETCH_BYTES: usize = 4 << 20;

/// The next record to process in a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Position {
    pub batch: Lsn,
    /// Number of records of that batch that earlier steps have processed.
    pub offset: u32,
    /// Index of the shard's stream in the query.
    pub source: usize,
}

/// A stored batch. It is decompressed once, even if several steps share it.
#[derive(Debug)]
pub(crate) struct Fetched {
    pub shard: ShardId,
    pub batch: StoredBatch,
    unpacked: OnceLock<Result<Unpacked, String>>,
}

impl Fetched {
    /// Returns the records, or the reason why the batch is unreadable. The first call can process megabytes.
    pub fn unpacked(&self) -> &Result<Unpacked, String> {
        self.unpacked.get_or_init(|| Unpacked::open(&self.batch))
    }
}

/// Consecutive records of one batch.
#[derive(Debug)]
pub(crate) struct Slice {
    pub source: usize,
    pub fetched: Arc<Fetched>,
    pub records: Range<u32>,
}

/// The input of one step.
#[derive(Debug)]
pub(crate) struct StepInput {
    pub slices: Vec<Slice>,
    pub shards: Vec<ShardProgress>,
    pub watermark_ms: u64,
}

/// Divides the records of the source shards into steps.
#[derive(Debug)]
pub(crate) struct Input {
    log: Arc<dyn LogStore>,
    positions: BTreeMap<ShardId, Position>,
    queue: VecDeque<Arc<Fetched>>,
    /// A gap that follows the queued batches.
    gap: Option<(ShardId, Gap)>,
    watermark: Watermark,
}

impl Input {
    /// Starts at the beginning of the given batches. Each comes with the index of its stream in the query.
    pub fn new(log: Arc<dyn LogStore>, sources: BTreeMap<ShardId, (Lsn, usize)>, watermark_ms: u64) -> Input {
        let start = |(shard, (batch, source))| (shard, Position { batch, offset: 0, source });
        let positions = sources.into_iter().map(start).collect();
        Input { log, positions, queue: VecDeque::new(), gap: None, watermark: Watermark::from(watermark_ms) }
    }

    pub fn positions(&self) -> &BTreeMap<ShardId, Position> {
        &self.positions
    }

    pub fn positions_mut(&mut self) -> &mut BTreeMap<ShardId, Position> {
        &mut self.positions
    }

    /// Returns the first batch of each shard that is not completely processed.
    pub fn next_batches(&self) -> impl Iterator<Item = (ShardId, Lsn)> {
        self.positions.iter().map(|(shard, position)| (*shard, position.batch))
    }

    /// Opens a tailer at the current positions. It reads the shards in round-robin order, so a backlog starves none of them.
    pub fn tailer(&self) -> Result<Tailer, Failure> {
        let starts = self.next_batches().map(|(shard, batch)| (shard, Some((batch, 0))));
        Tailer::open(self.log.clone(), starts, BULK_READ_LIMITS).map_err(unreadable)
    }

    pub fn push(&mut self, shard: ShardId, batch: StoredBatch) {
        self.queue.push_back(Arc::new(Fetched { shard, batch, unpacked: OnceLock::new() }));
    }

    /// Queues the available batches up to the next gap, unless earlier input is left. Returns whether more input is waiting.
    pub async fn fetch(&mut self, tailer: &mut Tailer) -> Result<bool, Failure> {
        let (mut rows, mut bytes) = (0_u32, 0);
        if !self.is_empty() {
            return Ok(true);
        }
        while rows < MAX_FETCH_ROWS && bytes < MAX_FETCH_BYTES {
            match tailer.try_next().await.map_err(unreadable)? {
                None => return Ok(false),
                Some(TailEvent::Batch { shard, batch, .. }) => {
                    (rows, bytes) = (rows.saturating_add(batch.records), bytes + batch.bytes.len());
                    self.push(shard, batch);
                }
                Some(TailEvent::Missing { shard, gap }) => {
                    if gap.kind == GapKind::DataLoss {
                        tracing::error!(shard, from = gap.from, to = gap.to, "query skips lost records");
                    }
                    self.gap = Some((shard, gap));
                    break;
                }
            }
        }
        Ok(true)
    }

    pub fn has_batches(&self) -> bool {
        !self.queue.is_empty()
    }

    pub fn is_empty(&self) -> bool {
        self.queue.is_empty() && self.gap.is_none()
    }

    /// Whether the next step continues a batch that an earlier step began.
    pub fn is_within_batch(&self) -> bool {
        self.queue.front().is_some_and(|next| {
            let position = self.positions.get(&next.shard);
            position.is_some_and(|position| position.batch == next.batch.lsn && position.offset > 0)
        })
    }

    /// Takes the input of the next step. It splits a batch only if that batch alone has more than `max_rows` records.
    pub fn take(&mut self, max_rows: usize) -> StepInput {
        let (mut slices, mut room) = (Vec::new(), u32::try_from(max_rows).unwrap_or(u32::MAX).max(1));
        while let Some(fetched) = self.queue.pop_front() {
            let (shard, StoredBatch { lsn, records, time_ms, .. }) = (fetched.shard, &fetched.batch);
            let Some(position) = self.positions.get_mut(&shard).filter(|next| *lsn >= next.batch) else {
                continue;
            };
            let first = if *lsn == position.batch { position.offset.min(*records) } else { 0 };
            let is_whole = records - first <= room;
            if !is_whole && !slices.is_empty() {
                self.queue.push_front(fetched);
                break;
            }
            let end = if is_whole { *records } else { first + room };
            (position.batch, position.offset) = if is_whole { (lsn + 1, 0) } else { (*lsn, end) };
            room -= end - first;
            self.watermark.note(shard, *time_ms);
            if !is_whole {
                self.queue.push_front(fetched.clone());
            }
            slices.push(Slice { source: position.source, fetched, records: first..end });
        }
        let progress =
            |shard: &ShardId| ShardProgress { shard: *shard, has_backlog: self.has_backlog(*shard) };
        let shards = self.positions.keys().map(progress).collect();
        StepInput { slices, shards, watermark_ms: self.watermark_ms() }
    }

    /// Takes the gap, once the batches before it are processed, so that positions never decrease.
    pub fn take_gap(&mut self) -> Option<(ShardId, Gap)> {
        self.gap.take_if(|_| self.queue.is_empty())
    }

    /// Moves past batches that were trimmed or lost before they were read. Returns the error that reports them.
    pub fn skip(&mut self, shard: ShardId, from: Lsn, to: Lsn) -> Option<RowError> {
        let position = self.positions.get_mut(&shard)?;
        if to >= position.batch {
            (position.batch, position.offset) = (to + 1, 0);
        }
        let why = format!("the batches {from} to {to} of shard {shard} were gone before they were read");
        Some(RowError { reason: "gone", place: Some((shard, to, 0)), why })
    }

    /// Whether a shard has records that no step has taken.
    pub fn has_backlog(&self, shard: ShardId) -> bool {
        let position = self.positions.get(&shard);
        position.is_some_and(|next| self.log.tail(shard).is_ok_and(|tail| tail >= next.batch))
    }

    /// Returns the error that ends a query whose source stream was deleted, once all records of its `shards` are processed.
    pub fn end_of(&self, shards: &[ShardId]) -> Option<Failure> {
        let is_drained = self.is_empty() && !shards.iter().any(|shard| self.has_backlog(*shard));
        shards.first().filter(|_| is_drained).map(|shard| Failure::NoSource(*shard))
    }

    fn watermark_ms(&mut self) -> u64 {
        self.watermark.read(&*self.log, self.positions.iter().map(|(shard, next)| (*shard, next.batch)))
    }

    /// Returns the instant at which the watermark reaches `due_ms` if no more records arrive.
    pub fn reaches(&mut self, due_ms: u64) -> Instant {
        if due_ms <= self.watermark_ms() {
            return Instant::now();
        }
        // The bound keeps a distant time from overflowing the instant. The caller then asks again.
        let wait = due_ms.saturating_add(IDLE_LAG_MS).saturating_sub(now_ms()).clamp(1, u64::from(u32::MAX));
        Instant::now() + Duration::from_millis(wait)
    }
}

/// Converts the error of a read from a source shard.
pub(crate) fn unreadable(error: StoreError) -> Failure {
    match error {
        StoreError::ShardNotFound(shard) => Failure::NoSource(shard),
        error => error.into(),
    }
}
