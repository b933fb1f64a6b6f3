//! Opens connections to nodes.

use super::{
    address::NodeAddress,
    authorized::Authorized,
    certificates::Certificates,
    connection_state::{ConnectionState, ConnectionTracker, MonitoredSocket},
    dns::Resolver,
    headers::CallHeaders,
    hedging::first_response,
    identity::Identity,
};
use crate::{
    error::{Error, ErrorKind, Result},
    lock::Mutex,
    metrics::Metrics,
};
use futures::future::BoxFuture;
use hstreamdb_proto::metadata::LARGE_WINDOW_FRAME_BYTES;
use http::Uri;
use hyper_util::{
    client::legacy::connect::{HttpConnector, dns::Name},
    rt::TokioIo,
};
use std::{
    collections::HashMap,
    convert::Infallible,
    error::Error as StdError,
    future::{Ready, ready},
    io, iter,
    net::SocketAddr,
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
/// Delay before the next IP address of a name is tried too (RFC 8305).
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(250);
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

/// Opens an in-memory connection.
pub(crate) type InMemoryConnector =
    Arc<dyn Fn(SocketAddr) -> BoxFuture<'static, io::Result<DuplexStream>> + Send + Sync>;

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
    /// The IP address that the node's name has led to.
    pub target: SocketAddr,
}

/// The last connection to an address.
#[derive(Clone, Copy)]
struct LastConnection {
    target: SocketAddr,
    /// Whether the next connection should try the name's other IP addresses first.
    is_avoided: bool,
    /// The time of the lookup and the connection.
    connect_time: Duration,
}

/// Opens connections.
pub(crate) struct Dialer {
    pub settings: ConnectionSettings,
    pub tracker: Arc<ConnectionTracker>,
    pub metrics: Arc<Metrics>,
    identity: Arc<Identity>,
    last_connections: Mutex<HashMap<NodeAddress, LastConnection>>,
}

impl Dialer {
    pub(super) fn new(
        settings: ConnectionSettings,
        tracker: ConnectionTracker,
        metrics: Arc<Metrics>,
        identity: Arc<Identity>,
    ) -> Self {
        Dialer { settings, tracker: Arc::new(tracker), metrics, identity, last_connections: Mutex::default() }
    }

    /// Resolves the host and connects.
    ///
    /// # Errors
    /// `Unavailable`, within the connect timeout. Nothing was sent.
    pub(super) async fn connect(&self, address: &NodeAddress, windows: Windows) -> Result<Connection> {
        let limit = self.settings.connect_timeout;
        let started = Instant::now();
        let connected = tokio::time::timeout(limit, self.connect_to_any(address, windows)).await;
        let connected = connected
            .unwrap_or_else(|_| Err(connect_error(address, format!("no connection within {limit:?}"))));
        match &connected {
            Ok(connection) => self.remember(address, connection, started.elapsed()),
            Err(_) => self.metrics.connect_failures.add(1),
        }
        connected
    }

    /// Returns the IP addresses of a node.
    pub(super) async fn resolve(&self, address: &NodeAddress) -> Result<Vec<SocketAddr>> {
        let found = self.settings.names.resolve(address).await;
        found.map_err(|error| connect_error(address, innermost(&error)).with_source(error))
    }

    /// Returns a connection to the first IP address that responds. The kernel of a frozen node still accepts one.
    async fn connect_to_any(&self, address: &NodeAddress, windows: Windows) -> Result<Connection> {
        let mut targets = self.resolve(address).await?;
        if let [only] = targets[..] {
            return self.connect_to(address, only, windows).await;
        }
        let last = self.last_connections.lock().get(address).copied();
        if let Some(last) = last
            && let Some(index) = targets.iter().position(|target| *target == last.target)
        {
            targets.rotate_left(index + usize::from(last.is_avoided));
        }
        let responding = first_response(targets, NEXT_ADDRESS_DELAY, |target| async move {
            let connection = self.connect_to(address, target, windows).await?;
            connection.state.first_data_or_end().await;
            if connection.state.is_broken() {
                return Err(connect_error(address, "the peer has closed the connection"));
            }
            Ok(connection)
        });
        match responding.await {
            Ok((_, connection)) => Ok(connection),
            // A refusal comes first, and says the least.
            Err(mut failures) => {
                Err(failures.pop().map_or_else(|| connect_error(address, "no address"), |last| last.1))
            }
        }
    }

    /// Connects to one IP address of a node, including the TLS handshake. The caller limits the time.
    pub(super) async fn connect_to(
        &self,
        address: &NodeAddress,
        target: SocketAddr,
        windows: Windows,
    ) -> Result<Connection> {
        let state = ConnectionState::new(address.clone(), self.tracker.clone(), self.settings.tls.is_some());
        let connector = self.connector(state.clone(), target);
        let started = Instant::now();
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
        let channel = connecting.await.map_err(|error| {
            let refusal = self.settings.tls.as_ref().and_then(|certificates| certificates.refusal());
            let unused = refusal.map(|refusal| format!("; renewed certificates are not used: {refusal}"));
            connect_error(address, innermost(&error) + &unused.unwrap_or_default()).with_source(error)
        })?;
        state.trust();
        state.record_connecting(started.elapsed());
        self.metrics.connects.add(1);
        Ok(Connection { channel, state, made: Instant::now(), target })
    }

    /// Records a connection that the client uses.
    pub(super) fn remember(&self, address: &NodeAddress, connection: &Connection, connect_time: Duration) {
        let last = LastConnection { target: connection.target, is_avoided: false, connect_time };
        self.last_connections.lock().insert(address.clone(), last);
    }

    /// Makes the next connection begin with another IP address of the name, if it has one.
    pub(super) fn avoid_last_target(&self, address: &NodeAddress) {
        if let Some(last) = self.last_connections.lock().get_mut(address) {
            last.is_avoided = true;
        }
    }

    /// Returns how long the last connection to the address has taken, or else the longest time of any address.
    pub(super) fn connect_time(&self, address: &NodeAddress) -> Duration {
        let known = self.last_connections.lock();
        let longest = || known.values().map(|last| last.connect_time).max().unwrap_or_default();
        known.get(address).map_or_else(longest, |last| last.connect_time)
    }

    /// Forgets all addresses that `keep` rejects.
    pub(super) fn retain(&self, keep: impl Fn(&NodeAddress) -> bool) {
        self.last_connections.lock().retain(|address, _| keep(address));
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

    fn connector(&self, state: Arc<ConnectionState>, target: SocketAddr) -> Connector {
        let mut http = HttpConnector::new_with_resolver(Resolved(target));
        // TLS is layered on top.
        http.enforce_http(false);
        http.set_nodelay(true);
        http.set_keepalive(Some(TCP_KEEPALIVE));
        http.set_keepalive_interval(Some(TCP_KEEPALIVE_INTERVAL));
        http.set_keepalive_retries(Some(TCP_KEEPALIVE_PROBES));
        #[cfg(any(target_os = "linux", target_os = "android"))]
        http.set_tcp_user_timeout(Some(TCP_USER_TIMEOUT));
        Connector {
            http,
            target,
            in_memory: self.settings.in_memory.clone(),
            state,
            metrics: self.metrics.clone(),
        }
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

/// The error of a connection that could not be opened.
pub(super) fn connect_error(address: &NodeAddress, reason: impl Into<String>) -> Error {
    Error::new(ErrorKind::Unavailable, "connect").with_node(address).with_message(reason).with_transport(true)
}

/// Gives the HTTP connector an address that is already resolved.
#[derive(Clone)]
struct Resolved(SocketAddr);

impl Service<Name> for Resolved {
    type Response = iter::Once<SocketAddr>;
    type Error = Infallible;
    type Future = Ready<Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Name) -> Self::Future {
        ready(Ok(iter::once(self.0)))
    }
}

/// Opens the sockets of one channel, including its automatic reconnects.
#[derive(Clone)]
struct Connector {
    http: HttpConnector<Resolved>,
    target: SocketAddr,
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
            Some(connect) => Either::Right(connect(self.target)),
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
