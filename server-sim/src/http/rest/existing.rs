//! Answers a request to create a stream or a subscription that may already exist.

use crate::http::problem::Problem;
use axum::http::StatusCode;
use hstreamdb_proto::api::ErrorCode;
use hstreamdb_proto::management::Comparison;

/// Completes a creation. With `if_not_exists`, `compare` decides if the resource exists or the token may not create it.
/// Returns a warning if its settings differ.
///
/// # Errors
/// 409 if the existing resource conflicts with the request, or the error of the creation.
pub(super) async fn accept_existing(
    created: Result<(), Problem>,
    if_not_exists: bool,
    compare: impl Future<Output = Result<Comparison, Problem>>,
) -> Result<Option<String>, Problem> {
    let Err(refusal) = created else { return Ok(None) };
    let exists = [ErrorCode::StreamExists, ErrorCode::SubscriptionExists]
        .map(|code| code as u32)
        .contains(&refusal.code);
    if !(if_not_exists && (exists || refusal.status == StatusCode::FORBIDDEN)) {
        return Err(refusal);
    }
    match compare.await {
        Ok(Comparison::Same) => Ok(None),
        Ok(Comparison::Differs(warning)) => Ok(Some(warning)),
        Ok(Comparison::Conflicts(text)) => Err(Problem::new(StatusCode::CONFLICT, &text)),
        Err(problem) if problem.status.is_client_error() => Err(refusal),
        Err(problem) => Err(problem),
    }
}
