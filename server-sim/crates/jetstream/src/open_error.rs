//! Errors from opening the JetStream store.

use hstream_store::StoreError;
use std::path::PathBuf;
use std::time::Duration;

/// Minimum NATS server version: the first in which a write can be conditional on another subject.
pub(super) const MIN_VERSION: &str = "2.12";

/// An error from opening the JetStream store. The message tells the operator what to do.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// No server became usable in time.
    #[error(
        "no NATS server of {url} could be used within {within:?}: {last}; check that they run and that --store names them"
    )]
    NoAnswer {
        /// The store URL.
        url: String,
        /// How long the node tried.
        within: Duration,
        /// The error of the last attempt.
        last: String,
    },
    /// The servers rejected the credentials.
    #[error(
        "the NATS servers of {url} refuse the user, password or token in --store, or --store-credentials-path: {reason}"
    )]
    Refused {
        /// The store URL.
        url: String,
        /// The servers' error.
        reason: String,
    },
    /// The TLS handshake failed.
    #[error(
        "TLS with the NATS servers of {url} failed: {reason}; check --store-tls-ca-path, and that the certificates are for \
         the hosts in --store"
    )]
    Tls {
        /// The store URL.
        url: String,
        /// The TLS error.
        reason: String,
    },
    /// A configured file is unreadable or invalid.
    #[error("{setting} {}: {reason}", path.display())]
    File {
        /// The flag that names the file.
        setting: &'static str,
        /// The file.
        path: PathBuf,
        /// The problem with the file.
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
    /// JetStream is disabled on the servers or for the account.
    #[error(
        "JetStream is off at {url} ({reason}): add `jetstream {{ store_dir: … }}` to the configuration of the NATS servers, \
         and enable it for the account of this user"
    )]
    NoJetStream {
        /// The store URL.
        url: String,
        /// The servers' error.
        reason: String,
    },
    /// The largest batch does not fit into a message.
    #[error(
        "max_payload of the NATS server {server} is {found} bytes, and batches of --max-record-size need {needed}: set \
         `max_payload: {}` or more in the configuration of every NATS server and in any limits of the account or user, or give \
         --max-record-size {}",
        rounded_up_size(*needed),
        found.saturating_sub(super::options::FRAME_OVERHEAD)
    )]
    SmallPayload {
        /// The server's name.
        server: String,
        /// Its `max_payload` in bytes, or that of the account if it is lower.
        found: usize,
        /// The required `max_payload` in bytes.
        needed: usize,
    },
    /// There are fewer servers than requested replicas.
    #[error(
        "the metadata cannot have {replicas} replicas at {url}: {reason}; add NATS servers with JetStream to the cluster, or \
         set --store-replicas to the number of servers"
    )]
    TooFewPeers {
        /// The store URL.
        url: String,
        /// The requested number of replicas.
        replicas: usize,
        /// The servers' error.
        reason: String,
    },
    /// A stream with the bucket's name exists, but is not a supported HStream bucket.
    #[error(
        "the stream {stream} at {url} is not the store of an HStream cluster: {reason}; give another /name in --store"
    )]
    Foreign {
        /// The store URL.
        url: String,
        /// The stream.
        stream: String,
        /// The reason why it was rejected.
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
    /// The account or a server is over its storage limit and rejects all writes, including leases.
    #[error(
        "the NATS account of {url}, or a server, is over its storage limit{usage}: {reason}; raise max_file of the account or \
         max_file_store of the servers, remove added replicas with `hstream-server lower-replicas`, or delete other streams \
         with the tools of NATS"
    )]
    Full {
        /// The store.
        url: String,
        /// Usage and limit of the account in parentheses, or nothing if it has no limit.
        usage: String,
        /// The answer of the servers.
        reason: String,
    },
    /// The additional replicas of the metadata do not fit.
    #[error(
        "the metadata at {url} keeps its replica count of {found}, because {replicas} replicas do not fit: {reason}; raise the \
         limit, or start with --store-replicas {found} and trim or delete streams"
    )]
    NoSpace {
        /// The store URL.
        url: String,
        /// The present replica count.
        found: usize,
        /// The requested replica count.
        replicas: usize,
        /// The limit and the sizes involved.
        reason: String,
    },
    /// The servers rejected a request.
    #[error("the NATS servers of {url} refused to {what}: {reason}")]
    Denied {
        /// The store URL.
        url: String,
        /// The request, as a verb phrase.
        what: String,
        /// The servers' error.
        reason: String,
    },
    /// The store failed.
    #[error("cannot use the store at {url}: {source}")]
    Store {
        /// The store URL.
        url: String,
        /// The store's error.
        source: StoreError,
    },
}

/// Rounds a size up to the next whole megabyte, in the syntax of the NATS configuration.
fn rounded_up_size(needed: usize) -> String {
    format!("{}MB", (needed >> 20) + 1)
}
