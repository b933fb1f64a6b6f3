//! The configuration of a node.

use crate::auth::Tokens;
use crate::cluster::ClusterConfig;
use crate::io::Registry;
use crate::limits::Limits;
use crate::listener::ExtraListener;
use crate::store::jetstream::JetStreamOptions;
use crate::tls::TlsFiles;
use hstream_query::Engine;
use hstreamdb_proto::DEFAULT_PORT;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

/// The HTTP listen address of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HttpListen {
    /// Address and port; port 0 picks a free one.
    pub address: SocketAddr,
    /// Whether the node starts without HTTP, with a warning, if the port cannot be opened.
    pub is_optional: bool,
}

/// The configuration of a node. [`Default`] gives a node on loopback that stores its data under the current
/// directory.
#[derive(Debug, Clone)]
pub struct NodeConfig {
    /// Address to listen on. Default: 127.0.0.1.
    pub bind_address: IpAddr,
    /// Port for clients; 0 picks a free one. Default: 6570.
    pub port: u16,
    /// Port for other nodes, UDP and TCP, opened only if there are seed nodes. Default: 6571.
    pub internal_port: u16,
    /// Host name or address advertised to clients. Default: the bind address, or 127.0.0.1 if that is
    /// unspecified.
    pub advertised_address: Option<String>,
    /// A store shared with other nodes. Default: none, so all data is in [`NodeConfig::data_dir`].
    pub store: Option<JetStreamOptions>,
    /// Data directory, created if missing. Not used with [`NodeConfig::store`]. Default: `./hstream-data`.
    pub data_dir: PathBuf,
    /// Name for a copy of a store whose original is still running, so that clients can tell the two clusters
    /// apart. The store keeps the name, so one start with it is enough. Default: none.
    pub copy_name: Option<String>,
    /// Whether writes to [`NodeConfig::data_dir`] are synced to disk. If false, appends are acknowledged once
    /// the operating system has them, so they survive a crash of the process but not a power loss. Default:
    /// true.
    pub sync: bool,
    /// Id of this node. Default: 1.
    pub server_id: u32,
    /// Maximum size of an encoded batch in bytes, at most 8 MiB. Default: 1,048,576.
    pub max_record_size: u32,
    /// Whether to start with a damaged log. Readers are then told which batches are lost. Default: false.
    pub serve_damaged_log: bool,
    /// Whether to verify the checksums of the whole log at start-up. Default: false, so only the newest
    /// segment is verified then; older ones are verified in the background and when they are read.
    pub verify_log: bool,
    /// The tokens accepted on all listeners. Default: no authentication.
    pub tokens: Tokens,
    /// Additional listeners, each with its advertised address. Default: none.
    pub extra_listeners: Vec<ExtraListener>,
    /// Whether the main listener uses TLS. Requires [`NodeConfig::tls`]. Default: false.
    pub enable_tls: bool,
    /// Key and certificates of all TLS listeners. Default: none.
    pub tls: Option<TlsFiles>,
    /// Limits on connections, calls and memory.
    pub limits: Limits,
    /// Cluster membership settings. Default: a standalone node.
    pub cluster: ClusterConfig,
    /// Address for probes, metrics, the REST API and the console. Default: none.
    pub http: Option<HttpListen>,
    /// Additional host names of [`NodeConfig::http`], such as that of a reverse proxy. IP addresses, internal
    /// names and advertised names are always accepted. Default: none.
    pub http_hosts: Vec<String>,
    /// The registered connector programs, and the limits of the included connectors. Default: no registered programs.
    pub connectors: Registry,
    /// The SQL engine. Tests replace it. Default: [`hstream_sql::Sql`].
    pub sql: Arc<dyn Engine>,
}

impl NodeConfig {
    /// Returns the parent of this node's connector folders. By default, each node has its own subdirectory.
    pub(crate) fn tasks_path(&self) -> PathBuf {
        let own = || {
            // With a shared store, stay out of the data directory: a later start without that store would
            // reject a directory that holds only these folders.
            let parent = if self.store.is_some() { "hstream-io".into() } else { self.data_dir.join("io") };
            parent.join(self.server_id.to_string())
        };
        self.connectors.tasks_path.clone().unwrap_or_else(own)
    }
}

impl Default for NodeConfig {
    fn default() -> Self {
        NodeConfig {
            bind_address: IpAddr::V4(Ipv4Addr::LOCALHOST),
            port: DEFAULT_PORT,
            internal_port: 6571,
            advertised_address: None,
            store: None,
            data_dir: PathBuf::from("hstream-data"),
            copy_name: None,
            sync: true,
            server_id: 1,
            max_record_size: 1024 * 1024,
            serve_damaged_log: false,
            verify_log: false,
            tokens: Tokens::default(),
            extra_listeners: Vec::new(),
            enable_tls: false,
            tls: None,
            limits: Limits::default(),
            cluster: ClusterConfig::default(),
            http: None,
            http_hosts: Vec::new(),
            connectors: Registry::default(),
            sql: Arc::new(hstream_sql::Sql),
        }
    }
}
