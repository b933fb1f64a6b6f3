//! Backups of an embedded store, which restore into a data directory or into NATS.
//!
//! Each message of a file holds one [`Item`](hstream_store::embedded::transfer::Item). `state.zst` has the metadata and
//! the shards. `records-N.zst` has the batches of the shards whose id modulo 8 is N, so that each file becomes one
//! lane.
//!
//! | file | job |
//! | --- | --- |
//! | `files` | the names of the files, and reading their items |
//! | `writer` | writes a backup |
//! | `verified` | verifies a backup, and restores it into a data directory |
//! | `conversion` | plans the streams of a NATS store for a backup |
//! | `lane_messages` | turns the batches of one file into the messages of a lane |

mod conversion;
mod files;
mod lane_messages;
mod verified;
mod writer;

pub use conversion::AdaptValue;
pub(super) use conversion::transfers;
pub(super) use verified::VerifiedExport;
pub use writer::EmbeddedBackup;
