//! The authenticated caller of an HTTP request.

use crate::auth::Principal;
use axum::http::HeaderValue;

/// The sender of a request.
#[derive(Debug, Clone)]
pub(crate) struct Caller {
    /// The `authorization` value for gRPC calls made on behalf of the request.
    pub(super) token: Option<HeaderValue>,
    pub(super) principal: Principal,
}

/// An anonymous caller.
impl Default for Caller {
    fn default() -> Caller {
        Caller { token: None, principal: Principal::unknown() }
    }
}
