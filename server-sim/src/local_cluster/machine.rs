//! The simulated machine on which one run of a node executes.

use super::error::TestClusterError;
use super::pause::Pause;
use super::store::SharedStore;
use super::threads::Threads;
use crate::net::Net;
use crate::node::{Node, NodeConfig, NodeSockets, Stores};
use crate::postgres::PostgresListen;
use crate::store::FaultLink;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::sync::oneshot;

/// Maximum time that a pause waits for the worker thread to finish its current task.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(10);

/// A simulated machine for one run of a node, with its own worker thread, network and store link.
#[derive(Debug)]
pub(super) struct Machine {
    pub(super) net: Net,
    pub(super) link: FaultLink,
    /// The client address and the internal address.
    pub(super) client: SocketAddr,
    pub(super) internal: SocketAddr,
    pub(super) postgres: Option<PostgresListen>,
    stores: Stores,
    pause: Pause,
    /// Sockets that are bound but not yet served.
    sockets: Option<NodeSockets>,
    node: Option<Node>,
    threads: Threads,
}

/// The remains of a killed machine, whose sockets are still open.
#[derive(Debug)]
pub(super) struct KilledMachine {
    net: Net,
    ended: oneshot::Receiver<()>,
}

impl Machine {
    /// Starts the threads and binds the sockets, so that the addresses are known before any node runs. Writes
    /// the bound ports to `config`.
    pub(super) async fn boot(
        config: &mut NodeConfig,
        postgres: Option<PostgresListen>,
        store: &SharedStore,
    ) -> Result<Machine, TestClusterError> {
        let node = config.server_id;
        let threads = Threads::start(format!("hstream-node-{node}"), 1, Some(node))?;
        let net = Net::new();
        let sockets = {
            let config = config.clone();
            let net = net.clone();
            run(&threads, async move { NodeSockets::open(&config, postgres, &net) }).await?
        };
        let sockets = sockets.map_err(|source| TestClusterError::Start { node, source })?;
        sockets.fix_ports(config);
        let client = sockets.address;
        let postgres = sockets.postgres.as_ref().map(|socket| socket.listen);
        // The internal socket always exists, because there are seed nodes.
        let internal = sockets.internal.as_ref().map_or(client, |internal| internal.address);
        let link = FaultLink::new(store.log.clone(), store.meta.clone(), None);
        let stores = Stores { log: link.log(), meta: link.meta() };
        let pause = Pause::default();
        let node = None;
        Ok(Machine {
            net,
            link,
            client,
            internal,
            postgres,
            stores,
            pause,
            sockets: Some(sockets),
            node,
            threads,
        })
    }

    /// Starts the node.
    pub(super) async fn start(&mut self, config: NodeConfig) -> Result<(), TestClusterError> {
        let node = config.server_id;
        let Some(sockets) = self.sockets.take() else { return Ok(()) };
        let net = self.net.clone();
        let stores = self.stores.clone();
        let started = run(&self.threads, Node::open(config, net, sockets, stores, None)).await?;
        self.node = Some(started.map_err(|source| TestClusterError::Start { node, source })?);
        Ok(())
    }

    pub(super) fn node(&self) -> Option<&Node> {
        self.node.as_ref()
    }

    /// Freezes the machine.
    pub(super) async fn hold(&self) -> Result<(), TestClusterError> {
        let Some(runtime) = self.threads.handle() else { return Ok(()) };
        let still = self.pause.hold(runtime);
        match tokio::time::timeout(PAUSE_TIMEOUT, still).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(TestClusterError::Died { what: "a node's runtime", reason: "it ended".into() }),
            Err(_) => {
                self.pause.release();
                Err(TestClusterError::Timeout {
                    what: "a pause".into(),
                    within: PAUSE_TIMEOUT,
                    last: "the node's worker is still busy".into(),
                })
            }
        }
    }

    /// Unfreezes the machine.
    pub(super) fn release(&self) {
        self.pause.release();
    }

    /// Stops the node gracefully, then ends the threads.
    pub(super) async fn stop(mut self, grace: Duration) -> Result<(), TestClusterError> {
        let node = self.node.take();
        let stopped = run(&self.threads, async move {
            if let Some(node) = node {
                node.shutdown(grace).await;
            }
        })
        .await;
        self.end().ended().await;
        stopped
    }

    /// Kills the machine, as a power cut does: work is abandoned, peers are not notified, and sockets stay
    /// open.
    pub(super) fn kill(self) -> KilledMachine {
        self.net.kill();
        self.link.cut();
        self.end()
    }

    /// Ends the threads without notifying the node.
    fn end(self) -> KilledMachine {
        let Machine { net, pause, sockets, node, threads, .. } = self;
        // Drop the node after its tasks, so that it cannot make them clean up.
        let ended = threads.end((sockets, node));
        // Release only now, so that a paused worker sees the shutdown first.
        pause.release();
        KilledMachine { net, ended }
    }
}

impl KilledMachine {
    /// Waits until all its threads have ended.
    pub(super) async fn ended(&mut self) {
        // An error means that the shutdown thread did not start.
        let _ = (&mut self.ended).await;
    }

    /// Waits until all its threads have ended, and closes its sockets.
    pub(super) async fn clear(mut self) {
        self.ended().await;
        self.net.close_buried();
    }
}

async fn run<T: Send + 'static>(
    threads: &Threads,
    work: impl Future<Output = T> + Send + 'static,
) -> Result<T, TestClusterError> {
    let died = |reason: String| TestClusterError::Died { what: "a task of a node", reason };
    let runtime = threads.handle().ok_or_else(|| died("its runtime has ended".into()))?;
    runtime.spawn(work).await.map_err(|error| died(error.to_string()))
}
