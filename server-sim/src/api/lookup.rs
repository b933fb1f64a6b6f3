//! The lookup RPCs, which find the node that serves a resource.
//!
//! As on upstream servers, they do not check that the resource exists, so they need no right to it.

use super::cluster::reached;
use crate::cluster::NodeId;
use crate::cluster::ownership::Kind;
use crate::error::{Class, Result, ServerError};
use crate::listener::ListenerKey;
use crate::node_state::access::Access;
use crate::node_state::context::NodeContext;
use crate::routing::placement;
use crate::stream::check_lookup_id;
use hstreamdb_proto::api::{self as wire, ResourceType};

pub(super) async fn shard(
    node: &Access,
    through: Option<ListenerKey>,
    request: wire::LookupShardRequest,
) -> Result<wire::LookupShardResponse> {
    node.cluster()?;
    let id = placement::stateless(node, through.as_deref(), &request.shard_id.to_string()).await?;
    let server_node = Some(reached(node, id, through.as_deref())?);
    Ok(wire::LookupShardResponse { shard_id: request.shard_id, server_node })
}

pub(super) async fn key(
    node: &Access,
    through: Option<ListenerKey>,
    request: wire::LookupKeyRequest,
) -> Result<wire::ServerNode> {
    node.cluster()?;
    let through = through.as_deref();
    reached(node, placement::stateless(node, through, &request.partition_key).await?, through)
}

pub(super) async fn subscription(
    node: &Access,
    through: Option<ListenerKey>,
    request: wire::LookupSubscriptionRequest,
) -> Result<wire::LookupSubscriptionResponse> {
    node.cluster()?;
    let id = placement::owner(node, Kind::Subscription, &request.subscription_id).await?;
    let server_node = Some(consumed(node, id, through.as_deref())?);
    Ok(wire::LookupSubscriptionResponse { subscription_id: request.subscription_id, server_node })
}

pub(super) async fn shard_reader(
    node: &Access,
    through: Option<ListenerKey>,
    request: wire::LookupShardReaderRequest,
) -> Result<wire::LookupShardReaderResponse> {
    node.cluster()?;
    let id = placement::owner(node, Kind::ShardReader, &request.reader_id).await?;
    let server_node = Some(reached(node, id, through.as_deref())?);
    Ok(wire::LookupShardReaderResponse { reader_id: request.reader_id, server_node })
}

pub(super) async fn resource(
    node: &Access,
    through: Option<ListenerKey>,
    request: wire::LookupResourceRequest,
) -> Result<wire::ServerNode> {
    node.cluster()?;
    let (kind, class) = match ResourceType::try_from(request.res_type) {
        Ok(ResourceType::ResStream) => (Kind::Stream, Class::InvalidStreamName),
        Ok(ResourceType::ResSubscription) => (Kind::Subscription, Class::InvalidSubscriptionId),
        Ok(ResourceType::ResShard) => (Kind::Shard, Class::InvalidShardId),
        Ok(ResourceType::ResShardReader) => (Kind::ShardReader, Class::InvalidReaderId),
        Ok(ResourceType::ResConnector) => (Kind::Connector, Class::InvalidConnectorName),
        Ok(ResourceType::ResQuery) => (Kind::Query, Class::InvalidQueryId),
        Ok(ResourceType::ResView) => (Kind::View, Class::InvalidViewId),
        Err(_) => {
            let text = format!("there is no resource type {}", request.res_type);
            return Err(ServerError::new(Class::InvalidResourceType, text));
        }
    };
    check_lookup_id(class, &request.res_id)?;
    let through = through.as_deref();
    let id = match kind {
        // A view is the state of its query, so the query's owner serves it.
        Kind::View => {
            let query = node.as_server().queries.view(&request.res_id).await?.id.clone();
            placement::owner(node, Kind::Query, &query).await?
        }
        // Every node serves every shard. The result only spreads load, and matches LookupShard.
        Kind::Shard => placement::stateless(node, through, &request.res_id).await?,
        _ => placement::owner(node, kind, &request.res_id).await?,
    };
    if kind == Kind::Subscription { consumed(node, id, through) } else { reached(node, id, through) }
}

/// Returns the address at which a client consumes a subscription that `owner` serves. If the owner lacks the
/// client's listener, returns this node, which relays the consumer.
fn consumed(node: &NodeContext, owner: NodeId, through: Option<&str>) -> Result<wire::ServerNode> {
    reached(node, owner, through).or_else(|_| reached(node, node.me(), through))
}
