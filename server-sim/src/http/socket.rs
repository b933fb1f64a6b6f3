//! A socket wrapper that disconnects clients that never begin a request or stop reading, and adds a message to the
//! HTTP library's own error responses.

use super::problem::Problem;
use axum::http::StatusCode;
use bytes::{Buf as _, Bytes};
use std::future::Future;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

/// Timeout for each of: the first bytes, the TLS handshake, and the headers of a request.
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The HTTP library starts no timer until the first bytes either complete this or differ from it.
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// A client that reads nothing for this long is disconnected, because its pending response holds memory.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// After an error response, the rest of the request is drained for this long. Closing earlier could discard
/// the response.
const LINGER: Duration = Duration::from_secs(2);

/// The error responses that the HTTP library sends without a body, and the message for each.
const BARE_RESPONSES: [(&[u8], StatusCode, &str); 3] = [
    (b"HTTP/1.1 400 ", StatusCode::BAD_REQUEST, "this is not an HTTP request"),
    (b"HTTP/1.1 414 ", StatusCode::URI_TOO_LONG, "the address is too long: at most 65534 bytes are possible"),
    (
        b"HTTP/1.1 431 ",
        StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE,
        "the request has too many headers or too long ones: at most 100 are possible",
    ),
];
const WITHOUT_TEXT: &[u8] = b"\r\ncontent-length: 0\r\n";

/// A socket with timeouts that replaces bodiless error responses.
#[derive(Debug)]
pub(super) struct WatchedSocket<S> {
    inner: S,
    /// The rest of the preface and its deadline, while the HTTP version is unknown.
    preface: Option<(&'static [u8], Pin<Box<Sleep>>)>,
    /// Runs while writes are blocked.
    stall: Option<Pin<Box<Sleep>>>,
    /// The unsent part of an error response. Nothing is sent after it.
    refusal: Option<Bytes>,
    linger: Option<Pin<Box<Sleep>>>,
}

impl<S> WatchedSocket<S> {
    pub(super) fn new(inner: S) -> WatchedSocket<S> {
        let preface = Some((HTTP2_PREFACE, Box::pin(sleep(HANDSHAKE_TIMEOUT))));
        WatchedSocket { inner, preface, stall: None, refusal: None, linger: None }
    }

    /// Passes on the outcome of a write, or fails if writes have been blocked for too long.
    fn watch<T>(&mut self, context: &mut Context<'_>, outcome: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if outcome.is_ready() {
            self.stall = None;
            return outcome;
        }
        let stall = self.stall.get_or_insert_with(|| Box::pin(sleep(WRITE_TIMEOUT)));
        ready!(stall.as_mut().poll(context));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

/// Returns the replacement for a bodiless error response. A body never matches, because JSON escapes CRLF.
fn with_text(head: &[u8]) -> Option<Bytes> {
    let (_, status, text) = BARE_RESPONSES.iter().find(|(begin, ..)| head.starts_with(begin))?;
    head.windows(WITHOUT_TEXT.len()).find(|part| *part == WITHOUT_TEXT)?;
    let body = serde_json::to_string(&Problem::new(*status, text)).ok()?;
    let reason = status.canonical_reason().unwrap_or_default();
    let status = status.as_u16();
    let length = body.len();
    let answer = format!(
        "HTTP/1.1 {status} {reason}\r\ncontent-type: application/json\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n{body}"
    );
    Some(answer.into())
}

impl<S: AsyncRead + Unpin> AsyncRead for WatchedSocket<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        let before = into.filled().len();
        let outcome = Pin::new(&mut this.inner).poll_read(context, into);
        let Some((rest, deadline)) = &mut this.preface else { return outcome };
        if outcome.is_pending() {
            ready!(deadline.as_mut().poll(context));
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        match rest.strip_prefix(into.filled().get(before..).unwrap_or_default()) {
            Some(left) if !left.is_empty() => *rest = left,
            _ => this.preface = None,
        }
        outcome
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for WatchedSocket<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = &mut *self;
        if this.refusal.is_none() {
            this.refusal = with_text(bytes);
        }
        let Some(mut refusal) = this.refusal.take() else {
            let outcome = Pin::new(&mut this.inner).poll_write(context, bytes);
            return this.watch(context, outcome);
        };
        while !refusal.is_empty() {
            let outcome = Pin::new(&mut this.inner).poll_write(context, &refusal);
            match this.watch(context, outcome) {
                Poll::Ready(written) => refusal.advance(written?.min(refusal.len())),
                Poll::Pending => {
                    this.refusal = Some(refusal);
                    return Poll::Pending;
                }
            }
        }
        this.refusal = Some(refusal);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let first = parts.iter().find(|part| !part.is_empty());
        if let Some(first) = first
            && (self.refusal.is_some() || with_text(first).is_some())
        {
            return self.poll_write(context, first);
        }
        let outcome = Pin::new(&mut self.inner).poll_write_vectored(context, parts);
        self.watch(context, outcome)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let outcome = Pin::new(&mut self.inner).poll_flush(context);
        self.watch(context, outcome)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if this.linger.is_none() {
            let outcome = Pin::new(&mut this.inner).poll_shutdown(context);
            ready!(this.watch(context, outcome))?;
            if this.refusal.is_none() {
                return Poll::Ready(Ok(()));
            }
        }
        let linger = this.linger.get_or_insert_with(|| Box::pin(sleep(LINGER)));
        while linger.as_mut().poll(context).is_pending() {
            let mut thrown_away = [0; 4096];
            let mut thrown_away = ReadBuf::new(&mut thrown_away);
            let read = ready!(Pin::new(&mut this.inner).poll_read(context, &mut thrown_away));
            if read.is_err() || thrown_away.filled().is_empty() {
                break;
            }
        }
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    #[tokio::test(start_paused = true)]
    async fn reads_time_out_only_while_the_http_version_is_unknown() {
        for (sent, times_out) in
            [(&b""[..], true), (b"PRI * ", true), (b"PRI /", false), (HTTP2_PREFACE, false)]
        {
            let (mut client, server) = duplex(64);
            let mut socket = WatchedSocket::new(server);
            client.write_all(sent).await.unwrap();
            for _ in sent {
                socket.read_u8().await.unwrap();
            }
            let next = tokio::time::timeout(2 * HANDSHAKE_TIMEOUT, socket.read_u8()).await;
            let error = next.ok().map(|read| read.unwrap_err().kind());
            assert_eq!(error, times_out.then_some(io::ErrorKind::TimedOut), "{sent:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_client_times_out_and_slow_client_does_not() {
        let (server, mut client) = duplex(10);
        let mut server = WatchedSocket::new(server);
        let writing = tokio::spawn(async move { server.write_all(&[7; 50]).await });
        for _ in 0..3 {
            sleep(WRITE_TIMEOUT - Duration::from_secs(1)).await;
            client.read_exact(&mut [0; 10]).await.unwrap();
        }
        let began = tokio::time::Instant::now();
        assert_eq!(writing.await.unwrap().unwrap_err().kind(), io::ErrorKind::TimedOut);
        assert!(began.elapsed() <= WRITE_TIMEOUT, "{:?}", began.elapsed());
    }

    #[tokio::test]
    async fn empty_error_response_gets_a_json_body_and_others_are_unchanged() {
        let own = "HTTP/1.1 431 X\r\ncontent-length: 2\r\n\r\n{}";
        let bare = "HTTP/1.1 431 X\r\ncontent-length: 0\r\n\r\n";
        let mut reported = Vec::new();
        for head in [own, bare] {
            let (server, mut client) = duplex(7);
            let mut server = WatchedSocket::new(server);
            tokio::spawn(async move {
                server.write_all(head.as_bytes()).await.unwrap();
                server.shutdown().await.unwrap();
            });
            let mut answer = String::new();
            client.read_to_string(&mut answer).await.unwrap();
            reported.push(answer);
        }
        assert_eq!(reported[0], own);
        let (head, body) = reported[1].split_once("\r\n\r\n").unwrap();
        assert!(head.starts_with("HTTP/1.1 431 Request Header Fields Too Large\r\n"), "{head}");
        assert!(head.contains(&format!("content-length: {}\r\n", body.len())), "{head}");
        let body: serde_json::Value = serde_json::from_str(body).unwrap();
        assert_eq!(body["code"], 431);
    }
}
