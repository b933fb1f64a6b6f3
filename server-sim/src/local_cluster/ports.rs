//! Reserves the ports of a stopped node for its next run.

use crate::node::NodeConfig;
use socket2::{Domain, Socket, Type};
use std::io;
use std::net::SocketAddr;

/// Sockets that are bound but not listening. Connections are refused, and the system does not hand out the
/// ports as free ones.
#[derive(Debug, Default)]
pub(super) struct ReservedPorts(#[allow(dead_code, reason = "held open")] Vec<Socket>);

impl ReservedPorts {
    /// Reserves the ports of this configuration. Ports that cannot be bound are skipped.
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
    // Connections of the previous run may still be closing.
    #[cfg(unix)]
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}
