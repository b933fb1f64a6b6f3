//! Estimates the lag of positions from before this node started following the shard.

use super::engine::Engine;
use super::frame_header::FrameHeader;
use super::lag_index::Backfill;
use super::lsn;
use super::reads::ReadRequest;
use super::shard::Shard;
use hstream_store::{Lag, Lsn, Result, background};
use std::sync::Arc;

/// Maximum number of concurrent backfills.
pub const MAX_CONCURRENT_BACKFILLS: usize = 8;

impl Engine {
    /// Returns the lag after `after`. If the index does not reach back that far, starts a backfill for later calls.
    pub fn lag(self: &Arc<Self>, shard: &Arc<Shard>, after: Lsn) -> Lag {
        let mut state = shard.state();
        if after >= state.known.tail {
            return Lag::default();
        }
        let (lag, is_whole) = state.lag_index.behind(after);
        if !is_whole && !std::mem::replace(&mut state.lag_index.is_backfilling, true) {
            drop(state);
            let (engine, shard) = (Arc::clone(self), Arc::clone(shard));
            background::spawn(async move {
                let end = engine.end.clone();
                tokio::select! {
                    () = end.cancelled() => {}
                    () = engine.backfill(&shard, after) => {}
                }
            });
        }
        lag
    }

    async fn backfill(&self, shard: &Shard, after: Lsn) {
        // The semaphore is never closed.
        let _permit = self.backfill_permits.acquire().await;
        let fetch_backfill = self.fetch_backfill(shard, after).await;
        let mut state = shard.state();
        state.lag_index.is_backfilling = false;
        match fetch_backfill {
            Ok(fetch_backfill) => fetch_backfill
                .into_iter()
                .for_each(|fetch_backfill| state.lag_index.reach_back(fetch_backfill)),
            Err(error) => {
                tracing::debug!(shard = shard.spec.shard, %error, "the lag backfill failed");
            }
        }
    }

    /// Fetches the first frame after `after` and the number of frames from there on.
    async fn fetch_backfill(&self, shard: &Shard, after: Lsn) -> Result<Option<Backfill>> {
        let wanted = ReadRequest { from: lsn::seq(after) + 1, max_messages: 1, bytes: 1, known: None };
        let reads = &shard.lane.jetstream.reads;
        let found = reads.batch(&shard.lane.stream, &shard.subject(), wanted).await?;
        let fetch_backfill = found.first().and_then(|stored| {
            let FrameHeader::Frame(frame) = stored.frame_header(shard.spec.shard)? else { return None };
            Some(Backfill {
                after,
                first: lsn::lsn(stored.seq, 0),
                records: frame.batches.iter().map(|batch| u64::from(batch.records)).sum(),
                time_ms: frame.time_ms,
                frames: stored.behind + 1,
            })
        });
        Ok(fetch_backfill)
    }
}
