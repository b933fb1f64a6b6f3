//! TLS between nodes, on the TCP side of the internal port (decision 0121).

mod certificates;
mod connections;
#[cfg(test)]
mod tests;
mod transport;
mod verifier;

pub(crate) use certificates::NodeCertificates;
pub(crate) use transport::InternalTransport;

use serde::Deserialize;
use std::path::PathBuf;

/// The value of `--internal-tls`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum InternalTlsMode {
    Prefer,
    Require,
}

/// The settings of TLS between nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct InternalTls {
    pub(crate) mode: InternalTlsMode,
    pub(crate) key: PathBuf,
    pub(crate) certificate: PathBuf,
    /// The CAs of nodes.
    pub(crate) authorities: PathBuf,
    /// The CAs of clients, which must not be among those of nodes.
    pub(crate) client_authorities: Option<PathBuf>,
}
