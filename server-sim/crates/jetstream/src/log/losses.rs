//! Detects shards whose messages were all lost, such as those of a lane whose only server was replaced.
//!
//! A shard without any message has either expired while no node was running, or is lost. To tell these apart, a lane
//! with one replica holds an origin message that never expires. The metadata records each loss, so that every node
//! reports it to readers. A shard that has lost only its last messages gets a frame that stands for them.

use super::api::PublishError;
use super::engine::Engine;
use super::frame_header::{Batch, FrameHeader};
use super::lane::Lane;
use super::lsn;
use super::precondition::Precondition;
use super::reader::Found;
use super::responses::unreachable;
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

    /// Handles a shard whose last message the leader cannot find, after a majority has confirmed that. If the leader
    /// can still read earlier frames, records the lost end and returns true. A mark would remove those frames.
    pub async fn keep_surviving_frames(&self, shard: &Shard) -> Result<bool> {
        let last = shard.known()?.last;
        if !matches!(self.next_at_leader(shard, 1).await?, Some(Found::Part(_))) {
            return Ok(false);
        }
        self.record_lost_end(shard, last).await.map(|()| true)
    }

    /// Stores a frame after the lost message `last`, unless the shard has moved on. 0 means that its sequence is
    /// unknown.
    ///
    /// The frame names the lost batch as its predecessor, and its own batch fails its checksum. Readers, backups and
    /// the scrub then find the loss, also on nodes that have never seen that message, and appends continue.
    pub async fn record_lost_end(&self, shard: &Shard, last: u64) -> Result<()> {
        let id = shard.spec.shard;
        let now_ms = (self.settings.clock)();
        let mut frame = {
            let state = shard.live()?;
            if state.known.last != last {
                return Ok(());
            }
            state.frame(rand::random(), shard.time_behind(&state.known, now_ms))
        };
        if last == 0 {
            frame.stamped = *shard.lane.position.borrow();
            frame.prev = lsn::lsn(frame.stamped, 0);
            frame.prev_ms = frame.time_ms;
        }
        frame.first = false;
        frame.batches = vec![Batch { len: 0, crc: 1, records: 1, stamp: None }];
        let frame_header = FrameHeader::Frame(frame);
        let mut after = last;
        loop {
            let mut headers = Lane::headers(&frame_header, id, after);
            if let Some(secs) = self.lifetime_secs(shard) {
                headers.insert("Nats-TTL", format!("{secs}s"));
            }
            match shard.lane.jetstream.publish(&shard.subject(), headers, Bytes::new()).await {
                Ok(seq) => {
                    let stream = &shard.lane.stream;
                    tracing::error!(
                        shard = id,
                        stream,
                        "the NATS servers have lost the last records of a shard"
                    );
                    shard.apply(seq, Some(&frame_header));
                    return Ok(());
                }
                Err(PublishError::Wrong(stored)) if stored < after => after = stored,
                // Another node was faster.
                Err(PublishError::Wrong(_)) => return shard.lane.catch_up().await,
                Err(error) => return Err(unreachable("recording a loss", &error.passing()?)),
            }
        }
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
