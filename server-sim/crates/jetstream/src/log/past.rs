//! How much there is behind places that were passed before this node began to follow their shard.

use super::engine::Engine;
use super::front::Front;
use super::place;
use super::reads::Wanted;
use super::shard::Shard;
use super::trail::Past;
use hstream_store::{Lag, Lsn, Result, background};
use std::sync::Arc;

/// Shards whose past is asked for at a time.
pub const AT_A_TIME: usize = 8;

impl Engine {
    /// What is behind `after`. If it is not known yet what was there before this node came, that is found out for the next call.
    pub fn lag(self: &Arc<Self>, shard: &Arc<Shard>, after: Lsn) -> Lag {
        let mut state = shard.state();
        if after >= state.known.tail {
            return Lag::default();
        }
        let (lag, is_whole) = state.trail.behind(after);
        if !is_whole && !std::mem::replace(&mut state.trail.looks_back, true) {
            drop(state);
            let (engine, shard) = (Arc::clone(self), Arc::clone(shard));
            background::spawn(async move {
                let end = engine.end.clone();
                tokio::select! {
                    () = end.cancelled() => {}
                    () = engine.look_back(&shard, after) => {}
                }
            });
        }
        lag
    }

    async fn look_back(&self, shard: &Shard, after: Lsn) {
        // It is never closed.
        let _place = self.looks_back.acquire().await;
        let past = self.past(shard, after).await;
        let mut state = shard.state();
        state.trail.looks_back = false;
        match past {
            Ok(past) => past.into_iter().for_each(|past| state.trail.reach_back(past)),
            Err(error) => {
                tracing::debug!(shard = shard.spec.shard, %error, "it is not known how much there was before");
            }
        }
    }

    /// The first frame behind a place, and how many there are from there on.
    async fn past(&self, shard: &Shard, after: Lsn) -> Result<Option<Past>> {
        let wanted = Wanted { from: place::seq(after) + 1, most: 1, bytes: 1, known: None };
        let reads = &shard.lane.wire.reads;
        let found = reads.batch(&shard.lane.stream, &shard.subject(), wanted).await?;
        let past = found.first().and_then(|stored| {
            let Front::Frame(frame) = stored.front(shard.spec.shard)? else { return None };
            Some(Past {
                after,
                first: place::lsn(stored.seq, 0),
                records: frame.batches.iter().map(|batch| u64::from(batch.records)).sum(),
                time_ms: frame.time_ms,
                frames: stored.behind + 1,
            })
        });
        Ok(past)
    }
}
