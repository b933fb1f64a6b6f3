//! The measured times of the jobs and transfers of a session.

use std::time::Duration;
use tokio::time::Instant;

/// The least time that jobs count until one has ended. Otherwise a new worker would seem quick, and attract the records
/// of all others.
const FIRST_JOB_TIME: Duration = Duration::from_secs(1);

/// The measurements of one session.
#[derive(Debug, Default)]
pub(super) struct Outlook {
    /// When the application last asked for records, and the number of jobs that it has had since.
    pub asked: Option<(Instant, usize)>,
    /// Decaying sums: the time of recent jobs, and their number.
    pub busy_seconds: f64,
    pub jobs: f64,
    pub has_ended_job: bool,
    /// Since when the oldest call has been waiting for its thread, as of the last tick.
    pub queued_since: Option<Instant>,
    /// When the first piece of the next batch arrived, and how long the last batch took from then.
    pub receiving_since: Option<Instant>,
    pub transfer_time: Duration,
    /// The number of jobs to run before records are prefetched again.
    pub unprefetched_jobs: usize,
    /// A recall within this many jobs follows the last one at once.
    pub trial_jobs: usize,
    pub reported: Option<[Duration; 3]>,
}

impl Outlook {
    pub fn piece_arrived(&mut self, now: Instant) {
        self.receiving_since.get_or_insert(now);
    }

    pub fn batch_arrived(&mut self, now: Instant) {
        self.transfer_time = elapsed(self.receiving_since.take(), now);
    }

    pub fn job_time(&self) -> Duration {
        let mean = Duration::try_from_secs_f64(self.busy_seconds / self.jobs).unwrap_or_default();
        if self.jobs > 0.0 && !self.has_ended_job { mean.max(FIRST_JOB_TIME) } else { mean }
    }
}

pub(super) fn elapsed(since: Option<Instant>, now: Instant) -> Duration {
    since.map_or(Duration::ZERO, |since| now.saturating_duration_since(since))
}
