//! The handler of a job, and the clock of its latest call.

use super::buffer::Lane;
use super::call_signal::{CallSignal, Limit};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long an overdue call keeps its records by default, unless their keys wait for it.
const DEFAULT_MAX_OVERDUE: Duration = Duration::from_secs(30);

/// The handler of a job.
#[derive(Debug)]
pub(super) struct Handler {
    /// The signal of its latest call.
    pub signal: Arc<CallSignal>,
    pub lane: Lane,
    /// Whether its next call waits for the end of a pause.
    pub is_paused: bool,
    pub clock: Clock,
}

/// The clock of a job's latest call.
#[derive(Debug, Clone, Copy)]
pub(super) enum Clock {
    Running {
        since: Instant,
    },
    /// The call has reached a limit while its thread was blocked.
    CatchingUp {
        limit: Limit,
        until: Instant,
    },
    Overdue {
        since: Instant,
        may_catch_up: bool,
    },
    /// The call has been overdue for too long to keep its records.
    Abandoned,
}

impl Handler {
    pub fn new(signal: &Arc<CallSignal>, lane: Lane, now: Instant) -> Self {
        let clock = Clock::Running { since: now };
        Handler { signal: Arc::clone(signal), lane, is_paused: false, clock }
    }

    pub fn is_overdue(&self) -> bool {
        matches!(self.clock, Clock::Overdue { .. } | Clock::Abandoned) && self.signal.is_running()
    }

    pub fn is_abandoned(&self) -> bool {
        matches!(self.clock, Clock::Abandoned)
    }

    /// Makes the call overdue, unless it is already.
    pub fn set_overdue(&mut self, now: Instant) {
        self.clock = match self.clock {
            Clock::Running { .. } => Clock::Overdue { since: now, may_catch_up: true },
            Clock::CatchingUp { .. } => Clock::Overdue { since: now, may_catch_up: false },
            overdue => overdue,
        };
    }

    /// Advances the clock, and signals a limit that is exceeded.
    pub fn check_limits(&mut self, is_job_over: bool, holds_keys: bool, now: Instant) {
        let limits = self.signal.run.limits;
        let job_limit = is_job_over.then_some(Limit::Job);
        if !self.signal.is_running() {
            job_limit.into_iter().for_each(|limit| self.signal.exceed(limit));
            return;
        }
        let exceeded = match self.clock {
            Clock::Running { since } => {
                let is_call_over = !limits.call_timeout.is_zero() && now >= since + limits.call_timeout;
                job_limit.or(is_call_over.then_some(Limit::Call))
            }
            Clock::CatchingUp { limit, until } => (now >= until).then_some(limit),
            Clock::Overdue { since, .. } => {
                let max = limits.max_overdue.or((!holds_keys).then_some(DEFAULT_MAX_OVERDUE));
                if max.is_some_and(|max| now >= since + max) {
                    self.clock = Clock::Abandoned;
                }
                None
            }
            Clock::Abandoned => None,
        };
        let Some(limit) = exceeded else { return };
        self.set_overdue(now);
        self.signal.exceed(limit);
        if !limits.is_end_reported {
            self.signal.time_out_if_due();
        }
    }
}
