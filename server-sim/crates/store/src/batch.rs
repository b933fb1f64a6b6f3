//! Arguments and results of appends and reads.

use crate::shard::Lsn;
use bytes::Bytes;

/// The bytes by which a batch with one captured row may exceed the maximum size, for the attributes that the server
/// adds.
pub const MAX_BATCH_EXCESS: usize = 512;

/// A batch to append: the `BatchedRecord` message exactly as received.
#[derive(Debug, Clone)]
pub struct NewBatch {
    /// Encoded `BatchedRecord`. Never decoded on this path.
    pub bytes: Bytes,
    /// The record count that the batch declares, at least 1.
    pub records: u32,
    /// Present when the client asked for exactly-once; see [`ProducerStamp`].
    pub producer: Option<ProducerStamp>,
}

/// Identifies a batch by its producer and its position in that producer's sequence on one shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerStamp {
    /// Random producer id, never 0.
    pub id: u128,
    /// A higher epoch fences all lower ones.
    pub epoch: u32,
    /// Starts at 0 in every epoch and increases by one per batch.
    pub sequence: u64,
}

/// The result of an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    /// LSN of the batch.
    pub lsn: Lsn,
    /// Number of records in the stored batch. For a duplicate, this is the count of the original.
    pub records: u32,
    /// Append time in milliseconds since the Unix epoch. See [`mod@crate::append_time`].
    pub time_ms: u64,
    /// True if the batch was a duplicate: an earlier call stored this stamp, and this call wrote nothing.
    pub repeat: bool,
}

/// A batch as stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredBatch {
    /// LSN of the batch.
    pub lsn: Lsn,
    /// Append time in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// Records in the batch.
    pub records: u32,
    /// Encoded `BatchedRecord` as received.
    pub bytes: Bytes,
}

/// Limits on the result of one read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadLimits {
    /// Maximum number of batches.
    pub max_batches: usize,
    /// Maximum total size in bytes. The first batch is returned even if it is larger.
    pub max_bytes: usize,
}

/// The cause of a [`Gap`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GapKind {
    /// Removed by a trim or by retention; readers skip it silently.
    Trimmed,
    /// Acknowledged data that can no longer be read. Readers are notified.
    DataLoss,
}

/// A range of LSNs without data, both ends inclusive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Gap {
    /// The cause.
    pub kind: GapKind,
    /// First missing LSN.
    pub from: Lsn,
    /// Last missing LSN.
    pub to: Lsn,
}

/// Result of one read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReadChunk {
    /// The gap before the first returned batch. A read stops at any later gap, and the next read reports it.
    pub gap: Option<Gap>,
    /// Batches in LSN order.
    pub batches: Vec<StoredBatch>,
    /// The LSN to read next. Equals `from` if the read found nothing.
    pub next: Lsn,
}
