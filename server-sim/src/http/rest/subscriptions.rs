//! REST endpoints for subscriptions.

use super::calls::{Calls, Client};
use super::existing::accept_existing;
use super::grpc_status::status_to_problem;
use super::input::{JsonBody, PathParams, QueryParams, whole};
use super::stream_changes::{given, given_flag};
use super::streams::{Done, done, done_with, format_time};
use crate::auth::Right;
use crate::error::{Class, ServerError};
use crate::http::context::HttpContext;
use crate::http::problem::Problem;
use crate::subscription::{Policy, QueueSettings};
use axum::Json;
use hstream_streams::status::status;
use hstreamdb_proto::api::{
    Consumer, DeleteSubscriptionRequest, GetSubscriptionRequest, ListConsumersRequest,
    ListSubscriptionsRequest, ListSubscriptionsWithPrefixRequest, SpecialOffset, Subscription,
};
use hstreamdb_proto::management::Order;
use hstreamdb_proto::management::{
    AlterSubscriptionRequest, ChosenSubscriptionSettings, GetStreamStorageRequest,
    GetSubscriptionPolicyRequest,
};
use hstreamdb_proto::metadata;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tonic::metadata::MetadataValue;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(super) fn routes() -> OpenApiRouter<HttpContext> {
    OpenApiRouter::new()
        .routes(routes!(list_subscriptions, create_subscription))
        .routes(routes!(get_subscription, alter_subscription, delete_subscription))
        .routes(routes!(subscription_offsets))
        .routes(routes!(list_consumers))
}

/// The start position of a subscription.
#[derive(Debug, Clone, Copy, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "UPPERCASE")]
pub(super) enum Begin {
    #[serde(alias = "earliest")]
    Earliest,
    #[serde(alias = "latest")]
    Latest,
}

impl From<Begin> for SpecialOffset {
    fn from(offset: Begin) -> Self {
        match offset {
            Begin::Earliest => SpecialOffset::Earliest,
            Begin::Latest => SpecialOffset::Latest,
        }
    }
}

/// With `key`, a record waits until the earlier records of its key are settled, or ahead of it in the same fetch.
#[derive(Debug, Clone, Copy, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum RecordOrder {
    Key,
    None,
}

impl From<RecordOrder> for Order {
    fn from(order: RecordOrder) -> Self {
        match order {
            RecordOrder::Key => Order::Key,
            RecordOrder::None => Order::None,
        }
    }
}

/// A subscription to create. The response of `GET` is also accepted.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewSubscription {
    /// Up to 255 letters, digits, `-` and `_`, starting with a letter.
    #[schema(min_length = 1, max_length = 255)]
    subscription_id: String,
    #[serde(alias = "streamName")]
    #[schema(min_length = 1, max_length = 255)]
    stream_name: String,
    /// Seconds before an unacknowledged record is redelivered. 0 means 600.
    #[serde(default, deserialize_with = "whole")]
    #[schema(minimum = 0, maximum = 2147483647, default = 600)]
    ack_timeout_seconds: i32,
    /// Maximum number of unacknowledged records. 0 means 10000.
    #[serde(default, deserialize_with = "whole")]
    #[schema(minimum = 0, maximum = 2147483647, default = 10000)]
    max_unacked_records: i32,
    /// Default: `EARLIEST`.
    offset: Option<Begin>,
    /// Whether the unacknowledged records of a disconnected consumer are redelivered immediately instead of
    /// after the ack timeout.
    redeliver_on_disconnect: Option<bool>,
    /// Maximum deliveries of a record before it goes to the dead-letter stream; 0 means no limit.
    #[serde(default, deserialize_with = "given")]
    #[schema(maximum = 2147483647, value_type = u32, required = false)]
    max_deliveries: Option<u32>,
    /// An existing stream, which also receives rejected records. Required with `max_deliveries`.
    dead_letter_stream: Option<String>,
    /// Milliseconds before a failed record is redelivered, doubled with each further failure; 0 means no back-off.
    #[serde(default, deserialize_with = "given")]
    #[schema(maximum = 86400000, value_type = u32, required = false)]
    backoff_base_ms: Option<u32>,
    /// Maximum milliseconds before a redelivery. 0 means ten minutes, or `backoff_base_ms` if that is longer.
    #[serde(default, deserialize_with = "given")]
    #[schema(maximum = 86400000, value_type = u32, required = false)]
    backoff_max_ms: Option<u32>,
    /// The default is `key`, or `none` if the subscription is shared.
    order: Option<RecordOrder>,
    /// Delivers one record of a key at a time, also to upstream's consumers.
    strict_order: Option<bool>,
    /// Whether all consumers share every shard.
    shared: Option<bool>,
    /// Whether the stream keeps its records until the subscription has acknowledged them. A hold needs the right to
    /// manage the stream.
    hold_records: Option<bool>,
    /// Succeed if the subscription exists, and leave it unchanged. Another stream, order or sharing is an
    /// error, and other given settings that differ are reported in `warning`.
    #[serde(default, deserialize_with = "given_flag")]
    #[schema(value_type = bool, required = false, default = true)]
    if_not_exists: Option<bool>,
    /// Ignored.
    #[serde(rename = "creation_time")]
    _creation_time: Option<String>,
}

/// A subscription.
#[derive(Debug, Serialize, ToSchema)]
struct SubscriptionInfo {
    subscription_id: String,
    stream_name: String,
    ack_timeout_seconds: i32,
    max_unacked_records: i32,
    /// The start position.
    offset: Begin,
    #[schema(format = DateTime)]
    creation_time: String,
    redeliver_on_disconnect: bool,
    max_deliveries: u32,
    dead_letter_stream: Option<String>,
    backoff_base_ms: u64,
    backoff_max_ms: u64,
    order: RecordOrder,
    strict_order: bool,
    shared: bool,
    hold_records: bool,
    /// Present for the subscription of a job queue, which only `POST /v1/queues` can create.
    #[serde(skip_serializing_if = "Option::is_none")]
    job_queue: Option<bool>,
    /// Present if it is true. Only `POST /v1/queues` and `PATCH` set it.
    #[serde(skip_serializing_if = "Option::is_none")]
    backoff_on_lost_worker: Option<bool>,
    /// After a change: why a new hold does not protect all records yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
}

impl SubscriptionInfo {
    fn new(subscription: Subscription, policy: &Policy, queue: QueueSettings, hold_records: bool) -> Self {
        let offset = match subscription.offset() {
            SpecialOffset::Earliest => Begin::Earliest,
            SpecialOffset::Latest => Begin::Latest,
        };
        SubscriptionInfo {
            creation_time: format_time(subscription.creation_time),
            subscription_id: subscription.subscription_id,
            stream_name: subscription.stream_name,
            ack_timeout_seconds: subscription.ack_timeout_seconds,
            max_unacked_records: subscription.max_unacked_records,
            offset,
            redeliver_on_disconnect: policy.redeliver_on_disconnect,
            max_deliveries: policy.delivery_limit(),
            dead_letter_stream: policy.dead_letter.as_ref().map(|stream| stream.name.clone()),
            backoff_base_ms: queue.backoff_base_ms,
            backoff_max_ms: queue.backoff_max_ms,
            order: if queue.has_key_order() { RecordOrder::Key } else { RecordOrder::None },
            strict_order: queue.strict_order,
            shared: queue.shared,
            hold_records,
            job_queue: queue.job_queue.then_some(true),
            backoff_on_lost_worker: queue.backoff_on_lost_worker.then_some(true),
            warning: None,
        }
    }
}

fn problem(error: ServerError) -> Problem {
    status_to_problem(status(error))
}

async fn all(calls: &Calls) -> Result<Vec<Subscription>, Problem> {
    let message = ListSubscriptionsRequest {};
    let listed =
        calls.here(message, |mut client, request| async move { client.list_subscriptions(request).await });
    Ok(listed.await?.subscription)
}

/// Lists all subscriptions.
#[utoipa::path(get, path = "/v1/subscriptions", tag = "Subscriptions", responses((status = OK, body = [SubscriptionInfo])))]
async fn list_subscriptions(calls: Calls) -> Result<Json<Vec<SubscriptionInfo>>, Problem> {
    let listed = all(&calls).await?;
    let node = calls.access()?;
    // The list call has checked the caller's rights, but its response has no room for the policies.
    let subscriptions = &node.as_server().subscriptions;
    let queues = subscriptions.all_queue_settings().await.map_err(problem)?;
    let describe = |subscription: Subscription| {
        let definition = subscriptions.get(&subscription.subscription_id).ok()?;
        Some(SubscriptionInfo::new(
            subscription,
            &definition.policy,
            queues.of(&definition),
            subscriptions.holds_records(&definition),
        ))
    };
    Ok(Json(listed.into_iter().filter_map(describe).collect()))
}

/// Creates a subscription.
#[utoipa::path(post, path = "/v1/subscriptions", tag = "Subscriptions", request_body = NewSubscription,
    responses((status = OK, body = Done)))]
async fn create_subscription(
    calls: Calls,
    JsonBody(new): JsonBody<NewSubscription>,
) -> Result<Json<Done>, Problem> {
    let chosen = ChosenSubscriptionSettings {
        ack_timeout_secs: Some(new.ack_timeout_seconds).filter(|seconds| *seconds != 0),
        max_unacked_records: Some(new.max_unacked_records).filter(|records| *records != 0),
        offset: new.offset.map(SpecialOffset::from),
        redeliver_on_disconnect: new.redeliver_on_disconnect,
        max_deliveries: new.max_deliveries,
        dead_letter_stream: new.dead_letter_stream.clone(),
        backoff_base_ms: new.backoff_base_ms,
        backoff_max_ms: new.backoff_max_ms,
        order: new.order.map(Order::from),
        strict_order: new.strict_order,
        shared: new.shared,
        hold_records: new.hold_records,
    };
    let if_not_exists = new.if_not_exists.unwrap_or(true);
    let message = Subscription {
        subscription_id: new.subscription_id.clone(),
        stream_name: new.stream_name.clone(),
        ack_timeout_seconds: chosen.ack_timeout_secs.unwrap_or(600),
        max_unacked_records: chosen.max_unacked_records.unwrap_or(10_000),
        offset: chosen.offset.unwrap_or(SpecialOffset::Earliest) as i32,
        creation_time: None,
    };
    let flags = [
        (metadata::REDELIVER_ON_DISCONNECT, new.redeliver_on_disconnect),
        (metadata::STRICT_ORDER, new.strict_order),
        (metadata::SHARED, new.shared),
        (metadata::HOLD_RECORDS, new.hold_records),
    ];
    let numbers = [
        (metadata::MAX_DELIVERIES, new.max_deliveries),
        (metadata::BACKOFF_BASE_MS, new.backoff_base_ms),
        (metadata::BACKOFF_MAX_MS, new.backoff_max_ms),
    ];
    let dead_letter = new.dead_letter_stream;
    let order = chosen.order.and_then(Order::word);
    let created = calls
        .here(message, |mut client, mut request| async move {
            let keys = request.metadata_mut();
            for (key, _) in flags.into_iter().filter(|(_, is_set)| *is_set == Some(true)) {
                keys.insert(key, MetadataValue::from_static("true"));
            }
            for (key, number) in numbers {
                if let Some(number @ 1..) = number {
                    keys.insert(key, number.into());
                }
            }
            if let Some(order) = order {
                keys.insert(metadata::ORDER, MetadataValue::from_static(order));
            }
            if let Some(stream) = dead_letter {
                keys.insert_bin(metadata::DEAD_LETTER_STREAM, MetadataValue::from_bytes(stream.as_bytes()));
            }
            client.create_subscription(request).await
        })
        .await;
    if created.is_ok() && new.hold_records == Some(true) {
        return Ok(done_with(hold_notice(&calls, &new.stream_name).await));
    }
    let compare = async {
        let existing = find(&calls, &new.subscription_id).await?;
        let policy = calls
            .manage(GetSubscriptionPolicyRequest { subscription_id: new.subscription_id.clone() })
            .await?;
        Ok(chosen.compare(&new.stream_name, &existing, &policy))
    };
    accept_existing(created.map(drop), if_not_exists, compare).await.map(done_with)
}

/// Says why a new hold does not protect all records yet. The hold is stored, so nothing fails.
async fn hold_notice(calls: &Calls, stream: &str) -> Option<String> {
    calls.manage(GetStreamStorageRequest { stream_name: stream.to_owned() }).await.ok()?.notice
}

async fn find(calls: &Calls, id: &str) -> Result<Subscription, Problem> {
    // Use the list call, which any node can serve even while the owner is unreachable.
    let message = ListSubscriptionsWithPrefixRequest { prefix: id.to_owned() };
    let call =
        |mut client: Client, request| async move { client.list_subscriptions_with_prefix(request).await };
    let found =
        calls.here(message, call).await?.subscription.into_iter().find(|known| known.subscription_id == id);
    found.ok_or_else(|| problem(ServerError::new(Class::SubscriptionNotFound, id)))
}

/// Describes a subscription.
#[utoipa::path(get, path = "/v1/subscriptions/{subscription}", tag = "Subscriptions", params(("subscription" = String, Path)),
    responses((status = OK, body = SubscriptionInfo)))]
async fn get_subscription(
    calls: Calls,
    PathParams(id): PathParams<String>,
) -> Result<Json<SubscriptionInfo>, Problem> {
    describe_subscription(&calls, &id).await.map(Json)
}

async fn describe_subscription(calls: &Calls, id: &str) -> Result<SubscriptionInfo, Problem> {
    let found = find(calls, id).await?;
    let node = calls.access()?;
    let subscriptions = &node.subscription(Right::Describe, id).map_err(problem)?.subscriptions;
    let definition = subscriptions.get(id).map_err(problem)?;
    let queue = subscriptions.queue_settings(&definition).await.map_err(problem)?;
    Ok(SubscriptionInfo::new(found, &definition.policy, queue, subscriptions.holds_records(&definition)))
}

/// New settings of a subscription. An omitted setting is unchanged.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(min_properties = 1)]
struct SubscriptionChange {
    /// Seconds before an unacknowledged record is redelivered.
    #[serde(default, deserialize_with = "given")]
    #[schema(minimum = 1, maximum = 2147483647, value_type = u32, required = false)]
    ack_timeout_seconds: Option<u32>,
    /// Maximum number of unacknowledged records. 0 suspends delivery.
    #[serde(default, deserialize_with = "given")]
    #[schema(maximum = 2147483647, value_type = u32, required = false)]
    max_unacked_records: Option<u32>,
    /// Whether the records of a disconnected consumer are redelivered without waiting for the ack timeout.
    redeliver_on_disconnect: Option<bool>,
    /// Maximum deliveries of a record. 0 removes the limit, and also the dead-letter stream unless the request names
    /// one.
    #[serde(default, deserialize_with = "given")]
    #[schema(maximum = 2147483647, value_type = u32, required = false)]
    max_deliveries: Option<u32>,
    /// An existing stream.
    dead_letter_stream: Option<String>,
    /// Milliseconds before the first redelivery of a failed record. 0 removes the back-off.
    #[serde(default, deserialize_with = "given")]
    #[schema(maximum = 86400000, value_type = u32, required = false)]
    backoff_base_ms: Option<u32>,
    /// Maximum milliseconds before a redelivery. 0 means ten minutes, or `backoff_base_ms` if that is longer.
    #[serde(default, deserialize_with = "given")]
    #[schema(maximum = 86400000, value_type = u32, required = false)]
    backoff_max_ms: Option<u32>,
    /// Whether the stream keeps its records until the subscription has acknowledged them. A hold needs the right to
    /// manage the stream.
    hold_records: Option<bool>,
    /// Whether a record that was running at two lost workers waits for the back-off.
    backoff_on_lost_worker: Option<bool>,
    /// Whether all consumers share every shard. To share a subscription, also set `order`.
    shared: Option<bool>,
    order: Option<RecordOrder>,
    /// Delivers one record of a key at a time, also to upstream's consumers.
    strict_order: Option<bool>,
    /// Whether to end a pause: a `max_unacked_records` of 0 becomes the one from before the pause.
    resume: Option<bool>,
}

/// Changes the settings of a subscription, also while consumers run.
///
/// The sharing and the order change only while no consumer is attached. If one setting is invalid, none changes.
#[utoipa::path(patch, path = "/v1/subscriptions/{subscription}", tag = "Subscriptions",
    params(("subscription" = String, Path)), request_body = SubscriptionChange,
    responses((status = OK, body = SubscriptionInfo)))]
async fn alter_subscription(
    calls: Calls,
    PathParams(id): PathParams<String>,
    JsonBody(change): JsonBody<SubscriptionChange>,
) -> Result<Json<SubscriptionInfo>, Problem> {
    let request = AlterSubscriptionRequest {
        subscription_id: id.clone(),
        ack_timeout_secs: change.ack_timeout_seconds,
        max_unacked_records: change.max_unacked_records,
        redeliver_on_disconnect: change.redeliver_on_disconnect,
        max_deliveries: change.max_deliveries,
        dead_letter_stream: change.dead_letter_stream,
        backoff_base_ms: change.backoff_base_ms.map(u64::from),
        backoff_max_ms: change.backoff_max_ms.map(u64::from),
        hold_records: change.hold_records,
        backoff_on_lost_worker: change.backoff_on_lost_worker,
        shared: change.shared,
        strict_order: change.strict_order,
        order: change.order.map(Order::from).unwrap_or_default().into(),
        resume: change.resume.unwrap_or(false),
    };
    calls.manage(request).await?;
    // The owner may be another node.
    calls.access()?.as_server().subscriptions.catch_up().await.map_err(problem)?;
    let mut altered = describe_subscription(&calls, &id).await?;
    if change.hold_records == Some(true) {
        altered.warning = hold_notice(&calls, &altered.stream_name).await;
    }
    Ok(Json(altered))
}

#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct Force {
    /// Delete the subscription even if consumers are attached. Defaults to `true`, as in the upstream
    /// gateway.
    #[serde(default = "yes")]
    #[param(default = true)]
    force: bool,
}

fn yes() -> bool {
    true
}

/// Deletes a subscription.
#[utoipa::path(delete, path = "/v1/subscriptions/{subscription}", tag = "Subscriptions",
    params(("subscription" = String, Path), Force), responses((status = OK, body = Done)))]
async fn delete_subscription(
    calls: Calls,
    PathParams(id): PathParams<String>,
    QueryParams(Force { force }): QueryParams<Force>,
) -> Result<Json<Done>, Problem> {
    let message = DeleteSubscriptionRequest { subscription_id: id.clone(), force };
    let call = |mut client: Client, request| async move { client.delete_subscription(request).await };
    calls.here(message, call).await?;
    Ok(done())
}

/// Returns the checkpoint of each shard: the last batch up to which all records are acknowledged, or `0` if
/// there is none.
#[utoipa::path(get, path = "/v1/subscriptions/{subscription}/offsets", tag = "Subscriptions",
    params(("subscription" = String, Path)), responses((status = OK, body = BTreeMap<String, String>)))]
async fn subscription_offsets(
    calls: Calls,
    PathParams(id): PathParams<String>,
) -> Result<Json<BTreeMap<String, String>>, Problem> {
    let message = GetSubscriptionRequest { id: id.clone() };
    let call = |mut client: Client, mut request: tonic::Request<GetSubscriptionRequest>| async move {
        let stored = tonic::metadata::MetadataValue::from_static("1");
        request.metadata_mut().insert(hstreamdb_proto::metadata::STORED_CHECKPOINTS, stored);
        client.get_subscription(request).await
    };
    let found = calls.here(message, call).await?;
    let offsets =
        found.offsets.into_iter().map(|offset| (offset.shard_id.to_string(), offset.batch_id.to_string()));
    Ok(Json(offsets.collect()))
}

/// An attached consumer. An HTTP consumer is attached only during a fetch.
#[derive(Debug, Serialize, ToSchema)]
struct ConsumerInfo {
    name: String,
    /// The consumer's address.
    uri: String,
    /// The consumer's user agent.
    user_agent: String,
}

impl From<Consumer> for ConsumerInfo {
    fn from(Consumer { name, uri, user_agent }: Consumer) -> Self {
        ConsumerInfo { name, uri, user_agent }
    }
}

/// Lists the consumers of a subscription.
#[utoipa::path(get, path = "/v1/subscriptions/{subscription}/consumers", tag = "Subscriptions",
    params(("subscription" = String, Path)), responses((status = OK, body = [ConsumerInfo])))]
async fn list_consumers(
    calls: Calls,
    PathParams(id): PathParams<String>,
) -> Result<Json<Vec<ConsumerInfo>>, Problem> {
    let message = ListConsumersRequest { subscription_id: id.clone() };
    let call = |mut client: Client, request| async move { client.list_consumers(request).await };
    let listed = calls.here(message, call).await?;
    Ok(Json(listed.consumers.into_iter().map(ConsumerInfo::from).collect()))
}
