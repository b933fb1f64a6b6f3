//! The timeouts of a stop. They move while a call runs that keeps its records beyond them.

use super::event::StopReport;
use super::shared::{ConsumerShared, Deadlines, MAX_LEAVE_RESERVE};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// The time in which the worker of such a call applies its outcome.
const OUTCOME_TIME: Duration = Duration::from_secs(1);

impl ConsumerShared {
    fn lasting_at(&self) -> Option<Instant> {
        self.with(|deliveries| deliveries.note_lasting_calls(Instant::now()))
    }

    /// Waits for `deadline`, and for `reserve` after the last such call.
    async fn sleep_past_calls(&self, deadline: Instant, reserve: Duration) {
        sleep_until(deadline).await;
        while let Some(end) = self.lasting_at().map(|at| at + reserve).filter(|end| *end > Instant::now()) {
            sleep_until(end).await;
        }
    }

    /// Resolves when the running handlers must be given up.
    pub(super) async fn handlers_time_out(&self, deadline: Instant) {
        self.sleep_past_calls(deadline, OUTCOME_TIME).await;
    }

    /// Resolves when the session must be aborted, and abandons the running handlers.
    pub(super) async fn session_times_out(&self, deadlines: Deadlines) {
        self.sleep_past_calls(deadlines.session, MAX_LEAVE_RESERVE).await;
        // Both deadlines can pass together, and the report must count the handlers that still run.
        if !self.handlers.settled() {
            self.handlers.give_up();
        }
    }

    /// Waits until all runs have ended, and abandons them at their timeout.
    pub(super) async fn settle(&self, deadlines: Deadlines) {
        self.handlers.settle_before(self.handlers_time_out(deadlines.handlers)).await;
    }

    pub(super) fn has_awaited_call(&self) -> bool {
        self.with(|deliveries| deliveries.has_awaited_call(Instant::now()))
    }

    /// Resolves if a stop must return on time although such a call has delayed its end.
    pub(super) async fn interim_report(&self, deadlines: Deadlines) -> StopReport {
        if !self.has_awaited_call() {
            for (deadline, is_last) in [(deadlines.handlers, false), (deadlines.session, true)] {
                sleep_until(deadline).await;
                if self.lasting_at().is_some() && (is_last || !self.handlers.settled()) {
                    let unsent_acks = self.with(|deliveries| {
                        deliveries.pending_acks.unsent() + deliveries.pending_acks.unconfirmed()
                    });
                    let unfinished_handlers = self.handlers.working();
                    return StopReport { unsent_acks, clean: unsent_acks == 0, unfinished_handlers };
                }
            }
        }
        std::future::pending().await
    }
}
