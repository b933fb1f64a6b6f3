//! Why a backup or a restoration failed.

use crate::OpenError;
use hstream_store::StoreError;
use std::io;
use std::path::{Path, PathBuf};

/// Why a backup or a restoration failed. Each is one sentence an operator can act on.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// The servers cannot be used.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The store failed meanwhile.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A file cannot be read or written.
    #[error("{}: {source}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// What the system says.
        source: io::Error,
    },
    /// The folder of a new backup has something in it.
    #[error("{} is not empty; name a new folder for each backup", folder.display())]
    Occupied {
        /// The folder.
        folder: PathBuf,
    },
    /// There is nothing to copy.
    #[error("{url} holds no HStreamDB cluster; check the name at the end of --store")]
    NoCluster {
        /// Who was asked.
        url: String,
    },
    /// There was no moment at which the journals of queries agreed with everything else.
    #[error("the queries did not stand still for a moment: try again, or pause them meanwhile")]
    Restless,
    /// What is to be restored is no backup, or not a whole one.
    #[error("{} cannot be restored: {reason}", folder.display())]
    Unusable {
        /// The folder.
        folder: PathBuf,
        /// Why.
        reason: String,
    },
    /// A file of the backup is not what was written.
    #[error("{} is damaged: {reason}; nothing was restored, take another backup", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// There is data where the backup is to go.
    #[error(
        "{url} has data, and nothing was restored: give a new name at the end of --store, or stop all nodes and delete the \
         streams {} with the tools of NATS",
        streams.join(", ")
    )]
    HasData {
        /// Who was asked.
        url: String,
        /// What is there.
        streams: Vec<String>,
    },
    /// The servers did not take a stream.
    #[error("the NATS servers did not take the stream {stream}: {reason}; {left}")]
    NotTaken {
        /// The stream.
        stream: String,
        /// What they said.
        reason: String,
        /// What became of those that they had taken.
        left: String,
    },
}

impl BackupError {
    /// For `map_err`: the file at `path` cannot be used.
    pub(super) fn file(path: &Path) -> impl Fn(io::Error) -> BackupError {
        |source| BackupError::File { path: path.to_owned(), source }
    }

    /// The file at `path` is damaged.
    pub(super) fn damaged(path: &Path, reason: impl ToString) -> BackupError {
        BackupError::Damaged { path: path.to_owned(), reason: reason.to_string() }
    }
}
