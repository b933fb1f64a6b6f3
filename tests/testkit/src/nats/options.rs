//! Options and configuration files of NATS test servers.

use super::ports::Ports;
use std::{
    fmt::{self, Write as _},
    path::{Path, PathBuf},
};

/// Options for starting NATS servers.
#[derive(Clone)]
pub struct NatsOptions {
    /// Number of servers. More than one form a cluster.
    pub peers: usize,
    /// Whether JetStream is enabled.
    pub jetstream: bool,
    /// How often data is synced to disk: `always`, or a duration such as `10s`. The NATS default is `2m`.
    pub sync_interval: Option<String>,
    /// Maximum message size in bytes. The NATS default is 1 MiB.
    pub max_payload: Option<usize>,
    /// Bytes that each peer may store. Default: about 16 GiB.
    pub max_file_store: Option<u64>,
    /// User and password that clients must present.
    pub user: Option<(String, String)>,
    /// Requires TLS from clients.
    pub tls: Option<NatsTls>,
    /// An executable to use instead of [`nats_binary`](super::nats_binary).
    pub binary: Option<PathBuf>,
    /// Additional lines for each configuration file.
    pub further: String,
}

impl Default for NatsOptions {
    fn default() -> Self {
        NatsOptions {
            peers: 1,
            jetstream: true,
            sync_interval: None,
            max_payload: None,
            max_file_store: None,
            user: None,
            tls: None,
            binary: None,
            further: String::new(),
        }
    }
}

impl NatsOptions {
    /// Options for a store of HStream nodes: the message size limit exceeds the default batch size.
    pub fn for_nodes() -> NatsOptions {
        NatsOptions { max_payload: Some(8 << 20), ..NatsOptions::default() }
    }
}

/// PEM files of NATS servers.
#[derive(Debug, Clone)]
pub struct NatsTls {
    /// Certificate of the servers.
    pub cert: PathBuf,
    /// Private key of the certificate.
    pub key: PathBuf,
    /// Requires client certificates signed by this authority.
    pub client_ca: Option<PathBuf>,
}

impl fmt::Debug for NatsOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NatsOptions")
            .field("peers", &self.peers)
            .field("jetstream", &self.jetstream)
            .field("sync_interval", &self.sync_interval)
            .field("max_payload", &self.max_payload)
            .field("user", &self.user.as_ref().map(|(user, _)| user))
            .field("tls", &self.tls)
            .finish_non_exhaustive()
    }
}

impl NatsOptions {
    /// Renders the configuration file of one peer.
    pub(super) fn file(&self, name: &str, cluster: &str, own: &Ports, all: &[Ports], data: &Path) -> String {
        let mut file = format!(
            "server_name: {name}\nlisten: 127.0.0.1:{}\nhttp: 127.0.0.1:{}\n",
            own.client, own.monitor
        );
        let mut line = |text: String| {
            let _ = writeln!(file, "{text}");
        };
        if self.jetstream {
            let sync = self.sync_interval.as_ref().map(|sync| format!(", sync_interval: {}", quoted(sync)));
            line(format!(
                "jetstream {{ store_dir: {}, max_mem: 256M, max_file: {}{} }}",
                quoted(&data.to_string_lossy()),
                // The limits differ, as they do when each peer derives its limit from free disk space.
                self.max_file_store.unwrap_or(16 << 30) + u64::from(own.client),
                sync.unwrap_or_default()
            ));
        }
        if let Some(bytes) = self.max_payload {
            // NATS requires max_pending to hold at least one message.
            line(format!("max_payload: {bytes}\nmax_pending: {}", bytes.max(64 << 20)));
        }
        if let Some((user, password)) = &self.user {
            line(format!("authorization {{ user: {}, password: {} }}", quoted(user), quoted(password)));
        }
        if let Some(tls) = &self.tls {
            let file = |path: &Path| quoted(&path.to_string_lossy());
            let ca = tls.client_ca.as_deref().map(|ca| format!(", ca_file: {}, verify: true", file(ca)));
            line(format!(
                "tls {{ cert_file: {}, key_file: {}{} }}",
                file(&tls.cert),
                file(&tls.key),
                ca.unwrap_or_default()
            ));
        }
        if all.len() > 1 {
            let routes: Vec<_> = all.iter().map(|peer| format!("nats://127.0.0.1:{}", peer.route)).collect();
            line(format!(
                "cluster {{ name: {cluster}, listen: 127.0.0.1:{}, routes: [{}] }}",
                own.route,
                routes.join(", ")
            ));
        }
        line(self.further.clone());
        file
    }
}

/// Quotes text as a string in the NATS configuration format.
fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}
