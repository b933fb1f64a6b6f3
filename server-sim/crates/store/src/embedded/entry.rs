//! The index entry that locates a durable batch on disk.

use crate::Lsn;

/// One batch of a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Entry {
    pub lsn: Lsn,
    pub time_ms: u64,
    /// Slot of the segment.
    pub segment: u32,
    /// Offset of the frame in the segment.
    pub offset: u32,
    pub body_len: u32,
    pub records: u32,
}
