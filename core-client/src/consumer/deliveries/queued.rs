//! Pulled records that wait in a pipeline of the application, which reports when each one begins.
//!
//! A pipeline cannot give a record back, so the server is told that it has started. If it never begins, it is returned,
//! which undoes the attempt.

use super::Deliveries;
use super::open_records::OpenRecords;
use super::started::Started;
use crate::record::RecordId;
use hstreamdb_proto::id_runs::Run;
use std::time::Duration;
use tokio::time::Instant;

/// The longest wait of a record for its begin, unless `auto_extend` is longer.
const MAX_QUEUE_TIME: Duration = Duration::from_secs(600);
/// The defaults of `auto_extend` in a job queue, and otherwise in a pipeline.
const JOB_EXTENSION: Duration = Duration::from_secs(3600);
const PIPELINE_EXTENSION: Duration = Duration::from_secs(600);

fn run_of(id: RecordId) -> Run {
    Run { shard_id: id.shard_id, batch_id: id.batch_id, first: id.batch_index, last: id.batch_index }
}

impl Started {
    /// Returns the open records, except those whose time of begin `is_excluded`.
    fn without_begun(&self, is_excluded: impl Fn(Instant) -> bool) -> OpenRecords {
        let mut open = self.open.clone();
        self.begun.iter().filter(|(_, at)| is_excluded(*at)).for_each(|(id, _)| open.remove(run_of(*id)));
        open
    }

    /// Returns the pulled records whose deadline is still extended. Each gets `auto_extend` from its own begin.
    pub fn extended(&self, auto_extend: Duration) -> OpenRecords {
        self.without_begun(|at| at + auto_extend < self.extended_at)
    }
}

impl Deliveries {
    /// How long the deadline of a pulled record is extended after its begin.
    pub(super) fn auto_extend(&self) -> Duration {
        match self.settings.auto_extend {
            Some(chosen) => chosen,
            None if self.is_job_queue() => JOB_EXTENSION,
            None if self.settings.is_queued => PIPELINE_EXTENSION,
            None => Duration::ZERO,
        }
    }

    fn queue_time(&self) -> Duration {
        if self.settings.is_queued { self.auto_extend().max(MAX_QUEUE_TIME) } else { Duration::ZERO }
    }

    /// How long the deadline of pulled records is extended at most.
    pub(super) fn pulled_extension(&self) -> Duration {
        self.queue_time() + self.auto_extend()
    }

    /// Records that the application's code begins with a queued record.
    pub fn begin_record(&mut self, id: RecordId, now: Instant) {
        // An earlier delivery may have timed out.
        let jobs = self.started.of_batch(id.shard_id, id.batch_id).filter(|(_, job)| job.open.contains(&id));
        if let Some((_, job)) = jobs.max_by_key(|(_, job)| job.since) {
            job.begun.push((id, now));
        }
    }

    /// Returns the records that have waited for too long, and lets the jobs expire that have nothing left to extend.
    pub(super) fn expire_queued(&mut self, now: Instant) {
        let limit = self.queue_time();
        let auto_extend = self.auto_extend();
        self.return_queued(|since| now >= since + limit);
        for job in self.started.pulled.values_mut().filter(|job| !job.begun.is_empty()) {
            if job.extended(auto_extend).is_empty() {
                job.max_extension = Duration::ZERO;
            }
        }
    }

    /// Returns the records that have not begun to the server, if `is_due` accepts the time since which they wait.
    pub(super) fn return_queued(&mut self, is_due: impl Fn(Instant) -> bool) {
        if !self.settings.is_queued {
            return;
        }
        let mut ids = Vec::new();
        for job in self.started.pulled.values().filter(|job| !job.is_offered && is_due(job.since)) {
            ids.extend(job.without_begun(|_| true).ids());
        }
        if !ids.is_empty() {
            self.return_unseen(&ids);
        }
    }
}
