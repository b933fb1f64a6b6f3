//! Says why a subscription is stuck.
//!
//! | module | purpose |
//! | --- | --- |
//! | `stored` | the status of a subscription that is not running, from its snapshots |
//! | `reasons` | the reasons and their sentences |
//! | `waits` | the reasons that only a running subscription has |
//! | `expiry` | the records that expire before they are due |
//! | `read_budget` | the limit on the records that a status reads |

mod expiry;
mod read_budget;
mod reasons;
mod stored;
mod waits;

pub(super) use read_budget::ReadBudget;
pub(super) use waits::{Cause, Waits};

use super::definition::Definition;
use super::lag::MeasuredLag;
use super::part::Part;
use super::record_state::Stage;
use super::registry::Subscriptions;
use super::schedule::Rank;
use crate::error::Result;
use hstream_records::decoder::Unpacked;
use hstream_store::condition::Priority;
use hstream_store::{ReadLimits, ShardId, now_ms};
use hstreamdb_proto::api::{HStreamRecord, RecordId};
use hstreamdb_proto::management as wire;
use prost::Message as _;
use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Maximum length of a key or a consumer name in a status.
const MAX_TEXT_BYTES: usize = 256;
/// With less room, the store may refuse a batch of dead letters.
const DEAD_LETTER_ROOM_BYTES: u64 = 2 << 20;
const NO_SPACE: &str = "the store is full; trim or delete streams, or give it more space";

/// The circumstances of a request for a status.
#[derive(Debug, Clone, Copy)]
pub struct StatusRequest {
    /// Whether the caller may see the keys and errors of records.
    pub may_read: bool,
    /// Whether another node owns the subscription and has not answered.
    pub is_owner_missing: bool,
}

/// The number of records in each state, and the limits that they have reached.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct WindowCounts {
    /// Records that consumers hold.
    pub in_flight: u64,
    /// Records in a back-off or a delay.
    pub delayed: u64,
    /// Records that wait for an earlier record of their key.
    pub held_back: u64,
    /// Records that wait for their append to the dead-letter stream.
    pub rejected: u64,
    /// Whether `maxUnackedRecords` stops delivery.
    pub is_window_full: bool,
    /// Whether the memory limit stops the reading of further records.
    pub is_memory_full: bool,
    /// The longest time for which a failed record has held back its key, and that record.
    pub longest_stall: Option<(Duration, RecordId)>,
}

/// The part of a status that comes from the ack windows.
#[derive(Debug, Default)]
pub(super) struct WindowStatus {
    pub(super) counts: WindowCounts,
    pub(super) consumers: usize,
    pub(super) consumers_without_shard: usize,
    pub(super) awaits_former: bool,
    pub(super) waits: Waits,
    pub(super) next_due_ms: Option<u64>,
    /// At most one for each shard.
    pub(super) blockers: Vec<Blocker>,
    /// The record that has lost the most workers, and their number.
    pub(super) crashing: Option<(Blocker, u32)>,
    /// Whether other records have lost as many.
    pub(super) is_crash_ambiguous: bool,
    /// The number of records that keep failing.
    pub(super) failing: u64,
    /// The delayed and scheduled records that are the most likely to expire before they are due.
    pub(super) longest_waits: Vec<(ShardId, Rank)>,
    /// The records of stored windows that were removed. The next owner adds them to the subscription's total.
    pub(super) removed: u64,
    pub(super) is_estimate: bool,
}

impl WindowStatus {
    pub(super) fn note_due(&mut self, due_ms: u64) {
        self.next_due_ms = Some(self.next_due_ms.map_or(due_ms, |next| next.min(due_ms)));
    }
}

/// The record of a shard that has stalled its key longest, or holds back the most others, or else its oldest one.
#[derive(Debug, Clone)]
pub(super) struct Blocker {
    pub(super) shard: ShardId,
    pub(super) record: Part,
    pub(super) stage: Stage,
    pub(super) attempts: u32,
    pub(super) consumer: Option<String>,
    pub(super) due_ms: Option<u64>,
    pub(super) held_back: u64,
    /// The time since its first failure, if it holds back others.
    pub(super) stalled_for: Option<Duration>,
    pub(super) last_error: Option<String>,
}

impl Blocker {
    fn into_wire(self, key: Option<String>) -> wire::BlockingRecord {
        let state = match self.stage {
            // The oldest record is blocked only until its key has been read after a restart.
            Stage::Blocked | Stage::Waiting => "waiting",
            Stage::Sent => "sent",
            Stage::Started => "started",
            Stage::Delayed => "delayed",
            Stage::Rejected => "rejected",
        };
        let Part { lsn: batch_id, first: batch_index } = self.record;
        wire::BlockingRecord {
            record_id: Some(RecordId { shard_id: self.shard, batch_id, batch_index }),
            key: key.map(shortened),
            state: state.to_owned(),
            attempts: self.attempts,
            consumer: self.consumer.map(shortened),
            due_ms: self.due_ms.map(signed),
            held_back_records: self.held_back,
            stalled_ms: self.stalled_for.map(|time| time.as_millis() as u64),
            last_error: self.last_error,
        }
    }
}

impl Subscriptions {
    /// Returns the status of a subscription. If it is not running on this node, the status shows its stored state.
    ///
    /// # Errors
    /// Returns [`Class::SubscriptionNotFound`](crate::error::Class::SubscriptionNotFound) or any store error.
    pub async fn status(&self, id: &str, request: StatusRequest) -> Result<wire::SubscriptionStatus> {
        let entry = self.find(id).await?;
        let definition = entry.definition();
        // This also settles the records that were trimmed.
        let lags = self.measured_lag(id).await?;
        let live = entry.live().filter(|live| live.owned() && !live.ended());
        let running = live.map(|live| live.state().status(Instant::now()));
        let window = match running {
            Some(window) => window,
            None => self.stored_status(&definition).await?,
        };
        let WindowStatus {
            counts, consumers, awaits_former, waits, next_due_ms, blockers, is_estimate, ..
        } = window;
        let mut longest_waits = window.longest_waits;
        if lags.iter().any(|lag| lag.scheduled_records > 0) {
            longest_waits.extend(self.longest_unread_waits(&entry).await?);
        }
        let expiring = self.first_expiring(&definition, longest_waits).await;
        let rank = |blocker: &Blocker| {
            let lag = lags.iter().find(|lag| lag.value.shard == blocker.shard);
            let oldest_ms = lag.and_then(|lag| lag.value.lag.oldest_ms).unwrap_or(u64::MAX);
            (Reverse(blocker.stalled_for), Reverse(blocker.held_back), oldest_ms)
        };
        let blocker = blockers.into_iter().min_by_key(rank);
        let (crashing, lost_workers) = window.crashing.unzip();
        let dead_letters = self.count_dead_letters(&definition).await?;
        let lag = MeasuredLag::of(lags.iter().map(|lag| lag.value.lag.records).sum::<u64>(), &lags);
        let mut removed = self.streams.removed_unread(&definition.reader_id()).await;
        removed.add(window.removed);
        let mut status = wire::SubscriptionStatus {
            reasons: Vec::new(),
            summary: String::new(),
            blocking_record: self.described(blocker, request).await,
            crashing_record: self.described(crashing, request).await,
            lost_workers: lost_workers.unwrap_or(0),
            failing_records: window.failing,
            consumers_without_shard: u32::try_from(window.consumers_without_shard).unwrap_or(u32::MAX),
            consumers: u32::try_from(consumers).unwrap_or(u32::MAX),
            in_flight_records: counts.in_flight,
            waiting_records: lag
                .value
                .saturating_sub(counts.in_flight + counts.delayed + counts.held_back + counts.rejected),
            delayed_records: counts.delayed,
            held_back_records: counts.held_back,
            rejected_records: counts.rejected,
            next_due_ms: next_due_ms.map(signed),
            is_window_full: counts.is_window_full,
            is_memory_full: counts.is_memory_full,
            awaits_former_consumers: awaits_former,
            dead_letters: dead_letters.records,
            dead_letter_problem: self.dead_letter_problem(&definition).await?.or_else(|| {
                (counts.rejected > 0 && self.lacks_dead_letter_space(&definition))
                    .then(|| NO_SPACE.to_owned())
            }),
            is_estimate: is_estimate
                || request.is_owner_missing
                || dead_letters.is_estimate
                || lag.is_estimate,
            removed_unread_records: removed.records,
            is_removed_unread_lower_bound: removed.is_lower_bound,
            scheduled_records: lag.scheduled_records,
            next_scheduled_ms: lag.next_scheduled_ms.map(signed),
        };
        (status.reasons, status.summary) = reasons::explain(
            &status,
            &waits,
            expiring.map(|(id, ms)| (id, signed(ms))),
            definition.max_unacked(),
            request.is_owner_missing,
            window.is_crash_ambiguous,
            signed(now_ms()),
        );
        if removed.records > 0 {
            status.summary =
                format!("{} Retention or a trim has removed {removed} before delivery.", status.summary);
        }
        Ok(status)
    }

    /// Returns the counters of the subscriptions that run on this node, in name order, without I/O.
    pub fn window_counts(&self) -> Vec<(Arc<Definition>, WindowCounts)> {
        let running = self.entries().into_iter().filter_map(|entry| {
            let live = entry.live().filter(|live| live.owned() && !live.ended())?;
            let counts = live.state().counts();
            Some((entry.definition(), counts))
        });
        running.collect()
    }

    /// Returns whether a failed record holds back its key in a subscription that runs on this node, without I/O.
    pub fn has_stalled_key(&self, id: &str) -> bool {
        let live = self.entry(id).ok().and_then(|entry| entry.live());
        live.is_some_and(|live| live.state().counts().longest_stall.is_some())
    }

    fn lacks_dead_letter_space(&self, definition: &Definition) -> bool {
        let stream =
            definition.policy.dead_letter.as_ref().and_then(|chosen| self.streams.by_name(&chosen.name));
        let room = stream.and_then(|stream| self.log.room(stream.shards.first()?.id, Priority::Progress));
        room.is_some_and(|room| room < DEAD_LETTER_ROOM_BYTES)
    }

    /// Converts a record, with its key and its error if the caller may see that.
    async fn described(
        &self,
        record: Option<Blocker>,
        request: StatusRequest,
    ) -> Option<wire::BlockingRecord> {
        let mut record = record?;
        if !request.may_read {
            record.last_error = None;
        }
        let key = if request.may_read { self.key_of(record.shard, record.record).await } else { None };
        Some(record.into_wire(key))
    }

    /// Returns `None` if the record is gone or cannot be decoded.
    async fn key_of(&self, shard: ShardId, record: Part) -> Option<String> {
        let lsn = record.lsn;
        let limits = ReadLimits { max_batches: 1, max_bytes: 1 << 20 };
        let chunk = self.log.read(shard, lsn, limits).await.ok()?;
        let decode = move || {
            let batch = Unpacked::open(chunk.batches.first().filter(|batch| batch.lsn == lsn)?).ok()?;
            let decoded = HStreamRecord::decode(batch.records().get(record.first as usize)?.clone()).ok()?;
            Some(decoded.header.unwrap_or_default().key)
        };
        tokio::task::spawn_blocking(decode).await.ok()?
    }
}

pub(super) fn signed(ms: u64) -> i64 {
    i64::try_from(ms).unwrap_or(i64::MAX)
}

pub(super) fn shortened(mut text: String) -> String {
    let end = (0..=MAX_TEXT_BYTES).rev().find(|end| text.is_char_boundary(*end));
    text.truncate(end.unwrap_or(0));
    text
}
