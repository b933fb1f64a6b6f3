//! Copies of a whole store that are taken while nodes serve, and put back into servers that have none.
//!
//! Decision 0044 (`docs/decisions/`) says why it is as it is. In short: the streams are copied message by message until little is missing,
//! then ends are marked in all of them around a copy of the metadata, and the rest follows up to there. The servers take a stream back as
//! one of their own snapshots, in which every message keeps its sequence.
//!
//! | file | what |
//! | --- | --- |
//! | `source` | a store that is copied: passes, and one moment for everything |
//! | `progress` | the progress of a running backup |
//! | `stream_copy` | one stream on its way into its file |
//! | `part` | the streams of a store, and the names of their files |
//! | `archive` | messages in a compressed file |
//! | `manifest` | what a backup consists of; it is written last |
//! | `check` | whether a backup is whole, and what of it counts |
//! | `restore` | a store that is put back |
//! | `target`, `marker` | the servers of a restore; the stream that marks it as unfinished |
//! | `peers`, `space` | the peers, and whether they and the account have enough storage |
//! | `transfer`, `image`, `upload` | one file that becomes a stream; the snapshot format of NATS; sending a snapshot |
//! | `replicas`, `placement` | verifying the replicas of a stream; spreading lanes with one replica |

mod archive;
mod check;
mod error;
mod image;
mod manifest;
mod marker;
mod part;
mod peers;
mod placement;
mod progress;
mod replicas;
mod restore;
mod source;
mod space;
mod stream_copy;
mod target;
#[cfg(test)]
mod tests;
mod transfer;
mod upload;

pub use crate::account::format_bytes;
pub use error::BackupError;
pub use progress::Progress;
pub use restore::{Report, Restore, Restored};
pub use source::{Backup, SnapshotPoint, Written};

#[doc(hidden)]
#[deprecated(note = "renamed to `SnapshotPoint`")]
pub type Moment = SnapshotPoint;
