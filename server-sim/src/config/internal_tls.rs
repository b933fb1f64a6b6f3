//! The settings of TLS between nodes, from flags and the configuration file.

use super::file::Server;
use crate::tls::{InternalTls, InternalTlsMode};
use std::path::PathBuf;

/// The flags of TLS between nodes.
#[derive(Debug, clap::Args)]
pub(super) struct InternalTlsFlags {
    /// Use TLS between nodes: prefer also talks to nodes without it, and require refuses them [default: plaintext]
    #[arg(long, value_name = "prefer|require", env = "HSTREAM_INTERNAL_TLS", hide_possible_values = true)]
    internal_tls: Option<InternalTlsMode>,
    /// PEM file with the private key for --internal-tls; all three files are reloaded when they change
    #[arg(long, value_name = "FILE", env = "HSTREAM_INTERNAL_TLS_KEY_PATH")]
    internal_tls_key_path: Option<PathBuf>,
    /// PEM file with the certificate and its chain, which this node presents to other nodes as server and as client
    #[arg(long, value_name = "FILE", env = "HSTREAM_INTERNAL_TLS_CERT_PATH")]
    internal_tls_cert_path: Option<PathBuf>,
    /// PEM file with the CAs of nodes; every certificate that they sign admits a node
    #[arg(long, value_name = "FILE", env = "HSTREAM_INTERNAL_TLS_CA_PATH")]
    internal_tls_ca_path: Option<PathBuf>,
}

impl InternalTlsFlags {
    /// Merges flags and file. `client_authorities` is the value of `--tls-ca-path`.
    ///
    /// # Errors
    /// A one-sentence message if only some of the four settings are given.
    pub(super) fn over(
        &self,
        file: &Server,
        client_authorities: Option<PathBuf>,
    ) -> Result<Option<InternalTls>, String> {
        let mode = self.internal_tls.or(file.internal_tls);
        let key = self.internal_tls_key_path.clone().or(file.internal_tls_key_path.clone());
        let certificate = self.internal_tls_cert_path.clone().or(file.internal_tls_cert_path.clone());
        let authorities = self.internal_tls_ca_path.clone().or(file.internal_tls_ca_path.clone());
        if mode.is_none() && key.is_none() && certificate.is_none() && authorities.is_none() {
            return Ok(None);
        }
        let missing = |flag: &str| format!("TLS between nodes also needs {flag}");
        Ok(Some(InternalTls {
            mode: mode.ok_or_else(|| missing("--internal-tls prefer or --internal-tls require"))?,
            key: key.ok_or_else(|| missing("--internal-tls-key-path"))?,
            certificate: certificate.ok_or_else(|| missing("--internal-tls-cert-path"))?,
            authorities: authorities.ok_or_else(|| missing("--internal-tls-ca-path"))?,
            client_authorities,
        }))
    }
}
