//! The ports of a node that is stopped, kept for its next run.

use crate::node::NodeConfig;
use socket2::{Domain, Socket, Type};
use std::io;
use std::net::SocketAddr;

/// Bound and never listening: whoever connects is refused, and nobody who asks for any free port is given one of these.
#[derive(Debug, Default)]
pub(super) struct ReservedPorts(#[allow(dead_code, reason = "held open")] Vec<Socket>);

impl ReservedPorts {
    /// Those that a node of this configuration had. One that cannot be kept is only left to chance.
    pub(super) fn of(config: &NodeConfig) -> ReservedPorts {
        let extra = config.extra_listeners.iter().map(|listener| listener.port);
        let ports = [config.port, config.internal_port].into_iter().chain(extra);
        let addresses = ports.map(|port| SocketAddr::new(config.bind_address, port));
        let addresses = addresses.chain(config.http.map(|http| http.address));
        ReservedPorts(addresses.filter_map(|address| keep(address).ok()).collect())
    }
}

fn keep(address: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    // Connections of the last run may still be on their way out.
    #[cfg(unix)]
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}
