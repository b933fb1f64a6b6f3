//! Reserves the ports of a node for its later runs.

use crate::node::NodeConfig;
use socket2::{Domain, Socket, Type};
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};

/// Maximum attempts to find a port that is free for both TCP and UDP.
const MAX_CHOICES: usize = 16;

/// Sockets that are bound but not listening. Connections are refused, and the system does not hand out the
/// ports as free ones.
#[derive(Debug, Default)]
pub(super) struct ReservedPorts(#[allow(dead_code, reason = "held open")] Vec<Socket>);

impl ReservedPorts {
    /// Replaces each port 0 with a free port, and reserves it for all runs of the node. A port that is reserved only
    /// after a stop can go to another process while the node shuts down.
    ///
    /// Only Linux lets a node listen on a reserved port. Elsewhere, and if a port cannot be reserved, it stays 0.
    pub(super) fn choose(config: &mut NodeConfig) -> ReservedPorts {
        let mut sockets = Vec::new();
        let mut choose = |host: IpAddr, port: u16| {
            let attempts = if port == 0 && cfg!(target_os = "linux") { MAX_CHOICES } else { 0 };
            (0..attempts).find_map(|_| keep_any(host)).map_or(port, |(socket, port)| {
                sockets.push(socket);
                port
            })
        };
        let extra = config.extra_listeners.iter_mut().map(|listener| &mut listener.port);
        for port in [&mut config.port, &mut config.internal_port].into_iter().chain(extra) {
            *port = choose(config.bind_address, *port);
        }
        if let Some(http) = &mut config.http {
            http.address.set_port(choose(http.address.ip(), http.address.port()));
        }
        ReservedPorts(sockets)
    }

    /// Reserves the ports of this configuration. Ports that cannot be bound are skipped.
    pub(super) fn of(config: &NodeConfig) -> ReservedPorts {
        let extra = config.extra_listeners.iter().map(|listener| listener.port);
        let ports = [config.port, config.internal_port].into_iter().chain(extra);
        let addresses = ports.map(|port| SocketAddr::new(config.bind_address, port));
        let addresses = addresses.chain(config.http.map(|http| http.address));
        ReservedPorts(addresses.filter_map(|address| keep(address).ok()).collect())
    }
}

/// Reserves a TCP port that is also free for UDP, which the internal port needs.
fn keep_any(host: IpAddr) -> Option<(Socket, u16)> {
    let socket = keep(SocketAddr::new(host, 0)).ok()?;
    let address = socket.local_addr().ok()?.as_socket()?;
    UdpSocket::bind(address).ok().map(|_| (socket, address.port()))
}

fn keep(address: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    // Connections of the previous run may still be closing.
    #[cfg(unix)]
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}
