//! Detects shards whose messages were all lost, such as those of a lane whose only server was replaced.
//!
//! A shard without any message has either expired while no node was running, or is lost. To tell these apart, a lane
//! with one replica holds an origin message that never expires. The metadata records each loss, so that every node
//! reports it to readers.

use super::api::PublishError;
use super::engine::Engine;
use super::lane::Lane;
use super::precondition::Precondition;
use super::shard::Shard;
use async_nats::HeaderMap;
use bytes::Bytes;
use hstream_store::{GapKind, Result};
use std::sync::atomic::Ordering;

impl Engine {
    /// Whether the lane can lose its data while the metadata survives, and has no origin message.
    fn lacks_origin(&self, lane: &Lane) -> bool {
        lane.id.replicas == 1 && self.settings.replicas > 1 && !lane.has_origin.load(Ordering::Relaxed)
    }

    /// Stores a missing origin message, once no shard of the lane needs its absence as evidence of a loss.
    pub async fn store_origin(&self, lane: &Lane) {
        if !self.lacks_origin(lane) || lane.check_available().is_err() {
            return;
        }
        let is_silent = |shard: &Shard| shard.known().is_ok_and(|known| !known.is_initialised());
        if self.directory.all().iter().any(|shard| shard.lane.id == lane.id && is_silent(shard)) {
            return;
        }
        let mut headers = HeaderMap::new();
        Precondition::OfShard(0).write_to(&mut headers);
        match lane.jetstream.publish(&lane.origin_subject(), headers, Bytes::new()).await {
            Ok(_) | Err(PublishError::Wrong(_)) => lane.has_origin.store(true, Ordering::Relaxed),
            Err(error) => {
                tracing::debug!(stream = lane.stream, ?error, "cannot store the origin message yet")
            }
        }
    }

    /// Records the loss of a shard that has no message, unless expiry can explain that.
    pub async fn check_empty_shard(&self, shard: &Shard) -> Result<()> {
        if shard.retention().is_unlimited() || self.lacks_origin(&shard.lane) {
            return self.record_loss(shard).await;
        }
        // The last node may have stopped before it wrote a snapshot.
        self.directory.record_lost_stamps(shard.spec.shard, (self.settings.clock)()).await
    }

    /// Records that all batches of a shard are lost.
    pub async fn record_loss(&self, shard: &Shard) -> Result<()> {
        // A deleted shard has no messages either.
        self.directory.fresh().await?;
        let id = self.directory.find(shard.spec.shard).ok_or_else(|| shard.not_found())?.spec.shard;
        tracing::error!(
            shard = id,
            stream = shard.lane.stream,
            "the NATS servers have lost all records of a shard; readers get a gap, and appends continue"
        );
        let now_ms = (self.settings.clock)();
        self.directory.record_lost_stamps(id, now_ms).await?;
        self.directory.record_loss(id, now_ms).await
    }

    /// Whether readers are told of a loss. That ends with a trim, or when the lost batches would have expired.
    pub fn has_loss(&self, shard: &Shard) -> bool {
        self.directory.lost_ms(shard.spec.shard).is_some_and(|lost_ms| !self.is_expired(shard, lost_ms))
    }

    /// Returns why the batches before the shard's first frame are missing.
    pub fn leading_gap(&self, shard: &Shard) -> GapKind {
        if self.has_loss(shard) { GapKind::DataLoss } else { GapKind::Trimmed }
    }
}
