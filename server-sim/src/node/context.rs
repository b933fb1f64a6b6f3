//! What the handlers of calls share.

use super::config::NodeConfig;
use super::resources::Resources;
use crate::cluster::bootstrap::Bootstrap;
use crate::cluster::gossip::GossipMeter;
use crate::cluster::ownership::Ownership;
use crate::cluster::{Member, MemberState, Members, NodeId, Peers, Phase};
use crate::error::{Class, ServerError};
use crate::limits::{Budget, CallLimits, Places};
use crate::listener::Advertised;
use crate::stats::Stats;
use crate::store::StoreId;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;

/// One node as its handlers see it.
#[derive(Debug)]
pub struct NodeContext {
    pub(crate) config: NodeConfig,
    /// Of the cluster, as clients know it.
    pub(crate) identity: StoreId,
    pub(crate) advertised: Advertised,
    /// Connections to other nodes.
    pub(crate) peers: Peers,
    /// How far this node is on its way into the cluster.
    pub(crate) bootstrap: Bootstrap,
    /// Who is there, this node included.
    pub(crate) members: watch::Receiver<Members>,
    /// What gossip counts.
    pub(crate) gossip: GossipMeter,
    /// Who serves what.
    pub(crate) ownership: Arc<Ownership>,
    /// Behind the rights of callers: see [`super::access`].
    pub(super) resources: Resources,
    pub(crate) stats: Arc<Stats>,
    /// Places for connections.
    pub(crate) connections: Arc<Places>,
    /// Limits of the clients' calls.
    pub(crate) calls: CallLimits,
    /// Room for appends that wait for their predecessors.
    pub(crate) parked_appends: Semaphore,
    /// Room for changes of streams and readers, which outlive their calls: the limit of calls does not hold for them.
    pub(crate) changes: Arc<Semaphore>,
    /// Memory of records on their way to readers.
    pub(crate) responses: Arc<Budget>,
    /// Memory of records on their way to consumers.
    pub(crate) deliveries: Arc<Budget>,
    /// Cancelled when the node stops; long calls end then.
    pub(crate) stop: CancellationToken,
}

impl NodeContext {
    /// Everything, for work that the server does by itself, and for callers whose rights were checked.
    pub(crate) fn as_server(&self) -> &Resources {
        &self.resources
    }

    /// Number of this node.
    pub(crate) fn me(&self) -> NodeId {
        NodeId(self.config.server_id)
    }

    /// Who is there at this moment. What it says about this node itself is always right.
    pub(crate) fn members(&self) -> Members {
        let mut members = self.members.borrow().clone();
        let phase = self.bootstrap.phase().borrow().under_lease(self.ownership.session().term().is_valid());
        // Gossip comes to it a moment later.
        let news = |me: &Member| me.phase != phase || me.state != MemberState::Alive;
        if members.get(members.me).is_some_and(news)
            && let Some(me) = Arc::make_mut(&mut members.nodes).get_mut(&members.me)
        {
            (me.phase, me.state) = (phase, MemberState::Alive);
        }
        members
    }

    /// Resolves when a read that follows a shard has to end here, with what its client is told.
    pub(crate) async fn ends_reads(self: Arc<Self>) -> ServerError {
        let text = tokio::select! {
            () = self.stop.cancelled() => "the server is stopping; go on with another node or later",
            () = self.isolated(self.config.cluster.lease / 2) => "this node does not reach its store; go on with another node",
        };
        ServerError::new(Class::ServerNotAvailable, text)
    }

    /// Whether this node has lost its lease and another one has not: it does not hear what is new in the store, and whoever
    /// waits for that here would wait until it is back.
    pub(crate) fn is_isolated(&self) -> bool {
        !self.ownership.session().term().is_valid() && isolated(&self.members())
    }

    /// Resolves when that is so, and still is after a while. If the store is gone for all, the others lose their leases a little
    /// later, and going there would not help.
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
