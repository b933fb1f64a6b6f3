//! Recovers the lanes at start-up, and later those whose servers were offline.
//!
//! A lane with one replica is unavailable for as long as its server is down. That must not keep a node from serving the
//! other lanes.

use super::engine::{Engine, MAX_CONCURRENT_REQUESTS};
use super::lane::{Lane, LaneId, PendingLane};
use super::responses::unreachable;
use super::shard::Shard;
use futures::{StreamExt as _, TryStreamExt as _};
use hstream_store::{Result, StoreError, background};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Poll interval for an offline lane, and the delay after any other recovery error.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_secs(30);

impl Lane {
    /// Checks that the lane has been recovered.
    ///
    /// # Errors
    /// [`StoreError::Unreachable`] otherwise.
    pub fn check_available(&self) -> Result<()> {
        match &*self.pending.lock() {
            None => Ok(()),
            Some(pending) => Err(unreachable(
                "the NATS servers that have this shard have been away since this node started",
                &pending.why,
            )),
        }
    }

    /// If the lane is offline, records the sequence that it must exceed later and returns true.
    pub fn defer_sequence_repair(&self, highest: u64) -> bool {
        let mut pending = self.pending.lock();
        pending.as_mut().map(|pending| pending.above = pending.above.max(highest)).is_some()
    }

    /// Marks the lane as available after a repair up to `above`. Returns false if a higher sequence was requested
    /// meanwhile.
    fn mark_available(&self, above: u64) -> bool {
        let mut pending = self.pending.lock();
        if pending.as_ref().is_some_and(|pending| pending.above <= above) {
            *pending = None;
        }
        pending.is_none()
    }

    /// Records why the lane is still unavailable. Returns true if the reason changed.
    fn still_pending(&self, why: String) -> bool {
        let mut pending = self.pending.lock();
        pending.as_mut().is_some_and(|pending| std::mem::replace(&mut pending.why, why) != pending.why)
    }
}

impl Engine {
    /// Recovers the state of all shards. Offline lanes are retried in the background.
    pub async fn recover_lanes(self: &Arc<Self>) -> Result<()> {
        let lanes: BTreeMap<LaneId, Arc<Lane>> =
            self.directory.all().iter().map(|shard| (shard.lane.id, shard.lane.clone())).collect();
        let met = lanes.into_values().map(|lane| async move {
            let outcome = self.recover(&lane).await;
            (lane, outcome)
        });
        for (lane, outcome) in futures::future::join_all(met).await {
            match outcome {
                Ok(()) => {}
                Err(StoreError::Unreachable(why)) => {
                    tracing::warn!(
                        stream = lane.stream,
                        why,
                        "the NATS servers of this stream are unreachable: its shards cannot be used until they are back"
                    );
                    *lane.pending.lock() = Some(PendingLane { above: 0, why });
                    background::spawn(wait_for(Arc::downgrade(self), lane, self.end.clone()));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    async fn recover(&self, lane: &Lane) -> Result<()> {
        lane.catch_up().await?;
        let silent = |shard: &Arc<Shard>| {
            shard.lane.id == lane.id && shard.known().is_ok_and(|known| !known.is_initialised())
        };
        let silent: Vec<Arc<Shard>> = self.directory.all().into_iter().filter(silent).collect();
        let recovered = futures::stream::iter(silent).map(|shard| async move {
            match self.hear(&shard).await {
                // Deleted meanwhile.
                Ok(()) | Err(StoreError::ShardNotFound(_)) => Ok(()),
                Err(error) => Err(error),
            }
        });
        recovered.buffer_unordered(MAX_CONCURRENT_REQUESTS).try_collect().await
    }

    /// Recovers a lane that was offline, and performs its deferred sequence repair.
    async fn resume_lane(&self, lane: &Lane) -> Result<()> {
        self.recover(lane).await?;
        loop {
            let Some(above) = lane.pending.lock().as_ref().map(|pending| pending.above) else {
                return Ok(());
            };
            self.repair_lane(lane, above).await?;
            if lane.mark_available(above) {
                return Ok(());
            }
        }
    }
}

async fn wait_for(engine: Weak<Engine>, lane: Arc<Lane>, end: CancellationToken) {
    let mut delay = POLL_INTERVAL;
    loop {
        tokio::select! {
            () = end.cancelled() => return,
            () = tokio::time::sleep(delay) => {}
        }
        let Some(engine) = engine.upgrade() else { return };
        let welcomed = tokio::select! {
            () = end.cancelled() => return,
            welcomed = engine.resume_lane(&lane) => welcomed,
        };
        match welcomed {
            Ok(()) => {
                tracing::info!(stream = lane.stream, "the NATS servers of this stream are back");
                return;
            }
            Err(StoreError::Unreachable(why)) => {
                delay = POLL_INTERVAL;
                lane.still_pending(why);
            }
            Err(error) => {
                delay = RETRY_DELAY;
                if lane.still_pending(error.to_string()) {
                    tracing::error!(stream = lane.stream, %error, "the stream is reachable again, but its recovery failed");
                }
            }
        }
    }
}
