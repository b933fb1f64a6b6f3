//! The time of a query: how far all its shards were read, so that no record of a busy shard is late.

use hstream_store::{LogStore, Lsn, ShardId, now_ms};
use std::collections::BTreeMap;

/// Nodes have clocks of their own, and a batch gets its time before it is stored: so far behind the clock of this node is a shard without
/// news, in milliseconds.
pub(crate) const IDLE_LAG_MS: u64 = if cfg!(test) { 50 } else { 10_000 };

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Watermark {
    time_ms: u64,
    /// When the last batch that was read of each shard was appended.
    shards: BTreeMap<ShardId, u64>,
}

impl Watermark {
    /// Goes on from a time that an earlier run has seen.
    pub fn from(time_ms: u64) -> Watermark {
        Watermark { time_ms, shards: BTreeMap::new() }
    }

    /// A batch was read.
    pub fn note(&mut self, shard: ShardId, time_ms: u64) {
        let last = self.shards.entry(shard).or_default();
        *last = time_ms.max(*last);
    }

    /// The time when these shards were read up to the batches that are named with them. It never goes back.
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
