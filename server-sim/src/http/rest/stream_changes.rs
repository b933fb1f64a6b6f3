//! REST endpoints that change existing streams.

use super::calls::Calls;
use super::input::{JsonBody, PathParams, whole};
use crate::http::context::HttpContext;
use crate::http::problem::Problem;
use axum::Json;
use hstreamdb_proto::management as wire;
use serde::{Deserialize, Deserializer, Serialize};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(super) fn routes() -> OpenApiRouter<HttpContext> {
    OpenApiRouter::new()
        .routes(routes!(alter_stream))
        .routes(routes!(raise_stream_replicas))
        .routes(routes!(raise_all_replicas))
        .routes(routes!(lower_stream_replicas))
        .routes(routes!(lower_all_replicas))
}

pub(super) fn given<'de, D: Deserializer<'de>, T: TryFrom<i64>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    whole(deserializer).map(Some)
}

/// Deserialises a boolean that may be omitted, but not null.
pub(super) fn given_flag<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<bool>, D::Error> {
    bool::deserialize(deserializer).map(Some)
}

/// New limits of a stream. An omitted limit is unchanged.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(min_properties = 1)]
struct RetentionChange {
    /// Retention in seconds; 0 keeps records forever.
    #[serde(default, deserialize_with = "given")]
    #[schema(maximum = 2147483647, value_type = u32, required = false)]
    backlog_duration: Option<u32>,
    /// Size in bytes above which the oldest records are deleted; 0 is unlimited.
    #[serde(default, deserialize_with = "given")]
    #[schema(maximum = 9007199254740991_u64, value_type = u64, required = false)]
    retention_bytes: Option<u64>,
    /// Seconds for which the stream remembers an idempotency key, at most its retention.
    #[serde(default, deserialize_with = "given")]
    #[schema(minimum = 1, maximum = 604800, value_type = u32, required = false)]
    idempotency_window_secs: Option<u32>,
}

/// The limits of a stream after a change.
#[derive(Debug, Serialize, ToSchema)]
struct StreamRetention {
    stream_name: String,
    /// Retention in seconds; 0 keeps records forever.
    backlog_duration: u32,
    /// Size limit in bytes; 0 is unlimited.
    retention_bytes: u64,
    /// Seconds for which the stream remembers an idempotency key. Present if the request has set it.
    #[serde(skip_serializing_if = "Option::is_none")]
    idempotency_window_secs: Option<u32>,
    /// Whether stored records keep an earlier, shorter retention.
    new_records_only: bool,
    /// An explanation for the user if `new_records_only` is true.
    notice: Option<String>,
}

/// Changes the retention or the idempotency window of a stream.
///
/// A shorter retention or a lower size limit deletes stored records immediately.
#[utoipa::path(patch, path = "/v1/streams/{stream}", tag = "Streams", params(("stream" = String, Path)),
    request_body = RetentionChange, responses((status = OK, body = StreamRetention)))]
async fn alter_stream(
    calls: Calls,
    PathParams(stream_name): PathParams<String>,
    JsonBody(change): JsonBody<RetentionChange>,
) -> Result<Json<StreamRetention>, Problem> {
    let request = wire::AlterStreamRequest {
        stream_name: stream_name.clone(),
        backlog_duration_secs: change.backlog_duration,
        retention_bytes: change.retention_bytes,
        idempotency_window_secs: change.idempotency_window_secs,
    };
    let altered = calls.manage(request).await?;
    Ok(Json(StreamRetention {
        stream_name,
        backlog_duration: altered.backlog_duration_secs,
        retention_bytes: altered.retention_bytes,
        idempotency_window_secs: change.idempotency_window_secs.and(altered.idempotency_window_secs),
        new_records_only: altered.new_records_only,
        notice: altered.notice,
    }))
}

/// The replica count to raise streams to.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewReplicas {
    /// Number of replicas of each record. Default: the server's setting for new streams.
    #[serde(default, deserialize_with = "given")]
    #[schema(minimum = 1, maximum = 5, value_type = u32, required = false)]
    replication_factor: Option<u32>,
}

/// The streams that got more replicas.
#[derive(Debug, Serialize, ToSchema)]
struct RaisedStreams {
    streams: Vec<StreamReplicas>,
}

/// The replica count to lower streams to.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct FewerReplicas {
    /// Number of replicas of each record. Default and minimum: the number that the stream was created with.
    #[serde(default, deserialize_with = "given")]
    #[schema(minimum = 1, maximum = 5, value_type = u32, required = false)]
    replication_factor: Option<u32>,
}

/// The streams that lost replicas.
#[derive(Debug, Serialize, ToSchema)]
struct LoweredStreams {
    streams: Vec<StreamReplicas>,
}

/// The replica count of a stream.
#[derive(Debug, Serialize, ToSchema)]
struct StreamReplicas {
    stream_name: String,
    replication_factor: u32,
}

fn streams(changed: wire::ChangedReplicas) -> Vec<StreamReplicas> {
    let stream = |wire::StreamReplicas { stream_name, replication_factor }| StreamReplicas {
        stream_name,
        replication_factor,
    };
    changed.streams.into_iter().map(stream).collect()
}

async fn raise(
    calls: &Calls,
    stream_name: Option<String>,
    new: Option<NewReplicas>,
) -> Result<Json<RaisedStreams>, Problem> {
    let replication_factor = new.and_then(|new| new.replication_factor);
    let changed = calls.manage(wire::RaiseReplicasRequest { stream_name, replication_factor }).await?;
    Ok(Json(RaisedStreams { streams: streams(changed) }))
}

async fn lower(
    calls: &Calls,
    stream_name: Option<String>,
    new: Option<FewerReplicas>,
) -> Result<Json<LoweredStreams>, Problem> {
    let replication_factor = new.and_then(|new| new.replication_factor);
    let changed = calls.manage(wire::LowerReplicasRequest { stream_name, replication_factor }).await?;
    Ok(Json(LoweredStreams { streams: streams(changed) }))
}

/// Adds replicas to a stream, and to the streams that are stored with it.
#[utoipa::path(post, path = "/v1/streams/{stream}/raise-replicas", tag = "Streams", params(("stream" = String, Path)),
    request_body = Option<NewReplicas>, responses((status = OK, body = RaisedStreams)))]
async fn raise_stream_replicas(
    calls: Calls,
    PathParams(name): PathParams<String>,
    JsonBody(new): JsonBody<Option<NewReplicas>>,
) -> Result<Json<RaisedStreams>, Problem> {
    raise(&calls, Some(name), new).await
}

/// Adds replicas to all streams that have fewer.
#[utoipa::path(post, path = "/v1/raise-replicas", tag = "Streams", request_body = Option<NewReplicas>,
    responses((status = OK, body = RaisedStreams)))]
async fn raise_all_replicas(
    calls: Calls,
    JsonBody(new): JsonBody<Option<NewReplicas>>,
) -> Result<Json<RaisedStreams>, Problem> {
    raise(&calls, None, new).await
}

/// Removes added replicas from a stream, and from the streams that are stored with it.
#[utoipa::path(post, path = "/v1/streams/{stream}/lower-replicas", tag = "Streams", params(("stream" = String, Path)),
    request_body = Option<FewerReplicas>, responses((status = OK, body = LoweredStreams)))]
async fn lower_stream_replicas(
    calls: Calls,
    PathParams(name): PathParams<String>,
    JsonBody(new): JsonBody<Option<FewerReplicas>>,
) -> Result<Json<LoweredStreams>, Problem> {
    lower(&calls, Some(name), new).await
}

/// Removes added replicas from all streams.
#[utoipa::path(post, path = "/v1/lower-replicas", tag = "Streams", request_body = Option<FewerReplicas>,
    responses((status = OK, body = LoweredStreams)))]
async fn lower_all_replicas(
    calls: Calls,
    JsonBody(new): JsonBody<Option<FewerReplicas>>,
) -> Result<Json<LoweredStreams>, Problem> {
    lower(&calls, None, new).await
}
