//! Lists, finds, cancels and retries single jobs.
//!
//! The calls fail with `WrongServer` on any node but the subscription's owner. The caller then forwards them.

use super::subscriptions::checked;
use crate::auth::Right;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use hstreamdb_proto::api::RecordId;
use hstreamdb_proto::management::{self as wire, JobState};

/// Nodes of release 1.0 cancel or retry a job only if every node has this feature.
pub(crate) const FEATURE: &str = "changes of single jobs";

/// The stages of each state.
const STAGES: [(JobState, &str); 9] = [
    (JobState::Waiting, "waiting"),
    (JobState::Waiting, "held_back"),
    (JobState::Waiting, "rejected"),
    (JobState::Scheduled, "scheduled"),
    (JobState::Scheduled, "delayed"),
    (JobState::Running, "sent"),
    (JobState::Running, "started"),
    (JobState::Running, "cancelled"),
    (JobState::Dead, "dead"),
];

pub(crate) async fn list(node: &Access, request: &wire::ListJobsRequest) -> Result<wire::ListJobsResponse> {
    let subscriptions = checked(node, Right::Describe, &request.subscription_id)?;
    let state = JobState::try_from(request.state).map_err(|_| invalid("the state is unknown"))?;
    if request.reason.is_some() && state != JobState::Dead {
        return Err(invalid("only dead jobs can be selected by their reason; set the state to dead"));
    }
    if let Some(stage) = &request.stage
        && !STAGES.contains(&(state, stage))
    {
        return Err(invalid(&match STAGES.iter().find(|(_, name)| name == stage) {
            Some((of, _)) => {
                let name = format!("{of:?}").to_lowercase();
                format!("jobs in the stage {stage} have the state {name}; set the state to {name}")
            }
            None => format!("the stages are {}", STAGES.map(|(_, name)| name).join(", ")),
        }));
    }
    subscriptions.list_jobs(request, |stream| node.stream(Right::Read, stream).map(drop)).await
}

pub(crate) async fn get(node: &Access, request: &wire::GetJobRequest) -> Result<wire::GetJobResponse> {
    let id = &request.subscription_id;
    let subscriptions = checked(node, Right::Describe, id)?;
    let may_read = |stream: &str| node.stream(Right::Read, stream).is_ok();
    let job = subscriptions.get_job(id, required(request.id)?, may_read).await?;
    Ok(wire::GetJobResponse { job })
}

/// Needs the rights of a seek. To include dead jobs, the caller must also be allowed to read them.
pub(crate) async fn cancel(
    node: &Access,
    request: &wire::CancelJobRequest,
) -> Result<wire::CancelJobResponse> {
    let id = &request.subscription_id;
    let subscriptions = checked(node, Right::Read, id)?;
    let job = required(request.id)?;
    let authorise = |dead_letters: &str| node.consuming(dead_letters).map(drop);
    subscriptions.cancel_job(id, job, request.include_dead, authorise).await
}

/// Needs the rights of a redrive.
pub(crate) async fn retry(node: &Access, request: &wire::RetryJobRequest) -> Result<wire::RetryJobResponse> {
    let id = &request.subscription_id;
    let subscriptions = checked(node, Right::Read, id)?;
    node.subscription(Right::Write, id)?;
    let authorise = |dead_letters: &str| node.consuming(dead_letters).map(drop);
    let retried = subscriptions.retry_job(id, required(request.id)?, authorise).await?;
    Ok(wire::RetryJobResponse { id: Some(retried) })
}

fn required(id: Option<RecordId>) -> Result<RecordId> {
    id.ok_or_else(|| invalid("the id of the job is missing"))
}

fn invalid(text: &str) -> ServerError {
    ServerError::new(Class::InvalidRequest, text)
}
