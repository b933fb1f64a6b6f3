//! The subscription RPCs that have metadata or a stream of requests.

use super::capabilities::with_capabilities;
use crate::auth::Principal;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::subscription_catalog;
use crate::stream::check_name;
use crate::subscription::{Caller, Fetch, NewSubscription, PolicyChange, QueueSettings, Subscriptions};
use futures::{Stream, StreamExt as _};
use hstreamdb_proto::api::{
    GetSubscriptionRequest, GetSubscriptionResponse, StreamingFetchRequest, Subscription,
};
use hstreamdb_proto::management::Order;
use hstreamdb_proto::metadata;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

/// Maximum length of a consumer name in bytes. The node stores it while the consumer is attached.
const MAX_CONSUMER_NAME: usize = 1024;

/// Maximum wait for the first message of a fetch.
const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(30);

/// Handles `CreateSubscription`. Returns the request with its creation time set.
///
/// # Errors
/// Fails if a name, the metadata or the offset is invalid, and with the errors of [`Subscriptions::create`].
pub async fn create(
    subscriptions: &Arc<Subscriptions>,
    keys: &MetadataMap,
    request: Subscription,
) -> Result<Subscription> {
    create_as(&Principal::anonymous(), subscriptions, keys, request).await
}

async fn create_as(
    caller: &Principal,
    subscriptions: &Arc<Subscriptions>,
    keys: &MetadataMap,
    request: Subscription,
) -> Result<Subscription> {
    check_name(Class::InvalidSubscriptionId, &request.subscription_id)?;
    check_name(Class::InvalidStreamName, &request.stream_name)?;
    let policy = policy(keys)?;
    let new = NewSubscription {
        id: request.subscription_id,
        stream_name: request.stream_name,
        ack_timeout_secs: request.ack_timeout_seconds,
        max_unacked: request.max_unacked_records,
        offset: request.offset,
        policy,
    };
    let definition =
        subscriptions.create_holding(caller, new, queue_settings(keys)?, holds_records(keys)?).await?;
    Ok(definition.to_wire(&definition.stream_name))
}

pub(super) async fn create_at(
    node: &Access,
    request: Request<Subscription>,
) -> Result<Response<Subscription>> {
    let (keys, _, request) = request.into_parts();
    let policy = policy(&keys)?;
    let holds = holds_records(&keys)?;
    let settings = queue_settings(&keys)?;
    let subscriptions =
        subscription_catalog::check_creation(node, &request.stream_name, &policy, settings, holds)?;
    create_as(node.caller(), subscriptions, &keys, request).await.map(Response::new).map(with_capabilities)
}

fn malformed(key: &str, form: &str) -> ServerError {
    ServerError::new(Class::InvalidRequest, format!("metadata {key} must be {form}"))
}

/// Parses a metadata value, if there is one. `form` describes the valid values.
fn parsed<T: FromStr>(keys: &MetadataMap, key: &str, form: &str) -> Result<Option<T>> {
    let value = keys.get(key).map(|value| value.to_str().ok()?.parse().ok());
    value.map(|value| value.ok_or_else(|| malformed(key, form))).transpose()
}

fn holds_records(keys: &MetadataMap) -> Result<bool> {
    Ok(parsed(keys, metadata::HOLD_RECORDS, "true or false")?.unwrap_or(false))
}

/// Reads the back-off and ordering settings from the request metadata.
fn queue_settings(keys: &MetadataMap) -> Result<QueueSettings> {
    let milliseconds = |key| parsed(keys, key, "a decimal number of milliseconds");
    let mut settings = QueueSettings::default();
    settings.backoff_base_ms = milliseconds(metadata::BACKOFF_BASE_MS)?.unwrap_or(0);
    settings.backoff_max_ms = milliseconds(metadata::BACKOFF_MAX_MS)?.unwrap_or(0);
    settings.shared = parsed(keys, metadata::SHARED, "true or false")?.unwrap_or(false);
    let order = parsed::<String>(keys, metadata::ORDER, "key or none")?;
    let order =
        order.map(|word| Order::from_word(&word).ok_or_else(|| malformed(metadata::ORDER, "key or none")));
    settings.set_order(parsed(keys, metadata::STRICT_ORDER, "true or false")?, order.transpose()?)?;
    Ok(settings)
}

/// Reads the redelivery policy from the request metadata.
fn policy(keys: &MetadataMap) -> Result<PolicyChange> {
    let redeliver_on_disconnect = parsed(keys, metadata::REDELIVER_ON_DISCONNECT, "true or false")?;
    let max_deliveries = parsed(keys, metadata::MAX_DELIVERIES, "a decimal number below 2^32")?;
    let name = keys.get_bin(metadata::DEAD_LETTER_STREAM).map(|value| value.to_bytes());
    let dead_letter_stream = match name {
        None => None,
        Some(name) => {
            let name = name.ok().and_then(|name| String::from_utf8(name.to_vec()).ok());
            Some(name.ok_or_else(|| malformed(metadata::DEAD_LETTER_STREAM, "a stream's name in UTF-8"))?)
        }
    };
    Ok(PolicyChange { redeliver_on_disconnect, max_deliveries, dead_letter_stream })
}

/// Returns a subscription with its durable checkpoints. The response metadata carries its incarnation.
pub(super) async fn get(
    node: &Access,
    request: Request<GetSubscriptionRequest>,
) -> Result<Response<GetSubscriptionResponse>> {
    let wants_stored = request.metadata().get(metadata::STORED_CHECKPOINTS).is_some_and(|value| value == "1");
    let (found, incarnation) = subscription_catalog::get(node, &request.get_ref().id, wants_stored).await?;
    let mut response = Response::new(found);
    response.metadata_mut().insert(metadata::SUBSCRIPTION_INCARNATION, incarnation.into());
    Ok(response)
}

/// Receives a consumer's first message, which names its subscription. Later messages acknowledge records.
pub(super) async fn first_message<S>(requests: &mut S) -> Result<StreamingFetchRequest>
where
    S: Stream<Item = Result<StreamingFetchRequest, Status>> + Send + Unpin,
{
    let first = first_of(requests).await?;
    if first.consumer_name.len() > MAX_CONSUMER_NAME {
        let text = format!("the name of a consumer may have at most {MAX_CONSUMER_NAME} bytes");
        return Err(ServerError::new(Class::InvalidRequest, text));
    }
    Ok(first)
}

/// Receives the first message of a client-streaming call, with a timeout.
pub(super) async fn first_of<T>(requests: &mut (impl Stream<Item = Result<T, Status>> + Unpin)) -> Result<T> {
    match tokio::time::timeout(FIRST_MESSAGE_TIMEOUT, requests.next()).await {
        Ok(Some(Ok(first))) => Ok(first),
        Ok(None) => {
            Err(ServerError::new(Class::StreamReadClose, "the call was closed before its first message"))
        }
        // The node's own limit on requests. The message is already in its wire format.
        Ok(Some(Err(status))) if status.code() == tonic::Code::ResourceExhausted => {
            Err(ServerError::plain(status.code(), status.message()))
        }
        Ok(Some(Err(status))) => Err(ServerError::new(Class::StreamReadError, status.message())),
        Err(_) => {
            let text = format!("no message arrived within {FIRST_MESSAGE_TIMEOUT:?}");
            Err(ServerError::new(Class::StreamReadError, text))
        }
    }
}

/// Handles `StreamingFetch` for a subscription that this node serves.
///
/// The returned stream ends with OK once the consumer has closed its side and all its acknowledgements are
/// durable.
///
/// # Errors
/// Fails if the first message is missing or invalid, and with the errors of [`Subscriptions::fetch`].
pub async fn streaming_fetch<S>(
    subscriptions: &Arc<Subscriptions>,
    mut requests: S,
    caller: Caller,
) -> Result<Fetch>
where
    S: Stream<Item = Result<StreamingFetchRequest, Status>> + Send + Unpin + 'static,
{
    let first = first_message(&mut requests).await?;
    subscriptions.fetch(first, requests, caller).await
}
