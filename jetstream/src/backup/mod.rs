//! Copies of a whole store that are taken while nodes serve, and put back into servers that have none.
//!
//! Decision 0044 (`docs/decisions/`) says why it is as it is. In short: the streams are copied message by message until little is missing,
//! then ends are marked in all of them around a copy of the metadata, and the rest follows up to there. The servers take a stream back as
//! one of their own snapshots, in which every message keeps its sequence.
//!
//! | file | what |
//! | --- | --- |
//! | `source` | a store that is copied: passes, and one moment for everything |
//! | `stream_copy` | one stream on its way into its file |
//! | `part` | the streams of a store, and the names of their files |
//! | `archive` | messages in a compressed file |
//! | `manifest` | what a backup consists of; it is written last |
//! | `check` | whether a backup is whole, and what of it counts |
//! | `restore` | a store that is put back |
//! | `image`, `upload` | a stream as the servers take it whole; sending that |

mod archive;
mod check;
mod error;
mod image;
mod manifest;
mod part;
mod restore;
mod source;
mod stream_copy;
#[cfg(test)]
mod tests;
mod upload;

pub use error::BackupError;
pub use restore::{Restore, Restored};
pub use source::{Backup, Moment, Progress, Written};
