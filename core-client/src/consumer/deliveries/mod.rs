//! The state machine of a consumer's records. It makes all decisions, and never waits or does I/O.
//!
//! ```text
//! waiting (`buffer`) → offered → started (`started`) → settled (`pending_acks`)
//!        │                │         └→ delayed or rejected (`released`)
//!        └────────────────┴→ dropped with their session, or returned to the server
//! ```
//!
//! `receiving`, `taking`, `calls`, `outcomes` and `timers` have the transitions, and `sending` builds the messages to
//! the server. See `docs/decisions/0066-record-states-and-leases.md`.

mod buffer;
mod call_clock;
mod call_signal;
mod calls;
mod crashing;
mod credit;
mod failure_cost;
mod gathering;
mod identity;
mod job_key;
mod key_order;
mod lasting;
mod measurements;
mod notices;
mod occupied;
mod open_keys;
mod open_records;
mod outcomes;
mod outlook;
mod pending_acks;
mod queued;
mod ranges;
mod receiving;
mod redelivery;
mod released;
mod reports;
mod retry_sizes;
mod retry_times;
mod sending;
mod small_batches;
mod started;
mod taking;
mod timers;
mod transit;
mod unended;
mod workload;

pub(super) use buffer::Order;
pub use call_signal::Cancellation;
pub(super) use call_signal::{CallLimits, CallSignal, Limit, RunSignals};
pub(super) use calls::Begin;
pub(super) use identity::Identity;
pub(super) use job_key::JobKey;
pub(super) use notices::Notice;
pub(super) use outcomes::{Ending, Refusal, Release};
pub(super) use receiving::{NewestBatch, SessionTerms};
pub(super) use released::DeliveryId;
pub(super) use retry_times::RetryTimes;
pub(super) use sending::Message;
pub(super) use taking::{HandlerDemand, Take, Taken};
pub(super) use unended::Verdict;

use super::settings::Settings;
use crate::error::Error;
use buffer::Buffer;
use hstreamdb_proto::sessions::SessionKind;
use pending_acks::PendingAcks;
use redelivery::RedeliveryTracker;
use released::ReleasedRecords;
use reports::Reports;
use sending::Call;
use started::{Started, StartedRecords};
use std::time::Duration;
use tokio::time::Instant;

/// Maximum number of pending acknowledgement ranges, about 10 MB.
const MAX_PENDING_ACK_RANGES: usize = 100_000;
/// Maximum time for which a record in its last attempt and other records wait for each other, unless it is crashing.
const MAX_ISOLATION: Duration = Duration::from_secs(20);

/// The tasks that a transition has to wake.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Wakes {
    /// One of the callers that wait for a record.
    pub one_taker: bool,
    /// All callers that wait for a record, or for the permission to start one.
    pub all_takers: bool,
    pub session: bool,
    pub timer: bool,
    /// The log: the application would be faster with batch limits.
    pub small_batches: bool,
    /// The log: [`Deliveries::take_notices`] has something.
    pub notices: bool,
}

/// The consumer's permission to start records, from a server with leases.
#[derive(Debug, Clone, Copy)]
struct Lease {
    duration: Duration,
    until: Instant,
}

/// The records of one consumer, across its sessions.
#[derive(Debug)]
pub(super) struct Deliveries {
    settings: Settings,
    buffer: Buffer,
    started: StartedRecords,
    occupied: occupied::Occupied,
    unended: unended::UnendedCalls,
    key_order: key_order::KeyOrder,
    pub pending_acks: PendingAcks,
    released: ReleasedRecords,
    reports: Reports,
    /// The current session.
    call: Option<Call>,
    /// The number of sessions so far.
    calls: u64,
    /// What the last session's server supports. `None` before the first session.
    terms: Option<SessionTerms>,
    lease: Option<Lease>,
    /// The subscription's ack timeout, if it is known.
    ack_timeout: Option<Duration>,
    /// The subscription's delivery limit, if this session's server has announced it. 0 means no limit.
    max_deliveries: Option<u64>,
    /// The subscription's back-off, as last announced.
    backoff: retry_times::Backoff,
    pub retry_sizes: retry_sizes::RetrySizes,
    /// When a call that may outlast a stop was last seen running in one.
    lasting_at: Option<Instant>,
    notices: notices::Notices,
    /// The subscription's `max_unacked_records`, as last seen.
    pub window: u64,
    /// The last observed identity of the subscription.
    pub identity: Identity,
    /// Batches delivered in any session.
    seen: RedeliveryTracker,
    /// Whether a scheduled record has arrived, so that ids do not tell the order of a shard.
    has_scheduled: bool,
    /// The records that the application has received since earlier deliveries became void, if they ever did.
    handed: Option<RedeliveryTracker>,
    /// The delivered batch that was appended last. A store that has gone back lacks it, if it lacks any.
    pub newest: Option<NewestBatch>,
    /// When the last session with delivery reports was lost. The server's ack timeout for buffered batches began then.
    lost_at: Option<Instant>,
    waits: taking::Waits,
    workload: workload::WorkloadMeter,
    is_paused: bool,
    /// Whether delivery to the application has ended.
    is_closed: bool,
    /// Whether no further batch arrives.
    has_ended: bool,
    /// The error that has ended the consumer, until the application receives it.
    error: Option<Error>,
    /// Whether new outcomes are refused.
    pub refuses_outcomes: bool,
    /// When [`Deliveries::tick`] is due.
    tick_at: Option<Instant>,
    /// When the pulled records are next checked for their deadlines.
    pulled_due: Option<Instant>,
    /// Records that waited in the buffer for longer than the ack timeout.
    pub overdue: u64,
    wakes: Wakes,
}

impl Deliveries {
    pub fn new(settings: Settings) -> Self {
        Deliveries {
            waits: taking::Waits::new(settings.batch_limits, settings.prefetch_bytes),
            settings,
            buffer: Buffer::default(),
            started: StartedRecords::default(),
            occupied: occupied::Occupied::default(),
            unended: unended::UnendedCalls::default(),
            key_order: key_order::KeyOrder::default(),
            pending_acks: PendingAcks::new(MAX_PENDING_ACK_RANGES),
            released: ReleasedRecords::default(),
            reports: Reports::default(),
            call: None,
            calls: 0,
            terms: None,
            lease: None,
            ack_timeout: None,
            max_deliveries: None,
            backoff: retry_times::Backoff::default(),
            retry_sizes: retry_sizes::RetrySizes::default(),
            lasting_at: None,
            notices: notices::Notices::default(),
            window: u64::MAX,
            identity: Identity::default(),
            seen: RedeliveryTracker::default(),
            has_scheduled: false,
            handed: None,
            newest: None,
            lost_at: None,
            workload: workload::WorkloadMeter::default(),
            is_paused: false,
            is_closed: false,
            has_ended: false,
            error: None,
            refuses_outcomes: false,
            tick_at: None,
            pulled_due: None,
            overdue: 0,
            wakes: Wakes::default(),
        }
    }

    /// Returns the tasks to wake for the transitions since the last call.
    pub fn take_wakes(&mut self) -> Wakes {
        std::mem::take(&mut self.wakes)
    }

    pub fn set_ack_timeout(&mut self, timeout: Duration) {
        self.ack_timeout = (!timeout.is_zero()).then_some(timeout);
        if let Some(due) = &mut self.pulled_due {
            *due = Instant::now();
            (self.tick_at, self.wakes.timer) = (Some(*due), true);
        }
    }

    /// Returns the terms of the last session, or `None` before the first.
    pub fn terms(&self) -> Option<SessionTerms> {
        self.terms
    }

    /// Returns the kind of the last session.
    fn kind(&self) -> SessionKind {
        self.terms.unwrap_or_default().kind
    }

    /// Whether the server keeps the order of keys across consumers, provided that this one respects its lease.
    fn is_fenced(&self) -> bool {
        self.terms.is_some_and(|terms| terms.kind.fences_outcomes() && terms.orders_keys())
    }

    pub fn is_job_queue(&self) -> bool {
        self.terms.is_some_and(|terms| terms.is_job_queue)
    }

    /// Whether the server gives the started records to other consumers when the lease ends.
    fn loses_started_with_lease(&self) -> bool {
        self.is_job_queue() || self.kind().lease().is_some()
    }

    fn has_lapsed(&self, now: Instant) -> bool {
        self.lease.is_some_and(|lease| now >= lease.until)
    }

    /// How long a record in its last attempt and other records wait for each other.
    fn isolation_limit(&self) -> Duration {
        self.ack_timeout.map_or(MAX_ISOLATION, |timeout| timeout.min(MAX_ISOLATION))
    }

    pub fn is_paused(&self) -> bool {
        self.is_paused
    }

    pub fn set_paused(&mut self, is_paused: bool) {
        self.is_paused = is_paused;
        self.note_activity();
        self.waits.starved_since = None;
        self.wakes.all_takers = true;
    }

    /// Ends delivery. The buffer stays, so that the server can still recall its records.
    pub fn close(&mut self) {
        self.is_closed = true;
        self.sample_workload(Instant::now());
        self.return_offer();
        self.wakes.all_takers = true;
        if self.has_ended {
            self.buffer.remove(None);
        }
    }

    /// Records that no session follows. The application receives `error` after the buffered batches.
    pub fn end(&mut self, error: Error) {
        if !std::mem::replace(&mut self.has_ended, true) && !self.is_closed {
            self.error = Some(error);
        }
        self.wakes.all_takers = true;
        if self.is_closed {
            self.buffer.remove(None);
        }
    }

    /// Returns the error that ended the consumer, unless it has been taken.
    pub fn error(&self) -> Option<Error> {
        self.error.clone()
    }

    /// Takes the error without waiting for the buffered batches.
    pub fn take_error(&mut self) -> Option<Error> {
        self.error.take()
    }

    /// Returns the number of buffered batches and their bytes.
    pub fn buffered(&self) -> (usize, usize) {
        if self.is_closed { (0, 0) } else { (self.buffer.batches(), self.buffer.bytes()) }
    }

    /// Returns whether the application can still receive a buffered record.
    pub fn has_buffered_records(&self) -> bool {
        !self.is_closed && self.buffer.records() > 0
    }

    /// Frees what a job has occupied, after it has left the started records.
    fn retire(&mut self, key: JobKey, job: &Started) {
        if let Some(handler) = &job.handler {
            self.buffer.release(handler.lane);
            self.wakes.all_takers |= self.buffer.resume(key);
            self.vacate_call(key);
        }
        self.waits.retire(key, &mut self.wakes);
    }
}

#[cfg(test)]
mod tests;
