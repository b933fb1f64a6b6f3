//! A node's view of one shard: its observed state, tail watchers and append queue.

use super::append_queue::Writer;
use super::cache::{self, CacheKey};
use super::expiry::Retention;
use super::frame_header::{Frame, FrameHeader};
use super::frame_keys::FrameKeys;
use super::lag_index::LagIndex;
use super::lane::Lane;
use super::lsn;
use super::recent::{RecentFrames, RemainingFrames};
use super::shard_state::{Change, ShardState};
use hstream_store::append_time::{append_time, is_ahead};
use hstream_store::condition::RecentKeys;
use hstream_store::{Lsn, Result, ShardSpec, StoreError};
use parking_lot::{Mutex, MutexGuard};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

/// How long the last server timestamp counts as current.
const MAX_SERVER_TIME_AGE: Duration = Duration::from_secs(1);

/// One shard.
#[derive(Debug)]
pub struct Shard {
    /// The settings when this node first saw the shard. [`Shard::retention`] is the current retention.
    pub spec: ShardSpec,
    retention: Mutex<Retention>,
    pub lane: Arc<Lane>,
    pub cache_key: CacheKey,
    /// Orders appends. Each takes the lock on its first poll and holds it until its batch is queued.
    pub write_lock: tokio::sync::Mutex<()>,
    /// Notified when the shard's state changes.
    pub news: Notify,
    state: Mutex<State>,
}

/// The mutable state of a shard.
#[derive(Debug)]
pub struct State {
    pub known: ShardState,
    deleted: bool,
    recent: RecentFrames,
    pub recent_keys: RecentKeys,
    /// The index of observed records, for computing lag.
    pub lag_index: LagIndex,
    /// The number of records that were appended since this node first saw the shard. Unlike the totals, it does not
    /// start again at a mark. It omits missed frames that the totals do not cover.
    pub observed_records: i64,
    /// The positions that are being looked up. Each token is cancelled when its lookup ends.
    pub lookups: Vec<(Lsn, CancellationToken)>,
    /// Receives the outcome of the task that is loading the stamps.
    pub stamp_load: Option<watch::Receiver<Option<Result<()>>>>,
    /// The position of the latest prefetch, and a token that is cancelled when it ends.
    pub prefetch: Option<(Lsn, CancellationToken)>,
    /// The sequences of the latest fetch that could include more frames than its read needed.
    pub widened: Range<u64>,
    watch: Option<watch::Sender<Lsn>>,
    /// The append queue, created on first use.
    pub writer: Option<Box<Writer>>,
}

impl Shard {
    pub fn new(spec: ShardSpec, lane: Arc<Lane>, known: ShardState) -> Arc<Shard> {
        Arc::new(Shard {
            retention: Mutex::new(Retention { secs: spec.retention_secs, change: None }),
            spec,
            lane,
            cache_key: cache::new_key(),
            write_lock: tokio::sync::Mutex::new(()),
            news: Notify::new(),
            state: Mutex::new(State {
                known,
                deleted: false,
                recent: RecentFrames::default(),
                recent_keys: RecentKeys::after(known.tail),
                lag_index: LagIndex::at(&known),
                observed_records: 0,
                lookups: Vec::new(),
                stamp_load: None,
                prefetch: None,
                widened: 0..0,
                watch: None,
                writer: None,
            }),
        })
    }

    /// Whether a batch appended at `time_ms` is past the retention at `now_ms`.
    pub fn is_expired(&self, time_ms: u64, now_ms: u64) -> bool {
        Some(time_ms) <= self.retention().cutoff_ms(now_ms)
    }

    pub fn retention(&self) -> Retention {
        *self.retention.lock()
    }

    pub fn set_retention(&self, retention: Retention) {
        *self.retention.lock() = retention;
    }

    /// Returns the append time of the next frame. It also considers the servers' time, because this node's clock may be
    /// slow.
    pub fn time_behind(&self, known: &ShardState, now_ms: u64) -> u64 {
        append_time(known.time_ms, now_ms, now_ms.max(self.lane.server_time().0))
    }

    /// Refreshes the servers' time if the last append time is ahead of this node's clock but not of the last server
    /// timestamp. Either this node's clock is slow, or both others were fast.
    pub async fn compare_clocks(&self, now_ms: u64) -> Result<()> {
        let last_ms = self.known()?.time_ms;
        let (servers_ms, wait_until_delivered) = self.lane.server_time();
        if is_ahead(last_ms, now_ms)
            && !is_ahead(last_ms, servers_ms)
            && wait_until_delivered.elapsed() > MAX_SERVER_TIME_AGE
        {
            self.lane.catch_up().await?;
        }
        Ok(())
    }

    /// Subject of its messages.
    pub fn subject(&self) -> String {
        self.lane.subject(self.spec.shard)
    }

    pub fn not_found(&self) -> StoreError {
        StoreError::ShardNotFound(self.spec.shard)
    }

    /// Locks the state. The lock must not be held during I/O.
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Locks the state, or fails if the shard was deleted.
    pub fn live(&self) -> Result<MutexGuard<'_, State>> {
        let state = self.state();
        if state.deleted { Err(self.not_found()) } else { Ok(state) }
    }

    /// Returns the observed state.
    pub fn known(&self) -> Result<ShardState> {
        self.live().map(|state| state.known)
    }

    /// Applies an observed or acknowledged message and completes the appends that it holds. `None` stands for an
    /// unreadable message.
    pub fn apply(&self, seq: u64, frame_header: Option<&FrameHeader>) {
        let mut state = self.state();
        if state.deleted {
            return;
        }
        let ShardState { tail: before, totals: totals_before, .. } = state.known;
        let is_first = !state.known.is_initialised();
        // Whether messages between the previous one and this one were not observed.
        let missed = match frame_header {
            Some(FrameHeader::Frame(frame)) => frame.prev != before,
            Some(FrameHeader::Mark(mark)) => mark.tail != Some(before),
            Some(FrameHeader::Trim(_) | FrameHeader::Fence { .. }) => false,
            None => true,
        };
        let change = match frame_header {
            Some(frame_header) => state.known.apply(seq, frame_header),
            None => state.known.apply_unreadable(seq),
        };
        match change {
            Change::None => {
                if let Some(FrameHeader::Frame(frame)) = frame_header {
                    state.lag_index.settle(seq, frame.time_ms);
                }
                return;
            }
            Change::Trim => {}
            Change::Next { skipped } => {
                state.recent.observe(seq, frame_header, missed);
                // The first message may be an imported frame, which does not list its keys.
                state.observe_keys(seq, frame_header, missed || is_first);
                let known = state.known;
                state.lag_index.observe(seq, frame_header, &known);
                if let Some(FrameHeader::Frame(frame)) = frame_header {
                    let added = match known.totals.since == totals_before.since {
                        true => known.totals.amount - totals_before.amount,
                        false => frame.amount_from(0),
                    };
                    state.observed_records = state.observed_records.saturating_add(added.records);
                }
                let tail = state.known.tail;
                if let Some(writer) = &mut state.writer {
                    writer.observe(seq, frame_header, skipped, missed);
                }
                if let Some(watch) = &state.watch {
                    watch.send_if_modified(|current| std::mem::replace(current, tail) != tail);
                }
            }
        }
        drop(state);
        self.news.notify_waiters();
    }

    /// Returns the size of the frames from `seq` on, if it is known.
    pub fn since(&self, seq: u64) -> Option<RemainingFrames> {
        self.state().recent.since(seq)
    }

    /// Records that a read found the data up to `up_to` to be gone.
    pub fn found_trimmed(&self, up_to: Lsn) {
        let mut state = self.state();
        state.known.trimmed = state.known.trimmed.max(up_to.min(state.known.tail));
    }

    /// Waits until `last` is no longer the last message, or no frame is in flight.
    pub async fn moved_on(&self, last: u64) {
        loop {
            let news = self.news.notified();
            tokio::pin!(news);
            news.as_mut().enable();
            {
                let state = self.state();
                let is_in_flight = state.writer.as_ref().is_some_and(|writer| writer.is_in_flight());
                if state.deleted || state.known.last != last || !is_in_flight {
                    return;
                }
            }
            news.await;
        }
    }

    /// Waits until a message with at least this sequence has been observed.
    pub async fn wait_until_delivered(&self, seq: u64) {
        loop {
            let news = self.news.notified();
            tokio::pin!(news);
            news.as_mut().enable();
            {
                let state = self.state();
                if state.deleted || state.known.last >= seq {
                    return;
                }
            }
            news.await;
        }
    }

    /// Returns a receiver for the tail.
    pub fn watch(&self) -> Result<watch::Receiver<Lsn>> {
        let mut state = self.live()?;
        let tail = state.known.tail;
        Ok(state.watch.get_or_insert_with(|| watch::Sender::new(tail)).subscribe())
    }

    /// Marks the shard as deleted and fails its waiters.
    pub fn delete(&self) {
        self.end(&self.not_found(), true);
    }

    /// Fails the waiters, because the store is closing.
    pub fn close(&self) {
        self.end(&StoreError::Closed, false);
    }

    fn end(&self, error: &StoreError, deleted: bool) {
        let mut state = self.state();
        state.deleted |= deleted;
        state.watch = None;
        if let Some(writer) = &mut state.writer {
            writer.fail(error);
        }
        drop(state);
        self.news.notify_waiters();
    }
}

impl State {
    /// Returns the writer, creating it on first use.
    pub fn writer(&mut self) -> &mut Writer {
        self.writer.get_or_insert_with(Box::default)
    }

    /// Like [`State::writer`], with the keys against which it checks its batches.
    pub fn writer_and_keys(&mut self) -> (&mut Writer, &RecentKeys) {
        (self.writer.get_or_insert_with(Box::default), &self.recent_keys)
    }

    /// Records the idempotency keys of the new last message. `missed` means that some keys up to it are unknown.
    fn observe_keys(&mut self, seq: u64, frame_header: Option<&FrameHeader>, missed: bool) {
        let keys = match frame_header {
            _ if missed => &FrameKeys::Unlisted,
            Some(FrameHeader::Frame(frame)) => &frame.keys,
            _ => &FrameKeys::None,
        };
        match keys {
            FrameKeys::None => {}
            FrameKeys::Listed(listed) => self.recent_keys.push(lsn::lsn(seq, 0)..=self.known.tail, listed),
            FrameKeys::Unlisted => self.recent_keys = RecentKeys::after(self.known.tail),
        }
    }

    /// Returns an empty frame that follows the observed tail.
    pub fn frame(&self, id: u128, time_ms: u64) -> Frame {
        Frame {
            id,
            first: self.known.marked,
            prev: self.known.tail,
            prev_ms: self.known.time_ms.min(time_ms),
            time_ms,
            stamped: self.known.stamped,
            batches: Vec::new(),
            totals: None,
            keys: Default::default(),
        }
    }
}
