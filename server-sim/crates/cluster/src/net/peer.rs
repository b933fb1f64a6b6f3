//! Connection information attached to each call.

use super::socket::Socket;
use crate::listener::ListenerKey;
use std::net::SocketAddr;
use tokio_util::sync::CancellationToken;
use tonic::transport::server::Connected;

/// The origin of a call.
#[derive(Debug, Clone)]
pub struct Peer {
    /// The remote address.
    pub address: SocketAddr,
    /// The key of the listener that accepted the connection; `None` for the main listener.
    pub listener: Option<ListenerKey>,
    /// Closes the connection when cancelled.
    pub close: CancellationToken,
}

/// For sockets that are served directly, without the checks of the node's listeners.
impl Connected for Socket {
    type ConnectInfo = Peer;

    fn connect_info(&self) -> Peer {
        Peer { address: self.peer(), listener: None, close: CancellationToken::new() }
    }
}
