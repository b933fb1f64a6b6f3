//! Reports why a subscription is stuck.

use crate::{
    client::Client,
    cluster::Target,
    error::Result,
    record::RecordId,
    retry::Operation,
    value::{Count, described},
};
use hstreamdb_proto::management as wire;

described! {
    /// The states of the unacknowledged records of a subscription, and what holds them up.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct SubscriptionStatus {
        /// The reasons, the most urgent first, such as "no_consumers", "window_full" or "consumers_busy".
        /// `docs/reference/clients/subscriptions.md` lists them. Later servers may add others.
        pub reasons: Vec<String>,
        /// The reasons as text for people.
        pub summary: String,
        /// Under strict order, the record that holds back the most others. Otherwise the oldest unacknowledged record
        /// that the server has read for delivery, if there is one.
        pub blocking_record: Option<BlockingRecord>,
        /// Number of attached consumers.
        pub consumers: u32,
        /// Number of records that consumers hold.
        pub in_flight_records: u64 as Count,
        /// Number of records that are due for delivery, or have not been read yet.
        pub waiting_records: u64 as Count,
        /// Number of records that wait for the end of a back-off or a delay.
        pub delayed_records: u64 as Count,
        /// Number of records that wait for an earlier record of their key.
        pub held_back_records: u64 as Count,
        /// Number of records that wait for their append to the dead-letter stream.
        pub rejected_records: u64 as Count,
        /// When the next delayed record is due, in milliseconds since the Unix epoch.
        pub next_due_ms: Option<i64>,
        /// Whether the maximum of unacknowledged records stops delivery.
        pub is_window_full: bool,
        /// Whether the subscription has reached its memory limit, and reads no further records.
        pub is_memory_full: bool,
        /// Whether a new owner waits for the consumers of the previous one.
        pub awaits_former_consumers: bool,
        /// Number of dead letters that a redrive would return.
        pub dead_letters: u64 as Count,
        /// Why the dead-letter stream cannot be written, with the remedy.
        pub dead_letter_problem: Option<String>,
        /// Whether one of the numbers is an estimate.
        pub is_estimate: bool,
        /// Number of records that retention or a trim has removed before their delivery, since the subscription was
        /// created.
        pub removed_unread_records: u64 as Count,
        /// Whether more records than that may have been removed.
        pub is_removed_unread_lower_bound: bool,
        /// Number of scheduled records that are not due yet. The lag does not include them.
        pub scheduled_records: u64 as Count,
        /// When the first of them is due, in milliseconds since the Unix epoch.
        pub next_scheduled_ms: Option<i64>,
        /// Number of attached consumers that receive nothing, because others own all shards.
        pub consumers_without_shard: u32,
        /// The unacknowledged record that was running at the most lost workers, if there were at least two.
        pub crashing_record: Option<BlockingRecord>,
        /// Number of those workers.
        pub lost_workers: u32,
        /// Number of open records that have failed five times, or have failed and have only one attempt left.
        pub failing_records: u64 as Count,
    }
}

described! {
    /// The record that holds a subscription up.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct BlockingRecord {
        /// Id of the record.
        pub id: RecordId,
        /// The first 256 bytes of its key, if the token may read the stream.
        pub key: Option<String>,
        /// One of "waiting", "sent", "started", "delayed" and "rejected".
        pub state: String,
        /// Number of attempts that have begun.
        pub attempts: u32,
        /// Name of the attached consumer that holds the record.
        pub consumer: Option<String>,
        /// The end of its delay or of its ack timeout, in milliseconds since the Unix epoch.
        pub due_ms: Option<i64>,
        /// Number of records of its key that wait for it.
        pub held_back_records: u64 as Count,
        /// If it has failed and holds back others, the milliseconds since its first failure.
        pub stalled_ms: Option<i64>,
        /// The error of its last failed attempt, if the token may read the stream.
        pub last_error: Option<String>,
    }
}

fn blocking_record(record: wire::BlockingRecord) -> BlockingRecord {
    let wire::BlockingRecord {
        record_id,
        key,
        state,
        attempts,
        consumer,
        due_ms,
        held_back_records,
        stalled_ms,
        last_error,
    } = record;
    let id = record_id.unwrap_or_default().into();
    let stalled_ms = stalled_ms.map(u64::cast_signed);
    BlockingRecord { id, key, state, attempts, consumer, due_ms, held_back_records, stalled_ms, last_error }
}

impl Client {
    /// Says why a subscription is stuck: the blocking record and its key, delayed records, a full window, dead letters.
    ///
    /// # Errors
    /// `NotFound`, `InvalidArgument` for a malformed id, `Unimplemented` if the server lacks the call.
    pub async fn subscription_status(&self, id: &str) -> Result<SubscriptionStatus> {
        let request = wire::GetSubscriptionStatusRequest { subscription_id: id.to_owned() };
        // Any node asks the owner, and falls back to the stored state if the owner is down.
        let status =
            self.manage(Operation::read("get subscription status"), Some(id), Target::Any, request).await?;
        Ok(SubscriptionStatus {
            reasons: status.reasons,
            summary: status.summary,
            blocking_record: status.blocking_record.map(blocking_record),
            consumers: status.consumers,
            in_flight_records: status.in_flight_records,
            waiting_records: status.waiting_records,
            delayed_records: status.delayed_records,
            held_back_records: status.held_back_records,
            rejected_records: status.rejected_records,
            next_due_ms: status.next_due_ms,
            is_window_full: status.is_window_full,
            is_memory_full: status.is_memory_full,
            awaits_former_consumers: status.awaits_former_consumers,
            dead_letters: status.dead_letters,
            dead_letter_problem: status.dead_letter_problem,
            is_estimate: status.is_estimate,
            removed_unread_records: status.removed_unread_records,
            is_removed_unread_lower_bound: status.is_removed_unread_lower_bound,
            scheduled_records: status.scheduled_records,
            next_scheduled_ms: status.next_scheduled_ms,
            consumers_without_shard: status.consumers_without_shard,
            crashing_record: status.crashing_record.map(blocking_record),
            lost_workers: status.lost_workers,
            failing_records: status.failing_records,
        })
    }
}
