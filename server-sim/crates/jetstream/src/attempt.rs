//! The ways in which one attempt to open the store can fail.

use crate::failure::NoResponse;
use crate::open_error::OpenError;

/// The failure of one attempt to open the store.
#[derive(Debug)]
pub(crate) enum AttemptError {
    /// A permanent error.
    Final(OpenError),
    /// A transient failure, usually a missing response.
    Again(String),
    /// A failure that may be transient, with the error to report if it persists.
    Later(OpenError),
}

impl From<OpenError> for AttemptError {
    fn from(error: OpenError) -> Self {
        AttemptError::Final(error)
    }
}

impl From<NoResponse> for AttemptError {
    fn from(lost: NoResponse) -> Self {
        AttemptError::Again(lost.why)
    }
}
