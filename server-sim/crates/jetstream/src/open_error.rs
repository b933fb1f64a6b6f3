//! Why a replicated store cannot be used.

use hstream_store::StoreError;
use std::path::PathBuf;
use std::time::Duration;

/// Oldest version of the servers: the first whose writes can depend on another subject's last message.
pub(super) const MIN_VERSION: &str = "2.12";

/// Why a replicated store cannot be used. Each is one sentence an operator can act on.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// Nobody answered.
    #[error(
        "no NATS server of {url} could be used within {within:?}: {last}; check that they run and that --store names them"
    )]
    NoAnswer {
        /// Who was asked.
        url: String,
        /// For how long.
        within: Duration,
        /// What the last attempt ended with.
        last: String,
    },
    /// The servers do not let this node in.
    #[error(
        "the NATS servers of {url} refuse the user, password or token in --store, or --store-credentials-path: {reason}"
    )]
    Refused {
        /// Who was asked.
        url: String,
        /// What they said.
        reason: String,
    },
    /// No encrypted connection came about.
    #[error(
        "TLS with the NATS servers of {url} failed: {reason}; check --store-tls-ca-path, and that the certificates are for \
         the hosts in --store"
    )]
    Tls {
        /// Who was asked.
        url: String,
        /// What went wrong.
        reason: String,
    },
    /// A file of the settings cannot be used.
    #[error("{setting} {}: {reason}", path.display())]
    File {
        /// Which setting names it.
        setting: &'static str,
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// The server is too old.
    #[error(
        "the NATS server {server} is of version {found}; a store needs {} or later: upgrade every server of the cluster",
        MIN_VERSION
    )]
    TooOld {
        /// Its name.
        server: String,
        /// Its version.
        found: String,
    },
    /// The servers keep nothing.
    #[error(
        "JetStream is off at {url} ({reason}): add `jetstream {{ store_dir: … }}` to the configuration of the NATS servers, \
         and enable it for the account of this user"
    )]
    NoJetStream {
        /// Who was asked.
        url: String,
        /// What they said.
        reason: String,
    },
    /// The largest batch does not fit into a message.
    #[error(
        "max_payload of the NATS server {server} is {found} bytes, and batches of --max-record-size need {needed}: set \
         `max_payload: {}` or more in the configuration of every NATS server, or give --max-record-size {}",
        generous(*needed),
        found.saturating_sub(super::options::FRAME_OVERHEAD)
    )]
    SmallPayload {
        /// Its name.
        server: String,
        /// What it takes.
        found: usize,
        /// What it has to take.
        needed: usize,
    },
    /// There are fewer servers than copies that were asked for.
    #[error(
        "the metadata cannot have {replicas} copies at {url}: {reason}; add NATS servers with JetStream to the cluster, or \
         give --store-replicas with as many as there are"
    )]
    TooFewPeers {
        /// Who was asked.
        url: String,
        /// How many copies were wanted.
        replicas: usize,
        /// What they said.
        reason: String,
    },
    /// What the servers hold under this name is something else.
    #[error(
        "the stream {stream} at {url} is not the store of an HStream cluster: {reason}; give another /name in --store"
    )]
    Foreign {
        /// Who was asked.
        url: String,
        /// The stream.
        stream: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The store has records and no metadata.
    #[error(
        "{url} has records and no metadata: a restore was interrupted, or the bucket {bucket} was deleted; restore a backup \
         under another /name in --store, or delete the streams {} with the tools of NATS, which loses their records",
        streams.join(", ")
    )]
    NoMetadata {
        /// The store.
        url: String,
        /// The stream of the metadata.
        bucket: String,
        /// The streams that exist.
        streams: Vec<String>,
    },
    /// A restore has not stored the metadata yet.
    #[error(
        "{url} has no metadata yet: a restore is running, or was interrupted; wait for it, or run `hstream-server restore` again"
    )]
    Restoring {
        /// The store.
        url: String,
    },
    /// The servers take no message, not even a lease.
    #[error(
        "the NATS account of {url}, or a server, is over its storage limit{usage}: {reason}; raise max_file of the account or \
         max_file_store of the servers, or delete other streams with the tools of NATS"
    )]
    Full {
        /// The store.
        url: String,
        /// Usage and limit of the account in parentheses, or nothing if it has no limit.
        usage: String,
        /// The answer of the servers.
        reason: String,
    },
    /// The servers refused something.
    #[error("the NATS servers of {url} refused to {what}: {reason}")]
    Denied {
        /// Who was asked.
        url: String,
        /// What was asked, as a verb.
        what: String,
        /// What they said.
        reason: String,
    },
    /// The store failed.
    #[error("cannot use the store at {url}: {source}")]
    Store {
        /// Who was asked.
        url: String,
        /// What went wrong.
        source: StoreError,
    },
}

/// A round number above.
fn generous(needed: usize) -> String {
    format!("{}MB", (needed >> 20) + 1)
}
