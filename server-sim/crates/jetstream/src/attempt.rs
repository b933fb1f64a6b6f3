//! The ways in which one attempt to open the store can fail.

use crate::failure::NoResponse;
use crate::open_error::OpenError;

/// What one attempt to open ended with.
#[derive(Debug)]
pub(crate) enum AttemptError {
    /// Trying again changes nothing.
    Final(OpenError),
    /// Nobody answered; that may be better later.
    Again(String),
    /// It may be better later, and if not, this is why.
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
