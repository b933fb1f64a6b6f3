//! The authenticated caller of an HTTP request.

use crate::auth::Principal;
use axum::http::HeaderValue;

/// Who has sent a request.
#[derive(Debug, Clone)]
pub(crate) struct Caller {
    /// The `authorization` of gRPC calls on behalf of the request.
    pub(super) token: Option<HeaderValue>,
    pub(super) principal: Principal,
}

/// One that has shown no token.
impl Default for Caller {
    fn default() -> Caller {
        Caller { token: None, principal: Principal::unknown() }
    }
}
