//! The scrub: compares the replicas of all streams, because NATS does not notice that one has lost messages.
//!
//! One node runs a pass and keeps its progress and result in the metadata, where every node reads them. If that node
//! stops, another continues with the stream that was being compared.
//!
//! | file | job |
//! | --- | --- |
//! | `record` | the stored state |
//! | `pass` | runs one pass |
//! | `comparison` | finds the differences that matter |
//! | `leaders` | keeps the leadership away from damaged peers |
//! | `verdict` | names the damaged peers |

mod comparison;
mod leaders;
mod pass;
mod record;
mod verdict;

pub(super) use leaders::watch_leaders;
pub use record::{KEY, ScrubRecord};

use super::engine::Engine;
use crate::agreement::Replicas;
use hstream_store::scrub::ScrubReport;
use hstream_store::{Result, StoreError};
use record::{Running, State};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

/// The time between the starts of two passes.
const INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// The time after a pass that found damage or could not compare everything.
const INTERVAL_AFTER_FAULT: Duration = Duration::from_secs(3600);
/// The least time between a pass and one that a suspicion begins.
const INTERVAL_AFTER_SUSPICION: Duration = Duration::from_secs(600);
/// A node begins no regular pass this soon after its start, when the cluster is probably being deployed.
const START_DELAY: Duration = Duration::from_secs(600);
/// A pass whose progress has not changed for this long has lost its node.
const TAKEOVER_DELAY: Duration = Duration::from_secs(40);

impl Engine {
    /// Begins a pass without a rate limit on this node.
    pub async fn start_scrub(&self) -> Result<()> {
        let running = Running::new(self.scrub.node, (self.settings.clock)(), false);
        self.scrub.update(|state| state.running = Some(running.clone())).await?;
        self.scrub.started.notify_one();
        Ok(())
    }

    pub async fn scrub_report(&self) -> Result<ScrubReport> {
        Ok(verdict::report(&self.scrub.fetch().await?))
    }

    /// Refuses to remove replicas of a stream in which the scrub has found damage. NATS could keep the damaged one.
    pub fn check_undamaged(&self, stream: &str) -> Result<()> {
        let (state, _) = self.scrub.current();
        if state.results().get(stream).is_some_and(|result| result.has_differences()) {
            return Err(StoreError::Io(
                "its replicas differ, and NATS could keep the damaged one; follow `hstream doctor` first"
                    .to_owned(),
            ));
        }
        Ok(())
    }

    /// Returns whether replicas have differed in an answer since the last call.
    fn take_suspicion(&self) -> bool {
        let lanes = self.directory.lanes.all();
        let flags = lanes.iter().map(|demux| &demux.lane.replica_set.is_suspect);
        let mut is_suspect = false;
        for flag in flags.chain([&self.scrub.is_suspect]).chain(self.scrub.is_metadata_suspect.get()) {
            is_suspect |= flag.swap(false, Ordering::Relaxed);
        }
        is_suspect
    }

    fn replica_set(&self, stream: &str) -> Replicas {
        Replicas::new(self.jetstream.consumers.clone(), stream.to_owned(), self.settings.timeout)
    }
}

/// Whether the next pass should begin.
fn is_due(state: &State, now_ms: u64) -> bool {
    let Some(last) = &state.last else { return true };
    let elapsed = |since_ms: u64| Duration::from_millis(now_ms.abs_diff(since_ms));
    let has_fault =
        last.results.values().any(|result| result.has_differences() || result.unchecked.is_some());
    elapsed(last.started_ms) >= INTERVAL || (has_fault && elapsed(last.finished_ms) >= INTERVAL_AFTER_FAULT)
}

/// Whether a suspicion may begin a pass. Known damage explains it, and is checked hourly.
fn is_open_to_suspicion(state: &State, now_ms: u64) -> bool {
    let Some(last) = &state.last else { return true };
    let elapsed = Duration::from_millis(now_ms.abs_diff(last.finished_ms));
    elapsed >= INTERVAL_AFTER_SUSPICION && !last.results.values().any(|result| result.has_differences())
}

/// Begins, takes over and runs passes until the engine is dropped.
pub(super) async fn run(engine: Weak<Engine>, interval: Duration, end: CancellationToken) {
    let began = Instant::now();
    // The last version of the record, and since when this node has seen it.
    let mut seen = (0, began);
    while let Some(engine) = engine.upgrade() {
        let work = async {
            if let Err(error) = step(&engine, began, &mut seen).await {
                tracing::debug!(%error, "the scrub is interrupted");
            }
            sleep(interval).await;
        };
        tokio::select! {
            () = end.cancelled() => return,
            () = engine.scrub.started.notified() => {}
            () = work => {}
        }
    }
}

async fn step(engine: &Arc<Engine>, began: Instant, seen: &mut (u64, Instant)) -> Result<()> {
    let record = &engine.scrub;
    let (state, version) = record.current();
    if version != seen.0 {
        *seen = (version, Instant::now());
    }
    let now_ms = (engine.settings.clock)();
    let running = match &state.running {
        Some(running) if running.node == record.node => return pass::run(engine, running.clone()).await,
        Some(running) if seen.1.elapsed() >= TAKEOVER_DELAY => {
            Running { node: record.node, ..running.clone() }
        }
        None if began.elapsed() >= START_DELAY && is_due(&state, now_ms) => {
            Running::new(record.node, now_ms, true)
        }
        None if is_open_to_suspicion(&state, now_ms) && engine.take_suspicion() => {
            Running::new(record.node, now_ms, true)
        }
        _ => return Ok(()),
    };
    // If another node is faster, this fails.
    record.replace(&State { running: Some(running.clone()), ..state }, version).await?;
    pass::run(engine, running).await
}

#[cfg(test)]
mod tests {
    use super::record::{Finished, StreamResult};
    use super::*;

    #[test]
    fn a_pass_is_due_daily_and_hourly_after_a_fault() {
        const HOUR_MS: u64 = 3_600_000;
        let after = |result: StreamResult| {
            let results = [("stream".to_owned(), result)].into();
            let last = Finished { started_ms: 0, finished_ms: HOUR_MS, checked_bytes: 0, results };
            let state = State { running: None, last: Some(last) };
            [1, 2, 23, 24].map(|hours| is_due(&state, hours * HOUR_MS))
        };
        assert!(is_due(&State::default(), 0));
        assert_eq!(after(StreamResult::default()), [false, false, false, true]);
        let unchecked =
            StreamResult { unchecked: Some("a peer is down".to_owned()), ..StreamResult::default() };
        assert_eq!(after(unchecked), [false, true, true, true]);
    }
}
