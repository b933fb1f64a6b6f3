//! The in-memory state of a shard: its batch index, producer table and pending appends.

use super::entry::Entry;
use super::prefix_sums::PrefixSums;
use super::snapshot::ShardSnapshot;
use super::time_index::TimeIndex;
use crate::append_time::{append_time, is_ahead};
use crate::condition::{AppendCondition, RecentKeys};
use crate::named_producer::NamedPosition;
use crate::producer_table::{ProducerLimits, ProducerTable, StampOutcome};
use crate::{
    Appended, FIRST_LSN, Gap, GapKind, Lsn, Measured, ProducerStamp, ReadLimits, Result, ShardSpec,
    StampError, StoreError,
};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

/// Spare capacity that a shard keeps, in batches.
const SPARE_ENTRIES: usize = 64;

/// A batch that has an LSN but is not durable yet.
#[derive(Debug)]
struct Pending {
    appended: Appended,
    waiters: Vec<Waiter>,
}

#[derive(Debug)]
struct Waiter {
    repeat: bool,
    reply: oneshot::Sender<Result<Appended>>,
}

/// One shard.
#[derive(Debug)]
pub struct Shard {
    /// The settings when the shard was created or recovered. [`Shard::spec`] has the current retention.
    pub spec: ShardSpec,
    /// Held by an append from its first poll until it is queued, so that appends are stored in poll order.
    pub append_lock: tokio::sync::Mutex<()>,
    state: Mutex<ShardState>,
}

/// The mutable state of a shard.
///
/// The `accepted_*` fields include pending batches. They roll back to the durable state if those fail.
#[derive(Debug)]
pub struct ShardState {
    accepted_lsn: Lsn,
    accepted_time_ms: u64,
    /// `None` while it equals `producers`.
    accepted_producers: Option<ProducerTable>,
    pending: VecDeque<Pending>,
    /// Includes the pending batches.
    pub recent_keys: RecentKeys,
    /// Incremented when pending batches fail. Batches of an older generation must not be written.
    generation: u64,
    /// Set while a deletion is queued. No batch may follow the deletion in the log.
    pub deleting: bool,
    deleted: bool,
    retention_secs: u32,
    /// The revision of the last change of the retention. It is not stored, because no change outlives the process.
    retention_revision: u64,
    tail: Lsn,
    time_ms: u64,
    trimmed: Lsn,
    producers: ProducerTable,
    /// Epochs that producers have claimed with [`Shard::fence`].
    fences: BTreeMap<u128, u32>,
    /// Sorted by LSN, which is also log order. LSNs missing between `trimmed` and `tail` are lost.
    index: VecDeque<Entry>,
    /// Record counts over `index`.
    records: PrefixSums,
    times: TimeIndex,
    /// All batches up to this LSN existed at this instant, whatever their append times are.
    there_since: (Lsn, Instant),
    watch: Option<watch::Sender<Lsn>>,
}

/// The outcome of [`Shard::accept`].
#[derive(Debug)]
pub enum Accepted {
    /// The batch is queued. The receiver gets the result.
    Write(oneshot::Receiver<Result<Appended>>),
    /// The batch is a duplicate of one that is still pending.
    Wait(oneshot::Receiver<Result<Appended>>),
    /// The batch is a duplicate of a durable one.
    Known(Appended),
}

/// The gap and batches that a read will return.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ReadPlan {
    pub gap: Option<Gap>,
    pub entries: Vec<Entry>,
    /// Where the next read continues.
    pub next: Lsn,
}

impl Shard {
    /// Creates a shard from its recovered state.
    pub fn new(snapshot: ShardSnapshot, index: VecDeque<Entry>) -> Shard {
        let ShardSnapshot { spec, trimmed, tail, time_ms, producers } = snapshot;
        let retention_secs = spec.retention_secs;
        Shard {
            spec,
            append_lock: tokio::sync::Mutex::new(()),
            state: Mutex::new(ShardState {
                accepted_lsn: tail,
                accepted_time_ms: time_ms,
                accepted_producers: None,
                pending: VecDeque::new(),
                recent_keys: RecentKeys::after(tail),
                generation: 0,
                deleting: false,
                deleted: false,
                retention_secs,
                retention_revision: 0,
                tail,
                time_ms,
                trimmed,
                producers,
                fences: BTreeMap::new(),
                records: PrefixSums::of(&index),
                times: TimeIndex::of(&index),
                there_since: (tail, Instant::now()),
                index,
                watch: Some(watch::Sender::new(tail)),
            }),
        }
    }

    /// A shard without data.
    pub fn empty(spec: ShardSpec) -> Shard {
        let nothing = FIRST_LSN - 1;
        let producers = ProducerTable::default();
        Shard::new(
            ShardSnapshot { spec, trimmed: nothing, tail: nothing, time_ms: 0, producers },
            VecDeque::new(),
        )
    }

    /// Returns the current settings.
    pub fn spec(&self) -> ShardSpec {
        ShardSpec { retention_secs: self.state().retention_secs, ..self.spec.clone() }
    }

    /// Returns the revision of the last change of the retention, or 0.
    pub fn retention_revision(&self) -> u64 {
        self.state().retention_revision
    }

    /// Applies a durable change of the retention.
    pub fn set_retention(&self, secs: u32, revision: u64) {
        let mut state = self.state();
        (state.retention_secs, state.retention_revision) = (secs, revision);
    }

    fn not_found(&self) -> StoreError {
        StoreError::ShardNotFound(self.spec.shard)
    }

    /// Locks the state. Do not hold the lock during I/O.
    pub fn state(&self) -> MutexGuard<'_, ShardState> {
        self.state.lock()
    }

    /// Assigns an LSN to a batch, or detects that it is a duplicate.
    ///
    /// `enqueue` runs under the shard's lock, so queue order matches LSN order. If it fails, the shard is
    /// unchanged.
    pub fn accept(
        &self,
        records: u32,
        stamp: Option<&ProducerStamp>,
        condition: &AppendCondition,
        limits: &ProducerLimits,
        now_ms: u64,
        enqueue: impl FnOnce(Lsn, u64, u64) -> Result<()>,
    ) -> Result<Accepted> {
        let mut state = self.state();
        if state.deleting || state.deleted {
            return Err(self.not_found());
        }
        let time_ms = append_time(state.accepted_time_ms, now_ms, now_ms);
        if let Some(stamp) = stamp {
            state.check_fence(stamp.producer(), stamp.epoch)?;
            let stamp_outcome = state.accepted_producers().check_skipping(
                stamp,
                condition.skipped_sequences,
                limits,
                time_ms,
            );
            if state.pending.is_empty() && stamp_outcome != Ok(StampOutcome::Store) {
                state.settle();
            }
            if let StampOutcome::Repeat(known) = stamp_outcome? {
                let appended =
                    Appended { lsn: known.lsn, records: known.records, time_ms: known.time_ms, repeat: true };
                return Ok(match state.wait_for(known.lsn) {
                    Some(reply) => Accepted::Wait(reply),
                    None => Accepted::Known(appended),
                });
            }
        }
        state.recent_keys.check(condition, [])?;
        let lsn = state.accepted_lsn + 1;
        let generation = state.generation;
        enqueue(lsn, time_ms, generation)?;
        state.accepted_lsn = lsn;
        state.accepted_time_ms = time_ms;
        if let Some(fingerprints) = condition.fingerprints() {
            state.recent_keys.push(lsn..=lsn, fingerprints);
        }
        if let Some(stamp) = stamp {
            let producers = state.accepted_producers();
            producers.record(stamp, lsn, records, time_ms);
            producers.shrink(limits, time_ms);
        }
        let (sender, reply) = oneshot::channel();
        state.pending.push_back(Pending {
            appended: Appended { lsn, records, time_ms, repeat: false },
            waiters: vec![Waiter { repeat: false, reply: sender }],
        });
        Ok(Accepted::Write(reply))
    }

    /// Returns the tail, including the pending batches.
    pub fn accepted_tail(&self) -> Lsn {
        self.state().accepted_lsn
    }

    /// Returns an LSN up to which no batch after `after` has idempotency keys.
    pub fn keyless_through(&self, after: Lsn) -> Lsn {
        let state = self.state();
        state.recent_keys.keyless_through(after, state.tail)
    }

    /// Claims an epoch for a producer, which fences its lower epochs.
    pub fn fence(&self, producer: u128, epoch: u32) -> Result<()> {
        let mut state = self.state();
        if state.deleting || state.deleted {
            return Err(self.not_found());
        }
        state.check_fence(producer, epoch)?;
        state.fences.insert(producer, epoch);
        Ok(())
    }

    /// Returns a receiver for the result of the newest batch that is not durable yet.
    pub fn last_pending(&self) -> Option<oneshot::Receiver<Result<Appended>>> {
        let mut state = self.state();
        let lsn = state.pending.back()?.appended.lsn;
        state.wait_for(lsn)
    }

    /// Returns the last durable batch of each named producer.
    pub fn named_positions(&self) -> Vec<NamedPosition> {
        self.state().producers.named_positions()
    }

    /// Indexes a durable batch and replies to its waiters. Returns false if the shard was deleted.
    pub fn complete(&self, entry: Entry, stamp: Option<&ProducerStamp>, limits: &ProducerLimits) -> bool {
        let mut state = self.state();
        if state.deleted {
            return false;
        }
        state.records.push(&entry);
        state.times.push(&entry);
        state.index.push_back(entry);
        state.tail = state.tail.max(entry.lsn);
        state.time_ms = entry.time_ms;
        if let Some(stamp) = stamp {
            state.producers.record(stamp, entry.lsn, entry.records, entry.time_ms);
            state.producers.shrink(limits, entry.time_ms);
        }
        if let Some(watch) = &state.watch {
            watch.send_replace(state.tail);
        }
        while state.pending.front().is_some_and(|pending| pending.appended.lsn <= entry.lsn) {
            if let Some(pending) = state.pending.pop_front() {
                for waiter in pending.waiters {
                    // The caller may have been cancelled.
                    let _ = waiter.reply.send(Ok(Appended { repeat: waiter.repeat, ..pending.appended }));
                }
            }
        }
        if state.pending.is_empty() {
            state.settle();
        }
        true
    }

    /// Fails all pending batches and rolls back to the durable state.
    pub fn fail_pending(&self, error: &StoreError) {
        let mut state = self.state();
        state.fail_pending(error);
    }

    /// Like [`Shard::fail_pending`], but does nothing if `generation` has already failed.
    pub fn fail_generation(&self, generation: u64, error: &StoreError) {
        let mut state = self.state();
        if state.generation == generation {
            state.fail_pending(error);
        }
    }

    /// True if a batch accepted in `generation` may still be written.
    pub fn is_current(&self, generation: u64) -> bool {
        let state = self.state();
        !state.deleted && state.generation == generation
    }

    /// Marks the shard as deleted and returns its index entries.
    pub fn delete(&self) -> VecDeque<Entry> {
        let mut state = self.state();
        state.deleted = true;
        state.watch = None;
        let error = self.not_found();
        state.fail_pending(&error);
        std::mem::take(&mut state.index)
    }

    /// Removes batches up to and including `up_to`, and returns their entries.
    pub fn trim(&self, up_to: Lsn) -> Vec<Entry> {
        let mut state = self.state();
        let up_to = up_to.min(state.tail);
        state.trimmed = state.trimmed.max(up_to);
        let dead = state.index.partition_point(|entry| entry.lsn <= up_to);
        let gone = state.index.drain(..dead).collect();
        state.records.trim(up_to);
        state.times.trim(up_to);
        // Release the capacity left over from a burst.
        if state.index.capacity() > 2 * state.index.len() + SPARE_ENTRIES {
            let len = state.index.len();
            state.index.shrink_to(len + SPARE_ENTRIES / 2);
        }
        gone
    }

    /// Removes an unreadable batch from the index, which makes it a gap.
    ///
    /// Returns false if the batch was already removed or has moved.
    pub fn lose(&self, lost: &Entry) -> bool {
        let mut state = self.state();
        match state.find(lost.lsn) {
            Some((at, entry)) if entry == *lost => {
                state.records.remove(&entry);
                state.index.remove(at).is_some()
            }
            _ => false,
        }
    }

    /// Returns the number of untrimmed LSNs whose batches cannot be read.
    pub fn lost_batches(&self) -> u64 {
        let state = self.state();
        if state.deleted {
            return 0;
        }
        (state.tail - state.trimmed).saturating_sub(state.index.len() as u64)
    }

    /// Returns a copy of the index.
    pub fn entries(&self) -> Vec<Entry> {
        self.state().index.iter().copied().collect()
    }

    /// Returns the batches in a range of segment numbers. `number` maps a slot to its segment number.
    pub fn entries_in(&self, segments: RangeInclusive<u32>, number: impl Fn(u32) -> u32) -> Vec<Entry> {
        let state = self.state();
        let from = state.index.partition_point(|entry| number(entry.segment) < *segments.start());
        let within = |entry: &&Entry| number(entry.segment) <= *segments.end();
        state.index.range(from..).take_while(within).copied().collect()
    }

    /// Points the index at compacted batches. `moves` pairs each old entry with its new one, in LSN order.
    ///
    /// Returns the entries that are no longer referenced: the old entry of each batch, or the new one if the
    /// batch was removed in the meantime.
    pub fn relocate(&self, moves: &[(Entry, Entry)]) -> Vec<Entry> {
        let mut state = self.state();
        let mut free = Vec::with_capacity(moves.len());
        let first = moves.first().map_or(0, |(from, _)| from.lsn);
        let mut at = state.index.partition_point(|entry| entry.lsn < first);
        for (from, to) in moves {
            while state.index.get(at).is_some_and(|entry| entry.lsn < from.lsn) {
                at += 1;
            }
            match state.index.get_mut(at) {
                Some(entry) if entry == from => {
                    *entry = *to;
                    free.push(*from);
                }
                _ => free.push(*to),
            }
        }
        free
    }

    /// Advances the tail to `lsn`. Missing batches up to that LSN count as lost.
    pub fn outgrow(&self, lsn: Lsn) {
        let mut state = self.state();
        state.tail = state.tail.max(lsn);
        state.accepted_lsn = state.accepted_lsn.max(lsn);
        if let Some(watch) = &state.watch {
            watch.send_replace(state.tail);
        }
    }

    /// Last durable LSN.
    pub fn tail(&self) -> Result<Lsn> {
        let state = self.state();
        if state.deleted { Err(self.not_found()) } else { Ok(state.tail) }
    }

    /// Last removed LSN.
    pub fn trimmed(&self) -> Result<Lsn> {
        let state = self.state();
        if state.deleted { Err(self.not_found()) } else { Ok(state.trimmed) }
    }

    /// Subscribes to changes of the tail.
    pub fn watch(&self) -> Result<watch::Receiver<Lsn>> {
        let state = self.state();
        state.watch.as_ref().map(watch::Sender::subscribe).ok_or_else(|| self.not_found())
    }

    /// Returns the LSN of the first batch appended at or after `time_ms`, distrusting times ahead of
    /// `now_ms`.
    pub fn find_time(&self, time_ms: u64, now_ms: u64) -> Result<Lsn> {
        let state = self.state();
        if state.deleted {
            return Err(self.not_found());
        }
        let at = state.times.find(&state.index, time_ms, now_ms, state.latest_ms(state.tail, now_ms));
        Ok(state.index.get(at).map_or(state.tail + 1, |entry| entry.lsn))
    }

    /// Returns the LSN of the first batch that survives a trim before `time_ms`.
    ///
    /// If `time_ms` is ahead of the clock, the clock itself may be behind. All append times are then taken as
    /// stored.
    pub fn find_kept(&self, time_ms: u64, now_ms: u64) -> Result<Lsn> {
        if !is_ahead(time_ms, now_ms) {
            return self.find_time(time_ms, now_ms);
        }
        let state = self.state();
        if state.deleted {
            return Err(self.not_found());
        }
        let at = state.times.find_written(&state.index, time_ms);
        Ok(state.index.get(at).map_or(state.tail + 1, |entry| entry.lsn))
    }

    /// Returns the last LSN that has exceeded the shard's retention, or `None` if there is nothing to remove.
    pub fn expired(&self, now_ms: u64) -> Option<Lsn> {
        self.older_than(self.spec().retention_secs, now_ms)
    }

    /// Like [`Shard::expired`], for another retention.
    ///
    /// A batch with a future time expires with the next batch that has a valid time. It also expires once
    /// this process has held it for the retention period, measured by the monotonic clock.
    pub fn older_than(&self, secs: u32, now_ms: u64) -> Option<Lsn> {
        let state = &mut *self.state();
        let kept = Duration::from_secs(secs.into());
        if kept.is_zero() || state.deleted {
            return None;
        }
        let oldest_ms = now_ms.saturating_sub(u64::from(secs) * 1000);
        let first_kept = state.times.find(&state.index, oldest_ms, now_ms, now_ms);
        let first = state.index.get(first_kept);
        // The age of a lost batch is unknown, so it expires only with a later batch.
        let last = first_kept.checked_sub(1).and_then(|at| state.index.get(at));
        let mut expired = last.map_or(state.trimmed, |last| last.lsn);
        let (there, since) = state.there_since;
        if first.is_some_and(|first| is_ahead(first.time_ms, now_ms)) && since.elapsed() >= kept {
            expired = expired.max(there);
            state.there_since = (state.tail, Instant::now());
        }
        (expired > state.trimmed).then_some(expired)
    }

    /// Returns the lag and the bytes after the LSN `after`.
    pub fn behind(&self, after: Lsn, now_ms: u64) -> Result<Measured> {
        let state = self.state();
        if state.deleted {
            return Err(self.not_found());
        }
        let mut measured = state.records.behind(after, &state.index);
        let lag = &mut measured.lag;
        if lag.oldest_ms.is_some_and(|oldest_ms| is_ahead(oldest_ms, now_ms)) {
            let first = state.index.partition_point(|entry| entry.lsn <= after);
            let lsn = state.index.get(first).map_or(state.tail, |first| first.lsn);
            let next_ms = state.times.oldest(&state.index, first, now_ms);
            lag.oldest_ms = next_ms.into_iter().chain([state.latest_ms(lsn, now_ms)]).min();
        }
        Ok(measured)
    }

    /// Returns the number of records since the shard was opened that precede the first readable one after `after`.
    pub fn record_offset(&self, after: Lsn) -> Result<u64> {
        let state = self.state();
        if state.deleted { Err(self.not_found()) } else { Ok(state.records.before(after, &state.index)) }
    }

    /// Plans a read that starts at `from`.
    pub fn plan(&self, from: Lsn, limits: ReadLimits) -> Result<ReadPlan> {
        let state = self.state();
        if state.deleted {
            return Err(self.not_found());
        }
        Ok(state.plan(from, limits))
    }

    /// Returns the durable state, without the batches.
    pub fn snapshot(&self) -> ShardSnapshot {
        let state = self.state();
        ShardSnapshot {
            spec: ShardSpec { retention_secs: state.retention_secs, ..self.spec.clone() },
            trimmed: state.trimmed,
            tail: state.tail,
            time_ms: state.time_ms,
            producers: state.producers.clone(),
        }
    }
}

impl ShardState {
    /// Returns an upper bound on the real append time of a batch, independent of its stored time.
    fn latest_ms(&self, lsn: Lsn, now_ms: u64) -> u64 {
        let (there, since) = self.there_since;
        let ago = if lsn <= there { since.elapsed() } else { Duration::ZERO };
        now_ms.saturating_sub(u64::try_from(ago.as_millis()).unwrap_or(u64::MAX))
    }

    fn accepted_producers(&mut self) -> &mut ProducerTable {
        self.accepted_producers.get_or_insert_with(|| self.producers.clone())
    }

    /// Resets the accepted state once nothing is pending.
    fn settle(&mut self) {
        self.accepted_producers = None;
        if self.pending.capacity() > SPARE_ENTRIES {
            self.pending = VecDeque::new();
        }
    }

    fn check_fence(&self, producer: u128, epoch: u32) -> Result<(), StampError> {
        match self.fences.get(&producer) {
            Some(&current) if epoch < current => Err(StampError::Fenced { current, got: epoch }),
            _ => Ok(()),
        }
    }

    fn find(&self, lsn: Lsn) -> Option<(usize, Entry)> {
        let at = self.index.binary_search_by_key(&lsn, |entry| entry.lsn).ok()?;
        self.index.get(at).map(|entry| (at, *entry))
    }

    fn wait_for(&mut self, lsn: Lsn) -> Option<oneshot::Receiver<Result<Appended>>> {
        let at = self.pending.binary_search_by_key(&lsn, |pending| pending.appended.lsn).ok()?;
        let pending = self.pending.get_mut(at)?;
        let (sender, reply) = oneshot::channel();
        pending.waiters.retain(|waiter| !waiter.reply.is_closed());
        pending.waiters.push(Waiter { repeat: true, reply: sender });
        Some(reply)
    }

    fn fail_pending(&mut self, error: &StoreError) {
        if self.pending.is_empty() {
            return;
        }
        self.generation += 1;
        self.accepted_lsn = self.tail;
        self.recent_keys = RecentKeys::after(self.tail);
        self.accepted_time_ms = self.time_ms;
        self.accepted_producers = None;
        for waiter in self.pending.drain(..).flat_map(|pending| pending.waiters) {
            let _ = waiter.reply.send(Err(error.clone()));
        }
    }

    fn plan(&self, from: Lsn, limits: ReadLimits) -> ReadPlan {
        let mut plan = ReadPlan { next: from, ..ReadPlan::default() };
        let mut at = from.max(FIRST_LSN);
        if at > self.tail {
            return plan;
        }
        if at <= self.trimmed {
            plan.gap = Some(Gap { kind: GapKind::Trimmed, from: at, to: self.trimmed });
            at = self.trimmed + 1;
            plan.next = at;
        }
        let first = self.index.partition_point(|entry| entry.lsn < at);
        let next_data = self.index.get(first).map_or(self.tail + 1, |entry| entry.lsn);
        if next_data > at {
            if plan.gap.is_some() {
                return plan;
            }
            plan.gap = Some(Gap { kind: GapKind::DataLoss, from: at, to: next_data - 1 });
            at = next_data;
            plan.next = at;
        }
        let mut bytes = 0;
        for entry in self.index.range(first..).take(limits.max_batches) {
            bytes += entry.body_len as usize;
            if entry.lsn != at || (!plan.entries.is_empty() && bytes > limits.max_bytes) {
                break;
            }
            plan.entries.push(*entry);
            at += 1;
            plan.next = at;
        }
        plan
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::StampError;

    const ALL: ReadLimits = ReadLimits { max_batches: 100, max_bytes: 1 << 20 };

    fn entry(n: u64) -> Entry {
        Entry { lsn: FIRST_LSN + n, time_ms: n, segment: 1, offset: 0, body_len: 10, records: 1 }
    }

    /// Returns a shard with these batches, its tail at 9, trimmed through 2.
    fn shard(held: &[u64]) -> Shard {
        let spec = ShardSpec { shard: 1, retention_secs: 0, replicas: 1 };
        let producers = ProducerTable::default();
        let snapshot =
            ShardSnapshot { spec, trimmed: FIRST_LSN + 2, tail: FIRST_LSN + 9, time_ms: 9, producers };
        Shard::new(snapshot, held.iter().copied().map(entry).collect())
    }

    /// Returns the gap's kind and bounds, the batches and the next position, relative to `FIRST_LSN`.
    fn read(shard: &Shard, from: u64, limits: ReadLimits) -> (Option<(GapKind, u64, u64)>, Vec<u64>, u64) {
        let plan = shard.plan(FIRST_LSN + from, limits).unwrap();
        (
            plan.gap.map(|gap| (gap.kind, gap.from - FIRST_LSN, gap.to - FIRST_LSN)),
            plan.entries.iter().map(|entry| entry.lsn - FIRST_LSN).collect(),
            plan.next - FIRST_LSN,
        )
    }

    #[test]
    fn gaps_are_reported_one_at_a_time_before_the_following_batches() {
        use GapKind::{DataLoss, Trimmed};
        let shard = shard(&[5, 6, 8]);
        assert_eq!(read(&shard, 0, ALL), (Some((Trimmed, 0, 2)), vec![], 3));
        assert_eq!(read(&shard, 3, ALL), (Some((DataLoss, 3, 4)), vec![5, 6], 7));
        assert_eq!(read(&shard, 6, ALL), (None, vec![6], 7));
        assert_eq!(read(&shard, 7, ALL), (Some((DataLoss, 7, 7)), vec![8], 9));
        assert_eq!(read(&shard, 9, ALL), (Some((DataLoss, 9, 9)), vec![], 10));
        assert_eq!(read(&shard, 10, ALL), (None, vec![], 10));
        assert_eq!(read(&shard, 99, ALL), (None, vec![], 99));
    }

    #[test]
    fn first_batch_is_returned_even_if_it_exceeds_the_byte_limit() {
        let shard = shard(&[3, 4, 5, 6, 7, 8, 9]);
        let bytes = |max_bytes| ReadLimits { max_bytes, ..ALL };
        assert_eq!(read(&shard, 3, bytes(1)), (None, vec![3], 4));
        assert_eq!(read(&shard, 3, bytes(29)), (None, vec![3, 4], 5));
        assert_eq!(read(&shard, 3, ReadLimits { max_batches: 3, ..ALL }), (None, vec![3, 4, 5], 6));
    }

    #[test]
    fn lsns_below_the_first_one_start_at_the_first_one() {
        let spec = ShardSpec { shard: 1, retention_secs: 0, replicas: 1 };
        let shard = Shard::empty(spec);
        assert_eq!(shard.plan(0, ALL).unwrap(), ReadPlan::default());
        assert!(shard.complete(entry(0), None, &ProducerLimits::default()));
        let plan = shard.plan(0, ALL).unwrap();
        assert_eq!((plan.gap, plan.next), (None, FIRST_LSN + 1));
    }

    #[test]
    fn idle_producers_are_evicted_even_with_appends_in_flight() {
        let shard = shard(&[]);
        let limits = ProducerLimits { producers: 2, forgotten: 8, retention_ms: 100 };
        let append = |id, now_ms| {
            let stamp = ProducerStamp { id, epoch: 0, sequence: 0 };
            shard
                .accept(1, Some(&stamp), &AppendCondition::default(), &limits, now_ms, |_, _, _| Ok(()))
                .map(|_| ())
        };
        for (id, now_ms) in [(1, 1000), (2, 1000), (3, 1100), (4, 1100)] {
            assert_eq!(append(id, now_ms), Ok(()), "producer {id}");
        }
        assert_eq!(append(5, 1100), Err(StoreError::Stamp(StampError::TableFull)));
    }

    #[tokio::test(start_paused = true)]
    async fn future_dated_batches_expire_by_elapsed_time() {
        const NOW: u64 = 1_800_000_000_000;
        let spec = ShardSpec { shard: 1, retention_secs: 3600, replicas: 1 };
        let ahead = |n| Entry { time_ms: NOW + (1 << 40), ..entry(n) };
        let producers = ProducerTable::default();
        let snapshot =
            ShardSnapshot { spec, trimmed: FIRST_LSN - 1, tail: FIRST_LSN + 1, time_ms: 0, producers };
        let shard = Shard::new(snapshot, [ahead(0), ahead(1)].into());
        tokio::time::advance(Duration::from_secs(3599)).await;
        assert_eq!(shard.find_time(NOW - 3_599_000, NOW), Ok(FIRST_LSN));
        assert_eq!(
            shard.find_time(NOW - 3_598_999, NOW),
            Ok(FIRST_LSN + 2),
            "they have been here for longer"
        );
        assert_eq!(shard.behind(0, NOW).unwrap().lag.oldest_ms, Some(NOW - 3_599_000));
        assert!(shard.complete(ahead(2), None, &ProducerLimits::default()));
        assert_eq!(shard.behind(0, NOW).unwrap().lag.oldest_ms, Some(NOW - 3_599_000));
        assert_eq!(shard.behind(FIRST_LSN + 1, NOW).unwrap().lag.oldest_ms, Some(NOW));
        // A jump of the wall clock expires nothing.
        assert_eq!(shard.expired(NOW + 10_000_000), None);
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(shard.expired(NOW), Some(FIRST_LSN + 1));
        assert_eq!(shard.trim(FIRST_LSN + 1).len(), 2);
        tokio::time::advance(Duration::from_secs(3600)).await;
        assert_eq!(shard.expired(NOW), Some(FIRST_LSN + 2));
    }

    #[test]
    fn time_lookup_lands_on_the_first_batch_not_older() {
        let shard = shard(&[3, 5, 7]);
        assert_eq!(shard.find_time(4, 9).unwrap(), FIRST_LSN + 5);
        assert_eq!(shard.find_time(5, 9).unwrap(), FIRST_LSN + 5);
        assert_eq!(shard.find_time(8, 9).unwrap(), FIRST_LSN + 10);
    }
}
