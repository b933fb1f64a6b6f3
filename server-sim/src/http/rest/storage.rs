//! REST endpoints that report the size of streams, their holders, and the records that readers have lost.

use super::backlog::time;
use super::calls::Calls;
use super::input::PathParams;
use crate::http::context::HttpContext;
use crate::http::problem::Problem;
use axum::Json;
use hstreamdb_proto::management as wire;
use serde::Serialize;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(super) fn routes() -> OpenApiRouter<HttpContext> {
    OpenApiRouter::new().routes(routes!(stream_storage)).routes(routes!(check_retention))
}

/// The size of a stream, and the readers that hold its records.
#[derive(Debug, Serialize, ToSchema)]
struct StreamStorage {
    stream_name: String,
    /// Size of the readable records as they were appended, for one replica.
    bytes: u64,
    /// Number of readable records.
    records: u64,
    /// Whether `bytes` and `records` are estimates.
    is_estimate: bool,
    /// Size limit in bytes; 0 is unlimited.
    retention_bytes: u64,
    /// Seconds for which the stream remembers an idempotency key.
    idempotency_window_secs: Option<u32>,
    holders: Vec<StreamHolder>,
    /// Size of the records that at least one holder has not processed.
    held_bytes: u64,
    /// The amount by which the held records exceed the size limit.
    held_bytes_above_limit: u64,
    /// On NATS, the time by which held records from before the stream's first hold still expire.
    #[schema(format = DateTime)]
    earlier_records_expire_time: Option<String>,
    /// An explanation for the user, if the holds do not protect all records yet.
    notice: Option<String>,
}

/// A reader that holds a stream's records until it has processed them.
#[derive(Debug, Serialize, ToSchema)]
struct StreamHolder {
    /// `subscription`, `table`, `view`, `query` or `connector`. Later releases may add others.
    kind: String,
    /// Null if the token may not see the reader.
    name: Option<String>,
    /// Records that the reader has not durably processed.
    records: u64,
    /// The size of the records that it holds: these, and the processed ones after the oldest of them.
    bytes: u64,
    /// The append time of the oldest of them.
    #[schema(format = DateTime)]
    oldest_time: Option<String>,
    /// A record that is not due yet, if it keeps processed records after it.
    scheduled_record: Option<String>,
    /// When that record is due.
    #[schema(format = DateTime)]
    scheduled_time: Option<String>,
    /// That condition and its remedy, as text for people.
    cause: Option<String>,
}

/// Returns the size of a stream, its size limit and its holders.
#[utoipa::path(get, path = "/v1/streams/{stream}/storage", tag = "Streams", params(("stream" = String, Path)),
    responses((status = OK, body = StreamStorage)))]
async fn stream_storage(
    calls: Calls,
    PathParams(stream_name): PathParams<String>,
) -> Result<Json<StreamStorage>, Problem> {
    let storage = calls.manage(wire::GetStreamStorageRequest { stream_name: stream_name.clone() }).await?;
    let holder = |wire::StreamHolder { kind, name, records, bytes, oldest_ms, scheduled }| StreamHolder {
        kind,
        name,
        records,
        bytes,
        oldest_time: oldest_ms.and_then(time),
        scheduled_record: scheduled.as_ref().and_then(|hold| hold.record_id).map(|id| id.to_string()),
        scheduled_time: scheduled.as_ref().and_then(|hold| time(hold.due_ms)),
        cause: scheduled.map(|hold| hold.text),
    };
    Ok(Json(StreamStorage {
        stream_name,
        bytes: storage.bytes,
        records: storage.records,
        is_estimate: storage.is_estimate,
        retention_bytes: storage.retention_bytes,
        idempotency_window_secs: storage.idempotency_window_secs,
        holders: storage.holders.into_iter().map(holder).collect(),
        held_bytes: storage.held_bytes,
        held_bytes_above_limit: storage.held_bytes_above_limit,
        earlier_records_expire_time: storage.earlier_records_expire_ms.and_then(time),
        notice: storage.notice,
    }))
}

/// The readers that have lost records, and the holds that need attention.
#[derive(Debug, Serialize, ToSchema)]
struct RetentionReport {
    losses: Vec<ReaderLoss>,
    holds: Vec<HoldNotice>,
}

/// The records that a reader has lost since it was created.
#[derive(Debug, Serialize, ToSchema)]
struct ReaderLoss {
    /// `subscription`, `table`, `view`, `query` or `connector`. Later releases may add others.
    kind: String,
    name: String,
    /// Records that retention or a trim has removed before the reader read them.
    removed_unread_records: u64,
    /// Whether the reader may have lost more.
    is_lower_bound: bool,
}

/// A stream whose holds exceed the size limit or do not protect all records.
#[derive(Debug, Serialize, ToSchema)]
struct HoldNotice {
    stream_name: String,
    /// The amount by which the held records exceed the size limit.
    held_bytes_above_limit: u64,
    /// The condition, as text for people.
    text: String,
}

/// Lists the readers that have lost records, and the holds that need attention.
#[utoipa::path(get, path = "/v1/retention", tag = "Streams", responses((status = OK, body = RetentionReport)))]
async fn check_retention(calls: Calls) -> Result<Json<RetentionReport>, Problem> {
    let report = calls.manage(wire::CheckRetentionRequest {}).await?;
    let loss = |wire::ReaderLoss { kind, name, removed_unread_records, is_lower_bound }| ReaderLoss {
        kind,
        name,
        removed_unread_records,
        is_lower_bound,
    };
    let notice = |wire::HoldNotice { stream_name, held_bytes_above_limit, text }| HoldNotice {
        stream_name,
        held_bytes_above_limit,
        text,
    };
    Ok(Json(RetentionReport {
        losses: report.losses.into_iter().map(loss).collect(),
        holds: report.holds.into_iter().map(notice).collect(),
    }))
}
