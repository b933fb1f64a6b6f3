//! Converts server errors and store timeouts to the messages that the console shows.

use crate::error::{Class, ServerError};
use crate::http::problem::Problem;
use axum::http::StatusCode;
use serde_json::Value;
use std::time::Duration;
use tokio::time::timeout;

/// How long the store may take to answer.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);

/// Waits for an answer that the store may be asked for. The page shows what is missing instead of waiting with it.
pub(super) async fn with_store_timeout<T>(
    asked: impl Future<Output = Result<T, ServerError>>,
) -> Result<T, Problem> {
    match timeout(STORE_TIMEOUT, asked).await {
        Ok(answer) => answer.map_err(|error| problem(&error)),
        Err(_) => Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "the store does not answer")),
    }
}

/// What the page says about an error of the server.
pub(super) fn problem(error: &ServerError) -> Problem {
    let gone = |what: &str| Problem::not_found(&format!("There is no {what} of this name, or no more."));
    match error {
        ServerError::Classified { class: Class::StreamNotFound, .. } => gone("stream"),
        ServerError::Classified { class: Class::SubscriptionNotFound, .. } => gone("subscription"),
        ServerError::Classified { class: Class::ConnectorNotFound, .. } => gone("connector"),
        ServerError::Classified { class: Class::QueryNotFound, .. } => gone("query"),
        ServerError::Classified { class: Class::PermissionDenied, extra: Value::String(text) } => {
            Problem::new(StatusCode::FORBIDDEN, text)
        }
        // A sentence is enough.
        ServerError::Classified { extra: Value::String(text), .. } if text.contains(' ') => {
            Problem::new(StatusCode::SERVICE_UNAVAILABLE, text)
        }
        error => Problem::new(StatusCode::SERVICE_UNAVAILABLE, &error.to_string()),
    }
}
