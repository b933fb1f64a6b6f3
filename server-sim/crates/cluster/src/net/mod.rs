//! Opens all sockets of a node and injects network faults in tests.
//!
//! Each node has one [`Net`]. Tests use it to block single peers or to simulate a power loss. Without injected faults
//! it costs one atomic load per read and write.

mod address;
mod connector;
mod datagrams;
pub mod descriptors;
mod listener;
mod peer;
mod socket;
mod switch;
#[cfg(test)]
mod tests;
mod transport;

pub use connector::Connector;
pub use datagrams::Datagrams;
pub use listener::Listener;
pub use peer::Peer;
pub use socket::Socket;
pub use transport::{NodeStream, NodeTransport};

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use switch::Switch;

/// Maximum number of attempts to find a port that is free for both TCP and UDP.
const MAX_BIND_ATTEMPTS: usize = 64;

/// A node's access to the network. Clones share the injected faults.
#[derive(Debug, Clone, Default)]
pub struct Net {
    switch: Arc<Switch>,
    transport: Option<Arc<dyn NodeTransport>>,
}

impl Net {
    /// Creates a network without faults.
    pub fn new() -> Net {
        Net::default()
    }

    /// Opens a TCP listener. Port 0 selects a free port.
    ///
    /// # Errors
    /// Returns any I/O error from the operating system.
    pub fn listen(&self, address: SocketAddr) -> io::Result<Listener> {
        Listener::open(address, &self.switch)
    }

    /// Opens a UDP socket. Port 0 selects a free port.
    ///
    /// # Errors
    /// Returns any I/O error from the operating system.
    pub fn datagrams(&self, address: SocketAddr) -> io::Result<Datagrams> {
        Datagrams::open(address, &self.switch)
    }

    /// Opens a TCP listener and a UDP socket on the same port. Port 0 selects one that is free for both.
    ///
    /// # Errors
    /// Returns any I/O error from the operating system.
    pub fn listen_both(&self, address: SocketAddr) -> io::Result<(Listener, Datagrams)> {
        let mut tries = if address.port() == 0 { MAX_BIND_ATTEMPTS } else { 1 };
        loop {
            tries -= 1;
            let listener = self.listen(address)?;
            match self.datagrams(listener.local_addr()?) {
                Ok(datagrams) => return Ok((listener, datagrams)),
                Err(error) if tries > 0 && error.kind() == io::ErrorKind::AddrInUse => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Opens a TCP connection. The call hangs while the peer is blocked, so the caller needs a timeout.
    ///
    /// # Errors
    /// Returns any I/O error from the operating system.
    pub async fn connect(&self, to: SocketAddr) -> io::Result<Socket> {
        Socket::connect(to, &self.switch).await
    }

    /// Returns a connector for gRPC clients.
    pub fn connector(&self) -> Connector {
        Connector::new(self.switch.clone())
    }

    /// Drops all traffic to and from these addresses. Datagrams are lost, and outgoing connections stall but stay open.
    /// Incoming connections stall only through the peer's `Net`, so block both ends.
    pub fn block(&self, peers: impl IntoIterator<Item = SocketAddr>) {
        self.switch.block(peers);
    }

    /// Reverts [`Net::block`] for these addresses. Stalled connections resume.
    pub fn unblock(&self, peers: impl IntoIterator<Item = SocketAddr>) {
        self.switch.unblock(&peers.into_iter().collect());
    }

    /// Drops all traffic permanently, as after a power loss. Sockets that the node drops afterwards stay open and
    /// silent, so peers are not notified.
    pub fn kill(&self) {
        self.switch.kill();
    }

    /// Whether [`Net::kill`] was called.
    pub fn is_dead(&self) -> bool {
        self.switch.is_dead()
    }

    /// Closes the sockets kept open since [`Net::kill`], as a reboot does. Their ports become free, and peers get a
    /// reset.
    pub fn close_buried(&self) {
        self.switch.close_buried();
    }
}
