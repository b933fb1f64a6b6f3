//! The network conditions that a link simulates.

use std::net::SocketAddr;
use std::time::Duration;

/// A direction of traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Way {
    /// From the client to the server.
    ToServer,
    /// From the server to the client.
    ToClient,
}

/// The way in which a connection ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Ending {
    /// FIN, as from a process that closed its socket.
    Close,
    /// RST, as from a host that has no state for the connection.
    Reset,
    /// The server gets an RST and the client gets nothing, as when a host or a NAT entry on the path disappears.
    Silence,
    /// The client gets an RST and the server gets nothing.
    Orphan,
    /// Neither side gets anything, as behind a hung proxy. Both sockets stay open until the next cut.
    Stall,
}

/// The conditions in one direction. The default is a healthy network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Flow {
    /// The delay of every byte.
    pub latency: Duration,
    /// Maximum additional delay, chosen at random for each chunk. Order is preserved.
    pub jitter: Duration,
    /// Bandwidth of all connections together. `None` means unlimited.
    pub bytes_per_second: Option<u64>,
    /// Half-open: data and FIN are accepted but never arrive. A connection that lost data this way is reset when the
    /// setting is turned off.
    pub swallow: bool,
    /// Ends each connection in the given way after it has carried this many more bytes.
    pub ends_after: Option<(u64, Ending)>,
}

impl Flow {
    /// The bytes that one connection can have in this direction: a queue, and the bandwidth-delay product.
    pub(super) fn capacity(&self) -> usize {
        const QUEUE_BYTES: usize = 512 * 1024;
        const UNLIMITED_BYTES_PER_SECOND: u64 = 256 << 20;
        let rate = self.bytes_per_second.unwrap_or(UNLIMITED_BYTES_PER_SECOND);
        QUEUE_BYTES + (rate as f64 * self.latency.as_secs_f64()) as usize
    }
}

/// The conditions shared by all connections.
#[derive(Debug, Clone, Copy)]
pub(super) struct Conditions {
    pub(super) to_server: Flow,
    pub(super) to_client: Flow,
    pub(super) frozen: bool,
    pub(super) refusing: bool,
    /// Incremented by every cut.
    pub(super) cuts: u64,
    pub(super) cut: Ending,
    pub(super) target: SocketAddr,
}

impl Conditions {
    pub(super) fn flow(&self, way: Way) -> Flow {
        match way {
            Way::ToServer => self.to_server,
            Way::ToClient => self.to_client,
        }
    }
}
