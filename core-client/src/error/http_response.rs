//! The cause of a call that got a plain HTTP response, usually from a gateway.

use http::StatusCode;
use std::{error::Error as StdError, fmt, sync::Arc};
use tonic::{Code, Status};

/// A response without a gRPC status.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HttpResponse(pub(crate) StatusCode);

impl HttpResponse {
    /// Converts to a status with this source. The codes are those of gRPC's `doc/http-grpc-status-mapping.md`.
    pub(crate) fn into_status(self) -> Status {
        let code = match self.0.as_u16() {
            400 => Code::Internal,
            401 => Code::Unauthenticated,
            403 => Code::PermissionDenied,
            404 => Code::Unimplemented,
            429 | 502..=504 => Code::Unavailable,
            _ => Code::Unknown,
        };
        let mut status = Status::new(code, self.to_string());
        status.set_source(Arc::new(self));
        status
    }

    /// Whether a node may have executed the call. A gateway can fail or time out after it has forwarded the request.
    pub(super) fn may_have_been_applied(self) -> bool {
        self.0 == StatusCode::REQUEST_TIMEOUT || !(self.0.is_client_error() || self.0.is_redirection())
    }
}

impl fmt::Display for HttpResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let advice = match self.0.as_u16() {
            401 | 403 => "a gateway or web server has refused the credentials",
            413 => "raise the gateway's limit on the size of a request body",
            429 => "a gateway limits the rate of calls",
            502..=504 => "a gateway has no node that responds",
            500.. => "read the error log of the gateway",
            _ => "check that the address leads to the client port of a node",
        };
        write!(f, "the response is not gRPC but HTTP {}; {advice}", self.0)
    }
}

impl StdError for HttpResponse {}
