//! Properties of the connection that a request arrived on.

use std::net::SocketAddr;

/// The connection of a request.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ConnectionInfo {
    /// The port listens on loopback.
    pub(super) is_local: bool,
    pub(super) transport: Transport,
    /// The peer address.
    pub(super) from: Option<SocketAddr>,
}

/// The transport below HTTP.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Transport {
    /// Plain TCP, on a port without TLS.
    #[default]
    Plain,
    Tls,
    /// Plain TCP, on a port that expects TLS.
    LacksTls,
    /// TLS without a client certificate, on a port that expects one except for signed webhooks.
    LacksCertificate,
}
