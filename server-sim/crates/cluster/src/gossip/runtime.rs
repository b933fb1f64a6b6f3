//! The handle that starts, controls and stops a node's gossip.

use super::envelope::{ClusterIdentity, EnvelopeCodec, Run};
use super::error::GossipError;
use super::event_loop::EventLoop;
use super::handshake::LocalIdentity;
use super::inbox::{Inbox, Message};
use super::isolation_probe;
use super::joining::{self, SeedStatus};
use super::key::GossipKey;
use super::push_pull::SyncClient;
use super::refusal::Refusals;
use super::service::InternalService;
use super::stats::GossipStats;
use super::timers::Timers;
use crate::net::{Datagrams, Net};
use crate::ownership::Session;
use crate::swim::{GossipSettings, Membership, SwimStats};
use crate::{Member, Members, NodeId, Phase, Seed};
use hstream_store::{LogThrottle, background};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Maximum number of seeds. Each is polled for the lifetime of the node.
const MAX_SEEDS: usize = 64;
/// Timeout for leaving the cluster.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);

/// Parameters of [`Gossip::start`].
#[derive(Debug)]
pub struct GossipStart {
    /// This node as other nodes see it. The generation is that of its session in the metadata store. The internal
    /// address must reach both `socket` and the internal service, which share a port number.
    pub me: Member,
    /// The seeds, which may include this node.
    pub seeds: Vec<Seed>,
    /// Failure detection and gossip timing.
    pub settings: GossipSettings,
    /// Nodes with a different cluster name are rejected.
    pub cluster_name: String,
    /// Nodes with a different store id are rejected.
    pub store_id: u128,
    /// Authenticates gossip. Without a key, any process that reaches the port can join.
    pub key: Option<GossipKey>,
    /// The node's network.
    pub net: Net,
    /// The UDP socket on the internal port.
    pub socket: Datagrams,
    /// The node's session. Contact with peers keeps it valid for longer while the store is unavailable.
    pub session: Arc<Session>,
    /// Seed for all random numbers.
    pub seed: u64,
}

/// A cloneable handle to a node's gossip. Dropping the last clone stops gossip without a leave announcement, like a
/// crash.
#[derive(Debug, Clone)]
pub struct Gossip {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    me: Arc<LocalIdentity>,
    inbox: Inbox,
    members: watch::Receiver<Members>,
    stats: Arc<Mutex<SwimStats>>,
    refusals: Arc<Refusals>,
    sync_client: Arc<SyncClient>,
    seeds: Vec<Seed>,
    searches: OnceLock<watch::Receiver<Vec<SeedStatus>>>,
    rng: Mutex<StdRng>,
    /// Cancelled when the socket is closed.
    ended: CancellationToken,
    stop: CancellationToken,
    _end: DropGuard,
}

/// A weak handle to a node's gossip; see [`Gossip::meter`]. Without gossip, it reports zero counters and no dead nodes.
#[derive(Debug, Clone, Default)]
pub struct GossipMeter(Weak<Inner>);

impl GossipMeter {
    /// Returns the current counters.
    pub fn stats(&self) -> GossipStats {
        self.0.upgrade().map(|inner| inner.stats()).unwrap_or_default()
    }

    /// Tells all nodes that a dead node is permanently gone, so that they treat it as having left. A live node is
    /// unaffected.
    pub async fn write_off(&self, node: NodeId) {
        if let Some(inner) = self.0.upgrade() {
            inner.inbox.send(Message::WriteOff(node)).await;
        }
    }
}

impl Inner {
    fn stats(&self) -> GossipStats {
        let (visits, failed_visits) = self.sync_client.counts();
        GossipStats { swim: *self.stats.lock(), refused: self.refusals.counts(), visits, failed_visits }
    }
}

impl Gossip {
    /// Starts receiving and answering gossip. Must be called within a tokio runtime.
    ///
    /// The node contacts no seed until [`Gossip::join`]. Serve the internal service before joining, so that nodes that
    /// start together find each other immediately.
    ///
    /// # Errors
    /// [`GossipError`] if the settings are invalid, there are too many seeds or the node's metadata is too long.
    pub fn start(start: GossipStart) -> Result<Gossip, GossipError> {
        let GossipStart { me, seeds, settings, cluster_name, store_id, key, net, socket, session, seed } =
            start;
        settings.check().map_err(GossipError::Settings)?;
        if seeds.len() > MAX_SEEDS {
            return Err(GossipError::Seeds(seeds.len()));
        }
        let mut rng = StdRng::seed_from_u64(seed);
        let run = Run { id: me.id, generation: me.generation };
        let cluster_identity = ClusterIdentity::new(&cluster_name, store_id, key.as_ref());
        let myself =
            Arc::new(LocalIdentity::new(run, me.internal, cluster_name, store_id, cluster_identity.clone()));
        let (membership, first) = Membership::new(&me, settings, rng.random(), Instant::now().into_std())
            .map_err(|error| GossipError::Description(error.to_string()))?;
        let (inbox, messages) = Inbox::new();
        let nonces = StdRng::seed_from_u64(rng.random());
        let sync_client = Arc::new(SyncClient::new(net, myself.clone(), inbox.clone(), nonces));
        let (sender, members) = watch::channel(Members::alone(me));
        let stats = Arc::new(Mutex::new(SwimStats::default()));
        let refusals = Arc::new(Refusals::default());
        let stop = CancellationToken::new();
        let owner = EventLoop {
            membership,
            codec: EnvelopeCodec::new(cluster_identity, run),
            socket,
            session: session.clone(),
            inbox: messages,
            timers: Timers::new(),
            members: sender,
            counted: SwimStats::default(),
            stats: stats.clone(),
            refusals: refusals.clone(),
            sync_client: sync_client.clone(),
            sync_permits: EventLoop::sync_permits(),
            stop: stop.clone(),
            lost: LogThrottle::default(),
            duplicate_log: LogThrottle::default(),
        };
        let ended = CancellationToken::new();
        let end = ended.clone().drop_guard();
        let touch = isolation_probe::probe_peers(session, sync_client.clone(), members.clone());
        let stopped = stop.clone();
        background::spawn(async move {
            tokio::select! {
                () = stopped.cancelled() => {}
                () = touch => {}
            }
        });
        background::spawn(async move {
            owner.run(first).await;
            drop(end);
        });
        let inner = Inner {
            me: myself,
            inbox,
            members,
            stats,
            refusals,
            sync_client,
            seeds,
            searches: OnceLock::new(),
            rng: Mutex::new(rng),
            ended,
            _end: stop.clone().drop_guard(),
            stop,
        };
        Ok(Gossip { inner: Arc::new(inner) })
    }

    /// Joins the cluster through the seeds, which are then polled for the lifetime of the node.
    ///
    /// Returns when another node has admitted this one or no seed is reachable, within two seconds. If the cluster
    /// lists an earlier run of this node at another address, the call waits up to thirty seconds.
    ///
    /// # Errors
    /// [`GossipError::DuplicateId`] or [`GossipError::IdLives`] if another node has the same id.
    /// [`GossipError::Stranger`] if the seeds that responded failed the handshake. The node must then stop.
    pub async fn join(&self) -> Result<(), GossipError> {
        let inner = &self.inner;
        joining::join(self.seeds(), inner.me.run().id, &inner.stop).await
    }

    /// Returns the status of each seed, in configuration order. The first call starts the search.
    pub fn seeds(&self) -> watch::Receiver<Vec<SeedStatus>> {
        let inner = &self.inner;
        let searches = inner.searches.get_or_init(|| {
            let mut rng = inner.rng.lock();
            joining::search_seeds(&inner.seeds, &inner.sync_client, &inner.members, &inner.stop, &mut rng)
        });
        searches.clone()
    }

    /// Returns a receiver for the member list.
    pub fn members(&self) -> watch::Receiver<Members> {
        self.inner.members.clone()
    }

    /// Announces this node's phase to the cluster.
    pub async fn set_phase(&self, phase: Phase) {
        self.inner.inbox.send(Message::Phase(phase)).await;
    }

    /// Switches to the generation of a new session. Generations below the current one are ignored.
    pub async fn set_generation(&self, generation: u64) {
        if self.inner.me.renew(generation) {
            self.inner.inbox.send(Message::Generation(generation)).await;
        }
    }

    /// Reports that, according to the metadata store, the session of a run has ended. If that run is a suspect, it is
    /// declared dead; otherwise nothing changes.
    pub async fn session_over(&self, node: NodeId, generation: u64) {
        self.inner.inbox.send(Message::SessionOver(node, generation)).await;
    }

    /// Announces the leave and closes the socket, within two seconds. A second call waits for the first.
    pub async fn leave(&self) {
        let notified = async {
            let _ = self.inner.inbox.ask(|reply| Message::Leave { reply }).await;
            self.inner.ended.cancelled().await;
        };
        if tokio::time::timeout(LEAVE_TIMEOUT, notified).await.is_err() {
            tracing::warn!(
                "announcing the leave timed out; the other nodes will detect that this node is down"
            );
        }
        self.inner.stop.cancel();
        self.inner.ended.cancelled().await;
    }

    /// Returns the current counters.
    pub fn stats(&self) -> GossipStats {
        self.inner.stats()
    }

    /// Returns a weak handle, which does not keep gossip running.
    pub fn meter(&self) -> GossipMeter {
        GossipMeter(Arc::downgrade(&self.inner))
    }

    /// Returns the `hstream.internal.Node` service, to be served on the internal port.
    pub fn service(&self) -> InternalService {
        InternalService {
            me: self.inner.me.clone(),
            inbox: self.inner.inbox.clone(),
            members: self.inner.members.clone(),
            refusals: self.inner.refusals.clone(),
            calls: None,
        }
    }
}
