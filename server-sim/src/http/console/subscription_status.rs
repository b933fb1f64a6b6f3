//! The reasons why a subscription is stuck, as its page shows them.

use crate::http::rest::calls::Calls;
use hstreamdb_proto::management as wire;
use serde::Serialize;
use std::time::Duration;

/// The page shows its other parts if the status takes longer than this.
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct SubscriptionStatus {
    reasons: Vec<String>,
    summary: String,
    blocking: Option<SubscriptionBlocker>,
    crashing: Option<SubscriptionBlocker>,
    consumers: u32,
    rejected: u64,
    in_flight: u64,
    waiting: u64,
    delayed: u64,
    failing: u64,
    scheduled: u64,
    next_scheduled_ms: Option<i64>,
    held_back: u64,
    dead_letters: u64,
    is_estimate: bool,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct SubscriptionBlocker {
    id: String,
    key: Option<String>,
    state: String,
    attempts: u32,
    consumer: Option<String>,
    due_ms: Option<i64>,
    held_back: u64,
    last_error: Option<String>,
}

/// Returns the status with the caller's rights, unless the call fails or is slow.
pub(super) async fn status_of(calls: &Calls, id: &str) -> Option<SubscriptionStatus> {
    let call = calls.manage(wire::GetSubscriptionStatusRequest { subscription_id: id.to_owned() });
    let status = tokio::time::timeout(STATUS_TIMEOUT, call).await.ok()?.ok()?;
    let describe = |record| {
        let wire::BlockingRecord { record_id, key, state, attempts, consumer, due_ms, last_error, .. } =
            record;
        SubscriptionBlocker {
            id: record_id.unwrap_or_default().to_string(),
            key,
            state,
            attempts,
            consumer,
            due_ms,
            held_back: record.held_back_records,
            last_error,
        }
    };
    Some(SubscriptionStatus {
        reasons: status.reasons,
        summary: status.summary,
        blocking: status.blocking_record.map(describe),
        crashing: status.crashing_record.map(describe),
        consumers: status.consumers,
        rejected: status.rejected_records,
        in_flight: status.in_flight_records,
        waiting: status.waiting_records,
        delayed: status.delayed_records,
        failing: status.failing_records,
        scheduled: status.scheduled_records,
        next_scheduled_ms: status.next_scheduled_ms,
        held_back: status.held_back_records,
        dead_letters: status.dead_letters,
        is_estimate: status.is_estimate,
    })
}
