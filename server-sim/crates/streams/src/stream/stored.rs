//! Reads and edits the stored entries of the catalog without a running node, for backups.

use super::Stream;
use super::index::{ARCHIVE, LIVE};
use bytes::Bytes;
use serde::Deserialize as _;
use serde_json::Value;

/// Parses a catalog entry. Returns it with the JSON pointer to its stream.
fn parse(key: &str, value: &[u8]) -> Option<(Value, &'static str)> {
    let (_, pointer) =
        [(LIVE, ""), (ARCHIVE, "/stream")].into_iter().find(|(prefix, _)| key.starts_with(prefix))?;
    Some((serde_json::from_slice(value).ok()?, pointer))
}

/// Returns the live or archived stream in a metadata entry, or `None` for any other entry.
pub fn stored_stream(key: &str, value: &[u8]) -> Option<Stream> {
    let (entry, pointer) = parse(key, value)?;
    Stream::deserialize(entry.pointer(pointer)?).ok()
}

/// Returns the entry of a stream with another replication factor, or `None` for any other entry.
pub fn with_replication_factor(key: &str, value: &[u8], replication_factor: u32) -> Option<Bytes> {
    let (mut entry, pointer) = parse(key, value)?;
    *entry.pointer_mut(pointer)?.get_mut("replication_factor")? = replication_factor.into();
    Some(entry.to_string().into())
}
