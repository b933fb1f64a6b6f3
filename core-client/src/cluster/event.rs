//! Client events: changes to the cluster's nodes and the client's connections.

use super::{
    address::NodeAddress,
    members::{Node, NodeState},
};
use crate::error::Error;
use futures::{Stream, StreamExt};
use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};
use tokio::sync::broadcast;
use tokio_stream::wrappers::{BroadcastStream, errors::BroadcastStreamRecvError};

/// Number of events buffered per subscriber. Older events are dropped and counted.
const CAPACITY: usize = 256;

/// A change in the client's view of the cluster.
#[non_exhaustive]
#[derive(Debug, Clone)]
pub enum ClientEvent {
    /// A node joined the cluster or entered the running state.
    NodeAdded(Node),
    /// The cluster no longer lists a node as running.
    NodeRemoved(Node),
    /// The cluster reports a new state for a node. Precedes any `NodeAdded` or `NodeRemoved` for the same
    /// change.
    NodeStateChanged {
        /// The node, with its new state.
        node: Node,
        /// Its previous state.
        before: NodeState,
    },
    /// A call to a node failed with a transport error. The client prefers other nodes, and probes this one
    /// until it responds (`NodeTrusted`) or the cluster removes it (`NodeRemoved`).
    NodeSuspect {
        /// The node's address.
        address: NodeAddress,
        /// The error of the call.
        error: Error,
    },
    /// A suspect node responded again.
    NodeTrusted {
        /// The node's address.
        address: NodeAddress,
    },
    /// A node responded on a new connection.
    Connected {
        /// The node's address.
        address: NodeAddress,
        /// Number of open connections to the node, including those of consumers and readers.
        connections: usize,
    },
    /// An established connection was closed by either side.
    Disconnected {
        /// The node's address.
        address: NodeAddress,
        /// Number of connections to the node that are still open.
        connections: usize,
    },
    /// No node responded to a refresh of the node list. The client keeps the old list.
    DiscoveryFailed(Error),
    /// The client was closed. Its remaining connections close after this event.
    Closed,
}

/// The client's side of the event channel. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct EventSender(broadcast::Sender<ClientEvent>);

impl EventSender {
    pub(crate) fn new() -> Self {
        EventSender(broadcast::channel(CAPACITY).0)
    }

    /// Sends an event without blocking. Having no subscriber is not an error.
    pub(crate) fn send(&self, event: ClientEvent) {
        let _ = self.0.send(event);
    }

    pub(crate) fn subscribe(&self) -> Events {
        Events { received: BroadcastStream::new(self.0.subscribe()), dropped: 0 }
    }
}

/// A subscription to client events. Use [`next`](Self::next) or the [`Stream`] implementation.
///
/// At most 256 unread events are buffered. A slow subscriber loses the oldest; see [`Events::dropped`].
#[derive(Debug)]
pub struct Events {
    received: BroadcastStream<ClientEvent>,
    dropped: u64,
}

impl Events {
    /// Waits for the next event. Returns `None` once the client has been dropped. Cancel safe.
    pub async fn next(&mut self) -> Option<ClientEvent> {
        StreamExt::next(self).await
    }

    /// Returns the number of events that were dropped because this subscriber fell behind.
    pub fn dropped(&self) -> u64 {
        self.dropped
    }
}

impl Stream for Events {
    type Item = ClientEvent;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<ClientEvent>> {
        loop {
            match ready!(self.received.poll_next_unpin(cx)) {
                Some(Ok(event)) => return Poll::Ready(Some(event)),
                Some(Err(BroadcastStreamRecvError::Lagged(count))) => {
                    self.dropped = self.dropped.saturating_add(count);
                }
                None => return Poll::Ready(None),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn slow_subscriber_drops_and_counts_the_oldest_events() {
        let sender = EventSender::new();
        let mut events = sender.subscribe();
        for _ in 0..CAPACITY + 44 {
            sender.send(ClientEvent::Closed);
        }
        drop(sender);
        let mut seen = 0;
        while events.next().await.is_some() {
            seen += 1;
        }
        assert_eq!((seen, events.dropped()), (CAPACITY, 44));
    }

    #[tokio::test]
    async fn events_are_a_stream_that_ends_with_the_client() {
        let sender = EventSender::new();
        let events = sender.subscribe();
        sender.send(ClientEvent::Closed);
        sender.send(ClientEvent::Closed);
        drop(sender);
        assert_eq!(events.count().await, 2);
    }
}
