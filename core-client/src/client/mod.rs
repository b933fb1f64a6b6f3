//! [`Client`], the entry point of the library, and its builder.

mod writing;

use crate::{
    cluster::{AuthToken, BoundCall, Cluster, Events, Node, RawSettings, Resolver, TokenProvider},
    error::{Error, ErrorKind, Result},
    metrics::{MetricsRecorder, MetricsSnapshot},
    options::OptionValue,
    producer::DirectProducers,
};
use std::{
    io,
    net::{IpAddr, SocketAddr},
    path::Path,
    sync::Arc,
    time::Duration,
};

/// A client for an HStreamDB cluster.
///
/// One client per process is enough. Cloning is cheap: all clones share the connections, the node list and the
/// metrics.
///
/// Calls work inside and outside tokio runtimes, and several runtimes may share a client. Background tasks run on
/// the runtime that created the client. They move to the client's own threads as soon as a call comes from outside
/// that runtime. Producers, consumers and readers end with the runtime that created them, unless the client has its
/// [own threads](ClientBuilder::own_threads) by then.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> hstreamdb::Result<()> {
/// # use hstream_server::node::{Node, NodeConfig};
/// # let dir = tempfile::tempdir().unwrap();
/// # let config = NodeConfig { port: 0, data_dir: dir.path().join("data"), sync: false, ..Default::default() };
/// # let node = Node::start(config).await.unwrap();
/// # let url = node.url();
/// use hstreamdb::{Client, Record, StreamOptions};
/// use std::time::Duration;
///
/// // `url` is an address such as "hstream://127.0.0.1:6570".
/// let client = Client::connect(&url).await?;
/// client.create_stream("orders", StreamOptions::new().shard_count(3)).await?;
/// let id = client.append("orders", Record::raw("2 apples")).await?;
/// println!("stored as {id}");
/// client.close(Duration::from_secs(30)).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Client {
    pub(crate) cluster: Cluster,
    /// The cached producers that `append` uses.
    pub(crate) direct: Arc<DirectProducers>,
}

impl Client {
    fn of(cluster: Cluster) -> Result<Client> {
        let direct = Arc::new(DirectProducers::default());
        direct.register(&cluster)?;
        Ok(Client { cluster, direct })
    }

    /// See [`upstream_client`](crate::bindings::upstream_client).
    pub(crate) fn for_upstream_api(&self) -> Client {
        Client { cluster: self.cluster.for_upstream_api(), direct: self.direct.clone() }
    }

    /// Connects with default options to a URL such as `hstream://host:6570,host2`. Use `hstreams://` for TLS. One
    /// reachable address is enough.
    ///
    /// # Errors
    /// Fails within the connect timeout (5 s): `InvalidArgument` if the URL is malformed, `Unauthenticated`,
    /// `FailedPrecondition` for a node before 1.0, or `Unavailable` with the error of each address.
    pub async fn connect(url: &str) -> Result<Client> {
        Client::builder().url(url).connect().await
    }

    /// Returns a builder for a client with custom options.
    pub fn builder() -> ClientBuilder {
        ClientBuilder::default()
    }

    /// Returns the cached node list, without blocking. The client refreshes it in the background.
    pub fn nodes(&self) -> Vec<Node> {
        self.cluster.nodes()
    }

    /// Refreshes the node list immediately and returns it.
    ///
    /// # Errors
    /// `Unavailable` or `Timeout` if no node responds (the client keeps the old list), `Closed`.
    pub async fn refresh_nodes(&self) -> Result<Vec<Node>> {
        self.cluster.on_client_runtime(self.cluster.refresh_nodes()).await?;
        Ok(self.nodes())
    }

    /// Drops the connections that calls and appends share, resolves host names again and rediscovers the nodes.
    ///
    /// Discovery also uses the initial addresses. Calls in progress, consumers and readers keep their connections.
    /// This is rarely needed, because the client replaces broken connections automatically.
    ///
    /// # Errors
    /// As [`refresh_nodes`](Client::refresh_nodes).
    pub async fn reconnect(&self) -> Result<()> {
        self.cluster.on_client_runtime(self.cluster.reconnect()).await
    }

    /// Subscribes to future membership and connection events. Receive them one by one or as a stream.
    ///
    /// ```no_run
    /// # async fn example(client: hstreamdb::Client) {
    /// use hstreamdb::ClientEvent;
    ///
    /// let mut events = client.events();
    /// while let Some(event) = events.next().await {
    ///     match event {
    ///         ClientEvent::NodeSuspect { address, error } => eprintln!("{address} fails: {error}"),
    ///         ClientEvent::NodeTrusted { address } => eprintln!("{address} is back"),
    ///         _ => {}
    ///     }
    /// }
    /// # }
    /// ```
    pub fn events(&self) -> Events {
        self.cluster.events().subscribe()
    }

    /// Returns a snapshot of the metrics of this client and its producers, consumers and readers. To receive each
    /// measurement as it happens, use [`ClientBuilder::metrics_recorder`].
    pub fn metrics(&self) -> MetricsSnapshot {
        self.cluster.metrics().snapshot()
    }

    /// Returns whether [`close`](Self::close) has finished, on this client or a clone.
    pub fn is_closed(&self) -> bool {
        self.cluster.is_closed()
    }

    /// Closes the client gracefully, within `timeout`.
    ///
    /// Running handlers finish first, and can still append. Producers and the client's own appends then flush, and
    /// consumers send their pending acknowledgements. Finally, calls in progress fail with `Closed`, and the
    /// connections are closed. A concurrent second call waits for the first; later calls do nothing.
    ///
    /// Consumers stop before this function returns, so no handler is called after that. The returned future does the
    /// rest.
    ///
    /// Inside a handler of [`Consumer::run`](crate::Consumer::run), the future completes immediately, and the client
    /// closes after the handler returns.
    ///
    /// # Errors
    /// `Timeout` if a step did not finish in time, or the first error from flushing. The client is closed in either
    /// case.
    pub fn close(&self, timeout: Duration) -> impl Future<Output = Result<()>> + Send + use<> {
        self.cluster.begin_close(timeout);
        let client = self.clone();
        async move { client.closing(timeout).await }
    }

    fn closing(&self, timeout: Duration) -> BoundCall<'_, Result<()>> {
        self.cluster.on_client_runtime(self.cluster.close(timeout))
    }
}

/// Configures and connects a [`Client`].
///
/// The defaults are:
///
/// - timeouts of 5 s for connecting, 5 s per attempt and 30 s per call, and a silence timeout of 500 ms
/// - 5 attempts, with a back-off from 100 ms to 5 s
/// - node discovery every 30 s
/// - messages of up to 32 MiB
/// - one connection per node, without HTTP/2 pings
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> hstreamdb::Result<()> {
/// # use hstream_server::node::{Node, NodeConfig};
/// # let dir = tempfile::tempdir().unwrap();
/// # let config = NodeConfig { port: 0, data_dir: dir.path().join("data"), sync: false, ..Default::default() };
/// # let node = Node::start(config).await.unwrap();
/// # let url = node.url();
/// use hstreamdb::Client;
/// use std::time::Duration;
///
/// let client = Client::builder()
///     .url(url)
///     .request_timeout(Duration::from_secs(10))?
///     .retry_max_attempts(3)?
///     .connect()
///     .await?;
/// assert_eq!(client.echo("hello").await?, "hello");
/// # Ok(())
/// # }
/// ```
///
/// With mutual TLS and a mapped address:
///
/// ```no_run
/// # async fn example() -> hstreamdb::Result<()> {
/// use hstreamdb::Client;
///
/// let client = Client::builder()
///     .url("hstreams://db1.example,db2.example")
///     .ca_path("/etc/hstream/ca.pem")?
///     .identity_path("/etc/hstream/client.pem", "/etc/hstream/client.key")?
///     .host_mapping("10.1.0.7:6570", "db1.example:6570")
///     .connect()
///     .await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, Default)]
#[must_use = "a builder does nothing until `connect`"]
pub struct ClientBuilder {
    pub(crate) settings: RawSettings,
}

impl ClientBuilder {
    /// Adds a URL such as `hstream://host:6570,host2`. `connect` validates it.
    pub fn url(mut self, url: impl Into<String>) -> Self {
        self.settings.urls.push(url.into());
        self
    }

    /// Has no effect. `connect` rejects any year but 2028.
    #[doc(hidden)]
    pub fn edition(mut self, year: u16) -> Self {
        self.settings.edition = Some(year);
        self
    }

    /// Sets whether `connect` returns without contacting a server. Default: false.
    ///
    /// The first call then connects. It waits for a server until the [total timeout](Self::total_timeout), and fails
    /// with the errors of [`connect`](Self::connect). After a failure, the next call tries again.
    pub fn lazy_connect(mut self, is_lazy: bool) -> Self {
        self.settings.lazy_connect = is_lazy;
        self
    }

    /// Sets whether the client runs its background work on two threads of its own. Default: false.
    ///
    /// Producers, consumers and readers then outlive the runtime that created them, and keep working while it is
    /// blocked. Handlers still run on the caller's runtime.
    pub fn own_threads(mut self, has_own: bool) -> Self {
        self.settings.own_threads = has_own;
        self
    }

    /// Sets an option by name, in snake case or camel case.
    ///
    /// # Errors
    /// `InvalidArgument` if the name is unknown (the message lists the valid names) or the value is invalid.
    pub fn set(mut self, name: &str, value: impl Into<OptionValue>) -> Result<Self> {
        self.settings.set(name, value.into())?;
        Ok(self)
    }

    /// Sets the trusted CA certificates, in PEM format. Default: the system's root certificates.
    ///
    /// # Errors
    /// None. `connect` validates all TLS options and rejects malformed PEM.
    pub fn ca_pem(self, pem: impl Into<Vec<u8>>) -> Result<Self> {
        self.set("tls_ca_pem", pem.into())
    }

    /// Sets the file with the trusted CA certificates. Each new connection uses the file's current contents, so
    /// certificates can be renewed while the client runs.
    ///
    /// # Errors
    /// `InvalidArgument` if the path is not valid Unicode.
    pub fn ca_path(self, path: impl AsRef<Path>) -> Result<Self> {
        self.set_path("tls_ca_path", path.as_ref())
    }

    /// Trusts the system's root certificates in addition to the given CA certificates.
    ///
    /// # Errors
    /// None.
    pub fn use_system_roots(self) -> Result<Self> {
        self.set("tls_use_system_roots", true)
    }

    /// Sets the client's certificate chain and private key for mutual TLS, in PEM format.
    ///
    /// # Errors
    /// None. `connect` rejects a key that does not match the certificate.
    pub fn identity_pem(self, chain: impl Into<Vec<u8>>, key: impl Into<Vec<u8>>) -> Result<Self> {
        self.set("tls_cert_pem", chain.into())?.set("tls_key_pem", key.into())
    }

    /// Sets the files with the client's certificate chain and private key. Each new connection uses their current
    /// contents. While the key does not match the certificate, the client keeps using the previous pair.
    ///
    /// # Errors
    /// `InvalidArgument` if a path is not valid Unicode.
    pub fn identity_path(self, chain: impl AsRef<Path>, key: impl AsRef<Path>) -> Result<Self> {
        self.set_path("tls_cert_path", chain.as_ref())?.set_path("tls_key_path", key.as_ref())
    }

    /// Sets the host name that server certificates must contain, instead of the host in the address.
    ///
    /// # Errors
    /// None.
    pub fn domain_name(self, name: impl Into<String>) -> Result<Self> {
        self.set("tls_domain_name", name.into())
    }

    fn set_path(self, option: &'static str, path: &Path) -> Result<Self> {
        match path.to_str() {
            Some(path) => self.set(option, path),
            None => Err(Error::new(ErrorKind::InvalidArgument, "set client option")
                .with_resource(option)
                .with_message("the path is not Unicode; pass the contents of the file instead")),
        }
    }

    /// Sets the timeout of one attempt of a call. Default: 5 s; minimum: 1 ms.
    ///
    /// # Errors
    /// `InvalidArgument` if the value is out of range.
    pub fn request_timeout(self, timeout: Duration) -> Result<Self> {
        self.set("request_timeout_ms", millis(timeout))
    }

    /// Sets how long a SQL statement other than a read or a plain `INSERT` can take while its node responds. By
    /// default, and with zero, the request and total timeouts apply.
    ///
    /// # Errors
    /// `InvalidArgument` if the value is out of range.
    pub fn statement_timeout(self, timeout: Duration) -> Result<Self> {
        self.set("statement_timeout_ms", millis(timeout))
    }

    /// Sets the timeout of a whole call, including retries and back-off. Default: 30 s; minimum: 1 ms. With the
    /// other defaults, all attempts and back-off take at most 26.5 s.
    ///
    /// # Errors
    /// `InvalidArgument` when out of range.
    pub fn total_timeout(self, timeout: Duration) -> Result<Self> {
        self.set("total_timeout_ms", millis(timeout))
    }

    /// Sets the timeout for connecting. Default: 5 s; minimum: 1 ms.
    ///
    /// # Errors
    /// `InvalidArgument` when out of range.
    pub fn connect_timeout(self, timeout: Duration) -> Result<Self> {
        self.set("connect_timeout_ms", millis(timeout))
    }

    /// Sets how long a reader or a push query tries to reach a server before it fails. Default: 60 s; zero means no
    /// limit. The server removes a push query after four to five minutes without its client.
    ///
    /// # Errors
    /// `InvalidArgument` when out of range.
    pub fn max_outage(self, outage: Duration) -> Result<Self> {
        self.set("max_outage_ms", millis(outage))
    }

    /// Sets how long a node with an outstanding request may send no data. Default: 500 ms.
    ///
    /// The client waits at least four round trips and sends a liveness probe in the meantime. After the timeout,
    /// retryable calls and appends move to another node, if there is one. Other calls wait for their deadlines. Zero
    /// disables the check.
    ///
    /// # Errors
    /// `InvalidArgument` when out of range.
    pub fn silence_timeout(self, timeout: Duration) -> Result<Self> {
        self.set("silence_timeout_ms", millis(timeout))
    }

    /// Sets how long a node with consumers or readers may send no data before the client sends it a liveness probe.
    /// The client sends one probe per node, however many consumers and readers there are. Default: 2 s; zero
    /// disables the probes.
    ///
    /// # Errors
    /// `InvalidArgument` when out of range.
    pub fn node_check_interval(self, interval: Duration) -> Result<Self> {
        self.set("node_check_interval_ms", millis(interval))
    }

    /// Sets the interval between refreshes of the node list. Default: 30 s; minimum: 10 ms.
    ///
    /// # Errors
    /// `InvalidArgument` when out of range.
    pub fn discovery_interval(self, interval: Duration) -> Result<Self> {
        self.set("discovery_interval_ms", millis(interval))
    }

    /// Sets the number of attempts per call, including the first. 1 disables retries. By default, a call makes 5
    /// attempts, and further ones until its deadline while no server is available.
    ///
    /// # Errors
    /// `InvalidArgument` if the value is 0 or above 1000.
    pub fn retry_max_attempts(self, attempts: u32) -> Result<Self> {
        self.set("retry_max_attempts", attempts)
    }

    /// Sets the exponential back-off between attempts. It starts at `base` (default 100 ms) and doubles up to `max`
    /// (default 5 s). The actual delay is random, between 50% and 100% of the back-off.
    ///
    /// # Errors
    /// `InvalidArgument` when out of range.
    pub fn retry_backoff(self, base: Duration, max: Duration) -> Result<Self> {
        self.set("retry_base_ms", millis(base))?.set("retry_max_ms", millis(max))
    }

    /// Sets the size limit for messages from a server. Default: 32 MiB; range: 64 KiB to 2 GiB.
    ///
    /// # Errors
    /// `InvalidArgument` when out of range.
    pub fn max_receive_bytes(self, bytes: usize) -> Result<Self> {
        self.set("max_receive_bytes", bytes)
    }

    /// Sets the number of connections per node, which calls and appends use round-robin. Default: 1; maximum: 64.
    /// Consumers and readers have their own connections.
    ///
    /// # Errors
    /// `InvalidArgument` when out of range.
    pub fn channels_per_node(self, connections: u32) -> Result<Self> {
        self.set("channels_per_node", connections)
    }

    /// Sets the interval between HTTP/2 pings on an idle connection. Use it on networks that silently drop idle
    /// connections.
    ///
    /// By default the client sends no pings, and TCP detects dead peers within 40 s. Upstream servers close
    /// connections that ping more often than every 300 s during a call, or every two hours without one.
    ///
    /// # Errors
    /// `InvalidArgument` when out of range.
    pub fn keepalive(self, every: Duration) -> Result<Self> {
        self.set("http2_keepalive_ms", millis(every))
    }

    /// Adds a header to every call. `connect` rejects reserved names (`user-agent`, `grpc-…`).
    pub fn metadata(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.settings.metadata.push((name.into(), value.into()));
        self
    }

    /// Connects to `to` whenever the cluster advertises `from`, for NAT and containers.
    ///
    /// Each address is `host:port` or just `host`. The mapping applies to all nodes, including those discovered
    /// later and the owners of shards and subscriptions. `connect` rejects a malformed address.
    pub fn host_mapping(mut self, from: impl Into<String>, to: impl Into<String>) -> Self {
        self.settings.host_mapping.push((from.into(), to.into()));
        self
    }

    /// Replaces the system's host name resolver. The client calls it for every new connection.
    ///
    /// ```no_run
    /// # async fn example() -> hstreamdb::Result<()> {
    /// let client = hstreamdb::Client::builder()
    ///     .url("hstream://db")
    ///     .name_resolver(|_host| async { Ok(vec![[127, 0, 0, 1].into()]) })
    ///     .connect()
    ///     .await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn name_resolver<F, Fut>(mut self, resolver: F) -> Self
    where
        F: Fn(String) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = io::Result<Vec<IpAddr>>> + Send + 'static,
    {
        self.settings.names = Resolver::new(resolver);
        self
    }

    /// Like `in_memory_network`, for nodes on one host. `connect` receives the node's port.
    #[doc(hidden)]
    pub fn in_memory_connector<F, Fut>(self, connect: F) -> Self
    where
        F: Fn(u16) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = io::Result<tokio::io::DuplexStream>> + Send + 'static,
    {
        self.in_memory_network(move |address| connect(address.port()))
    }

    /// Replaces TCP with in-memory connections, for tests on simulated time.
    #[doc(hidden)]
    pub fn in_memory_network<F, Fut>(mut self, connect: F) -> Self
    where
        F: Fn(SocketAddr) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = io::Result<tokio::io::DuplexStream>> + Send + 'static,
    {
        self.settings.in_memory = Some(Arc::new(move |address| Box::pin(connect(address))));
        self
    }

    /// Sets the access token, sent as `authorization: Basic <token>`. A token that begins with `Basic ` or `Bearer `
    /// is sent unchanged.
    ///
    /// # Errors
    /// None. `connect` rejects conflicting options.
    pub fn auth_token(self, token: impl Into<String>) -> Result<Self> {
        self.set("auth_token", token.into())
    }

    /// Sets the user name and password for basic authentication.
    ///
    /// # Errors
    /// None. `connect` rejects conflicting options.
    pub fn basic_auth(self, username: impl Into<String>, password: impl Into<String>) -> Result<Self> {
        self.set("username", username.into())?.set("password", password.into())
    }

    /// Sets a recorder that receives every measurement as it happens. [`Client::metrics`] keeps working.
    pub fn metrics_recorder(mut self, recorder: Arc<dyn MetricsRecorder>) -> Self {
        self.settings.recorder = Some(recorder);
        self
    }

    /// Creates OpenTelemetry spans for appends and handlers, with the global tracer provider. Each record gets the
    /// context of its span in the attribute `traceparent`. Default: false.
    ///
    /// This needs the feature `opentelemetry`.
    #[cfg(feature = "opentelemetry")]
    pub fn tracing(mut self, is_on: bool) -> Self {
        self.settings.tracing.is_on = is_on;
        self
    }

    /// Sets a function that supplies access tokens.
    ///
    /// The client calls it before the first call, shortly before the current token expires, and once when a server
    /// rejects the token. Concurrent calls share one invocation, and its duration counts towards their deadlines.
    /// The token is sent with every call, including those of consumers and readers and those to nodes discovered
    /// later.
    ///
    /// ```no_run
    /// # async fn fetch() -> hstreamdb::Result<String> { Ok(String::new()) }
    /// # async fn example() -> hstreamdb::Result<()> {
    /// use hstreamdb::{AuthToken, Client};
    /// use std::time::Duration;
    ///
    /// let client = Client::builder()
    ///     .url("hstream://db")
    ///     .token_provider(|| async {
    ///         let token = fetch().await?;
    ///         Ok(AuthToken::new(format!("Bearer {token}")).valid_for(Duration::from_secs(3600)))
    ///     })
    ///     .connect()
    ///     .await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// Until the provider has returned its first token, its error fails the call, unless the error is retryable. After
    /// that, the current token is used until it expires, and errors other than `PermissionDenied` and `InvalidArgument`
    /// are retried like an unavailable node.
    pub fn token_provider<F, Fut>(mut self, provider: F) -> Self
    where
        F: Fn() -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<AuthToken>> + Send + 'static,
    {
        self.settings.credentials.token_provider = Some(TokenProvider::new(provider));
        self
    }

    /// Connects to the cluster. Tries all addresses concurrently, and uses the cluster that most of them belong to.
    ///
    /// # Errors
    /// Fails within the connect timeout: `InvalidArgument` if options are invalid or conflict, `Unauthenticated`,
    /// `PermissionDenied`, or `Unavailable` with the error of each address.
    pub async fn connect(self) -> Result<Client> {
        Client::of(Cluster::connect(self.settings.finish()?).await?)
    }

    /// Creates a client that connects at its first call.
    pub(crate) fn unconnected(&self) -> Result<Client> {
        Client::of(Cluster::new(self.settings.finish()?)?)
    }
}

/// Converts to milliseconds, rounding up so that a short duration does not become 0.
fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}
