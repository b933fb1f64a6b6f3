//! The cluster as one client sees it: nodes, connections, owners, and calls that find their way.

mod address;
mod admission;
mod authorized;
mod background_runtime;
mod call;
mod certificates;
mod coalescing;
mod connection_state;
mod dialer;
mod discovery;
mod dns;
mod event;
mod headers;
mod hedging;
mod identity;
mod last_heard;
mod liveness;
mod members;
mod outage_log;
mod owners;
mod pool;
mod probe;
mod route;
mod settings;
mod tls;
mod token;
mod url;
mod zero_copy_body;

pub use address::NodeAddress;
pub use event::{ClientEvent, Events};
pub use members::{Node, NodeState};
pub use token::AuthToken;

pub(crate) use admission::AdmissionKind;
pub(crate) use background_runtime::{BoundCall, with_timers};
pub(crate) use call::{unary, unresponsive_error};
pub(crate) use coalescing::{CoalesceOutcome, MAX_COALESCED_BATCH_BYTES};
pub(crate) use dns::Resolver;
pub(crate) use event::EventSender;
pub(crate) use liveness::{ProbeAction, SilencePolicy};
pub(crate) use members::nodes_of;
pub(crate) use outage_log::{OutageCause, SessionOutageGuard};
pub(crate) use owners::Resource;
pub(crate) use pool::{ApiClient, NodeClient};
pub(crate) use route::Target;
pub(crate) use settings::{RawSettings, Settings};
pub(crate) use token::TokenProvider;
pub(crate) use zero_copy_body::ZeroCopyBody;

use crate::{
    error::{Error, ErrorKind, Result},
    lock::Mutex,
    metrics::Metrics,
    options::MAX_DURATION,
    retry::{Backoff, RetryPolicy},
    runtime::CallLimit,
};
use admission::Admission;
use background_runtime::BackgroundRuntime;
use coalescing::Coalescing;
use connection_state::ConnectionTracker;
use dialer::Dialer;
use futures::future::{BoxFuture, join_all, pending};
use hstreamdb_proto::metadata::{
    CAPABILITIES, CAPABILITY_ACK_CONFIRMATION, CAPABILITY_APPEND_BATCHES, CAPABILITY_BATCH_CREDIT,
    CAPABILITY_PRODUCER_SEQUENCE, CAPABILITY_PUSH_QUERY, CAPABILITY_READ_SHARDS,
    CAPABILITY_SUBSCRIPTION_POLICY,
};
use identity::Identity;
use members::Members;
use outage_log::OutageLog;
use owners::Owners;
use pool::Pool;
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use std::{
    collections::HashMap,
    fmt,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::{
    sync::{Notify, OwnedSemaphorePermit},
    task::AbortHandle,
    time::{Instant, sleep_until},
};
use tokio_util::sync::CancellationToken;
use tonic::metadata::MetadataMap;

/// How much longer than its limit `close` waits for what keeps the limit itself.
const CLOSE_GRACE: Duration = Duration::from_millis(250);

/// What a server can do beyond the published protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Capabilities {
    /// It orders and deduplicates appends by producer, epoch and sequence.
    pub producer_sequence: bool,
    /// It tells consumers that ask which acknowledgements are durable.
    pub ack_confirmation: bool,
    /// It takes a redelivery policy with a subscription.
    pub subscription_policy: bool,
    /// It sends a consumer no more batches than it was allowed.
    pub batch_credit: bool,
    /// It takes batches for several shards in one call.
    pub append_batches: bool,
    /// It reads several shards in one call.
    pub read_shards: bool,
    /// It runs a push query for one call.
    pub push_query: bool,
}

impl Capabilities {
    /// From response metadata; `None` when the server announces nothing there.
    pub(crate) fn from_metadata(metadata: &MetadataMap) -> Option<Self> {
        let text = metadata.get(CAPABILITIES)?.to_str().ok()?;
        let has = |name| text.split(',').any(|part| part.trim() == name);
        Some(Capabilities {
            producer_sequence: has(CAPABILITY_PRODUCER_SEQUENCE),
            ack_confirmation: has(CAPABILITY_ACK_CONFIRMATION),
            subscription_policy: has(CAPABILITY_SUBSCRIPTION_POLICY),
            batch_credit: has(CAPABILITY_BATCH_CREDIT),
            append_batches: has(CAPABILITY_APPEND_BATCHES),
            read_shards: has(CAPABILITY_READ_SHARDS),
            push_query: has(CAPABILITY_PUSH_QUERY),
        })
    }
}

/// Something made from a client that must end before the client does.
pub(crate) trait Closable: Send + Sync {
    /// Ends in order within the time: flushes, hands back, resolves everything. Idempotent.
    fn close(&self, timeout: Duration) -> BoxFuture<'static, Result<()>>;

    /// Stops giving records to the application, without waiting. `close` follows.
    fn begin_close(&self, _timeout: Duration) {}

    /// Returns `Some` if the caller is a handler that `close` would wait for. The close must then run in the background.
    fn handler_spawner(&self) -> Option<HandlerSpawner> {
        None
    }
}

/// Spawns a call in the background on behalf of the current handler.
pub(crate) type HandlerSpawner = fn(BoxFuture<'static, ()>);

/// Shared by a client and everything made from it; the background work ends with the last clone or with `close`.
#[derive(Clone)]
pub(crate) struct Cluster(
    Arc<Inner>,
    /// When calls have to be over, for a caller that sets a timeout.
    Option<Instant>,
);

pub(crate) struct Inner {
    settings: Settings,
    members: Members,
    background: Arc<BackgroundRuntime>,
    pool: Pool,
    discovery: Mutex<Option<AbortHandle>>,
    identity: Arc<Identity>,
    owners: Owners,
    capabilities: Mutex<HashMap<NodeAddress, Capabilities>>,
    metrics: Arc<Metrics>,
    events: EventSender,
    closed: CancellationToken,
    closing: tokio::sync::Mutex<()>,
    closables: Mutex<Vec<Weak<dyn Closable>>>,
    refresh: Arc<Notify>,
    admission: Admission,
    coalescing: Coalescing,
    outages: OutageLog,
    outage_cause: Arc<OutageCause>,
    random: Mutex<StdRng>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.closed.cancel();
    }
}

impl Cluster {
    fn new(settings: Settings) -> Result<Self> {
        let background = Arc::new(BackgroundRuntime::new()?);
        let metrics = Arc::new(Metrics::new(settings.recorder.clone()));
        let events = EventSender::new();
        let lines = ConnectionTracker::new(events.clone());
        let identity = Arc::<Identity>::default();
        let dialer = Dialer::new(settings.connection.clone(), lines, metrics.clone(), identity.clone());
        Ok(Cluster::of(Arc::new(Inner {
            members: Members::new(settings.bootstrap.clone()),
            pool: Pool::new(dialer, background.clone()),
            background,
            discovery: Mutex::default(),
            identity,
            settings,
            owners: Owners::default(),
            capabilities: Mutex::default(),
            metrics,
            events,
            closed: CancellationToken::new(),
            closing: tokio::sync::Mutex::default(),
            closables: Mutex::default(),
            refresh: Arc::new(Notify::new()),
            admission: Admission::default(),
            coalescing: Coalescing::default(),
            outages: OutageLog::default(),
            outage_cause: Arc::default(),
            random: Mutex::new(StdRng::from_os_rng()),
        })))
    }

    fn of(inner: Arc<Inner>) -> Self {
        Cluster(inner, None)
    }

    /// The same for a caller whose calls take no longer than this from now on, all of them together.
    pub(crate) fn with_timeout(&self, timeout: Duration) -> Self {
        Cluster(self.0.clone(), Some(Instant::now() + timeout.min(MAX_DURATION)))
    }

    /// When the present call has to be over, if its caller has set a time.
    pub(crate) fn end(&self) -> Option<Instant> {
        match (self.1, CallLimit::end()) {
            (Some(one), Some(other)) => Some(one.min(other)),
            (one, other) => one.or(other),
        }
    }

    /// Resolves when the time that the caller set is over.
    async fn time_is_over(&self) {
        match self.end() {
            Some(end) => sleep_until(end).await,
            None => pending().await,
        }
    }

    /// The checked options of the client.
    pub(crate) fn settings(&self) -> &Settings {
        &self.0.settings
    }

    /// Deadline of one try of a unary call.
    pub(crate) fn request_timeout(&self) -> Duration {
        self.0.settings.request_timeout
    }

    /// Shape of the pauses between tries.
    pub(crate) fn retry_policy(&self) -> RetryPolicy {
        self.0.settings.retry
    }

    /// Most bytes a received batch may decompress to: batches grow when decompressed, but not without end.
    pub(crate) fn decoded_limit(&self) -> usize {
        self.0.settings.connection.max_receive_bytes.saturating_mul(4)
    }

    /// Counters of the client.
    pub(crate) fn metrics(&self) -> &Metrics {
        &self.0.metrics
    }

    /// The counters themselves, for what may outlive the client.
    pub(crate) fn shared_metrics(&self) -> Arc<Metrics> {
        self.0.metrics.clone()
    }

    /// What keeps the client from a node, for what may outlive the client.
    pub(crate) fn outage_cause(&self) -> Arc<OutageCause> {
        self.0.outage_cause.clone()
    }

    /// Where events go.
    pub(crate) fn events(&self) -> &EventSender {
        &self.0.events
    }

    /// The nodes as the cluster named them last.
    pub(crate) fn nodes(&self) -> Vec<Node> {
        self.0.members.nodes()
    }

    /// A client over the node's shared connection, with a deadline that the server is told; for callers that keep
    /// their own retry loop. The caller applies the same deadline to the call.
    ///
    /// # Errors
    /// `Unavailable` within the connect timeout, `Closed`. Nothing was sent then.
    pub(crate) async fn channel_with_deadline(
        &self,
        address: &NodeAddress,
        timeout: Duration,
    ) -> Result<NodeClient> {
        self.client(address, timeout).await
    }

    /// A client over a new connection of its own, for a stream whose slow reader must not hold up the window that
    /// other calls share. The connection ends with the last clone of what is returned.
    ///
    /// # Errors
    /// As [`channel_with_deadline`](Self::channel_with_deadline).
    pub(crate) async fn dedicated(&self, address: &NodeAddress) -> Result<NodeClient> {
        let _turn = self.turn(address, AdmissionKind::Session).await?;
        self.dedicated_with_window(address, None).await
    }

    /// Waits for a turn at the node, which lasts until what is returned is dropped.
    ///
    /// # Errors
    /// `Unavailable` when the node is suspect and another one is there, `Closed`. Nothing was sent then.
    pub(crate) async fn turn(
        &self,
        address: &NodeAddress,
        what: AdmissionKind,
    ) -> Result<OwnedSemaphorePermit> {
        tokio::select! {
            biased;
            Some(turn) = self.0.admission.turn(address, what) => Ok(turn),
            () = self.closed() => Err(self.closed_error("connect")),
            () = self.until_abandoned(address) => Err(Error::new(ErrorKind::Unavailable, "connect")
                .with_node(address)
                .with_message("the node failed before it was this client's turn, and another one is there")),
        }
    }

    /// [`dedicated`](Self::dedicated) for a caller that has its turn, with at most this many bytes on their way in each of the
    /// connection's streams.
    ///
    /// # Errors
    /// As [`channel_with_deadline`](Self::channel_with_deadline).
    pub(crate) async fn dedicated_with_window(
        &self,
        address: &NodeAddress,
        window: Option<u32>,
    ) -> Result<NodeClient> {
        tokio::select! {
            biased;
            () = self.closed() => Err(self.closed_error("connect")),
            client = self.reached(address, self.0.pool.dedicated(address, window)) => {
                if let Err(error) = &client {
                    self.mark_suspect(address, error);
                }
                client
            }
        }
    }

    async fn client(&self, address: &NodeAddress, timeout: Duration) -> Result<NodeClient> {
        tokio::select! {
            biased;
            () = self.closed() => Err(self.closed_error("connect")),
            client = self.reached(address, self.0.pool.client(address, timeout)) => {
                if let Err(error) = &client {
                    self.mark_suspect(address, error);
                }
                client
            }
        }
    }

    /// After a failure on the way to a node: its connection is dropped, others are preferred until it answers a probe or
    /// a call, and the node list is refreshed soon.
    pub(crate) fn mark_suspect(&self, address: &NodeAddress, error: &Error) {
        self.0.outage_cause.begins(address, error);
        let number = self.0.members.suspect(address);
        // Once it is suspect, a young connection is not the one that failed: one that broke is replaced anyway, and one
        // that is silent is noticed only after a while.
        let age = if number.is_some() { Duration::ZERO } else { self.min_detection_time() };
        self.0.pool.discard(address, age);
        if let Some(number) = number {
            self.0.pool.mark_unconfirmed(address, self.min_detection_time() / 2);
            self.0.owners.forget_node(address);
            self.0.capabilities.lock().remove(address);
            self.0.metrics.node_suspects.add(1);
            tracing::debug!(node = %address, %error, "node is suspect");
            self.0.events.send(ClientEvent::NodeSuspect { address: address.clone(), error: error.clone() });
            self.start_probing(address.clone(), number);
        }
        if error.is_other_cluster() {
            self.on_foreign_node(address, number.is_some());
        }
        self.0.refresh.notify_one();
    }

    /// After a refusal by a node that is there, of something that others may do: where it goes is looked up anew, and the node list is
    /// refreshed soon.
    pub(crate) fn reroute(&self, address: &NodeAddress, resource: &Resource) {
        self.0.owners.forget(resource);
        self.0.members.leave(address);
        self.0.refresh.notify_one();
    }

    /// How long a silent connection is at least not noticed.
    fn min_detection_time(&self) -> Duration {
        let (silence, request) = (self.0.settings.silence_timeout, self.request_timeout());
        if silence.is_zero() { request } else { silence.min(request) }
    }

    /// An answer came from the node.
    pub(crate) fn trust(&self, address: &NodeAddress) {
        if self.0.members.trust(address) {
            self.trusted_again(address);
        }
    }

    /// An answer came from the node; calls that any node can answer go there from now on, unless they have a node they
    /// go to.
    fn prefer_if_free(&self, address: &NodeAddress) {
        if self.0.members.prefer_if_free(address) {
            self.trusted_again(address);
        }
    }

    /// An answer came from the node, and calls that any node can answer go there from now on.
    fn prefer(&self, address: &NodeAddress) {
        if self.0.members.prefer(address) {
            self.trusted_again(address);
        }
    }

    fn trusted_again(&self, address: &NodeAddress) {
        self.0.outage_cause.ends(address);
        self.0.metrics.node_trusts.add(1);
        tracing::debug!(node = %address, "node is trusted again");
        self.0.events.send(ClientEvent::NodeTrusted { address: address.clone() });
    }

    /// Whether a call to the node failed on the way, and it has not answered since.
    pub(crate) fn is_suspect(&self, address: &NodeAddress) -> bool {
        self.0.members.is_suspect(address)
    }

    /// Whether it became suspect lately: it is being probed often, and the cluster may still be about to notice.
    pub(crate) fn is_newly_suspect(&self, address: &NodeAddress) -> bool {
        self.0.members.is_newly_suspect(address)
    }

    /// Whether there is another node that serves, and has not failed since it last answered.
    pub(crate) fn has_other(&self, address: &NodeAddress) -> bool {
        self.0.members.has_other(address)
    }

    /// The node to call in place of one that this client cannot reach and others can; see [`Members::forwarding_node`].
    pub(crate) fn forwarding_node(&self, address: &NodeAddress) -> Option<NodeAddress> {
        self.0.members.forwarding_node(address)
    }

    /// Resolves when a node's standing changes: suspected, trusted, of another state.
    pub(crate) async fn status_changed(&self, address: &NodeAddress) {
        let mut status_changes = self.0.members.status_changes();
        let before = self.0.members.node_status(address);
        while self.0.members.node_status(address) == before {
            if status_changes.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// Resolves when the node is suspect and another one is there.
    async fn until_abandoned(&self, address: &NodeAddress) {
        let mut status_changes = self.0.members.status_changes();
        while !self.is_suspect(address) || !self.has_other(address) {
            if status_changes.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// What the node can do; asks it once when it is not known.
    ///
    /// # Errors
    /// As [`call`](Self::call).
    pub(crate) async fn capabilities(&self, address: &NodeAddress) -> Result<Capabilities> {
        if let Some(known) = self.0.capabilities.lock().get(address) {
            return Ok(*known);
        }
        self.describe(Target::Node(address.clone())).await?;
        Ok(self.0.capabilities.lock().get(address).copied().unwrap_or_default())
    }

    /// What the node can do as far as is known without asking, or else what another node of the cluster can.
    pub(crate) fn likely_capabilities(&self, address: &NodeAddress) -> Option<Capabilities> {
        let known = self.0.capabilities.lock();
        known.get(address).or_else(|| known.values().next()).copied()
    }

    /// Whether a node of the cluster has a capability. Asks a node unless one is known to have it: it may have been upgraded.
    ///
    /// # Errors
    /// As [`call`](Self::call).
    pub(crate) async fn any_node_has(&self, capability: fn(&Capabilities) -> bool) -> Result<bool> {
        let is_known = || self.0.capabilities.lock().values().any(capability);
        if !is_known() {
            self.describe(Target::Any).await?;
        }
        Ok(is_known())
    }

    /// Learns from the metadata of an answer, which also shows that the node is well.
    pub(crate) fn note_capabilities(&self, address: &NodeAddress, metadata: &MetadataMap) {
        self.trust(address);
        if let Some(seen) = Capabilities::from_metadata(metadata) {
            self.0.capabilities.lock().insert(address.clone(), seen);
        }
    }

    /// A random number in `0.0..1.0`.
    pub(crate) fn random_unit(&self) -> f64 {
        self.0.random.lock().random()
    }

    /// Random bits, for ids and names.
    pub(crate) fn random_u128(&self) -> u128 {
        self.0.random.lock().random()
    }

    /// The pauses of the client's retry policy, for code with its own loop.
    pub(crate) fn backoff(&self) -> Backoff<impl FnMut() -> f64 + use<>> {
        let cluster = self.clone();
        self.0.settings.retry.backoff(move || cluster.random_unit())
    }

    /// Whether the client was closed; nothing works from then on.
    pub(crate) fn is_closed(&self) -> bool {
        self.0.closed.is_cancelled()
    }

    /// Resolves when the client is closed.
    pub(crate) async fn closed(&self) {
        self.0.closed.cancelled().await;
    }

    /// The error of everything that is tried after `close`.
    pub(crate) fn closed_error(&self, operation: &'static str) -> Error {
        Error::new(ErrorKind::Closed, operation).with_message("the client is closed")
    }

    /// Takes part in `close`.
    ///
    /// # Errors
    /// `Closed` when the client is closed already.
    pub(crate) fn register(&self, closable: Weak<dyn Closable>) -> Result<()> {
        let mut closables = self.0.closables.lock();
        if self.is_closed() {
            return Err(self.closed_error("register with client"));
        }
        closables.retain(|known| known.strong_count() > 0);
        closables.push(closable);
        Ok(())
    }

    /// The part of [`close`](Self::close) that takes effect at once: consumers call no further handler.
    pub(crate) fn begin_close(&self, timeout: Duration) {
        let closables: Vec<_> = self.0.closables.lock().iter().filter_map(Weak::upgrade).collect();
        closables.iter().for_each(|closable| closable.begin_close(timeout));
    }

    /// Ends everything made from the client in order, within the time, and then the client. The first error is
    /// returned; the client is closed all the same. For a handler, which it waits for, it does so in the background.
    pub(crate) async fn close(&self, timeout: Duration) -> Result<()> {
        let closables: Vec<_> = self.0.closables.lock().iter().filter_map(Weak::upgrade).collect();
        let Some(spawn) = closables.iter().find_map(|closable| closable.handler_spawner()) else {
            return self.close_in_order(timeout).await;
        };
        let cluster = self.clone();
        spawn(Box::pin(async move {
            if let Err(error) = cluster.close_in_order(timeout).await {
                tracing::warn!(%error, "a handler has closed the client");
            }
        }));
        Ok(())
    }

    async fn close_in_order(&self, timeout: Duration) -> Result<()> {
        let in_order = async {
            // A second caller waits for the first.
            let _closing = self.0.closing.lock().await;
            if self.is_closed() {
                return Ok(());
            }
            let closables: Vec<_> = self.0.closables.lock().iter().filter_map(Weak::upgrade).collect();
            let results = join_all(closables.iter().map(|closable| closable.close(timeout))).await;
            results.into_iter().find(Result::is_err).unwrap_or(Ok(()))
        };
        // They give up at the limit themselves and resolve what they hold; this is for one that does not.
        let limit = timeout.saturating_add(CLOSE_GRACE);
        let result = tokio::time::timeout(limit, in_order).await.unwrap_or_else(|_| {
            Err(Error::new(ErrorKind::Timeout, "close client").with_message(format!(
                "producers or consumers did not finish within {timeout:?}; what they held is resolved as closed"
            )))
        });
        {
            let mut closables = self.0.closables.lock();
            if !self.is_closed() {
                self.0.closed.cancel();
                self.0.events.send(ClientEvent::Closed);
            }
            closables.clear();
        }
        self.0.pool.retain(|_| false);
        result
    }
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster").field("members", &self.0.members).finish_non_exhaustive()
    }
}
