//! Runs three NATS peers and three nodes as separate processes.

use crate::failover::{stream::subscription, witness};
use anyhow::{Context as _, Result, bail};
use futures::future::{join_all, try_join_all};
use hstream_testkit::{
    Flow, Link, ServerOptions, ServerProcess, Store, Way, free_port,
    nats::{Nats, NatsOptions},
};
use hstreamdb_proto::api::{NodeState, h_stream_api_client::HStreamApiClient};
use std::{
    net::SocketAddr,
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};
use tokio::time::{sleep, timeout};

const NODES: u32 = 3;
const STORE_NAME: &str = "rounds";
/// The replica count: one replica on each peer.
pub(super) const REPLICAS: u32 = 3;
/// The environment variable that names an optional folder for the nodes' logs.
const LOGS: &str = "HSTREAM_FAILOVER_LOGS";
/// Timeout for all running processes to become healthy.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(90);
/// Interval between health checks.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout of one call to one node.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The NATS peers and node processes of a failover run.
pub(super) struct Machines {
    pub(super) nats: Nats,
    nodes: Vec<Node>,
    /// The links through which the nodes reach the peers, if these are distant.
    _links: Vec<Link>,
    _folder: tempfile::TempDir,
}

struct Node {
    options: ServerOptions,
    process: Mutex<Option<ServerProcess>>,
}

impl Machines {
    /// Starts all processes. `round_trip` is added between the nodes and the peers.
    pub(super) async fn start(
        sync_interval: Option<String>,
        binary: Option<PathBuf>,
        round_trip: Duration,
    ) -> Result<Machines> {
        let mut options = NatsOptions { peers: REPLICAS as usize, sync_interval, ..NatsOptions::for_nodes() };
        let mut links = Vec::new();
        if !round_trip.is_zero() {
            // The links get their targets once the peers have ports.
            links = try_join_all((0..REPLICAS).map(|peer| Link::start(0, peer.into()))).await?;
        }
        if let Some(link) = links.first() {
            // Otherwise the nodes would learn the direct addresses from the peers.
            options.further = format!("client_advertise: \"{}\"", link.address());
        }
        let nats = tokio::task::spawn_blocking(|| Nats::start(options)).await??;
        for (peer, link) in links.iter().enumerate() {
            link.point_at(nats.port(peer));
            for way in [Way::ToServer, Way::ToClient] {
                link.set(way, Flow { latency: round_trip / 2, ..Flow::default() });
            }
        }
        let distant: Vec<String> = links.iter().map(|link| link.address().to_string()).collect();
        let store = match distant.is_empty() {
            true => nats.store_url(STORE_NAME),
            false => format!("nats://{}/{STORE_NAME}", distant.join(",")),
        };
        let folder = tempfile::tempdir()?;
        let logs = std::env::var_os(LOGS).map(PathBuf::from);
        let internal: Vec<u16> = (0..NODES).map(|_| free_port()).collect();
        let seeds: Vec<String> = internal.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        let nodes: Vec<Node> = (1..=NODES)
            .zip(&internal)
            .map(|(id, internal_port)| {
                let mut options = ServerOptions::new(folder.path().join(format!("node-{id}")));
                if let Some(binary) = &binary {
                    options.binary.clone_from(binary);
                }
                options.store = Store::At(store.clone());
                options.port = free_port();
                options.internal_port = *internal_port;
                options.log = logs.as_ref().map(|folder| folder.join(format!("node-{id}.log")));
                let flags = ["--server-id", &id.to_string(), "--seed-nodes", &seeds.join(","), "--auto-init"];
                options.flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
                Node { options, process: Mutex::default() }
            })
            .collect();
        let machines = Machines { nats, nodes, _links: links, _folder: folder };
        // Start the nodes concurrently, because each waits for the others.
        let starts = machines.nodes.iter().map(Node::start);
        join_all(starts).await.into_iter().collect::<Result<Vec<()>>>()?;
        machines.well().await?;
        Ok(machines)
    }

    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        self.nodes.iter().map(Node::address).collect()
    }

    /// Returns the URL for clients.
    pub(super) fn url(&self) -> String {
        let addresses: Vec<String> = self.addresses().iter().map(ToString::to_string).collect();
        format!("hstream://{}", addresses.join(","))
    }

    /// Sends SIGKILL to a node.
    pub(super) fn kill(&self, node: usize) -> Result<()> {
        let process = self.node(node)?.lock().take();
        process.context("the node does not run")?.kill()
    }

    /// Sends SIGSTOP to a node.
    pub(super) fn pause(&self, node: usize) -> Result<()> {
        self.node(node)?.lock().as_ref().context("the node does not run")?.pause()
    }

    /// Sends SIGCONT to a node.
    pub(super) fn resume(&self, node: usize) -> Result<()> {
        self.node(node)?.lock().as_ref().context("the node does not run")?.resume()
    }

    /// Restarts a killed node and waits until it is ready.
    pub(super) async fn start_again(&self, node: usize) -> Result<()> {
        self.node(node)?.start().await
    }

    fn node(&self, number: usize) -> Result<&Node> {
        self.nodes.get(number).with_context(|| format!("there is no node {number}"))
    }

    /// Waits until all peers are ready and every node sees all nodes running.
    pub(super) async fn well(&self) -> Result<()> {
        self.nats.ready().await?;
        let end = Instant::now() + RECOVERY_TIMEOUT;
        loop {
            let looks = join_all(self.nodes.iter().map(|node| seen_by(node.address()))).await;
            let missing = looks.into_iter().find_map(Result::err);
            let Some(missing) = missing else { return Ok(()) };
            if Instant::now() > end {
                bail!("the nodes are not healthy after {RECOVERY_TIMEOUT:?}: {missing:#}");
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the index of the node that owns each language's subscription, where it is currently known.
    pub(super) async fn owners(&self, names: &[String]) -> Result<Vec<(String, usize)>> {
        let mut owners = Vec::new();
        for name in names {
            for address in self.addresses() {
                let asked = timeout(CALL_TIMEOUT, witness::owner_of(address, &subscription(name))).await;
                if let Ok(Ok(owner)) = asked {
                    owners.push((name.clone(), owner.saturating_sub(1) as usize));
                    break;
                }
            }
        }
        Ok(owners)
    }
}

impl Node {
    fn address(&self) -> SocketAddr {
        ([127, 0, 0, 1], self.options.port).into()
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Option<ServerProcess>> {
        self.process.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn start(&self) -> Result<()> {
        let options = Arc::new(self.options.clone());
        let process = tokio::task::spawn_blocking(move || ServerProcess::start(&options)).await??;
        *self.lock() = Some(process);
        Ok(())
    }
}

/// Returns an error unless this node sees all nodes running.
async fn seen_by(address: SocketAddr) -> Result<()> {
    let ask = async {
        let mut node = HStreamApiClient::connect(format!("http://{address}")).await?;
        Ok::<_, anyhow::Error>(node.describe_cluster(()).await?.into_inner())
    };
    let described =
        timeout(CALL_TIMEOUT, ask).await.with_context(|| format!("{address} does not answer"))??;
    let running =
        described.server_nodes_status.iter().filter(|node| node.state == NodeState::Running as i32).count();
    if running < NODES as usize {
        bail!("{address} sees {running} running nodes of {NODES}");
    }
    Ok(())
}
