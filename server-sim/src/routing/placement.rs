//! Finds the node that serves a resource, and checks whether it is this node.

use crate::cluster::ownership::{ClaimError, Kind};
use crate::cluster::{Members, NodeId, Phase};
use crate::error::{Class, Result, ServerError};
use crate::node_state::context::NodeContext;
use std::time::Duration;

/// Maximum time a call waits for this node to start. Upstream clients either give up sooner or never.
const READY_TIMEOUT: Duration = Duration::from_secs(30);

/// Picks a node for a resource that any node can serve, among the nodes that have the listener `through`.
///
/// # Errors
/// [`Class::ServerNotAvailable`] if this node is stopping or is not ready in time, or if no node accepts
/// work.
pub(crate) async fn stateless(node: &NodeContext, through: Option<&str>, key: &str) -> Result<NodeId> {
    ready(node).await?;
    let members = node.members();
    let reached = |id| members.get(id).is_some_and(|member| !member.advertised.through(through).is_empty());
    node.ownership.stateless(key, reached).ok_or_else(|| ClaimError::NoTaker.into())
}

/// Returns the node that serves a resource, or would serve it. A stored owner that is still present is
/// returned immediately. Otherwise this waits until the node is ready, because it may not know the other
/// members before.
///
/// # Errors
/// Those of [`stateless`], and store errors.
pub(crate) async fn owner(node: &NodeContext, kind: Kind, id: &str) -> Result<NodeId> {
    if !is_ready(node) {
        if let Some(stored) = node.ownership.stored_owner_of(kind, id).await? {
            return Ok(stored);
        }
        ready(node).await?;
    }
    Ok(node.ownership.owner_of(kind, id).await?)
}

/// Rejects a resource that another node serves.
///
/// # Errors
/// [`Class::WrongServer`], on which the service forwards the call; those of [`owner`].
pub(crate) async fn here(node: &NodeContext, kind: Kind, id: &str) -> Result<()> {
    if node.is_isolated() {
        // An isolated node cannot know the current owner.
        return Err(wrong_node(kind));
    }
    if owner(node, kind, id).await? == node.me() { Ok(()) } else { Err(wrong_node(kind)) }
}

/// Builds the upstream error for a resource that another node serves.
pub(crate) fn wrong_node(kind: Kind) -> ServerError {
    ServerError::new(Class::WrongServer, bound_elsewhere(kind))
}

/// Like [`wrong_node`], with the reason why the call was not forwarded.
pub(crate) fn unreachable_owner(kind: Kind, why: &str) -> ServerError {
    ServerError::new(
        Class::WrongServer,
        format!("{}: {why}; nothing was changed, try again", bound_elsewhere(kind)),
    )
}

/// Converts `WrongServer` in the middle of a larger change, which no other node would serve better.
pub(crate) fn without_redirect(error: ServerError) -> ServerError {
    match error.class() {
        Some(Class::WrongServer) => ServerError::new(Class::ServerNotAvailable, error.detail()),
        _ => error,
    }
}

fn bound_elsewhere(kind: Kind) -> String {
    let resource = match kind {
        Kind::Subscription => "Subscription",
        Kind::ShardReader => "ShardReader",
        Kind::Connector => "Connector",
        Kind::Query => "Query",
        Kind::View => "View",
        Kind::Stream => "Stream",
        Kind::Shard => "Shard",
    };
    format!("{resource} is bound to a different node")
}

/// Returns whether this node may place resources and is itself a candidate for placement.
fn is_ready(node: &NodeContext) -> bool {
    node.bootstrap.is_ready()
        && (node.config.cluster.seed_nodes.is_empty() || has_begun(&node.members.borrow()))
}

/// Returns whether gossip shows this node as started. This lags slightly behind the node itself.
fn has_begun(members: &Members) -> bool {
    members.get(members.me).is_some_and(|me| me.phase != Phase::Starting)
}

/// Waits until [`is_ready`] holds.
async fn ready(node: &NodeContext) -> Result<()> {
    if is_ready(node) {
        return Ok(());
    }
    let refused = |text: &str| Err(ServerError::new(Class::ServerNotAvailable, text));
    let waiting = async {
        node.bootstrap.ready().await;
        if !node.config.cluster.seed_nodes.is_empty() {
            // The channel closes when the node stops.
            let _ = node.members.clone().wait_for(has_begun).await;
        }
    };
    tokio::select! {
        () = node.stop.cancelled() => refused("the server is stopping"),
        waited = tokio::time::timeout(READY_TIMEOUT, waiting) => match waited {
            Ok(()) => Ok(()),
            Err(_) if !node.bootstrap.is_founded() => {
                refused("the cluster is not bootstrapped yet: run `hstream init` against one of its nodes")
            }
            Err(_) => refused("this node has not joined its cluster yet; try another node"),
        },
    }
}
