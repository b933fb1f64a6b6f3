//! Lanes whose servers are away when a node starts.
//!
//! A lane is where its copies are. What has one may be away for long, with its server, and must not keep a node from serving
//! everything else.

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

/// Pause between two looks whether a lane is back, and after it was found to be of no use.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_secs(30);

impl Lane {
    /// Whether it is known what is in its shards.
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

    /// Remembers what its LSNs have to be above if it is away; false if it is not.
    pub fn defer_sequence_repair(&self, highest: u64) -> bool {
        let mut pending = self.pending.lock();
        pending.as_mut().map(|pending| pending.above = pending.above.max(highest)).is_some()
    }

    /// It is above this sequence and can be used from now on, unless more was asked of it meanwhile.
    fn mark_available(&self, above: u64) -> bool {
        let mut pending = self.pending.lock();
        if pending.as_ref().is_some_and(|pending| pending.above <= above) {
            *pending = None;
        }
        pending.is_none()
    }

    /// Notes why it still cannot be used; true if that is news.
    fn still_pending(&self, why: String) -> bool {
        let mut pending = self.pending.lock();
        pending.as_mut().is_some_and(|pending| std::mem::replace(&mut pending.why, why) != pending.why)
    }
}

impl Engine {
    /// Makes sure that it is known what is in all shards, or will be.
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
                        "the NATS servers that have it are away: its shards cannot be used until they are back"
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
        let heard = futures::stream::iter(silent).map(|shard| async move {
            match self.hear(&shard).await {
                // Deleted meanwhile.
                Ok(()) | Err(StoreError::ShardNotFound(_)) => Ok(()),
                Err(error) => Err(error),
            }
        });
        heard.buffer_unordered(MAX_CONCURRENT_REQUESTS).try_collect().await
    }

    /// The same for one that was away, with what was asked of it since.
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
                tracing::info!(stream = lane.stream, "its NATS servers are back");
                return;
            }
            Err(StoreError::Unreachable(why)) => {
                delay = POLL_INTERVAL;
                lane.still_pending(why);
            }
            Err(error) => {
                delay = RETRY_DELAY;
                if lane.still_pending(error.to_string()) {
                    tracing::error!(stream = lane.stream, %error, "it is back and cannot be used");
                }
            }
        }
    }
}
