//! REST endpoints that list, find, cancel and retry single jobs.

use super::backlog::time;
use super::calls::Calls;
use super::input::{PathParams, QueryParams};
use crate::http::context::HttpContext;
use crate::http::problem::Problem;
use axum::Json;
use axum::http::StatusCode;
use hstreamdb_proto::api::RecordId;
use hstreamdb_proto::management::{self as wire, jobs};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(super) fn routes() -> OpenApiRouter<HttpContext> {
    OpenApiRouter::new()
        .routes(routes!(list_jobs))
        .routes(routes!(get_job))
        .routes(routes!(cancel_job))
        .routes(routes!(retry_job))
}

#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum JobState {
    #[default]
    Waiting,
    Scheduled,
    Running,
    Dead,
}

#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct JobSelection {
    /// Default: `waiting`. Jobs in a back-off are `scheduled`.
    #[serde(default)]
    #[param(inline)]
    state: JobState,
    /// The `next_cursor` of the previous page.
    cursor: Option<String>,
    /// The most jobs in the page. Default: 100.
    #[param(minimum = 1, maximum = 1000)]
    limit: Option<u32>,
    /// Only dead jobs with this reason. The empty text selects those without one.
    reason: Option<String>,
    /// Only jobs in this stage of the state, such as `delayed` for the scheduled jobs in a back-off.
    stage: Option<String>,
}

/// A part of a list of jobs.
#[derive(Debug, Serialize, ToSchema)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(in crate::http) struct JobPage {
    /// In the order of their ids.
    jobs: Vec<JobInfo>,
    /// Null at the end of the list. Even an empty page can have one.
    next_cursor: Option<String>,
}

/// A job. Its key, preview and reason need the right to read its stream.
#[derive(Debug, Serialize, ToSchema)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct JobInfo {
    id: String,
    /// For a dead or retried job, the id that its append returned.
    original_id: Option<String>,
    /// `waiting`, `held_back`, `rejected`, `scheduled`, `delayed`, `sent`, `started`, `cancelled` or `dead`.
    stage: String,
    /// The first 256 bytes of its key.
    key: Option<String>,
    /// The first KiB of its payload as text. Binary data is in hexadecimal.
    payload_preview: Option<String>,
    payload_bytes: u32,
    /// Number of attempts that have begun.
    attempts: u32,
    /// When it was appended, retried or dead-lettered.
    #[schema(format = DateTime)]
    append_time: Option<String>,
    /// Its delivery time, or the end of its delay.
    #[schema(format = DateTime)]
    due_time: Option<String>,
    /// The attached consumer that has it.
    worker: Option<String>,
    /// The error of its last failed attempt.
    reason: Option<String>,
}

impl From<wire::JobInfo> for JobInfo {
    fn from(job: wire::JobInfo) -> Self {
        JobInfo {
            id: job.id.unwrap_or_default().to_string(),
            original_id: job.original_id.map(|id| id.to_string()),
            stage: job.stage,
            key: job.key,
            payload_preview: job.payload_preview,
            payload_bytes: job.payload_bytes,
            attempts: job.attempts,
            append_time: time(job.appended_ms),
            due_time: job.due_ms.and_then(time),
            worker: job.worker,
            reason: job.reason,
        }
    }
}

/// Lists the jobs of a queue or another subscription, without using an attempt.
#[utoipa::path(get, path = "/v1/queues/{queue}/jobs", tag = "Queues",
    params(("queue" = String, Path, min_length = 1, max_length = 255), JobSelection),
    responses((status = OK, body = JobPage)))]
async fn list_jobs(
    calls: Calls,
    PathParams(subscription_id): PathParams<String>,
    QueryParams(JobSelection { state, cursor, limit, reason, stage }): QueryParams<JobSelection>,
) -> Result<Json<JobPage>, Problem> {
    let state = match state {
        JobState::Waiting => wire::JobState::Waiting,
        JobState::Scheduled => wire::JobState::Scheduled,
        JobState::Running => wire::JobState::Running,
        JobState::Dead => wire::JobState::Dead,
    };
    let request =
        wire::ListJobsRequest { subscription_id, state: state.into(), cursor, limit, reason, stage };
    let page = calls.manage(request).await?;
    let jobs = page.jobs.into_iter();
    Ok(Json(JobPage { jobs: jobs.map(JobInfo::from).collect(), next_cursor: page.next_cursor }))
}

/// `finished`: the job was acknowledged, cancelled or removed.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum JobStatus {
    Waiting,
    Scheduled,
    Running,
    Dead,
    Finished,
}

/// The state of a job. Its reason needs the right to read its stream.
#[derive(Debug, Serialize, ToSchema)]
struct JobDetails {
    state: JobStatus,
    /// Its current id, which differs for a dead or retried job.
    id: String,
    /// As in a list of jobs. Null if it is finished, like all fields below.
    stage: Option<String>,
    /// Number of attempts that have begun.
    attempts: Option<u32>,
    /// Its delivery time, or the end of its delay.
    #[schema(format = DateTime)]
    due_time: Option<String>,
    /// The attached consumer that has it.
    worker: Option<String>,
    /// The error of its last failed attempt.
    reason: Option<String>,
}

/// Finds a job by the id that its append returned, also if it is dead or was retried.
#[utoipa::path(get, path = "/v1/queues/{queue}/jobs/{job}", tag = "Queues",
    params(("queue" = String, Path, min_length = 1, max_length = 255),
        ("job" = String, Path, pattern = "^[0-9]+-[0-9]+-[0-9]+$")),
    responses((status = OK, body = JobDetails)))]
async fn get_job(
    calls: Calls,
    PathParams((subscription_id, id)): PathParams<(String, String)>,
) -> Result<Json<JobDetails>, Problem> {
    let id = job_id(&id)?;
    let job = calls.manage(wire::GetJobRequest { subscription_id, id: Some(id) }).await?.job;
    let state = match job.as_ref().map(wire::JobInfo::state) {
        Some(wire::JobState::Waiting) => JobStatus::Waiting,
        Some(wire::JobState::Scheduled) => JobStatus::Scheduled,
        Some(wire::JobState::Running) => JobStatus::Running,
        Some(wire::JobState::Dead) => JobStatus::Dead,
        None => JobStatus::Finished,
    };
    let stage = job.as_ref().map(|job| job.stage.clone());
    let attempts = job.as_ref().map(|job| job.attempts);
    let job = job.unwrap_or_default();
    Ok(Json(JobDetails {
        state,
        id: job.id.unwrap_or(id).to_string(),
        stage,
        attempts,
        due_time: job.due_ms.and_then(time),
        worker: job.worker,
        reason: job.reason,
    }))
}

/// `cancelled`: no worker has received the job. `delivered`: a worker has or had it, and no further attempt follows.
/// `finished`: nothing was left to cancel.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum CancelOutcome {
    Cancelled,
    Delivered,
    Finished,
}

/// The result of a cancellation.
#[derive(Debug, Serialize, ToSchema)]
struct CancelledJob {
    outcome: CancelOutcome,
    /// Present if the job is dead, and a redrive would still run it.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<&'static str>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct Cancellation {
    /// Whether to exclude a dead job from redrives. Default: `false`.
    #[serde(default)]
    include_dead: bool,
}

/// Cancels a job by the id that its append returned.
///
/// A running attempt continues.
#[utoipa::path(post, path = "/v1/queues/{queue}/jobs/{job}/cancel", tag = "Queues",
    params(("queue" = String, Path, min_length = 1, max_length = 255),
        ("job" = String, Path, pattern = "^[0-9]+-[0-9]+-[0-9]+$"), Cancellation),
    responses((status = OK, body = CancelledJob)))]
async fn cancel_job(
    calls: Calls,
    PathParams((subscription_id, job)): PathParams<(String, String)>,
    QueryParams(Cancellation { include_dead }): QueryParams<Cancellation>,
) -> Result<Json<CancelledJob>, Problem> {
    let request = wire::CancelJobRequest { subscription_id, id: Some(job_id(&job)?), include_dead };
    let response = calls.manage(request).await?;
    let outcome = match response {
        wire::CancelJobResponse { was_finished: true, .. } => CancelOutcome::Finished,
        wire::CancelJobResponse { was_delivered: true, .. } => CancelOutcome::Delivered,
        _ => CancelOutcome::Cancelled,
    };
    Ok(Json(CancelledJob { outcome, warning: response.is_dead().then_some(jobs::DEAD_JOB_STAYS) }))
}

/// The result of a retry.
#[derive(Debug, Serialize, ToSchema)]
struct RetriedJob {
    /// The id under which the job runs. A dead job gets a new one.
    id: String,
}

/// Runs a job now that is in a back-off or dead.
///
/// A later redrive skips it.
#[utoipa::path(post, path = "/v1/queues/{queue}/jobs/{job}/retry", tag = "Queues",
    params(("queue" = String, Path, min_length = 1, max_length = 255),
        ("job" = String, Path, pattern = "^[0-9]+-[0-9]+-[0-9]+$")),
    responses((status = OK, body = RetriedJob)))]
async fn retry_job(
    calls: Calls,
    PathParams((subscription_id, job)): PathParams<(String, String)>,
) -> Result<Json<RetriedJob>, Problem> {
    let retried = calls.manage(wire::RetryJobRequest { subscription_id, id: Some(job_id(&job)?) }).await?;
    Ok(Json(RetriedJob { id: retried.id.unwrap_or_default().to_string() }))
}

fn job_id(text: &str) -> Result<RecordId, Problem> {
    text.parse()
        .map_err(|_| Problem::new(StatusCode::BAD_REQUEST, "the id of a job has the form shard-batch-index"))
}
