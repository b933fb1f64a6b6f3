//! The background task that runs the bootstrap until the node may serve.

use super::decision::{Next, Role, View, WaitReason, decide};
use super::error::BootstrapError;
use super::holders::UnknownHolders;
use super::markers;
use super::progress::Progress;
use super::record::{self, Record};
use super::start::BootstrapStart;
use crate::ownership::lease_versions;
use crate::{MemberState, Members, NodeId, Seed};
use hstream_store::{MetaStore, MetaWatch, WatchEvent, background};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Poll interval for inputs without change notifications: seed addresses, leases and an unavailable store.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Interval between repeated log messages about the same wait.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

struct Driver {
    start: BootstrapStart,
    changes: MetaWatch,
    progress: Arc<Progress>,
    /// This node's role, once it is certain.
    role: Option<Role>,
    holders: UnknownHolders,
    /// The last logged state and its time.
    logged: Option<(LogState, Instant)>,
}

#[derive(Debug, PartialEq, Eq)]
enum LogState {
    WaitReason(WaitReason),
    Error(BootstrapError),
}

pub(super) fn spawn(
    start: BootstrapStart,
    changes: MetaWatch,
    progress: Arc<Progress>,
    stop: CancellationToken,
) {
    let mut driver =
        Driver { start, changes, progress, role: None, holders: UnknownHolders::new(), logged: None };
    background::spawn(async move {
        tokio::select! {
            () = stop.cancelled() => {}
            () = driver.run() => {}
        }
    });
}

impl Driver {
    async fn run(&mut self) {
        loop {
            match decide(&self.view().await) {
                Next::Serve => break,
                Next::Found => {
                    let founded = record::found(&*self.start.meta, &self.start.cluster_name).await;
                    if !self.learn(founded.map(Some)) {
                        tokio::time::sleep(POLL_INTERVAL).await;
                    }
                }
                Next::Await(awaited) => {
                    self.log_wait(LogState::WaitReason(awaited));
                    self.wait().await;
                }
            }
        }
        match self.role().await {
            Role::Alone => markers::alone(self.start.me),
            Role::Seed | Role::Joiner => markers::founded(self.start.me),
        }
        if !self.start.delay.is_zero() {
            markers::delaying(self.start.me, self.start.delay);
            tokio::time::sleep(self.start.delay).await;
        }
        self.progress.admit();
    }

    async fn role(&mut self) -> Role {
        if let Some(role) = self.role {
            return role;
        }
        let (role, is_certain) = self.start.place.role(&self.start.seeds).await;
        self.role = is_certain.then_some(role);
        role
    }

    async fn view(&mut self) -> View {
        let role = self.role().await;
        let members = self.start.members.borrow_and_update().clone();
        let mut others = members.nodes.values().filter(|member| member.id != members.me);
        let has_live_peer = others.any(|member| member.state == MemberState::Alive);
        let founded = self.progress.is_founded();
        let leases_expired = self.progress.began.elapsed() >= self.start.lapse;
        // The leases and the seeds need I/O, so read them only when they affect the decision.
        let reads_leases = founded && !(leases_expired && has_live_peer);
        if reads_leases {
            self.holders.note(unknown_leases(&*self.start.meta, &members).await);
        }
        View {
            role,
            auto_init: self.start.auto_init,
            founded,
            seeds_up: !founded && self.start.auto_init && all_up(&self.start, &members).await,
            has_unknown_holders: reads_leases && self.holders.exist(),
            has_active_holders: reads_leases && self.holders.are_active(self.start.lapse),
            has_live_peer,
            leases_expired,
        }
    }

    /// Waits until an input may have changed.
    async fn wait(&mut self) {
        let name = &self.start.cluster_name;
        let looked = tokio::select! {
            () = self.progress.look.notified() => Ok(None),
            () = tokio::time::sleep(POLL_INTERVAL) => Ok(None),
            changed = self.start.members.changed() => match changed {
                Ok(()) => Ok(None),
                // The sender is gone: the node is stopping.
                Err(_) => std::future::pending().await,
            },
            seen = self.changes.next() => match seen {
                Some(WatchEvent::Change(change)) if change.key == record::KEY => {
                    change.value.map(|bytes| Record::decode(&bytes, name)).transpose()
                }
                Some(WatchEvent::Change(_)) => Ok(None),
                Some(WatchEvent::Missed) => record::read(&*self.start.meta, name).await,
                // The store is closed: the node is stopping.
                None => std::future::pending().await,
            },
        };
        self.learn(looked);
    }

    /// Stores the record, or logs the error and returns false.
    fn learn(&mut self, outcome: Result<Option<Record>, BootstrapError>) -> bool {
        match outcome {
            Ok(record) => record.into_iter().for_each(|record| self.progress.learn(record)),
            Err(error) => {
                self.log_wait(LogState::Error(error));
                return false;
            }
        }
        true
    }

    fn log_wait(&mut self, what: LogState) {
        if let Some((logged, when)) = &self.logged
            && *logged == what
            && when.elapsed() < LOG_INTERVAL
        {
            return;
        }
        let node = self.start.me;
        let seeds = self.start.seeds.iter().map(Seed::to_string).collect::<Vec<_>>().join(",");
        match &what {
            LogState::WaitReason(WaitReason::Init) => {
                tracing::info!(%node, "waiting for `hstream init`, once for the whole cluster");
            }
            LogState::WaitReason(WaitReason::Seeds) => {
                tracing::info!(%node, "waiting until all seeds are up: {seeds}");
            }
            LogState::WaitReason(WaitReason::LivePeer) => {
                tracing::warn!(%node, "this node cannot join, because no other node answers yet: seeds {seeds}");
            }
            LogState::WaitReason(WaitReason::Peers) => {
                tracing::info!(%node, "waiting for the nodes that hold leases, or for their leases to expire");
            }
            LogState::WaitReason(WaitReason::CutOff) => tracing::warn!(
                %node,
                "this node does not serve, because it reaches none of the nodes that hold leases in its store; check \
                 the network, the certificates and the seeds {seeds}"
            ),
            LogState::Error(error) => tracing::error!(%node, "this node cannot serve yet: {error}"),
        }
        self.logged = Some((what, Instant::now()));
    }
}

/// Whether every seed resolves to this node or to a live member.
async fn all_up(start: &BootstrapStart, members: &Members) -> bool {
    let alive = |address: SocketAddr| {
        let mut nodes = members.nodes.values();
        // A machine often resolves its own host name to loopback.
        start.place.is_at(address)
            || nodes.any(|node| node.state == MemberState::Alive && node.internal == address)
    };
    for seed in &start.seeds {
        let Ok(addresses) = seed.resolve().await else { return false };
        if !addresses.into_iter().any(alive) {
            return false;
        }
    }
    true
}

/// Returns the versions of the leases whose holders are missing from `members`, or `None` if the store fails.
async fn unknown_leases(meta: &dyn MetaStore, members: &Members) -> Option<BTreeMap<NodeId, u64>> {
    let mut versions = lease_versions(meta).await.ok()?;
    versions.retain(|holder, _| members.get(*holder).is_none());
    Some(versions)
}
