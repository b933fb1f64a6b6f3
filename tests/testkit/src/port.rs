//! Reserves ports for servers that restart on the same port.

use parking_lot::Mutex;
use socket2::{Domain, Socket, Type};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};

/// A loopback port, TCP and UDP, reserved until this value is dropped.
///
/// No socket that binds to port 0 gets it, in any process. A server can listen on it, exit and listen again. While no
/// server listens, connections are refused.
#[derive(Debug)]
pub struct Port {
    number: u16,
    /// Bound but never listening. Servers can share the port because they also allow address reuse.
    _kept: Socket,
}

impl Port {
    /// Reserves an unused port.
    ///
    /// # Panics
    /// If no port is free.
    pub fn keep() -> Port {
        loop {
            let kept = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
            kept.set_reuse_address(true).expect("an option that every socket has");
            kept.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into()).expect("a free port");
            let number = kept.local_addr().ok().and_then(|address| address.as_socket());
            let number = number.expect("a bound socket has an address").port();
            if UdpSocket::bind((Ipv4Addr::LOCALHOST, number)).is_ok() {
                return Port { number, _kept: kept };
            }
        }
    }

    /// Returns the port number.
    pub fn number(&self) -> u16 {
        self.number
    }
}

/// Reserves a [`Port`] until this process exits, and returns its number.
pub fn free_port() -> u16 {
    static RESERVED: Mutex<Vec<Port>> = Mutex::new(Vec::new());
    let port = Port::keep();
    let number = port.number();
    RESERVED.lock().push(port);
    number
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        io::ErrorKind,
        net::{TcpListener, TcpStream},
    };

    #[test]
    fn kept_port_can_be_bound_only_with_address_reuse() {
        let port = Port::keep();
        let address = (Ipv4Addr::LOCALHOST, port.number());
        assert_eq!(TcpStream::connect(address).unwrap_err().kind(), ErrorKind::ConnectionRefused);
        let server = TcpListener::bind(address).unwrap();
        let _client = TcpStream::connect(address).unwrap();
        drop(server.accept().unwrap());
        drop(server);
        let other = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        let taken = other.bind(&SocketAddr::from(address).into()).unwrap_err();
        assert_eq!(taken.kind(), ErrorKind::AddrInUse);
    }
}
