//! Calls that keep their records beyond the timeout of a stop, because their code cannot be ended.

use super::{CallLimits, Deliveries};
use tokio::time::Instant;

impl Deliveries {
    /// Returns the limits of each such call. A call counts until it is overdue or has lost its records.
    fn lasting_calls(&self, now: Instant) -> impl Iterator<Item = &CallLimits> {
        let has_records = !self.has_ended && !self.has_lapsed(now);
        let jobs = self.started.handled.values();
        jobs.filter_map(move |job| {
            let handler = job
                .handler
                .as_ref()
                .filter(|handler| handler.signal.outlasts_stop(self.loses_started_with_lease()))?;
            let run = &handler.signal.run;
            let is_running = !job.is_offered && handler.signal.is_running() && !handler.is_overdue();
            let keeps_job = has_records && !job.has_expired(self.pulled_timeout(), now);
            (is_running && keeps_job && (self.is_closed || run.is_ending())).then_some(&run.limits)
        })
    }

    /// Returns when such a call was last seen running.
    pub fn note_lasting_calls(&mut self, now: Instant) -> Option<Instant> {
        if self.lasting_calls(now).next().is_some() {
            self.lasting_at = Some(now);
        }
        self.lasting_at
    }

    /// Returns whether the caller of a stop waits for such a call.
    pub fn has_awaited_call(&self, now: Instant) -> bool {
        self.lasting_calls(now).any(|limits| limits.stop_waits_for_calls)
    }
}
