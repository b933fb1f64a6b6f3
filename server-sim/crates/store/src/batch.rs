//! Arguments and results of appends and reads.

use crate::shard::Lsn;
use bytes::Bytes;

/// A batch on its way into a shard: the `BatchedRecord` message exactly as received.
#[derive(Debug, Clone)]
pub struct NewBatch {
    /// Encoded `BatchedRecord`. Never decoded on this path.
    pub bytes: Bytes,
    /// How many records the batch says it holds, at least 1.
    pub records: u32,
    /// Present when the client asked for exactly-once; see [`ProducerStamp`].
    pub producer: Option<ProducerStamp>,
}

/// Identity and place of a batch among all batches of its producer on one shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerStamp {
    /// Random identity of the producer, never 0.
    pub id: u128,
    /// A higher epoch fences all lower ones.
    pub epoch: u32,
    /// Starts at 0 in every epoch and grows by one.
    pub sequence: u64,
}

/// Where an append ended up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    /// LSN of the batch.
    pub lsn: Lsn,
    /// Records of the stored batch (of the first one, for a repeat).
    pub records: u32,
    /// Append time in milliseconds since 1970; max(previous of the shard, clock), unless the previous one is ahead of the clock.
    pub time_ms: u64,
    /// True when an earlier call had stored this stamp and nothing was written now.
    pub repeat: bool,
}

/// A batch as stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredBatch {
    /// LSN of the batch.
    pub lsn: Lsn,
    /// Append time in milliseconds since 1970.
    pub time_ms: u64,
    /// Records in the batch.
    pub records: u32,
    /// Encoded `BatchedRecord` as received.
    pub bytes: Bytes,
}

/// How much one read may return.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadLimits {
    /// At most this many batches.
    pub max_batches: usize,
    /// Stop before the batch that would exceed this many bytes; the first batch is returned whatever its size.
    pub max_bytes: usize,
}

/// Why a range of LSNs has no data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GapKind {
    /// Removed by a trim or by retention; readers skip it silently.
    Trimmed,
    /// Acknowledged data that can no longer be read: reported, never served.
    DataLoss,
}

/// A range of LSNs without data, both ends inclusive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Gap {
    /// Why.
    pub kind: GapKind,
    /// First missing LSN.
    pub from: Lsn,
    /// Last missing LSN.
    pub to: Lsn,
}

/// Result of one read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReadChunk {
    /// A gap that lies before the first returned batch. A read ends at a gap that follows data, so that the
    /// next read reports it.
    pub gap: Option<Gap>,
    /// Batches in LSN order.
    pub batches: Vec<StoredBatch>,
    /// Where the next read continues; equals `from` when nothing was there.
    pub next: Lsn,
}
