//! Encoding, decoding, batching and tailing of records in the server.
//!
//! | module | purpose |
//! | --- | --- |
//! | `encoder` | encodes records into a batch |
//! | `shard_batcher` | builds batches per shard while earlier ones are in flight |
//! | `durable_watermark` | tracks up to which record all are durable |
//! | `decoder` | decompresses and splits a stored batch |
//! | `content` | classifies a payload as a JSON object, text or binary data |
//! | `preview` | shows the beginning of a payload as text |
//! | `labels` | replaces the type labels in JSON text with plain values |
//! | `schema`, `column_change` | the declared columns of a stream, a table or a view; their changes |
//! | `dead_letter` | adds the attributes of dead-letter records |
//! | `continued` | marks the batches of a feed that do not end a commit |
//! | `cursor`, `tailer` | read one shard, or all shards of a stream |
//! | `commit_log` | the ends of a capture source's transactions in its streams |
//! | `memory_pool`, `read_memory` | memory that readers share, and one reader's part of it |
//! | `received` | converts a stored batch to the form that clients receive |
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod column_change;
pub mod commit_log;
pub mod content;
mod continued;
pub mod cursor;
pub mod dead_letter;
pub mod decoder;
mod durable_watermark;
pub mod encoder;
pub mod labels;
mod memory_pool;
mod preview;
mod read_memory;
pub mod received;
mod schema;
pub mod shard_batcher;
pub mod tailer;

pub use column_change::{ColumnChange, ColumnEdit, changed_schema};
pub use continued::{is_continued, mark_continued};
pub use memory_pool::{MemoryPool, Reservation};
pub use preview::{preview, shorten};
pub use read_memory::{ReadMemory, expect_batches_of, read_bytes};
pub use schema::{Schema, SchemaColumn, SchemaKind, quoted_name};

/// Maximum size of a response. Upstream clients reject messages of 4 MiB, and framing needs some headroom.
pub const MAX_MESSAGE_BYTES: usize = 4 * 1024 * 1024 - 64 * 1024;

/// Maximum encoded size of one record id in a response.
pub const MAX_ID_BYTES: usize = 28;

/// Maximum decompressed size of a batch that the server will unpack.
pub const MAX_CONTENT_BYTES: usize = 64 << 20;

/// Maximum number of records in a batch: the number of ids that fit in one response.
///
/// Appends have a lower limit. This one only stops a corrupt count from exhausting memory.
pub const MAX_RECORDS: u32 = (MAX_MESSAGE_BYTES / MAX_ID_BYTES) as u32;
