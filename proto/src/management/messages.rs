//! The generated messages of the package `hstream.management`.
#![allow(missing_docs, clippy::all, rust_2018_idioms)]

include!("../generated/hstream.management.rs");

impl SubscriptionLag {
    /// Sums the lag of a subscription's shards.
    pub fn of(shards: Vec<ShardLag>) -> Self {
        let sum = |of: fn(&ShardLag) -> u64| shards.iter().map(of).fold(0, u64::saturating_add);
        SubscriptionLag {
            records: sum(|shard| shard.records),
            unacked_records: sum(|shard| shard.unacked_records),
            oldest_ms: shards.iter().filter_map(|shard| shard.oldest_ms).min(),
            is_estimate: shards.iter().any(|shard| shard.is_estimate),
            shards,
        }
    }
}
