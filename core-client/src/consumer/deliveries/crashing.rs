//! Keeps records apart that were running at several lost workers, so that the next crash shows its cause.

use super::Deliveries;
use super::buffer::{Candidate, Order};
use super::call_signal::CallLimits;
use super::pending_acks::runs_of;
use super::reports::Kind;
use crate::record::ReceivedBatch;
use hstreamdb_proto::directives::Directive;
use std::time::Duration;
use tokio::time::Instant;

/// A record is postponed by half the time that the other one has run, within these limits.
const MIN_DELAY: Duration = Duration::from_millis(100);
const MAX_DELAY: Duration = Duration::from_secs(10);

impl Deliveries {
    /// Returns the delay for a crashing record, if a handler already has one. Other records then overtake it, so this
    /// needs a lease.
    pub(super) fn crashing_delay(&self, batch: &ReceivedBatch, now: Instant) -> Option<Duration> {
        if !batch.is_crashing() || !self.kind().can_postpone() {
            return None;
        }
        let other = self.started.handled.values().find(|job| job.is_crashing)?;
        Some((now.saturating_duration_since(other.since) / 2).clamp(MIN_DELAY, MAX_DELAY))
    }

    /// Postpones buffered records, which uses no attempt. Another consumer may get them next.
    pub(super) fn postpone_candidate(&mut self, candidate: Candidate, delay: Duration) {
        let Some((batch, positions, _)) = self.buffer.take(candidate, usize::MAX, Order::None) else {
            return;
        };
        for kind in [Kind::Plain(Directive::Started), Kind::Postpone(delay.as_millis() as u64)] {
            self.report(kind, runs_of(batch.ids().get(positions.clone()).unwrap_or_default()), None);
        }
        self.hold_keys_of(&batch.slice(positions));
        // If the other record crashes this worker first, these must not be lost with it.
        (self.reports.is_due, self.wakes.session) = (true, true);
    }

    /// Takes the crashing record out of the buffer that waits for the running calls to end. A recall must leave it
    /// here: moving between busy workers, it would never find one without calls.
    pub(super) fn take_crashing_last_attempt(&mut self) -> Option<ReceivedBatch> {
        let candidate =
            self.buffer.peek(self.waits.order).filter(|_| !self.is_paused && self.waits.awaits_calls())?;
        self.buffer.batch_of(candidate).filter(|(batch, _)| batch.is_crashing())?;
        let (batch, positions, _) = self.buffer.take(candidate, usize::MAX, Order::None)?;
        Some(batch.slice(positions))
    }

    /// Returns how long a handler's last attempt and the other calls wait for each other. For a crashing record, that
    /// covers a whole call.
    pub(super) fn handler_isolation_limit(&self, batch: &ReceivedBatch, limits: &CallLimits) -> Duration {
        match batch.is_crashing() {
            true => limits.max_extension.max(CallLimits::default().max_extension),
            false => self.isolation_limit(),
        }
    }
}
