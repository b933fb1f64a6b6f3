//! The builder of a test cluster.

use super::cluster::{ClusterState, TestCluster};
use super::error::TestClusterError;
use super::machine::Machine;
use super::node_slot::NodeSlot;
use super::ports::ReservedPorts;
use super::store::SharedStore;
use super::threads::Threads;
use crate::cluster::GossipSettings;
use crate::node::NodeConfig;
use crate::postgres::PostgresListen;
use crate::store::jetstream::JetStreamOptions;
use crate::test_folder::{self, TestFolder};
use futures::future::BoxFuture;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of nodes. More would be too slow in one process.
const MAX_NODES: u32 = 64;
/// Port offset from one node to the next.
const PORT_STEP: u16 = 10;
/// Worker threads for the store and for controlling the cluster.
const WORKERS: usize = 2;

/// Sets up a [`TestCluster`].
#[derive(Debug, Clone)]
pub struct TestClusterBuilder {
    nodes: u32,
    config: NodeConfig,
    postgres: Option<PostgresListen>,
    data_dir: Option<PathBuf>,
    seed: Option<u64>,
    ready_within: Duration,
}

impl Default for TestClusterBuilder {
    fn default() -> Self {
        let mut config = NodeConfig { port: 0, internal_port: 0, ..NodeConfig::default() };
        config.cluster.auto_init = true;
        TestClusterBuilder {
            nodes: 3,
            config,
            postgres: None,
            data_dir: None,
            seed: None,
            ready_within: Duration::from_secs(60),
        }
    }
}

// Futures that start or stop a whole node are boxed, as in `node`.
impl TestCluster {
    /// Starts `nodes` nodes on free ports, and waits until each is serving and sees all others serving.
    ///
    /// # Errors
    /// [`TestClusterError`].
    pub fn start(nodes: u32) -> BoxFuture<'static, Result<TestCluster, TestClusterError>> {
        TestCluster::builder().nodes(nodes).start()
    }

    /// Returns a builder for a cluster with custom settings.
    pub fn builder() -> TestClusterBuilder {
        TestClusterBuilder::default()
    }
}

impl TestClusterBuilder {
    /// Sets the number of nodes, 1 to 64. Default: 3. Node ids start at 1.
    #[must_use]
    pub fn nodes(mut self, nodes: u32) -> Self {
        self.nodes = nodes;
        self
    }

    /// Sets the client port of the first node. Its internal port is one higher, and each further node's ports
    /// are 10 higher. Default: 0, which picks free ports.
    #[must_use]
    pub fn port(mut self, port: u16) -> Self {
        self.config.port = port;
        self.config.internal_port = if port == 0 { 0 } else { port.saturating_add(1) };
        self
    }

    /// Sets the data directory, which is kept afterwards. Default: a temporary folder that is deleted with
    /// the cluster.
    #[must_use]
    pub fn data_dir(mut self, path: impl Into<PathBuf>) -> Self {
        self.data_dir = Some(path.into());
        self
    }

    /// Uses a NATS JetStream store. Default: an embedded store in the data directory.
    #[must_use]
    pub fn store(mut self, store: JetStreamOptions) -> Self {
        self.config.store = Some(store);
        self
    }

    /// Sets the gossip and failure detection settings. Default: those of a server.
    #[must_use]
    pub fn gossip(mut self, settings: GossipSettings) -> Self {
        self.config.cluster.gossip = settings;
        self
    }

    /// Sets the time for which a node may serve its resources without renewing its lease. Default: 3 s.
    #[must_use]
    pub fn lease(mut self, lease: Duration) -> Self {
        self.config.cluster.lease = lease;
        self
    }

    /// Sets whether the nodes bootstrap the cluster automatically. Default: true. If false, starting does not
    /// wait for the cluster to be ready.
    #[must_use]
    pub fn auto_init(mut self, auto_init: bool) -> Self {
        self.config.cluster.auto_init = auto_init;
        self
    }

    /// Sets the random seed, which determines the targets of probes and gossip. Default: a new seed each
    /// time.
    #[must_use]
    pub fn seed(mut self, seed: u64) -> Self {
        self.seed = Some(seed);
        self
    }

    /// Sets how long starting waits for the cluster to be ready. Default: 60 s.
    #[must_use]
    pub fn ready_within(mut self, within: Duration) -> Self {
        self.ready_within = within;
        self
    }

    /// Sets the base configuration of all nodes: addresses, TLS, tokens, limits, the id of the first node,
    /// and everything else without a setter here. The ports of extra listeners increase like the other ports.
    /// Replaces earlier settings.
    #[must_use]
    pub fn config(mut self, config: NodeConfig) -> Self {
        self.data_dir = Some(config.data_dir.clone());
        self.config = config;
        self
    }

    /// Sets the PostgreSQL port of the first node.
    pub(crate) fn postgres(self, postgres: Option<PostgresListen>) -> Self {
        TestClusterBuilder { postgres, ..self }
    }

    /// Starts the nodes, and waits until each is serving and sees all others serving.
    ///
    /// # Errors
    /// [`TestClusterError`]. No node is left running.
    pub fn start(self) -> BoxFuture<'static, Result<TestCluster, TestClusterError>> {
        Box::pin(self.start_all())
    }

    async fn start_all(self) -> Result<TestCluster, TestClusterError> {
        let threads = Threads::start("hstream-cluster".into(), WORKERS, None)?;
        let founded = self.config.cluster.auto_init || self.nodes == 1;
        let ready_within = self.ready_within;
        let died = |reason: String| TestClusterError::Died { what: "the start of a test cluster", reason };
        let runtime = threads.handle().cloned().ok_or_else(|| died("there is no runtime".into()))?;
        let inner = runtime.spawn(self.open()).await.map_err(|error| died(error.to_string()))?;
        let cluster = TestCluster { inner: Arc::new(inner?), threads: Some(threads) };
        if founded {
            cluster.await_ready(ready_within).await?;
        }
        Ok(cluster)
    }

    /// Opens the store and starts the nodes. Runs on the cluster's runtime.
    async fn open(mut self) -> Result<ClusterState, TestClusterError> {
        if !(1..=MAX_NODES).contains(&self.nodes) {
            let text = format!("a test cluster has 1 to {MAX_NODES} nodes, not {}", self.nodes);
            return Err(TestClusterError::Settings(text));
        }
        let folder = match &self.data_dir {
            Some(_) => None,
            None => Some(folder()?),
        };
        if let Some(path) = folder.as_ref().map(|folder| folder.path().to_owned()).or(self.data_dir.take()) {
            self.config.data_dir = path;
        }
        // Bind the ports of all nodes before any node looks for the others.
        self.config.cluster.seed_nodes = vec!["known once all sockets are open".to_owned()];
        let mut node_slots = Vec::new();
        let store = SharedStore::open(&self.config).await?;
        for number in 0..self.nodes {
            let (mut config, postgres) = self.config_of(number)?;
            let ports = ReservedPorts::choose(&mut config);
            let machine = Machine::boot(&mut config, postgres, &store).await?;
            node_slots.push((config, machine, ports));
        }
        let seeds: Vec<String> =
            node_slots.iter().map(|(_, machine, _)| machine.internal.to_string()).collect();
        let starting = node_slots.into_iter().map(async |(mut config, mut machine, ports)| {
            config.cluster.seed_nodes.clone_from(&seeds);
            machine.start(config.clone()).await?;
            Ok(NodeSlot::new(config, machine, ports))
        });
        let slots = futures::future::try_join_all(starting).await;
        match slots {
            Ok(slots) => Ok(ClusterState { slots, store, _folder: folder }),
            Err(error) => {
                store.close().await;
                Err(error)
            }
        }
    }

    /// Returns the configuration of the node with this zero-based index.
    fn config_of(&self, number: u32) -> Result<(NodeConfig, Option<PostgresListen>), TestClusterError> {
        let mut config = self.config.clone();
        let beyond = |what: &str| {
            TestClusterError::Settings(format!(
                "{} nodes need {what}, which would exceed the maximum: begin with a lower one",
                self.nodes
            ))
        };
        config.server_id = config.server_id.checked_add(number).ok_or_else(|| beyond("a server id each"))?;
        let rise = |port: u16| match port {
            0 => Some(0),
            port => u16::try_from(number).ok()?.checked_mul(PORT_STEP)?.checked_add(port),
        };
        config.port = rise(config.port).ok_or_else(|| beyond("ports in steps of 10"))?;
        config.internal_port =
            rise(config.internal_port).ok_or_else(|| beyond("internal ports in steps of 10"))?;
        if let Some(http) = &mut config.http {
            let port = rise(http.address.port()).ok_or_else(|| beyond("HTTP ports in steps of 10"))?;
            http.address.set_port(port);
        }
        let mut postgres = self.postgres;
        if let Some(PostgresListen { address, .. }) = &mut postgres {
            address.set_port(rise(address.port()).ok_or_else(|| beyond("PostgreSQL ports in steps of 10"))?);
        }
        for listener in &mut config.extra_listeners {
            listener.port = rise(listener.port).ok_or_else(|| beyond("ports of listeners in steps of 10"))?;
        }
        if let Some(tasks) = config.connectors.tasks_path.take() {
            // Each node needs its own folder, because it kills the leftover processes that it finds there.
            config.connectors.tasks_path = Some(tasks.join(config.server_id.to_string()));
        }
        if let Some(seed) = self.seed {
            config.cluster.random_seed = Some(seed.wrapping_add(u64::from(number)));
        }
        Ok((config, postgres))
    }
}

fn folder() -> Result<TestFolder, TestClusterError> {
    let folders = std::env::temp_dir();
    let made = TestFolder::create(&folders, &format!("cluster-{}-", std::process::id()));
    tokio::task::spawn_blocking(move || test_folder::remove_left(&folders));
    made.map_err(|source| TestClusterError::Machine { what: "make a folder for the data", source })
}
