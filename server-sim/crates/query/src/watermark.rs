//! The append-time watermark of a query. It follows the slowest shard, so records of a busy shard are never late.

use hstream_store::{LogStore, Lsn, ShardId, now_ms};
use std::collections::BTreeMap;

/// How far an idle shard's watermark trails this node's clock, in milliseconds. This allows for clock skew between
/// nodes and for the delay between timestamping a batch and storing it.
pub(crate) const IDLE_LAG_MS: u64 = if cfg!(test) { 50 } else { 10_000 };

/// Tracks the watermark across all source shards.
#[derive(Debug, Default)]
pub(crate) struct Watermark {
    time_ms: u64,
    /// Append time of the last batch read from each shard.
    shards: BTreeMap<ShardId, u64>,
}

impl Watermark {
    /// Resumes from the watermark of an earlier run.
    pub fn from(time_ms: u64) -> Watermark {
        Watermark { time_ms, shards: BTreeMap::new() }
    }

    /// Records the append time of a batch that was read.
    pub fn note(&mut self, shard: ShardId, time_ms: u64) {
        let last = self.shards.entry(shard).or_default();
        *last = time_ms.max(*last);
    }

    /// Returns the watermark for the given read positions. It never decreases.
    pub fn read(&mut self, log: &dyn LogStore, positions: impl Iterator<Item = (ShardId, Lsn)>) -> u64 {
        let idle = now_ms().saturating_sub(IDLE_LAG_MS);
        let times = positions.map(|(shard, next)| {
            let last = self.shards.get(&shard).copied().unwrap_or(0);
            let has_more = log.tail(shard).is_ok_and(|tail| tail >= next);
            if has_more { last } else { last.max(idle) }
        });
        self.time_ms = times.min().unwrap_or(idle).max(self.time_ms);
        self.time_ms
    }
}
