//! Opens connections to nodes.

use super::{
    address::NodeAddress,
    authorized::Authorized,
    certificates::Certificates,
    connection_state::{ConnectionState, ConnectionTracker, MonitoredSocket},
    dns::Resolver,
    headers::CallHeaders,
    identity::Identity,
};
use crate::{
    error::{Error, ErrorKind, Result},
    metrics::Metrics,
};
use futures::future::BoxFuture;
use hstreamdb_proto::metadata::LARGE_WINDOW_FRAME_BYTES;
use http::Uri;
use hyper_util::{client::legacy::connect::HttpConnector, rt::TokioIo};
use std::{
    error::Error as StdError,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use tokio::{io::DuplexStream, net::TcpStream, time::Instant};
use tokio_util::either::Either;
use tonic::transport::{Channel, ClientTlsConfig, Endpoint};
use tower::Service;

/// TCP keepalive detects dead peers on idle streams.
const TCP_KEEPALIVE: Duration = Duration::from_secs(20);
const TCP_KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
const TCP_KEEPALIVE_PROBES: u32 = 4;
/// Detects dead peers while data is unacknowledged, as quickly as keepalive does. Without it, the kernel
/// retransmits for about 15 minutes.
#[cfg(any(target_os = "linux", target_os = "android"))]
const TCP_USER_TIMEOUT: Duration = Duration::from_secs(40);
/// Margin by which the channel's connect timeout exceeds the client's.
const CHANNEL_MARGIN: Duration = Duration::from_millis(250);
/// Timeout of an HTTP/2 ping, if pings are enabled.
const HTTP2_PING_TIMEOUT: Duration = Duration::from_secs(20);
/// Largest HTTP/2 frame that a node may send. Each frame costs a system call, and the default is 16 KiB.
const MAX_FRAME_BYTES: u32 = 128 * 1024;
/// The default and the largest HTTP/2 window for a call's responses, in bytes.
pub(super) const STREAM_WINDOW: usize = 2 << 20;
pub(super) const MAX_STREAM_WINDOW: usize = 16 << 20;
/// The window of a connection exceeds that of a call by this much, so that one unread call does not block the others.
const CONNECTION_WINDOW_MARGIN: u32 = 3 << 20;

/// The HTTP/2 flow-control windows of a connection.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Windows {
    /// The window for each call's responses, in bytes. Default: [`STREAM_WINDOW`].
    pub responses: Option<u32>,
    /// Whether to ask the node for a large window for requests.
    pub large_for_requests: bool,
}

/// Opens an in-memory connection to a port.
pub(crate) type InMemoryConnector =
    Arc<dyn Fn(u16) -> BoxFuture<'static, io::Result<DuplexStream>> + Send + Sync>;

/// The settings shared by all connections.
#[derive(Clone)]
pub(crate) struct ConnectionSettings {
    pub tls: Option<Arc<Certificates>>,
    pub headers: CallHeaders,
    pub names: Resolver,
    /// Replaces TCP in simulations.
    pub in_memory: Option<InMemoryConnector>,
    pub user_agent: String,
    pub connect_timeout: Duration,
    pub max_receive_bytes: usize,
    /// Number of connections per node for unary calls and appends.
    pub channels_per_node: usize,
    /// Interval between HTTP/2 pings; `None` disables them.
    pub http2_keepalive: Option<Duration>,
}

/// An established connection.
#[derive(Clone)]
pub(crate) struct Connection {
    pub channel: Channel,
    pub state: Arc<ConnectionState>,
    pub made: Instant,
}

/// Opens connections.
pub(crate) struct Dialer {
    pub settings: ConnectionSettings,
    pub tracker: Arc<ConnectionTracker>,
    metrics: Arc<Metrics>,
    identity: Arc<Identity>,
}

impl Dialer {
    pub(super) fn new(
        settings: ConnectionSettings,
        tracker: ConnectionTracker,
        metrics: Arc<Metrics>,
        identity: Arc<Identity>,
    ) -> Self {
        Dialer { settings, tracker: Arc::new(tracker), metrics, identity }
    }

    /// Resolves the host and connects, trying IPv4 and IPv6 addresses in parallel.
    ///
    /// # Errors
    /// `Unavailable`, within the connect timeout. Nothing was sent.
    pub(super) async fn connect(&self, address: &NodeAddress, windows: Windows) -> Result<Connection> {
        let unavailable = |reason: String| {
            Error::new(ErrorKind::Unavailable, "connect")
                .with_node(address)
                .with_message(reason)
                .with_transport(true)
        };
        let limit = self.settings.connect_timeout;
        let state = ConnectionState::new(address.clone(), self.tracker.clone(), self.settings.tls.is_some());
        let connector = self.connector(state.clone());
        let started = Instant::now();
        // The timeout covers DNS, all addresses and the TLS handshake.
        let connecting = async {
            let tls = match &self.settings.tls {
                Some(certificates) => Some(certificates.current().await),
                None => None,
            };
            let window = windows.responses.unwrap_or(STREAM_WINDOW as u32);
            let endpoint = self
                .endpoint(address, tls)?
                .initial_stream_window_size(window)
                .initial_connection_window_size(
                    window.max(STREAM_WINDOW as u32).saturating_add(CONNECTION_WINDOW_MARGIN),
                )
                .max_frame_size(if windows.large_for_requests {
                    LARGE_WINDOW_FRAME_BYTES
                } else {
                    MAX_FRAME_BYTES
                });
            endpoint.connect_with_connector(connector).await
        };
        let result = tokio::time::timeout(limit, connecting).await;
        let error = match result {
            Ok(Ok(channel)) => {
                state.trust();
                state.record_connecting(started.elapsed());
                self.metrics.connects.add(1);
                return Ok(Connection { channel, state, made: Instant::now() });
            }
            Ok(Err(error)) => {
                let refusal = self.settings.tls.as_ref().and_then(|certificates| certificates.refusal());
                let unused = refusal.map(|refusal| format!("; renewed certificates are not used: {refusal}"));
                unavailable(innermost(&error) + &unused.unwrap_or_default()).with_source(error)
            }
            Err(_) => unavailable(format!("no connection within {limit:?}")),
        };
        self.metrics.connect_failures.add(1);
        Err(error)
    }

    fn endpoint(
        &self,
        address: &NodeAddress,
        tls: Option<ClientTlsConfig>,
    ) -> Result<Endpoint, tonic::transport::Error> {
        let settings = &self.settings;
        let scheme = if tls.is_some() { "https" } else { "http" };
        // A URI cannot hold an IPv6 zone, so such hosts fail here.
        let mut endpoint = Endpoint::from_shared(format!("{scheme}://{address}"))?
            .user_agent(settings.user_agent.clone())?
            // For the channel's own reconnects. The first connect times out earlier, with a better message.
            .connect_timeout(settings.connect_timeout.saturating_add(CHANNEL_MARGIN));
        if let Some(every) = settings.http2_keepalive {
            endpoint = endpoint
                .http2_keep_alive_interval(every)
                .keep_alive_timeout(HTTP2_PING_TIMEOUT)
                .keep_alive_while_idle(true);
        }
        if let Some(tls) = tls {
            endpoint = endpoint.tls_config(tls)?;
        }
        Ok(endpoint)
    }

    fn connector(&self, state: Arc<ConnectionState>) -> Connector {
        let mut http = HttpConnector::new_with_resolver(self.settings.names.clone());
        // TLS is layered on top.
        http.enforce_http(false);
        // The timeout is divided among the addresses of a host, so that each is tried.
        http.set_connect_timeout(Some(self.settings.connect_timeout));
        http.set_nodelay(true);
        http.set_keepalive(Some(TCP_KEEPALIVE));
        http.set_keepalive_interval(Some(TCP_KEEPALIVE_INTERVAL));
        http.set_keepalive_retries(Some(TCP_KEEPALIVE_PROBES));
        #[cfg(any(target_os = "linux", target_os = "android"))]
        http.set_tcp_user_timeout(Some(TCP_USER_TIMEOUT));
        Connector { http, in_memory: self.settings.in_memory.clone(), state, metrics: self.metrics.clone() }
    }

    /// Wraps a channel with the client's headers and cluster id. `timeout` is sent to the server as the
    /// deadline.
    pub(crate) fn over(&self, channel: Channel, timeout: Option<Duration>) -> Authorized {
        let headers = match timeout {
            Some(timeout) => self.settings.headers.with_timeout(timeout),
            None => self.settings.headers.clone(),
        };
        Authorized::new(channel, headers.for_cluster(self.identity.header()))
    }
}

/// Opens the sockets of one channel, including its automatic reconnects.
#[derive(Clone)]
struct Connector {
    http: HttpConnector<Resolver>,
    in_memory: Option<InMemoryConnector>,
    state: Arc<ConnectionState>,
    metrics: Arc<Metrics>,
}

type Socket = TokioIo<MonitoredSocket<Either<TcpStream, DuplexStream>>>;
type BoxError = Box<dyn StdError + Send + Sync>;

impl Service<Uri> for Connector {
    type Response = Socket;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Socket, BoxError>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.http.poll_ready(cx).map_err(Into::into)
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let connecting = match &self.in_memory {
            None => Either::Left(self.http.call(uri)),
            Some(connect) => Either::Right(connect(uri.port_u16().unwrap_or_default())),
        };
        let state = self.state.clone();
        let metrics = self.metrics.clone();
        Box::pin(async move {
            let socket = match connecting {
                Either::Left(tcp) => Either::Left(tcp.await?.into_inner()),
                Either::Right(in_memory) => Either::Right(in_memory.await?),
            };
            let (watched, first) = state.watch(socket);
            if !first {
                metrics.connects.add(1);
            }
            Ok(TokioIo::new(watched))
        })
    }
}

/// Returns the message of the root cause, such as `Connection refused (os error 111)`.
fn innermost(error: &(dyn StdError + 'static)) -> String {
    let mut last = error;
    while let Some(next) = last.source() {
        last = next;
    }
    last.to_string()
}
