//! Finds the scheduled records among the batches that a subscription has not read, because they are no lag.
//!
//! Only lags and lists of jobs cause these reads, and only in streams that have scheduled records. Each batch is read
//! once, and is not unpacked.

use super::{DueTally, Rank};
use crate::stream::due_times;
use crate::subscription::entries::Entry;
use crate::subscription::live::read_settled_ahead;
use crate::subscription::part::Part;
use crate::subscription::registry::Subscriptions;
use crate::subscription::window_memory::WindowMemory;
use hstream_store::memory::scaled;
use hstream_store::{Lag, Lsn, ReadLimits, ShardId, StoreError, StoredBatch, now_ms};
use std::collections::{BTreeMap, VecDeque};
use tokio::time::{Instant, timeout_at};

const LIMITS: ReadLimits = ReadLimits { max_batches: 1024, max_bytes: 1 << 20 };
/// A subscription examines no further batches above this size, which is two million different times.
const MAX_BYTES: usize = 64 << 20;
/// Maximum number of runs that one page of jobs looks at.
const MAX_LISTED_RUNS: usize = 8192;

/// Consecutive records of a batch with the same due time, or consecutive records of any batches without one.
#[derive(Debug, Clone, Copy)]
struct TimeRun {
    /// The batch of the last record, and the index after it.
    end: Part,
    /// 0 for records without a due time.
    scheduled: u32,
    /// The due time, or else the append time of the first record.
    time_ms: u64,
}

/// The runs of the batches from `first` up to `next`.
#[derive(Debug, Default)]
struct ShardTimes {
    first: Lsn,
    next: Lsn,
    runs: VecDeque<TimeRun>,
}

/// The times of a subscription's unread records.
#[derive(Debug)]
pub(in crate::subscription) struct UnreadTimes {
    shards: BTreeMap<ShardId, ShardTimes>,
    memory: WindowMemory,
}

/// The examined records after a position.
#[derive(Debug, Default)]
pub(in crate::subscription) struct UnreadTally {
    pub(in crate::subscription) scheduled: DueTally,
    /// A lower bound of the append time of the first record without a due time, if there is one.
    plain_since_ms: Option<u64>,
    pub(in crate::subscription) is_complete: bool,
}

impl UnreadTally {
    /// Returns the lag, given the store's count of all unread records.
    pub(in crate::subscription) fn lag(&self, all: Lag) -> Lag {
        let DueTally { due, due_since_ms, undue, .. } = self.scheduled;
        match self.plain_since_ms {
            None if self.is_complete => Lag { records: due, oldest_ms: due_since_ms },
            plain => Lag {
                records: all.records.saturating_sub(undue).max(due + 1),
                oldest_ms: plain.max(all.oldest_ms).into_iter().chain(due_since_ms).min(),
            },
        }
    }
}

/// The unread batches of a shard that may have records that are not due.
#[derive(Debug)]
pub(in crate::subscription) struct UndueBatches {
    known: Vec<Lsn>,
    /// Any batch from here on may have some.
    unknown: Lsn,
}

impl UndueBatches {
    /// Returns the first position from `from` on in such a batch.
    pub(in crate::subscription) fn first_from(&self, from: Part) -> Part {
        let known = self.known.get(self.known.partition_point(|lsn| *lsn < from.lsn));
        from.max(Part::start_of(known.copied().unwrap_or(self.unknown)))
    }
}

impl ShardTimes {
    fn undue_batches(&self, from: Part, now_ms: u64) -> UndueBatches {
        let mut runs = self
            .runs
            .range(self.runs.partition_point(|run| run.end <= from)..)
            .filter(|run| run.scheduled > 0);
        let undue = runs.by_ref().take(MAX_LISTED_RUNS).filter(|run| run.time_ms >= now_ms);
        let mut known: Vec<_> = undue.map(|run| run.end.lsn).collect();
        known.dedup();
        UndueBatches { known, unknown: runs.next().map_or(self.next, |run| run.end.lsn) }
    }

    fn bytes(&self) -> usize {
        self.runs.len() * size_of::<TimeRun>()
    }

    fn move_to(&mut self, first: Lsn) {
        if first < self.first {
            *self = ShardTimes::default();
        }
        self.runs.drain(..self.runs.partition_point(|run| run.end.lsn < first));
        self.runs.shrink_to(2 * self.runs.len());
        (self.first, self.next) = (first, self.next.max(first));
    }

    fn add(&mut self, batch: &StoredBatch, now_ms: u64) {
        let times = due_times(batch, now_ms);
        let mut end = Part::start_of(batch.lsn);
        let runs = times.chunk_by(u64::eq).filter_map(|same| Some((same.len() as u32, *same.first()?)));
        for (records, due_ms) in runs.chain(times.is_empty().then_some((batch.records, 0))) {
            end.first += records;
            match (due_ms, self.runs.back_mut()) {
                (0, Some(last)) if last.scheduled == 0 => last.end = end,
                (0, _) => self.runs.push_back(TimeRun { end, scheduled: 0, time_ms: batch.time_ms }),
                _ => self.runs.push_back(TimeRun { end, scheduled: records, time_ms: due_ms }),
            }
        }
    }

    fn tally(&self, from: Part, tail: Lsn, now_ms: u64) -> UnreadTally {
        let mut tally = UnreadTally { is_complete: self.next > tail, ..UnreadTally::default() };
        for &TimeRun { end, scheduled, time_ms } in self.runs.iter().filter(|run| run.end > from) {
            match if end.lsn == from.lsn { scheduled.min(end.first - from.first) } else { scheduled } {
                0 => _ = tally.plain_since_ms.get_or_insert(time_ms),
                records => tally.scheduled = tally.scheduled + DueTally::of(records.into(), time_ms, now_ms),
            }
        }
        tally
    }
}

impl Subscriptions {
    /// Examines a shard's records from `from` on, until `deadline`. The next call continues where this one ended.
    ///
    /// Returns `None` if the stream has no scheduled records there.
    pub(in crate::subscription) async fn unread_tally(
        &self,
        entry: &Entry,
        shard: ShardId,
        from: Part,
        deadline: Instant,
    ) -> Result<Option<UnreadTally>, StoreError> {
        self.examine_unread(entry, shard, from, deadline, |times, from, tail| {
            times.tally(from, tail, now_ms())
        })
        .await
    }

    /// Like [`Subscriptions::unread_tally`], for a list of jobs that continues at `listed`.
    pub(in crate::subscription) async fn undue_batches(
        &self,
        entry: &Entry,
        shard: ShardId,
        from: Part,
        listed: Part,
        deadline: Instant,
    ) -> Result<Option<UndueBatches>, StoreError> {
        self.examine_unread(entry, shard, from, deadline, |times, _, _| times.undue_batches(listed, now_ms()))
            .await
    }

    /// Returns the oldest scheduled record of each shard and the one that is due last, among the examined records.
    pub(in crate::subscription) async fn longest_unread_waits(
        &self,
        entry: &Entry,
    ) -> crate::error::Result<Vec<(ShardId, Rank)>> {
        let (_, cancelled) = read_settled_ahead(&entry.definition(), &*self.meta).await?;
        let (unread, now_ms, mut longest) = (entry.unread_times.lock().await, now_ms(), Vec::new());
        for (shard, times) in unread.iter().flat_map(|unread| &unread.shards) {
            let is_wanted = |record: &Part| cancelled.get(shard).is_none_or(|all| !all.contains(*record));
            let mut ranks = times.runs.iter().filter(|run| run.time_ms >= now_ms).filter_map(|run| {
                let mut records =
                    (run.end.first - run.scheduled..run.end.first).map(|first| Part { first, ..run.end });
                Some(Rank { due_ms: run.time_ms, record: records.find(is_wanted)? })
            });
            longest.extend([ranks.next(), ranks.max()].into_iter().flatten().map(|rank| (*shard, rank)));
        }
        Ok(longest)
    }

    /// `result` receives the times, the first stored record from `from` on, and the tail.
    async fn examine_unread<T>(
        &self,
        entry: &Entry,
        shard: ShardId,
        from: Part,
        deadline: Instant,
        result: impl FnOnce(&ShardTimes, Part, Lsn) -> T,
    ) -> Result<Option<T>, StoreError> {
        let Some(until_ms) = self.streams.scheduled_until_ms(entry.definition().stream) else {
            return Ok(None);
        };
        let mut unread = entry.unread_times.lock().await;
        let new =
            || UnreadTimes { shards: BTreeMap::new(), memory: WindowMemory::of(self.window_memory.clone()) };
        let UnreadTimes { shards, memory } = unread.get_or_insert_with(new);
        let times = shards.entry(shard).or_default();
        let tail = self.log.tail(shard)?;
        let from = from.max(Part::start_of(self.log.trim_point(shard)?));
        let before = times.bytes();
        times.move_to(from.lsn);
        memory.change(before, times.bytes());
        if from.lsn > tail || self.log.lag(shard, from.lsn.saturating_sub(1))?.oldest_ms > Some(until_ms) {
            return Ok(None);
        }
        while times.next <= tail
            && memory.has_room()
            && memory.bytes() < scaled(MAX_BYTES)
            && Instant::now() < deadline
        {
            let next = times.next;
            let read = async {
                let _permit = self.schedule_reads.acquire().await;
                self.log.read(shard, next, LIMITS).await
            };
            let Some(chunk) =
                timeout_at(deadline, read).await.ok().and_then(Result::ok).filter(|chunk| chunk.next > next)
            else {
                break;
            };
            let before = times.bytes();
            let now_ms = now_ms();
            times.next = chunk.next;
            chunk.batches.into_iter().for_each(|batch| times.add(&batch, now_ms));
            memory.change(before, times.bytes());
            // Cached reads never suspend.
            tokio::task::yield_now().await;
        }
        Ok(Some(result(times, from, tail)))
    }
}
