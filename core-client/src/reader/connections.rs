//! A reader's dedicated connections and their liveness probes.

use super::gap::Gaps;
use super::pending_reads::PendingReads;
use super::prefetch::Prefetch;
use super::source::Step;
use crate::cluster::{Cluster, NodeAddress, NodeClient, Resource, SilencePolicy};
use crate::error::{Error, ErrorKind, Result};
use crate::lock::Mutex as SyncMutex;
use crate::record::ReceivedBatch;
use hstreamdb_proto::api::EchoRequest;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::task::AbortHandle;
use tokio::time::Instant;

/// Maximum number of references to a connection that still accepts reads; a source with its own call holds
/// two.
///
/// Each such read occupies an HTTP/2 stream. Servers allow a few thousand per connection, and further calls
/// would block.
const MAX_CONNECTION_HOLDERS: usize = 2000;

/// Delay before rechecking a connection whose silence may be caused by backpressure.
const UNREAD_RECHECK_DELAY: Duration = Duration::from_secs(1);

/// A call whose connection was alive for this long has worked, even if no record came.
const HEALTHY_AFTER: Duration = Duration::from_secs(10);

/// Interval between requests on a connection that receives data. A node pings a client after 30 s without a request,
/// and closes the connection if the ping is stuck behind data for 20 s.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// The connections shared by the sources of one reader. An unread reader fills its connections' flow-control
/// windows, so other calls must not use them.
pub(super) struct Connections {
    cluster: Cluster,
    probe_interval: Duration,
    by_node: Mutex<HashMap<NodeAddress, Vec<Arc<ReadConnection>>>>,
    pub gaps: Arc<Gaps>,
    reads_shards: AtomicBool,
}

impl Connections {
    pub fn new(cluster: Cluster, probe_interval: Duration, gaps: Arc<Gaps>) -> Self {
        Connections {
            cluster: cluster.for_retry_loop(),
            probe_interval,
            by_node: Mutex::default(),
            gaps,
            reads_shards: AtomicBool::new(false),
        }
    }

    /// Returns a connection to the node that serves the shard, and records the node in the current span.
    pub async fn for_shard(&self, shard: u64) -> Result<Arc<ReadConnection>> {
        let node = self.cluster.node_for_shard(shard).await?;
        tracing::Span::current().record("node", tracing::field::display(&node));
        // Held while connecting, so that all sources wait for the same connection.
        let mut by_node = self.by_node.lock().await;
        let known = by_node.entry(node.clone()).or_default();
        if let Some(connection) =
            known.iter().find(|connection| Arc::strong_count(connection) < MAX_CONNECTION_HOLDERS)
        {
            return Ok(connection.clone());
        }
        let node_client = self.cluster.dedicated(&node).await?;
        let connection =
            Arc::new(ReadConnection::new(node, node_client, self.cluster.clone(), self.probe_interval));
        known.push(connection.clone());
        Ok(connection)
    }

    /// Handles a failed call, so that the next call looks up the node again.
    pub async fn lost(&self, shard: u64, connection: &Arc<ReadConnection>, error: Error) -> Step {
        self.cluster.forget_owner(&Resource::Shard(shard));
        if error.is_transport() || error.asks_for_another_node() {
            let mut by_node = self.by_node.lock().await;
            // Another source may have replaced the connection already.
            let known = by_node.entry(connection.node.clone()).or_default();
            if let Some(at) = known.iter().position(|known| Arc::ptr_eq(known, connection)) {
                known.remove(at);
                self.cluster.note_dedicated_failure(&connection.node, &error);
            }
        }
        Step::Lost(error)
    }

    /// Whether the server is believed to support reading several shards in one call.
    pub fn reads_shards(&self) -> bool {
        // Capabilities are unknown after a lost connection. Assume that they are unchanged.
        if self.cluster.has_seen_extensions() {
            self.reads_shards.store(true, Ordering::Relaxed);
        }
        self.reads_shards.load(Ordering::Relaxed)
    }

    /// Counts a delivered batch.
    pub fn count(&self, batch: &ReceivedBatch) {
        let metrics = self.cluster.metrics();
        metrics.reader_batches.add(1);
        metrics.reader_records.add(batch.len() as u64);
    }

    /// Returns the maximum decompressed size of a batch.
    pub fn decoded_limit(&self) -> usize {
        self.cluster.decoded_limit()
    }
}

/// A connection and its liveness state.
///
/// Servers send nothing while there is nothing to read, and some close the connection on HTTP/2 pings. An
/// idle connection is therefore probed with one `Echo` per interval, however many shards it serves.
pub(super) struct ReadConnection {
    pub node: NodeAddress,
    pub node_client: NodeClient,
    cluster: Cluster,
    interval: Duration,
    last_received: SyncMutex<Instant>,
    /// Allows one probe at a time across all sources.
    probe_lock: Mutex<()>,
    dead: AtomicBool,
    /// Number of sources blocked by the application. Their unread data may fill the flow-control window and
    /// block probes too, so silence then proves nothing.
    unread: AtomicU64,
    /// Number of times that a source became blocked by the application.
    stalls: AtomicU64,
    /// Reads that wait for the next multiplexed call.
    pub pending_reads: PendingReads,
    keepalive: AbortHandle,
}

impl Drop for ReadConnection {
    fn drop(&mut self) {
        self.keepalive.abort();
    }
}

/// Sends a request in each interval after one in which data has arrived. The response does not matter.
async fn keep_alive(NodeClient { mut client, state, .. }: NodeClient) {
    let mut mark = 0;
    tokio::time::sleep(KEEPALIVE_INTERVAL).await;
    loop {
        let next = Instant::now() + KEEPALIVE_INTERVAL;
        if state.download().has_advanced(&mut mark) {
            let _ = tokio::time::timeout_at(next, client.echo(EchoRequest { msg: String::new() })).await;
        }
        tokio::time::sleep_until(next).await;
    }
}

impl ReadConnection {
    fn new(node: NodeAddress, node_client: NodeClient, cluster: Cluster, interval: Duration) -> Self {
        ReadConnection {
            keepalive: cluster.background().spawn(keep_alive(node_client.clone())).abort_handle(),
            node,
            node_client,
            cluster,
            interval,
            last_received: SyncMutex::new(Instant::now()),
            probe_lock: Mutex::default(),
            dead: AtomicBool::new(false),
            unread: AtomicU64::new(0),
            stalls: AtomicU64::new(0),
            pending_reads: PendingReads::default(),
        }
    }

    fn received_at(&self) -> Instant {
        *self.last_received.lock()
    }

    /// Whether a call that started at `began` has been healthy for a while. If so, its failure starts a new
    /// outage, and the idle time before it does not count towards the outage limit.
    pub fn has_served_since(&self, began: Instant) -> bool {
        self.received_at() >= began + HEALTHY_AFTER
    }

    /// Records activity on the connection.
    pub fn mark_received(&self) {
        *self.last_received.lock() = Instant::now();
    }

    /// Waits for space in the lane. Returns false once the buffer is closed.
    pub async fn room(&self, queue: &Prefetch, queue_index: usize) -> bool {
        if queue.has_room(queue_index) {
            return true;
        }
        struct Unread<'a>(&'a AtomicU64);
        impl Drop for Unread<'_> {
            fn drop(&mut self) {
                self.0.fetch_sub(1, Ordering::Relaxed);
            }
        }
        self.stalls.fetch_add(1, Ordering::Relaxed);
        self.unread.fetch_add(1, Ordering::Relaxed);
        let _unread = Unread(&self.unread);
        queue.room(queue_index).await
    }

    /// Waits until the connection is idle and fails a probe.
    pub async fn silence(&self) -> Error {
        loop {
            let since = Instant::now();
            tokio::select! {
                () = self.wait_until_idle() => {}
                () = self.cluster.next_probe_action(&self.node, &self.node_client.state) => {}
            }
            let probe_lock = self.probe_lock.lock().await;
            if self.dead.load(Ordering::Relaxed) {
                return self.error();
            }
            // Another source may have probed or received data in the meantime.
            if self.received_at() > since {
                continue;
            }
            let stalls = self.stalls.load(Ordering::Relaxed);
            if self.unread.load(Ordering::Relaxed) > 0 {
                self.mark_received();
                drop(probe_lock);
                tokio::time::sleep(UNREAD_RECHECK_DELAY).await;
                continue;
            }
            if self.responds_to_probe().await {
                self.mark_received();
                continue;
            }
            let unread = self.unread.load(Ordering::Relaxed) > 0;
            if unread || self.stalls.load(Ordering::Relaxed) != stalls {
                self.mark_received();
                continue;
            }
            self.dead.store(true, Ordering::Relaxed);
            return self.error();
        }
    }

    /// Waits until the connection has been idle for the probe interval.
    async fn wait_until_idle(&self) {
        if self.interval.is_zero() {
            return std::future::pending().await;
        }
        while self.received_at().elapsed() < self.interval {
            tokio::time::sleep_until(self.received_at() + self.interval).await;
        }
    }

    /// Whether the peer responds to an echo, even with an error.
    async fn responds_to_probe(&self) -> bool {
        self.cluster.metrics().reader_probes.add(1);
        let mut client = self.node_client.client.clone();
        let answer = client.echo(EchoRequest { msg: String::new() });
        let answer =
            self.cluster.await_response(&self.node, &self.node_client, SilencePolicy::FailOver, answer);
        let download = self.node_client.state.download();
        let timeout = self.cluster.request_timeout();
        let is_there = match download.await_response(Duration::ZERO, timeout, answer).await {
            Some(Ok(Ok(_))) => true,
            Some(Ok(Err(status))) => !Error::from_status("echo", &status).is_transport(),
            Some(Err(_)) | None => false,
        };
        if is_there {
            self.cluster.trust(&self.node);
        }
        is_there
    }

    fn error(&self) -> Error {
        let quiet = self.received_at().elapsed();
        Error::new(ErrorKind::Unavailable, "read")
            .with_node(&self.node)
            .with_message(format!("the node sent no data for {quiet:.1?} and did not answer a probe"))
            .with_transport(true)
    }
}
