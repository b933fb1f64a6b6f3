//! Paths of the TLS key and certificates.

use std::path::PathBuf;

/// The paths of the key and certificates, shared by all TLS listeners of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsFiles {
    /// PEM file with the private key.
    pub key: PathBuf,
    /// PEM file with the certificate and its chain.
    pub certificate: PathBuf,
    /// PEM file with CA certificates. Clients must then present a certificate signed by one of them.
    pub client_authorities: Option<PathBuf>,
}
