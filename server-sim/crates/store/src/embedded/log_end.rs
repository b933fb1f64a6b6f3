//! The recorded end of the log, by which recovery notices that the newest data is missing.
//!
//! The log alone cannot show that. The writer therefore records its position in the metadata file: at the start, after
//! it has created a segment, and at an orderly stop. The record is only a lower bound, because appends and earlier
//! releases do not update it.

use super::frame::Kind;
use super::meta::{LogKey, RedbMeta};
use super::snapshot::{ShardSnapshot, decode_snapshot, encode_snapshot};
use crate::Result;

/// A position up to which the log was durable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEnd {
    /// The number of the active segment.
    pub segment: u32,
    /// Its length. This is the end of a frame, or 0.
    pub len: u32,
    /// After an orderly stop, the final state of all shards, without their producers.
    pub shards: Option<Vec<ShardSnapshot>>,
}

impl LogEnd {
    /// Reads the record, if the store has one. Blocks.
    pub fn load(meta: &RedbMeta) -> Result<Option<LogEnd>> {
        Ok(meta.log_value(LogKey::End)?.and_then(|bytes| LogEnd::decode(&bytes)))
    }

    /// Replaces the record. Blocks.
    pub fn store(&self, meta: &RedbMeta) -> Result<()> {
        let mut bytes = Vec::new();
        bytes.extend(self.segment.to_le_bytes());
        bytes.extend(self.len.to_le_bytes());
        bytes.push(self.shards.is_some().into());
        bytes.extend(encode_snapshot(self.shards.iter().flatten()));
        meta.set_log_value(LogKey::End, bytes.into())
    }

    fn decode(bytes: &[u8]) -> Option<LogEnd> {
        let (segment, rest) = bytes.split_first_chunk()?;
        let (len, rest) = rest.split_first_chunk()?;
        let shards = match rest.split_first()? {
            (0, _) => None,
            (_, snapshot) => Some(decode_snapshot(Kind::Snapshot, snapshot)?),
        };
        Some(LogEnd { segment: u32::from_le_bytes(*segment), len: u32::from_le_bytes(*len), shards })
    }
}
