//! Accepts connections and validates them before they reach the gRPC server.
//!
//! A connection must complete its TLS handshake, if the listener requires one, and send the HTTP/2 preface
//! within a deadline. Otherwise it is closed. Each connection opens in its own task, so a slow peer does not
//! delay others.

use crate::heartbeat::Heartbeats;
use crate::limits::{Limits, LogThrottle, PermitPool};
use crate::preface::Preface;
use bytes::Bytes;
use hstream_cluster::listener::ListenerKey;
pub use hstream_cluster::net::Peer;
use hstream_cluster::net::{Listener, Socket};
use hstream_cluster::net::{NodeStream, NodeTransport};
use hstream_store::background;
use std::future::Future as _;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tonic::transport::server::Connected;

/// A listening socket and its TLS settings.
pub struct ListenSocket {
    /// The socket.
    pub socket: Listener,
    /// The listener's key, or `None` for the main listener.
    pub key: Option<ListenerKey>,
    /// Present when connections start with a TLS handshake.
    pub tls: Option<TlsAcceptor>,
}

impl std::fmt::Debug for ListenSocket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ListenSocket")
            .field("key", &self.key)
            .field("tls", &self.tls.is_some())
            .finish_non_exhaustive()
    }
}

/// State shared by a node's listeners: the connection limit and the channel for opened connections.
#[derive(Debug)]
pub struct Acceptor {
    room: Arc<PermitPool>,
    opening: Duration,
    full: LogThrottle,
    refused: LogThrottle,
    opened: mpsc::Sender<io::Result<Connection>>,
}

impl Acceptor {
    /// Creates an acceptor that sends opened connections to `opened`.
    pub fn new(limits: &Limits, opened: mpsc::Sender<io::Result<Connection>>) -> Arc<Self> {
        Arc::new(Acceptor {
            room: Arc::new(PermitPool::new("connections", limits.max_connections)),
            opening: limits.opening,
            full: LogThrottle::default(),
            refused: LogThrottle::default(),
            opened,
        })
    }

    /// Counts a new connection, or warns that the limit is reached.
    pub fn admit(&self) -> Option<OwnedSemaphorePermit> {
        let permit = self.room.take();
        if permit.is_none()
            && let Some(times) = self.full.due()
        {
            let max = self.room.capacity();
            tracing::warn!(
                "all {max} connections are taken, and a new one was closed at once: raise --max-connections \
                 or check which clients hold them{times}"
            );
        }
        permit
    }

    /// Like [`ListenSocket::serve`], for the internal port.
    pub async fn serve_nodes(self: Arc<Self>, socket: Listener, transport: Arc<dyn NodeTransport>) {
        serve(socket, None, Handshake::Node(transport), self).await;
    }

    /// Returns the permit pool that limits connections.
    pub fn permits(&self) -> Arc<PermitPool> {
        self.room.clone()
    }
}

impl ListenSocket {
    /// Accepts connections until the receiver of opened connections is dropped.
    pub async fn serve(self, threshold: Arc<Acceptor>) {
        let handshake = self.tls.map_or(Handshake::None, Handshake::Tls);
        serve(self.socket, self.key, handshake, threshold).await;
    }
}

/// The step between accepting a socket and reading the preface.
#[derive(Clone)]
enum Handshake {
    None,
    Tls(TlsAcceptor),
    Node(Arc<dyn NodeTransport>),
}

impl Handshake {
    /// Returns `None` if the connection is refused, and the reason has been logged.
    async fn run(self, socket: Socket) -> io::Result<Option<Transport>> {
        Ok(match self {
            Handshake::None => Some(Transport::Plain(socket)),
            Handshake::Tls(acceptor) => Some(Transport::Tls(Box::new(acceptor.accept(socket).await?))),
            Handshake::Node(transport) => transport.accept(socket).await?.map(Transport::Node),
        })
    }
}

async fn serve(listener: Listener, key: Option<ListenerKey>, handshake: Handshake, threshold: Arc<Acceptor>) {
    loop {
        let (socket, address) = tokio::select! {
            accepted = listener.accept() => accepted,
            () = threshold.opened.closed() => return,
        };
        // Close the socket so that the client fails fast instead of waiting in the backlog.
        let Some(room) = threshold.admit() else { continue };
        let peer = Peer { address, listener: key.clone(), close: CancellationToken::new() };
        background::spawn(open(socket, peer, handshake.clone(), room, threshold.clone()));
    }
}

async fn open(
    socket: Socket,
    peer: Peer,
    handshake: Handshake,
    room: OwnedSemaphorePermit,
    threshold: Arc<Acceptor>,
) {
    let address = peer.address;
    let opening = async {
        let Some(mut transport) = handshake.run(socket).await? else { return Ok(None) };
        let preface = Preface::read(&mut transport).await?;
        Ok::<_, io::Error>(Some((transport, preface)))
    };
    let refusal = tokio::select! {
        () = threshold.opened.closed() => return,
        outcome = tokio::time::timeout(threshold.opening, opening) => match outcome {
            Ok(Ok(None)) => return,
            Ok(Ok(Some((transport, preface)))) => {
                let connection = Connection::new(transport, preface, peer, Some(room));
                // Fails only when the node is stopping.
                let _ = threshold.opened.send(Ok(connection)).await;
                return;
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("the handshake did not complete within {:?}", threshold.opening),
        },
    };
    if let Some(times) = threshold.refused.due() {
        tracing::info!("connection from {address} closed: {refusal}{times}");
    }
}

#[derive(Debug)]
enum Transport {
    Plain(Socket),
    /// An in-process connection.
    Inside(DuplexStream),
    Tls(Box<TlsStream<Socket>>),
    /// A connection from another node.
    Node(Box<dyn NodeStream>),
}

macro_rules! on_transport {
    ($transport:expr, $stream:ident => $call:expr) => {
        match $transport {
            Transport::Plain($stream) => {
                let $stream = Pin::new($stream);
                $call
            }
            Transport::Inside($stream) => {
                let $stream = Pin::new($stream);
                $call
            }
            Transport::Node($stream) => {
                let $stream = Pin::new($stream);
                $call
            }
            Transport::Tls($stream) => {
                let $stream = Pin::new(&mut **$stream);
                $call
            }
        }
    };
}

impl AsyncRead for Transport {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        on_transport!(self.get_mut(), stream => stream.poll_read(context, buffer))
    }
}

impl AsyncWrite for Transport {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        on_transport!(self.get_mut(), stream => stream.poll_write(context, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        on_transport!(self.get_mut(), stream => stream.poll_write_vectored(context, slices))
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Transport::Plain(stream) => stream.is_write_vectored(),
            Transport::Inside(stream) => stream.is_write_vectored(),
            Transport::Tls(stream) => stream.is_write_vectored(),
            Transport::Node(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        on_transport!(self.get_mut(), stream => stream.poll_flush(context))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        on_transport!(self.get_mut(), stream => stream.poll_shutdown(context))
    }
}

/// An open connection. Reads first replay the preface that validation consumed.
#[derive(Debug)]
pub struct Connection {
    transport: Heartbeats<Transport>,
    /// The part of the preface that has not been replayed yet.
    unread: Bytes,
    wants_large_window: bool,
    large_window: Option<OwnedSemaphorePermit>,
    peer: Peer,
    closed: Pin<Box<WaitForCancellationFutureOwned>>,
    /// `None` for an in-process connection.
    _room: Option<OwnedSemaphorePermit>,
}

impl Connection {
    /// Wraps an in-process stream. Its preface has not been consumed, so none is replayed.
    pub fn inside(stream: DuplexStream, peer: Peer) -> Connection {
        Connection::new(Transport::Inside(stream), Preface::default(), peer, None)
    }

    fn new(
        transport: Transport,
        preface: Preface,
        peer: Peer,
        room: Option<OwnedSemaphorePermit>,
    ) -> Connection {
        Connection {
            transport: Heartbeats::new(transport),
            unread: preface.bytes,
            wants_large_window: preface.wants_large_window,
            large_window: None,
            closed: Box::pin(peer.close.clone().cancelled_owned()),
            peer,
            _room: room,
        }
    }

    /// Takes one of the node's large flow-control windows, if the client has asked for one and one is free.
    pub(crate) fn take_large_window(&mut self, windows: &PermitPool) -> bool {
        self.large_window = self.wants_large_window.then(|| windows.take()).flatten();
        self.large_window.is_some()
    }

    /// Fails if the connection was told to close. Otherwise registers the waker for that event.
    fn check(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        match self.closed.as_mut().poll(context) {
            Poll::Pending => Ok(()),
            Poll::Ready(()) => {
                Err(io::Error::new(io::ErrorKind::ConnectionAborted, "the peer did not read its responses"))
            }
        }
    }
}

impl Connected for Connection {
    type ConnectInfo = Peer;

    fn connect_info(&self) -> Peer {
        self.peer.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        this.check(context)?;
        if !this.unread.is_empty() {
            buffer.put_slice(&this.unread.split_to(this.unread.len().min(buffer.remaining())));
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut this.transport).poll_read(context, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        this.check(context)?;
        Pin::new(&mut this.transport).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        this.check(context)?;
        Pin::new(&mut this.transport).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.transport.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        this.check(context)?;
        Pin::new(&mut this.transport).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().transport).poll_shutdown(context)
    }
}
