//! Writes producer fences, and reads what the fenced producers have stored.

use super::api::PublishError;
use super::engine::Engine;
use super::fences::Fence;
use super::frame_header::FrameHeader;
use super::lane::Lane;
use super::responses::unreachable;
use super::shard::Shard;
use crate::backoff::{REQUEST_BACKOFF, back_off};
use bytes::Bytes;
use hstream_store::named_producer::NamedPosition;
use hstream_store::{Result, StampError};
use std::sync::Arc;
use tokio::time::{Instant, timeout};

impl Engine {
    /// Returns the last batch of each named producer in a shard, including those that other nodes have appended.
    pub async fn named_positions(self: &Arc<Self>, shard: &Arc<Shard>) -> Result<Vec<NamedPosition>> {
        let load = async {
            shard.lane.catch_up().await?;
            loop {
                self.load_stamps(shard).await?;
                // The table is dropped if the node misses a message.
                let table = shard.live()?.writer().table();
                if let Some(table) = table {
                    // Another node may have recorded a loss of stamps.
                    self.directory.fresh().await?;
                    return Ok(table.named_positions());
                }
            }
        };
        let late = |_| unreachable("reading the named producers", "no answer in time");
        timeout(self.settings.timeout, load).await.map_err(late)?
    }

    /// Claims an epoch for a producer in a shard, which fences its lower epochs.
    pub async fn fence(&self, shard: &Shard, producer: u128, epoch: u32) -> Result<()> {
        let lane = &shard.lane;
        let id = shard.spec.shard;
        let subject = lane.fence_subject(id, producer);
        let frame_header = FrameHeader::Fence { producer, epoch };
        let deadline = Instant::now() + self.settings.timeout;
        let mut backoff = REQUEST_BACKOFF;
        let mut unreadable = None;
        loop {
            shard.known()?;
            let known = lane.fences.find(id, producer);
            match known {
                Some(fence) if fence.epoch > epoch => {
                    return Err(StampError::Fenced { current: fence.epoch, got: epoch }.into());
                }
                Some(fence) if fence.epoch == epoch => return Ok(()),
                _ => {}
            }
            let after = unreadable.take().unwrap_or(known.map_or(0, |fence| fence.seq));
            let mut headers = Lane::headers(&frame_header, id, after);
            headers.insert("Nats-Rollup", "sub");
            let reason = match lane.jetstream.publish_until(&subject, headers, Bytes::new(), deadline).await {
                Ok(seq) => {
                    lane.fences.observe(id, Fence { producer, epoch, seq });
                    return Ok(());
                }
                Err(PublishError::Wrong(last)) => {
                    lane.catch_up().await?;
                    // If nothing changed, the last fence is unreadable or the servers lost the known one.
                    unreadable = (lane.fences.find(id, producer) == known).then_some(last);
                    "another node is claiming an epoch at the same time".to_owned()
                }
                Err(error) => error.passing()?,
            };
            let late = || unreachable("claiming an epoch for a producer", &reason);
            back_off(&mut backoff, deadline).await.map_err(|()| late())?;
        }
    }
}
