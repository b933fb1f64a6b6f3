//! HTTP/2 on the connections of a port, with the same settings for clients and for other nodes.

use crate::connection::Connection;
use hstream_store::background;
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

/// Calls of one connection at a time; further ones wait at the peer. Every consumer and every reader that follows the tail is one call for
/// as long as it lives.
const MAX_CALLS_PER_CONNECTION: u32 = 8192;
/// Calls of one connection that were cancelled before the node got to see them; more end the connection. After a pause of
/// the node a client gives up all that it had under way at once, which must not cost it everything else on the connection.
const MAX_CANCELLED_UNSEEN: usize = 1024;
/// Bytes under way on one call and on one connection before the sender has to wait.
const STREAM_WINDOW: u32 = 1024 * 1024;
const CONNECTION_WINDOW: u32 = 2 * 1024 * 1024;

/// The services of a port behind their layers. They are boxed, so that HTTP/2 is compiled once, and in this crate.
pub type Services = BoxCloneService<http::Request<Body>, http::Response<Body>, Infallible>;

/// Ends when a port is no longer served.
pub type Serving = JoinHandle<Result<(), tonic::transport::Error>>;

/// When the node gives up a silent peer.
#[derive(Debug, Clone, Copy)]
pub struct Keepalive {
    /// The node pings the peer this often.
    pub interval: Duration,
    /// It closes the connection if the answer takes longer.
    pub timeout: Duration,
}

/// Answers the calls on these connections in a task. After `stop` the task ends when the running calls have ended.
pub fn serve(
    services: Services,
    connections: mpsc::Receiver<io::Result<Connection>>,
    keepalive: Keepalive,
    stop: CancellationToken,
) -> Serving {
    let server = Server::builder()
        .max_concurrent_streams(MAX_CALLS_PER_CONNECTION)
        .http2_max_pending_accept_reset_streams(Some(MAX_CANCELLED_UNSEEN))
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .http2_keepalive_interval(Some(keepalive.interval))
        .http2_keepalive_timeout(Some(keepalive.timeout));
    let connections = ReceiverStream::new(connections);
    background::spawn(server.serve_with_incoming_shutdown(services, connections, stop.cancelled_owned()))
}
