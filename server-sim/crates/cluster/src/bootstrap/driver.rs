//! Takes a node from its start to the moment it serves.

use super::decision::{Next, Role, View, WaitReason, decide};
use super::error::BootstrapError;
use super::markers;
use super::progress::Progress;
use super::record::{self, Record};
use super::start::BootstrapStart;
use crate::ownership::lease_holders;
use crate::{MemberState, Members, Seed};
use hstream_store::{MetaStore, MetaWatch, Seen, background};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// What nobody tells about is looked at this often: addresses of seeds, leases, a store that did not answer.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The log says this often what a node still waits for.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

struct Driver {
    start: BootstrapStart,
    changes: MetaWatch,
    progress: Arc<Progress>,
    /// What this node is among the seeds, once that is certain.
    role: Option<Role>,
    /// What was said last, and when.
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
    let mut driver = Driver { start, changes, progress, role: None, logged: None };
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
        let company = others.any(|member| member.state == MemberState::Alive);
        let founded = self.progress.is_founded();
        let patient = self.progress.began.elapsed() >= self.start.lapse;
        View {
            role,
            auto_init: self.start.auto_init,
            founded,
            // These two cost calls, so they are made only where they decide something.
            seeds_up: !founded && self.start.auto_init && all_up(&self.start, &members).await,
            strangers: founded && !patient && strangers(&*self.start.meta, &members).await,
            company,
            patient,
        }
    }

    /// Until something may have changed.
    async fn wait(&mut self) {
        let name = &self.start.cluster_name;
        let looked = tokio::select! {
            () = self.progress.look.notified() => Ok(None),
            () = tokio::time::sleep(POLL_INTERVAL) => Ok(None),
            changed = self.start.members.changed() => match changed {
                Ok(()) => Ok(None),
                // Nobody tells any more: the node is stopping.
                Err(_) => std::future::pending().await,
            },
            seen = self.changes.next() => match seen {
                Some(Seen::Change(change)) if change.key == record::KEY => {
                    change.value.map(|bytes| Record::decode(&bytes, name)).transpose()
                }
                Some(Seen::Change(_)) => Ok(None),
                Some(Seen::Missed) => record::read(&*self.start.meta, name).await,
                // The store is closed: the node is stopping.
                None => std::future::pending().await,
            },
        };
        self.learn(looked);
    }

    /// Takes a record, or says why there is none; false in that case.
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
            LogState::WaitReason(WaitReason::Company) => {
                tracing::warn!(%node, "no other node answers yet, this one cannot join: seeds {seeds}");
            }
            LogState::WaitReason(WaitReason::Peers) => {
                tracing::info!(%node, "waiting for the nodes that hold leases, or for their leases to lapse");
            }
            LogState::Error(error) => tracing::error!(%node, "this node cannot serve yet: {error}"),
        }
        self.logged = Some((what, Instant::now()));
    }
}

/// Whether this node, or a live one that gossips there, is at an address of every seed.
async fn all_up(start: &BootstrapStart, members: &Members) -> bool {
    let alive = |address: SocketAddr| {
        let mut nodes = members.nodes.values();
        // The name of a machine often leads to its loopback there.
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

/// Whether somebody holds a lease whom this node does not know. Without an answer it is better to wait.
async fn strangers(meta: &dyn MetaStore, members: &Members) -> bool {
    let Ok(holders) = lease_holders(meta).await else { return true };
    holders.into_iter().any(|holder| members.get(holder).is_none())
}
