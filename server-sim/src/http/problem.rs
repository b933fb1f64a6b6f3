//! The JSON error response of the HTTP port.

use axum::Json;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use utoipa::ToSchema;

/// An error as JSON: `{"code": …, "message": "…"}`.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub(crate) struct Problem {
    #[serde(skip)]
    pub(crate) status: StatusCode,
    /// The error code that gRPC clients get, or the HTTP status if there is none.
    pub(crate) code: u32,
    /// One sentence: what is wrong and what to do.
    pub(crate) message: String,
    /// For a SQL statement, PostgreSQL's code for the kind of error, such as `23505` for a duplicate key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) sqlstate: Option<&'static str>,
    /// The place of the error in the statement, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) position: Option<SqlPosition>,
}

/// A place in a statement. Both numbers start at 1, and columns count characters.
#[derive(Debug, Clone, Copy, Serialize, ToSchema)]
pub(crate) struct SqlPosition {
    pub(crate) line: usize,
    pub(crate) column: usize,
}

impl Problem {
    pub(crate) fn new(status: StatusCode, message: &str) -> Problem {
        Problem {
            status,
            code: status.as_u16().into(),
            message: message.to_owned(),
            sqlstate: None,
            position: None,
        }
    }

    pub(crate) fn not_found(message: &str) -> Problem {
        Problem::new(StatusCode::NOT_FOUND, message)
    }

    pub(crate) fn starting(step: &str) -> Problem {
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, &format!("this node is starting: {step}"))
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let status = self.status;
        let mut response = (status, Json(self)).into_response();
        if status == StatusCode::UNAUTHORIZED {
            // Makes browsers prompt for a user name and password, which they send as the token.
            response.headers_mut().insert(
                header::WWW_AUTHENTICATE,
                HeaderValue::from_static("Basic realm=\"hstream\", charset=\"UTF-8\""),
            );
        }
        response
    }
}
