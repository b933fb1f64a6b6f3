//! The transitions of a handler's call.
//!
//! ```text
//! queued → running → ended
//!             └→ overdue → ended, or abandoned (`unended`)
//! ```
//!
//! Until its first call begins, a job is only offered. See `docs/decisions/0079-handler-contract.md`.

use super::call_clock::{Clock, Handler};
use super::call_signal::{CallSignal, Limit};
use super::reports::{Kind, Receipt};
use super::started::Started;
use super::{Deliveries, JobKey, Order};
use hstreamdb_proto::directives::Directive;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A worker that notices a time limit this late was kept from running, and so was its call.
const BLOCKED_DELAY: Duration = Duration::from_millis(250);
/// The time that such a call gets to catch up.
const CATCH_UP_TIME: Duration = Duration::from_secs(1);

/// Whether a call may begin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::consumer) enum Begin {
    Now,
    Later,
    /// Its records were taken back, its time is over, or delivery has ended.
    Never,
}

impl Deliveries {
    /// Records that a job's first call waits for its worker or its thread. Until it begins, it can be taken back.
    pub fn queue(&mut self, key: JobKey) {
        if let Some(job) = self.started.handled.get_mut(&key) {
            job.is_offered = true;
        }
    }

    /// Begins the call that has `signal`, if it may begin now. The first call of a job also begins its attempt.
    pub fn begin(
        &mut self,
        key: JobKey,
        signal: &Arc<CallSignal>,
        receipt: Option<Receipt>,
        now: Instant,
    ) -> Begin {
        self.signal_if_lapsed(now);
        let is_fenced = self.is_fenced();
        let has_lapsed = self.has_lapsed(now);
        let Some(job) = self.started.handled.get_mut(&key) else { return Begin::Never };
        // Without extensions, another consumer gets the records after the ack timeout.
        let has_expired = self.ack_timeout.is_some_and(|timeout| match job.max_extension.is_zero() {
            true => !job.is_offered && now >= job.since + timeout,
            false => job.has_expired(timeout, now),
        });
        let Started { handler: Some(handler), is_offered, .. } = job else { return Begin::Never };
        // A consumer that has ended by itself still delivers what it has.
        let is_closed = *is_offered && self.is_closed && !self.has_ended;
        let is_over = handler.signal.is_lost() || handler.signal.exceeded() == Some(Limit::Job);
        if is_closed || is_over || (is_fenced && has_expired) {
            return Begin::Never;
        }
        let was_paused = std::mem::replace(&mut handler.is_paused, self.is_paused);
        let is_unconfirmed =
            has_lapsed || receipt.is_some_and(|receipt| !self.reports.has_received(receipt, now));
        if self.is_paused || (*is_offered && is_unconfirmed) {
            return if self.is_closed { Begin::Never } else { Begin::Later };
        }
        // The time limit starts again after a pause.
        if std::mem::take(is_offered) || (was_paused && !job.max_extension.is_zero()) {
            job.since = now;
        }
        (handler.signal, handler.clock) = (Arc::clone(signal), Clock::Running { since: now });
        Begin::Now
    }

    /// Times out a call whose worker has noticed that it exceeds a limit. If other code has blocked its thread, as a
    /// handler can block an event loop, it gets one chance to catch up.
    pub fn time_out(&mut self, key: JobKey, now: Instant) {
        let Some(Started { handler: Some(handler), .. }) = self.started.handled.get_mut(&key) else { return };
        if let (Clock::Overdue { since, may_catch_up: true }, Some(limit)) =
            (handler.clock, handler.signal.exceeded())
            && now >= since + BLOCKED_DELAY
            && handler.signal.excuse()
        {
            handler.clock = Clock::CatchingUp { limit, until: now + CATCH_UP_TIME };
        }
        handler.signal.time_out_if_due();
    }

    /// Returns whether records wait only because their shards have a running handler.
    pub fn waits_for_shards(&mut self) -> bool {
        self.waits.order == Order::Shard
            && !self.is_paused
            && self.has_buffered_records()
            && self.buffer.peek(Order::Shard).is_none()
    }

    /// Cancels the calls of the runs that are stopping.
    pub fn signal_stop(&mut self) {
        self.handlers().for_each(|handler| _ = handler.signal.pass_on_stop());
    }

    pub(super) fn handlers(&self) -> impl Iterator<Item = &Handler> {
        self.started.handled.values().filter_map(|job| job.handler.as_ref())
    }

    /// Applies the time limits, and extends the deadlines of the records that calls keep.
    pub(super) fn check_calls(&mut self, now: Instant) {
        let interval = self.extension_interval();
        let extends_deadlines = self.kind().extends_deadlines();
        let can_extend = self.can_extend();
        let terms = self.terms.unwrap_or_default();
        for job in self.started.handled.values_mut() {
            let is_overdue = job.handler.as_ref().is_some_and(Handler::is_overdue);
            let holds_keys = is_overdue && job.holds_keys(terms);
            let Some(handler) = &mut job.handler else { continue };
            let is_extended = extends_deadlines && !job.max_extension.is_zero();
            let is_limited = is_extended && !job.is_offered;
            let is_job_over = is_limited && now >= job.since + job.max_extension;
            if is_job_over && handler.is_paused {
                // No call is running, so the records return and the attempt does not fail.
                handler.signal.lose();
                self.wakes.all_takers = true;
                continue;
            }
            if !job.is_offered {
                handler.check_limits(is_job_over, holds_keys, now);
            }
            let keeps_records = match handler.clock {
                Clock::Running { .. } => !is_job_over,
                Clock::CatchingUp { .. } | Clock::Overdue { .. } => true,
                Clock::Abandoned => false,
            };
            let is_due = is_extended && keeps_records && job.is_reported && now >= job.extended_at + interval;
            if can_extend && is_due {
                job.extended_at = now;
                self.reports.push(Kind::Plain(Directive::Extend), job.open.runs(), None);
            }
        }
        self.abandon_calls(Handler::is_abandoned);
    }
}
