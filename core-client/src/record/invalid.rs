//! [`InvalidRecord`]: marks the error of a codec that refused a received record.

use std::{error::Error as StdError, fmt, iter};

/// The error of a codec that cannot decode a received record.
///
/// If a handler's error is an `InvalidRecord`, or has one among its sources, the failure has the reason
/// [`Invalid`](crate::FailureReason::Invalid) and is not retried.
#[derive(Debug)]
pub struct InvalidRecord(Box<dyn StdError + Send + Sync>);

impl InvalidRecord {
    /// Wraps the error of a codec or validator.
    pub fn new(error: impl Into<Box<dyn StdError + Send + Sync>>) -> Self {
        InvalidRecord(error.into())
    }

    /// Returns whether `error` or one of its sources is an `InvalidRecord`.
    pub(crate) fn is_cause_of(error: &(dyn StdError + 'static)) -> bool {
        iter::successors(Some(error), |&error| error.source()).any(<dyn StdError>::is::<InvalidRecord>)
    }
}

impl fmt::Display for InvalidRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl StdError for InvalidRecord {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        // The codec's error itself, so that it can be downcast.
        Some(&*self.0)
    }
}
