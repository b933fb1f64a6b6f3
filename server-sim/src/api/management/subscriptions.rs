//! The lag, position, dead letters and redelivery settings of subscriptions.
//!
//! A change fails with `WrongServer` on any node but the owner. The caller then forwards it.

use crate::api::forwarding::OwnedCall;
use crate::api::peer::untyped_client;
use crate::auth::Right;
use crate::cluster::ownership::Kind;
use crate::error::{Class, Result, ServerError};
use crate::node::access::Access;
use crate::stream::check_name;
use crate::subscription::{
    Definition, MeasuredLag, Policy, PolicyChange, Position, QueueSettings, ShardLag, Subscriptions,
};
use hstreamdb_proto::api::SpecialOffset;
use hstreamdb_proto::management::{self as wire, seek_subscription_request::To};
use hstreamdb_proto::parse::time;
use std::sync::Arc;
use tonic::Request;

/// Checks the id of a subscription, and the caller's right on its stream.
fn checked<'a>(node: &'a Access, right: Right, id: &str) -> Result<&'a Arc<Subscriptions>> {
    node.cluster()?;
    check_name(Class::InvalidSubscriptionId, id)?;
    Ok(&node.subscription(right, id)?.subscriptions)
}

/// Asks the owner, because only it knows the records in flight. Without its answer, estimates from the checkpoints.
pub(in crate::api) async fn lag(
    node: &Access,
    request: Request<wire::GetSubscriptionLagRequest>,
) -> Result<wire::SubscriptionLag> {
    let id = &request.get_ref().subscription_id;
    let subscriptions = checked(node, Right::Describe, id)?;
    let mut is_owner_missing = false;
    if subscriptions.exists(id) {
        let send = |channel, request| wire::call(untyped_client(channel), request);
        match OwnedCall::new(Kind::Subscription, id, &request).forward(node, send).await {
            Some(Ok(lag)) => return Ok(lag.into_inner()),
            failed => is_owner_missing = failed.is_some(),
        }
    }
    let shard = |MeasuredLag { value, is_estimate, .. }: MeasuredLag<ShardLag>| wire::ShardLag {
        shard_id: value.shard,
        records: value.lag.records,
        unacked_records: value.unacked_records,
        oldest_ms: value.lag.oldest_ms.map(|ms| i64::try_from(ms).unwrap_or(i64::MAX)),
        is_estimate: is_estimate || is_owner_missing,
        committed_batch_id: value.committed,
        delivered_batch_id: value.delivered,
        tail_batch_id: value.tail,
        batches: value.batches,
    };
    Ok(wire::SubscriptionLag::of(subscriptions.measured_lag(id).await?.into_iter().map(shard).collect()))
}

pub(in crate::api) async fn seek(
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

pub(in crate::api) async fn redrive(
    node: &Access,
    request: wire::RedriveSubscriptionRequest,
) -> Result<wire::RedriveSubscriptionResponse> {
    let id = &request.subscription_id;
    // The consumers receive the dead letters as records of their stream, so a redrive is a write.
    let authorise = |dead_letters: &str| {
        node.subscription(Right::Write, id)?;
        node.stream(Right::Read, dead_letters).map(drop)
    };
    let redriven = checked(node, Right::Read, id)?.redrive(id, authorise).await?;
    Ok(wire::RedriveSubscriptionResponse { records: redriven.records, is_complete: redriven.is_complete })
}

pub(in crate::api) async fn policy(
    node: &Access,
    request: wire::GetSubscriptionPolicyRequest,
) -> Result<wire::SubscriptionPolicy> {
    let subscriptions = checked(node, Right::Describe, &request.subscription_id)?;
    let definition = subscriptions.get(&request.subscription_id)?;
    Ok(settings(&definition, subscriptions.queue_settings(&definition).await?))
}

pub(in crate::api) async fn policies(
    node: &Access,
    request: wire::ListSubscriptionPoliciesRequest,
) -> Result<wire::ListSubscriptionPoliciesResponse> {
    let subscriptions = &node.cluster()?.as_server().subscriptions;
    // List the definitions first, because a creation writes the settings before the definition.
    let visible = node.visible_subscriptions(&request.prefix);
    let queues = subscriptions.all_queue_settings().await?;
    let policies = visible.iter().map(|definition| settings(definition, queues.of(definition))).collect();
    Ok(wire::ListSubscriptionPoliciesResponse { policies })
}

/// Without a change, returns the current policy on any node.
pub(in crate::api) async fn alter_policy(
    node: &Access,
    request: wire::AlterSubscriptionPolicyRequest,
) -> Result<wire::RedeliveryPolicy> {
    let wire::AlterSubscriptionPolicyRequest {
        subscription_id: id,
        redeliver_on_disconnect,
        max_deliveries,
        dead_letter_stream,
    } = request;
    let subscriptions = checked(node, Right::Read, &id)?;
    if dead_letter_stream.as_deref() == Some("") {
        let text = "dead_letter_stream is empty; to remove the dead-letter stream, set max_deliveries to 0";
        return Err(ServerError::new(Class::InvalidStreamName, text));
    }
    let change = PolicyChange { redeliver_on_disconnect, max_deliveries, dead_letter_stream };
    if change == PolicyChange::default() {
        return Ok(redelivery(&subscriptions.get(&id)?.policy));
    }
    Ok(redelivery(&subscriptions.set_policy_as(node.caller(), &id, change).await?))
}

/// Without a change, returns the current settings on any node.
pub(in crate::api) async fn alter_backoff(
    node: &Access,
    request: wire::AlterSubscriptionBackoffRequest,
) -> Result<wire::QueueSettings> {
    let wire::AlterSubscriptionBackoffRequest { subscription_id: id, backoff_base_ms, backoff_max_ms } =
        request;
    if backoff_base_ms.or(backoff_max_ms).is_none() {
        let subscriptions = checked(node, Right::Describe, &id)?;
        return Ok(queue(subscriptions.queue_settings(&*subscriptions.get(&id)?).await?));
    }
    let subscriptions = checked(node, Right::Read, &id)?;
    // The back-off decides how soon a record becomes a dead letter.
    subscriptions.catch_up().await?;
    if let Some(dead_letters) = &subscriptions.get(&id)?.policy.dead_letter {
        node.stream(Right::Write, &dead_letters.name)?;
    }
    Ok(queue(subscriptions.set_backoff(&id, backoff_base_ms, backoff_max_ms).await?))
}

fn settings(definition: &Definition, settings: QueueSettings) -> wire::SubscriptionPolicy {
    wire::SubscriptionPolicy {
        subscription_id: definition.id.clone(),
        redelivery: Some(redelivery(&definition.policy)),
        queue: Some(queue(settings)),
    }
}

fn redelivery(policy: &Policy) -> wire::RedeliveryPolicy {
    wire::RedeliveryPolicy {
        redeliver_on_disconnect: policy.redeliver_on_disconnect,
        max_deliveries: policy.max_deliveries,
        dead_letter_stream: policy.dead_letter.as_ref().map(|stream| stream.name.clone()),
    }
}

fn queue(settings: QueueSettings) -> wire::QueueSettings {
    let QueueSettings { backoff_base_ms, backoff_max_ms, strict_order, .. } = settings;
    wire::QueueSettings { backoff_base_ms, backoff_max_ms, strict_order }
}
