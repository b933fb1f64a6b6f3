//! Shard identifiers, log sequence numbers and shard settings.

/// The smallest log sequence number a shard hands out is `FIRST_LSN`; `FIRST_LSN - 1` is the tail of an empty
/// shard. 10^18 keeps every id 19 digits long and below 2^63, because some clients compare ids as text and
/// some parse them as signed.
pub const FIRST_LSN: u64 = 1_000_000_000_000_000_001;

/// Shard identity. Unique for ever, never reused, non-zero, below 2^63.
pub type ShardId = u64;

/// Log sequence number of a batch inside its shard. Grows strictly; gaps are normal.
pub type Lsn = u64;

/// What a shard needs to exist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShardSpec {
    /// Identity of the shard.
    pub shard: ShardId,
    /// Records older than this many seconds may be removed; 0 keeps them for ever.
    pub retention_secs: u32,
    /// Copies on different machines, at least 1. An engine that keeps one copy ignores it; one that cannot keep so many
    /// keeps as many as it can and says so once.
    pub replicas: u32,
}

impl ShardSpec {
    /// As many copies as the metadata have.
    pub const AS_METADATA: u32 = u32::MAX;
}
