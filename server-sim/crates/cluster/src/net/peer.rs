//! Who is at the other end.

use super::socket::Socket;
use crate::listener::ListenerKey;
use std::net::SocketAddr;
use tokio_util::sync::CancellationToken;
use tonic::transport::server::Connected;

/// Where a call came from.
#[derive(Debug, Clone)]
pub struct Peer {
    /// The other end of the connection.
    pub address: SocketAddr,
    /// Key of the listener it came in through; `None` is the main one.
    pub listener: Option<ListenerKey>,
    /// Closes the connection when cancelled.
    pub close: CancellationToken,
}

/// As it was accepted, without the checks of a node's doors.
impl Connected for Socket {
    type ConnectInfo = Peer;

    fn connect_info(&self) -> Peer {
        Peer { address: self.peer(), listener: None, close: CancellationToken::new() }
    }
}
