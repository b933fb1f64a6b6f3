//! Converts gRPC errors to HTTP errors.

use crate::error::ServerError;
use crate::http::problem::{Problem, SqlPosition};
use axum::http::StatusCode;
use hstream_streams::status::status;
use hstreamdb_proto::api::ErrorCode;
use hstreamdb_proto::error_body::ErrorBody;
use hstreamdb_proto::sql_error::Diagnosis;
use serde_json::Value;
use tonic::{Code, Status};

/// The fields of gRPC requests that have another name in the REST API.
const REST_FIELDS: [(&str, &str); 6] = [
    ("ackTimeoutSeconds", "ack_timeout_seconds"),
    ("ack_timeout_secs", "ack_timeout_seconds"),
    ("backlogDuration", "backlog_duration"),
    ("maxUnackedRecords", "max_unacked_records"),
    ("replicationFactor", "replication_factor"),
    ("shardCount", "shard_count"),
];

/// Converts a gRPC status to an HTTP status, an error code and a message.
pub(in crate::http) fn status_to_problem(status: Status) -> Problem {
    let Some(body) = ErrorBody::parse(status.message()) else {
        return Problem::new(http_status(status.code()), status.message());
    };
    let message = match &body.extra {
        Value::Null => body.message.clone(),
        Value::String(extra) => format!("{}: {}", body.message, with_rest_field(extra)),
        extra => format!("{}: {extra}", body.message),
    };
    let http = match body.code() {
        // The resource moved between the lookup and the call.
        Some(ErrorCode::WrongServer) => StatusCode::SERVICE_UNAVAILABLE,
        Some(ErrorCode::SubscriptionCreationOnNonExistentStream | ErrorCode::ConnectorUnimplemented) => {
            StatusCode::NOT_FOUND
        }
        _ => http_status(status.code()),
    };
    let problem = Problem::new(http, &message);
    // Many error classes share the code 0.
    match u32::try_from(body.error) {
        Ok(code) if code != 0 => Problem { code, ..problem },
        _ => problem,
    }
}

/// Converts an error that has not passed gRPC in the same way.
pub(super) fn error_to_problem(error: ServerError) -> Problem {
    status_to_problem(status(error))
}

/// Like [`status_to_problem`], with the SQLSTATE and the position.
pub(super) fn sql_status_to_problem(status: Status) -> Problem {
    let diagnosis = Diagnosis::read(status.metadata());
    let position =
        diagnosis.and_then(|known| known.position).map(|(line, column)| SqlPosition { line, column });
    Problem { sqlstate: diagnosis.map(|known| known.state.code()), position, ..status_to_problem(status) }
}

pub(super) fn sql_problem(error: ServerError) -> Problem {
    sql_status_to_problem(status(error))
}

/// Renames the field in a message of the form `FIELD is VALUE…`.
fn with_rest_field(text: &str) -> String {
    let renamed = text.split_once(" is ").and_then(|(field, rest)| {
        let (_, name) = REST_FIELDS.iter().find(|(grpc, _)| *grpc == field)?;
        Some(format!("{name} is {rest}"))
    });
    renamed.unwrap_or_else(|| text.to_owned())
}

fn http_status(code: Code) -> StatusCode {
    match code {
        Code::InvalidArgument | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::FailedPrecondition | Code::Aborted => StatusCode::CONFLICT,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable | Code::Cancelled => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::Ok | Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::Class;

    #[test]
    fn grpc_errors_map_to_http_status_code_and_message() {
        for (error, http, code, message) in [
            (ServerError::new(Class::StreamNotFound, "s1"), 404, 200, "StreamNotFound: s1"),
            (ServerError::new(Class::StreamExists, "s1"), 409, 201, "StreamExists: s1"),
            (ServerError::new(Class::NonExistentStream, "s1"), 404, 302, "NonExistentStream: s1"),
            (ServerError::new(Class::WrongServer, "moved"), 503, 800, "WrongServer: moved"),
            (ServerError::new(Class::InvalidRequest, "x is 1"), 400, 400, "InvalidRequest: x is 1"),
            (
                ServerError::new(Class::EmptyBatchedRecord, Value::Null),
                400,
                206,
                "BatchedRecord shouldn't be Nothing",
            ),
            (ServerError::plain(Code::Unavailable, "later"), 503, 503, "later"),
        ] {
            let problem = status_to_problem(status(error));
            assert_eq!(
                (problem.status.as_u16(), problem.code, problem.message.as_str()),
                (http, code, message)
            );
        }
    }
}
