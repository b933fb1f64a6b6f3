//! The rules for single jobs that the clients and the REST API share.

use super::{CancelJobResponse, JobInfo, ListJobsRequest};

/// The warning for a cancellation that has found a dead job.
pub const DEAD_JOB_STAYS: &str =
    "the job is dead, and a redrive would still run it; to prevent that, cancel it with include_dead";
/// The error if [`CancelJobResponse::may_have_missed_dead_job`].
pub const OWNER_IGNORES_DEAD_JOBS: &str = "nothing was cancelled, because the queue's node runs a release before 1.0 and ignores include_dead; upgrade it";

impl CancelJobResponse {
    /// Returns whether the node has cancelled nothing, and has not searched the dead letters.
    pub fn may_have_missed_dead_job(&self) -> bool {
        self.was_finished && self.is_dead.is_none()
    }
}

impl ListJobsRequest {
    /// Returns whether a listed job is in the requested stage. A node before 1.0 lists the others too.
    pub fn has_stage_of(&self, job: &JobInfo) -> bool {
        self.stage.as_ref().is_none_or(|stage| *stage == job.stage)
    }
}
