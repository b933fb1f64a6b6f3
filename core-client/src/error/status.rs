//! Maps a gRPC status to an error: its kind, whether it is retryable, and whether the call may have been applied.

use super::{
    Error, ErrorKind,
    http_response::HttpResponse,
    transport::{is_truncated, is_unprocessed},
};
use crate::spelling;
use hstreamdb_proto::{
    api::ErrorCode,
    error_body::ErrorBody,
    metadata::{OTHER_CLUSTER, producer_error},
    sql_error::{Diagnosis, released},
};
use std::{borrow::Cow, error::Error as StdError, sync::Arc};
use tonic::Code;

impl Error {
    /// The error for a call that reached a node of another cluster. The node did nothing, and it counts as
    /// unreachable.
    pub(crate) fn other_cluster(operation: impl Into<Cow<'static, str>>) -> Self {
        let advice = "[; if your cluster announces it for a node, map it with {host_mapping}]";
        let mut error = Error::new(ErrorKind::Unavailable, operation)
            .with_message(format!("another cluster answers at this address{}", spelling::advice(advice)))
            .with_transport(true);
        error.inner_mut().other_cluster = true;
        error
    }

    /// Whether a node of another cluster responded.
    pub(crate) fn is_other_cluster(&self) -> bool {
        self.0.other_cluster
    }

    /// Whether a live node has answered that it cannot serve the call now.
    pub(crate) fn asks_for_another_node(&self) -> bool {
        // An error of the token provider has a status too, and is the source.
        let is_response = self.0.status.is_some() && !self.0.transport && self.0.source.is_none();
        is_response && self.kind() == ErrorKind::Unavailable
    }

    /// Converts a failed gRPC call. The status and the server's code determine the kind; the JSON body, if any, has
    /// the details.
    pub(crate) fn from_status(operation: impl Into<Cow<'static, str>>, status: &tonic::Status) -> Self {
        let body = ErrorBody::parse(status.message());
        if status.code() == Code::Unavailable
            && body.as_ref().is_some_and(|body| body.message == OTHER_CLUSTER)
        {
            return Error::other_cluster(operation);
        }
        // An error from this client, such as a token provider failure. The request was never sent.
        let own = status.source().and_then(|source| source.downcast_ref::<Error>());
        let http = status.source().and_then(|source| source.downcast_ref::<HttpResponse>());
        let transport = match http {
            // A gateway that cannot reach a node stands for a failed connection.
            Some(_) => status.code() == Code::Unavailable,
            // A status from a server has no source. A transport failure has one, and its status code varies.
            None => (status.source().is_some() && own.is_none()) || is_truncated(status),
        };
        let kind = match kind_of(status.code(), body.as_ref()) {
            ErrorKind::Timeout => ErrorKind::Timeout,
            _ if transport => ErrorKind::Unavailable,
            kind => kind,
        };
        let mut error = Error::new(kind, operation);
        let inner = error.inner_mut();
        inner.status = Some(status.code() as i32 as u8);
        inner.http_status = http.map(|response| response.0.as_u16());
        inner.transport = transport;
        inner.source = own.map(|error| Arc::new(error.clone()) as _);
        inner.retryable =
            transport || own.is_some_and(Error::is_retryable) || is_retryable(status.code(), body.as_ref());
        inner.may_have_been_applied = match http {
            Some(response) => response.may_have_been_applied(),
            None if transport => !is_unprocessed(status),
            None => is_unclear(status.code(), body.as_ref()),
        };
        inner.sqlstate = Diagnosis::code_in(status.metadata()).map(str::to_owned);
        inner.position = match &inner.sqlstate {
            Some(_) => Diagnosis::position_in(status.metadata()),
            None => released::position(
                body.as_ref().and_then(|body| body.extra.as_str()).unwrap_or(status.message()),
            ),
        };
        match body {
            Some(body) => {
                inner.code = Some(body.error);
                inner.message = body.message;
                if !body.extra.is_null() {
                    inner.extra = Some(body.extra);
                }
            }
            // Only the client produces this code.
            None if status.code() == Code::OutOfRange => {
                inner.message = plain_message(status) + &spelling::advice("[; raise {max_receive_bytes}]");
            }
            None => inner.message = plain_message(status),
        }
        error
    }
}

/// Whether the body reports a routing error, the only `FAILED_PRECONDITION` that a new lookup fixes.
fn is_wrong_server(body: Option<&ErrorBody>) -> bool {
    body.is_some_and(|body| body.error == ErrorCode::WrongServer as i32)
}

fn kind_of(code: Code, body: Option<&ErrorBody>) -> ErrorKind {
    match code {
        Code::Cancelled => ErrorKind::Cancelled,
        Code::InvalidArgument => ErrorKind::InvalidArgument,
        // Servers never send this code. It means that a message exceeds `max_receive_bytes`.
        Code::OutOfRange => ErrorKind::Overloaded,
        Code::DeadlineExceeded => ErrorKind::Timeout,
        Code::NotFound => ErrorKind::NotFound,
        Code::AlreadyExists => ErrorKind::AlreadyExists,
        Code::PermissionDenied => ErrorKind::PermissionDenied,
        Code::ResourceExhausted => ErrorKind::Overloaded,
        Code::FailedPrecondition if is_wrong_server(body) => ErrorKind::Routing,
        Code::FailedPrecondition => ErrorKind::FailedPrecondition,
        Code::Aborted => ErrorKind::FailedPrecondition,
        Code::Unimplemented => ErrorKind::Unimplemented,
        Code::Unavailable => ErrorKind::Unavailable,
        Code::Unauthenticated => ErrorKind::Unauthenticated,
        Code::Ok | Code::Unknown | Code::Internal | Code::DataLoss => ErrorKind::Internal,
    }
}

fn is_retryable(code: Code, body: Option<&ErrorBody>) -> bool {
    match code {
        // A retry does not start a query that is not running.
        Code::Aborted => body.is_none_or(|body| body.error != ErrorCode::QueryNotRunning as i32),
        Code::Unavailable | Code::DeadlineExceeded => true,
        Code::FailedPrecondition => is_wrong_server(body),
        Code::ResourceExhausted => body.is_some_and(|body| body.message == producer_error::TABLE_FULL),
        _ => false,
    }
}

/// Whether a call that ended with this status may have taken effect. A rejected call has not.
fn is_unclear(code: Code, body: Option<&ErrorBody>) -> bool {
    match code {
        Code::Cancelled
        | Code::Unknown
        | Code::DeadlineExceeded
        | Code::Internal
        | Code::OutOfRange
        | Code::DataLoss => true,
        // A body means that the server rejected the call. Without one, the connection may have broken after sending.
        Code::Unavailable => body.is_none(),
        // Likewise. With a body, it is a batch out of sequence, or a subscription that another call is deleting.
        Code::Aborted => body.is_none(),
        _ => false,
    }
}

/// Returns the message of a status without a body. Adds the root cause, which is more useful than "transport error".
fn plain_message(status: &tonic::Status) -> String {
    let mut innermost = None;
    let mut next = status.source();
    while let Some(error) = next {
        innermost = Some(error);
        next = error.source();
    }
    match innermost.map(ToString::to_string) {
        Some(cause) if !status.message().contains(&cause) && !status.message().is_empty() => {
            format!("{}: {cause}", status.message())
        }
        Some(cause) if status.message().is_empty() => cause,
        _ => status.message().to_owned(),
    }
}
