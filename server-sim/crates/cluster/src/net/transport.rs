//! The hook with which the server secures the TCP connections between nodes.

use super::{Net, Socket};
use async_trait::async_trait;
use futures::future::BoxFuture;
use http::Uri;
use hyper_util::rt::TokioIo;
use std::fmt::Debug;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite};

/// A connection between two nodes, with or without TLS.
pub trait NodeStream: AsyncRead + AsyncWrite + Debug + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Debug + Send + Sync + Unpin> NodeStream for T {}

/// Opens both ends of the connections between nodes. The callers limit the time.
#[async_trait]
pub trait NodeTransport: Debug + Send + Sync {
    /// Connects through `net` to the internal port of a node.
    async fn dial(&self, net: &Net, to: SocketAddr) -> io::Result<Box<dyn NodeStream>>;

    /// Opens a connection that the internal port has accepted. Returns `None` after logging why it is refused.
    async fn accept(&self, socket: Socket) -> io::Result<Option<Box<dyn NodeStream>>>;
}

impl Net {
    /// Returns this network with a transport that dials the other nodes. By default they are dialled in plaintext.
    pub fn with_transport(self, transport: Arc<dyn NodeTransport>) -> Net {
        Net { transport: Some(transport), ..self }
    }

    /// Returns the connector for a gRPC client of the node with this internal address.
    pub(crate) fn node_connector(&self, to: SocketAddr) -> NodeConnector {
        NodeConnector { net: self.clone(), to }
    }
}

/// Opens connections to one node.
#[derive(Debug, Clone)]
pub(crate) struct NodeConnector {
    net: Net,
    to: SocketAddr,
}

impl tower::Service<Uri> for NodeConnector {
    type Response = TokioIo<Box<dyn NodeStream>>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let NodeConnector { net, to } = self.clone();
        Box::pin(async move {
            let stream: Box<dyn NodeStream> = match &net.transport {
                Some(transport) => transport.dial(&net, to).await?,
                None => Box::new(net.connect(to).await?),
            };
            Ok(TokioIo::new(stream))
        })
    }
}
