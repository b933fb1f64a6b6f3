//! Lanes whose servers are away when a node starts.
//!
//! A lane is where its copies are. What has one may be away for long, with its server, and must not keep a node from serving
//! everything else.

use super::answers::unreachable;
use super::engine::{AT_A_TIME, Engine};
use super::lane::{Lane, LaneId, Unmet};
use super::shard::Shard;
use futures::{StreamExt as _, TryStreamExt as _};
use hstream_store::{Result, StoreError, background};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Pause between two looks whether a lane is back, and after it was found to be of no use.
const LOOK: Duration = Duration::from_secs(1);
const LOOK_AGAIN: Duration = Duration::from_secs(30);

impl Lane {
    /// Whether it is known what is in its shards.
    ///
    /// # Errors
    /// [`StoreError::Unreachable`] otherwise.
    pub fn check_met(&self) -> Result<()> {
        match &*self.unmet.lock() {
            None => Ok(()),
            Some(unmet) => Err(unreachable(
                "the NATS servers that have this shard have been away since this node started",
                &unmet.why,
            )),
        }
    }

    /// Remembers what its LSNs have to be above if it is away; false if it is not.
    pub fn will_outgrow(&self, highest: u64) -> bool {
        let mut unmet = self.unmet.lock();
        unmet.as_mut().map(|unmet| unmet.above = unmet.above.max(highest)).is_some()
    }

    /// It is above this sequence and can be used from now on, unless more was asked of it meanwhile.
    fn met(&self, above: u64) -> bool {
        let mut unmet = self.unmet.lock();
        if unmet.as_ref().is_some_and(|unmet| unmet.above <= above) {
            *unmet = None;
        }
        unmet.is_none()
    }

    /// Notes why it still cannot be used; true if that is news.
    fn still_unmet(&self, why: String) -> bool {
        let mut unmet = self.unmet.lock();
        unmet.as_mut().is_some_and(|unmet| std::mem::replace(&mut unmet.why, why) != unmet.why)
    }
}

impl Engine {
    /// Makes sure that it is known what is in all shards, or will be.
    pub async fn meet_all(self: &Arc<Self>) -> Result<()> {
        let lanes: BTreeMap<LaneId, Arc<Lane>> =
            self.directory.all().iter().map(|shard| (shard.lane.id, shard.lane.clone())).collect();
        let met = lanes.into_values().map(|lane| async move {
            let outcome = self.meet(&lane).await;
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
                    *lane.unmet.lock() = Some(Unmet { above: 0, why });
                    background::spawn(wait_for(Arc::downgrade(self), lane, self.end.clone()));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    async fn meet(&self, lane: &Lane) -> Result<()> {
        lane.catch_up().await?;
        let silent = |shard: &Arc<Shard>| {
            shard.lane.id == lane.id && shard.known().is_ok_and(|known| !known.is_heard())
        };
        let silent: Vec<Arc<Shard>> = self.directory.all().into_iter().filter(silent).collect();
        let heard = futures::stream::iter(silent).map(|shard| async move {
            match self.hear(&shard).await {
                // Deleted meanwhile.
                Ok(()) | Err(StoreError::ShardNotFound(_)) => Ok(()),
                Err(error) => Err(error),
            }
        });
        heard.buffer_unordered(AT_A_TIME).try_collect().await
    }

    /// The same for one that was away, with what was asked of it since.
    async fn welcome(&self, lane: &Lane) -> Result<()> {
        self.meet(lane).await?;
        loop {
            let Some(above) = lane.unmet.lock().as_ref().map(|unmet| unmet.above) else { return Ok(()) };
            self.outgrow_in(lane, above).await?;
            if lane.met(above) {
                return Ok(());
            }
        }
    }
}

async fn wait_for(engine: Weak<Engine>, lane: Arc<Lane>, end: CancellationToken) {
    let mut pause = LOOK;
    loop {
        tokio::select! {
            () = end.cancelled() => return,
            () = tokio::time::sleep(pause) => {}
        }
        let Some(engine) = engine.upgrade() else { return };
        let welcomed = tokio::select! {
            () = end.cancelled() => return,
            welcomed = engine.welcome(&lane) => welcomed,
        };
        match welcomed {
            Ok(()) => {
                tracing::info!(stream = lane.stream, "its NATS servers are back");
                return;
            }
            Err(StoreError::Unreachable(why)) => {
                pause = LOOK;
                lane.still_unmet(why);
            }
            Err(error) => {
                pause = LOOK_AGAIN;
                if lane.still_unmet(error.to_string()) {
                    tracing::error!(stream = lane.stream, %error, "it is back and cannot be used");
                }
            }
        }
    }
}
