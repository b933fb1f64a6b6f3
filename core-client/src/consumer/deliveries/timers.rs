//! The transitions that time causes: delayed reports, extensions, timeouts and the lapse of the lease.
//!
//! One coarse timer samples all jobs, so that a record that is handled quickly costs neither a timer nor a report.

use super::Deliveries;
use super::open_records::OpenRecords;
use super::reports::Kind;
use crate::record::RecordId;
use hstreamdb_proto::directives::Directive;
use std::time::Duration;
use tokio::time::Instant;

/// The interval of the timer while there is anything to sample. Records that are acknowledged within it need no report.
const TICK: Duration = Duration::from_millis(50);
/// How long the application waits for records before the server is told.
const IDLE_DELAY: Duration = Duration::from_millis(100);
/// How long pulled records are remembered if the ack timeout is unknown.
const DEFAULT_ACK_TIMEOUT: Duration = Duration::from_secs(600);

impl Deliveries {
    /// Returns when [`Deliveries::tick`] is due.
    pub fn tick_at(&self) -> Option<Instant> {
        self.tick_at
    }

    pub(super) fn tick_soon(&mut self, now: Instant) {
        self.tick_by(now + TICK);
    }

    pub(super) fn tick_by(&mut self, latest: Instant) {
        if self.tick_at.is_none_or(|at| at > latest) {
            (self.tick_at, self.wakes.timer) = (Some(latest), true);
        }
    }

    pub fn tick(&mut self, now: Instant) {
        self.signal_if_lapsed(now);
        self.forget_known_failures();
        self.report_starts();
        self.check_calls(now);
        self.note_lasting_calls(now);
        self.vacate_expired(now);
        if self.pulled_due.is_some_and(|due| due <= now) {
            self.extend_pulled(now);
        }
        // A suspect's attempt is counted, so it must not wait indefinitely for the application to ask again.
        let is_unclaimed =
            |(_, since): &(_, Instant)| self.waits.callers == 0 && now >= *since + self.isolation_limit() / 2;
        if self.waits.offer.as_ref().is_some_and(is_unclaimed) {
            self.return_offer();
        }
        // A handler that waits for the rest of a batch is not idle.
        let is_receiving = self.call.as_ref().is_some_and(|call| call.awaited_bytes > 0);
        let idle_at = self
            .waits
            .starved_since
            .filter(|_| self.waits.owes_ready && !is_receiving)
            .map(|since| since + IDLE_DELAY);
        if idle_at.is_some_and(|at| at <= now) && self.kind().reports_starts() && !self.is_closed {
            self.reports.push_ready();
            (self.waits.owes_ready, self.waits.starved_since) = (false, Some(now));
        }
        self.sample_workload(now);
        // The session also adapts its heartbeat to the started records.
        self.reports.is_due |= !self.reports.is_empty();
        self.wakes.session |= self.reports.is_due || self.terms.is_some_and(|terms| terms.has_strict_order);
        let has_timed_waits =
            self.waits.offer.is_some() || self.waits.isolation.is_some() || self.reports.awaits_receipt();
        self.wakes.all_takers |= has_timed_waits;
        // Callers with different orders share one queue of wake-ups. One that fills a batch sets the timer again.
        self.wakes.one_taker |= self.waits.callers > 0 && self.buffer.records() > 0;
        let is_busy =
            has_timed_waits || !self.started.handled.is_empty() || idle_at.is_some_and(|at| at > now);
        self.tick_at = if is_busy { Some(now + TICK) } else { self.pulled_due };
        self.sample_outlook(now);
    }

    /// Queues the starts of the running handlers.
    pub(super) fn report_starts(&mut self) {
        let reports_starts = self.kind().reports_starts();
        for job in self.started.handled.values_mut().filter(|job| reports_starts && !job.is_offered) {
            if !std::mem::replace(&mut job.is_reported, true) {
                self.reports.push(Kind::Plain(Directive::Started), job.open.runs(), None);
            }
        }
    }

    /// The interval between extensions of an ack deadline. If the ack timeout is unknown, it suits the shortest one.
    pub(super) fn extension_interval(&self) -> Duration {
        self.ack_timeout.unwrap_or(Duration::from_secs(1)) / 3
    }

    /// Whether extensions reach the server now. A new session begins with one for all started records.
    pub(super) fn can_extend(&self) -> bool {
        self.kind().extends_deadlines()
            && self.call.as_ref().is_some_and(|call| call.terms.is_some())
            && !self.reports.is_full()
    }

    /// How long pulled records are remembered after their last extension.
    pub(super) fn pulled_timeout(&self) -> Duration {
        self.ack_timeout.unwrap_or(DEFAULT_ACK_TIMEOUT)
    }

    /// Extends the deadlines of pulled records if the consumer is set to, and forgets those whose deadline has passed.
    fn extend_pulled(&mut self, now: Instant) {
        let interval = self.extension_interval();
        let can_extend = self.can_extend();
        let timeout = self.pulled_timeout();
        let auto_extend = self.auto_extend();
        self.expire_queued(now);
        if self.started.pulled.values().any(|job| job.has_expired(timeout, now)) {
            self.read_keys(|_| false);
        }
        let expired = self.started.remove_pulled(|job| {
            let is_extended = now < job.since + job.max_extension;
            if is_extended && can_extend && !job.is_offered && now >= job.extended_at + interval {
                let extended = job.extended(auto_extend);
                job.extended_at = now;
                self.reports.push(Kind::Plain(Directive::Extend), extended.runs(), None);
            }
            job.has_expired(timeout, now)
        });
        for (_, job) in expired {
            self.retry_sizes.count(job.delivery_count, true);
            // The application may have received some of them again.
            let ids: Vec<RecordId> = job.open.ids().filter(|id| !self.started.contains(id)).collect();
            self.leave_keys(&OpenRecords::new(&ids));
        }
        if can_extend {
            self.extend_waiting_acks();
        }
        let has_waiting_acks = !self.key_order.open.acknowledged().is_empty();
        let has_pulled = !self.started.pulled.is_empty() || self.occupied.has_pulled() || has_waiting_acks;
        // A record that has timed out must not hold back the acknowledgements of the retries in its key.
        let begun = self.started.pulled.values().filter(|job| !job.is_offered);
        let due = begun.map(|job| job.expires_at(timeout)).fold(now + interval / 2, Instant::min);
        self.pulled_due = has_pulled.then(|| due.max(now + TICK));
    }

    /// Signals the running handlers if the lease has lapsed, because another consumer may then receive their records.
    pub(super) fn signal_if_lapsed(&mut self, now: Instant) {
        if self.has_lapsed(now) {
            let running = self.started.handled.values().filter(|job| !job.is_offered);
            running.filter_map(|job| job.handler.as_ref()).for_each(|handler| handler.signal.lose());
        }
    }
}
