//! A running test cluster, and the faults that tests inject into it.

use super::error::TestClusterError;
use super::node_slot::NodeSlot;
use super::status::NodeStatus;
use super::store::SharedStore;
use super::threads::Threads;
use crate::cluster::{Members, NodeId};
use crate::node::NodeConfig;
use crate::routing::forwarded_identity::in_process_metadata;
use crate::test_folder::TestFolder;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use std::future::Future;
use std::net::SocketAddr;
use std::sync::{Arc, mpsc};
use std::time::Duration;
use tokio::time::Instant;
use tonic::metadata::MetadataMap;

/// How long running calls may take to finish when a node is stopped.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(10);

/// Maximum time that dropping a cluster waits for it to end.
const DROP_TIMEOUT: Duration = Duration::from_secs(30);

/// A cluster that runs in this process.
///
/// Dropping it kills all nodes, waits for them, and deletes their data unless the user gave the folder. Use
/// [`TestCluster::shutdown`] for a graceful stop.
#[derive(Debug)]
pub struct TestCluster {
    pub(super) inner: Arc<ClusterState>,
    /// The runtime of the store and of operations on the nodes.
    pub(super) threads: Option<Threads>,
}

/// State shared with the tasks that operate on nodes. They continue if the caller is cancelled, so that no
/// node is left half stopped.
#[derive(Debug)]
pub(super) struct ClusterState {
    pub(super) slots: Vec<NodeSlot>,
    pub(super) store: SharedStore,
    /// Dropped last.
    pub(super) _folder: Option<TestFolder>,
}

impl TestCluster {
    /// Returns the ids of all nodes, in any state.
    pub fn nodes(&self) -> impl Iterator<Item = u32> + '_ {
        self.inner.slots.iter().map(NodeSlot::id)
    }

    /// Returns a client URL that lists all nodes.
    pub fn url(&self) -> String {
        let addresses: Vec<String> = self.addresses().iter().map(ToString::to_string).collect();
        format!("hstream://{}", addresses.join(","))
    }

    /// Returns the URL of the first node's PostgreSQL port, if it has one.
    pub(crate) fn postgres_url(&self) -> Option<String> {
        Some(self.inner.slots.first()?.postgres?.url())
    }

    /// Returns the client addresses of the nodes, in id order. They do not change during the life of the
    /// cluster.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.inner.slots.iter().map(|slot| slot.client).collect()
    }

    /// Returns the client address of a node.
    ///
    /// # Errors
    /// [`TestClusterError::UnknownNode`].
    pub fn address(&self, node: u32) -> Result<SocketAddr, TestClusterError> {
        Ok(self.inner.slot(node)?.client)
    }

    /// Returns the address, UDP and TCP, at which other nodes reach a node.
    ///
    /// # Errors
    /// [`TestClusterError::UnknownNode`].
    pub fn internal_address(&self, node: u32) -> Result<SocketAddr, TestClusterError> {
        Ok(self.inner.slot(node)?.internal)
    }

    /// Returns the metadata that peers add to calls to a node, so that a test can call it as a peer.
    #[doc(hidden)]
    pub fn metadata_of_nodes(&self, node: u32) -> MetadataMap {
        in_process_metadata(NodeId(node))
    }

    /// Returns the HTTP address of a node, if it has one.
    ///
    /// # Errors
    /// [`TestClusterError::UnknownNode`].
    pub fn http_address(&self, node: u32) -> Result<Option<SocketAddr>, TestClusterError> {
        Ok(self.inner.slot(node)?.http_address())
    }

    /// Returns the run state of a node.
    ///
    /// # Errors
    /// [`TestClusterError::UnknownNode`].
    pub async fn status(&self, node: u32) -> Result<NodeStatus, TestClusterError> {
        Ok(self.inner.slot(node)?.status().await)
    }

    /// Returns the members that a node sees, including itself, or `None` if it is not running.
    ///
    /// # Errors
    /// [`TestClusterError::UnknownNode`].
    pub async fn members(&self, node: u32) -> Result<Option<Members>, TestClusterError> {
        Ok(self.inner.slot(node)?.view().await.map(|(members, _)| members))
    }

    /// Stops a node gracefully, as SIGTERM does: it hands over its resources, ends its calls and leaves the
    /// cluster.
    ///
    /// # Errors
    /// [`TestClusterError::Status`] unless the node is running.
    pub fn stop(&self, node: u32) -> BoxFuture<'_, Result<(), TestClusterError>> {
        Box::pin(self.on(node, |_, slot| Box::pin(slot.stop(SHUTDOWN_GRACE))))
    }

    /// Kills a node, as a power cut does. Its work is abandoned without handover or cleanup. Its sockets go
    /// silent without being closed, so connected clients and nodes are not notified.
    ///
    /// # Errors
    /// [`TestClusterError::Status`] unless the node is running or paused.
    pub fn kill(&self, node: u32) -> BoxFuture<'_, Result<(), TestClusterError>> {
        Box::pin(self.on(node, |_, slot| Box::pin(slot.kill())))
    }

    /// Freezes a node: its tasks, timers and sockets are not polled while time passes. Store calls that it
    /// has already started still complete.
    ///
    /// # Errors
    /// [`TestClusterError::Status`] unless the node is running; [`TestClusterError::Timeout`] if it is too
    /// busy to be paused.
    pub fn pause(&self, node: u32) -> BoxFuture<'_, Result<(), TestClusterError>> {
        Box::pin(self.on(node, |_, slot| Box::pin(slot.pause())))
    }

    /// Resumes a paused node. The node is not notified that it was paused.
    ///
    /// # Errors
    /// [`TestClusterError::Status`] unless the node is paused.
    pub fn resume(&self, node: u32) -> BoxFuture<'_, Result<(), TestClusterError>> {
        Box::pin(self.on(node, |_, slot| Box::pin(slot.resume())))
    }

    /// Restarts a node with the same id and ports. A running node is stopped first. Returns once the node is
    /// up; [`TestCluster::await_ready`] waits until it is serving.
    ///
    /// # Errors
    /// [`TestClusterError::Status`] if the node is paused; [`TestClusterError::Start`].
    pub fn restart(&self, node: u32) -> BoxFuture<'_, Result<(), TestClusterError>> {
        Box::pin(
            self.on(node, |inner, slot| Box::pin(slot.restart(&inner.store, &inner.slots, SHUTDOWN_GRACE))),
        )
    }

    /// Changes the configuration of a node, with effect from its next [`TestCluster::restart`]. Its id, ports
    /// and store do not change.
    ///
    /// # Errors
    /// [`TestClusterError::UnknownNode`].
    pub fn reconfigure(
        &self,
        node: u32,
        change: impl FnOnce(&mut NodeConfig),
    ) -> Result<(), TestClusterError> {
        self.inner.slot(node)?.reconfigure(change);
        Ok(())
    }

    /// Drops every packet between a node and all others until [`TestCluster::heal`]. Clients still reach the
    /// node, and it still reaches the store; see [`TestCluster::cut_off_store`].
    ///
    /// # Errors
    /// [`TestClusterError::UnknownNode`].
    pub async fn partition(&self, node: u32) -> Result<(), TestClusterError> {
        let others: Vec<u32> = self.nodes().filter(|other| *other != node).collect();
        self.partition_between(&[node], &others).await
    }

    /// Drops every packet between two groups of nodes until [`TestCluster::heal`]. The partition survives
    /// restarts.
    ///
    /// # Errors
    /// [`TestClusterError::UnknownNode`].
    pub async fn partition_between(&self, one: &[u32], other: &[u32]) -> Result<(), TestClusterError> {
        for node in one.iter().chain(other) {
            self.inner.slot(*node)?;
        }
        let (one, other) = (one.to_vec(), other.to_vec());
        self.run(async move |inner| {
            let group = |nodes: &[u32]| nodes.iter().filter_map(|node| inner.slot(*node).ok()).collect();
            let (one, other): (Vec<&NodeSlot>, Vec<&NodeSlot>) = (group(&one), group(&other));
            for (here, there) in [(&one, &other), (&other, &one)] {
                for slot in here {
                    slot.partition_from(there).await;
                }
            }
            Ok(())
        })
        .await
    }

    /// Ends all partitions. Connections that have not timed out continue.
    ///
    /// # Errors
    /// [`TestClusterError::Died`].
    pub async fn heal(&self) -> Result<(), TestClusterError> {
        self.run(async move |inner| {
            for slot in &inner.slots {
                slot.rejoin(&inner.slots).await;
            }
            Ok(())
        })
        .await
    }

    /// Disconnects a node from the store: its store calls block and eventually fail, and it sees no writes of
    /// other nodes. The fault survives restarts.
    ///
    /// # Errors
    /// [`TestClusterError::UnknownNode`].
    pub fn cut_off_store(&self, node: u32) -> BoxFuture<'_, Result<(), TestClusterError>> {
        Box::pin(self.on(node, |_, slot| Box::pin(slot.set_store(false))))
    }

    /// Ends [`TestCluster::cut_off_store`].
    ///
    /// # Errors
    /// [`TestClusterError::UnknownNode`].
    pub fn heal_store(&self, node: u32) -> BoxFuture<'_, Result<(), TestClusterError>> {
        Box::pin(self.on(node, |_, slot| Box::pin(slot.set_store(true))))
    }

    /// Stops the running nodes gracefully, one at a time, and closes the store. Running calls get ten seconds
    /// in total to finish.
    pub fn shutdown(self) -> BoxFuture<'static, ()> {
        Box::pin(self.stop_all())
    }

    async fn stop_all(mut self) {
        let stopped = self.run(async move |inner| {
            let deadline = Instant::now() + SHUTDOWN_GRACE;
            for slot in &inner.slots {
                if slot.status().await == NodeStatus::Running {
                    slot.stop(deadline.saturating_duration_since(Instant::now())).await?;
                }
            }
            Ok(())
        });
        if let Err(error) = stopped.await {
            tracing::warn!("a node of the test cluster did not stop in an orderly way: {error}");
        }
        if let Some(ended) = self.end() {
            // An error means that the shutdown thread ended early.
            let _ = ended.0.await;
        }
    }

    async fn on(
        &self,
        node: u32,
        work: impl for<'a> FnOnce(&'a ClusterState, &'a NodeSlot) -> NodeAction<'a> + Send + 'static,
    ) -> Result<(), TestClusterError> {
        self.inner.slot(node)?;
        self.run(async move |inner| work(&inner, inner.slot(node)?).await).await
    }

    /// Runs work on the cluster's own threads.
    pub(super) async fn run<T: Send + 'static, F>(
        &self,
        work: impl FnOnce(Arc<ClusterState>) -> F,
    ) -> Result<T, TestClusterError>
    where
        F: Future<Output = Result<T, TestClusterError>> + Send + 'static,
    {
        let died = |reason: String| TestClusterError::Died { what: "the test cluster", reason };
        let runtime = self.threads.as_ref().and_then(Threads::handle);
        let runtime = runtime.ok_or_else(|| died("it has ended".into()))?;
        runtime
            .spawn(work(self.inner.clone()).boxed())
            .await
            .unwrap_or_else(|error| Err(died(error.to_string())))
    }
}

type NodeAction<'a> = BoxFuture<'a, Result<(), TestClusterError>>;

/// Signals that a cluster has ended, to async and to blocking waiters.
struct ShutdownSignal(tokio::sync::oneshot::Receiver<()>, mpsc::Receiver<()>);

impl TestCluster {
    /// Kills the cluster on a new thread. Later calls return `None`.
    fn end(&mut self) -> Option<ShutdownSignal> {
        let threads = self.threads.take()?;
        let inner = self.inner.clone();
        let (done, ended) = tokio::sync::oneshot::channel();
        let (done_too, ended_too) = mpsc::channel();
        let end = move || {
            if let Some(runtime) = threads.handle() {
                runtime.block_on(async {
                    // Kill the nodes concurrently.
                    futures::future::join_all(inner.slots.iter().map(NodeSlot::end)).await;
                    inner.store.close().await;
                });
            }
            // The folder is deleted with the last reference to the state, which is `inner` or the cluster's
            // own.
            let ended = threads.end(());
            let _ = ended.blocking_recv();
            drop(inner);
            let _ = (done.send(()), done_too.send(()));
        };
        match std::thread::Builder::new().name("hstream-end".into()).spawn(end) {
            Ok(_) => Some(ShutdownSignal(ended, ended_too)),
            Err(error) => {
                tracing::warn!(%error, "cannot spawn a thread to shut down the test cluster");
                None
            }
        }
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        if let Some(ShutdownSignal(_, ended)) = self.end()
            && ended.recv_timeout(DROP_TIMEOUT).is_err()
        {
            tracing::warn!("a test cluster did not end within {DROP_TIMEOUT:?}");
        }
    }
}

impl ClusterState {
    pub(super) fn slot(&self, node: u32) -> Result<&NodeSlot, TestClusterError> {
        self.slots.iter().find(|slot| slot.id() == node).ok_or_else(|| TestClusterError::UnknownNode {
            node,
            first: self.slots.first().map_or(0, NodeSlot::id),
            last: self.slots.last().map_or(0, NodeSlot::id),
        })
    }
}
