//! A node without sockets, for tests on simulated time.

use super::startup_gate::ClientServer;
use super::{Node, NodeConfig, NodeSockets, StartError, Stores};
use crate::connection::{Connection, Peer};
use crate::net::Net;
use futures::future::BoxFuture;
use tokio::io::DuplexStream;
use tokio_util::sync::CancellationToken;

impl Node {
    /// Starts a standalone node that advertises the configured address but opens no socket. With `exclusive`, it
    /// uses `stores` like the embedded store. Otherwise it holds a lease, as on NATS.
    ///
    /// # Errors
    /// [`StartError`].
    #[doc(hidden)]
    pub fn start_in_memory(
        config: NodeConfig,
        stores: Stores,
        exclusive: bool,
    ) -> BoxFuture<'static, Result<Node, StartError>> {
        Box::pin(async move {
            let mut sockets = NodeSockets::unbound(&config);
            let client_server = ClientServer::open(&config, &mut sockets).await;
            Node::open_behind(client_server, config, Net::new(), sockets, stores, None, exclusive).await
        })
    }

    /// Serves a client on an in-memory connection. Closes the connection if the accept queue is full.
    #[doc(hidden)]
    pub fn accept_in_memory(&self, stream: DuplexStream) {
        let peer = Peer { address: self.address, listener: None, close: CancellationToken::new() };
        let _ = self.client_server.accept_queue.try_send(Ok(Connection::inside(stream, peer)));
    }
}
