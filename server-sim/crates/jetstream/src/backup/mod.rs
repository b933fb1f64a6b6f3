//! Online backup of a whole store, and restore into an empty one.
//!
//! A backup copies the streams message by message until it has nearly caught up. It then marks the end of every stream
//! before and after copying the metadata, and copies the remainder up to those marks. Any replica answers those reads,
//! so the backup then compares each copy with the majority, and asks every replica for the missing messages. A restore
//! uploads each stream as a NATS snapshot, which preserves the sequences. Decision 0044 in `docs/decisions/` gives the
//! reasons.
//!
//! | file | job |
//! | --- | --- |
//! | `survey` | connects to a store and finds its unreachable lanes |
//! | `source` | runs a backup: copy passes and the snapshot point |
//! | `progress` | the progress of a running backup |
//! | `stream_copy` | copies one stream into its file |
//! | `chains`, `audit` | find the batches that a file lacks; compare a copy with the servers |
//! | `replica_reads` | reads that do not depend on one replica |
//! | `part` | the streams of a store and their file names |
//! | `archive` | the backup file format |
//! | `manifest` | the list of files, written last |
//! | `listed_file` | reads a file and checks it against the manifest |
//! | `check` | verifies a backup and selects the messages to restore |
//! | `restore` | runs a restore |
//! | `target`, `marker` | the servers of a restore; the stream that marks it as unfinished |
//! | `transfer`, `image`, `upload` | turns a file into a stream; builds a NATS snapshot; uploads it |
//! | `replicas`, `placement` | verifies the replicas of a stream; spreads lanes with one replica |
//! | `embedded` | backups of an embedded store, and their conversion to streams |

mod archive;
mod audit;
mod chains;
mod check;
mod embedded;
mod error;
mod image;
mod listed_file;
mod manifest;
mod marker;
mod part;
mod placement;
mod progress;
mod replica_reads;
mod replicas;
mod restore;
mod source;
mod stream_copy;
mod survey;
mod target;
#[cfg(test)]
mod tests;
mod transfer;
mod upload;

pub use crate::account::format_bytes;
pub use embedded::{AdaptValue, EmbeddedBackup};
pub use error::BackupError;
pub use manifest::Written;
pub use progress::Progress;
pub use restore::{Report, Restore, Restored};
pub use source::{Backup, SnapshotPoint};
pub use survey::Survey;
