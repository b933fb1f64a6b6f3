//! Reserves a test server's ports across restarts.

use socket2::{Domain, Socket, Type};
use std::io;
use std::net::{IpAddr, SocketAddr};

/// Port offset between the nodes of one process.
const PORT_STEP: u16 = 10;
/// Maximum attempts to find free ports with that spacing.
const MAX_ATTEMPTS: usize = 64;

/// Reserved ports. The system does not hand them out as free ports, but the server can bind them repeatedly.
#[derive(Debug)]
pub(super) struct Ports {
    /// The lowest port.
    pub(super) first: u16,
    /// Bound but not listening. Linux lets a server listen on the same ports, because both set
    /// `SO_REUSEADDR`. Other systems do not, so there the ports are only chosen, not reserved.
    _kept: Vec<Socket>,
}

impl Ports {
    /// Reserves one port per node, starting at `port`, or at a free port if that is 0.
    ///
    /// # Errors
    /// Operating system errors, such as a port in use or a non-local address.
    pub(super) fn keep(address: IpAddr, port: u16, nodes: u32) -> io::Result<Ports> {
        let mut tries = if port == 0 && nodes > 1 { MAX_ATTEMPTS } else { 1 };
        loop {
            tries -= 1;
            match Ports::keep_from(address, port, nodes) {
                Err(_) if tries > 0 => {}
                kept => return kept,
            }
        }
    }

    fn keep_from(address: IpAddr, port: u16, nodes: u32) -> io::Result<Ports> {
        let lowest = keep_one(address, port)?;
        let first = port_of(&lowest)?;
        let mut kept = vec![lowest];
        for number in 1..nodes {
            let port = u16::try_from(number)
                .ok()
                .and_then(|number| number.checked_mul(PORT_STEP)?.checked_add(first));
            let port = port.ok_or_else(|| {
                io::Error::other("the nodes need ports in steps of 10, which would exceed the highest port")
            })?;
            kept.push(keep_one(address, port)?);
        }
        if !cfg!(target_os = "linux") {
            kept.clear();
        }
        Ok(Ports { first, _kept: kept })
    }
}

fn keep_one(address: IpAddr, port: u16) -> io::Result<Socket> {
    let address = SocketAddr::new(address, port);
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

fn port_of(socket: &Socket) -> io::Result<u16> {
    let address = socket.local_addr()?.as_socket();
    address.map(|address| address.port()).ok_or_else(|| io::Error::other("a socket has no port"))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use std::net::{Ipv4Addr, TcpListener, TcpStream};

    #[test]
    fn reserved_ports_can_be_bound_repeatedly() {
        let ports = Ports::keep(Ipv4Addr::LOCALHOST.into(), 0, 3).unwrap();
        for port in [ports.first, ports.first + 10, ports.first + 20] {
            for _ in 0..2 {
                let refused = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap_err();
                assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
                let server = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
                TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
                drop(server);
            }
        }
    }

    #[test]
    fn reserving_a_port_in_use_fails() {
        let server = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = server.local_addr().unwrap().port();
        let taken = Ports::keep(Ipv4Addr::LOCALHOST.into(), port, 1).unwrap_err();
        assert_eq!(taken.kind(), io::ErrorKind::AddrInUse);
    }
}
