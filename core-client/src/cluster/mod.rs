//! The client's view of the cluster: nodes, connections, owners and call routing.

mod address;
mod admission;
mod authorized;
mod background_runtime;
mod call;
mod capabilities;
mod certificates;
mod coalescing;
mod connection_state;
mod dialer;
mod discovery;
mod dns;
mod download;
mod event;
mod first_contact;
mod gateway;
mod headers;
mod hedging;
mod identity;
mod last_heard;
mod link_estimate;
mod liveness;
mod members;
mod outage_log;
mod outage_retries;
mod owners;
mod pool;
mod probe;
mod round_trips;
mod route;
mod settings;
mod survey;
mod tls;
mod token;
mod uplink;
mod uplink_monitor;
mod url;
mod write_barrier;
mod zero_copy_body;

pub use address::NodeAddress;
pub use event::{ClientEvent, Events};
pub use members::{Node, NodeState};
pub use token::AuthToken;
pub use write_barrier::WriteBarrier;

pub(crate) use admission::AdmissionKind;
pub(crate) use background_runtime::{BoundCall, with_timers};
pub(crate) use call::{ForNode, unary, unresponsive_error};
pub(crate) use capabilities::announces_extensions;
pub(crate) use coalescing::{CoalesceOutcome, MAX_COALESCED_BATCH_BYTES, outcome_to_result};
pub(crate) use dns::Resolver;
pub(crate) use event::EventSender;
pub(crate) use link_estimate::BATCHES_PER_WINDOW;
pub(crate) use liveness::{ProbeAction, SilencePolicy};
pub(crate) use members::nodes_of;
pub(crate) use outage_log::{OutageCause, SessionOutageGuard};
pub(crate) use owners::Resource;
pub(crate) use pool::{ApiClient, NodeClient};
pub(crate) use route::Target;
pub(crate) use settings::{RawSettings, Settings};
pub(crate) use token::TokenProvider;
pub(crate) use uplink::{Sending, UplinkPermit};
pub(crate) use zero_copy_body::ZeroCopyBody;

use crate::{
    error::{Error, ErrorKind, Result},
    lock::Mutex,
    metrics::Metrics,
    options::MAX_DURATION,
    retry::{Backoff, RetryPolicy},
    runtime::CallLimit,
    warning::warn,
};
use admission::Admission;
use background_runtime::BackgroundRuntime;
use coalescing::Coalescing;
use connection_state::ConnectionTracker;
use dialer::Dialer;
use first_contact::FirstContact;
use futures::future::{BoxFuture, join_all, pending};
use identity::Identity;
use members::Members;
use outage_log::OutageLog;
use owners::Owners;
use pool::Pool;
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use std::{
    collections::HashSet,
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
use uplink::Uplinks;
use write_barrier::WriteBarriers;

/// Extra time that `close` allows beyond its timeout, which each component enforces itself.
const CLOSE_GRACE: Duration = Duration::from_millis(250);
/// The least time that `close` has left after calls that may outlast its timeout.
const CLOSE_TIME_AFTER_CALLS: Duration = Duration::from_secs(5);
/// A refusal discards only connections of this age. That limits the rate of new ones while all nodes refuse.
const MIN_DISCARDED_AGE: Duration = Duration::from_millis(200);

/// A component, such as a producer or consumer, that must be closed before its client.
pub(crate) trait Closable: Send + Sync {
    /// Closes gracefully within `timeout`: flushes, releases resources and resolves pending results.
    /// Idempotent.
    fn close(&self, timeout: Duration) -> BoxFuture<'static, Result<()>>;

    /// Stops giving records to the application, without waiting. `close` follows.
    fn begin_close(&self, _timeout: Duration) {}

    /// Returns a future that waits for the calls that may delay the close beyond `timeout`, if there are any.
    fn finish_awaited_calls(&self, _timeout: Duration) -> Option<BoxFuture<'static, ()>> {
        None
    }

    /// Returns a future that waits for work that may still use the other components, such as running handlers.
    fn finish_dependent_work(&self, _timeout: Duration) -> Option<BoxFuture<'static, ()>> {
        None
    }

    /// Returns `Some` if the caller is a handler that `close` would wait for. The close must then run in the
    /// background.
    fn handler_spawner(&self) -> Option<HandlerSpawner> {
        None
    }
}

/// Spawns a call in the background on behalf of the current handler.
pub(crate) type HandlerSpawner = fn(BoxFuture<'static, ()>);

/// The cluster handle shared by a client and its components. Background tasks end on `close` or when the last
/// clone is dropped.
#[derive(Clone)]
pub(crate) struct Cluster(Arc<Inner>, CallTerms);

/// The rules for the calls through one handle.
#[derive(Clone, Copy, Default)]
struct CallTerms {
    /// The deadline, if the caller set a timeout.
    end: Option<Instant>,
    /// Whether the calls come from an upstream API, whose programs expect an outage to fail quickly.
    is_upstream_api: bool,
    /// Whether the caller repeats failed calls by its own rules.
    has_retry_loop: bool,
}

pub(crate) struct Inner {
    settings: Settings,
    members: Members,
    background: Arc<BackgroundRuntime>,
    pool: Pool,
    discovery: Mutex<Option<AbortHandle>>,
    identity: Arc<Identity>,
    first_contact: FirstContact,
    /// The subjects of the warnings that a client gives only once.
    warned: Mutex<HashSet<&'static str>>,
    owners: Owners,
    /// The nodes that have announced our extensions, and have not failed since.
    extended_nodes: Mutex<HashSet<NodeAddress>>,
    metrics: Arc<Metrics>,
    events: EventSender,
    closed: CancellationToken,
    closing: tokio::sync::Mutex<()>,
    closables: Mutex<Vec<Weak<dyn Closable>>>,
    refresh: Arc<Notify>,
    admission: Admission,
    coalescing: Coalescing,
    uplinks: Uplinks,
    write_barriers: WriteBarriers,
    outages: OutageLog,
    outage_cause: Arc<OutageCause>,
    random: Mutex<StdRng>,
}

/// A [`Cluster`] that does not keep its tasks and connections alive.
pub(crate) struct WeakCluster(Weak<Inner>);

impl WeakCluster {
    pub(crate) fn of(cluster: &Cluster) -> Self {
        WeakCluster(Arc::downgrade(&cluster.0))
    }

    pub(crate) fn upgrade(&self) -> Option<Cluster> {
        self.0.upgrade().map(Cluster::of)
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.closed.cancel();
    }
}

impl Cluster {
    /// Creates a handle that connects at its first call.
    pub(crate) fn new(settings: Settings) -> Result<Self> {
        let background = Arc::new(BackgroundRuntime::new(settings.own_threads)?);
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
            first_contact: FirstContact::default(),
            warned: Mutex::default(),
            settings,
            owners: Owners::default(),
            extended_nodes: Mutex::default(),
            metrics,
            events,
            closed: CancellationToken::new(),
            closing: tokio::sync::Mutex::default(),
            closables: Mutex::default(),
            refresh: Arc::new(Notify::new()),
            admission: Admission::default(),
            coalescing: Coalescing::default(),
            uplinks: Uplinks::default(),
            write_barriers: WriteBarriers::default(),
            outages: OutageLog::default(),
            outage_cause: Arc::default(),
            random: Mutex::new(StdRng::from_os_rng()),
        })))
    }

    fn of(inner: Arc<Inner>) -> Self {
        Cluster(inner, CallTerms::default())
    }

    /// Returns a handle whose calls must all finish within `timeout` from now.
    pub(crate) fn with_timeout(&self, timeout: Duration) -> Self {
        let end = Some(Instant::now() + timeout.min(MAX_DURATION));
        Cluster(self.0.clone(), CallTerms { end, ..self.1 })
    }

    /// Returns a handle for [an upstream API](crate::bindings::upstream_client).
    pub(crate) fn for_upstream_api(&self) -> Self {
        Cluster(self.0.clone(), CallTerms { is_upstream_api: true, ..self.1 })
    }

    pub(crate) fn is_upstream_api(&self) -> bool {
        self.1.is_upstream_api
    }

    /// Returns a handle for a caller that repeats failed calls by its own rules.
    pub(crate) fn for_retry_loop(&self) -> Self {
        Cluster(self.0.clone(), CallTerms { has_retry_loop: true, ..self.1 })
    }

    /// Returns whether a call that is safe to repeat waits for a server until its deadline.
    fn outlasts_outages(&self) -> bool {
        !(self.1.is_upstream_api || self.1.has_retry_loop || self.settings().limits_attempts)
    }

    /// Returns the caller's deadline for the current call, if any.
    pub(crate) fn end(&self) -> Option<Instant> {
        match (self.1.end, CallLimit::end()) {
            (Some(one), Some(other)) => Some(one.min(other)),
            (one, other) => one.or(other),
        }
    }

    /// Waits until the caller's deadline, or forever if there is none.
    async fn wait_for_deadline(&self) {
        match self.end() {
            Some(end) => sleep_until(end).await,
            None => pending().await,
        }
    }

    /// Returns the barriers that a write must pass.
    pub(crate) fn write_barriers(&self) -> &WriteBarriers {
        &self.0.write_barriers
    }

    /// Returns the client's validated settings.
    pub(crate) fn settings(&self) -> &Settings {
        &self.0.settings
    }

    /// Returns the timeout of one attempt of a unary call.
    pub(crate) fn request_timeout(&self) -> Duration {
        self.0.settings.request_timeout
    }

    /// Returns the client's retry policy.
    pub(crate) fn retry_policy(&self) -> RetryPolicy {
        self.0.settings.retry
    }

    /// Returns the maximum decompressed size of a received batch.
    pub(crate) fn decoded_limit(&self) -> usize {
        self.0.settings.connection.max_receive_bytes.saturating_mul(4)
    }

    /// Returns the client's metrics.
    pub(crate) fn metrics(&self) -> &Metrics {
        &self.0.metrics
    }

    /// Returns the metrics, for a component that may outlive the client.
    pub(crate) fn shared_metrics(&self) -> Arc<Metrics> {
        self.0.metrics.clone()
    }

    /// Returns the cause of the current outage, for a component that may outlive the client.
    pub(crate) fn outage_cause(&self) -> Arc<OutageCause> {
        self.0.outage_cause.clone()
    }

    /// Returns the sender for client events.
    pub(crate) fn events(&self) -> &EventSender {
        &self.0.events
    }

    /// Returns the most recent node list.
    pub(crate) fn nodes(&self) -> Vec<Node> {
        self.0.members.nodes()
    }

    /// Returns a client on the node's shared connection, for callers with their own retry loop. The server is
    /// sent `timeout` as the deadline; the caller must enforce it too.
    ///
    /// # Errors
    /// `Unavailable`, within the connect timeout, or `Closed`. Nothing was sent.
    pub(crate) async fn channel_with_deadline(
        &self,
        address: &NodeAddress,
        timeout: Duration,
    ) -> Result<NodeClient> {
        self.client(address, timeout).await
    }

    /// Returns a client on a new dedicated connection, so that a slowly read stream cannot fill a shared
    /// flow-control window. The connection closes with the last clone of the client.
    ///
    /// # Errors
    /// As [`channel_with_deadline`](Self::channel_with_deadline).
    pub(crate) async fn dedicated(&self, address: &NodeAddress) -> Result<NodeClient> {
        let _permit = self.admission_permit(address, AdmissionKind::Session).await?;
        self.dedicated_with_window(address, u32::try_from(self.receive_window()).ok()).await
    }

    /// Returns the HTTP/2 stream window that lets a node fill the link to this client, in bytes.
    pub(crate) fn receive_window(&self) -> usize {
        link_estimate::bandwidth_delay_product(self.0.pool.round_trip())
            .clamp(dialer::STREAM_WINDOW, dialer::MAX_STREAM_WINDOW)
    }

    /// Waits for an admission permit for the node.
    ///
    /// # Errors
    /// `Unavailable` if the node is suspect and another is available, or `Closed`. Nothing was sent.
    pub(crate) async fn admission_permit(
        &self,
        address: &NodeAddress,
        what: AdmissionKind,
    ) -> Result<OwnedSemaphorePermit> {
        tokio::select! {
            biased;
            Some(permit) = self.0.admission.acquire(address, what) => Ok(permit),
            () = self.closed() => Err(self.closed_error("connect")),
            () = self.until_abandoned(address) => Err(Error::new(ErrorKind::Unavailable, "connect")
                .with_node(address)
                .with_message("the node failed while the call was queued, and another node is available")),
        }
    }

    /// Like [`dedicated`](Self::dedicated), for a caller that already holds a permit. `window` is the HTTP/2
    /// stream window in bytes.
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
            client = self.await_connection(address, self.0.pool.dedicated(address, window)) => {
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
            client = self.await_connection(address, self.0.pool.client(address, timeout)) => {
                if let Err(error) = &client {
                    self.mark_suspect(address, error);
                }
                client
            }
        }
    }

    /// Handles a failed call, so that the next attempt reaches another node if that can help.
    pub(crate) fn note_failure(&self, address: &NodeAddress, error: &Error) {
        if error.is_transport() {
            self.mark_suspect(address, error);
        } else if error.asks_for_another_node() {
            self.0.members.leave(address);
            // Behind a balancer, or a name with several IP addresses, only a new connection leads to another node.
            self.0.pool.discard(address, MIN_DISCARDED_AGE);
        }
    }

    /// Like [`note_failure`](Self::note_failure), for a dedicated connection. An answer on it says nothing about the
    /// shared connections, which may lead to another node.
    pub(crate) fn note_dedicated_failure(&self, address: &NodeAddress, error: &Error) {
        if error.is_other_cluster() {
            self.suspect(address, error);
        } else if error.is_transport() {
            self.mark_suspect(address, error);
        }
        if error.is_other_cluster() || error.asks_for_another_node() {
            self.0.pool.dialer.avoid_last_target(address);
        }
    }

    /// Handles a transport failure: drops the node's connections, and suspects it.
    pub(crate) fn mark_suspect(&self, address: &NodeAddress, error: &Error) {
        // If the node is already suspect, keep recent connections. A broken one is replaced anyway, and a
        // silent one cannot have been detected yet.
        let age = if self.is_suspect(address) { self.min_detection_time() } else { Duration::ZERO };
        self.0.pool.discard(address, age);
        self.suspect(address, error);
    }

    /// Prefers other nodes until this one responds again, and schedules a refresh of the node list.
    fn suspect(&self, address: &NodeAddress, error: &Error) {
        self.0.outage_cause.begins(address, error);
        let number = self.0.members.suspect(address);
        if let Some(number) = number {
            self.0.pool.mark_unconfirmed(address, self.min_detection_time() / 2);
            self.0.owners.forget_node(address);
            self.0.extended_nodes.lock().remove(address);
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

    /// Forgets the cached owner of a resource that a live node has rejected, and schedules a refresh of the node list.
    pub(crate) fn reroute(&self, resource: &Resource) {
        self.0.owners.forget(resource);
        self.0.refresh.notify_one();
    }

    /// Returns the minimum time needed to detect a silent connection.
    fn min_detection_time(&self) -> Duration {
        let silence = self.0.settings.silence_timeout;
        let request = self.request_timeout();
        if silence.is_zero() { request } else { silence.min(request) }
    }

    /// Records a response from the node, which ends any suspicion.
    pub(crate) fn trust(&self, address: &NodeAddress) {
        if self.0.members.trust(address) {
            self.on_node_recovered(address);
        }
    }

    /// Records a response from the node, and makes it the preferred node if there is none.
    fn prefer_if_free(&self, address: &NodeAddress) {
        if self.0.members.prefer_if_free(address) {
            self.on_node_recovered(address);
        }
    }

    /// Records a response from the node, and makes it the preferred node.
    fn prefer(&self, address: &NodeAddress) {
        if self.0.members.prefer(address) {
            self.on_node_recovered(address);
        }
    }

    fn on_node_recovered(&self, address: &NodeAddress) {
        self.0.outage_cause.ends(address);
        self.0.metrics.node_trusts.add(1);
        tracing::debug!(node = %address, "node is trusted again");
        self.0.events.send(ClientEvent::NodeTrusted { address: address.clone() });
    }

    /// Whether the node had a transport failure and has not responded since.
    pub(crate) fn is_suspect(&self, address: &NodeAddress) -> bool {
        self.0.members.is_suspect(address)
    }

    /// Whether the node became suspect recently, so that the cluster may not have detected the failure yet.
    pub(crate) fn is_newly_suspect(&self, address: &NodeAddress) -> bool {
        self.0.members.is_newly_suspect(address)
    }

    /// Whether another node is running and not suspect.
    pub(crate) fn has_other(&self, address: &NodeAddress) -> bool {
        self.0.members.has_other(address)
    }

    /// Returns a node that forwards calls to an unreachable one; see [`Members::forwarding_node`].
    pub(crate) fn forwarding_node(&self, address: &NodeAddress) -> Option<NodeAddress> {
        self.0.members.forwarding_node(address)
    }

    /// Waits until the node's state or suspicion changes.
    pub(crate) async fn status_changed(&self, address: &NodeAddress) {
        let mut status_changes = self.0.members.status_changes();
        let before = self.0.members.node_status(address);
        while self.0.members.node_status(address) == before {
            if status_changes.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// Waits until the node is suspect and another node is available.
    async fn until_abandoned(&self, address: &NodeAddress) {
        let mut status_changes = self.0.members.status_changes();
        while !self.is_suspect(address) || !self.has_other(address) {
            if status_changes.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// Shows a warning, unless this client has shown one on the same subject.
    pub(crate) fn warn_once(&self, subject: &'static str, text: &str) {
        if self.0.warned.lock().insert(subject) {
            warn(text);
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

    /// Returns the back-off of the client's retry policy, for callers with their own retry loop.
    pub(crate) fn backoff(&self) -> Backoff<impl FnMut() -> f64 + use<>> {
        let cluster = self.clone();
        self.0.settings.retry.backoff(move || cluster.random_unit())
    }

    /// Whether the client is closed.
    pub(crate) fn is_closed(&self) -> bool {
        self.0.closed.is_cancelled()
    }

    /// Resolves when the client is closed.
    pub(crate) async fn closed(&self) {
        self.0.closed.cancelled().await;
    }

    /// Returns the error for an operation on a closed client.
    pub(crate) fn closed_error(&self, operation: &'static str) -> Error {
        Error::new(ErrorKind::Closed, operation).with_message("the client is closed")
    }

    /// Registers a component to be closed with the client.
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

    /// The synchronous part of [`close`](Self::close): consumers start no further handler.
    pub(crate) fn begin_close(&self, timeout: Duration) {
        let closables: Vec<_> = self.0.closables.lock().iter().filter_map(Weak::upgrade).collect();
        closables.iter().for_each(|closable| closable.begin_close(timeout));
    }

    /// Closes all components within `timeout`, then the client. Returns the first error; the client is closed
    /// regardless. When called from a handler, the close runs in the background.
    pub(crate) async fn close(&self, timeout: Duration) -> Result<()> {
        let closables: Vec<_> = self.0.closables.lock().iter().filter_map(Weak::upgrade).collect();
        let Some(spawn) = closables.iter().find_map(|closable| closable.handler_spawner()) else {
            return self.close_in_order(timeout).await;
        };
        let cluster = self.clone();
        spawn(Box::pin(async move {
            if let Err(error) = cluster.close_in_order(timeout).await {
                tracing::warn!(%error, "closing the client from a handler failed");
            }
        }));
        Ok(())
    }

    async fn close_in_order(&self, mut timeout: Duration) -> Result<()> {
        let closables = || self.0.closables.lock().iter().filter_map(Weak::upgrade).collect::<Vec<_>>();
        // Keep the components alive, so that those which a finished handler drops are still closed.
        let held = closables();
        let called = Instant::now();
        if !join_all(Vec::from_iter(held.iter().filter_map(|held| held.finish_awaited_calls(timeout))))
            .await
            .is_empty()
        {
            timeout = timeout.saturating_sub(called.elapsed()).max(CLOSE_TIME_AFTER_CALLS);
        }
        let in_order = async {
            // A second caller waits for the first.
            let _closing = self.0.closing.lock().await;
            if self.is_closed() {
                return Ok(());
            }
            let began = Instant::now();
            let mut left = timeout;
            let work: Vec<_> = held.iter().filter_map(|held| held.finish_dependent_work(timeout)).collect();
            if !work.is_empty() {
                join_all(work).await;
                left = timeout.saturating_sub(began.elapsed());
            }
            let closables = closables();
            let results = join_all(closables.iter().map(|closable| closable.close(left))).await;
            results.into_iter().find(Result::is_err).unwrap_or(Ok(()))
        };
        // Components enforce the timeout themselves. This is a safeguard in case one does not.
        let limit = timeout.saturating_add(CLOSE_GRACE);
        let result = tokio::time::timeout(limit, in_order).await.unwrap_or_else(|_| {
            Err(Error::new(ErrorKind::Timeout, "close client").with_message(format!(
                "producers or consumers did not finish within {timeout:?}; their pending operations fail as closed"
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
