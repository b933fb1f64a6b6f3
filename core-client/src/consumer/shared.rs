//! The state shared by a consumer's handles and its worker task.

use super::deliveries::{Deliveries, DeliveryId, Identity, Refusal};
use super::event::{ConsumerEvent, ConsumerSink, ConsumerState, StopReport};
use super::handler_tracker::HandlerTracker;
use super::idle_probe::sleep_until;
use super::settings::Settings;
use crate::cluster::NodeAddress;
use crate::error::{Error, ErrorKind, Result};
use crate::lock::Mutex;
use crate::metrics::Metrics;
use crate::record::{DecodeWatch, RecordId};
use crate::spelling::advice;
use crate::telemetry::Origin;
use std::collections::BTreeSet;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard, OnceLock};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

const SMALL_BATCHES: &str = "[batches have only a few records although more are waiting; set {batch_max_records} to \
                             receive up to that many at once, or to 1 for single records]";

/// The command for the worker task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Control {
    /// Keep delivering.
    Run,
    /// Wait for handlers, send the acknowledgements and detach.
    Stop(Deadlines),
}

/// The deadlines of a stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Deadlines {
    /// Deadline for running handlers.
    pub handlers: Instant,
    /// Deadline for closing the session.
    pub session: Instant,
}

impl Deadlines {
    /// Reserves a quarter of `timeout`, at most five seconds, for the acknowledgements and the server's
    /// response.
    pub fn after(timeout: Duration) -> Self {
        let session = Instant::now() + timeout;
        Deadlines { handlers: session - (timeout / 4).min(MAX_LEAVE_RESERVE), session }
    }
}

/// Maximum part of the stop timeout that is reserved for closing the session.
pub(super) const MAX_LEAVE_RESERVE: Duration = Duration::from_secs(5);

pub(super) struct ConsumerShared {
    pub subscription: Arc<str>,
    /// A random id that identifies this consumer regardless of its name.
    pub instance: String,
    pub settings: Settings,
    deliveries: Mutex<Deliveries>,
    /// Wakes the callers that wait for records.
    pub available: Notify,
    /// Wakes the callers that wait for the permission to start records, or for the end of delivery.
    pub changed: Notify,
    pub wake_session: Notify,
    pub wake_timer: Notify,
    /// Asks for the status of the subscription to be logged.
    pub stuck: Notify,
    pub control: watch::Sender<Control>,
    pub state: watch::Sender<ConsumerState>,
    pub report: watch::Sender<Option<StopReport>>,
    /// Generation of the pending acknowledgements up to which all have been sent.
    pub flushed: watch::Sender<u64>,
    /// Generation up to which acknowledgements are sent without batching delay.
    pub flush_wanted: AtomicU64,
    pub handlers: HandlerTracker,
    /// The deadlines of the stop that follows a drain, once the drain has begun.
    pub drain: OnceLock<Deadlines>,
    pub metrics: Arc<Metrics>,
    pub redelivered: AtomicU64,
    pub redelivered_acked: AtomicU64,
    pub unreadable: AtomicU64,
    pub handler_failures: AtomicU64,
    /// The warnings about its options that the consumer has logged.
    pub warnings: Mutex<BTreeSet<&'static str>>,
    pub reconnects: AtomicU64,
    /// This consumer's contribution to the gauge of pending acknowledgements.
    pending_gauge_share: Mutex<i64>,
    name: Mutex<String>,
    /// The subscription's stream, once a node has described it.
    pub stream: Mutex<Option<Arc<str>>>,
    /// The node of the latest session.
    pub node: Mutex<Option<NodeAddress>>,
    sink: Option<Arc<dyn ConsumerSink>>,
}

impl fmt::Debug for ConsumerShared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Consumer")
            .field("subscription", &self.subscription)
            .field("name", &self.name())
            .field("state", &*self.state.borrow())
            .finish_non_exhaustive()
    }
}

impl ConsumerShared {
    pub fn new(
        subscription: String,
        name: String,
        settings: Settings,
        sink: Option<Arc<dyn ConsumerSink>>,
        metrics: Arc<Metrics>,
    ) -> Self {
        ConsumerShared {
            subscription: subscription.into(),
            instance: format!("{:032x}", rand::random::<u128>()),
            deliveries: Mutex::new(Deliveries::new(settings.clone())),
            settings,
            available: Notify::new(),
            changed: Notify::new(),
            wake_session: Notify::new(),
            wake_timer: Notify::new(),
            stuck: Notify::new(),
            control: watch::Sender::new(Control::Run),
            state: watch::Sender::new(ConsumerState::Connecting),
            report: watch::Sender::new(None),
            flushed: watch::Sender::new(0),
            flush_wanted: AtomicU64::new(0),
            handlers: HandlerTracker::default(),
            drain: OnceLock::new(),
            metrics,
            redelivered: AtomicU64::new(0),
            redelivered_acked: AtomicU64::new(0),
            unreadable: AtomicU64::new(0),
            handler_failures: AtomicU64::new(0),
            warnings: Mutex::default(),
            reconnects: AtomicU64::new(0),
            pending_gauge_share: Mutex::new(0),
            name: Mutex::new(name),
            stream: Mutex::new(None),
            node: Mutex::new(None),
            sink,
        }
    }

    /// Runs a transition of the state machine, and then wakes the tasks that it concerns.
    pub fn with<T>(&self, transition: impl FnOnce(&mut Deliveries) -> T) -> T {
        let mut deliveries = self.deliveries.lock();
        let had_overdue = deliveries.overdue > 0;
        let result = transition(&mut deliveries);
        self.unlock_and_wake(deliveries, had_overdue);
        result
    }

    /// The part of [`ConsumerShared::with`] that is compiled only once.
    fn unlock_and_wake(&self, mut deliveries: MutexGuard<'_, Deliveries>, had_overdue: bool) {
        let wakes = deliveries.take_wakes();
        let has_overdue = deliveries.overdue > 0;
        let notices = wakes.notices.then(|| deliveries.take_notices());
        drop(deliveries);
        for notice in notices.into_iter().flatten() {
            self.tell(notice);
        }
        if wakes.all_takers {
            self.available.notify_waiters();
            self.changed.notify_waiters();
        } else if wakes.one_taker {
            self.available.notify_one();
        }
        if wakes.session {
            self.wake_session.notify_one();
        }
        if wakes.timer {
            self.wake_timer.notify_one();
        }
        // A program that lacks the option gets no advice.
        if wakes.small_batches
            && let Some(text) = Some(advice(SMALL_BATCHES)).filter(|text| !text.is_empty())
        {
            tracing::warn!(subscription = %self.subscription, "{text}");
        }
        if has_overdue && !had_overdue {
            tracing::warn!(
                subscription = %self.subscription,
                "records waited in this consumer for longer than the ack timeout and are left to be delivered again; \
                 a smaller prefetch_batches leaves them to other consumers"
            );
        }
    }

    pub fn name(&self) -> String {
        self.name.lock().clone()
    }

    pub fn rename(&self, name: String) {
        *self.name.lock() = name;
    }

    /// Returns a function that tells where the records currently come from.
    pub fn origin(self: &Arc<Self>) -> impl Fn() -> Origin + use<> {
        let shared = Arc::clone(self);
        move || {
            let stream = shared.stream.lock().clone();
            let node = shared.node.lock().as_ref().map(|node| (node.host().to_owned(), node.port()));
            Origin {
                subscription: Arc::clone(&shared.subscription),
                stream,
                node,
                span_name: shared.span_name(),
            }
        }
    }

    /// Returns the name of a handler's span.
    pub fn span_name(&self) -> String {
        let stream = self.stream.lock().clone();
        stream.map_or_else(|| "process".to_owned(), |stream| format!("process {stream}"))
    }

    pub fn set_state(&self, state: ConsumerState) {
        self.state.send_if_modified(|current| std::mem::replace(current, state) != state);
    }

    pub fn event(&self, event: ConsumerEvent) {
        match &event {
            // The client logs this once for all its consumers.
            ConsumerEvent::Reconnecting { .. } => {}
            ConsumerEvent::Unreadable { error, .. } => {
                tracing::warn!(subscription = %self.subscription, %error, "a batch cannot be decoded");
            }
            other => tracing::debug!(subscription = %self.subscription, event = ?other, "consumer"),
        }
        self.notify_listener(&event);
        if let Some(sink) = &self.sink {
            sink.event(event);
        }
    }

    /// Notifies the listener but not the sink, which learns of the end through `closed`.
    pub fn notify_listener(&self, event: &ConsumerEvent) {
        // A panic in application code must not end the session.
        if let Some(listener) = &self.settings.listener
            && catch_unwind(AssertUnwindSafe(|| listener.call(event))).is_err()
        {
            tracing::error!(subscription = %self.subscription, "a listener for consumer events panicked");
        }
    }

    /// Whether batches go to a sink.
    pub fn has_sink(&self) -> bool {
        self.sink.is_some()
    }

    /// Updates the gauge of pending acknowledgements.
    pub fn show_pending(&self, pending: u64) {
        let pending = i64::try_from(pending).unwrap_or(i64::MAX);
        let mut shown = self.pending_gauge_share.lock();
        self.metrics.consumer_pending_acks.change(pending - *shown);
        *shown = pending;
    }

    /// Counts and reports an undecodable batch.
    pub fn note_unreadable(&self, ids: &[RecordId], error: &Error) {
        self.unreadable.fetch_add(1, Ordering::Relaxed);
        self.metrics.consumer_unreadable_batches.add(1);
        self.event(ConsumerEvent::Unreadable {
            first: ids.first().copied(),
            records: ids.len() as u64,
            error: error.clone(),
        });
    }

    /// Records the subscription identity that the server reported. If it has changed, all earlier deliveries are void.
    pub fn note_identity(&self, seen: Identity) {
        if self.with(|deliveries| deliveries.note_identity(seen)) {
            self.event(ConsumerEvent::SubscriptionReplaced);
        }
    }

    /// Makes all earlier deliveries void, because the store has gone back to an earlier state.
    pub fn note_replaced(&self) {
        self.with(Deliveries::start_over);
        self.event(ConsumerEvent::SubscriptionReplaced);
    }

    /// Creates an error for this subscription.
    pub fn error(&self, kind: ErrorKind, operation: &'static str) -> Error {
        Error::new(kind, operation).with_resource(&*self.subscription)
    }

    /// Returns the error for an outcome that the state machine has refused.
    pub fn refused(&self, operation: &'static str, refusal: Refusal) -> Error {
        let text = match (refusal, operation) {
            (Refusal::Closed, _) => return closed_for(operation, &self.subscription),
            (Refusal::Full, "ack") => "too many acknowledgements wait for a connection; ack again later",
            (Refusal::Full, _) => "too many reports wait for a connection; try again later",
        };
        self.error(ErrorKind::Overloaded, operation).with_message(text)
    }

    /// See [`Deliveries::ack`].
    pub fn ack(&self, ids: &[RecordId], delivery: Option<DeliveryId>) -> Result<()> {
        if ids.is_empty() {
            return Ok(());
        }
        self.with(|deliveries| deliveries.ack(ids, delivery)).map_err(|refusal| self.refused("ack", refusal))
    }

    /// Stops delivering batches to the application.
    pub fn end_delivery(&self) {
        self.with(Deliveries::close);
    }

    /// Runs the timer of the state machine. Never returns.
    pub async fn tick(&self) {
        loop {
            let due = self.with(|deliveries| deliveries.tick_at());
            tokio::select! {
                () = sleep_until(due) => self.with(|deliveries| deliveries.tick(Instant::now())),
                () = self.wake_timer.notified() => {}
            }
        }
    }

    /// Asks the session to stop; the earliest deadline of all requests applies. No handler starts after this.
    pub fn request_stop(&self, deadlines: Deadlines) {
        self.handlers.request_stop(deadlines.handlers);
        self.end_delivery();
        self.control.send_if_modified(|control| match *control {
            Control::Stop(earlier) if earlier.session <= deadlines.session => false,
            _ => {
                *control = Control::Stop(deadlines);
                true
            }
        });
    }

    /// Waits until the consumer has detached, if it was asked to stop.
    pub async fn left_if_stopping(&self) {
        if *self.control.borrow() != Control::Run {
            let _ = self.report.subscribe().wait_for(Option::is_some).await;
        }
    }

    /// Whether a requested flush is still incomplete.
    pub fn flush_is_wanted(&self) -> bool {
        self.flush_wanted.load(Ordering::Acquire) > *self.flushed.borrow()
    }

    /// Publishes that all acknowledgements up to `generation` have been sent.
    pub fn publish_flushed(&self, generation: u64) {
        self.flushed.send_if_modified(|flushed| {
            let grows = generation > *flushed;
            *flushed = generation.max(*flushed);
            grows
        });
    }
}

/// Returns the error for an acknowledgement, nack or rejection after the consumer has stopped.
pub(super) fn closed_for(operation: &'static str, subscription: &str) -> Error {
    Error::new(ErrorKind::Closed, operation)
        .with_resource(subscription)
        .with_message("the consumer has stopped; the records will be delivered again to the next one")
}

impl DecodeWatch for ConsumerShared {
    fn unreadable(&self, ids: &[RecordId], error: &Error) {
        self.note_unreadable(ids, error);
    }
}
