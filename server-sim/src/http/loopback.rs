//! An in-memory gRPC connection to this node.
//!
//! HTTP handlers use it to get the same limits, authentication, errors and forwarding as any other client.

use super::caller::Caller;
use crate::auth::client_address;
use crate::cluster::ownership::CallKey;
use crate::connection::{Connection, Peer};
use crate::store::memory::scaled;
use hstreamdb_proto::api::h_stream_api_client::HStreamApiClient;
use hyper_util::rt::TokioIo;
use std::io;
use std::net::SocketAddr;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tonic::Request;
use tonic::transport::{Channel, Endpoint};
use tower::service_fn;

/// Buffer size in each direction.
const BUFFER_BYTES: usize = 256 * 1024;
/// The library's default HTTP/2 window of a call. No budget covers the responses in it, so it is scaled twice, to 32
/// KiB under a limit of 256 MiB.
const STREAM_WINDOW: usize = 2 << 20;

/// A factory of gRPC clients for this node.
#[derive(Debug, Clone)]
pub(crate) struct Loopback {
    connections: mpsc::Sender<io::Result<Connection>>,
    /// The peer address that the node reports for these calls.
    from: SocketAddr,
    shared: Channel,
}

impl Loopback {
    /// Creates a loopback that sends its connections to the same queue as the client listeners.
    pub(crate) fn new(connections: mpsc::Sender<io::Result<Connection>>, from: SocketAddr) -> Loopback {
        let shared = connect(connections.clone(), from);
        Loopback { connections, from, shared }
    }

    /// Returns a client for unary calls. These share one connection.
    pub(crate) fn calls(&self) -> HStreamApiClient<Channel> {
        client(self.shared.clone())
    }

    /// Returns the connection of [`Loopback::calls`].
    pub(crate) fn channel(&self) -> Channel {
        self.shared.clone()
    }

    /// Returns a client for a streaming call. It has its own connection, because the node closes connections
    /// whose responses are not read.
    pub(crate) fn stream(&self) -> HStreamApiClient<Channel> {
        client(self.own_channel())
    }

    /// Returns a new connection, like that of [`Loopback::stream`].
    pub(crate) fn own_channel(&self) -> Channel {
        connect(self.connections.clone(), self.from)
    }

    /// Builds a request with the caller's token and address.
    pub(crate) fn request<T>(caller: &Caller, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(Ok(token)) = caller.token.as_ref().map(|value| value.as_bytes().try_into()) {
            request.metadata_mut().insert("authorization", token);
        }
        client_address::attach(request.metadata_mut(), &CallKey::own(), caller.principal.address());
        request
    }
}

fn client(channel: Channel) -> HStreamApiClient<Channel> {
    HStreamApiClient::new(channel).max_decoding_message_size(usize::MAX).max_encoding_message_size(usize::MAX)
}

fn connect(connections: mpsc::Sender<io::Result<Connection>>, from: SocketAddr) -> Channel {
    let connector = service_fn(move |_| {
        let connections = connections.clone();
        async move {
            let (mine, of_node) = tokio::io::duplex(BUFFER_BYTES);
            let peer = Peer { address: from, listener: None, close: CancellationToken::new() };
            let stopped = |_| io::Error::new(io::ErrorKind::ConnectionRefused, "this node has stopped");
            connections.send(Ok(Connection::inside(of_node, peer))).await.map_err(stopped)?;
            Ok::<_, io::Error>(TokioIo::new(mine))
        }
    });
    // The name is never looked up.
    Endpoint::from_static("http://this-node")
        .initial_stream_window_size(u32::try_from(scaled(scaled(STREAM_WINDOW))).ok())
        .connect_with_connector_lazy(connector)
}
