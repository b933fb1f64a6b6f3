//! Errors of store operations.

use crate::shard::ShardId;

/// What can go wrong in a store.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The shard does not exist (any more).
    #[error("shard {0} does not exist")]
    ShardNotFound(ShardId),
    /// The shard exists already.
    #[error("shard {0} exists already")]
    ShardExists(ShardId),
    /// A producer's stamp was refused; nothing was stored by this call.
    #[error(transparent)]
    Stamp(#[from] StampError),
    /// The disk is full (its reserve for trims and checkpoints aside); nothing was stored.
    #[error("the disk is full: {0}")]
    DiskFull(String),
    /// An earlier write or sync failed; the store takes no writes until it is opened again, because what
    /// reached the disk is unknown. Whether this call's data was stored is unknown, too.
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
    /// The store did not answer. What was asked of it may have been done all the same, or may yet be.
    #[error("the store cannot be reached: {0}")]
    Unreachable(String),
    /// The store is closing.
    #[error("the store is closed")]
    Closed,
    /// An operation of the operating system failed.
    #[error("{0}")]
    Io(String),
}

/// Why a producer's stamp was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum StampError {
    /// Batches before this one have not arrived.
    #[error("sequence {got} arrived, {expected} is the next one")]
    Gap {
        /// The sequence the shard waits for.
        expected: u64,
        /// The sequence that came.
        got: u64,
    },
    /// A producer with a higher epoch has written.
    #[error("epoch {got} is fenced by epoch {current}")]
    Fenced {
        /// Highest epoch seen.
        current: u32,
        /// The epoch that came.
        got: u32,
    },
    /// Stored, but too long ago to know its ids.
    #[error("sequence {got} was stored long ago; the oldest one still known is {oldest}")]
    TooOld {
        /// Oldest sequence whose ids are known.
        oldest: u64,
        /// The sequence that came.
        got: u64,
    },
    /// The producer is unknown and this is not its first batch.
    #[error("this producer is not known (any more)")]
    Expired,
    /// No room for another producer.
    #[error("the table of producers is full")]
    TableFull,
}

/// Result of a store operation.
pub type Result<T, E = StoreError> = std::result::Result<T, E>;
