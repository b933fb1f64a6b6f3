//! A TCP connection with fault injection.

use super::switch::{Direction, Switch, WaitSlot};
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// A TCP connection of a node.
#[derive(Debug)]
pub struct Socket {
    /// Taken only by `drop`.
    stream: Option<TcpStream>,
    peer: SocketAddr,
    slot: WaitSlot,
}

impl Socket {
    /// Connects, and waits while the switch blocks the peer.
    pub(super) async fn connect(to: SocketAddr, switch: &Arc<Switch>) -> io::Result<Socket> {
        let slot = WaitSlot::new(switch.clone());
        slot.until_reachable(to).await;
        let connected = TcpStream::connect(to).await;
        // Withhold the result if the peer was blocked meanwhile.
        slot.until_reachable(to).await;
        let stream = connected?;
        stream.set_nodelay(true)?;
        Ok(Socket::new(stream, to, slot))
    }

    pub(super) fn new(stream: TcpStream, peer: SocketAddr, slot: WaitSlot) -> Socket {
        Socket { stream: Some(stream), peer, slot }
    }

    /// Returns the remote address.
    pub fn peer(&self) -> SocketAddr {
        self.peer
    }

    /// Waits for data and copies it without consuming it. Returns the number of bytes.
    ///
    /// # Errors
    /// Returns any I/O error from the operating system.
    pub async fn peek(&self, buffer: &mut [u8]) -> io::Result<usize> {
        match &self.stream {
            Some(stream) => stream.peek(buffer).await,
            None => Err(io::ErrorKind::NotConnected.into()),
        }
    }

    /// Probes the peer after each `interval` of silence, for protocols without pings.
    ///
    /// # Errors
    /// Returns any I/O error from the operating system.
    pub fn set_keepalive(&self, interval: Duration) -> io::Result<()> {
        let keepalive = TcpKeepalive::new().with_time(interval).with_interval(interval);
        self.stream.as_ref().map_or(Ok(()), |stream| SockRef::from(stream).set_tcp_keepalive(&keepalive))
    }

    pub(super) fn set_nodelay(&self) -> io::Result<()> {
        self.stream.as_ref().map_or(Ok(()), |stream| stream.set_nodelay(true))
    }

    fn poll_stream(
        &mut self,
        direction: Direction,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<Pin<&mut TcpStream>>> {
        ready!(self.slot.poll_passable(self.peer, direction, context));
        Poll::Ready(match &mut self.stream {
            Some(stream) => Ok(Pin::new(stream)),
            None => Err(io::ErrorKind::NotConnected.into()),
        })
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.get_mut().poll_stream(Direction::In, context))?.poll_read(context, buffer)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.get_mut().poll_stream(Direction::Out, context))?.poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.get_mut().poll_stream(Direction::Out, context))?.poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.as_ref().is_some_and(TcpStream::is_write_vectored)
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.get_mut().poll_stream(Direction::Out, context))?.poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.get_mut().poll_stream(Direction::Out, context))?.poll_shutdown(context)
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        if let Some(stream) = self.stream.take() {
            self.slot.switch.end_connection(stream, self.peer);
        }
    }
}
