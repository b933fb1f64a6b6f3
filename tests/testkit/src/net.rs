//! The network of a test: loopback TCP or, after [`simulate`], connections in memory.
//!
//! [`Link`](crate::Link) and [`RpcProxy`](crate::RpcProxy) work on both. A paused clock needs the simulated network,
//! because it does not wait for the kernel.

use hyper_util::rt::TokioIo;
use std::{
    cell::RefCell,
    collections::BTreeMap,
    future::{poll_fn, ready},
    io,
    net::SocketAddr,
    pin::Pin,
    task::{Context, Poll},
};
use tokio::{
    io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf, duplex},
    net::{TcpListener, TcpSocket, TcpStream},
    sync::mpsc,
};
use tonic::transport::{Channel, server::Connected};

/// The capacity of an in-memory connection in each direction.
pub(crate) const BUFFER_BYTES: usize = 64 * 1024;
/// The listen backlog.
const BACKLOG: u32 = 1024;
/// The simulated network assigns only higher ports.
const MAX_FIXED_PORT: u16 = 1000;

/// The accept queue of each port that has had a listener.
type AcceptQueues = BTreeMap<u16, mpsc::UnboundedSender<DuplexStream>>;

thread_local! {
    static SIMULATED: RefCell<Option<AcceptQueues>> = const { RefCell::new(None) };
}

/// Gives this thread an empty simulated network. It ignores hosts, and a reset looks like a close.
pub fn simulate() {
    SIMULATED.set(Some(AcceptQueues::new()));
}

/// Whether this thread uses a simulated network.
pub fn is_simulated() -> bool {
    SIMULATED.with_borrow(Option::is_some)
}

/// Returns the loopback address of a port.
pub fn local(port: u16) -> SocketAddr {
    ([127, 0, 0, 1], port).into()
}

/// Connects to a port of the simulated network.
///
/// # Errors
/// `ConnectionRefused` if the port has no listener.
pub fn connect_in_memory(port: u16) -> io::Result<DuplexStream> {
    let (client, server) = duplex(BUFFER_BYTES);
    let queued = SIMULATED.with_borrow(|queues| queues.as_ref()?.get(&port)?.send(server).ok());
    queued.map(|()| client).ok_or_else(|| io::ErrorKind::ConnectionRefused.into())
}

/// Returns a gRPC channel to a loopback port. It connects lazily, so the server may be down at the moment.
pub fn channel(port: u16) -> Channel {
    let endpoint = Channel::from_shared(format!("http://{}", local(port))).expect("a valid URI");
    if !is_simulated() {
        return endpoint.connect_lazy();
    }
    endpoint.connect_with_connector_lazy(tower::service_fn(move |_| {
        ready(connect_in_memory(port).map(TokioIo::new))
    }))
}

/// Binds a socket that shares its port, so that one socket can listen while another reserves the port.
pub(crate) fn shared_socket(port: u16) -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.set_reuseport(true)?;
    socket.bind(local(port))?;
    Ok(socket)
}

/// A listening loopback port, and the stream of its connections.
#[derive(Debug)]
pub struct Listener {
    address: SocketAddr,
    queue: AcceptQueue,
}

#[derive(Debug)]
enum AcceptQueue {
    Tcp(TcpListener),
    Memory(mpsc::UnboundedReceiver<DuplexStream>),
}

impl Listener {
    /// Listens on `port`, or on a free port if it is 0. The simulated network never assigns a port twice.
    ///
    /// # Errors
    /// If the port cannot be opened.
    pub fn bind(port: u16) -> io::Result<Listener> {
        SIMULATED.with_borrow_mut(|queues| {
            let Some(queues) = queues else {
                let listener = shared_socket(port)?.listen(BACKLOG)?;
                return Ok(Listener { address: listener.local_addr()?, queue: AcceptQueue::Tcp(listener) });
            };
            let port =
                if port == 0 { queues.keys().copied().fold(MAX_FIXED_PORT, u16::max) + 1 } else { port };
            let (sender, receiver) = mpsc::unbounded_channel();
            queues.insert(port, sender);
            Ok(Listener { address: local(port), queue: AcceptQueue::Memory(receiver) })
        })
    }

    /// Address clients connect to.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Waits for the next connection.
    ///
    /// # Errors
    /// The socket's error, or `AddrInUse` if another listener has taken the simulated port.
    pub async fn accept(&mut self) -> io::Result<Stream> {
        poll_fn(|cx| self.poll_accept(cx)).await
    }

    fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Stream>> {
        match &mut self.queue {
            AcceptQueue::Tcp(listener) => listener.poll_accept(cx).map_ok(|(stream, _)| Stream::Tcp(stream)),
            AcceptQueue::Memory(queue) => queue
                .poll_recv(cx)
                .map(|stream| stream.map(Stream::Memory).ok_or(io::ErrorKind::AddrInUse.into())),
        }
    }
}

impl futures::Stream for Listener {
    type Item = io::Result<Stream>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.poll_accept(cx).map(Some)
    }
}

/// One end of a connection.
#[derive(Debug)]
pub enum Stream {
    /// A socket.
    Tcp(TcpStream),
    /// A connection in memory.
    Memory(DuplexStream),
}

trait Io: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Io for T {}

impl Stream {
    /// Connects on this thread's network.
    ///
    /// # Errors
    /// `ConnectionRefused` if the port has no listener, or another error of the socket.
    pub async fn connect(address: SocketAddr) -> io::Result<Stream> {
        if is_simulated() {
            return connect_in_memory(address.port()).map(Stream::Memory);
        }
        TcpStream::connect(address).await.map(Stream::Tcp)
    }

    /// Disables Nagle's algorithm.
    pub(crate) fn send_without_delay(&self) {
        if let Stream::Tcp(socket) = self {
            let _ = socket.set_nodelay(true);
        }
    }

    /// Makes a socket send RST instead of FIN when it is dropped.
    pub(crate) fn reset_on_drop(&self) {
        if let Stream::Tcp(socket) = self {
            let _ = socket.set_zero_linger();
        }
    }

    fn io(self: Pin<&mut Self>) -> Pin<&mut dyn Io> {
        match self.get_mut() {
            Stream::Tcp(stream) => Pin::new(stream),
            Stream::Memory(stream) => Pin::new(stream),
        }
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.io().poll_read(cx, buffer)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        self.io().poll_write(cx, data)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.io().poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.io().poll_shutdown(cx)
    }
}

impl Connected for Stream {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}
