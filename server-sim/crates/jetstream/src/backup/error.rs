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
    #[error("the NATS servers did not take the stream {stream}: {reason}")]
    NotTaken {
        /// The stream.
        stream: String,
        /// What they said.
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
        /// The limit, and the figures.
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
    /// A restore failed after it had begun to write.
    #[error("{cause}{}; {}", away_clause(away), left_clause(left))]
    Aborted {
        /// The failure.
        cause: Box<BackupError>,
        /// Peers that did not answer at the start.
        away: Vec<String>,
        /// Streams that the clean-up could not delete.
        left: Vec<String>,
    },
    /// All data are restored, and the last checks failed.
    #[error(
        "all data are restored, but the replicas of the metadata were not verified: {cause}; start the nodes when /healthz of \
         every NATS peer says ok"
    )]
    Unconfirmed {
        /// The failure.
        cause: Box<BackupError>,
    },
}

fn away_clause(away: &[String]) -> String {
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
    /// For `map_err`: the file at `path` cannot be used.
    pub(super) fn file(path: &Path) -> impl Fn(io::Error) -> BackupError {
        |source| BackupError::File { path: path.to_owned(), source }
    }

    /// The file at `path` is damaged.
    pub(super) fn damaged(path: &Path, reason: impl ToString) -> BackupError {
        BackupError::Damaged { path: path.to_owned(), reason: reason.to_string() }
    }
}
