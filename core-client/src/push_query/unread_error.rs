//! [`UnreadError`]: reports a failed query whose rows the application never reads.

use crate::{
    error::{Error, ErrorKind},
    warning::warn,
};
use std::sync::atomic::{AtomicBool, Ordering};

/// Internal: the error of a query's start, which a binding keeps for the first read. Dropping it unread logs it.
#[doc(hidden)]
#[derive(Debug)]
pub struct UnreadError {
    error: Error,
    is_read: AtomicBool,
}

impl UnreadError {
    /// Keeps an error. A close or a cancellation is never logged, because the application has asked for it.
    pub fn new(error: Error) -> Self {
        let is_read = matches!(error.kind(), ErrorKind::Closed | ErrorKind::Cancelled).into();
        UnreadError { error, is_read }
    }

    /// Returns the error for the application.
    pub fn read(&self) -> Error {
        self.is_read.store(true, Ordering::Relaxed);
        self.error.clone()
    }
}

impl Drop for UnreadError {
    fn drop(&mut self) {
        if !*self.is_read.get_mut() {
            warn(&format!("a statement failed, and its error was never read: {}", self.error));
        }
    }
}
