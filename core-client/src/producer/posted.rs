//! The handle that [`Producer::post`](super::Producer::post) returns.

use super::{shared::ProducerShared, waiting_post::Ticket};
use crate::error::Result;
use std::{
    fmt,
    sync::{Arc, Weak},
};

/// A handle to a [`post`](super::Producer::post). It reports whether the records were accepted, and can
/// cancel them while they wait for capacity.
///
/// Cheap to clone. Dropping it has no effect on the records.
#[derive(Clone)]
pub struct Posted(State);

#[derive(Clone)]
enum State {
    Known(Result<()>),
    Waits(Arc<Ticket>, Weak<ProducerShared>),
}

impl Posted {
    pub(super) fn known(accepted: Result<()>) -> Self {
        Posted(State::Known(accepted))
    }

    pub(super) fn waits(ticket: Arc<Ticket>, producer: Weak<ProducerShared>) -> Self {
        Posted(State::Waits(ticket, producer))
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
        match &self.0 {
            State::Known(accepted) => Some(accepted.clone()),
            State::Waits(ticket, _) => ticket.accepted.get().cloned(),
        }
    }

    /// Waits until [`accepted`](Self::accepted) has a result. Dropping the future only stops the wait.
    ///
    /// # Errors
    /// As for [`accepted`](Self::accepted).
    pub async fn wait(&self) -> Result<()> {
        match &self.0 {
            State::Known(accepted) => accepted.clone(),
            State::Waits(ticket, _) => ticket.accepted.wait().await.clone(),
        }
    }

    /// Cancels the records that still wait for capacity: they fail with `Cancelled` and are not stored.
    ///
    /// Accepted records are still sent. Safe to call repeatedly and from any thread.
    pub fn cancel(&self) {
        if let State::Waits(ticket, producer) = &self.0
            && ticket.accepted.get().is_none()
            && let Some(producer) = producer.upgrade()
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
