//! The ways in which one attempt to open the store can fail.

use crate::failure::Lost;
use crate::open_error::OpenError;

/// What one attempt to open ended with.
#[derive(Debug)]
pub(crate) enum Attempt {
    /// Trying again changes nothing.
    Final(OpenError),
    /// Nobody answered; that may be better later.
    Again(String),
    /// It may be better later, and if not, this is why.
    Later(OpenError),
}

impl From<OpenError> for Attempt {
    fn from(error: OpenError) -> Self {
        Attempt::Final(error)
    }
}

impl From<Lost> for Attempt {
    fn from(lost: Lost) -> Self {
        Attempt::Again(lost.why)
    }
}
