//! The REST endpoint that says why a subscription is stuck.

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
    OpenApiRouter::new().routes(routes!(subscription_status))
}

/// The states of the unacknowledged records of a subscription, and what holds them up.
#[derive(Debug, Serialize, ToSchema)]
struct SubscriptionStatus {
    /// The most urgent first, such as `no_consumers`, `window_full` or `consumers_busy`.
    /// `docs/reference/clients/subscriptions.md` lists them. Later releases may add others.
    reasons: Vec<String>,
    /// The reasons as text for people.
    summary: String,
    blocking_record: Option<BlockingRecord>,
    /// Number of attached consumers.
    consumers: u32,
    /// Records that consumers hold.
    in_flight_records: u64,
    /// Records that are due for delivery, or have not been read yet.
    waiting_records: u64,
    /// Records that wait for the end of a back-off or a delay.
    delayed_records: u64,
    /// Records that wait for an earlier record of their key.
    held_back_records: u64,
    /// Records that wait for their append to the dead-letter stream.
    rejected_records: u64,
    /// When the next delayed record is due.
    #[schema(format = DateTime)]
    next_due_time: Option<String>,
    /// Records whose delivery time has not come. They are not part of the lag.
    scheduled_records: u64,
    /// When the next of them is due.
    #[schema(format = DateTime)]
    next_scheduled_time: Option<String>,
    /// Whether `max_unacked_records` stops delivery.
    is_window_full: bool,
    /// Whether the subscription has reached its memory limit, and reads no further records.
    is_memory_full: bool,
    /// Whether a new owner waits for the consumers of the previous one.
    awaits_former_consumers: bool,
    /// Number of dead letters that a redrive would return.
    dead_letters: u64,
    /// Why the dead-letter stream cannot be written, with the remedy.
    dead_letter_problem: Option<String>,
    /// Whether one of the numbers is an estimate.
    is_estimate: bool,
    /// Records that retention or a trim has removed before their delivery, since the subscription was created.
    removed_unread_records: u64,
    /// Whether more records than that may have been removed.
    is_removed_unread_lower_bound: bool,
    /// Number of attached consumers that receive nothing, because others own all shards.
    consumers_without_shard: u32,
    /// The unacknowledged record that was running at the most lost workers, if there were at least two.
    crashing_record: Option<BlockingRecord>,
    /// Number of those workers.
    lost_workers: u32,
    /// Open records that have failed five times, or have failed and have only one attempt left.
    failing_records: u64,
}

/// The failed record that has held back its key longest, or else the record that holds back the most others, or else
/// the oldest record read for delivery.
#[derive(Debug, Serialize, ToSchema)]
struct BlockingRecord {
    id: String,
    /// The first 256 bytes of its key, if the token may read the stream.
    key: Option<String>,
    /// `waiting`, `sent`, `started`, `delayed` or `rejected`.
    state: String,
    /// Number of attempts that have begun.
    attempts: u32,
    /// The attached consumer that holds the record.
    consumer: Option<String>,
    /// The end of its delay or of its ack timeout.
    #[schema(format = DateTime)]
    due_time: Option<String>,
    /// Records of its key that wait for it.
    held_back_records: u64,
    /// If it has failed and holds back others, the milliseconds since its first failure.
    stalled_ms: Option<u64>,
    /// The error of its last failed attempt, if the token may read the stream.
    last_error: Option<String>,
}

/// Says why a subscription is stuck.
#[utoipa::path(get, path = "/v1/subscriptions/{subscription}/status", tag = "Subscriptions",
    params(("subscription" = String, Path)), responses((status = OK, body = SubscriptionStatus)))]
async fn subscription_status(
    calls: Calls,
    PathParams(id): PathParams<String>,
) -> Result<Json<SubscriptionStatus>, Problem> {
    let status = calls.manage(wire::GetSubscriptionStatusRequest { subscription_id: id }).await?;
    let describe = |record: wire::BlockingRecord| BlockingRecord {
        id: record.record_id.unwrap_or_default().to_string(),
        key: record.key,
        state: record.state,
        attempts: record.attempts,
        consumer: record.consumer,
        due_time: record.due_ms.and_then(time),
        held_back_records: record.held_back_records,
        stalled_ms: record.stalled_ms,
        last_error: record.last_error,
    };
    Ok(Json(SubscriptionStatus {
        reasons: status.reasons,
        summary: status.summary,
        blocking_record: status.blocking_record.map(describe),
        consumers_without_shard: status.consumers_without_shard,
        crashing_record: status.crashing_record.map(describe),
        lost_workers: status.lost_workers,
        failing_records: status.failing_records,
        consumers: status.consumers,
        in_flight_records: status.in_flight_records,
        waiting_records: status.waiting_records,
        delayed_records: status.delayed_records,
        held_back_records: status.held_back_records,
        rejected_records: status.rejected_records,
        next_due_time: status.next_due_ms.and_then(time),
        scheduled_records: status.scheduled_records,
        next_scheduled_time: status.next_scheduled_ms.and_then(time),
        is_window_full: status.is_window_full,
        is_memory_full: status.is_memory_full,
        awaits_former_consumers: status.awaits_former_consumers,
        dead_letters: status.dead_letters,
        dead_letter_problem: status.dead_letter_problem,
        is_estimate: status.is_estimate,
        removed_unread_records: status.removed_unread_records,
        is_removed_unread_lower_bound: status.is_removed_unread_lower_bound,
    }))
}
