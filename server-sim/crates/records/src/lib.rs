//! Records in the server: written into batches, taken apart, followed as they come.
//!
//! | file | what |
//! | --- | --- |
//! | `encoder` | records written into the bytes of a batch |
//! | `shard_batcher`, `durable_watermark` | batches of several shards: some grow while others are under way; up to which record all are durable |
//! | `decoder` | a stored batch taken apart |
//! | `content` | what a record holds, as far as JSON can say it |
//! | `dead_letter` | records that are put aside |
//! | `cursor`, `tailer` | one shard from some place on; all shards of a stream side by side |
//! | `received` | a stored batch as clients receive it |
#![warn(missing_docs)]

pub mod content;
pub mod cursor;
pub mod dead_letter;
pub mod decoder;
mod deprecated;
mod durable_watermark;
pub mod encoder;
pub mod received;
pub mod shard_batcher;
pub mod tailer;

pub use deprecated::*;

/// Most bytes one response may take: published clients refuse messages of 4 MiB, and framing needs room.
pub const MAX_MESSAGE_BYTES: usize = 4 * 1024 * 1024 - 64 * 1024;

/// Most bytes one record id takes inside a response.
pub const MAX_ID_BYTES: usize = 28;

/// Most bytes of content a batch may hold to be taken apart.
pub const MAX_CONTENT_BYTES: usize = 64 << 20;

/// Most records of a batch: as many ids as fit into a message. Appends are held to less, so this only keeps a damaged count from filling
/// the memory.
pub const MAX_RECORDS: u32 = (MAX_MESSAGE_BYTES / MAX_ID_BYTES) as u32;
