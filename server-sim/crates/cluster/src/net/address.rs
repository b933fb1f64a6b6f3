//! Normalises socket addresses.

use std::net::SocketAddr;

/// An address as it is written elsewhere: a socket for both families writes IPv4 ones in IPv6.
pub(super) fn canonical(address: SocketAddr) -> SocketAddr {
    match address {
        SocketAddr::V6(six) => match six.ip().to_ipv4_mapped() {
            Some(four) => SocketAddr::new(four.into(), six.port()),
            None => address,
        },
        SocketAddr::V4(_) => address,
    }
}
