//! Paths of the TLS key and certificates.

use std::path::PathBuf;

/// Where key and certificates lie. All TLS listeners of a node share them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsFiles {
    /// PEM file with the private key.
    pub key: PathBuf,
    /// PEM file with the certificate and what leads from it to an authority clients know.
    pub certificate: PathBuf,
    /// PEM file with authorities; clients must then show a certificate that one of them signed.
    pub client_authorities: Option<PathBuf>,
}
