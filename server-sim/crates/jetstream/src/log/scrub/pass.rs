//! Runs one pass of the scrub: compares the streams in turn, limits the rate, and stores the progress.

use super::comparison::{Comparison, Content};
use super::record::{Finished, Messages, Running, State, StreamResult};
use crate::agreement::ReplicaMessage;
use crate::backoff::{REQUEST_BACKOFF, back_off};
use crate::inventory::metadata_stream;
use crate::log::engine::Engine;
use crate::log::responses::unreachable;
use async_nats::HeaderMap;
use bytes::Bytes;
use futures::future::join_all;
use hstream_store::{Result, StoreError};
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

/// The rate at which a background pass reads each replica, in bytes per second.
const MIN_RATE: u64 = 8 << 20;
/// The rate is raised as far as a pass needs to end within this time.
const MAX_DURATION: Duration = Duration::from_secs(12 * 3600);
/// Bytes that the rate adds for each message, which bounds the number of small ones.
const MESSAGE_COST: u64 = 1024;
/// The pass pauses once it is this far ahead of its rate, and catches up by at most this much.
const PACE_TOLERANCE: Duration = Duration::from_millis(50);
/// Intervals between two stored progress reports.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);
const PACED_PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// Number of attempts to compare a stream, if one fails as a whole.
const MAX_ATTEMPTS: usize = 2;

pub struct Pass<'a> {
    pub engine: &'a Engine,
    running: Mutex<Running>,
    pace: Mutex<Option<Pace>>,
}

/// The rate limit of a pass.
#[derive(Debug)]
struct Pace {
    bytes_per_second: u64,
    /// When the messages so far should have been read.
    due: Instant,
}

impl Pace {
    /// Returns the pace for a store of this size.
    fn new(bytes: u64, messages: u64) -> Pace {
        let cost = bytes.saturating_add(messages.saturating_mul(MESSAGE_COST));
        Pace { bytes_per_second: (cost / MAX_DURATION.as_secs()).max(MIN_RATE), due: Instant::now() }
    }

    /// Counts a message. Returns the end of the pause that must follow it, if any.
    fn count(&mut self, bytes: u64) -> Option<Instant> {
        let now = Instant::now();
        let share = Duration::from_secs_f64((bytes + MESSAGE_COST) as f64 / self.bytes_per_second as f64);
        self.due = self.due.max(now.checked_sub(PACE_TOLERANCE).unwrap_or(now)) + share;
        (self.due > now + PACE_TOLERANCE).then_some(self.due)
    }
}

/// Returns the names and contents of all streams of the store.
pub fn streams(engine: &Engine) -> Vec<(String, Content)> {
    let mut streams = vec![
        (metadata_stream(&engine.settings.namespace), Content::Metadata),
        (engine.snapshots.stream.clone(), Content::Snapshots),
    ];
    for demux in engine.directory.lanes.all().iter().filter(|demux| demux.followed.initialized()) {
        streams.push((demux.lane.stream.clone(), Content::Lane(demux.lane.clone())));
    }
    streams
}

/// Runs a pass until it ends, or until another pass or node has replaced it.
pub async fn run(engine: &Engine, running: Running) -> Result<()> {
    let interval = if running.is_paced { PACED_PROGRESS_INTERVAL } else { PROGRESS_INTERVAL };
    let pass = Pass { engine, running: Mutex::new(running), pace: Mutex::default() };
    let reporting = async {
        while pass.is_current(&engine.scrub.current().0) {
            sleep(interval).await;
            // The pass continues through an election.
            let _ = pass.store_progress().await;
        }
    };
    tokio::select! {
        () = reporting => return Ok(()),
        () = pass.compare_all() => {}
    }
    let Running { started_ms, checked_bytes, results, .. } = pass.running.lock().clone();
    let finished = Finished { started_ms, finished_ms: (engine.settings.clock)(), checked_bytes, results };
    let finish = |state: &mut State| {
        if pass.is_current(state) {
            *state = State { running: None, last: Some(finished.clone()) };
        }
    };
    engine.scrub.update(finish).await.map(drop)
}

impl Pass<'_> {
    fn is_current(&self, state: &State) -> bool {
        let own = self.running.lock();
        state.running.as_ref().is_some_and(|running| running.id == own.id && running.node == own.node)
    }

    /// Returns the version of the stored record.
    async fn store_progress(&self) -> Result<u64> {
        let store = |state: &mut State| {
            if self.is_current(state) {
                state.running = Some(self.running.lock().clone());
            }
        };
        self.engine.scrub.update(store).await
    }

    async fn compare_all(&self) {
        let engine = self.engine;
        // If this fails, so does each comparison.
        let _ = engine.directory.fresh().await;
        let streams = streams(engine);
        let sizes = join_all(streams.iter().map(|(stream, _)| self.size(stream))).await;
        let total_bytes = sizes.iter().map(|(bytes, _)| bytes).sum();
        let total_messages = sizes.iter().map(|(_, messages)| messages).sum();
        let is_paced = self.running.lock().is_paced;
        *self.pace.lock() = is_paced.then(|| Pace::new(total_bytes, total_messages));
        self.running.lock().total_bytes = total_bytes;

        let mut checked_bytes = 0;
        for ((stream, content), (bytes, _)) in streams.iter().zip(sizes) {
            let is_done = self.running.lock().results.contains_key(stream);
            if !is_done {
                let result = self.compare(stream, content).await;
                self.running.lock().results.insert(stream.clone(), result);
            }
            checked_bytes += bytes;
            self.running.lock().checked_bytes = checked_bytes;
        }
        let state = State { running: Some(self.running.lock().clone()), last: None };
        engine.depose_damaged_leaders(&state).await;
    }

    /// Returns the bytes and messages of a stream, or zeros if it does not answer.
    async fn size(&self, stream: &str) -> (u64, u64) {
        let status = self.engine.replica_set(stream).status().await;
        status.map_or((0, 0), |status| (status.bytes, status.messages))
    }

    async fn compare(&self, stream: &str, content: &Content) -> StreamResult {
        let mut result = StreamResult::default();
        for _ in 0..MAX_ATTEMPTS {
            match Comparison::new(self, content).run(stream).await {
                Ok(compared) => {
                    result = compared;
                    break;
                }
                Err(StoreError::Unreachable(reason)) => result.unchecked = Some(reason),
                Err(error) => result.unchecked = Some(error.to_string()),
            }
        }
        for (peer, Messages { count, keys, .. }) in &result.lacking {
            tracing::error!(stream, peer, count, ?keys, "the scrub has found a replica that lacks messages");
        }
        for (peer, Messages { count, keys, .. }) in &result.surplus {
            tracing::error!(
                stream,
                peer,
                count,
                ?keys,
                "the scrub has found keys that most replicas do not have"
            );
        }
        if let Some(Messages { count, keys, .. }) = &result.undecided {
            tracing::error!(stream, count, ?keys, "the scrub has found keys in which the replicas differ");
        }
        if let Some(earlier) = self.engine.scrub.current().0.results().get(stream) {
            result.keep_unchecked_damage(earlier);
        }
        result
    }

    /// Counts a message that was read, and pauses if the pass is too fast.
    pub async fn count(&self, message: &ReplicaMessage, is_progress: bool) {
        let bytes = message.payload_bytes();
        if is_progress {
            let mut running = self.running.lock();
            running.checked_bytes = (running.checked_bytes + bytes).min(running.total_bytes);
        }
        let pause = self.pace.lock().as_mut().and_then(|pace| pace.count(bytes));
        if let Some(until) = pause {
            sleep_until(until).await;
        }
    }

    /// Stores a message in a stream, and returns its sequence. This node then knows everything before it.
    pub async fn barrier(&self, content: &Content) -> Result<u64> {
        let engine = self.engine;
        let deadline = Instant::now() + engine.settings.timeout;
        let mut backoff = REQUEST_BACKOFF;
        let seq = loop {
            let stored = match content {
                Content::Metadata => return self.store_progress().await,
                Content::Snapshots => {
                    engine
                        .jetstream
                        .publish(&engine.snapshots.barrier(), HeaderMap::new(), Bytes::new())
                        .await
                }
                Content::Lane(lane) => lane.pass_over(1).await,
            };
            let reason = match stored {
                Ok(seq) => break seq,
                Err(error) => error.passing()?,
            };
            back_off(&mut backoff, deadline).await.map_err(|()| unreachable("storing a barrier", &reason))?;
        };
        if let Content::Lane(lane) = content {
            lane.catch_up().await?;
        }
        engine.directory.fresh().await?;
        Ok(seq)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds in which a paced pass reads this many messages of one size.
    async fn seconds(messages: u64, bytes: u64) -> u64 {
        let began = Instant::now();
        let mut pace = Pace::new(messages * bytes, messages);
        for _ in 0..messages {
            if let Some(until) = pace.count(bytes) {
                sleep_until(until).await;
            }
        }
        began.elapsed().as_secs_f64().round() as u64
    }

    #[tokio::test(start_paused = true)]
    async fn a_pass_keeps_its_rate_unless_it_would_take_too_long() {
        assert_eq!(seconds(800, 1 << 20).await, 100);
        assert_eq!(seconds(81_920, 0).await, 10);
        assert_eq!(seconds(1000, 1 << 30).await, MAX_DURATION.as_secs());
    }
}
