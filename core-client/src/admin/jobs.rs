//! Lists, finds, cancels and retries single jobs.

use crate::{
    client::Client,
    cluster::Target,
    error::Result,
    named_enum::named_enum,
    record::RecordId,
    retry::Operation,
    value::{described, words},
};
use hstreamdb_proto::management::{self as wire, jobs};

named_enum! {
    /// The jobs that [`Client::list_jobs`] returns.
    #[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
    #[non_exhaustive]
    pub enum JobState {
        /// Due, and not with a worker.
        #[default]
        Waiting = "waiting",
        /// Not due yet, because of a delivery time, a back-off or a delay.
        Scheduled = "scheduled",
        /// With a worker.
        Running = "running",
        /// Dead letters that have not been retried or redriven.
        Dead = "dead",
    }
}

impl JobState {
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        Self::VARIANTS.iter().copied().find(|state| state.name() == name)
    }

    fn to_wire(self) -> wire::JobState {
        match self {
            JobState::Waiting => wire::JobState::Waiting,
            JobState::Scheduled => wire::JobState::Scheduled,
            JobState::Running => wire::JobState::Running,
            JobState::Dead => wire::JobState::Dead,
        }
    }
}

named_enum! {
    /// The result of [`Client::cancel_job`].
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    #[non_exhaustive]
    pub enum CancelOutcome {
        /// No worker has received the job, and none will.
        Cancelled = "cancelled",
        /// A worker has or had the job. A running attempt continues, and no other follows.
        Delivered = "delivered",
        /// The job was acknowledged, dead-lettered, removed or cancelled before.
        Finished = "finished",
    }
}

named_enum! {
    /// The state of the job that [`Client::get_job`] has found.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    #[non_exhaustive]
    pub enum JobStatus {
        /// Due, and not with a worker.
        Waiting = "waiting",
        /// Not due yet, because of a delivery time, a back-off or a delay.
        Scheduled = "scheduled",
        /// With a worker.
        Running = "running",
        /// A dead letter that a redrive would return.
        Dead = "dead",
        /// Acknowledged, cancelled or removed.
        Finished = "finished",
    }
}

words! {
    CancelOutcome: CancelOutcome::NAMES;
    JobStatus: JobStatus::NAMES;
}

/// Options for [`Client::cancel_job_with`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
#[must_use]
pub struct CancelJobOptions {
    pub(crate) include_dead: bool,
}

impl CancelJobOptions {
    /// Returns the options of [`Client::cancel_job`].
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets whether a dead job is cancelled too, so that no redrive returns it. By default, it counts as finished.
    pub fn include_dead(self, include_dead: bool) -> Self {
        Self { include_dead }
    }
}

/// Options for [`Client::list_jobs`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
#[must_use]
pub struct ListJobsOptions {
    pub(crate) state: JobState,
    pub(crate) cursor: Option<String>,
    pub(crate) limit: Option<u32>,
    pub(crate) reason: Option<String>,
    pub(crate) stage: Option<String>,
}

impl ListJobsOptions {
    /// Selects the first 100 waiting jobs.
    pub fn new() -> Self {
        Self::default()
    }

    /// Selects the jobs in this state.
    pub fn state(self, state: JobState) -> Self {
        Self { state, ..self }
    }

    /// Continues at the [`next_cursor`](JobPage::next_cursor) of the previous page.
    pub fn cursor(self, cursor: impl Into<String>) -> Self {
        Self { cursor: Some(cursor.into()), ..self }
    }

    /// Sets the most jobs in a page, from 1 to 1,000. The default is 100.
    pub fn limit(self, limit: u32) -> Self {
        Self { limit: Some(limit), ..self }
    }

    /// Selects the dead jobs with this reason. The empty text selects those without one.
    pub fn reason(self, reason: impl Into<String>) -> Self {
        Self { reason: Some(reason.into()), ..self }
    }

    /// Selects one [stage](JobInfo::stage) of the state, such as "delayed" for the scheduled jobs in a back-off.
    pub fn stage(self, stage: impl Into<String>) -> Self {
        Self { stage: Some(stage.into()), ..self }
    }
}

described! {
    /// A part of a list of jobs.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct JobPage {
        /// The jobs, in the order of their ids.
        pub jobs: Vec<JobInfo>,
        /// The cursor of the next page, unless the list has ended. Even an empty page can have one.
        pub next_cursor: Option<String>,
    }
}

described! {
    /// A job in a list. Its key, preview and reason need the right to read its stream.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct JobInfo {
        /// The id with which it is cancelled or retried.
        pub id: RecordId,
        /// For a dead or retried job, the id that its append returned.
        pub original_id: Option<RecordId>,
        /// One of "waiting", "held_back", "rejected", "scheduled", "delayed", "sent", "started", "cancelled" and
        /// "dead". Later servers may add others.
        pub stage: String,
        /// The first 256 bytes of its key.
        pub key: Option<String>,
        /// The first KiB of its payload as text. Binary data is in hexadecimal.
        pub payload_preview: Option<String>,
        /// Size of the whole payload in bytes.
        pub payload_bytes: u32,
        /// Number of attempts that have begun.
        pub attempts: u32,
        /// When it was appended, retried or dead-lettered, in milliseconds since the Unix epoch.
        pub appended_ms: i64,
        /// Its delivery time or the end of its delay, in milliseconds since the Unix epoch.
        pub due_ms: Option<i64>,
        /// Name of the attached consumer that has it.
        pub worker: Option<String>,
        /// The error of its last failed attempt.
        pub reason: Option<String>,
    }
}

described! {
    /// The state of one job. A finished job has only its state and its id.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct JobDetails {
        /// "finished" means that the job was acknowledged, cancelled or removed.
        pub state: JobStatus,
        /// Its current id, which differs for a dead or retried job.
        pub id: RecordId,
        /// Its stage, as in a list of jobs. A job in a back-off is "delayed".
        pub stage: Option<String>,
        /// Number of attempts that have begun since its append or its last redrive.
        pub attempts: Option<u32>,
        /// Its delivery time or the end of its delay, in milliseconds since the Unix epoch.
        pub due_ms: Option<i64>,
        /// Name of the attached consumer that has it.
        pub worker: Option<String>,
        /// The error of its last failed attempt, if the token may read its stream.
        pub reason: Option<String>,
    }
}

fn job_details(id: RecordId, job: Option<wire::JobInfo>) -> JobDetails {
    let Some(job) = job else {
        let state = JobStatus::Finished;
        return JobDetails {
            state,
            id,
            stage: None,
            attempts: None,
            due_ms: None,
            worker: None,
            reason: None,
        };
    };
    let state = match job.state() {
        wire::JobState::Waiting => JobStatus::Waiting,
        wire::JobState::Scheduled => JobStatus::Scheduled,
        wire::JobState::Running => JobStatus::Running,
        wire::JobState::Dead => JobStatus::Dead,
    };
    JobDetails {
        state,
        id: job.id.map_or(id, RecordId::from),
        stage: Some(job.stage),
        attempts: Some(job.attempts),
        due_ms: job.due_ms,
        worker: job.worker,
        reason: job.reason,
    }
}

fn job_info(job: wire::JobInfo) -> JobInfo {
    JobInfo {
        id: job.id.unwrap_or_default().into(),
        original_id: job.original_id.map(RecordId::from),
        stage: job.stage,
        key: job.key,
        payload_preview: job.payload_preview,
        payload_bytes: job.payload_bytes,
        attempts: job.attempts,
        appended_ms: job.appended_ms,
        due_ms: job.due_ms,
        worker: job.worker,
        reason: job.reason,
    }
}

impl Client {
    /// Returns a page of the jobs of a queue or another subscription. It uses none of their attempts.
    ///
    /// # Errors
    /// `NotFound`, `InvalidArgument` for a malformed name or option, `Unimplemented` on an upstream server.
    pub async fn list_jobs(&self, queue: &str, options: ListJobsOptions) -> Result<JobPage> {
        let ListJobsOptions { state, cursor, limit, reason, stage } = options;
        let subscription_id = queue.to_owned();
        let state = state.to_wire().into();
        let request = wire::ListJobsRequest { subscription_id, state, cursor, limit, reason, stage };
        let operation = Operation::read("list jobs");
        let page = self.manage(operation, Some(queue), Target::Subscription(queue), request).await?;
        Ok(JobPage { jobs: page.jobs.into_iter().map(job_info).collect(), next_cursor: page.next_cursor })
    }

    /// Finds a job by the id that its append returned, also if it is dead or was retried.
    ///
    /// # Errors
    /// - `NotFound` if the queue or the job does not exist, or for the id of a duplicate.
    /// - `FailedPrecondition` if the queue has too many redriven jobs or dead letters to search.
    /// - `Unimplemented` on an upstream server.
    pub async fn get_job(&self, queue: &str, id: RecordId) -> Result<JobDetails> {
        let request = wire::GetJobRequest { subscription_id: queue.to_owned(), id: Some(id.to_wire()) };
        let found = self
            .manage(Operation::read("get job"), Some(queue), Target::Subscription(queue), request)
            .await?;
        Ok(job_details(id, found.job))
    }

    /// Cancels a job by the id that its append returned, also if it was retried. The cancellation is durable on return.
    ///
    /// A dead job counts as finished, although a redrive would run it. The client then logs a warning.
    ///
    /// # Errors
    /// - `NotFound` if the queue or the job does not exist, or for the id of a duplicate.
    /// - `FailedPrecondition` if the queue has too many cancellations, or too many redriven jobs to search.
    /// - `Unimplemented` on an upstream server.
    /// - `OutcomeUnknown` if the job may have been cancelled. The call can be repeated.
    pub async fn cancel_job(&self, queue: &str, id: RecordId) -> Result<CancelOutcome> {
        self.cancel_job_with(queue, id, CancelJobOptions::new()).await
    }

    /// Like [`cancel_job`](Client::cancel_job), with options.
    ///
    /// # Errors
    /// Those of [`cancel_job`](Client::cancel_job). To include dead jobs, the token must be allowed to read the
    /// dead-letter stream.
    pub async fn cancel_job_with(
        &self,
        queue: &str,
        id: RecordId,
        options: CancelJobOptions,
    ) -> Result<CancelOutcome> {
        let CancelJobOptions { include_dead } = options;
        let request = wire::CancelJobRequest {
            subscription_id: queue.to_owned(),
            id: Some(id.to_wire()),
            include_dead,
        };
        let operation = Operation::once("cancel job");
        let response = self.manage(operation, Some(queue), Target::Subscription(queue), request).await?;
        if response.is_dead() {
            let text = format!("cancel job {id} of {queue:?}: {}", jobs::DEAD_JOB_STAYS);
            self.cluster.warn_once("include_dead", &text);
        }
        Ok(match response {
            wire::CancelJobResponse { was_finished: true, .. } => CancelOutcome::Finished,
            wire::CancelJobResponse { was_delivered: true, .. } => CancelOutcome::Delivered,
            _ => CancelOutcome::Cancelled,
        })
    }

    /// Runs a job now that is in a back-off or dead. Returns its id, which is new for a dead job.
    ///
    /// # Errors
    /// - `NotFound` if the queue does not exist, or the job is neither in a back-off nor dead.
    /// - `FailedPrecondition` for the id of a dead letter that has been retried or redriven before.
    /// - The other errors of [`get_job`](Client::get_job) and [`redrive_subscription`](Client::redrive_subscription).
    pub async fn retry_job(&self, queue: &str, id: RecordId) -> Result<RecordId> {
        let request = wire::RetryJobRequest { subscription_id: queue.to_owned(), id: Some(id.to_wire()) };
        let retried = self
            .manage(Operation::once("retry job"), Some(queue), Target::Subscription(queue), request)
            .await?;
        Ok(retried.id.unwrap_or_default().into())
    }
}
