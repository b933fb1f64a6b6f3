//! Consumer events, states and stop reports, and the sink trait.

use crate::error::Error;
use crate::named_enum::named_enum;
use crate::record::{ReceivedBatch, RecordId};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// An event in the life of a consumer, for logging or display.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum ConsumerEvent {
    /// The consumer has attached to the node that owns the subscription.
    Connected {
        /// The name under which it attached.
        name: String,
        /// The owner as `host:port`, even if another node forwards the session.
        node: String,
    },
    /// The session ended unexpectedly. The consumer will retry.
    Reconnecting {
        /// The cause.
        error: Error,
        /// The delay before the next attempt.
        delay: Duration,
    },
    /// The consumer's name stayed in use, so the consumer continues under a new name.
    Renamed {
        /// The new name.
        name: String,
    },
    /// All or part of a batch was redelivered, after its ack timeout or a lost session.
    Redelivered {
        /// Number of redelivered records.
        records: u64,
        /// How many of them were already acknowledged. Their acknowledgements are resent, and a fully
        /// acknowledged batch is not passed to the application again.
        acked: u64,
    },
    /// A batch failed to decode when the application accessed its records. It can still be acknowledged by
    /// its ids.
    Unreadable {
        /// The id of its first record. The other records follow in the same batch.
        first: Option<RecordId>,
        /// Number of records in the batch.
        records: u64,
        /// The decoding error.
        error: Error,
    },
    /// The subscription was recreated, moved by a seek, or restored to an earlier state while the consumer was
    /// disconnected. The earlier acknowledgements were dropped.
    SubscriptionReplaced,
    /// The consumer has ended. Only listeners receive this event; a sink gets a `closed` call instead.
    Closed {
        /// The final report.
        report: StopReport,
        /// The error that ended the consumer, or `None` if it was stopped.
        error: Option<Error>,
    },
}

impl ConsumerEvent {
    /// Returns the event's name in snake case.
    pub fn name(&self) -> &'static str {
        match self {
            ConsumerEvent::Connected { .. } => "connected",
            ConsumerEvent::Reconnecting { .. } => "reconnecting",
            ConsumerEvent::Renamed { .. } => "renamed",
            ConsumerEvent::Redelivered { .. } => "redelivered",
            ConsumerEvent::Unreadable { .. } => "unreadable",
            ConsumerEvent::SubscriptionReplaced => "subscription_replaced",
            ConsumerEvent::Closed { .. } => "closed",
        }
    }
}

named_enum! {
    /// The lifecycle state of a consumer.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    #[non_exhaustive]
    pub enum ConsumerState {
        /// Connecting to the subscription's owner for the first time.
        Connecting = "connecting",
        /// Attached to the subscription.
        Connected = "connected",
        /// The session was lost. Acknowledgements are kept for the next session.
        Reconnecting = "reconnecting",
        /// Sending the last acknowledgements.
        Stopping = "stopping",
        /// The consumer has ended.
        Closed = "closed",
    }
}

/// The result of stopping a consumer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StopReport {
    /// Number of acknowledgements that the server may not have received. Their records may be redelivered.
    pub unsent_acks: u64,
    /// Whether the server read every acknowledgement and ended the session with OK, or there was nothing to
    /// send.
    pub clean: bool,
    /// Number of handlers that had not ended: those that outlasted the timeout, and overdue ones. Their records may be
    /// redelivered.
    pub unfinished_handlers: u64,
}

/// The application's event callback.
#[derive(Clone)]
pub(super) struct EventListener(Arc<dyn Fn(&ConsumerEvent) + Send + Sync>);

impl EventListener {
    pub fn new(listener: impl Fn(&ConsumerEvent) + Send + Sync + 'static) -> Self {
        EventListener(Arc::new(listener))
    }

    pub fn call(&self, event: &ConsumerEvent) {
        (self.0)(event);
    }
}

impl fmt::Debug for EventListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EventListener").finish_non_exhaustive()
    }
}

/// Receives a consumer's batches, one per credit from [`Consumer::grant`](crate::Consumer::grant).
///
/// The methods run on the client's runtime threads and must not block. `batch` and `closed` never overlap.
pub trait ConsumerSink: Send + Sync {
    /// Receives a batch, which uses one credit.
    fn batch(&self, batch: ReceivedBatch);
    /// Receives the records at these indexes of a batch that exceeds the
    /// [demand in records](super::Consumer::grant_records). The parts of a batch arrive in order.
    ///
    /// By default, the first part passes the whole batch to [`batch`](Self::batch).
    fn part(&self, batch: ReceivedBatch, records: std::ops::Range<usize>) {
        if records.start == 0 {
            self.batch(batch);
        }
    }
    /// Receives an event. Events can arrive at any time, even before the first batch.
    fn event(&self, event: ConsumerEvent);
    /// Called last; no batch follows. `reason` is `None` after a stop, or the error that ended the consumer.
    fn closed(&self, reason: Option<Error>);
}
