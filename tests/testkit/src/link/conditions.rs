//! The network conditions that a link simulates.

use std::net::SocketAddr;
use std::time::Duration;

/// A direction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Way {
    /// What the client sends.
    ToServer,
    /// What the server sends.
    ToClient,
}

/// How a connection ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Ending {
    /// FIN, as from a process that closed its socket.
    Close,
    /// RST, as from a machine that knows nothing of the connection.
    Reset,
    /// Without a word: the server is told by RST, the client never, as when a machine or an address translation on the
    /// way is gone.
    Silence,
}

/// What one direction is like. The default is a good network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Flow {
    /// How long every byte is under way.
    pub latency: Duration,
    /// Up to so much more, drawn anew for every piece; order is kept.
    pub jitter: Duration,
    /// Bytes a second of each connection; `None` is without limit.
    pub bytes_per_second: Option<u64>,
    /// Half-open: what is sent, the end included, is taken and never arrives. A connection that lost something this way
    /// is reset as soon as this is over.
    pub swallow: bool,
    /// Each connection ends so once it has carried this many more bytes.
    pub ends_after: Option<(u64, Ending)>,
}

/// What happens to all connections.
#[derive(Debug, Clone, Copy)]
pub(super) struct Conditions {
    pub(super) to_server: Flow,
    pub(super) to_client: Flow,
    pub(super) frozen: bool,
    pub(super) refusing: bool,
    /// Grows with every cut.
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
