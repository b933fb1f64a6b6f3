//! The input of a query: its position in each source shard, and the batches that it has fetched but not processed.

mod captured;
mod following;

use crate::capture::Mark;
use crate::engine::{Operator, RowError, ShardProgress, Step};
use crate::failure::Failure;
use crate::feed::{Event, Feed};
use crate::follow::{Boundary, Follower};
use crate::memory::STEP_POOL;
use crate::positions::Positions;
use crate::step_size::StepSize;
use crate::time_order::Fill;
use crate::watermark::{IDLE_LAG_MS, Watermark};
use bytes::Bytes;
use captured::Capture;
use hstream_records::decoder::Unpacked;
use hstream_records::tailer::TailEvent;
use hstream_records::{MemoryPool, ReadMemory};
use hstream_store::memory::scaled;
use hstream_store::{Gap, GapKind, LogStore, Lsn, ShardId, StoreError, StoredBatch, now_ms};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::Instant;

/// Row and byte limits of one fetch, and so of a step. A fetch may exceed them by one batch. In time order, it may take
/// twice as much to complete a millisecond. See also [`Operator::prefers_large_steps`].
const MAX_FETCH_ROWS: u32 = 64 << 10;
const MAX_FETCH_BYTES: usize = 4 << 20;
const MAX_LARGE_FETCH_BYTES: usize = 16 << 20;
/// A mark counts as this many rows, because each entry takes a step.
const MARK_ROWS: u32 = 64;
/// A fetch is charged this multiple of its size, to cover the results.
const STEP_COPIES: usize = 2;
/// The buffer of one merge takes at most the pool divided by this.
const MERGE_DIVISOR: usize = 4;
/// The capacity that an empty queue keeps, in batches.
const IDLE_QUEUE_CAPACITY: usize = 256;

/// Minimum interval before a step that only the wall clock causes. A view read does not wait for it.
const MIN_CLOCK_INTERVAL: Duration = Duration::from_millis(200);

/// The next record to process in a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Position {
    pub batch: Lsn,
    /// Number of records of that batch that earlier steps have processed.
    pub offset: u32,
    /// Index of the shard's stream in the query.
    pub source: usize,
}

/// The meaning of a batch.
#[derive(Debug)]
pub(crate) enum Content {
    /// Records of a stream.
    Records,
    /// Changes of a table. `is_whole` says that the query's view of the table is consistent after them.
    Changes { is_whole: bool },
    /// Records in place of those of a stored batch: initial rows of a table, or early deletions of a full one.
    Initial(Vec<Bytes>),
    /// No batch, but the beginning or the end of an entry in the input of a table.
    Mark(Box<Mark>),
    /// No batch, but the end of an entry in the input of a follower.
    Boundary(Boundary),
}

/// A stored batch. It is decompressed once, even if several steps share it.
#[derive(Debug)]
pub(crate) struct Fetched {
    pub shard: ShardId,
    pub batch: StoredBatch,
    pub content: Content,
    unpacked: OnceLock<Result<Unpacked, String>>,
}

impl Fetched {
    pub fn new(shard: ShardId, batch: StoredBatch, content: Content) -> Fetched {
        Fetched { shard, batch, content, unpacked: OnceLock::new() }
    }

    /// Returns an item of the queue that has no records and belongs to no shard.
    pub fn marker(time_ms: u64, content: Content) -> Arc<Fetched> {
        Arc::new(Fetched::new(0, StoredBatch { lsn: 0, time_ms, records: 0, bytes: Bytes::new() }, content))
    }

    /// Like [`Fetched::unpacked`], for any content.
    pub fn records(&self) -> Result<&[Bytes], &String> {
        match &self.content {
            Content::Initial(rows) => Ok(rows),
            Content::Mark(_) | Content::Boundary(_) => Ok(&[]),
            Content::Records | Content::Changes { .. } => self.unpacked().as_ref().map(Unpacked::records),
        }
    }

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
    max_fetch_bytes: usize,
    /// The size of the input whose outcome the store can take. A fetch or a step has at least one batch.
    pub max_step_bytes: usize,
    /// Set if the node has little memory.
    step_size: Option<StepSize>,
    /// Whether the queue is in order of append time.
    is_time_ordered: bool,
    /// In time order, the append time of each shard's first batch after the queue, if it is known.
    next_times: Vec<(ShardId, u64)>,
    last_step: Instant,
    memory: ReadMemory,
    follower: Option<Box<Follower>>,
    capture: Option<Box<Capture>>,
}

impl Input {
    /// Starts at the beginning of the given batches. Each comes with the index of its stream in the query.
    pub fn new(log: Arc<dyn LogStore>, sources: BTreeMap<ShardId, (Lsn, usize)>, watermark_ms: u64) -> Input {
        let start = |(shard, (batch, source))| (shard, Position { batch, offset: 0, source });
        let positions = sources.into_iter().map(start).collect();
        Input {
            log,
            positions,
            queue: VecDeque::new(),
            gap: None,
            watermark: Watermark::from(watermark_ms),
            max_fetch_bytes: MAX_FETCH_BYTES,
            max_step_bytes: usize::MAX,
            step_size: StepSize::for_this_node(),
            is_time_ordered: false,
            next_times: Vec::new(),
            last_step: Instant::now(),
            memory: ReadMemory::new(&STEP_POOL),
            follower: None,
            capture: None,
        }
    }

    /// Takes the first batch row by row. The previous run may have failed at rows that expand.
    pub fn start_small(&mut self) {
        self.step_size = Some(StepSize::row_by_row());
    }

    /// Frees the fetched batches, and returns a second input at the same positions. Each needs a new feed.
    pub fn split_off(&mut self) -> Input {
        (self.queue, self.gap, self.next_times) = Default::default();
        self.capture.iter_mut().for_each(|capture| capture.note_full());
        self.memory = ReadMemory::new(&STEP_POOL);
        Input { positions: self.positions.clone(), ..Input::new(self.log.clone(), BTreeMap::new(), 0) }
    }

    /// Uses another pool than that of journalled queries. Call it before [`Input::feed`].
    pub fn charge_to(&mut self, pool: &Arc<MemoryPool>) {
        self.memory = ReadMemory::new(pool);
    }

    pub fn positions(&self) -> &BTreeMap<ShardId, Position> {
        &self.positions
    }

    /// Moves the given shards to new positions. Call it before [`Input::feed`].
    pub fn seek(&mut self, positions: &Positions) {
        for (shard, position) in &mut self.positions {
            if let Some(next) = positions.get(shard) {
                (position.batch, position.offset) = *next;
            }
        }
    }

    /// Returns the first batch of each shard that is not completely processed.
    pub fn next_batches(&self) -> impl Iterator<Item = (ShardId, Lsn)> {
        self.positions.iter().map(|(shard, position)| (*shard, position.batch))
    }

    /// Opens a feed at the current positions.
    pub fn feed(&mut self, operator: &dyn Operator) -> Result<Feed, Failure> {
        self.is_time_ordered = operator.needs_time_order();
        self.max_fetch_bytes =
            scaled(if operator.prefers_large_steps() { MAX_LARGE_FETCH_BYTES } else { MAX_FETCH_BYTES });
        let mut starts =
            Vec::from_iter(self.positions.iter().map(|(shard, next)| (*shard, next.batch, next.source)));
        starts.retain(|(shard, ..)| self.follower.as_ref().is_none_or(|follower| !follower.is_log(*shard)));
        let gate = self.capture.as_deref().map(Capture::gate);
        Feed::open(
            self.log.clone(),
            starts.into_iter(),
            operator,
            self.memory.pool().total() / MERGE_DIVISOR,
            gate,
        )
        .map_err(unreadable)
    }

    pub fn push(&mut self, shard: ShardId, batch: StoredBatch) {
        self.queue.push_back(Arc::new(Fetched::new(shard, batch, Content::Records)));
    }

    /// Queues the available batches up to the next gap, unless earlier input is left. Returns whether more input is
    /// waiting.
    ///
    /// It never waits for memory. Without a turn it queues nothing, and [`Input::ready`] resolves when the turn has
    /// come.
    pub async fn fetch(&mut self, feed: &mut Feed) -> Result<bool, Failure> {
        if !self.is_empty() {
            return Ok(true);
        }
        if self.follower.is_some() {
            return self.fetch_merged(feed).await;
        }
        if !feed.has_unread() {
            self.memory.end_turn();
            return Ok(false);
        }
        if !self.try_turn(feed) {
            return Ok(false);
        }
        let (has_more, bytes) = self.fill_queue(feed).await?;
        self.memory.keep(STEP_COPIES * bytes + feed.buffered_bytes());
        self.memory.end_turn();
        self.note_next_times(feed);
        Ok(has_more)
    }

    fn try_turn(&mut self, feed: &mut Feed) -> bool {
        let was_queued = self.lacks_memory();
        if !self.memory.try_turn(STEP_COPIES * self.max_fetch_bytes + feed.read_ahead_bytes()) {
            feed.unread();
            // The results of the last step are sent after the first attempt.
            if was_queued {
                self.release(feed, 0);
            }
            return false;
        }
        true
    }

    fn note_next_times(&mut self, feed: &Feed) {
        if let Feed::TimeOrder(merge, _) = feed {
            self.next_times = merge.next_times().collect();
        }
    }

    /// Returns whether the input waits for its turn to read.
    pub fn lacks_memory(&self) -> bool {
        self.memory.is_queued()
    }

    /// Releases the memory of the last fetch if it is processed, except for results that are not sent yet.
    pub fn release(&mut self, feed: &Feed, unsent_bytes: usize) {
        if self.queue.is_empty() {
            self.memory.keep(feed.buffered_bytes() + unsent_bytes);
        }
    }

    /// Waits until a fetch may find input. Call it after the results are sent. Cancel-safe.
    pub async fn ready(&mut self, feed: &mut Feed) -> Result<(), Failure> {
        // The table may need the memory.
        if self.waits_for_table() {
            feed.unread();
        }
        self.release(feed, 0);
        if self.lacks_memory() {
            self.memory.granted().await;
            return Ok(());
        }
        self.readable(feed).await
    }

    /// Returns whether more input is waiting, and the memory of the queued batches.
    async fn fill_queue(&mut self, feed: &mut Feed) -> Result<(bool, usize), Failure> {
        let mut rows = 0_u32;
        let mut bytes = 0;
        let mut memory = 0;
        // The rest of a read would be freed before the next turn.
        let takes_rest = matches!(feed, Feed::RoundRobin(_)) && self.memory.pool().is_contended();
        let max_bytes = self.max_fetch_bytes.min(self.max_step_bytes).max(1);
        while rows < 2 * MAX_FETCH_ROWS && bytes < 2 * max_bytes {
            let fill = match rows >= MAX_FETCH_ROWS || bytes >= max_bytes {
                true if takes_rest && feed.has_found() => Fill::Partial,
                true => Fill::Full,
                false if self.queue.is_empty() => Fill::Empty,
                false => Fill::Partial,
            };
            let Some(event) = feed.try_next(fill).await.map_err(unreadable)? else {
                return Ok((fill == Fill::Full, memory));
            };
            let event = match event {
                Event::Tail(event) => event,
                Event::Mark(mark) => {
                    rows = rows.saturating_add(MARK_ROWS);
                    self.queue.push_back(Fetched::marker(0, Content::Mark(Box::new(mark))));
                    continue;
                }
            };
            let size = if self.step_size.is_some() { event.unpacked_bytes() } else { event.stored_bytes() };
            match event {
                TailEvent::Batch { shard, batch, .. } => {
                    rows = rows.saturating_add(batch.records);
                    bytes += StepSize::weight(batch.bytes.len(), size);
                    memory += size;
                    self.push(shard, batch);
                }
                TailEvent::Missing { shard, gap } => {
                    if gap.kind == GapKind::DataLoss {
                        tracing::error!(shard, from = gap.from, to = gap.to, "query skips lost records");
                    }
                    self.gap = Some((shard, gap));
                    break;
                }
            }
        }
        Ok((true, memory))
    }

    /// Returns the batches that are fetched and not processed.
    pub fn queued(&self) -> impl Iterator<Item = &Fetched> {
        self.queue.iter().map(Arc::as_ref)
    }

    pub fn has_batches(&self) -> bool {
        !self.queue.is_empty() || self.has_initial_rows()
    }

    /// Whether the queue has more than the progress of tables.
    pub fn has_records(&self) -> bool {
        self.queue.iter().any(|fetched| fetched.batch.records > 0)
    }

    pub fn is_empty(&self) -> bool {
        !self.has_batches() && (self.gap.is_none() || self.has_waiting_records())
    }

    /// Whether the next step continues a batch or a commit that an earlier step began.
    pub fn is_within_batch(&self) -> bool {
        self.queue.front().is_some_and(|next| {
            let position = self.positions.get(&next.shard);
            self.is_open()
                || position.is_some_and(|position| position.batch == next.batch.lsn && position.offset > 0)
        })
    }

    /// Takes the input of an operator's next step. A busy operator gets no rows.
    pub fn take(&mut self, operator: &dyn Operator) -> StepInput {
        self.last_step = Instant::now();
        let max_rows = self.step_size.as_ref().map_or(usize::MAX, StepSize::max_rows);
        let slices = if operator.is_busy() {
            Vec::new()
        } else {
            self.take_rows(operator.max_step_rows().min(max_rows))
        };
        if self.queue.is_empty() && !self.has_waiting_records() {
            self.queue.shrink_to(IDLE_QUEUE_CAPACITY);
            // Otherwise a shard whose next batch is much later would hold back the watermark until the merge reaches
            // that batch.
            self.next_times.drain(..).for_each(|(shard, time_ms)| self.watermark.note(shard, time_ms));
        }
        let progress =
            |shard: &ShardId| ShardProgress { shard: *shard, has_backlog: self.has_backlog(*shard) };
        let shards = self.positions.keys().map(progress).collect();
        StepInput { slices, shards, watermark_ms: self.watermark_ms() }
    }

    /// Notes the outcome of a step that has read this many rows.
    pub fn adapt(&mut self, rows: u64, step: &Step) {
        let is_within_batch = self.follower.is_none() && self.is_within_batch();
        // Later rows of a batch that has needed single steps may be just as large.
        if let Some(size) = self.step_size.as_mut().filter(|size| size.max_rows() > 1 || !is_within_batch) {
            size.adapt(rows, step);
        }
    }

    /// Splits a batch only if that batch alone has more than `max_rows` records. In time order, the same holds for the
    /// batches of one millisecond.
    fn take_slices(&mut self, max_rows: usize, max_batches: usize) -> Vec<Slice> {
        let mut slices = Vec::new();
        let mut room = u32::try_from(max_rows).unwrap_or(u32::MAX).max(1);
        while slices.len() < max_batches
            && !self.would_split_millisecond(slices.last(), room)
            && let Some(fetched) = self.queue.pop_front()
        {
            if let Content::Boundary(_) = fetched.content {
                slices.push(Slice { source: 0, fetched, records: 0..0 });
                continue;
            } else if let Content::Mark(_) = fetched.content {
                self.queue.push_front(fetched);
                break;
            }
            let shard = fetched.shard;
            let StoredBatch { lsn, records, time_ms, .. } = &fetched.batch;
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
        slices
    }

    /// Whether the queue begins a millisecond after that of `last`, and has more than `room` records in it.
    fn would_split_millisecond(&self, last: Option<&Slice>, room: u32) -> bool {
        let (true, Some(last), Some(next)) = (self.is_time_ordered, last, self.queue.front()) else {
            return false;
        };
        let batches = self.queue.iter().take_while(|fetched| fetched.batch.time_ms == next.batch.time_ms);
        last.fetched.batch.time_ms != next.batch.time_ms
            && batches.map(|fetched| u64::from(fetched.batch.records)).sum::<u64>() > room.into()
    }

    /// Takes the gap, once the batches before it are processed, so that positions never decrease.
    pub fn take_gap(&mut self) -> Option<(ShardId, Gap)> {
        let is_next = self.queue.is_empty() && !self.has_waiting_records();
        self.gap.take_if(|_| is_next)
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
            || self.follower.as_ref().is_some_and(|follower| follower.is_behind(shard))
    }

    /// Returns the error that ends a query whose source stream was deleted, once all records of its `shards` are
    /// processed.
    pub fn end_of(&self, shards: &[ShardId]) -> Option<Failure> {
        let is_drained = self.is_empty() && !shards.iter().any(|shard| self.has_backlog(*shard));
        shards.first().filter(|_| is_drained).map(|shard| Failure::NoSource(*shard))
    }

    fn watermark_ms(&mut self) -> u64 {
        self.watermark.read(&*self.log, self.positions.iter().map(|(shard, next)| (*shard, next.batch)))
    }

    /// Returns when an operator next needs a step even without rows.
    pub fn next_step(&mut self, operator: &dyn Operator) -> Option<Instant> {
        if operator.is_busy() {
            return Some(Instant::now());
        }
        let by_clock = operator.clock_due_ms().map(|due_ms| {
            // The bound keeps a distant time from overflowing the instant, and notices a clock that was set.
            let wait = Duration::from_millis(due_ms.saturating_sub(now_ms()).min(60_000));
            (Instant::now() + wait).max(self.last_step + MIN_CLOCK_INTERVAL)
        });
        operator.due_ms().map(|due_ms| self.reaches(due_ms)).into_iter().chain(by_clock).min()
    }

    /// Returns the instant at which the watermark reaches `due_ms` if no more records arrive.
    fn reaches(&mut self, due_ms: u64) -> Instant {
        if due_ms <= self.watermark_ms() {
            return Instant::now();
        }
        // The bound keeps a distant time from overflowing the instant. The caller then asks again.
        let wait = due_ms.saturating_add(IDLE_LAG_MS).saturating_sub(now_ms()).clamp(1, u64::from(u32::MAX));
        let least = if self.waits_for_table() { MIN_CLOCK_INTERVAL } else { Duration::ZERO };
        Instant::now() + Duration::from_millis(wait).max(least)
    }
}

/// Converts the error of a read from a source shard.
pub(crate) fn unreadable(error: StoreError) -> Failure {
    match error {
        StoreError::ShardNotFound(shard) => Failure::NoSource(shard),
        error => error.into(),
    }
}
