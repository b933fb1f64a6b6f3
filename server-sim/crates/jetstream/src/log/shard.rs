//! One shard as a node sees it: what is known of it, who watches it, what is on its way into it.

use super::append_queue::Writer;
use super::frame_header::{Frame, FrameHeader};
use super::lag_index::LagIndex;
use super::lane::Lane;
use super::recent::{RecentFrames, RemainingFrames};
use super::shard_state::{Change, ShardState};
use hstream_store::append_time::{append_time, is_ahead};
use hstream_store::{Lsn, Result, ShardSpec, StoreError};
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};

/// What the servers told of their clock is taken for the present state for so long.
const MAX_SERVER_TIME_AGE: Duration = Duration::from_secs(1);

/// One shard.
#[derive(Debug)]
pub struct Shard {
    pub spec: ShardSpec,
    pub lane: Arc<Lane>,
    /// Taken by an append on its first poll and kept until its batch has its place in line.
    pub turn: tokio::sync::Mutex<()>,
    /// Held while stamps are read back.
    pub loading: tokio::sync::Mutex<()>,
    /// Told when something was heard that somebody may wait for.
    pub news: Notify,
    state: Mutex<State>,
}

/// What changes about a shard.
#[derive(Debug)]
pub struct State {
    pub known: ShardState,
    deleted: bool,
    recent: RecentFrames,
    /// Records that came by.
    pub lag_index: LagIndex,
    watch: Option<watch::Sender<Lsn>>,
    /// Present once something was appended from here.
    pub writer: Option<Box<Writer>>,
}

impl Shard {
    pub fn new(spec: ShardSpec, lane: Arc<Lane>, known: ShardState) -> Arc<Shard> {
        Arc::new(Shard {
            spec,
            lane,
            turn: tokio::sync::Mutex::new(()),
            loading: tokio::sync::Mutex::new(()),
            news: Notify::new(),
            state: Mutex::new(State {
                known,
                deleted: false,
                recent: RecentFrames::default(),
                lag_index: LagIndex::at(&known),
                watch: None,
                writer: None,
            }),
        })
    }

    /// Whether what was appended at `time_ms` is older at `now_ms` than this shard keeps it.
    pub fn is_expired(&self, time_ms: u64, now_ms: u64) -> bool {
        let retention_ms = u64::from(self.spec.retention_secs) * 1000;
        retention_ms > 0 && time_ms.saturating_add(retention_ms) <= now_ms
    }

    /// Append time of what follows what is known. The clock of this node may be behind those of others: the servers' counts, too.
    pub fn time_behind(&self, known: &ShardState, now_ms: u64) -> u64 {
        append_time(known.time_ms, now_ms, now_ms.max(self.lane.told().0))
    }

    /// Brings the servers' time up to date if an append time depends on it: the last one is ahead of our clock, and was not ahead of
    /// theirs when they were last heard. Either our clock is behind, or both were ahead.
    pub async fn compare_clocks(&self, now_ms: u64) -> Result<()> {
        let (last_ms, (servers_ms, heard)) = (self.known()?.time_ms, self.lane.told());
        if is_ahead(last_ms, now_ms)
            && !is_ahead(last_ms, servers_ms)
            && heard.elapsed() > MAX_SERVER_TIME_AGE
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

    /// The state. Held for memory operations only.
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// The state of a shard that is there.
    pub fn live(&self) -> Result<MutexGuard<'_, State>> {
        let state = self.state();
        if state.deleted { Err(self.not_found()) } else { Ok(state) }
    }

    /// What is known of it.
    pub fn known(&self) -> Result<ShardState> {
        self.live().map(|state| state.known)
    }

    /// Takes in a message, whether it came by or is the answer to one of ours; `None` for one that cannot be read. Answers who
    /// waits for its batches.
    pub fn apply(&self, seq: u64, frame_header: Option<&FrameHeader>) {
        let mut state = self.state();
        if state.deleted {
            return;
        }
        let before = state.known.tail;
        // Whether messages between the last one and this one came and went without being seen.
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
                let known = state.known;
                state.lag_index.settle(&known);
                return;
            }
            Change::Trim => {}
            Change::Next { skipped } => {
                state.recent.observe(seq, frame_header, missed);
                let known = state.known;
                state.lag_index.observe(seq, frame_header, missed, &known);
                let tail = state.known.tail;
                if let Some(writer) = &mut state.writer {
                    writer.observe(seq, frame_header, skipped, missed);
                }
                if let Some(watch) = &state.watch {
                    watch.send_if_modified(|told| std::mem::replace(told, tail) != tail);
                }
            }
        }
        drop(state);
        self.news.notify_waiters();
    }

    /// What lies from this sequence on, if that is known.
    pub fn since(&self, seq: u64) -> Option<RemainingFrames> {
        self.state().recent.since(seq)
    }

    /// Everything up to here was found to be gone.
    pub fn found_trimmed(&self, up_to: Lsn) {
        let mut state = self.state();
        state.known.trimmed = state.known.trimmed.max(up_to.min(state.known.tail));
    }

    /// Waits until something other than `last` is the last message, or nothing flies any more.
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

    /// Waits until a message of at least this sequence was heard of.
    pub async fn heard(&self, seq: u64) {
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

    /// The tail as it moves.
    pub fn watch(&self) -> Result<watch::Receiver<Lsn>> {
        let mut state = self.live()?;
        let tail = state.known.tail;
        Ok(state.watch.get_or_insert_with(|| watch::Sender::new(tail)).subscribe())
    }

    /// Ends the shard: who waits for it is told.
    pub fn delete(&self) {
        self.end(&self.not_found(), true);
    }

    /// The store is closing.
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
    /// The writer, made when first needed.
    pub fn writer(&mut self) -> &mut Writer {
        self.writer.get_or_insert_with(Box::default)
    }

    /// A frame's place behind what is known, with its append time.
    pub fn frame(&self, id: u128, time_ms: u64) -> Frame {
        Frame {
            id,
            first: self.known.marked,
            prev: self.known.tail,
            prev_ms: self.known.time_ms.min(time_ms),
            time_ms,
            stamped: self.known.stamped,
            batches: Vec::new(),
        }
    }
}
