//! Properties of the connection that a request arrived on.

use std::net::SocketAddr;

/// How a request came.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ConnectionInfo {
    /// The port listens on loopback.
    pub(super) is_local: bool,
    pub(super) transport: Transport,
    /// The other end of the connection.
    pub(super) from: Option<SocketAddr>,
}

/// What a connection speaks below HTTP.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Transport {
    /// TCP alone, as the port does.
    #[default]
    Plain,
    Tls,
    /// TCP alone, although the port speaks TLS.
    LacksTls,
}
