//! A running test cluster, and the faults that tests inject into it.

use super::error::TestClusterError;
use super::node_slot::NodeSlot;
use super::status::NodeStatus;
use super::store::SharedStore;
use super::threads::Threads;
use crate::api::forwarded_identity::in_process_metadata;
use crate::cluster::{Members, NodeId};
use crate::node::NodeConfig;
use crate::test_folder::TestFolder;
use futures::future::BoxFuture;
use std::future::Future;
use std::net::SocketAddr;
use std::sync::{Arc, mpsc};
use std::time::Duration;
use tokio::time::Instant;
use tonic::metadata::MetadataMap;

/// How long running calls may take to finish when a node is stopped.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(10);

/// Dropping a cluster gives up waiting for its end after this long.
const DROP_TIMEOUT: Duration = Duration::from_secs(30);

/// A cluster in this process. Dropping it ends all of it at once, waits for that and removes what it stored, unless the
/// folder was given by the user; [`TestCluster::shutdown`] is the orderly way.
#[derive(Debug)]
pub struct TestCluster {
    pub(super) inner: Arc<ClusterState>,
    /// Of the store and of what is done to the nodes.
    pub(super) threads: Option<Threads>,
}

/// What is done to a cluster goes on if the caller gives up, so that no node is left half stopped.
#[derive(Debug)]
pub(super) struct ClusterState {
    pub(super) slots: Vec<NodeSlot>,
    pub(super) store: SharedStore,
    /// Goes last.
    pub(super) _folder: Option<TestFolder>,
}

impl TestCluster {
    /// Numbers of all nodes, whatever state they are in.
    pub fn nodes(&self) -> impl Iterator<Item = u32> + '_ {
        self.inner.slots.iter().map(NodeSlot::id)
    }

    /// For clients: all nodes.
    pub fn url(&self) -> String {
        let addresses: Vec<String> = self.addresses().iter().map(ToString::to_string).collect();
        format!("hstream://{}", addresses.join(","))
    }

    /// Where clients reach the nodes, in the order of their numbers. They stay the same for the life of the cluster.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.inner.slots.iter().map(|slot| slot.client).collect()
    }

    /// Where clients reach this node.
    ///
    /// # Errors
    /// [`TestClusterError::UnknownNode`].
    pub fn address(&self, node: u32) -> Result<SocketAddr, TestClusterError> {
        Ok(self.inner.slot(node)?.client)
    }

    /// Where other nodes reach this node, UDP and TCP.
    ///
    /// # Errors
    /// [`TestClusterError::UnknownNode`].
    pub fn internal_address(&self, node: u32) -> Result<SocketAddr, TestClusterError> {
        Ok(self.inner.slot(node)?.internal)
    }

    /// What the other nodes add to a call to this one, so that tests can call it as they do.
    #[doc(hidden)]
    pub fn metadata_of_nodes(&self, node: u32) -> MetadataMap {
        in_process_metadata(NodeId(node))
    }

    /// Where this node answers HTTP, if it does.
    ///
    /// # Errors
    /// [`TestClusterError::UnknownNode`].
    pub fn http_address(&self, node: u32) -> Result<Option<SocketAddr>, TestClusterError> {
        Ok(self.inner.slot(node)?.http_address())
    }

    /// How this node is.
    ///
    /// # Errors
    /// [`TestClusterError::UnknownNode`].
    pub async fn status(&self, node: u32) -> Result<NodeStatus, TestClusterError> {
        Ok(self.inner.slot(node)?.status().await)
    }

    /// Whom this node sees, itself included; `None` unless it runs.
    ///
    /// # Errors
    /// [`TestClusterError::UnknownNode`].
    pub async fn members(&self, node: u32) -> Result<Option<Members>, TestClusterError> {
        Ok(self.inner.slot(node)?.view().await.map(|(members, _)| members))
    }

    /// Stops a node in an orderly way, as SIGTERM does: it hands over what it owns, ends its calls and says goodbye.
    ///
    /// # Errors
    /// [`TestClusterError::Status`] unless it runs.
    pub fn stop(&self, node: u32) -> BoxFuture<'_, Result<(), TestClusterError>> {
        Box::pin(self.on(node, |_, slot| Box::pin(slot.stop(SHUTDOWN_GRACE))))
    }

    /// Switches a node off, as a power cut does: its sockets fall silent without being closed, nothing it was at is finished,
    /// nothing is handed over or cleaned up. Clients and nodes that are connected to it hear nothing any more, not even that.
    ///
    /// # Errors
    /// [`TestClusterError::Status`] unless it runs or is paused.
    pub fn kill(&self, node: u32) -> BoxFuture<'_, Result<(), TestClusterError>> {
        Box::pin(self.on(node, |_, slot| Box::pin(slot.kill())))
    }

    /// Makes a node stand still: none of its tasks runs, no timer of it fires and no socket of it is looked at, while time
    /// goes on. What it had asked of the store happens all the same.
    ///
    /// # Errors
    /// [`TestClusterError::Status`] unless it runs; [`TestClusterError::Timeout`] if it is too busy to be stopped.
    pub fn pause(&self, node: u32) -> BoxFuture<'_, Result<(), TestClusterError>> {
        Box::pin(self.on(node, |_, slot| Box::pin(slot.pause())))
    }

    /// Lets a paused node go on. Nobody tells it that it was away.
    ///
    /// # Errors
    /// [`TestClusterError::Status`] unless it is paused.
    pub fn resume(&self, node: u32) -> BoxFuture<'_, Result<(), TestClusterError>> {
        Box::pin(self.on(node, |_, slot| Box::pin(slot.resume())))
    }

    /// Starts a node again that was stopped or killed; one that runs is stopped first. It has the same number and the same
    /// ports as before. Returns when it is up; [`TestCluster::await_ready`] waits until it serves.
    ///
    /// # Errors
    /// [`TestClusterError::Status`] if it is paused; [`TestClusterError::Start`].
    pub fn restart(&self, node: u32) -> BoxFuture<'_, Result<(), TestClusterError>> {
        Box::pin(
            self.on(node, |inner, slot| Box::pin(slot.restart(&inner.store, &inner.slots, SHUTDOWN_GRACE))),
        )
    }

    /// Changes the configuration of a node from its next start on ([`TestCluster::restart`]), so that nodes can differ. Its
    /// number, its ports and the store stay as they are.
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

    /// Loses every packet between this node and all others until [`TestCluster::heal`]. Clients still reach it, and it still
    /// reaches the store; see [`TestCluster::cut_off_store`].
    ///
    /// # Errors
    /// [`TestClusterError::UnknownNode`].
    pub async fn partition(&self, node: u32) -> Result<(), TestClusterError> {
        let others: Vec<u32> = self.nodes().filter(|other| *other != node).collect();
        self.partition_between(&[node], &others).await
    }

    /// Loses every packet between the nodes of one group and those of the other until [`TestCluster::heal`]. A restart does
    /// not end it, either.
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

    /// Ends all partitions; connections that were not given up meanwhile go on where they stood.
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

    /// Cuts a node's way to the store: its calls wait and fail in the end, and it sees nothing of what others store. A
    /// restart does not heal it.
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

    /// Stops the nodes that run one after the other, in an orderly way, and closes the store. Running calls get ten seconds
    /// in all to finish.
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
            // An error means that nobody could wait.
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
        runtime.spawn(work(self.inner.clone())).await.unwrap_or_else(|error| Err(died(error.to_string())))
    }
}

type NodeAction<'a> = BoxFuture<'a, Result<(), TestClusterError>>;

/// Hears when everything of a cluster has ended.
struct ShutdownSignal(tokio::sync::oneshot::Receiver<()>, mpsc::Receiver<()>);

impl TestCluster {
    /// Ends all of it in a thread of its own; nothing the second time.
    fn end(&mut self) -> Option<ShutdownSignal> {
        let threads = self.threads.take()?;
        let inner = self.inner.clone();
        let ((done, ended), (done_too, ended_too)) = (tokio::sync::oneshot::channel(), mpsc::channel());
        let end = move || {
            if let Some(runtime) = threads.handle() {
                runtime.block_on(async {
                    // All at once: together they take no longer than the slowest.
                    futures::future::join_all(inner.slots.iter().map(NodeSlot::end)).await;
                    inner.store.close().await;
                });
            }
            // The folder goes with the last of them, which is one of these two.
            let ended = threads.end(());
            let _ = ended.blocking_recv();
            drop(inner);
            let _ = (done.send(()), done_too.send(()));
        };
        match std::thread::Builder::new().name("hstream-end".into()).spawn(end) {
            Ok(_) => Some(ShutdownSignal(ended, ended_too)),
            Err(error) => {
                tracing::warn!(%error, "no thread to end a test cluster in");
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
