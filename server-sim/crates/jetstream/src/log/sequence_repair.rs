//! Going on after the servers have lost the end of what they had acknowledged: all of them lost power between two syncs, or an older
//! copy of their data was put back.
//!
//! LSNs are sequences of the lane, which go back with it. Where subscriptions, readers or what is written down of producers are
//! further than that, the lane is moved up behind them before anything is appended.

use super::engine::Engine;
use super::lane::{Lane, LaneId};
use super::lsn;
use super::responses::unreachable;
use super::shard::Shard;
use crate::backoff::{REQUEST_BACKOFF, back_off};
use futures::{StreamExt as _, TryStreamExt as _};
use hstream_store::{Lsn, Result, ShardId, StoreError};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::time::Instant;

/// Messages that are stored between two looks how far the lane is.
const FILL_BATCH_SIZE: u64 = 4096;
/// Most messages that are stored for nothing: a few minutes.
const MAX_FILL_MESSAGES: u64 = 1 << 25;
/// Marks that are on their way at the same time.
const MAX_CONCURRENT_MARKS: usize = 64;

impl Engine {
    /// Makes sure that LSNs from now on are above these.
    pub async fn outgrow(&self, given_out: &[(ShardId, Lsn)]) -> Result<()> {
        let mut lanes: BTreeMap<LaneId, (Arc<Lane>, u64)> = BTreeMap::new();
        for (id, lsn) in given_out {
            if let Some(shard) = self.directory.find(*id) {
                let (_, highest) = lanes.entry(shard.lane.id).or_insert_with(|| (shard.lane.clone(), 0));
                *highest = lsn::seq(*lsn).max(*highest);
            }
        }
        for (lane, highest) in lanes.into_values() {
            if !lane.defer_sequence_repair(highest) {
                self.repair_lane(&lane, highest).await?;
            }
        }
        Ok(())
    }

    /// The same in a lane.
    pub async fn repair_lane(&self, lane: &Lane, highest: u64) -> Result<()> {
        let is_reached = || *lane.position.borrow() >= highest;
        if is_reached() {
            return Ok(());
        }
        // Others may have stored more since this node looked.
        lane.catch_up().await?;
        if is_reached() { Ok(()) } else { self.move_up(lane, highest).await }
    }

    /// Lets a lane go on behind a sequence that it had reached before.
    async fn move_up(&self, lane: &Lane, highest: u64) -> Result<()> {
        let missing = highest.saturating_sub(*lane.position.borrow());
        tracing::error!(
            stream = lane.stream,
            missing,
            "the NATS servers have lost messages that they had acknowledged: subscriptions, readers or producers are further \
             than the log, which goes on behind them"
        );
        let shards: Vec<Arc<Shard>> =
            self.directory.all().into_iter().filter(|shard| shard.lane.id == lane.id).collect();
        let is_empty =
            |shard: &Arc<Shard>| shard.known().is_ok_and(|known| known.marked && known.trim_seq == 0);
        if shards.iter().all(is_empty) {
            // Whoever does the same at the same time moves it to the same place: nothing that is appended then is below.
            self.jetstream.purge_all(&lane.stream, highest + 1).await?;
            let marked =
                futures::stream::iter(shards).map(|shard| async move { self.mark(&shard, None, 0).await });
            return marked.buffer_unordered(MAX_CONCURRENT_MARKS).try_for_each(|_| async { Ok(()) }).await;
        }
        if missing > MAX_FILL_MESSAGES {
            return Err(StoreError::Corrupt(format!(
                "the stream {} ends {missing} messages before what subscriptions have read; put back data and metadata \
                 of the same time",
                lane.stream
            )));
        }
        let (mut deadline, mut backoff) = (Instant::now() + self.settings.timeout, REQUEST_BACKOFF);
        let mut last = highest - missing;
        while last < highest {
            match lane.pass_over((highest - last).min(FILL_BATCH_SIZE)).await {
                Ok(seq) => {
                    last = seq;
                    (deadline, backoff) = (Instant::now() + self.settings.timeout, REQUEST_BACKOFF);
                }
                Err(error) => back_off(&mut backoff, deadline)
                    .await
                    .map_err(|()| unreachable("moving the log up", &format!("{error:?}")))?,
            }
        }
        lane.catch_up().await
    }
}
