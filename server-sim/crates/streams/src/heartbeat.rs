//! Sends heartbeats on an HTTP/2 connection while a request is arriving slowly.
//!
//! A client's liveness probe queues behind its own request. Without heartbeats, a node behind a slow link would look
//! dead.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;

/// An empty frame of an unassigned type, which every peer must ignore (RFC 9113, 5.5).
const FRAME: &[u8] = &[0, 0, 0, 0xf7, 0, 0, 0, 0, 0];
/// How long the node receives without sending before a heartbeat is due.
const INTERVAL: Duration = Duration::from_millis(100);
/// Fewer received bytes, such as a consumer's acknowledgements, cause no heartbeat.
const MIN_RECEIVED_BYTES: usize = 2048;

/// A socket that adds heartbeats to the frames of the HTTP/2 library.
#[derive(Debug)]
pub(crate) struct Heartbeats<S> {
    socket: S,
    /// When the first byte arrived after the last write, and how many have arrived since.
    unanswered: Option<(Instant, usize)>,
    writer: Writer,
    /// The rest of a heartbeat that the socket has taken only in part.
    unwritten: &'static [u8],
}

/// The state of the library's output. It flushes only after whole frames.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Writer {
    NotStarted,
    Writing,
    Flushed,
}

impl<S: AsyncWrite + Unpin> Heartbeats<S> {
    pub fn new(socket: S) -> Self {
        Heartbeats { socket, unanswered: None, writer: Writer::NotStarted, unwritten: &[] }
    }

    fn received(&mut self, context: &mut Context<'_>, bytes: usize) {
        let now = Instant::now();
        let (since, received) = self.unanswered.get_or_insert((now, 0));
        *received += bytes;
        if now - *since < INTERVAL || *received < MIN_RECEIVED_BYTES || self.writer != Writer::Flushed {
            return;
        }
        self.unanswered = Some((now, 0));
        if self.unwritten.is_empty() {
            self.unwritten = FRAME;
        }
        // The library's next write or flush continues the heartbeat, or reports the error.
        if let Poll::Ready(Ok(())) = self.poll_heartbeat(context) {
            let _ = Pin::new(&mut self.socket).poll_flush(context);
        }
    }

    fn poll_heartbeat(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unwritten.is_empty() {
            match ready!(Pin::new(&mut self.socket).poll_write(context, self.unwritten))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.unwritten = self.unwritten.get(written..).unwrap_or_default(),
            }
        }
        Poll::Ready(Ok(()))
    }

    fn poll_begin_write(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        (self.writer, self.unanswered) = (Writer::Writing, None);
        self.poll_heartbeat(context)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Heartbeats<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buffer.filled().len();
        ready!(Pin::new(&mut this.socket).poll_read(context, buffer))?;
        this.received(context, buffer.filled().len() - before);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Heartbeats<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        ready!(this.poll_begin_write(context))?;
        Pin::new(&mut this.socket).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        ready!(this.poll_begin_write(context))?;
        Pin::new(&mut this.socket).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(this.poll_heartbeat(context))?;
        if this.writer == Writer::Writing {
            this.writer = Writer::Flushed;
        }
        Pin::new(&mut this.socket).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().socket).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};

    /// Sends two pieces of `bytes` to the node, one interval apart.
    async fn upload(client: &mut DuplexStream, node: &mut Heartbeats<DuplexStream>, bytes: usize) {
        for _ in 0..2 {
            client.write_all(&vec![0; bytes]).await.unwrap();
            node.read_exact(&mut vec![0; bytes]).await.unwrap();
            tokio::time::advance(INTERVAL).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn heartbeats_answer_a_slow_upload_and_never_interrupt_a_frame() {
        let (mut client, node) = tokio::io::duplex(1 << 16);
        let mut node = Heartbeats::new(node);
        node.flush().await.unwrap();
        upload(&mut client, &mut node, 4096).await;
        node.write_all(b"a fr").await.unwrap();
        upload(&mut client, &mut node, 4096).await;
        node.write_all(b"ame").await.unwrap();
        node.flush().await.unwrap();
        upload(&mut client, &mut node, 10).await;
        node.write_all(b"next").await.unwrap();
        node.flush().await.unwrap();
        upload(&mut client, &mut node, 4096).await;
        drop(node);
        let mut received = Vec::new();
        client.read_to_end(&mut received).await.unwrap();
        assert_eq!(received, [&b"a framenext"[..], FRAME].concat());
    }
}
