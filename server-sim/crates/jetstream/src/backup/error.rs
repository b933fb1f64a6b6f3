//! Errors of backup and restore.

use crate::OpenError;
use hstream_store::StoreError;
use std::io;
use std::path::{Path, PathBuf};

/// An error from a backup or restore. The message tells the operator what to do.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// The servers cannot be used.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A file cannot be read or written.
    #[error("{}: {source}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// The folder for a new backup is not empty.
    #[error("{} is not empty; name a new folder for each backup", folder.display())]
    Occupied {
        /// The folder.
        folder: PathBuf,
    },
    /// The store holds no cluster.
    #[error("{url} holds no HStreamDB cluster; check the name at the end of --store")]
    NoCluster {
        /// The store URL.
        url: String,
    },
    /// No snapshot point was found at which the query journals were consistent with the other data.
    #[error(
        "the queries were never idle long enough for a consistent backup: try again, or pause them during the backup"
    )]
    Restless,
    /// The folder does not hold a complete, supported backup.
    #[error("{} cannot be restored: {reason}", folder.display())]
    Unusable {
        /// The folder.
        folder: PathBuf,
        /// The reason.
        reason: String,
    },
    /// A backup file is corrupt.
    #[error("{} is damaged: {reason}; nothing was restored, take another backup", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The kind of damage.
        reason: String,
    },
    /// The target store already has data.
    #[error(
        "{url} has data, and nothing was restored: give a new name at the end of --store, or stop all nodes and delete the \
         streams {} with the tools of NATS",
        streams.join(", ")
    )]
    HasData {
        /// The store URL.
        url: String,
        /// The existing streams.
        streams: Vec<String>,
    },
    /// The servers did not accept a stream.
    #[error("the NATS servers did not accept the stream {stream}: {reason}")]
    NotTaken {
        /// The stream.
        stream: String,
        /// The reason.
        reason: String,
    },
    /// The request to restore a stream got no answer.
    #[error(
        "the NATS servers did not answer the request to restore the stream {stream}: they chose a peer that is away, or the user \
         lacks the permission $JS.API.STREAM.RESTORE.*"
    )]
    NotBegun {
        /// The stream.
        stream: String,
    },
    /// The account or the peers have too little storage.
    #[error("the backup does not fit into {url}: {reason}; raise the limit, or delete data there")]
    NoSpace {
        /// The store.
        url: String,
        /// The limit and the sizes involved.
        reason: String,
    },
    /// The servers cannot create a stream with the replicas of the metadata.
    #[error(
        "{url} cannot create a stream with {replicas} replicas: {reason}; start the missing NATS peers, or give a lower \
         --store-replicas"
    )]
    NoPeers {
        /// The store.
        url: String,
        /// Replicas of the metadata.
        replicas: u32,
        /// The answer of the servers.
        reason: String,
    },
    /// Another restore writes to the same store.
    #[error("another restore to {url} is running; wait for it, or give another name at the end of --store")]
    Busy {
        /// The store.
        url: String,
    },
    /// The caller has stopped the restore.
    #[error("the restore was interrupted")]
    Interrupted,
    /// A restore failed after it had started writing.
    #[error("{cause}{}; {}", unreachable_clause(away), left_clause(left))]
    Aborted {
        /// The failure.
        cause: Box<BackupError>,
        /// Peers that did not answer at the start.
        away: Vec<String>,
        /// Streams that the clean-up could not delete.
        left: Vec<String>,
    },
    /// All data was restored, but the final checks failed.
    #[error(
        "all data are restored, but the replicas of the metadata were not verified: {cause}; start the nodes when /healthz of \
         every NATS peer says ok"
    )]
    Unconfirmed {
        /// The failure.
        cause: Box<BackupError>,
    },
}

fn unreachable_clause(away: &[String]) -> String {
    match away {
        [] => String::new(),
        // NATS notices a killed peer only after that time (`orphMax` and `chkOrph` in nats-server).
        _ => format!(
            "; NATS peers that do not answer: {} (NATS may place streams on a killed peer for 4 minutes)",
            away.join(", ")
        ),
    }
}

fn left_clause(left: &[String]) -> String {
    match left {
        [] => "nothing of the backup is left there".to_owned(),
        _ => format!(
            "the streams {} may be left, and the next restore to this store deletes them",
            left.join(", ")
        ),
    }
}

impl BackupError {
    /// Returns a `map_err` closure for I/O errors on `path`.
    pub(super) fn file(path: &Path) -> impl Fn(io::Error) -> BackupError {
        |source| BackupError::File { path: path.to_owned(), source }
    }

    /// Creates the error for a corrupt file.
    pub(super) fn damaged(path: &Path, reason: impl ToString) -> BackupError {
        BackupError::Damaged { path: path.to_owned(), reason: reason.to_string() }
    }
}
