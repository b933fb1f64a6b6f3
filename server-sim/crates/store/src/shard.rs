//! Shard identifiers, log sequence numbers and shard settings.

/// The smallest log sequence number. `FIRST_LSN - 1` is the tail of an empty shard.
///
/// Starting at 10^18 keeps every id 19 digits long and below 2^63. Some clients compare ids as text, and some
/// parse them as signed integers.
pub const FIRST_LSN: u64 = 1_000_000_000_000_000_001;

/// A shard id. It is non-zero, below 2^63 and never reused.
pub type ShardId = u64;

/// The log sequence number of a batch in its shard. LSNs strictly increase, and gaps are normal.
pub type Lsn = u64;

/// The settings of a shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShardSpec {
    /// The shard id.
    pub shard: ShardId,
    /// Records older than this many seconds may be removed; 0 keeps them for ever.
    pub retention_secs: u32,
    /// Number of replicas on different machines, at least 1.
    ///
    /// An engine without replication ignores it. An engine with too few machines keeps as many replicas as it
    /// can, and logs that once.
    pub replicas: u32,
}

impl ShardSpec {
    /// A value for `replicas` that selects the replication factor of the metadata.
    pub const AS_METADATA: u32 = u32::MAX;
}
