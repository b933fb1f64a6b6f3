//! Normalises socket addresses.

use std::net::SocketAddr;

/// Converts an IPv4-mapped IPv6 address, as reported by a dual-stack socket, to IPv4.
pub(super) fn canonical(address: SocketAddr) -> SocketAddr {
    match address {
        SocketAddr::V6(six) => match six.ip().to_ipv4_mapped() {
            Some(four) => SocketAddr::new(four.into(), six.port()),
            None => address,
        },
        SocketAddr::V4(_) => address,
    }
}
