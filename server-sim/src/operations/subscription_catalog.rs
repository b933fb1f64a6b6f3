//! Admits, describes, lists and deletes subscriptions.

use super::subscriptions::check_deletable_here;
use crate::auth::Right;
use crate::cluster::ownership::Kind;
use crate::error::{Class, Result};
use crate::node_state::access::Access;
use crate::node_state::resources::Resources;
use crate::routing::placement;
use crate::stream::check_name;
use crate::subscription::{Definition, PolicyChange, QueueSettings, Subscriptions};
use hstreamdb_proto::api::{
    CheckSubscriptionExistRequest, CheckSubscriptionExistResponse, DeleteSubscriptionRequest,
    GetSubscriptionResponse, ListConsumersRequest, ListConsumersResponse, ListSubscriptionsRequest,
    ListSubscriptionsResponse, ListSubscriptionsWithPrefixRequest, SubscriptionOffset,
};
use std::sync::Arc;

/// Checks that all nodes know the settings of a new subscription, and the rights to create it: read on its stream,
/// manage for a hold, and write on its dead-letter stream.
pub(crate) fn check_creation<'a>(
    node: &'a Access,
    stream: &str,
    policy: &PolicyChange,
    settings: QueueSettings,
    holds_records: bool,
) -> Result<&'a Arc<Subscriptions>> {
    if let Some(dead_letters) = &policy.dead_letter_stream {
        node.stream(Right::Write, dead_letters)?;
    }
    if holds_records {
        node.stream(Right::Manage, stream)?;
    }
    let subscriptions = &node.consuming(stream)?.subscriptions;
    if settings.shared || settings.strict_order {
        node.check_no_older_node()?;
    }
    Ok(subscriptions)
}

/// Returns a subscription with its durable checkpoints, and its incarnation.
pub(crate) async fn get(
    node: &Access,
    id: &str,
    wants_stored: bool,
) -> Result<(GetSubscriptionResponse, u64)> {
    let Resources { subscriptions, .. } = node.subscription(Right::Describe, id)?;
    // Every node knows whether the subscription exists, so check that before its owner.
    let definition = subscriptions.get(id)?;
    placement::here(node, Kind::Subscription, id).await?;
    let offsets = match wants_stored {
        true => subscriptions.stored_checkpoints(id).await?,
        false => subscriptions.checkpoints(id).await?,
    };
    let offsets =
        offsets.into_iter().map(|(shard_id, batch_id)| SubscriptionOffset { shard_id, batch_id }).collect();
    let stream_name = subscriptions.stream_name_inside(&definition);
    let subscription = Some(definition.to_wire(&stream_name));
    Ok((GetSubscriptionResponse { subscription, offsets }, definition.incarnation))
}

/// Lists subscriptions in name order.
pub(crate) async fn list(node: &Access, _: ListSubscriptionsRequest) -> Result<ListSubscriptionsResponse> {
    Ok(listed(node, ""))
}

/// Lists the subscriptions whose id starts with the prefix, which must be a valid name.
pub(crate) async fn list_with_prefix(
    node: &Access,
    request: ListSubscriptionsWithPrefixRequest,
) -> Result<ListSubscriptionsResponse> {
    check_name(Class::InvalidSubscriptionId, &request.prefix)?;
    Ok(listed(node, &request.prefix))
}

fn listed(node: &Access, prefix: &str) -> ListSubscriptionsResponse {
    let subscriptions = &node.as_server().subscriptions;
    let to_wire = |definition: &Arc<Definition>| definition.to_wire(&subscriptions.stream_name(definition));
    let subscription = node.visible_subscriptions(prefix).iter().map(to_wire).collect();
    ListSubscriptionsResponse { subscription }
}

/// Returns whether a subscription exists. Fails only for callers that may not see any subscription.
pub(crate) async fn check_exist(
    node: &Access,
    request: CheckSubscriptionExistRequest,
) -> Result<CheckSubscriptionExistResponse> {
    node.cluster()?;
    let exists = node.subscription(Right::Describe, &request.subscription_id);
    let exists = exists.is_ok_and(|resources| resources.subscriptions.exists(&request.subscription_id));
    Ok(CheckSubscriptionExistResponse { exists })
}

/// Lists the consumers that are currently attached.
pub(crate) async fn list_consumers(
    node: &Access,
    request: ListConsumersRequest,
) -> Result<ListConsumersResponse> {
    let id = request.subscription_id;
    let Resources { subscriptions, .. } = node.subscription(Right::Describe, &id)?;
    subscriptions.get(&id)?;
    placement::here(node, Kind::Subscription, &id).await?;
    Ok(ListConsumersResponse { consumers: subscriptions.consumers(&id)? })
}

pub(crate) async fn delete(node: &Access, request: DeleteSubscriptionRequest) -> Result<()> {
    let id = request.subscription_id;
    check_name(Class::InvalidSubscriptionId, &id)?;
    let Resources { subscriptions, .. } = node.subscription(Right::Read, &id)?;
    subscriptions.get(&id)?;
    check_deletable_here(node, &id).await?;
    subscriptions.delete(&id, request.force).await
}
