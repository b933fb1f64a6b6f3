//! Tracks whether an in-flight batch may have been stored, and its last error.

use crate::cluster::UplinkPermit;
use crate::error::Error;
use crate::lock::Mutex;
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

/// The error of a producer's most recent failed attempt. Cleared when a batch is stored.
#[derive(Debug, Clone, Default)]
pub(super) struct LastFailure(Arc<Mutex<Option<Error>>>);

impl LastFailure {
    pub fn get(&self) -> Option<Error> {
        self.0.lock().clone()
    }

    pub fn set(&self, error: Option<&Error>) {
        *self.0.lock() = error.cloned();
    }
}

#[derive(Debug, Default)]
pub(super) struct BatchProgress {
    /// Set when the batch is handed to a connection. Cleared when it is known not to be stored.
    maybe_stored: AtomicBool,
    /// The error of the last failed attempt.
    last: Mutex<Option<Error>>,
    of_producer: LastFailure,
    /// The permit for the first attempt.
    permit: Mutex<Option<UplinkPermit>>,
}

impl BatchProgress {
    pub fn new(of_producer: &LastFailure, permit: Option<UplinkPermit>) -> Self {
        BatchProgress {
            of_producer: of_producer.clone(),
            permit: Mutex::new(permit),
            ..BatchProgress::default()
        }
    }

    /// Returns the permit that the pipeline obtained for the first attempt.
    pub fn take_permit(&self) -> Option<UplinkPermit> {
        self.permit.lock().take()
    }

    /// Marks the batch as possibly stored. Called once an attempt has a node, a call permit and a connection.
    pub fn mark_sent(&self) {
        self.maybe_stored.store(true, Ordering::Release);
    }

    /// Records that no attempt so far has stored the batch.
    pub fn mark_not_stored(&self) {
        self.maybe_stored.store(false, Ordering::Release);
    }

    /// Whether the batch may be stored.
    pub fn is_unclear(&self) -> bool {
        self.maybe_stored.load(Ordering::Acquire)
    }

    /// Returns the error of the last failed attempt.
    pub fn last_failure(&self) -> Option<Error> {
        self.last.lock().clone()
    }

    pub fn failed(&self, error: &Error) {
        self.of_producer.set(Some(error));
        *self.last.lock() = Some(error.clone());
    }
}
