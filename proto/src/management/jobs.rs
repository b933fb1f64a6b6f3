//! The rules for single jobs that the clients and the REST API share.

/// The warning for a cancellation that has found a dead job.
pub const DEAD_JOB_STAYS: &str =
    "the job is dead, and a redrive would still run it; to prevent that, cancel it with include_dead";
