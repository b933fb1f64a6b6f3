//! The handle that [`Producer::post`](super::Producer::post) returns.

use super::{outcome::Call, shared::ProducerShared, waiting_post::Ticket};
use crate::error::Result;
use std::{
    fmt,
    sync::{Arc, Weak},
};

/// A handle to a [`post`](super::Producer::post). It reports whether the records were accepted, and can
/// withdraw them until they are sent.
///
/// Cheap to clone. Dropping it has no effect on the records.
#[derive(Clone)]
pub struct Posted {
    acceptance: Acceptance,
    pub(super) call: Weak<Call>,
    pub(super) producer: Weak<ProducerShared>,
}

#[derive(Clone)]
pub(super) enum Acceptance {
    Known(Result<()>),
    Waits(Arc<Ticket>),
}

impl Posted {
    pub(super) fn new(producer: &Arc<ProducerShared>, call: Weak<Call>, acceptance: Acceptance) -> Self {
        Posted { acceptance, call, producer: Arc::downgrade(producer) }
    }

    /// Returns whether the records were accepted, or `None` while they wait for capacity. Never waits.
    ///
    /// # Errors
    /// The completion receives the same error for these records. `Overloaded` if no capacity is available
    /// within the wait that `when_full` allows, or if the queue is full. `InvalidArgument` if a record
    /// exceeds the flow-control limit. `Cancelled` after [`cancel`](Self::cancel). `Closed` if the producer
    /// is closed.
    ///
    /// If the call was split into parts, earlier parts may have been accepted. `may_have_been_applied` is
    /// then true, and the completion reports which records were stored.
    pub fn accepted(&self) -> Option<Result<()>> {
        match &self.acceptance {
            Acceptance::Known(accepted) => Some(accepted.clone()),
            Acceptance::Waits(ticket) => ticket.accepted.get().cloned(),
        }
    }

    /// Waits until [`accepted`](Self::accepted) has a result. Dropping the future only stops the wait.
    ///
    /// # Errors
    /// As for [`accepted`](Self::accepted).
    pub async fn wait(&self) -> Result<()> {
        match &self.acceptance {
            Acceptance::Known(accepted) => accepted.clone(),
            Acceptance::Waits(ticket) => ticket.accepted.wait().await.clone(),
        }
    }

    /// Cancels the records that still wait for capacity: they fail with `Cancelled` and are not stored.
    ///
    /// Accepted records are still sent; [`withdraw`](Self::withdraw) takes those back too.
    /// Safe to call repeatedly and from any thread.
    pub fn cancel(&self) {
        if let Acceptance::Waits(ticket) = &self.acceptance
            && ticket.accepted.get().is_none()
            && let Some(producer) = self.producer.upgrade()
        {
            producer.take_back(ticket);
        }
    }
}

impl fmt::Debug for Posted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Posted").field("accepted", &self.accepted()).finish_non_exhaustive()
    }
}
