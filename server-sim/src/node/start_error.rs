//! The error type of node start-up.

use crate::cluster::NodeId;
use crate::cluster::bootstrap::BootstrapError;
use crate::cluster::gossip::GossipError;
use crate::cluster::ownership::BeginError;
use crate::cluster::releases::OlderNode;
use crate::error::ServerError;
use crate::store::StoreError;
use crate::store::jetstream::OpenError;
use crate::tls::TlsError;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

/// The reason why a node did not start. Each message is one sentence that an operator can act on.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// A client listener could not be opened.
    #[error("cannot listen on {address}: {source}{}", hint(source))]
    Listen {
        /// The listen address.
        address: SocketAddr,
        /// The operating system's error.
        source: io::Error,
    },
    /// The internal port could not be opened.
    #[error("cannot listen on the internal port {address} (TCP and UDP): {source}{}", internal_hint(source))]
    ListenInternal {
        /// The listen address.
        address: SocketAddr,
        /// The operating system's error.
        source: io::Error,
    },
    /// The HTTP port could not be opened.
    #[error("cannot listen on {address} for HTTP: {source}{}", http_hint(source))]
    ListenHttp {
        /// The listen address.
        address: SocketAddr,
        /// The operating system's error.
        source: io::Error,
    },
    /// Two listeners have the same port.
    #[error("--advertised-listeners: {0}")]
    Listeners(String),
    /// The TLS configuration is unusable.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// TLS is enabled for a listener, but the key or the certificate is missing.
    #[error(
        "TLS is enabled for {0}, but its key and certificate are missing: give --tls-key-path and --tls-cert-path"
    )]
    TlsEmpty(String),
    /// The embedded store cannot be opened.
    #[error("cannot use the data directory {}: {source}", path.display())]
    Store {
        /// The data directory.
        path: PathBuf,
        /// The store's error.
        source: StoreError,
    },
    /// The data directory has log segments with shards, and no metadata.
    #[error(
        "the data directory {} has records and no metadata: meta.redb was deleted, or a copy of the directory was interrupted; \
         restore the whole directory from a backup, or give another --data-dir",
        path.display()
    )]
    NoMetadata {
        /// The data directory.
        path: PathBuf,
    },
    /// The shared store cannot be used.
    #[error("--store: {0}")]
    SharedStore(#[from] OpenError),
    /// No longer returned: every build supports the NATS store.
    #[doc(hidden)]
    #[error("--store: this server was built without the store on NATS")]
    WithoutNats,
    /// Another node uses the store, and this node has no seed nodes.
    #[error(
        "node {node} at {address} uses this store, and this node has no --seed-nodes to find it by: give all nodes of a \
         cluster the same --seed-nodes, or this one another /name in --store"
    )]
    NotAlone {
        /// The other node.
        node: NodeId,
        /// The other node's address.
        address: String,
    },
    /// A running node is too old to share a cluster with this one.
    #[error("{0}: {advice}", advice = OlderNode::UPGRADE_ADVICE)]
    OlderNode(OlderNode),
    /// A seed node address is invalid.
    #[error("--seed-nodes: {0}")]
    Seeds(String),
    /// This node has no address to advertise to other nodes.
    #[error("{flag} {host}: {reason}; other nodes could not reach this one")]
    Unreachable {
        /// The flag that set the address.
        flag: &'static str,
        /// The configured host.
        host: String,
        /// The reason why the host is unusable.
        reason: String,
    },
    /// A start-up step timed out while waiting for the store or other nodes.
    #[error(
        "after {within:?} this node was still {step}; check its store and the other nodes, then start it again"
    )]
    Stuck {
        /// The step that timed out.
        step: &'static str,
        /// The timeout.
        within: Duration,
    },
    /// The node could not acquire its lease.
    #[error(transparent)]
    Session(#[from] BeginError),
    /// The metadata cannot be read.
    #[error("cannot use the metadata of the cluster: {0}")]
    Metadata(StoreError),
    /// Gossip could not be started.
    #[error(transparent)]
    Gossip(#[from] GossipError),
    /// The node cannot bootstrap or join its cluster.
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
    /// The resources in the store cannot be loaded.
    #[error("cannot load the streams and subscriptions in {place}: {source}")]
    Catalogue {
        /// The data directory, or the URL of the store.
        place: String,
        /// The cause.
        source: ServerError,
    },
    /// The PostgreSQL port could not be opened.
    #[doc(hidden)]
    #[error(
        "cannot listen on {address} for PostgreSQL clients: {source}; choose another --postgres-port or --postgres-address"
    )]
    ListenPostgres {
        /// The listen address.
        address: SocketAddr,
        /// The operating system's error.
        source: io::Error,
    },
}

impl StartError {
    /// Returns whether a requested port is already in use.
    pub(crate) fn is_port_taken(&self) -> bool {
        matches!(self, StartError::Listen { source, .. } | StartError::ListenInternal { source, .. } | StartError::ListenHttp { source, .. }
            | StartError::ListenPostgres { source, .. } if source.kind() == io::ErrorKind::AddrInUse)
    }
}

fn hint(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrInUse => {
            "; another server runs there, stop it or choose another --port. If that is the other server's HTTP port, \
             start that server with another --http-port, or none"
        }
        io::ErrorKind::PermissionDenied => "; choose a --port above 1023",
        io::ErrorKind::AddrNotAvailable => "; --bind-address must be an address of this machine",
        _ => "",
    }
}

fn http_hint(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrInUse => "; choose another --http-port, or none",
        io::ErrorKind::PermissionDenied => "; choose an --http-port above 1023",
        io::ErrorKind::AddrNotAvailable => "; --http-address must be an address of this machine",
        _ => "",
    }
}

fn internal_hint(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrInUse => "; another server runs there, stop it or choose another --internal-port",
        io::ErrorKind::PermissionDenied => "; choose an --internal-port above 1023",
        _ => hint(error),
    }
}
