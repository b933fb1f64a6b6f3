//! Errors of store operations.

use crate::shard::ShardId;

/// An error from a store operation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The shard does not exist or was deleted.
    #[error("shard {0} does not exist")]
    ShardNotFound(ShardId),
    /// The shard exists already.
    #[error("shard {0} exists already")]
    ShardExists(ShardId),
    /// The producer's stamp was rejected. This call stored nothing.
    #[error(transparent)]
    Stamp(#[from] StampError),
    /// The disk is full, apart from the reserve for trims and checkpoints. Nothing was stored.
    #[error("the disk is full: {0}")]
    DiskFull(String),
    /// A write or sync failed, and the store rejects writes until it is reopened.
    ///
    /// The state on disk is unknown, so this call's data may or may not have been stored.
    #[error("the store stopped taking writes: {0}")]
    Poisoned(String),
    /// Stored data does not match its checksum.
    #[error("stored data is corrupt: {0}")]
    Corrupt(String),
    /// A compare-and-set found another version.
    #[error("{key:?} was changed by another node")]
    Conflict {
        /// The key.
        key: String,
    },
    /// The store did not respond. The operation may have been applied, or may still be applied later.
    #[error("the store cannot be reached: {0}")]
    Unreachable(String),
    /// The store is closing.
    #[error("the store is closed")]
    Closed,
    /// An operation of the operating system failed.
    #[error("{0}")]
    Io(String),
}

/// The reason a producer's stamp was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum StampError {
    /// Batches before this one have not arrived.
    #[error("sequence {got} arrived, {expected} is the next one")]
    Gap {
        /// The expected sequence number.
        expected: u64,
        /// The received sequence number.
        got: u64,
    },
    /// A producer with a higher epoch has written.
    #[error("epoch {got} is fenced by epoch {current}")]
    Fenced {
        /// Highest epoch seen.
        current: u32,
        /// The received epoch.
        got: u32,
    },
    /// The batch is a duplicate, but too old for its record ids to be known.
    #[error("sequence {got} was stored long ago; the oldest one still known is {oldest}")]
    TooOld {
        /// Oldest sequence whose ids are known.
        oldest: u64,
        /// The received sequence number.
        got: u64,
    },
    /// The producer is unknown and this is not its first batch.
    #[error("this producer is unknown: it has expired, or the store was restored or replaced since it began")]
    Expired,
    /// The shard's producer table is full.
    #[error("the table of producers is full")]
    TableFull,
}

/// Result of a store operation.
pub type Result<T, E = StoreError> = std::result::Result<T, E>;
