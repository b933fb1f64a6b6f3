//! REST endpoints for job queues.

use super::calls::Calls;
use super::input::{JsonBody, PathParams, QueryParams};
use super::stream_changes::given;
use super::streams::{Done, done};
use super::subscriptions::Begin;
use crate::http::context::HttpContext;
use crate::http::problem::Problem;
use axum::Json;
use hstreamdb_proto::api::SpecialOffset;
use hstreamdb_proto::management::{CreateQueueRequest, DeleteQueueRequest};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(super) fn routes() -> OpenApiRouter<HttpContext> {
    OpenApiRouter::new().routes(routes!(create_queue)).routes(routes!(delete_queue))
}

/// A job queue to create.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewQueue {
    /// The name of its stream and of its subscription: letters, digits, `-` and `_`, starting with a letter.
    #[schema(min_length = 1, max_length = 242)]
    name: String,
    /// Whether a job waits until all earlier jobs of its key are acknowledged or dead-lettered. Default: false.
    order_by_key: Option<bool>,
    /// Attempts before a job becomes a dead letter; 0 means no limit. Default: 25.
    #[serde(default, deserialize_with = "given")]
    #[schema(minimum = 0, maximum = 4294967295i64, value_type = i64, required = false)]
    max_deliveries: Option<u32>,
    /// Milliseconds before the first retry, doubled with each further failure. Default: 1000.
    #[serde(default, deserialize_with = "given")]
    #[schema(minimum = 0, maximum = 86400000, value_type = u32, required = false)]
    backoff_base_ms: Option<u32>,
    /// Maximum milliseconds before a retry. Default: five minutes.
    #[serde(default, deserialize_with = "given")]
    #[schema(minimum = 0, maximum = 86400000, value_type = u32, required = false)]
    backoff_max_ms: Option<u32>,
    /// Seconds in which a fetched job must be acknowledged. Default: 60.
    #[serde(default, deserialize_with = "given")]
    #[schema(minimum = 1, maximum = 2147483647, value_type = u32, required = false)]
    ack_timeout_seconds: Option<u32>,
    /// Seconds for which finished jobs are kept, and the longest delay of a job; 0 means no limit. Default: 31 days.
    #[serde(default, deserialize_with = "given")]
    #[schema(minimum = 0, maximum = 4294967295i64, value_type = i64, required = false)]
    backlog_duration: Option<u32>,
    /// Default: 1. It does not limit the number of workers.
    #[serde(default, deserialize_with = "given")]
    #[schema(minimum = 1, maximum = 2147483647, value_type = u32, required = false)]
    shard_count: Option<u32>,
    /// Default: the server's setting for new streams.
    #[serde(default, deserialize_with = "given")]
    #[schema(minimum = 1, maximum = 2147483647, value_type = u32, required = false)]
    replication_factor: Option<u32>,
    /// Required if the stream already has records: `EARLIEST` runs them as jobs, and `LATEST` skips them.
    offset: Option<Begin>,
    /// Seconds for which the queue remembers an idempotency key, at most its retention. Default: 120.
    #[serde(default, deserialize_with = "given")]
    #[schema(minimum = 1, maximum = 604800, value_type = u32, required = false)]
    idempotency_window_secs: Option<u32>,
    /// Whether a job that was running at two lost workers waits for the back-off. Default: true.
    backoff_on_lost_worker: Option<bool>,
}

/// The current settings of a job queue.
#[derive(Debug, Serialize, ToSchema)]
struct QueueInfo {
    name: String,
    dead_letter_stream: Option<String>,
    order_by_key: bool,
    max_deliveries: u32,
    backoff_base_ms: u32,
    backoff_max_ms: u32,
    ack_timeout_seconds: u32,
    backlog_duration: u32,
    shard_count: u32,
    idempotency_window_secs: u32,
    /// Present if it is true.
    #[serde(skip_serializing_if = "Option::is_none")]
    backoff_on_lost_worker: Option<bool>,
    /// The given settings that differ, and the protections that the queue lacks, one per line.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
}

/// Creates a job queue unless it exists.
///
/// Append jobs to the stream of the same name, and fetch them from the subscription of that name. An existing queue
/// keeps its settings.
#[utoipa::path(post, path = "/v1/queues", tag = "Queues", request_body = NewQueue,
    responses((status = OK, body = QueueInfo)))]
async fn create_queue(calls: Calls, JsonBody(new): JsonBody<NewQueue>) -> Result<Json<QueueInfo>, Problem> {
    let request = CreateQueueRequest {
        name: new.name.clone(),
        order_by_key: new.order_by_key,
        max_deliveries: new.max_deliveries,
        backoff_base_ms: new.backoff_base_ms,
        backoff_max_ms: new.backoff_max_ms,
        ack_timeout_secs: new.ack_timeout_seconds,
        backlog_duration_secs: new.backlog_duration,
        shard_count: new.shard_count,
        replication_factor: new.replication_factor,
        offset: new.offset.map(|offset| SpecialOffset::from(offset) as i32),
        idempotency_window_secs: new.idempotency_window_secs,
        backoff_on_lost_worker: new.backoff_on_lost_worker,
        default_backoff_on_lost_worker: true,
    };
    let queue = calls.manage(request).await?;
    Ok(Json(QueueInfo {
        name: new.name,
        dead_letter_stream: queue.dead_letter_stream,
        order_by_key: queue.order_by_key,
        max_deliveries: queue.max_deliveries,
        backoff_base_ms: queue.backoff_base_ms,
        backoff_max_ms: queue.backoff_max_ms,
        ack_timeout_seconds: queue.ack_timeout_secs,
        backlog_duration: queue.backlog_duration_secs,
        shard_count: queue.shard_count,
        idempotency_window_secs: queue.idempotency_window_secs,
        backoff_on_lost_worker: queue.backoff_on_lost_worker.filter(|is_set| *is_set),
        warning: Some(queue.warnings.join("\n")).filter(|text| !text.is_empty()),
    }))
}

#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct QueueDeletion {
    /// Delete the queue even if it has unfinished jobs, dead letters, workers or other subscriptions.
    #[serde(default)]
    force: bool,
}

/// Deletes a job queue with its stream and its dead letters.
#[utoipa::path(delete, path = "/v1/queues/{queue}", tag = "Queues", params(("queue" = String, Path, min_length = 1, max_length = 242), QueueDeletion),
    responses((status = OK, body = Done)))]
async fn delete_queue(
    calls: Calls,
    PathParams(name): PathParams<String>,
    QueryParams(QueueDeletion { force }): QueryParams<QueueDeletion>,
) -> Result<Json<Done>, Problem> {
    calls.manage(DeleteQueueRequest { name, force }).await?;
    Ok(done())
}
