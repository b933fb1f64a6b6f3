//! Starts the server or cluster for a scenario, on the store that `HSTREAM_TEST_STORE` selects.

use crate::{
    gateway::Gateway,
    scenario::{Scenario, Victim},
};
use anyhow::{Context as _, Result, ensure};
use hstream_server::{
    local_cluster::{NodeStatus, TestCluster},
    store::jetstream::JetStreamOptions,
};
use hstream_testkit::{Fault, HANG_TIMEOUT, Nginx, Port, RpcProxy, ServerOptions, ServerProcess, Store};
use hstreamdb_proto::api::{LookupSubscriptionRequest, h_stream_api_client::HStreamApiClient};
use std::{path::Path, sync::Arc};

/// The servers that a scenario runs against.
pub(super) enum Deployment {
    /// One server process behind a proxy, nginx or both. It keeps its port across restarts.
    Server {
        options: Box<ServerOptions>,
        server: Option<ServerProcess>,
        _port: Port,
        proxy: RpcProxy,
        /// The gateway that clients connect to, and its URL.
        nginx: Option<Box<(Nginx, String)>>,
        /// A separate cluster at the address that this one advertises.
        foreign_server: Option<ServerProcess>,
        folder: tempfile::TempDir,
    },
    /// Several in-process nodes. Clients connect directly, unless the cluster must simulate a broken one.
    Cluster { cluster: Arc<Nodes> },
}

/// The nodes of a cluster, with methods to fail and restart them.
pub(super) struct Nodes {
    cluster: TestCluster,
    _folder: tempfile::TempDir,
    /// The proxy in front of all nodes of a broken cluster.
    proxy: Option<RpcProxy>,
}

impl Deployment {
    /// Starts the deployment. `fixtures` is the folder of the connectors for a single node.
    pub(super) async fn start(
        scenario: &Scenario,
        fixtures: Option<&Path>,
        broken: Option<Fault>,
        gateway: Option<&Gateway>,
    ) -> Result<Deployment> {
        if scenario.nodes > 1 {
            let folder = tempfile::tempdir()?;
            let mut builder = TestCluster::builder().nodes(scenario.nodes);
            if let Some(url) = Store::Chosen.url(folder.path())? {
                builder = builder.store(JetStreamOptions::new(url.parse().map_err(anyhow::Error::msg)?));
            }
            let cluster = builder.start().await?;
            let port = cluster.addresses().first().context("no node")?.port();
            let proxy = match broken {
                Some(fault) => Some(RpcProxy::start_broken(port, fault).await?),
                None => None,
            };
            return Ok(Deployment::Cluster { cluster: Arc::new(Nodes { cluster, _folder: folder, proxy }) });
        }
        let folder = tempfile::tempdir()?;
        let port = Port::keep();
        let mut options =
            ServerOptions { port: port.number(), ..ServerOptions::new(folder.path().join("data")) };
        if let Some(fixtures) = fixtures {
            options.flags = connectors(&fixtures.canonicalize()?, folder.path());
        }
        options.flags.extend(gateway.into_iter().flat_map(|_| Gateway::server_flags()));
        let server = ServerProcess::start(&options)?;
        let proxy = RpcProxy::start_broken(server.port(), broken.unwrap_or(Fault::None)).await?;
        // The proxy would hide a stopped server from nginx, so only scenarios with its faults use it.
        let upstream = if scenario.needs_proxy() { proxy.port() } else { server.port() };
        let nginx = gateway.map(|gateway| gateway.start(upstream)).transpose()?;
        Ok(Deployment::Server {
            _port: port,
            nginx: nginx.map(|nginx| Box::new((nginx, Gateway::url(upstream)))),
            options: Box::new(options),
            server: Some(server),
            proxy,
            foreign_server: None,
            folder,
        })
    }

    /// Returns the URL for clients.
    pub(super) fn url(&self) -> String {
        match self {
            Deployment::Server { nginx: Some(nginx), .. } => nginx.1.clone(),
            Deployment::Server { proxy, .. } => proxy.url(),
            Deployment::Cluster { cluster } => {
                cluster.proxy.as_ref().map_or_else(|| cluster.cluster.url(), RpcProxy::url)
            }
        }
    }

    /// Returns the proxy in front of the single server.
    pub(super) fn proxy(&self) -> Result<&RpcProxy> {
        match self {
            Deployment::Server { proxy, .. } => Ok(proxy),
            Deployment::Cluster { .. } => anyhow::bail!("a cluster has no proxy to do that"),
        }
    }

    /// Returns a server's own port, bypassing the proxy.
    pub(super) async fn port(&self) -> Result<u16> {
        match self {
            Deployment::Server { server, .. } => Ok(server.as_ref().context("the server is down")?.port()),
            Deployment::Cluster { cluster } => cluster.running_port().await,
        }
    }

    /// Takes the server's process, for the caller to end.
    pub(super) fn take_server(&mut self) -> Result<ServerProcess> {
        match self {
            Deployment::Server { server, .. } => server.take().context("the server is down"),
            Deployment::Cluster { .. } => anyhow::bail!("a cluster has no server process; kill a node"),
        }
    }

    /// Starts the server again on the same directory.
    pub(super) fn start_server(&mut self) -> Result<()> {
        let Deployment::Server { options, server, proxy, .. } = self else {
            anyhow::bail!("a cluster has no server process; start a node")
        };
        // This also discards the proxy's broken connection.
        proxy.point_at(server.insert(ServerProcess::start(options)?).port())
    }

    /// Starts another cluster and returns its port.
    pub(super) fn start_other_cluster(&mut self) -> Result<u16> {
        let Deployment::Server { foreign_server, folder, .. } = self else {
            anyhow::bail!("a cluster announces its own nodes; give the scenario one")
        };
        let started = ServerProcess::start(&ServerOptions::new(folder.path().join("stranger")))?;
        Ok(foreign_server.insert(started).port())
    }

    /// The nodes of a cluster.
    pub(super) fn nodes(&self) -> Result<Arc<Nodes>> {
        match self {
            Deployment::Cluster { cluster } => Ok(cluster.clone()),
            Deployment::Server { .. } => anyhow::bail!("the scenario has one node only; give it `nodes`"),
        }
    }
}

/// Returns the server flags that register the connectors in a folder.
fn connectors(fixtures: &Path, folder: &Path) -> Vec<String> {
    // Prefer the real interpreter: the one on the PATH may be a slow shim script.
    let python = Some("/usr/bin/python3").filter(|path| Path::new(path).is_file()).unwrap_or("python3");
    let program = |kind: &str, file: &str| {
        let program = fixtures.join(file);
        // Without `site`, Python starts in milliseconds.
        let command = format!("{kind} fixture {python} -S -E {}", program.display());
        ["--io-connector".to_owned(), command]
    };
    let tasks = ["--io-tasks-path".to_owned(), folder.join("tasks").display().to_string()];
    [program("source", "source.py"), program("sink", "destination.py"), tasks].concat()
}

impl Nodes {
    async fn with_status(&self, wanted: NodeStatus) -> Result<Vec<u32>> {
        let mut nodes = Vec::new();
        for node in self.cluster.nodes() {
            if self.cluster.status(node).await? == wanted {
                nodes.push(node);
            }
        }
        Ok(nodes)
    }

    async fn running_port(&self) -> Result<u16> {
        let running = self.with_status(NodeStatus::Running).await?;
        Ok(self.cluster.address(*running.first().context("no node runs")?)?.port())
    }

    /// Crashes a node without closing its connections.
    pub(super) async fn kill(&self, victim: Victim, subscription: &str) -> Result<()> {
        let node = match victim {
            Victim::Owner => self.owner(subscription).await?,
            Victim::Any => *self.with_status(NodeStatus::Running).await?.last().context("no node runs")?,
        };
        self.cluster.kill(node).await?;
        if let Some(proxy) = &self.proxy {
            proxy.point_at(self.running_port().await?)?;
        }
        Ok(())
    }

    async fn owner(&self, subscription: &str) -> Result<u32> {
        let port = self.running_port().await?;
        let mut node = HStreamApiClient::connect(format!("http://127.0.0.1:{port}")).await?;
        let request = LookupSubscriptionRequest { subscription_id: subscription.to_owned() };
        let owner = node.lookup_subscription(request).await?.into_inner().server_node;
        Ok(owner.context("the lookup returned no owner")?.id)
    }

    /// Restarts the nodes that are down and waits until all are ready.
    pub(super) async fn start_again(&self) -> Result<()> {
        let killed = self.with_status(NodeStatus::Killed).await?;
        ensure!(!killed.is_empty(), "all nodes run");
        for node in killed {
            self.cluster.restart(node).await?;
        }
        Ok(self.cluster.await_ready(HANG_TIMEOUT).await?)
    }

    /// Restarts the nodes gracefully, one at a time.
    pub(super) async fn roll(&self) -> Result<()> {
        for node in self.cluster.nodes() {
            self.cluster.stop(node).await?;
            if let Some(proxy) = &self.proxy {
                proxy.point_at(self.running_port().await?)?;
            }
            self.cluster.restart(node).await?;
            self.cluster.await_ready(HANG_TIMEOUT).await?;
        }
        Ok(())
    }
}
