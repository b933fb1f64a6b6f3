//! Passes buffered records to the application.
//!
//! Records are first offered, and then begin. In between, a suspect waits until the server has counted its attempt. A
//! record in its last attempt runs alone, so that a crash can be attributed to it.

use super::buffer::{Candidate, Lane, Order};
use super::call_clock::Handler;
use super::call_signal::CallSignal;
use super::gathering::{Gathered, first_demand, is_mergeable};
use super::key_order::Sifted;
use super::open_records::OpenRecords;
use super::redelivery::RedeliveryTracker;
use super::reports::{Kind, Receipt};
use super::small_batches::SmallBatches;
use super::started::Started;
use super::{Deliveries, JobKey, Wakes};
use crate::error::Error;
use crate::record::{BatchLimits, ReceivedBatch, RecordId, Undecoded};
use hstreamdb_proto::directives::Directive;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// An application that asks for more for this long before it settles a last attempt collects its records. Later ones
/// are not isolated, because each would cost it that wait.
const MAX_PULL_ISOLATION_WAIT: Duration = Duration::from_millis(250);

/// Records for the application.
#[derive(Debug, Clone)]
pub(in crate::consumer) struct Taken {
    pub key: JobKey,
    pub batch: ReceivedBatch,
    /// Their positions in `batch`.
    pub positions: Range<usize>,
    /// If set, they may start only after [`Deliveries::begin`].
    pub receipt: Option<Receipt>,
}

impl Taken {
    pub fn ids(&self) -> &[RecordId] {
        self.batch.ids().get(self.positions.clone()).unwrap_or_default()
    }

    /// Returns a batch of exactly these records.
    pub fn to_batch(&self) -> ReceivedBatch {
        self.batch.slice(self.positions.clone())
    }
}

/// The result of asking for records.
#[derive(Debug)]
pub(in crate::consumer) enum Take {
    Ready(Taken),
    /// Decode these batches outside the lock, and ask again.
    Decode(Undecoded),
    Wait,
    /// Delivery has ended. The error is returned once.
    End(Option<Error>),
}

/// What a handler asks for.
#[derive(Debug, Clone, Copy)]
pub(in crate::consumer) struct HandlerDemand {
    /// One decoded record instead of a batch.
    pub is_single: bool,
    pub concurrency: usize,
    /// They replace those of the consumer.
    pub limits: BatchLimits,
}

/// A last attempt for which other records wait.
#[derive(Debug, Clone, Copy)]
pub(super) struct Isolation {
    /// `None` while it waits for the running handlers itself.
    key: Option<JobKey>,
    until: Instant,
    /// Since when an application that pulls batches has been asking for more.
    asked_at: Option<Instant>,
}

/// A last attempt that the server would blame for a crash. Until it knows better, other records announce their start.
#[derive(Debug, Clone, Copy)]
struct LoneAttempt {
    /// The receipt for the first later start.
    ended: Option<Receipt>,
}

/// The state of the callers that wait for records.
#[derive(Debug)]
pub(super) struct Waits {
    /// The number of waiting callers.
    pub callers: usize,
    /// The number of calls that the application can run at once.
    pub handlers: usize,
    /// The order and the batch limits of the latest caller.
    pub order: Order,
    pub limits: Option<BatchLimits>,
    /// How long a record waits for a full batch.
    pub fill_wait: Duration,
    /// The records that had arrived by then no longer wait for a full batch.
    pub fill_ended_at: Option<Instant>,
    /// The maximum number of records per call, or 0 if batches follow the appends.
    pub call_records: u64,
    /// The number of records to prefetch per call.
    pub batch_records: usize,
    small_batches: SmallBatches,
    /// The factor for the prefetch limits. It is raised while an idle handler can use none of the buffered records.
    pub reach: usize,
    /// Since when a caller has found no record.
    pub starved_since: Option<Instant>,
    /// Whether the server should learn that the application is waiting.
    pub owes_ready: bool,
    /// Pulled suspects that wait for their receipt, and since when. They outlast a cancelled call.
    pub offer: Option<(Taken, Instant)>,
    pub isolation: Option<Isolation>,
    lone_attempt: Option<LoneAttempt>,
    /// The application collects pulled records before it acknowledges them.
    collects: bool,
    /// The records that have left the buffer.
    pub taken: RedeliveryTracker,
}

impl Waits {
    pub fn new(stated: BatchLimits, prefetch_bytes: usize) -> Self {
        let (starved_since, owes_ready, offer, isolation, collects, taken) = Default::default();
        Waits {
            callers: 0,
            handlers: 1,
            order: Order::None,
            limits: stated.resolve(prefetch_bytes),
            fill_wait: Duration::ZERO,
            fill_ended_at: None,
            call_records: 0,
            batch_records: first_demand(stated),
            small_batches: SmallBatches::default(),
            reach: 1,
            starved_since,
            owes_ready,
            offer,
            isolation,
            lone_attempt: None,
            collects,
            taken,
        }
    }

    /// Whether a last attempt waits for the running calls.
    pub fn awaits_calls(&self) -> bool {
        self.isolation.is_some_and(|isolation| isolation.key.is_none())
    }

    /// Records that a job has ended.
    pub fn retire(&mut self, key: JobKey, wakes: &mut Wakes) {
        self.offer.take_if(|(offer, _)| offer.key == key);
        wakes.all_takers |= self.isolation.is_some();
        if let Some(isolation) = self.isolation.take_if(|isolation| isolation.key == Some(key)) {
            self.collects |= isolation.asked_at.is_some_and(|at| at.elapsed() >= MAX_PULL_ISOLATION_WAIT);
        }
    }
}

impl Deliveries {
    /// Counts a caller that begins or ends its wait for records.
    pub fn set_waiting(&mut self, is_waiting: bool) {
        self.waits.callers = if is_waiting { self.waits.callers + 1 } else { self.waits.callers - 1 };
        self.note_activity();
    }

    pub fn needs_lanes(&self) -> bool {
        // The server gives the consumers of a shared subscription one record of a key at a time, or keeps no order.
        !self.terms.is_some_and(|terms| terms.is_shared || terms.is_unordered)
    }

    /// Returns the records for which handlers run one call at a time.
    pub fn order_of(&self, demand: HandlerDemand) -> Order {
        if !self.needs_lanes() {
            return Order::None;
        }
        // One handler keeps the order of keys without reading them.
        if demand.is_single && demand.concurrency > 1 { Order::Key } else { Order::Shard }
    }

    /// Takes the next job for a handler. It has begun, unless it has a receipt.
    pub fn take(&mut self, demand: HandlerDemand, signal: &Arc<CallSignal>, now: Instant) -> Take {
        if std::mem::replace(&mut self.waits.handlers, demand.concurrency) != demand.concurrency {
            self.wakes.session = true;
        }
        self.state_limits((!demand.is_single).then_some(demand.limits));
        if self.lacks_slot(demand.concurrency, &signal.run.limits) {
            self.waits.starved_since = None;
            return Take::Wait;
        }
        let taken = self.offer(Some((demand, signal)), usize::MAX, now);
        if matches!(taken, Take::Ready(_)) && self.waits.callers > 0 {
            self.wakes.one_taker |= self.buffer.peek(self.waits.order).is_some();
        }
        taken
    }

    /// Takes up to `max` records for an application that pulls them. They stay offered until [`Deliveries::pulled`].
    pub fn pull(&mut self, max: usize, now: Instant) -> Take {
        self.state_limits(Some(BatchLimits::default()));
        self.pull_offer(max, now)
    }

    /// Like [`Deliveries::pull`], for a caller whose time is up. The batch need not be full.
    pub fn pull_now(&mut self, now: Instant) -> Take {
        self.state_limits(Some(BatchLimits::default()));
        let wait = std::mem::take(&mut self.waits.fill_wait);
        let take = self.pull_offer(usize::MAX, now);
        self.waits.fill_wait = wait;
        take
    }

    fn pull_offer(&mut self, max: usize, now: Instant) -> Take {
        if self.is_paused || self.waits.offer.as_ref().is_some_and(|(offer, _)| offer.positions.len() > max) {
            self.return_offer();
        }
        let taken = match self.waits.offer.take() {
            Some((offer, _)) => offer,
            None => match self.offer(None, max, now) {
                Take::Ready(taken) => taken,
                other => return other,
            },
        };
        if taken
            .receipt
            .is_some_and(|receipt| !self.reports.has_received(receipt, now) || self.has_lapsed(now))
        {
            self.waits.offer = Some((taken, now));
            self.tick_soon(now);
            return Take::Wait;
        }
        self.wakes.one_taker |= self.waits.callers > 0 && self.buffer.records() > 0;
        Take::Ready(taken)
    }

    /// Returns whether pulled records that missed their caller may go to the next one. If not, they are taken back.
    pub fn renew_offer(&mut self, key: JobKey, now: Instant) -> bool {
        if self.has_lapsed(now) {
            self.return_job(key);
        }
        self.started.get_mut(key).is_some()
    }

    /// Records that pulled records have reached the application.
    pub fn pulled(&mut self, key: JobKey, now: Instant) {
        let reports_starts = self.kind().reports_starts();
        let Some(job) = self.started.get_mut(key).filter(|job| job.is_offered) else { return };
        (job.is_offered, job.since, job.extended_at) = (false, now, now);
        self.notices.pulled_records += job.open.total();
        if !std::mem::replace(&mut job.is_reported, true) && reports_starts {
            self.reports.push(Kind::Plain(Directive::Started), job.open.runs(), None);
        }
        self.pulled_due = self.pulled_due.or(Some(now));
        self.tick_soon(now);
    }

    /// Makes the timer check the deadlines of the records that no handler has.
    pub(super) fn watch_pulled(&mut self) {
        if self.pulled_due.is_none() {
            let now = Instant::now();
            self.pulled_due = Some(now);
            self.tick_soon(now);
        }
    }

    /// Returns the pulled suspects that wait for a caller to the server.
    pub(super) fn return_offer(&mut self) {
        if let Some((Taken { key, .. }, _)) = self.waits.offer.take() {
            self.return_job(key);
        }
    }

    fn return_job(&mut self, key: JobKey) {
        self.read_keys(|_| true);
        if let Some(job) = self.started.remove(key) {
            self.report(Kind::Plain(Directive::Returned), job.open.runs(), None);
            self.fail_keys(job.open.ids());
            self.retire(key, &job);
        }
    }

    fn offer(
        &mut self,
        handler: Option<(HandlerDemand, &Arc<CallSignal>)>,
        max: usize,
        now: Instant,
    ) -> Take {
        if self.is_closed {
            return Take::End(None);
        }
        if self.has_ended && self.buffer.records() == 0 {
            let error = self.error.take();
            self.is_closed |= error.is_some();
            self.wakes.all_takers = true;
            return Take::End(error);
        }
        if self.is_paused || self.is_isolating(handler.is_none(), now) {
            self.waits.starved_since = None;
            return Take::Wait;
        }
        let demand = handler.map(|(demand, _)| demand);
        let order = demand.map_or(Order::None, |demand| self.order_of(demand));
        let was_unread = !self.may_read();
        self.waits.order = order;
        let taken = loop {
            let has_lapsed = self.has_lapsed(now);
            let Some(candidate) = self.buffer.peek(order).filter(|_| !has_lapsed) else {
                break self.starve(demand.map_or(1, |demand| demand.concurrency), now);
            };
            let is_single =
                max == 1 || candidate.is_parked() || demand.is_some_and(|demand| demand.is_single);
            match if is_single { self.sift_candidate(candidate) } else { self.sift_buffer() } {
                Sifted::Kept => {}
                Sifted::Returned => continue,
                Sifted::Decode(batches) => break Take::Decode(batches),
            }
            if let Some(taken) = self.offer_candidate(candidate, handler, max, now) {
                break taken;
            }
        };
        if !matches!(taken, Take::Decode(_)) {
            self.note_asked(matches!(taken, Take::Ready(_)), now);
        }
        self.wakes.session |= self.is_credit_due() || (was_unread && self.may_read());
        taken
    }

    fn is_isolating(&mut self, is_pull: bool, now: Instant) -> bool {
        let Some(isolation) = self.waits.isolation.as_mut().filter(|isolation| isolation.key.is_some())
        else {
            return false;
        };
        if is_pull {
            isolation.asked_at.get_or_insert(now);
        }
        if now >= isolation.until {
            self.waits.collects |= is_pull;
            self.waits.isolation = None;
        }
        self.waits.isolation.is_some()
    }

    fn starve(&mut self, concurrency: usize, now: Instant) -> Take {
        self.waits.isolation = None;
        self.call.iter_mut().for_each(|call| call.is_recalled = false);
        self.waits.starved_since.get_or_insert(now);
        if self.buffer.records() > 0 {
            self.waits.reach = self.waits.reach.max(concurrency);
        } else {
            self.waits.small_batches.caught_up();
        }
        if self.waits.owes_ready {
            self.tick_soon(now);
        }
        if self.has_ended && self.buffer.records() == 0 { self.offer(None, 1, now) } else { Take::Wait }
    }

    /// Returns `None` if the candidate's records were dropped instead.
    fn offer_candidate(
        &mut self,
        candidate: Candidate,
        handler: Option<(HandlerDemand, &Arc<CallSignal>)>,
        mut max: usize,
        now: Instant,
    ) -> Option<Take> {
        let (batch, since) = self.buffer.batch_of(candidate)?;
        let order = self.waits.order;
        let demand = handler.map(|(demand, _)| demand);
        if self.is_overdue(since, now) {
            let (_, positions, _) = self.buffer.take(candidate, usize::MAX, Order::None)?;
            self.overdue += positions.len() as u64;
            return None;
        }
        if let Some(delay) = self.crashing_delay(batch, now) {
            self.postpone_candidate(candidate, delay);
            return None;
        }
        if demand.is_some_and(|demand| demand.is_single) {
            match batch.content_if_decoded() {
                Some(_) => max = 1,
                None if batch.is_known_unreadable() => {}
                None => return Some(Take::Decode(Undecoded::new(batch.clone(), 0))),
            }
        }
        if let Some(limits) = self.waits.limits.filter(|_| is_mergeable(batch) && !candidate.is_parked()) {
            let records = limits.records.min(max.max(1));
            return match self.gather(
                BatchLimits { records, wait: self.waits.fill_wait, ..limits },
                order,
                now,
            ) {
                Gathered::Parts(parts) => {
                    let (batch, lane) = self.take_parts(parts, order, now)?;
                    let positions = 0..batch.len();
                    self.offer_records(batch, positions, lane, handler, now)
                }
                Gathered::Decode(batches) => Some(Take::Decode(batches)),
                Gathered::Wait(due) => {
                    self.fill_until(due);
                    Some(Take::Wait)
                }
            };
        }
        let is_last = batch.warning() == Some(Directive::LastAttempt);
        if let Some((_, signal)) = handler.filter(|_| is_last && self.has_calls()) {
            let until = now + self.handler_isolation_limit(batch, &signal.run.limits);
            let waiting = Isolation { key: None, until, asked_at: None };
            if now < self.waits.isolation.get_or_insert(waiting).until {
                self.waits.starved_since = None;
                return Some(Take::Wait);
            }
        }
        let (batch, positions, lane) = self.buffer.take(candidate, max, order)?;
        if batch.delivery_number() == 0 {
            batch.set_delivery_number(self.released.deliver(batch.ids()));
        }
        if max == usize::MAX && self.waits.call_records == 0 && !batch.is_redelivered() {
            self.wakes.small_batches |= self.waits.small_batches.count(positions.len(), now);
        }
        let (batch, positions) = self.admit_records(batch, positions, now);
        self.offer_records(batch, positions, lane, handler, now)
    }

    /// Notes that records of one batch have left the buffer. Returns those that the application must receive.
    pub(super) fn admit_records(
        &mut self,
        mut batch: ReceivedBatch,
        mut positions: Range<usize>,
        now: Instant,
    ) -> (ReceivedBatch, Range<usize>) {
        // An earlier delivery may have been acknowledged while this one waited.
        if batch.is_redelivered() && batch.ids()[positions.clone()].iter().any(|id| self.pending_acks.has(id))
        {
            batch = batch.slice(positions).select(|id| !self.pending_acks.has(id));
            positions = 0..batch.len();
        }
        let ids = batch.ids().get(positions.clone()).unwrap_or_default();
        self.waits.taken.note(ids);
        self.handed.iter_mut().for_each(|handed| _ = handed.note(ids));
        if let Some(call) = &mut self.call {
            let period = call.prefetch_period();
            call.taken_records.count(ids.len() as u64, period, now);
            call.taken_batches.count(u64::from(positions.start == 0), period, now);
        }
        (batch, positions)
    }

    /// Makes a job of records that have left the buffer. Returns `None` if there are none.
    fn offer_records(
        &mut self,
        batch: ReceivedBatch,
        positions: Range<usize>,
        lane: Lane,
        handler: Option<(HandlerDemand, &Arc<CallSignal>)>,
        now: Instant,
    ) -> Option<Take> {
        let warning = batch.warning();
        let Some(key) = JobKey::of(&batch, positions.start) else {
            self.buffer.release(lane);
            return None;
        };
        let mut taken = Taken { key, batch, positions, receipt: None };
        let mut job = self.job_of(&taken, handler, lane, now);
        self.waits.isolation = None;
        self.retry_sizes.suspects_record |= warning.is_some();
        self.waits
            .lone_attempt
            .take_if(|lone| lone.ended.is_some_and(|receipt| self.reports.has_received(receipt, now)));
        if warning.is_some() || self.waits.lone_attempt.is_some() {
            let is_alone = warning == Some(Directive::LastAttempt)
                && if handler.is_some() { !self.has_calls() } else { !self.waits.collects };
            if is_alone {
                // An application that collects pulled records must still be able to acknowledge them in time.
                let limit = match handler {
                    Some((_, signal)) => self.handler_isolation_limit(&taken.batch, &signal.run.limits),
                    None => self.isolation_limit() / 2,
                };
                self.waits.isolation = Some(Isolation { key: Some(key), until: now + limit, asked_at: None });
            }
            self.report(
                Kind::Plain(if is_alone { Directive::StartedAlone } else { Directive::Started }),
                job.open.runs(),
                None,
            );
            job.is_reported = true;
            if self.call.as_ref().is_some_and(|call| call.terms.is_some()) {
                (taken.receipt, job.is_offered, self.wakes.session) =
                    (Some(self.reports.request_receipt(now)), true, true);
            }
            if is_alone {
                self.waits.lone_attempt = Some(LoneAttempt { ended: None });
            } else if let Some(lone) = &mut self.waits.lone_attempt {
                lone.ended = lone.ended.or(taken.receipt);
            }
        }
        self.started.insert(key, job);
        if handler.is_none() {
            self.note_pulled(key);
        }
        self.note_taken(now);
        Some(Take::Ready(taken))
    }

    fn job_of(
        &self,
        taken: &Taken,
        handler: Option<(HandlerDemand, &Arc<CallSignal>)>,
        lane: Lane,
        now: Instant,
    ) -> Started {
        Started {
            open: OpenRecords::new(taken.ids()),
            delivery_count: taken.batch.delivery_count(),
            is_crashing: taken.batch.is_crashing(),
            is_offered: handler.is_none(),
            is_reported: false,
            counted: Default::default(),
            since: now,
            extended_at: now,
            max_extension: handler
                .map_or(self.pulled_extension(), |(_, signal)| signal.run.limits.max_extension),
            call: self.calls,
            redelivered: 0,
            begun: Vec::new(),
            unread_keys: self.keeps_key_order().then(|| (taken.batch.clone(), taken.positions.clone())),
            had_keys: false,
            handler: handler.map(|(_, signal)| Handler::new(signal, lane, now)),
        }
    }

    fn has_calls(&self) -> bool {
        !self.started.handled.is_empty()
    }

    pub(super) fn note_taken(&mut self, now: Instant) {
        self.waits.reach = 1;
        self.notices.untaken_since = None;
        if self.waits.callers == 0 {
            self.waits.starved_since = None;
        }
        self.tick_soon(now);
    }

    /// Whether the server is going to redeliver a batch that arrived at `since`. With delivery reports, it keeps the
    /// batches of the current session reserved.
    fn is_overdue(&self, since: Instant, now: Instant) -> bool {
        let is_reserved =
            self.kind().reports_starts() && self.call.as_ref().is_some_and(|call| call.began <= since);
        let began = self.lost_at.map_or(since, |lost_at| lost_at.max(since));
        !is_reserved && self.ack_timeout.is_some_and(|timeout| now >= began + timeout)
    }
}
