//! Checks what a follower's consumer delivers against a majority of the replicas.
//!
//! The consumer reads one replica, which may have lost stored messages. Whenever it is created, other replicas are
//! therefore asked for the same messages. The lane's position stays back until they have answered, so barriers wait.
//! Tails advance meanwhile.

use super::demux::Demux;
use super::lane::{Lane, SubjectKind};
use crate::agreement::{ReplicaMessage, Selection, Start};
use crate::backoff::REQUEST_BACKOFF;
use futures::future::BoxFuture;
use hstream_store::{LogThrottle, Result, StoreError};

/// Holds a consumer's position back until its view is known to be complete.
pub struct Witness<'a> {
    demux: &'a Demux,
    /// The position up to which the consumer has delivered everything that its replica has.
    delivered: u64,
    state: State<'a>,
}

enum State<'a> {
    Asking(BoxFuture<'a, Vec<ReplicaMessage>>),
    /// The last message of each subject in the other replicas. They wait until the consumer has passed them, so that a
    /// sound consumer still delivers every message in order.
    Answered(Vec<ReplicaMessage>),
    Confirmed,
}

impl<'a> Witness<'a> {
    /// Begins the check of a consumer that was just created on `peer`.
    pub fn new(demux: &'a Demux, peer: String, start: Start) -> Witness<'a> {
        let is_standalone = peer.is_empty();
        let state = if is_standalone {
            State::Confirmed
        } else {
            State::Asking(Box::pin(ask(&demux.lane, peer, start)))
        };
        Witness { demux, delivered: 0, state }
    }

    pub fn is_asking(&self) -> bool {
        matches!(self.state, State::Asking(_))
    }

    /// Resolves when the other replicas have answered, and never again. Cancelling it loses nothing.
    pub async fn answer(&mut self) {
        let State::Asking(asking) = &mut self.state else { return std::future::pending().await };
        self.state = State::Answered(asking.await);
        self.reached(self.delivered);
    }

    /// Records the consumer's position.
    pub fn reached(&mut self, seq: u64) {
        self.delivered = seq;
        if let State::Answered(messages) = &self.state
            && messages.last().is_none_or(|last| last.seq <= seq)
        {
            messages.iter().for_each(|message| self.demux.supplement(message));
            self.state = State::Confirmed;
        }
        if matches!(self.state, State::Confirmed) {
            self.demux.reached(seq);
        }
    }
}

/// Asks the other replicas until they answer.
async fn ask(lane: &Lane, peer: String, start: Start) -> Vec<ReplicaMessage> {
    let mut backoff = REQUEST_BACKOFF;
    let warnings = LogThrottle::default();
    let began = tokio::time::Instant::now();
    loop {
        match ask_once(lane, &peer, start).await {
            Ok(messages) => return messages,
            // An election is normal, and takes less time.
            Err(error) if began.elapsed() > 4 * lane.jetstream.timeout() && warnings.due().is_some() => {
                tracing::warn!(stream = lane.stream, %error, "cannot confirm the tails of the shards; trying again");
            }
            Err(_) => {}
        }
        backoff.wait().await;
    }
}

async fn ask_once(lane: &Lane, peer: &str, start: Start) -> Result<Vec<ReplicaMessage>> {
    let status = lane.replica_set.status().await?;
    if status.configured <= 1 || status.is_being_placed {
        return Ok(Vec::new());
    }
    // Later messages are new to the consumer, so damage cannot hide them.
    let barrier = lane.pass_over(1).await;
    let through =
        barrier.map_err(|error| StoreError::Unreachable(format!("storing a barrier: {error:?}")))?;
    let selection = Selection::headers(&lane.all(), start);
    let listing = lane.replica_set.last_of_each_beside(&status, peer, &selection, through).await?;
    let mut messages = listing.into_newest();
    messages.retain(|message| lane.about(&message.subject) != Some(SubjectKind::Barrier));
    Ok(messages)
}
