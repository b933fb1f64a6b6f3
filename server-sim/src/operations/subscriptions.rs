//! The lag, status, position, dead letters and settings of subscriptions.
//!
//! A change fails with `WrongServer` on any node but the owner. The caller then forwards it.

use crate::auth::Right;
use crate::cluster::ownership::Kind;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::routing::call::Call;
use crate::routing::placement;
use crate::stream::check_name;
use crate::subscription::{
    Definition, MeasuredLag, Policy, PolicyChange, Position, QueueSettings, SettingsChange, ShardLag,
    StatusRequest, Subscriptions,
};
use hstreamdb_proto::api::SpecialOffset;
use hstreamdb_proto::management::{self as wire, seek_subscription_request::To};
use hstreamdb_proto::parse::time;
use std::sync::Arc;
use std::time::Duration;

/// Nodes of release 1.0 accept `backoff_on_lost_worker`, and changes of the sharing or the order, only if every node
/// has this feature.
pub(crate) const WORKER_SETTINGS: &str = "worker settings";
/// The time after which a lag is estimated without the newest appends of other nodes.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// Checks the id of a subscription, and the caller's right on its stream.
pub(super) fn checked<'a>(node: &'a Access, right: Right, id: &str) -> Result<&'a Arc<Subscriptions>> {
    node.cluster()?;
    check_name(Class::InvalidSubscriptionId, id)?;
    Ok(&node.subscription(right, id)?.subscriptions)
}

/// Fails with `WrongServer` if another node has to delete the subscription.
pub(crate) async fn check_deletable_here(node: &Access, id: &str) -> Result<()> {
    match placement::here(node, Kind::Subscription, id).await {
        // Until a node claims the subscription, nodes with different member lists disagree about its owner.
        // Any of them may delete it then.
        Err(error) if error.class() == Some(Class::WrongServer) && !node.is_isolated() => {
            node.ownership.stored_owner_of(Kind::Subscription, id).await?.map_or(Ok(()), |_| Err(error))
        }
        placed => placed,
    }
}

/// Returns the response of the subscription's owner, or `None` if this node must answer.
async fn ask_owner<C: wire::ManagementCall>(
    node: &Access,
    call: &Call,
    id: &str,
    request: &C,
) -> Option<Result<C::Response>> {
    if call.is_forwarded || node.is_isolated() {
        return None;
    }
    Some(match call.other_owner(node, Kind::Subscription, id).await.transpose()? {
        Ok(owner) => call.forward(node, owner, C::PATH, request.clone()).await,
        Err(error) => Err(error),
    })
}

/// Asks the owner, because only it knows the records in flight. Without its answer, estimates from the checkpoints.
pub(crate) async fn lag(
    node: &Access,
    call: &Call,
    request: wire::GetSubscriptionLagRequest,
) -> Result<wire::SubscriptionLag> {
    let id = &request.subscription_id;
    let subscriptions = checked(node, Right::Describe, id)?;
    let mut is_owner_missing = false;
    if subscriptions.exists(id) {
        match ask_owner(node, call, id, &request).await {
            Some(Ok(lag)) => return Ok(lag),
            failed => is_owner_missing = failed.is_some(),
        }
    }
    let is_current = !is_owner_missing && sees_all_appends(node, id).await;
    let shard = |MeasuredLag { value, is_estimate, .. }: MeasuredLag<ShardLag>| wire::ShardLag {
        shard_id: value.shard,
        records: value.lag.records,
        unacked_records: value.unacked_records,
        oldest_ms: value.lag.oldest_ms.map(|ms| i64::try_from(ms).unwrap_or(i64::MAX)),
        is_estimate: is_estimate || !is_current,
        committed_batch_id: value.committed,
        delivered_batch_id: value.delivered,
        tail_batch_id: value.tail,
        batches: value.batches,
    };
    Ok(wire::SubscriptionLag::of(subscriptions.measured_lag(id).await?.into_iter().map(shard).collect()))
}

/// Waits briefly for the records that other nodes have appended to a subscription's stream. Returns whether it knows
/// them.
async fn sees_all_appends(node: &Access, id: &str) -> bool {
    let resources = node.as_server();
    let stream = resources.subscriptions.get(id).ok().and_then(|found| resources.streams.by_id(found.stream));
    let Some(stream) = stream else { return true };
    let shards: Vec<_> = stream.shards.iter().map(|shard| shard.id).collect();
    matches!(tokio::time::timeout(CATCH_UP_TIMEOUT, resources.log.catch_up(&shards)).await, Ok(Ok(_)))
}

/// Asks the owner, like [`lag`].
pub(crate) async fn status(
    node: &Access,
    call: &Call,
    request: wire::GetSubscriptionStatusRequest,
) -> Result<wire::SubscriptionStatus> {
    let id = &request.subscription_id;
    let subscriptions = checked(node, Right::Describe, id)?;
    let mut is_owner_missing = false;
    if subscriptions.exists(id) {
        match ask_owner(node, call, id, &request).await {
            Some(Ok(status)) => return Ok(status),
            failed => is_owner_missing = failed.is_some(),
        }
    }
    let may_read = subscriptions.exists(id) && node.fetching_from(id).is_ok();
    subscriptions.status(id, StatusRequest { may_read, is_owner_missing }).await
}

pub(crate) async fn seek(
    node: &Access,
    request: wire::SeekSubscriptionRequest,
) -> Result<wire::SeekSubscriptionResponse> {
    let wire::SeekSubscriptionRequest { subscription_id: id, to, force } = request;
    let subscriptions = checked(node, Right::Read, &id)?;
    Ok(wire::SeekSubscriptionResponse { next: subscriptions.seek(&id, position(to)?, force).await? })
}

fn position(to: Option<To>) -> Result<Position> {
    let invalid = |text: String| ServerError::new(Class::InvalidRequest, text);
    match to
        .ok_or_else(|| invalid("the position is missing: set special_offset, time_ms or record_id".into()))?
    {
        To::SpecialOffset(offset) => match SpecialOffset::try_from(offset) {
            Ok(SpecialOffset::Earliest) => Ok(Position::Earliest),
            Ok(SpecialOffset::Latest) => Ok(Position::Latest),
            Err(_) => Err(invalid(format!("special_offset is {offset}; it must be EARLIEST or LATEST"))),
        },
        To::TimeMs(..=0) => Ok(Position::Earliest),
        To::TimeMs(ms) => time::check(ms).map(|()| Position::Time(ms.unsigned_abs())).map_err(invalid),
        To::RecordId(record) => Ok(Position::Record(record)),
    }
}

pub(crate) async fn redrive(
    node: &Access,
    request: wire::RedriveSubscriptionRequest,
) -> Result<wire::RedriveSubscriptionResponse> {
    let id = &request.subscription_id;
    // The consumers receive the dead letters as records of their stream, so a redrive is a write.
    let authorise = |dead_letters: &str| {
        node.subscription(Right::Write, id)?;
        node.consuming(dead_letters).map(drop)
    };
    let redriven = checked(node, Right::Read, id)?.redrive(id, authorise).await?;
    Ok(wire::RedriveSubscriptionResponse { records: redriven.records, is_complete: redriven.is_complete })
}

pub(crate) async fn policy(
    node: &Access,
    request: wire::GetSubscriptionPolicyRequest,
) -> Result<wire::SubscriptionPolicy> {
    let subscriptions = checked(node, Right::Describe, &request.subscription_id)?;
    let definition = subscriptions.get(&request.subscription_id)?;
    Ok(settings(subscriptions, &definition, subscriptions.queue_settings(&definition).await?))
}

pub(crate) async fn policies(
    node: &Access,
    request: wire::ListSubscriptionPoliciesRequest,
) -> Result<wire::ListSubscriptionPoliciesResponse> {
    let subscriptions = &node.cluster()?.as_server().subscriptions;
    // List the definitions first, because a creation writes the settings before the definition.
    let visible = node.visible_subscriptions(&request.prefix);
    let queues = subscriptions.all_queue_settings().await?;
    let policies =
        visible.iter().map(|definition| settings(subscriptions, definition, queues.of(definition))).collect();
    Ok(wire::ListSubscriptionPoliciesResponse { policies })
}

pub(crate) async fn alter(
    node: &Access,
    request: wire::AlterSubscriptionRequest,
) -> Result<wire::SubscriptionSettings> {
    let id = &request.subscription_id;
    let subscriptions = checked(node, Right::Read, id)?;
    if request.dead_letter_stream.as_deref() == Some("") {
        let text = "dead_letter_stream is empty; to remove the dead-letter stream, set max_deliveries to 0";
        return Err(ServerError::new(Class::InvalidStreamName, text));
    }
    let order = Some(request.order()).filter(|order| *order != wire::Order::Unspecified);
    let change = SettingsChange {
        ack_timeout_secs: request.ack_timeout_secs,
        max_unacked: request.max_unacked_records,
        resume: request.resume,
        policy: PolicyChange {
            redeliver_on_disconnect: request.redeliver_on_disconnect,
            max_deliveries: request.max_deliveries,
            dead_letter_stream: request.dead_letter_stream,
        },
        backoff_base_ms: request.backoff_base_ms,
        backoff_max_ms: request.backoff_max_ms,
        backoff_on_lost_worker: request.backoff_on_lost_worker,
        shared: request.shared,
        strict_order: request.strict_order,
        order,
    };
    let has_worker_settings =
        change.backoff_on_lost_worker.or(change.shared).or(change.strict_order).is_some() || order.is_some();
    if request.hold_records == Some(true) {
        node.subscription(Right::Manage, id)?;
    }
    let (definition, queue) = if change != SettingsChange::default() {
        subscriptions.alter_as(node.caller(), id, change).await?
    } else if request.hold_records.is_some() {
        let definition = subscriptions.get(id)?;
        let queue = subscriptions.queue_settings(&definition).await?;
        (Arc::unwrap_or_clone(definition), queue)
    } else {
        return Err(ServerError::new(Class::InvalidRequest, "no setting to change is given"));
    };
    if let Some(holds) = request.hold_records {
        subscriptions.set_hold(id, holds).await?;
    }
    let mut policy = settings(subscriptions, &definition, queue);
    if has_worker_settings {
        // This tells the caller that no node has dropped the fields.
        policy.queue.get_or_insert_default().backoff_on_lost_worker = Some(queue.backoff_on_lost_worker);
    }
    Ok(wire::SubscriptionSettings {
        ack_timeout_secs: u32::try_from(definition.ack_timeout_secs).unwrap_or(0),
        max_unacked_records: u32::try_from(definition.max_unacked).unwrap_or(0),
        policy: Some(policy),
    })
}

fn settings(
    subscriptions: &Subscriptions,
    definition: &Definition,
    settings: QueueSettings,
) -> wire::SubscriptionPolicy {
    wire::SubscriptionPolicy {
        subscription_id: definition.id.clone(),
        redelivery: Some(redelivery(&definition.policy)),
        queue: Some(queue(settings)),
        hold_records: subscriptions.holds_records(definition),
    }
}

fn redelivery(policy: &Policy) -> wire::RedeliveryPolicy {
    wire::RedeliveryPolicy {
        redeliver_on_disconnect: policy.redeliver_on_disconnect,
        max_deliveries: policy.delivery_limit(),
        dead_letter_stream: policy.dead_letter.as_ref().map(|stream| stream.name.clone()),
    }
}

fn queue(settings: QueueSettings) -> wire::QueueSettings {
    let QueueSettings { backoff_base_ms, backoff_max_ms, strict_order, shared, job_queue, .. } = settings;
    wire::QueueSettings {
        backoff_base_ms,
        backoff_max_ms,
        strict_order,
        shared,
        job_queue,
        order: settings.order().into(),
        backoff_on_lost_worker: settings.backoff_on_lost_worker.then_some(true),
    }
}
