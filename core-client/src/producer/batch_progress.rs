//! Tracks whether an in-flight batch may have been stored, and its last error.

use super::{outgoing::SharedOutgoing, receipt::withdrawn};
use crate::cluster::UplinkPermit;
use crate::error::{Error, ErrorKind, Result};
use crate::lock::Mutex;
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};
use tokio::sync::Notify;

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

#[derive(Debug)]
pub(super) struct BatchProgress {
    pub outgoing: SharedOutgoing,
    /// Set when the batch is handed to a connection. Cleared when it is known not to be stored.
    maybe_stored: AtomicBool,
    /// The error of the last failed attempt.
    last: Mutex<Option<Error>>,
    of_producer: LastFailure,
    /// The permit for the first attempt.
    permit: Mutex<Option<UplinkPermit>>,
}

impl BatchProgress {
    pub fn new(outgoing: SharedOutgoing, of_producer: &LastFailure, permit: Option<UplinkPermit>) -> Self {
        BatchProgress {
            of_producer: of_producer.clone(),
            permit: Mutex::new(permit),
            outgoing,
            maybe_stored: AtomicBool::new(false),
            last: Mutex::default(),
        }
    }

    /// Returns the permit that the pipeline obtained for the first attempt.
    pub fn take_permit(&self) -> Option<UplinkPermit> {
        self.permit.lock().take()
    }

    /// Marks the batch as possibly stored. Called once an attempt has a node, a call permit and a connection.
    ///
    /// # Errors
    /// `Cancelled` if the attempt contains withdrawn records, and must not be sent.
    pub fn mark_sent(&self) -> Result<()> {
        if !self.outgoing.lock().commit() {
            return Err(withdrawn());
        }
        self.maybe_stored.store(true, Ordering::Release);
        Ok(())
    }

    /// Waits until all records are withdrawn. Never ends once the batch has reached a connection.
    pub async fn withdrawn(&self, withdrawals: &Notify) {
        while !self.outgoing.lock().is_committed {
            // Register before checking, so that no withdrawal is missed.
            let next = withdrawals.notified();
            if self.outgoing.lock().is_exhausted() {
                return;
            }
            next.await;
        }
        std::future::pending().await
    }

    /// Records that no attempt so far has stored the batch.
    pub fn mark_not_stored(&self) {
        self.maybe_stored.store(false, Ordering::Release);
    }

    /// Whether the batch may be stored.
    pub fn is_unclear(&self) -> bool {
        self.maybe_stored.load(Ordering::Acquire)
    }

    /// Marks the refused records as possibly stored, if an attempt that had them may still reach the server.
    pub fn doubt_refusals(&self) {
        if self.is_unclear() {
            self.outgoing.lock().omissions.map_refusals(mark_outcome_unknown);
        }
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

/// Marks the error as that of a batch that may be stored.
pub(super) fn mark_outcome_unknown(error: Error) -> Error {
    error.with_kind(ErrorKind::OutcomeUnknown).with_may_have_been_applied(true)
}
