//! What the caller of [`Producer::post`](super::Producer::post) gets.

use super::{shared::ProducerShared, waiting_post::Ticket};
use crate::error::Result;
use std::{
    fmt,
    sync::{Arc, Weak},
};

/// Says whether the records of a [`post`](super::Producer::post) were accepted, and takes them back while they wait for room.
///
/// Dropping it changes nothing. Cheap to clone.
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

    /// Whether the records were accepted; `None` while they wait for room. Never waits.
    ///
    /// # Errors
    /// The error is also what the completion is told for these records: `Overloaded` when there is no room and `when_full` does not
    /// wait for it (any longer), or when too much waits already; `InvalidArgument` for a record that flow control can never
    /// admit; `Cancelled` after [`cancel`](Self::cancel); `Closed`. Of a call that passes in parts, some may have been accepted
    /// before: the error says so by `may_have_been_applied`, and the completion tells which.
    pub fn accepted(&self) -> Option<Result<()>> {
        match &self.0 {
            State::Known(accepted) => Some(accepted.clone()),
            State::Waits(ticket, _) => ticket.accepted.get().cloned(),
        }
    }

    /// Waits until [`accepted`](Self::accepted) has an answer. Dropping the future stops the waiting only.
    ///
    /// # Errors
    /// Those of [`accepted`](Self::accepted).
    pub async fn wait(&self) -> Result<()> {
        match &self.0 {
            State::Known(accepted) => accepted.clone(),
            State::Waits(ticket, _) => ticket.accepted.wait().await.clone(),
        }
    }

    /// Takes back what still waits for room: it fails as `Cancelled` and is not stored. What was accepted is sent all the
    /// same. May be called from any thread, and again.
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
