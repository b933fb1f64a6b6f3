//! Converts server errors and store timeouts to the messages that the console shows.

use crate::error::{Class, ServerError};
use crate::http::problem::Problem;
use axum::http::StatusCode;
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
    match error {
        ServerError::Classified { class: Class::StreamNotFound, .. } => gone("stream"),
        ServerError::Classified { class: Class::SubscriptionNotFound, .. } => gone("subscription"),
        ServerError::Classified { class: Class::ConnectorNotFound, .. } => gone("connector"),
        ServerError::Classified { class: Class::QueryNotFound, .. } => gone("query"),
        ServerError::Classified { class: Class::PermissionDenied, extra: Value::String(text) } => {
            Problem::new(StatusCode::FORBIDDEN, text)
        }
        // A full sentence needs no error class in front.
        ServerError::Classified { extra: Value::String(text), .. } if text.contains(' ') => {
            Problem::new(StatusCode::SERVICE_UNAVAILABLE, text)
        }
        error => Problem::new(StatusCode::SERVICE_UNAVAILABLE, &error.to_string()),
    }
}
