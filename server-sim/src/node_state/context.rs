//! The state that all handlers of a node share.

use super::config::NodeConfig;
use super::postgres_sessions::PostgresSessions;
use super::resources::Resources;
use super::running_statements::RunningStatements;
use crate::cluster::bootstrap::Bootstrap;
use crate::cluster::gossip::GossipMeter;
use crate::cluster::ownership::Ownership;
use crate::cluster::releases::OlderNode;
use crate::cluster::{Member, MemberState, Members, NodeId, Peers, Phase};
use crate::error::{Class, ServerError};
use crate::limits::{Budget, CallLimits, PermitPool};
use crate::listener::Advertised;
use crate::query::Scans;
use crate::stats::Stats;
use crate::store::StoreId;
use crate::tls::CertificateExpiry;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Resources that only [`NodeContext::as_server`] exposes, so that no handler skips a rights check by accident.
#[derive(Debug)]
pub(crate) struct GuardedResources(Resources);

impl From<Resources> for GuardedResources {
    fn from(resources: Resources) -> Self {
        GuardedResources(resources)
    }
}

/// A node's configuration, cluster state, services and limits.
#[derive(Debug)]
pub struct NodeContext {
    pub(crate) config: NodeConfig,
    pub(crate) started: Instant,
    /// The cluster id that clients see.
    pub(crate) identity: StoreId,
    pub(crate) advertised: Advertised,
    pub(crate) expiry: CertificateExpiry,
    /// Connections to other nodes.
    pub(crate) peers: Peers,
    /// This node's progress in joining the cluster.
    pub(crate) bootstrap: Bootstrap,
    /// The cluster members, including this node.
    pub(crate) members: watch::Receiver<Members>,
    /// Gossip statistics.
    pub(crate) gossip: GossipMeter,
    /// Resource ownership.
    pub(crate) ownership: Arc<Ownership>,
    /// Reached through rights checks; see [`super::access`].
    pub(crate) resources: GuardedResources,
    pub(crate) stats: Arc<Stats>,
    /// Permits for client connections.
    pub(crate) connections: Arc<PermitPool>,
    /// Limits on client calls.
    pub(crate) calls: CallLimits,
    /// Permits for appends that wait for their predecessors.
    pub(crate) parked_appends: Semaphore,
    /// Permits for detached changes of streams and readers. They outlive their calls, so the call limits do
    /// not bound them.
    pub(crate) changes: Arc<Semaphore>,
    /// Memory budget for records in flight to readers.
    pub(crate) responses: Arc<Budget>,
    /// Memory budget for records in flight to consumers.
    pub(crate) deliveries: Arc<Budget>,
    /// Memory budget for the snapshots of views that clients are reading.
    pub(crate) snapshots: Arc<Budget>,
    /// The state of `SELECT` statements over stored records.
    pub(crate) scans: Scans,
    pub(crate) statements: RunningStatements,
    pub(crate) postgres: PostgresSessions,
    /// Cancelled when the node stops, which ends long calls.
    pub(crate) stop: CancellationToken,
}

impl NodeContext {
    /// Returns all resources without a rights check, for the server's own work and for callers already
    /// checked.
    pub(crate) fn as_server(&self) -> &Resources {
        &self.resources.0
    }

    /// Returns the id of this node.
    pub(crate) fn me(&self) -> NodeId {
        NodeId(self.config.server_id)
    }

    /// Returns the current members. The entry of this node is always up to date.
    pub(crate) fn members(&self) -> Members {
        let mut members = self.members.borrow().clone();
        let phase = self.bootstrap.phase().borrow().under_lease(self.ownership.session().term().is_valid());
        // Gossip lags slightly behind this node's own state.
        let news = |me: &Member| me.phase != phase || me.state != MemberState::Alive;
        if members.get(members.me).is_some_and(news)
            && let Some(me) = Arc::make_mut(&mut members.nodes).get_mut(&members.me)
        {
            (me.phase, me.state) = (phase, MemberState::Alive);
        }
        members
    }

    /// Refuses a change whose guarantee a node could break if it is too old for this one.
    ///
    /// # Errors
    /// [`Class::Unimplemented`] while the cluster has such a node.
    pub(crate) fn check_no_older_node(&self) -> Result<(), ServerError> {
        let Some(older) = self.members.borrow().older_nodes().next() else { return Ok(()) };
        let text = format!("{older}; nothing was changed: {}", OlderNode::STOP_ADVICE);
        Err(ServerError::new(Class::Unimplemented, text))
    }

    /// Resolves with the client's error when tailing reads on this node must end.
    pub(crate) async fn ends_reads(self: Arc<Self>) -> ServerError {
        let text = tokio::select! {
            () = self.stop.cancelled() => "the server is stopping; retry on another node or later",
            () = self.isolated(self.config.cluster.lease / 2) => "this node does not reach its store; retry on another node",
        };
        ServerError::new(Class::ServerNotAvailable, text)
    }

    /// Returns whether this node has lost its lease while another node still has one. An isolated node sees
    /// no new data in the store, so clients that wait here would stall until it recovers.
    pub(crate) fn is_isolated(&self) -> bool {
        !self.ownership.session().term().is_valid() && isolated(&self.members())
    }

    /// Resolves once this node is isolated and remains so after `still`. The delay matters if the store is
    /// down for all nodes: the others lose their leases slightly later, and moving to them would not help.
    pub(crate) async fn isolated(&self, still: Duration) {
        let mut members = self.members.clone();
        while members.wait_for(isolated).await.is_ok() {
            tokio::time::sleep(still).await;
            if self.is_isolated() {
                return;
            }
        }
        std::future::pending().await
    }
}

fn isolated(members: &Members) -> bool {
    let lost = members.get(members.me).is_some_and(|me| me.phase == Phase::NoLease);
    lost && members.takers().next().is_some()
}
