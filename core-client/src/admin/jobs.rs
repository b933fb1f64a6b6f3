//! Lists, cancels and retries single jobs.

use crate::{
    client::Client,
    cluster::Target,
    error::Result,
    named_enum::named_enum,
    record::RecordId,
    retry::Operation,
    value::{described, words},
};
use hstreamdb_proto::management as wire;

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

words! {
    CancelOutcome: CancelOutcome::NAMES;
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
        /// Why it became a dead letter.
        pub reason: Option<String>,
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
    /// `NotFound`, `InvalidArgument` for a malformed name or option, `Unimplemented` on a server before 0.9.
    pub async fn list_jobs(&self, queue: &str, options: ListJobsOptions) -> Result<JobPage> {
        let ListJobsOptions { state, cursor, limit, reason } = options;
        let subscription_id = queue.to_owned();
        let state = state.to_wire().into();
        let request = wire::ListJobsRequest { subscription_id, state, cursor, limit, reason };
        let page = self
            .manage(Operation::read("list jobs"), Some(queue), Target::Subscription(queue), request)
            .await?;
        Ok(JobPage { jobs: page.jobs.into_iter().map(job_info).collect(), next_cursor: page.next_cursor })
    }

    /// Cancels a job by the id that its append returned. The cancellation is durable on return.
    ///
    /// # Errors
    /// - `NotFound` if the queue or the job does not exist.
    /// - `FailedPrecondition` if a node runs a release before 0.9, or the queue has too many cancellations.
    /// - `Unimplemented` on a server before 0.9.
    /// - `OutcomeUnknown` if the job may have been cancelled. The call can be repeated.
    pub async fn cancel_job(&self, queue: &str, id: RecordId) -> Result<CancelOutcome> {
        let request = wire::CancelJobRequest { subscription_id: queue.to_owned(), id: Some(id.to_wire()) };
        let operation = Operation::once("cancel job");
        Ok(match self.manage(operation, Some(queue), Target::Subscription(queue), request).await? {
            wire::CancelJobResponse { was_finished: true, .. } => CancelOutcome::Finished,
            wire::CancelJobResponse { was_delivered: true, .. } => CancelOutcome::Delivered,
            _ => CancelOutcome::Cancelled,
        })
    }

    /// Returns one dead job to its queue, by its id in the list of dead jobs. Returns the job's new id.
    ///
    /// # Errors
    /// - `NotFound` if the queue or the dead letter does not exist.
    /// - `FailedPrecondition` if it has been retried or redriven before, or a node runs a release before 0.9.
    /// - The other errors of [`redrive_subscription`](Client::redrive_subscription).
    pub async fn retry_job(&self, queue: &str, id: RecordId) -> Result<RecordId> {
        let request = wire::RetryJobRequest { subscription_id: queue.to_owned(), id: Some(id.to_wire()) };
        let retried = self
            .manage(Operation::once("retry job"), Some(queue), Target::Subscription(queue), request)
            .await?;
        Ok(retried.id.unwrap_or_default().into())
    }
}
