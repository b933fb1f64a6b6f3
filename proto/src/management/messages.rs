//! The generated messages of the package `hstream.management`.
#![allow(missing_docs, clippy::all, rust_2018_idioms)]

include!("../generated/hstream.management.rs");

/// The stored delivery limit of a subscription that has a dead-letter stream and no limit. Nodes before 0.7 need a
/// limit with such a stream, and report this one.
pub const NO_DELIVERY_LIMIT: u32 = u32::MAX;

/// Converts a stored delivery limit to `max_deliveries`, which is 0 without a limit.
pub fn max_deliveries_of(limit: u32) -> u32 {
    if limit == NO_DELIVERY_LIMIT { 0 } else { limit }
}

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
