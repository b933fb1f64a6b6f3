//! A UDP socket with fault injection.

use super::address::canonical;
use super::switch::Switch;
use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::net::UdpSocket;

/// A UDP socket of a node.
#[derive(Debug)]
pub struct Datagrams {
    /// Taken only by `drop`.
    socket: Option<UdpSocket>,
    /// Whether the socket is IPv6, which needs IPv4 addresses in mapped form.
    both: bool,
    switch: Arc<Switch>,
}

impl Datagrams {
    pub(super) fn open(address: SocketAddr, switch: &Arc<Switch>) -> io::Result<Datagrams> {
        let socket = std::net::UdpSocket::bind(address)?;
        socket.set_nonblocking(true)?;
        let both = address.is_ipv6();
        Ok(Datagrams { socket: Some(UdpSocket::from_std(socket)?), both, switch: switch.clone() })
    }

    fn socket(&self) -> io::Result<&UdpSocket> {
        self.socket.as_ref().ok_or_else(|| io::ErrorKind::NotConnected.into())
    }

    /// Returns the local address.
    ///
    /// # Errors
    /// Returns any I/O error from the operating system.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket()?.local_addr()
    }

    /// Sends a datagram. Delivery is not guaranteed.
    ///
    /// # Errors
    /// Returns any I/O error from the operating system.
    pub async fn send_to(&self, datagram: &[u8], to: SocketAddr) -> io::Result<()> {
        if !self.switch.loses(to) {
            let to = match to {
                SocketAddr::V4(four) if self.both => {
                    SocketAddr::new(four.ip().to_ipv6_mapped().into(), four.port())
                }
                to => to,
            };
            self.socket()?.send_to(datagram, to).await?;
        }
        Ok(())
    }

    /// Receives a datagram, truncated to the size of `buffer`. Cancel safe.
    ///
    /// # Errors
    /// Returns any I/O error from the operating system. The socket stays usable.
    pub async fn recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        loop {
            let (length, from) = self.socket()?.recv_from(buffer).await?;
            let from = canonical(from);
            if !self.switch.loses(from) {
                return Ok((length, from));
            }
            if self.switch.is_dead() {
                pending::<()>().await;
            }
        }
    }
}

impl Drop for Datagrams {
    fn drop(&mut self) {
        if let Some(socket) = self.socket.take() {
            self.switch.end_datagrams(socket);
        }
    }
}
