//! Messages to the gossip event loop.

use super::envelope::Run;
use super::refusal::Refusal;
use crate::{NodeId, Phase};
use bytes::Bytes;
use std::net::SocketAddr;
use tokio::sync::{mpsc, oneshot};

/// Capacity of the queue. Senders wait while it is full.
const CAPACITY: usize = 64;

/// A message to the event loop.
#[derive(Debug)]
pub(super) enum Message {
    /// Encode the full state for a push to this run.
    Push { to: Run, reply: oneshot::Sender<Bytes> },
    /// Merge the response to a push.
    Pull { packet: Bytes, from: SocketAddr, reply: oneshot::Sender<Result<(), Refusal>> },
    /// Merge another node's push and reply with the full state.
    Exchange { packet: Bytes, from: SocketAddr, reply: oneshot::Sender<Result<Bytes, Refusal>> },
    /// This node's phase has changed.
    Phase(Phase),
    /// This node has a later session in the metadata store.
    Generation(u64),
    /// The session of this run has ended.
    SessionOver(NodeId, u64),
    /// Mark this dead node as permanently gone.
    WriteOff(NodeId),
    /// Leave the cluster. The reply follows the announcements.
    Leave { reply: oneshot::Sender<()> },
}

/// The sending end of the event loop's queue.
#[derive(Debug, Clone)]
pub(super) struct Inbox(mpsc::Sender<Message>);

impl Inbox {
    /// Creates the inbox and its receiver.
    pub(super) fn new() -> (Inbox, mpsc::Receiver<Message>) {
        let (sender, receiver) = mpsc::channel(CAPACITY);
        (Inbox(sender), receiver)
    }

    /// Queues a message, waiting for capacity if necessary.
    pub(super) async fn send(&self, message: Message) {
        // The message is irrelevant once the event loop has ended.
        let _ = self.0.send(message).await;
    }

    /// Sends a request and waits for the reply. Returns `None` if the event loop has ended.
    pub(super) async fn ask<T>(&self, message: impl FnOnce(oneshot::Sender<T>) -> Message) -> Option<T> {
        let (reply, answer) = oneshot::channel();
        self.0.send(message(reply)).await.ok()?;
        answer.await.ok()
    }

    /// Like [`Inbox::ask`], but does not wait for capacity. For callers that can retry.
    ///
    /// # Errors
    /// [`RejectReason`] if the queue is full or the event loop has ended.
    pub(super) async fn ask_now<T>(
        &self,
        message: impl FnOnce(oneshot::Sender<T>) -> Message,
    ) -> Result<T, RejectReason> {
        let (reply, answer) = oneshot::channel();
        self.0.try_send(message(reply)).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => RejectReason::Full,
            mpsc::error::TrySendError::Closed(_) => RejectReason::Closed,
        })?;
        answer.await.map_err(|_| RejectReason::Closed)
    }
}

/// The reason why a message was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RejectReason {
    /// The queue is full.
    Full,
    /// The event loop has ended.
    Closed,
}
