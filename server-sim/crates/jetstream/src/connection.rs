//! The store's connections to NATS, which reconnect automatically.
//!
//! Metadata and leases have their own connection. A late renewal loses the lease, so renewals must not queue behind
//! records in either direction. But a node that cannot append or read must not keep its lease, so that connection
//! carries no request while another one stays lost.

use super::attempt::AttemptError;
use super::consumers::Consumers;
use super::credentials::Credentials;
use super::failure::{ApiError, ApiFailure, NoResponse};
use super::log::LogConnections;
use super::open_error::OpenError;
use super::outage::Outage;
use super::url::Login;
use super::{JetStreamOptions, StoreUrl};
use async_nats::connection::State;
use async_nats::jetstream;
use async_nats::{
    Client, ConnectErrorKind, ConnectOptions, Event, HeaderMap, Message, Request, RequestErrorKind,
};
use bytes::Bytes;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::error::Error as StdError;
use std::fmt;
use std::io;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// Interval between pings. A server that is silent for twice as long is considered dead.
const PING_INTERVAL: Duration = Duration::from_secs(2);
/// Timeout for connecting to one server.
const SERVER_CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum delay between reconnection attempts.
const MAX_RECONNECT_DELAY: Duration = Duration::from_millis(500);
/// Timeout of one attempt of a request, unless the call's deadline is earlier.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval between checks for a reconnect.
const RECONNECT_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The connections and address of one store.
pub(crate) struct Connection {
    /// For metadata.
    client: Client,
    context: jetstream::Context,
    /// The metadata's consumers, which thus never wait behind those of the log.
    pub(crate) consumers: Consumers,
    /// For records.
    log: LogConnections,
    appends_outage: Arc<Outage>,
    reads_outage: Arc<Outage>,
    url: StoreUrl,
    timeout: Duration,
    /// Times the connection for metadata was lost.
    losses: watch::Receiver<u64>,
    /// The account's `max_payload` at the start, if it is below the server's.
    pub(crate) account_payload: OnceLock<usize>,
}

/// The purpose of a connection, as shown in its client name and in log messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ConnectionRole {
    Metadata,
    Appends,
    Reads,
}

impl ConnectionRole {
    fn name(self) -> &'static str {
        match self {
            ConnectionRole::Metadata => "metadata",
            ConnectionRole::Appends => "appends",
            ConnectionRole::Reads => "reads",
        }
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").field("url", &self.url).finish_non_exhaustive()
    }
}

impl Connection {
    /// Makes one attempt to connect. Once open, the connections reconnect indefinitely.
    pub(super) async fn open(options: &JetStreamOptions) -> Result<Arc<Connection>, AttemptError> {
        let url = &options.url;
        check_files(options)?;
        let (lost, losses) = watch::channel(0);
        let appends_outage = Arc::<Outage>::default();
        let reads_outage = Arc::<Outage>::default();
        let (client, appends, reads) = tokio::try_join!(
            dial(options, ConnectionRole::Metadata, lost, Arc::default()),
            dial(options, ConnectionRole::Appends, watch::Sender::new(0), appends_outage.clone()),
            dial(options, ConnectionRole::Reads, watch::Sender::new(0), reads_outage.clone()),
        )?;
        let log = LogConnections { writes: jetstream::new(appends), reads };
        let context = jetstream::new(client.clone());
        Ok(Arc::new(Connection {
            consumers: Consumers::new(client.clone()),
            client,
            context,
            log,
            appends_outage,
            reads_outage,
            url: url.clone(),
            timeout: options.timeout,
            losses,
            account_payload: OnceLock::new(),
        }))
    }

    /// The connections for records.
    pub(super) fn log(&self) -> LogConnections {
        self.log.clone()
    }

    /// Returns the NATS client of the metadata connection.
    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// Returns the JetStream context of the metadata connection.
    pub(crate) fn context(&self) -> &jetstream::Context {
        &self.context
    }

    /// Returns the store URL.
    pub(crate) fn url(&self) -> &StoreUrl {
        &self.url
    }

    /// Returns the store's name, from which its stream names and subjects derive.
    pub(crate) fn name(&self) -> &str {
        self.url.name()
    }

    /// Returns the timeout of a call.
    pub(crate) fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Returns the maximum message size of the connected server and the account in bytes, including headers.
    pub(crate) fn max_payload(&self) -> usize {
        let server = self.client.server_info().max_payload;
        self.account_payload.get().map_or(server, |account| server.min(*account))
    }

    /// Whether the server reports that it is part of a cluster, as leaf nodes also do.
    pub(crate) fn is_clustered(&self) -> bool {
        self.client.server_info().cluster.is_some()
    }

    /// Changes whenever the connection was lost.
    pub(crate) fn losses(&self) -> watch::Receiver<u64> {
        self.losses.clone()
    }

    /// Whether the connection for metadata is open, and none for records has a lasting outage.
    fn is_usable(&self) -> bool {
        let is_open = |client: &Client| client.connection_state() == State::Connected;
        let lacks_appends = self.appends_outage.is_lasting() && !is_open(&self.log.writes.client());
        let lacks_reads = self.reads_outage.is_lasting() && !is_open(&self.log.reads);
        is_open(&self.client) && !lacks_appends && !lacks_reads
    }

    /// Waits until there is a connection.
    pub(crate) async fn connected(&self, deadline: Instant) -> Result<(), NoResponse> {
        while !self.is_usable() {
            if Instant::now() >= deadline {
                return Err(NoResponse {
                    sent: false,
                    why: "there is no connection to a NATS server".to_owned(),
                });
            }
            tokio::time::sleep(RECONNECT_CHECK_INTERVAL).await;
        }
        Ok(())
    }

    /// Sends a request and waits for the response. Fails early on a lost connection or an attempt timeout, so that the
    /// caller can retry.
    pub(crate) async fn request(
        &self,
        subject: String,
        headers: Option<HeaderMap>,
        payload: Bytes,
        deadline: Instant,
    ) -> Result<Message, NoResponse> {
        // While disconnected, the client would buffer the message and send it after reconnecting. That still happens to
        // a message that it accepted before noticing the loss.
        self.connected(deadline).await?;
        let mut losses = self.losses();
        losses.mark_unchanged();
        let mut request = Request::new().payload(payload).timeout(None);
        if let Some(headers) = headers {
            request = request.headers(headers);
        }
        let lost = |sent, why: &str| Err(NoResponse { sent, why: why.to_owned() });
        let until = deadline.min(Instant::now() + ATTEMPT_TIMEOUT);
        let answer = async {
            tokio::select! {
                biased;
                answer = self.client.send_request(subject, request) => Some(answer),
                Ok(()) = losses.changed() => None,
            }
        };
        match timeout_at(until, answer).await {
            Ok(Some(Ok(message))) => Ok(message),
            Ok(Some(Err(error))) if error.kind() == RequestErrorKind::NoResponders => {
                lost(false, "no NATS server is responding to this subject right now")
            }
            Ok(Some(Err(error))) => lost(true, &error.to_string()),
            Ok(None) => lost(true, "the connection to the NATS server was lost"),
            Err(_) => lost(true, "the NATS servers do not answer"),
        }
    }

    /// Calls the JetStream API. A null `body` sends an empty payload.
    pub(crate) async fn api<T: DeserializeOwned>(
        &self,
        verb: &str,
        body: &serde_json::Value,
        deadline: Instant,
    ) -> Result<T, ApiFailure> {
        #[derive(Deserialize)]
        struct Refusal {
            error: Option<ApiError>,
        }
        let payload = if body.is_null() { Bytes::new() } else { Bytes::from(body.to_string()) };
        let answer = self.request(format!("$JS.API.{verb}"), None, payload, deadline).await?;
        let odd = |error: serde_json::Error| {
            ApiFailure::Lost(NoResponse {
                sent: true,
                why: format!("the answer of the NATS server to {verb} is malformed: {error}"),
            })
        };
        let refusal: Refusal = serde_json::from_slice(&answer.payload).map_err(odd)?;
        if let Some(error) = refusal.error {
            return Err(ApiFailure::Refused(error));
        }
        serde_json::from_slice(&answer.payload).map_err(odd)
    }

    /// Drains and closes the connections.
    pub(super) async fn close(&self) {
        // Draining fails only if the connection is already closed.
        for client in [&self.log.reads, &self.log.writes.client(), &self.client] {
            let _ = client.drain().await;
        }
    }
}

/// Opens a connection. `lost` counts how often it is lost, and `outage` tracks for how long.
async fn dial(
    options: &JetStreamOptions,
    what_for: ConnectionRole,
    lost: watch::Sender<u64>,
    outage: Arc<Outage>,
) -> Result<Client, AttemptError> {
    let url = &options.url;
    let login = match options.credentials.clone() {
        Some(path) => ConnectOptions::with_auth_callback(move |nonce| {
            std::future::ready(Credentials::answer(&path, &nonce))
        }),
        None => ConnectOptions::new(),
    };
    let outage_to_log = outage.clone();
    let mut connect = login
        .name(format!("hstream-server {}", what_for.name()))
        .require_tls(options.requires_tls())
        .ping_interval(PING_INTERVAL)
        .connection_timeout(SERVER_CONNECT_TIMEOUT)
        .max_reconnects(None)
        .reconnect_delay_callback(reconnect_delay)
        .reconnect_to_server_callback(move |servers, _| {
            outage_to_log.log_causes(what_for.name(), &servers);
            // The client chooses the server.
            std::future::ready(None)
        })
        // Each call sets its own timeout.
        .request_timeout(None)
        .event_callback(move |event| {
            if matches!(event, Event::Disconnected) {
                lost.send_modify(|times| *times += 1);
            }
            outage.note(&event);
            log_event(what_for, &event);
            std::future::ready(())
        });
    connect = match url.login() {
        None => connect,
        Some(Login::User { name, password }) => connect.user_and_password(name.clone(), password.clone()),
        Some(Login::Token(token)) => connect.token(token.clone()),
    };
    if let Some(authorities) = &options.tls_ca {
        connect = connect.add_root_certificates(authorities.clone());
    }
    if let Some((certificate, key)) = &options.tls_identity {
        connect = connect.add_client_certificate(certificate.clone(), key.clone());
    }
    let scheme = if url.tls() { "tls" } else { "nats" };
    let servers: Result<Vec<async_nats::ServerAddr>, _> = url
        .servers()
        .iter()
        .map(|(host, port)| match host.contains(':') {
            true => format!("{scheme}://[{host}]:{port}").parse(),
            false => format!("{scheme}://{host}:{port}").parse(),
        })
        .collect();
    let servers = servers.map_err(|error: io::Error| AttemptError::Again(error.to_string()))?;
    connect.connect(servers).await.map_err(|error| refusal(url, &error))
}

/// Returns the delay before the next reconnection attempt.
fn reconnect_delay(attempts: usize) -> Duration {
    let steps = u32::try_from(attempts.saturating_sub(1)).unwrap_or(u32::MAX);
    Duration::from_millis(50).saturating_mul(steps).min(MAX_RECONNECT_DELAY)
}

fn log_event(what_for: ConnectionRole, event: &Event) {
    let name = what_for.name();
    match event {
        Event::Disconnected => {
            tracing::warn!("the connection to the NATS server for {name} was lost, connecting again");
        }
        Event::Connected => tracing::info!("connected to a NATS server for {name}"),
        Event::LameDuckMode => tracing::info!("the NATS server is about to stop"),
        Event::SlowConsumer(_) => {
            tracing::warn!("slow consumer: NATS messages arrived faster than this node processed them")
        }
        Event::ServerError(error) => tracing::warn!("the NATS server reports: {error}"),
        // One for each failed attempt.
        Event::ClientError(error) => tracing::debug!("NATS: {error}"),
        Event::Draining | Event::Closed => {}
    }
}

/// Checks the credential and TLS files first, because a handshake error would not name the faulty file.
fn check_files(options: &JetStreamOptions) -> Result<(), OpenError> {
    let check = |setting: &'static str, path: &Path| {
        let failed = |reason: String| OpenError::File { setting, path: path.to_owned(), reason };
        let text = std::fs::read(path).map_err(|error| failed(error.to_string()))?;
        if text.windows(11).any(|window| window == b"-----BEGIN ") {
            return Ok(());
        }
        Err(failed("it is not a PEM file".to_owned()))
    };
    if let Some(path) = &options.credentials {
        let setting = "--store-credentials-path";
        Credentials::read(path).map_err(|reason| OpenError::File { setting, path: path.clone(), reason })?;
    }
    if let Some(path) = &options.tls_ca {
        check("--store-tls-ca-path", path)?;
    }
    if let Some((certificate, key)) = &options.tls_identity {
        check("--store-tls-cert-path", certificate)?;
        check("--store-tls-key-path", key)?;
    }
    Ok(())
}

/// Classifies a connection error as permanent or transient.
fn refusal(url: &StoreUrl, error: &async_nats::ConnectError) -> AttemptError {
    let text = chain(error);
    match error.kind() {
        ConnectErrorKind::AuthorizationViolation | ConnectErrorKind::Authentication => {
            AttemptError::Final(OpenError::Refused { url: url.to_string(), reason: text })
        }
        ConnectErrorKind::Tls => AttemptError::Final(OpenError::Tls { url: url.to_string(), reason: text }),
        _ if is_tls(error) => AttemptError::Final(OpenError::Tls { url: url.to_string(), reason: text }),
        _ => AttemptError::Again(text),
    }
}

/// Whether the error is a TLS failure, which the client reports as an I/O error.
fn is_tls(error: &(dyn StdError + 'static)) -> bool {
    let inner = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
    if inner.is_some_and(|inner| inner.is::<tokio_rustls::rustls::Error>())
        || error.is::<tokio_rustls::rustls::Error>()
    {
        return true;
    }
    error.source().is_some_and(is_tls)
}

/// Formats an error and its sources without repetition.
fn chain(error: &dyn StdError) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(next) = source {
        let more = next.to_string();
        if !text.contains(&more) {
            text = format!("{text}: {more}");
        }
        source = next.source();
    }
    text
}
