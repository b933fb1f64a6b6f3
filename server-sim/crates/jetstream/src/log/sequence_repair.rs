//! Prevents the reuse of LSNs after the servers have lost acknowledged messages.
//!
//! That happens when all servers lose power between two syncs, or when older data is restored. LSNs derive from the
//! lane's sequences and roll back with them. If subscriptions, readers or producer snapshots refer to later LSNs, the
//! lane is advanced past them before any append.

use super::engine::Engine;
use super::lane::{Lane, LaneId};
use super::lsn;
use super::responses::unreachable;
use super::shard::Shard;
use crate::backoff::{REQUEST_BACKOFF, back_off};
use futures::{StreamExt as _, TryStreamExt as _};
use hstream_store::{Lsn, Result, ShardId, StoreError, concurrently};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::time::Instant;

/// Number of filler messages between two checks of the lane's sequence.
const FILL_BATCH_SIZE: u64 = 4096;
/// Maximum number of filler messages, which take a few minutes to store.
const MAX_FILL_MESSAGES: u64 = 1 << 25;
/// Maximum number of marks written concurrently.
const MAX_CONCURRENT_MARKS: usize = 64;

impl Engine {
    /// Ensures that all future LSNs are above `given_out`.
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
        let mut lost: BTreeMap<ShardId, (Arc<Shard>, u64)> = BTreeMap::new();
        for (id, lsn) in given_out {
            // A reader meets the loss of a whole shard only if the tail is beyond the reader's position.
            if let Some(shard) = self.directory.find(*id)
                && shard.lane.check_available().is_ok()
                && let Ok(known) = shard.known()
                && known.marked
                && known.tail < *lsn
                && self.has_loss(&shard)
            {
                lost.insert(*id, (shard, known.last));
            }
        }
        concurrently::try_all(lost.values().map(|(shard, last)| self.mark(shard, None, *last)))
            .await
            .map(drop)
    }

    /// Ensures that the lane's sequence has reached `highest`.
    pub async fn repair_lane(&self, lane: &Lane, highest: u64) -> Result<()> {
        let is_reached = || *lane.position.borrow() >= highest;
        if is_reached() {
            return Ok(());
        }
        // Other nodes may have appended since the last observation.
        lane.catch_up().await?;
        if is_reached() { Ok(()) } else { self.move_up(lane, highest).await }
    }

    /// Advances a lane past a sequence that it had reached before the loss.
    async fn move_up(&self, lane: &Lane, highest: u64) -> Result<()> {
        let missing = highest.saturating_sub(*lane.position.borrow());
        tracing::error!(
            stream = lane.stream,
            missing,
            "the NATS servers have lost messages that they had acknowledged: subscriptions, readers or producers are ahead \
             of the log, which now skips past their positions"
        );
        let shards: Vec<Arc<Shard>> =
            self.directory.all().into_iter().filter(|shard| shard.lane.id == lane.id).collect();
        let is_empty =
            |shard: &Arc<Shard>| shard.known().is_ok_and(|known| known.marked && known.trim_seq == 0);
        if shards.iter().all(is_empty) {
            // Concurrent repairs purge to the same sequence, so they cannot remove new appends.
            self.jetstream.purge_all(&lane.stream, highest + 1).await?;
            lane.has_origin.store(false, Ordering::Relaxed);
            let marked =
                futures::stream::iter(shards).map(|shard| async move { self.mark(&shard, None, 0).await });
            return marked.buffer_unordered(MAX_CONCURRENT_MARKS).try_for_each(|_| async { Ok(()) }).await;
        }
        if missing > MAX_FILL_MESSAGES {
            return Err(StoreError::Corrupt(format!(
                "the stream {} ends {missing} messages before the positions of subscriptions; restore data and metadata \
                 from the same point in time",
                lane.stream
            )));
        }
        let mut deadline = Instant::now() + self.settings.timeout;
        let mut backoff = REQUEST_BACKOFF;
        let mut last = highest - missing;
        while last < highest {
            match lane.pass_over((highest - last).min(FILL_BATCH_SIZE)).await {
                Ok(seq) => {
                    last = seq;
                    (deadline, backoff) = (Instant::now() + self.settings.timeout, REQUEST_BACKOFF);
                }
                Err(error) => back_off(&mut backoff, deadline)
                    .await
                    .map_err(|()| unreachable("advancing the sequence of the log", &format!("{error:?}")))?,
            }
        }
        lane.catch_up().await
    }
}
