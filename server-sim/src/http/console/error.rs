//! Converts server errors and store timeouts to the messages that the console shows.

use crate::error::{Class, ServerError};
use crate::http::problem::Problem;
use crate::http::rest::status_to_problem;
use axum::http::StatusCode;
use hstream_streams::status::status;
use serde_json::Value;
use std::time::Duration;
use tokio::time::timeout;

/// Timeout for store reads.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);

/// Awaits a call that may read the store. On a timeout the console shows an error instead of hanging.
pub(super) async fn with_store_timeout<T>(
    asked: impl Future<Output = Result<T, ServerError>>,
) -> Result<T, Problem> {
    match timeout(STORE_TIMEOUT, asked).await {
        Ok(answer) => answer.map_err(|error| problem(&error)),
        Err(_) => Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "the store does not answer")),
    }
}

/// Converts a server error to a console message.
pub(super) fn problem(error: &ServerError) -> Problem {
    let gone = |what: &str| {
        Problem::not_found(&format!("There is no {what} of this name. It may have been deleted."))
    };
    let is_sentence = error.subject().is_none();
    match &*error.bare() {
        ServerError::Classified { class: Class::StreamNotFound, .. } => gone("stream"),
        ServerError::Classified { class: Class::SubscriptionNotFound, .. } => gone("subscription"),
        ServerError::Classified { class: Class::ConnectorNotFound, .. } => gone("connector"),
        ServerError::Classified { class: Class::QueryNotFound, .. } => gone("query"),
        ServerError::Classified { class: Class::ShardNotFound, .. } => Problem::not_found(
            "No stream has this shard. Its stream may have been deleted. A redriven record has no page.",
        ),
        ServerError::Classified { class: Class::PermissionDenied, extra: Value::String(text) } => {
            Problem::new(StatusCode::FORBIDDEN, text)
        }
        // A full sentence needs no error class in front.
        ServerError::Classified { extra: Value::String(text), .. } if is_sentence => {
            Problem::new(http_status(error), text)
        }
        error => Problem::new(http_status(error), &error.to_string()),
    }
}

/// Returns the status that the REST API has for an invalid request. Other failures are 503, which the page retries.
fn http_status(error: &ServerError) -> StatusCode {
    match status_to_problem(status(error.clone())).status {
        status if status.is_client_error() && status != StatusCode::TOO_MANY_REQUESTS => status,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}
