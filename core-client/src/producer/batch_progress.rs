//! How far a batch has come, readable while it is on its way.

use crate::error::Error;
use crate::lock::Mutex;
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

/// Why the last try of any batch of a producer failed, until one is stored.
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
    /// Set from when the batch is handed to a connection, until it is known that nothing came of it.
    maybe_stored: AtomicBool,
    /// Why the last try failed.
    last: Mutex<Option<Error>>,
    of_producer: LastFailure,
}

impl BatchProgress {
    pub fn new(of_producer: &LastFailure) -> Self {
        BatchProgress { of_producer: of_producer.clone(), ..BatchProgress::default() }
    }

    /// From here on the batch may be stored. Until a try has a node, a turn and a connection, it is certain that it is not.
    pub fn mark_sent(&self) {
        self.maybe_stored.store(true, Ordering::Release);
    }

    /// Neither the last try nor one before has stored it.
    pub fn mark_not_stored(&self) {
        self.maybe_stored.store(false, Ordering::Release);
    }

    /// Whether the batch may be stored.
    pub fn is_unclear(&self) -> bool {
        self.maybe_stored.load(Ordering::Acquire)
    }

    /// Why the last try failed, if one has.
    pub fn last_failure(&self) -> Option<Error> {
        self.last.lock().clone()
    }

    pub fn failed(&self, error: &Error) {
        self.of_producer.set(Some(error));
        *self.last.lock() = Some(error.clone());
    }
}
