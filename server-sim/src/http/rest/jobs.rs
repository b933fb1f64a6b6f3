//! REST endpoints that list, cancel and retry single jobs.

use super::backlog::time;
use super::calls::Calls;
use super::input::{PathParams, QueryParams};
use crate::http::context::HttpContext;
use crate::http::problem::Problem;
use axum::Json;
use axum::http::StatusCode;
use hstreamdb_proto::api::RecordId;
use hstreamdb_proto::management as wire;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(super) fn routes() -> OpenApiRouter<HttpContext> {
    OpenApiRouter::new().routes(routes!(list_jobs)).routes(routes!(cancel_job)).routes(routes!(retry_job))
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
    /// Why it became a dead letter.
    reason: Option<String>,
}

/// Lists the jobs of a queue or another subscription, without using an attempt.
#[utoipa::path(get, path = "/v1/queues/{queue}/jobs", tag = "Queues",
    params(("queue" = String, Path, min_length = 1, max_length = 255), JobSelection),
    responses((status = OK, body = JobPage)))]
async fn list_jobs(
    calls: Calls,
    PathParams(subscription_id): PathParams<String>,
    QueryParams(JobSelection { state, cursor, limit, reason }): QueryParams<JobSelection>,
) -> Result<Json<JobPage>, Problem> {
    let state = match state {
        JobState::Waiting => wire::JobState::Waiting,
        JobState::Scheduled => wire::JobState::Scheduled,
        JobState::Running => wire::JobState::Running,
        JobState::Dead => wire::JobState::Dead,
    };
    let page = calls
        .manage(wire::ListJobsRequest { subscription_id, state: state.into(), cursor, limit, reason })
        .await?;
    let jobs = page.jobs.into_iter().map(|job| JobInfo {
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
    });
    Ok(Json(JobPage { jobs: jobs.collect(), next_cursor: page.next_cursor }))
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
}

/// Cancels a job by the id that its append returned.
///
/// A running attempt continues. Every node must run release 0.9 or later.
#[utoipa::path(post, path = "/v1/queues/{queue}/jobs/{job}/cancel", tag = "Queues",
    params(("queue" = String, Path, min_length = 1, max_length = 255),
        ("job" = String, Path, pattern = "^[0-9]+-[0-9]+-[0-9]+$")),
    responses((status = OK, body = CancelledJob)))]
async fn cancel_job(
    calls: Calls,
    PathParams((subscription_id, job)): PathParams<(String, String)>,
) -> Result<Json<CancelledJob>, Problem> {
    let outcome =
        match calls.manage(wire::CancelJobRequest { subscription_id, id: Some(job_id(&job)?) }).await? {
            wire::CancelJobResponse { was_finished: true, .. } => CancelOutcome::Finished,
            wire::CancelJobResponse { was_delivered: true, .. } => CancelOutcome::Delivered,
            _ => CancelOutcome::Cancelled,
        };
    Ok(Json(CancelledJob { outcome }))
}

/// The result of a retry.
#[derive(Debug, Serialize, ToSchema)]
struct RetriedJob {
    /// The new id of the job.
    id: String,
}

/// Returns one dead job to its queue, by its id in the list of dead jobs.
///
/// It leaves that list, and a later redrive skips it. Every node must run release 0.9 or later.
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
