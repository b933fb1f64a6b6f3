//! The state of an unacknowledged record, and its transitions.
//!
//! ```text
//! blocked → waiting → sent → started → settled
//!              ↑        │       │          ↑
//!              ├────────┘       ├→ rejected┘
//!              └──── delayed ←──┘
//! ```
//!
//! A settled record has left the [`AckWindow`](super::ack_window::AckWindow). For a consumer that sends no delivery
//! reports, a record starts when it is sent. See `docs/decisions/0066-record-states-and-leases.md`.

use super::ConsumerId;
use hstreamdb_proto::directives::Directive;
use hstreamdb_proto::leases::CRASHING_LOSSES;
use tokio::time::Instant;

/// Records that failed together are split into this many groups for redelivery.
const REDELIVERY_GROUPS: u32 = 8;
/// The message number of records that are in no outbox.
pub(super) const NO_MESSAGE: u64 = u64::MAX;
/// A record is failing after this many failed attempts. With the back-off of a new queue, that takes about 15 s.
pub(super) const FAILING_ATTEMPTS: u32 = 5;
/// The error of an attempt whose consumer has crashed.
pub(super) const WORKER_LOST: &str = "the worker was lost while it ran this record";

/// Returns the number of failed attempts from which a record is failing. It is below any delivery limit but 1.
pub(super) fn failing_attempts(max_deliveries: u32) -> u32 {
    match max_deliveries {
        0 => FAILING_ATTEMPTS,
        limit => (limit - 1).clamp(1, FAILING_ATTEMPTS),
    }
}

/// Where a record is on its way to being settled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// Held back, because an earlier record of its key is not settled.
    Blocked,
    /// Due for delivery.
    Waiting,
    /// In the buffer of its holder, or on the way there.
    Sent,
    /// Passed to the application of its holder.
    Started,
    /// Waiting for the end of a back-off or a delay.
    Delayed,
    /// Waiting for the append to the dead-letter stream.
    Rejected,
}

impl Stage {
    pub(super) const COUNT: usize = Stage::Rejected as usize + 1;

    /// Whether a consumer holds the record. Only these records use up `maxUnackedRecords`.
    pub(super) fn is_held(self) -> bool {
        matches!(self, Stage::Sent | Stage::Started)
    }

    /// Whether the record is on its way to an application.
    pub(super) fn is_queued(self) -> bool {
        matches!(self, Stage::Blocked | Stage::Waiting | Stage::Sent)
    }
}

/// A message to a consumer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Delivery {
    pub(super) consumer: ConsumerId,
    pub(super) message: u64,
    /// Whether the consumer sends delivery reports.
    pub(super) reports: bool,
    /// The end of the ack timeout.
    pub(super) deadline: Instant,
}

/// The circumstances in which a reporting consumer left.
#[derive(Debug, Clone, Copy)]
pub(super) struct Departure {
    /// It stopped gracefully, so its reports are complete.
    pub(super) orderly: bool,
    /// It had announced a stop. If it was then killed, its records were not the cause.
    pub(super) was_stopping: bool,
    /// Its application had exactly one unacknowledged record.
    pub(super) single_record: bool,
    /// The subscription's delivery limit. 0 means no limit.
    pub(super) max_deliveries: u32,
}

impl Departure {
    /// Whether one of the consumer's records may have ended it.
    pub(super) fn is_loss(self) -> bool {
        !self.orderly && !self.was_stopping
    }
}

/// The state of consecutive records with the same history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RecordState {
    pub(super) stage: Stage,
    /// The consumer that holds the records, or [`ConsumerId::NONE`].
    pub(super) holder: ConsumerId,
    /// Their number in the holder's outbox, or [`NO_MESSAGE`].
    pub(super) message: u64,
    /// The end of the ack timeout or of the delay.
    pub(super) deadline: Option<Instant>,
    /// Attempts that have begun.
    pub(super) attempts: u32,
    /// How often this node has sent the records, up to 255.
    pub(super) deliveries: u8,
    /// Their consumer has failed or postponed them, and they have not been sent since.
    pub(super) is_retry: bool,
    /// The record has joined the window at its due time. It is then a part of its own.
    pub(super) was_scheduled: bool,
    /// The most records that are redelivered in one message.
    portion: u32,
    /// They have failed since `portion` was last reduced.
    has_failed: bool,
    /// They may have crashed a consumer.
    is_suspect: bool,
    /// How many consumers were lost with them before a report of their start could arrive: 0, 1 or 2.
    unreported_losses: u8,
    /// How many consumers were lost while they ran the records, since their last ordinary failure.
    pub(super) lost_workers: u8,
    /// Their holder has left, and its application saw them or may have.
    is_abandoned: bool,
    /// The application is processing no other record.
    is_alone: bool,
    /// Their attempt has failed, and they stay with their holder until its call ends or the ack timeout.
    pub(super) is_left: bool,
    /// Their acknowledgement waits for earlier records of their keys.
    pub(super) is_acknowledged: bool,
}

impl RecordState {
    /// Returns the state of records that enter the window without a holder.
    pub(super) fn new(stage: Stage, attempts: u32, deadline: Option<Instant>) -> Self {
        RecordState {
            stage,
            holder: ConsumerId::NONE,
            message: NO_MESSAGE,
            deadline,
            attempts,
            deliveries: 0,
            is_retry: stage == Stage::Delayed,
            was_scheduled: false,
            portion: u32::MAX,
            has_failed: attempts > 0,
            is_suspect: false,
            unreported_losses: 0,
            lost_workers: 0,
            is_abandoned: false,
            is_alone: false,
            is_left: false,
            is_acknowledged: false,
        }
    }

    pub(super) fn with_schedule(self, was_scheduled: bool) -> Self {
        RecordState { was_scheduled, ..self }
    }

    fn unheld(self, stage: Stage, deadline: Option<Instant>) -> Self {
        let holder = ConsumerId::NONE;
        let message = NO_MESSAGE;
        RecordState {
            stage,
            holder,
            message,
            deadline,
            is_abandoned: false,
            is_alone: false,
            is_left: false,
            is_acknowledged: false,
            ..self
        }
    }

    /// Takes due records out of the retries, which are not sent in record order.
    pub(super) fn in_record_order(self) -> Self {
        RecordState { is_retry: false, ..self }
    }

    pub(super) fn left(self) -> Self {
        RecordState { is_left: true, ..self }
    }

    pub(super) fn acknowledged(self) -> Self {
        RecordState { is_acknowledged: true, ..self }
    }

    /// Whether the records have failed or were postponed, so that their keys make no progress.
    pub(super) fn has_stalled(self) -> bool {
        self.is_left || self.is_retry || self.has_history()
    }

    /// Makes the records due, without a change to their attempts.
    pub(super) fn waiting(self) -> Self {
        self.unheld(Stage::Waiting, None)
    }

    /// Holds the records back behind earlier ones of their keys.
    pub(super) fn blocked(self) -> Self {
        self.unheld(Stage::Blocked, None)
    }

    /// Limits the attempts so that one is left. A restart may have cut the last one short, or the limit was lowered.
    pub(super) fn with_attempt_left(self, max_deliveries: u32) -> Self {
        RecordState { attempts: self.attempts.min(max_deliveries.checked_sub(1).unwrap_or(u32::MAX)), ..self }
    }

    /// Limits the attempts of held records so that one follows their current delivery, if the limit allows two.
    pub(super) fn with_further_attempt(self, max_deliveries: u32) -> Self {
        let attempts = max_deliveries.saturating_sub(2) + u32::from(self.stage == Stage::Started);
        RecordState { attempts: self.attempts.min(attempts), ..self }
    }

    pub(super) fn sent(self, to: Delivery) -> Self {
        RecordState {
            stage: if to.reports { Stage::Sent } else { Stage::Started },
            holder: to.consumer,
            message: to.message,
            deadline: Some(to.deadline),
            attempts: self.attempts.saturating_add(u32::from(!to.reports)),
            deliveries: self.deliveries.saturating_add(1),
            is_retry: false,
            ..self
        }
    }

    /// Begins an attempt.
    pub(super) fn started(self, holder: ConsumerId, is_alone: bool, deadline: Instant) -> Self {
        let attempts = self.attempts.saturating_add(1);
        RecordState { attempts, is_alone, ..self.running(holder, deadline) }
    }

    /// Applies a report that implies that the application has the records. An attempt from before a restart may
    /// already be counted, so it is not counted again.
    pub(super) fn running(self, holder: ConsumerId, deadline: Instant) -> Self {
        let attempts = self.attempts.saturating_add(u32::from(self.stage == Stage::Sent)).max(1);
        RecordState {
            stage: Stage::Started,
            attempts,
            is_retry: false,
            ..self.held_by(holder).until(deadline)
        }
    }

    /// Moves held records to another call.
    pub(super) fn held_by(self, holder: ConsumerId) -> Self {
        let message = if holder == self.holder { self.message } else { NO_MESSAGE };
        RecordState { holder, message, is_abandoned: false, ..self }
    }

    pub(super) fn until(self, deadline: Instant) -> Self {
        RecordState { deadline: Some(deadline), ..self }
    }

    /// Takes the records from their holder and undoes their start. They are due at `until`, or else now.
    pub(super) fn withdrawn(self, until: Option<Instant>) -> Self {
        let attempts = self.attempts.saturating_sub(u32::from(self.stage == Stage::Started));
        let stage = if until.is_some() { Stage::Delayed } else { Stage::Waiting };
        RecordState { attempts, is_retry: until.is_some(), ..self.unheld(stage, until) }
    }

    /// Ends a failed attempt. Records that failed without ending their consumer are no longer suspect.
    pub(super) fn failed(self, stage: Stage, deadline: Option<Instant>) -> Self {
        let failed = RecordState { has_failed: true, ..self.unheld(stage, deadline) };
        match self.is_abandoned || self.stage != Stage::Started {
            true => failed,
            false => RecordState {
                is_retry: true,
                is_suspect: false,
                unreported_losses: 0,
                lost_workers: 0,
                ..failed
            },
        }
    }

    /// Records that the reporting holder has left. The records stay with it until their deadline.
    ///
    /// A suspect costs a round trip, and most consumers are not lost because of a record. Unreported records therefore
    /// become suspects only with the second loss. That one is counted later, if they are running at a third, so a bad
    /// record still causes at most one crash more than the delivery limit.
    pub(super) fn departed(self, departure: Departure) -> Self {
        let Departure { orderly, single_record, max_deliveries, .. } = departure;
        let mut abandoned = RecordState { is_abandoned: true, is_suspect: true, ..self };
        match self.stage {
            // A consumer reports suspects before its application gets them, and other records a moment later.
            Stage::Sent if orderly || self.is_suspect => self,
            Stage::Sent => {
                let can_catch_up = self.attempts.saturating_add(2) < max_deliveries;
                let unreported_losses = (self.unreported_losses + 1).min(2);
                RecordState {
                    is_suspect: unreported_losses > 1 || !can_catch_up,
                    unreported_losses,
                    ..abandoned
                }
            }
            Stage::Started => {
                abandoned.lost_workers = self.lost_workers.saturating_add(u8::from(departure.is_loss()));
                if departure.is_loss() && self.unreported_losses > 1 {
                    abandoned.lost_workers = abandoned.lost_workers.saturating_add(1);
                    (abandoned.attempts, abandoned.unreported_losses) = (self.attempts.saturating_add(1), 0);
                }
                // A deploy casts no suspicion. A record that always ends in a kill must still run out of attempts.
                if departure.was_stopping && !orderly && self.attempts < max_deliveries {
                    abandoned.is_suspect = self.is_suspect;
                }
                // If another record may be at fault, this was not the last attempt.
                let is_at_fault = self.is_alone || (orderly && single_record);
                if is_at_fault { abandoned } else { abandoned.with_attempt_left(max_deliveries) }
            }
            _ => abandoned,
        }
    }

    /// Records that the holder has started other records too, so that a crash would repeat a last attempt.
    ///
    /// Only the handlers of clients from 0.9 on leave a crashing record alone until it ends. For other applications,
    /// the repeats must end.
    pub(super) fn accompanied(self, max_deliveries: u32) -> Self {
        let most_losses = u8::try_from(max_deliveries).unwrap_or(u8::MAX).max(CRASHING_LOSSES);
        RecordState { is_alone: self.is_alone && self.lost_workers >= most_losses, ..self }
    }

    /// Whether the records were running at so many lost consumers that they may be the cause.
    pub(super) fn is_crashing(self) -> bool {
        self.lost_workers >= CRASHING_LOSSES
    }

    /// Returns the reason for a dead letter, if the attempt has ended with its consumer.
    pub(super) fn loss_reason(self, is_job: bool) -> Option<&'static str> {
        match (self.is_abandoned, self.lost_workers) {
            (true, 1..) => Some(WORKER_LOST),
            (true, 0) if is_job => Some("the worker stopped before it had finished this record"),
            _ => None,
        }
    }

    /// Whether an application has or may have received the records since they were sent.
    pub(super) fn has_run(self) -> bool {
        self.stage == Stage::Started || self.is_abandoned
    }

    /// Returns the number of attempts that have ended without success.
    pub(super) fn failed_attempts(self) -> u32 {
        let is_running = self.stage == Stage::Started && !self.is_abandoned;
        self.attempts.saturating_sub(u32::from(is_running))
    }

    /// Whether a restart would lose more than the start of a first attempt.
    pub(super) fn has_history(self) -> bool {
        self.failed_attempts() > 0 || matches!(self.stage, Stage::Delayed | Stage::Rejected)
    }

    /// Whether waiting records in these two states may be sent in one message.
    pub(super) fn goes_with(self, other: RecordState) -> bool {
        RecordState { deliveries: other.deliveries, ..self } == other
    }

    /// Splits `records` that failed together into groups, so that a bad record ends up alone. They stay together if
    /// their next consumer has `excused` all their failures.
    pub(super) fn divided(self, records: u32, excused: u64) -> Self {
        if (1..=excused).contains(&u64::from(self.attempts)) {
            return RecordState { portion: u32::MAX, has_failed: false, ..self };
        }
        if !self.has_failed {
            return self;
        }
        let portion = self.portion.min(records).div_ceil(REDELIVERY_GROUPS);
        RecordState { portion, has_failed: false, ..self }
    }

    /// Returns the most records to send to a reporting consumer in one message.
    pub(super) fn portion(self, max_deliveries: u32) -> u32 {
        let is_last = max_deliveries > 0 && self.is_next_last(max_deliveries);
        if is_last && (self.attempts > 0 || self.is_suspect) { 1 } else { self.portion }
    }

    /// Returns the directive to send to a reporting consumer with the next delivery.
    pub(super) fn warning(self, max_deliveries: u32) -> Option<Directive> {
        let is_last = self.is_next_last(max_deliveries);
        let warning = if is_last { Directive::LastAttempt } else { Directive::Suspect };
        (max_deliveries > 0 && self.is_suspect).then_some(warning)
    }

    fn is_next_last(self, max_deliveries: u32) -> bool {
        self.attempts.saturating_add(1) >= max_deliveries
    }
}
