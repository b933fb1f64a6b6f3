//! A node's cluster membership: its lease, the member list and its phase.

use super::health::Health;
use super::internal::InternalServer;
use super::lease_expiry;
use super::listeners::InternalSockets;
use super::progress::Progress;
use super::start_error::StartError;
use crate::cluster::bootstrap::{self, Bootstrap, BootstrapStart};
use crate::cluster::gossip::{ForwardedCalls, Gossip, GossipMeter, GossipStart};
use crate::cluster::ownership::{Ownership, Session, SessionStart, renewed_by_others, running_older_node};
use crate::cluster::{Member, MemberState, Members, NodeId, Phase, Seed};
use crate::listener::{Address, Advertised};
use crate::net::{Listener, Net};
use crate::node_state::config::NodeConfig;
use crate::node_state::context::NodeContext;
use crate::operations::{jobs, subscriptions};
use crate::query::sql_features;
use crate::store::{MetaStore, StoreId, background};
use crate::tls::InternalTransport;
use hstream_connectors::{DELETE_MISSING_ROWS, SOURCE_PURPOSES};
use std::future::Future;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// An unrenewed lease may look valid to other nodes for a tenth longer, and for at least this long.
const MIN_LEASE_DRIFT: Duration = Duration::from_millis(100);

/// The start-up step of acquiring the lease.
const LEASE: &str = "acquiring its lease, which an earlier run of this node may still hold";
/// Retry interval for a host name that does not resolve yet, and interval between warnings about it.
const RESOLVE_INTERVAL: Duration = Duration::from_millis(500);
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// A node's session and its link to the cluster, or a stand-in for a standalone node.
#[derive(Debug)]
pub(super) struct Membership {
    pub(super) session: Arc<Session>,
    /// The cluster members.
    pub(super) members: watch::Receiver<Members>,
    pub(super) link: Link,
}

#[derive(Debug)]
pub(super) enum Link {
    /// A node without seed nodes, which knows only itself.
    Alone(Arc<watch::Sender<Members>>),
    /// A cluster member. `calls` is the listener for the internal service.
    Cluster { gossip: Gossip, calls: Option<Listener>, seeds: Vec<Seed>, internal: SocketAddr },
}

/// The inputs of [`Membership::begin`].
#[derive(Clone, Copy)]
pub(super) struct MembershipStart<'a> {
    pub(super) config: &'a NodeConfig,
    pub(super) advertised: &'a Advertised,
    pub(super) meta: &'a Arc<dyn MetaStore>,
    /// Whether only this process can use the store.
    pub(super) exclusive: bool,
    pub(super) net: &'a Net,
    pub(super) progress: &'a Progress,
}

impl Membership {
    /// Starts this node's session and, if it has seed nodes, gossip. Does not contact other nodes yet. A node
    /// on a shared store holds a lease even without seed nodes.
    pub(super) async fn begin(
        start: MembershipStart<'_>,
        internal: Option<InternalSockets>,
    ) -> Result<Membership, StartError> {
        let MembershipStart { config, advertised, meta, exclusive, net, progress } = start;
        // The lease of an earlier run of this node, or of another node on the store, may have to expire
        // first.
        let max_wait = 2 * config.cluster.lease;
        let node = NodeId(config.server_id);
        if !exclusive {
            let older = || running_older_node(&**meta, node, config.cluster.lease);
            let older = progress.read("checking the releases of the other nodes", max_wait, older).await?;
            if let Some(older) = older.map_err(StartError::Metadata)? {
                return Err(StartError::OlderNode(older));
            }
        }
        let mut features = sql_features(&*config.sql);
        features.extend([jobs::FEATURE, subscriptions::WORKER_SETTINGS, SOURCE_PURPOSES].map(str::to_owned));
        features.extend([DELETE_MISSING_ROWS.to_owned()]);
        let describe = |generation, internal| Member {
            id: node,
            generation,
            internal,
            state: MemberState::Alive,
            phase: Phase::Starting,
            advertised: advertised.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            commit: crate::COMMIT.to_owned(),
        };
        let Some(InternalSockets { calls, gossip: socket, address }) = internal else {
            let session = match exclusive {
                true => Session::exclusive_with(node, features),
                false => {
                    let alone = check_alone(meta, node, config.cluster.lease);
                    progress.wait("checking whether other nodes use its store", max_wait, alone).await??;
                    let Address { host, port } = &advertised.main;
                    let meta = meta.clone();
                    let address = format!("{host}:{port}");
                    let lease = config.cluster.lease;
                    let start = SessionStart { meta, node, address, lease };
                    progress.wait(LEASE, max_wait, Session::begin_with(start, features)).await??
                }
            };
            let internal = SocketAddr::new(config.bind_address, config.internal_port);
            let alone = Members::alone(describe(session.generation(), internal));
            let alone = Arc::new(watch::Sender::new(alone));
            let session = Arc::new(session);
            let members = alone.subscribe();
            return Ok(Membership { session, members, link: Link::Alone(alone) });
        };
        let cluster = &config.cluster;
        let seeds = cluster.seed_nodes.iter().map(|seed| Seed::parse(seed, address.port()));
        let seeds = seeds.collect::<Result<Vec<Seed>, _>>().map_err(StartError::Seeds)?;
        let internal = reachable(config, address, progress).await?;
        let store_id = progress.wait("reading the id of its store", max_wait, StoreId::of(&**meta)).await?;
        let store_id = store_id.map_err(StartError::Metadata)?;
        let session =
            SessionStart { meta: meta.clone(), node, address: internal.to_string(), lease: cluster.lease };
        let session =
            Arc::new(progress.wait(LEASE, max_wait, Session::begin_with(session, features)).await??);
        let gossip = Gossip::start(GossipStart {
            me: describe(session.generation(), internal),
            seeds: seeds.clone(),
            settings: cluster.gossip.clone(),
            cluster_name: cluster.cluster_name.clone(),
            store_id: store_id.0,
            key: cluster.gossip_key.clone(),
            net: net.clone(),
            socket,
            session: session.clone(),
            seed: cluster.random_seed.unwrap_or_else(rand::random),
        })
        .map_err(StartError::Gossip)?;
        let members = gossip.members();
        Ok(Membership {
            session,
            members,
            link: Link::Cluster { gossip, calls: Some(calls), seeds, internal },
        })
    }

    /// Starts bootstrapping or joining the cluster.
    pub(super) async fn bootstrap(
        &self,
        config: &NodeConfig,
        meta: &Arc<dyn MetaStore>,
    ) -> Result<Bootstrap, StartError> {
        let me = NodeId(config.server_id);
        let delay = bootstrap::extra_delay();
        let Link::Cluster { seeds, internal, .. } = &self.link else {
            return Ok(Bootstrap::single(me, delay));
        };
        let cluster = &config.cluster;
        let start = BootstrapStart {
            me,
            cluster_name: cluster.cluster_name.clone(),
            place: bootstrap::NodeAddress { internal: *internal, bind: config.bind_address },
            seeds: seeds.clone(),
            auto_init: cluster.auto_init,
            delay,
            lapse: cluster.lease + (cluster.lease / 10).max(MIN_LEASE_DRIFT),
            meta: meta.clone(),
            members: self.members.clone(),
        };
        Bootstrap::begin(start).await.map_err(StartError::Bootstrap)
    }

    /// Starts the internal server. Returns `None` without seed nodes.
    pub(super) fn listen(
        &mut self,
        node: &Arc<NodeContext>,
        transport: Arc<InternalTransport>,
        forwarded_calls: Arc<dyn ForwardedCalls>,
    ) -> Option<InternalServer> {
        let Link::Cluster { gossip, calls, .. } = &mut self.link else { return None };
        Some(InternalServer::start(
            calls.take()?,
            transport,
            gossip.service().with_calls(forwarded_calls),
            node,
        ))
    }

    /// Contacts the other nodes, and from then on publishes this node's phase and session to them.
    pub(super) async fn join(
        &self,
        bootstrap: &Bootstrap,
        ownership: &Arc<Ownership>,
        health: &Health,
        stop: &CancellationToken,
    ) -> Result<(), StartError> {
        let observer = match &self.link {
            Link::Alone(members) => PhaseObserver::Alone(members.clone()),
            Link::Cluster { gossip, .. } => PhaseObserver::Gossip(gossip.clone()),
        };
        let health = health.clone();
        let stop = stop.clone();
        background::spawn(publish_phase(
            observer,
            health,
            bootstrap.phase(),
            self.session.clone(),
            stop.clone(),
        ));
        match &self.link {
            Link::Alone(_) => Ok(()),
            Link::Cluster { gossip, .. } => {
                background::spawn(lease_expiry::confirm(gossip.clone(), ownership.clone(), stop.clone()));
                gossip.join().await.map_err(StartError::Gossip)
            }
        }
    }

    /// Returns the gossip statistics.
    pub(super) fn meter(&self) -> GossipMeter {
        match &self.link {
            Link::Alone(_) => GossipMeter::default(),
            Link::Cluster { gossip, .. } => gossip.meter(),
        }
    }

    /// Leaves the cluster gracefully.
    pub(super) async fn leave(&self) {
        if let Link::Cluster { gossip, .. } = &self.link {
            gossip.leave().await;
        }
    }
}

/// The recipient of this node's phase changes.
enum PhaseObserver {
    Gossip(Gossip),
    Alone(Arc<watch::Sender<Members>>),
}

impl PhaseObserver {
    async fn observe(&self, phase: Phase, generation: u64) {
        match self {
            PhaseObserver::Gossip(gossip) => {
                gossip.set_generation(generation).await;
                gossip.set_phase(phase).await;
            }
            PhaseObserver::Alone(members) => members.send_modify(|members| {
                if let Some(me) = Arc::make_mut(&mut members.nodes).get_mut(&members.me) {
                    (me.phase, me.generation) = (phase, generation);
                }
            }),
        }
    }
}

/// Publishes changes of this node's phase and lease to gossip and to health probes.
async fn publish_phase(
    observer: PhaseObserver,
    health: Health,
    mut phase: watch::Receiver<Phase>,
    session: Arc<Session>,
    stop: CancellationToken,
) {
    let mut terms = session.terms();
    // A node with an exclusive store has a single term.
    let mut renewed = true;
    loop {
        let (now, term) = (*phase.borrow_and_update(), terms.borrow_and_update().clone());
        let valid = term.is_valid();
        let now = now.under_lease(valid);
        health.set_phase(now).await;
        observer.observe(now, term.generation()).await;
        tokio::select! {
            () = stop.cancelled() => return health.end().await,
            changed = phase.changed() => if changed.is_err() { return health.end().await },
            changed = terms.changed(), if renewed => renewed = changed.is_ok(),
            () = term.over().cancelled(), if valid => {}
        }
    }
}

/// Fails if other nodes use the store, because a node without seed nodes could not find them.
async fn check_alone(meta: &Arc<dyn MetaStore>, node: NodeId, lease: Duration) -> Result<(), StartError> {
    match renewed_by_others(&**meta, node, lease).await.map_err(StartError::Metadata)? {
        Some((node, address)) => Err(StartError::NotAlone { node, address }),
        None => Ok(()),
    }
}

/// Returns the address at which other nodes reach the internal port. A name that does not resolve is retried,
/// because some services publish a machine's name only after it has registered.
async fn reachable(
    config: &NodeConfig,
    bound: SocketAddr,
    progress: &Progress,
) -> Result<SocketAddr, StartError> {
    let (flag, host) = match (&config.cluster.gossip_address, &config.advertised_address) {
        (Some(host), _) => ("--gossip-address", Some(host)),
        (None, _) if !bound.ip().is_unspecified() => return Ok(bound),
        (None, host) => ("--advertised-address", host.as_ref()),
    };
    let Some(host) = host else {
        tracing::warn!(
            "other nodes are told to connect to this machine only; set --gossip-address for others"
        );
        let local =
            if bound.is_ipv4() { IpAddr::V4(Ipv4Addr::LOCALHOST) } else { IpAddr::V6(Ipv6Addr::LOCALHOST) };
        return Ok(SocketAddr::new(local, bound.port()));
    };
    let look_up = || async {
        let found = tokio::net::lookup_host((host.as_str(), bound.port())).await;
        found.map(|found| found.collect::<Vec<_>>()).map_err(|error| error.to_string())
    };
    let found = found(look_up, flag, host, progress).await;
    address_for(&found, bound).ok_or_else(|| StartError::Unreachable {
        flag,
        host: host.clone(),
        reason: "it has no address of the family of --bind-address".to_owned(),
    })
}

/// Resolves a name, retrying until it has an address.
async fn found<L: Future<Output = Result<Vec<SocketAddr>, String>>>(
    look_up: impl Fn() -> L,
    flag: &str,
    host: &str,
    progress: &Progress,
) -> Vec<SocketAddr> {
    let mut last_logged: Option<Instant> = None;
    loop {
        let reason = match look_up().await {
            Ok(found) if !found.is_empty() => {
                if last_logged.is_some() {
                    tracing::info!("{flag} {host} can be looked up now");
                }
                return found;
            }
            Ok(_) => "it has no address".to_owned(),
            Err(reason) => reason,
        };
        if last_logged.is_none_or(|last_logged| last_logged.elapsed() >= LOG_INTERVAL) {
            last_logged = Some(Instant::now());
            progress.note(format!("waiting until its own name can be looked up ({flag} {host}: {reason})"));
            tracing::warn!(
                "{flag} {host}: {reason}; other nodes could not reach this one, which waits until the name can be looked \
                 up. Behind a headless Service of Kubernetes, set publishNotReadyAddresses: true"
            );
        }
        tokio::time::sleep(RESOLVE_INTERVAL).await;
    }
}

/// Picks the address to advertise, in the socket's address family. A socket bound to `::` also accepts IPv4.
fn address_for(found: &[SocketAddr], bound: SocketAddr) -> Option<SocketAddr> {
    let same = found.iter().find(|address| address.is_ipv4() == bound.is_ipv4());
    let any = found.first().filter(|_| bound.ip() == Ipv6Addr::UNSPECIFIED);
    same.or(any).copied()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU32, Ordering};

    #[tokio::test(start_paused = true)]
    async fn name_resolution_is_retried_until_it_succeeds() {
        let (progress, tries) = (Progress::new(), AtomicU32::new(0));
        let there: SocketAddr = "10.0.0.7:6571".parse().unwrap();
        let look_up = || async {
            match tries.fetch_add(1, Ordering::Relaxed) {
                0 => Ok(Vec::new()),
                1..500 => Err("Name or service not known".to_owned()),
                _ => Ok(vec![there]),
            }
        };
        assert_eq!(found(look_up, "--advertised-address", "hs-0.hs-headless", &progress).await, [there]);
        let step = progress.step();
        assert!(step.contains("hs-0.hs-headless: Name or service not known"), "{step}");
    }

    #[test]
    fn dual_stack_socket_accepts_ipv4_and_ipv6_addresses() {
        let of = |text: &str| text.parse::<SocketAddr>().unwrap();
        let (four, six) = (of("10.0.0.7:1"), of("[fd00::7]:1"));
        for (found, bound, expected) in [
            (&[four, six][..], "[::]:1", Some(six)),
            (&[four], "[::]:1", Some(four)),
            (&[six, four], "0.0.0.0:1", Some(four)),
            (&[six], "0.0.0.0:1", None),
            (&[four], "[::1]:1", None),
        ] {
            assert_eq!(address_for(found, of(bound)), expected, "{found:?} {bound}");
        }
    }
}
