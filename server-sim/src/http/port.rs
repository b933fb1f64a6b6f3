//! Accepts and serves connections on the HTTP port.

use super::connection_info::{ConnectionInfo, Transport};
use super::context::HttpContext;
use super::router::router;
use super::socket::{HANDSHAKE_TIMEOUT, WatchedSocket};
use super::upload::Upload;
use crate::limits::LogThrottle;
use crate::net::{Listener, Socket};
use crate::store::{background, memory};
use crate::tls::{HttpAcceptor, TLS_HANDSHAKE};
use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::header::EXPECT;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Semaphore;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tower::ServiceExt as _;

/// Maximum open connections. Further connections are closed immediately.
const MAX_CONNECTIONS: usize = 1024;
/// Interval between HTTP/2 keep-alive pings to an idle peer.
const KEEPALIVE: Duration = Duration::from_secs(30);
/// Time that running requests get to finish when the node stops.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(2);
/// The buffer of an HTTP/1 connection: the library's default size, and the least that holds the longest URL with
/// headers.
const BUFFER_BYTES: usize = 408 << 10;
const MIN_BUFFER_BYTES: usize = 128 << 10;

/// The listening socket with its TLS settings.
pub(crate) struct HttpSocket {
    pub(crate) socket: Listener,
    pub(crate) address: SocketAddr,
    pub(crate) tls: Option<HttpAcceptor>,
}

impl std::fmt::Debug for HttpSocket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HttpSocket").field("address", &self.address).finish_non_exhaustive()
    }
}

/// The HTTP port, served until the node stops or this is dropped.
#[derive(Debug)]
pub(crate) struct HttpPort {
    pub(crate) address: SocketAddr,
    is_secure: bool,
    server: JoinHandle<()>,
}

impl HttpPort {
    /// Starts serving.
    pub(crate) fn open(socket: HttpSocket, context: HttpContext, stop: CancellationToken) -> HttpPort {
        let address = socket.address;
        let is_secure = socket.tls.is_some();
        HttpPort { address, is_secure, server: background::spawn(serve(socket, router(context), stop)) }
    }

    /// Returns the URL for a browser on this machine.
    pub(crate) fn url(&self) -> String {
        let scheme = if self.is_secure { "https" } else { "http" };
        let port = self.address.port();
        match self.address.ip() {
            ip if ip.is_unspecified() => format!("{scheme}://localhost:{port}/"),
            _ => format!("{scheme}://{}/", self.address),
        }
    }

    /// Waits until every request has finished or the grace period is over.
    pub(crate) async fn ended(&mut self) {
        // Cannot fail: the task does not panic, and is aborted only on drop.
        let _ = (&mut self.server).await;
    }
}

impl Drop for HttpPort {
    fn drop(&mut self) {
        self.server.abort();
    }
}

async fn serve(listener: HttpSocket, router: Router, stop: CancellationToken) {
    let HttpSocket { socket, address, tls } = listener;
    let room = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let full = LogThrottle::default();
    let is_local = address.ip().is_loopback();
    let mut connections = JoinSet::new();
    loop {
        let (stream, from) = tokio::select! {
            accepted = socket.accept() => accepted,
            Some(_) = connections.join_next() => continue,
            () = stop.cancelled() => break,
        };
        let Ok(permit) = room.clone().try_acquire_owned() else {
            if let Some(times) = full.due() {
                tracing::warn!(
                    "all {MAX_CONNECTIONS} HTTP connections are taken, and a new one was closed at once{times}"
                );
            }
            continue;
        };
        let router = router.clone();
        let tls = tls.clone();
        let stop = stop.clone();
        let info = ConnectionInfo { is_local, transport: Transport::Plain, from: Some(from) };
        connections.spawn(async move {
            // Connection errors concern only the client.
            let _ = connection(stream, tls, info, router, stop).await;
            drop(permit);
        });
    }
    drop(socket);
    while connections.join_next().await.is_some() {}
}

async fn connection(
    socket: Socket,
    tls: Option<HttpAcceptor>,
    info: ConnectionInfo,
    router: Router,
    stop: CancellationToken,
) -> io::Result<()> {
    let Some(tls) = tls else {
        return answer(socket, info, router, stop).await;
    };
    let mut first = [0];
    timeout(HANDSHAKE_TIMEOUT, socket.peek(&mut first)).await??;
    if first != [TLS_HANDSHAKE] {
        return answer(socket, ConnectionInfo { transport: Transport::LacksTls, ..info }, router, stop).await;
    }
    let stream = timeout(HANDSHAKE_TIMEOUT, tls.accept(socket)).await??;
    let transport = if tls.lacks_certificate(&stream) { Transport::LacksCertificate } else { Transport::Tls };
    answer(stream, ConnectionInfo { transport, ..info }, router, stop).await
}

async fn answer<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
    stream: S,
    info: ConnectionInfo,
    router: Router,
    stop: CancellationToken,
) -> io::Result<()> {
    let service = router.map_request(move |mut request: Request<hyper::body::Incoming>| {
        request.extensions_mut().insert(info);
        let expects = request.headers().contains_key(EXPECT);
        request.map(|body| Body::new(Upload::new(body, expects)))
    });
    let mut builder = Builder::new(TokioExecutor::new());
    builder.http1().timer(TokioTimer::new()).header_read_timeout(HANDSHAKE_TIMEOUT);
    builder.http1().max_buf_size(memory::scaled(BUFFER_BYTES).max(MIN_BUFFER_BYTES));
    builder.http2().timer(TokioTimer::new()).keep_alive_interval(KEEPALIVE);
    let connection =
        builder.serve_connection(TokioIo::new(WatchedSocket::new(stream)), TowerToHyperService::new(service));
    tokio::pin!(connection);
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = stop.cancelled() => {
            connection.as_mut().graceful_shutdown();
            timeout(SHUTDOWN_GRACE, connection).await?
        }
    };
    ended.map_err(io::Error::other)
}
