//! The HTTP/2 server, with the same settings for clients and for other nodes.

use crate::connection::Connection;
use crate::limits::PermitPool;
use hstream_store::{background, memory};
use std::convert::Infallible;
use std::io;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::transport::Server;
use tower::util::BoxCloneService;

/// Maximum concurrent calls per connection. Further calls wait at the peer.
///
/// Each consumer and each tailing reader holds one call for its lifetime.
const MAX_CALLS_PER_CONNECTION: u32 = 8192;
/// Maximum calls per connection that are cancelled before they are accepted. More close the connection.
///
/// If the node stalls, a client cancels all its pending calls at once, and that must not end the connection.
const MAX_CANCELLED_UNSEEN: usize = 1024;
/// HTTP/2 flow-control windows per call and per connection, in bytes.
const STREAM_WINDOW: u32 = 1024 * 1024;
const CONNECTION_WINDOW: u32 = 2 * 1024 * 1024;
/// The window of a connection whose client has measured a large bandwidth-delay product.
const LARGE_CONNECTION_WINDOW: u32 = 16 * 1024 * 1024;
/// A node grants one large window for this many bytes of its memory limit, within [`LARGE_WINDOWS`].
const MEMORY_PER_LARGE_WINDOW: usize = 512 << 20;
const LARGE_WINDOWS: std::ops::RangeInclusive<usize> = 1..=32;
/// Largest HTTP/2 frame that a peer may send. Each frame costs a system call, and the default is 16 KiB.
const MAX_FRAME_BYTES: u32 = 128 * 1024;

/// A port's services with their middleware. Boxing them compiles the HTTP/2 server once, in this crate.
pub type Services = BoxCloneService<http::Request<Body>, http::Response<Body>, Infallible>;

/// The handle of the task that serves a port.
pub type Serving = JoinHandle<Result<(), tonic::transport::Error>>;

/// HTTP/2 keepalive settings.
#[derive(Debug, Clone, Copy)]
pub struct Keepalive {
    /// Interval between pings.
    pub interval: Duration,
    /// The connection is closed if a ping is not acknowledged within this time.
    pub timeout: Duration,
}

/// Spawns a task that serves these connections. After `stop`, it ends once the running calls have ended.
pub fn serve(
    services: Services,
    connections: mpsc::Receiver<io::Result<Connection>>,
    keepalive: Keepalive,
    stop: CancellationToken,
) -> Serving {
    // The library sets windows per server, so each size has its own.
    let serve_with_window = |window: u32| {
        let (sender, connections) = mpsc::channel(1);
        let server = Server::builder()
            .max_concurrent_streams(MAX_CALLS_PER_CONNECTION)
            .http2_max_pending_accept_reset_streams(Some(MAX_CANCELLED_UNSEEN))
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(window)
            .max_frame_size(MAX_FRAME_BYTES)
            .http2_keepalive_interval(Some(keepalive.interval))
            .http2_keepalive_timeout(Some(keepalive.timeout));
        let connections = ReceiverStream::new(connections);
        let stop = stop.clone().cancelled_owned();
        (sender, server.serve_with_incoming_shutdown(services.clone(), connections, stop))
    };
    let (standard, serve_standard) = serve_with_window(CONNECTION_WINDOW);
    let (large, serve_large) = serve_with_window(LARGE_CONNECTION_WINDOW);
    background::spawn(async move {
        let distributing = stop.run_until_cancelled(distribute(connections, standard, large));
        let (_, standard, large) = tokio::join!(distributing, serve_standard, serve_large);
        standard.and(large)
    })
}

/// Passes each connection to the server with the right window.
async fn distribute(
    mut connections: mpsc::Receiver<io::Result<Connection>>,
    standard: mpsc::Sender<io::Result<Connection>>,
    large: mpsc::Sender<io::Result<Connection>>,
) {
    let windows =
        (memory::limit().bytes / MEMORY_PER_LARGE_WINDOW).clamp(*LARGE_WINDOWS.start(), *LARGE_WINDOWS.end());
    let windows = PermitPool::new("large windows", windows as u32);
    while let Some(mut connection) = connections.recv().await {
        let is_large = connection.as_mut().is_ok_and(|connection| connection.take_large_window(&windows));
        let server = if is_large { &large } else { &standard };
        if server.send(connection).await.is_err() {
            return;
        }
    }
}
