//! The pool of gRPC connections to other nodes.

use crate::net::Net;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::transport::{Channel, Endpoint};

/// Maximum number of concurrent long-running calls to other nodes.
const MAX_CALLS: usize = 1024;
/// Flow-control window of one call. Larger messages are sent in pieces.
const STREAM_WINDOW: u32 = 128 * 1024;
/// Flow-control window of a connection, large enough that unread calls never block other calls.
const CONNECTION_WINDOW: u32 = MAX_CALLS as u32 * STREAM_WINDOW;
/// Maximum number of cached connections, well above any cluster size.
const MAX_CHANNELS: usize = 256;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval of keep-alive pings, which both ends send while calls are open. Gossip is slower and misses failures that
/// affect only TCP.
pub const KEEPALIVE: Duration = Duration::from_secs(2);
/// Time after which an unanswered keep-alive ping closes the connection.
pub const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(2);

/// One connection per node, opened on first use and reopened after a failure.
#[derive(Debug)]
pub struct Peers {
    net: Net,
    channels: Mutex<HashMap<SocketAddr, Channel>>,
    permits: Arc<Semaphore>,
}

impl Peers {
    /// Creates a pool that connects through `net`.
    pub fn new(net: Net) -> Self {
        Peers { net, channels: Mutex::default(), permits: Arc::new(Semaphore::new(MAX_CALLS)) }
    }

    /// Returns a permit for one long-running call, or `None` at the limit.
    pub fn place(&self) -> Option<OwnedSemaphorePermit> {
        self.permits.clone().try_acquire_owned().ok()
    }

    /// Returns the channel to the node with this internal address. It connects lazily, on the first call.
    ///
    /// # Errors
    /// Fails if the address does not form a valid URI.
    pub fn channel(&self, address: SocketAddr) -> Result<Channel, tonic::transport::Error> {
        let mut channels = self.channels.lock();
        if let Some(channel) = channels.get(&address) {
            return Ok(channel.clone());
        }
        let endpoint = Endpoint::from_shared(format!("http://{address}"))?
            .connect_timeout(CONNECT_TIMEOUT)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .http2_keep_alive_interval(KEEPALIVE)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT);
        let channel = endpoint.connect_with_connector_lazy(self.net.node_connector(address));
        if channels.len() >= MAX_CHANNELS {
            // Most entries are stale addresses. Calls in progress keep their connections.
            channels.clear();
        }
        channels.insert(address, channel.clone());
        Ok(channel)
    }
}
