//! The state shared by a consumer's handles and its worker task.

use super::backlog::QueuedBatch;
use super::event::{ConsumerEvent, ConsumerSink, ConsumerState, StopReport};
use super::handler_tracker::HandlerTracker;
use super::identity::Identity;
use super::pending_acks::{PendingAcks, PendingAcksFull};
use super::prefetch::Prefetch;
use super::redelivery::{OpenRecords, RedeliveryTracker};
use super::released::{DeliveryId, ReleasedRecords};
use super::reports::Reports;
use super::settings::Settings;
use super::suspects::Suspects;
use crate::error::{Error, ErrorKind, Result};
use crate::lock::Mutex;
use crate::metrics::Metrics;
use crate::record::{DecodeWatch, ReceivedBatch, RecordId};
use hstreamdb_proto::directives::Directive;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard, OnceLock};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

/// Maximum number of pending acknowledgement ranges, about 10 MB.
const MAX_PENDING_ACK_RANGES: usize = 100_000;

/// Maximum time for which a record in its last attempt and other records wait for each other.
const MAX_ISOLATION: Duration = Duration::from_secs(20);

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
const MAX_LEAVE_RESERVE: Duration = Duration::from_secs(5);

pub(super) struct ConsumerShared {
    pub subscription: Arc<str>,
    /// A random id that identifies this consumer regardless of its name.
    pub instance: String,
    pub settings: Settings,
    pub prefetch: Prefetch,
    pub reports: Reports,
    pub suspects: Suspects,
    pub acks: Notify,
    pub control: watch::Sender<Control>,
    pub state: watch::Sender<ConsumerState>,
    pub report: watch::Sender<Option<StopReport>>,
    /// Generation of the pending acknowledgements up to which all have been sent.
    pub flushed: watch::Sender<u64>,
    /// Generation up to which acknowledgements are sent without batching delay.
    pub flush_wanted: AtomicU64,
    pub handlers: HandlerTracker,
    /// Whether delivery is paused.
    pub paused: AtomicBool,
    /// Wakes the handlers that wait for the end of a pause.
    pub resumes: Notify,
    /// The deadlines of the stop that follows a drain, once the drain has begun.
    pub drain: OnceLock<Deadlines>,
    pub metrics: Arc<Metrics>,
    pub redelivered: AtomicU64,
    pub redelivered_acked: AtomicU64,
    pub unreadable: AtomicU64,
    pub handler_failures: AtomicU64,
    pub reconnects: AtomicU64,
    /// Records that waited longer than the ack timeout.
    pub overdue: AtomicU64,
    /// The subscription's ack timeout in seconds; 0 while unknown.
    pub ack_timeout_secs: AtomicU32,
    /// This consumer's contribution to the gauge of pending acknowledgements.
    pending_gauge_share: Mutex<i64>,
    name: Mutex<String>,
    ack_state: Mutex<AckState>,
    sink: Option<Arc<dyn ConsumerSink>>,
}

#[derive(Debug)]
pub(super) struct AckState {
    pub pending_acks: PendingAcks,
    pub released: ReleasedRecords,
    /// The last observed identity of the subscription.
    pub identity: Identity,
    /// Batches delivered in any session.
    pub seen: RedeliveryTracker,
    /// Batches delivered in the current session.
    pub session: RedeliveryTracker,
    /// Whether the subscription has ever been replaced.
    pub replaced: bool,
    /// The records delivered since the replacement, if the subscription has a strict order.
    pub open: Option<OpenRecords>,
    /// The batches that the application has received since the store went back, if it ever did.
    pub handed: Option<RedeliveryTracker>,
    /// The delivered batch that was appended last. A store that has gone back lacks it, if it lacks any.
    pub newest: Option<NewestBatch>,
    /// Whether new acknowledgements are rejected.
    pub closed: bool,
}

/// Identifies a stored batch, even if its id is assigned again. Later batches are greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct NewestBatch {
    pub publish_time_ms: i64,
    pub batch_id: u64,
    pub shard_id: u64,
}

impl NewestBatch {
    /// Returns `None` for a batch without records or without a time.
    pub fn of(batch: &ReceivedBatch) -> Option<NewestBatch> {
        let (first, publish_time_ms) = (batch.ids().first()?, batch.publish_time_ms());
        (publish_time_ms != 0).then_some(NewestBatch {
            publish_time_ms,
            batch_id: first.batch_id,
            shard_id: first.shard_id,
        })
    }
}

impl AckState {
    /// Whether an id is valid. Ids that were not delivered since a replacement belong to the old subscription.
    pub fn is_current(&self, id: &RecordId) -> bool {
        let covers = |tracker: &RedeliveryTracker| tracker.covers(id.shard_id, id.batch_id, id.batch_index);
        let is_delivered = match &self.open {
            Some(open) => open.contains(id),
            None => !self.replaced || covers(&self.seen),
        };
        is_delivered && self.handed.as_ref().is_none_or(covers)
    }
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
            prefetch: Prefetch::new(1, settings.prefetch_batches, settings.prefetch_bytes, None),
            settings,
            reports: Reports::default(),
            suspects: Suspects::default(),
            acks: Notify::new(),
            control: watch::Sender::new(Control::Run),
            state: watch::Sender::new(ConsumerState::Connecting),
            report: watch::Sender::new(None),
            flushed: watch::Sender::new(0),
            flush_wanted: AtomicU64::new(0),
            handlers: HandlerTracker::default(),
            paused: AtomicBool::new(false),
            resumes: Notify::new(),
            drain: OnceLock::new(),
            metrics,
            redelivered: AtomicU64::new(0),
            redelivered_acked: AtomicU64::new(0),
            unreadable: AtomicU64::new(0),
            handler_failures: AtomicU64::new(0),
            reconnects: AtomicU64::new(0),
            overdue: AtomicU64::new(0),
            ack_timeout_secs: AtomicU32::new(0),
            pending_gauge_share: Mutex::new(0),
            name: Mutex::new(name),
            ack_state: Mutex::new(AckState {
                pending_acks: PendingAcks::new(MAX_PENDING_ACK_RANGES),
                released: ReleasedRecords::default(),
                handed: None,
                newest: None,
                identity: Identity::default(),
                seen: RedeliveryTracker::default(),
                session: RedeliveryTracker::default(),
                replaced: false,
                open: None,
                closed: false,
            }),
            sink,
        }
    }

    pub fn ack_state(&self) -> MutexGuard<'_, AckState> {
        self.ack_state.lock()
    }

    pub fn name(&self) -> String {
        self.name.lock().clone()
    }

    pub fn is_paused(&self) -> bool {
        self.paused.load(Ordering::Acquire)
    }

    pub fn rename(&self, name: String) {
        *self.name.lock() = name;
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

    /// Records the subscription identity that the server reported. If it has changed, drops the old
    /// acknowledgements so that they cannot hide new records.
    pub fn note_identity(&self, seen: Identity) {
        let mut ack_state = self.ack_state();
        if ack_state.identity.note(seen) {
            self.start_over(ack_state);
        }
    }

    /// Drops the acknowledgements and deliveries of these shards, because the store has gone back to an earlier state.
    pub fn note_replaced(&self, shards: impl Iterator<Item = u64>) {
        shards.for_each(|shard| _ = self.prefetch.remove_shard(0, shard));
        let mut ack_state = self.ack_state();
        ack_state.released.end_all_deliveries();
        (ack_state.handed, ack_state.newest) = (Some(RedeliveryTracker::default()), None);
        self.start_over(ack_state);
    }

    fn start_over(&self, mut ack_state: MutexGuard<'_, AckState>) {
        ack_state.pending_acks.clear();
        ack_state.seen.clear();
        ack_state.replaced = true;
        ack_state.open = None;
        self.reports.clear();
        drop(ack_state);
        self.event(ConsumerEvent::SubscriptionReplaced);
    }

    /// Creates an error for this subscription.
    pub fn error(&self, kind: ErrorKind, operation: &'static str) -> Error {
        Error::new(kind, operation).with_resource(&*self.subscription)
    }

    /// Reports that the application has received a pulled batch. A suspect was reported in advance.
    pub fn note_pulled(&self, batch: &ReceivedBatch) {
        if batch.warning().is_none() {
            self.reports.add(Directive::Started, batch.ids());
        }
    }

    /// The subscription's ack timeout, if it is known.
    fn ack_timeout(&self) -> Option<Duration> {
        let seconds = self.ack_timeout_secs.load(Ordering::Relaxed);
        (seconds > 0).then(|| Duration::from_secs(u64::from(seconds)))
    }

    /// The interval between extensions of an ack deadline. If the ack timeout is unknown, it suits the
    /// shortest one.
    pub fn extension_interval(&self) -> Duration {
        self.ack_timeout().unwrap_or(Duration::from_secs(1)) / 3
    }

    /// How long a record in its last attempt and other records wait for each other.
    pub fn isolation_limit(&self) -> Duration {
        self.ack_timeout().map_or(MAX_ISOLATION, |timeout| timeout.min(MAX_ISOLATION))
    }

    /// Waits for the next batch whose shard is `free`; see [`Prefetch::next_of`].
    ///
    /// Skips redelivered batches that have been acknowledged since. Also skips batches whose ack timeout
    /// expired in the buffer, because the server redelivers them. With delivery reports, only batches of lost
    /// sessions expire.
    pub async fn next_batch_of(
        &self,
        free: impl Fn(u64) -> bool,
        reach: usize,
    ) -> Result<Option<ReceivedBatch>> {
        let free = |shard| !self.is_paused() && free(shard);
        // Called on every check of the buffer.
        let reach = || {
            if self.is_paused() {
                return 1;
            }
            self.reports.note_demand();
            reach
        };
        loop {
            match self.prefetch.next_of(&free, &reach).await? {
                None => return Ok(None),
                Some(next) if self.is_done(&next.batch) || self.is_overdue(&next) => {}
                Some(QueuedBatch { batch, .. }) => {
                    let mut ack_state = self.ack_state();
                    batch.set_delivery_number(ack_state.released.deliver(batch.ids()));
                    if let Some(handed) = &mut ack_state.handed {
                        handed.note(batch.ids());
                    }
                    return Ok(Some(batch));
                }
            }
        }
    }

    fn is_overdue(&self, waiting: &QueuedBatch) -> bool {
        let has_passed = |since: Instant| self.ack_timeout().is_some_and(|limit| since.elapsed() >= limit);
        let is_overdue =
            has_passed(waiting.since) && self.reports.timeout_began(waiting.since).is_some_and(has_passed);
        if is_overdue {
            self.note_overdue(waiting.batch.len() as u64);
        }
        is_overdue
    }

    fn note_overdue(&self, records: u64) {
        if records > 0 && self.overdue.fetch_add(records, Ordering::Relaxed) == 0 {
            tracing::warn!(
                subscription = %self.subscription,
                ack_timeout = ?self.ack_timeout().unwrap_or_default(),
                "records waited in this consumer for longer than the ack timeout and are left to be delivered again; \
                 a smaller prefetch_batches leaves them to other consumers"
            );
        }
    }

    /// Drops a shard's undelivered records, which the server reassigns to another consumer.
    pub fn revoke(&self, shard: u64) {
        self.reports.revoke(shard);
        self.note_overdue(self.prefetch.remove_shard(0, shard));
        self.prefetch.wake_waiters();
    }

    /// Whether a redelivered batch has been acknowledged since.
    pub fn is_done(&self, batch: &ReceivedBatch) -> bool {
        batch.is_redelivered() && self.ack_state().pending_acks.has_all(batch.ids())
    }

    /// Adds acknowledgements to the pending-ack store, except for records whose delivery has another outcome.
    /// Without `delivery`, that is the latest one.
    pub fn ack(&self, ids: &[RecordId], delivery: Option<DeliveryId>) -> Result<()> {
        if ids.is_empty() {
            return Ok(());
        }
        let mut ack_state = self.ack_state();
        if ack_state.closed {
            drop(ack_state);
            return Err(closed_for("ack", &self.subscription));
        }
        let before = ack_state.pending_acks.unsent();
        let result = if ack_state.replaced || ack_state.released.concerns(ids) {
            let applies =
                |id: &&RecordId| ack_state.is_current(id) && ack_state.released.may_ack(id, delivery);
            let of_this: Vec<RecordId> = ids.iter().filter(applies).copied().collect();
            let result = if of_this.is_empty() { Ok(()) } else { ack_state.pending_acks.ack(&of_this) };
            if result.is_ok() {
                ack_state.released.remove(&of_this);
                if let Some(open) = &mut ack_state.open {
                    open.remove(&of_this);
                }
            }
            result
        } else {
            ack_state.pending_acks.ack(ids)
        };
        let after = ack_state.pending_acks.unsent();
        drop(ack_state);
        self.suspects.wake_waiters();
        if before == 0 || after >= self.settings.ack_max_records {
            self.acks.notify_one();
        }
        result.map_err(|PendingAcksFull| {
            self.error(ErrorKind::Overloaded, "ack")
                .with_message("too many acknowledgements wait for a connection; ack again later")
        })
    }

    /// Stops delivering batches to the application.
    pub fn end_delivery(&self) {
        self.prefetch.close();
        self.suspects.close(&self.reports);
    }

    /// Asks the session to stop; the earliest deadline of all requests applies. No handler starts after this.
    pub fn request_stop(&self, deadlines: Deadlines) {
        self.handlers.request_stop();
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

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use hstreamdb_proto::api;

    fn batch(batch_id: u64) -> ReceivedBatch {
        let received = api::ReceivedRecord {
            record_ids: vec![api::RecordId { shard_id: 1, batch_id, batch_index: 0 }],
            record: Some(api::BatchedRecord { batch_size: 1, ..Default::default() }),
        };
        ReceivedBatch::from_wire(received, 1000).unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn batch_queued_beyond_the_ack_timeout_is_dropped() {
        let metrics = Arc::new(Metrics::new(None));
        let shared = ConsumerShared::new("sub".into(), "name".into(), Settings::default(), None, metrics);
        shared.ack_timeout_secs.store(3, Ordering::Relaxed);
        for number in 1..=3 {
            shared.prefetch.push(0, batch(number));
        }
        tokio::time::advance(Duration::from_secs(2)).await;
        assert_eq!(shared.pull().await.unwrap().unwrap().ids()[0].batch_id, 1);
        // The second batch is redelivered while it is queued. The third has gone to another consumer.
        assert!(shared.prefetch.renew(0, batch(2).ids()));
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(shared.pull().await.unwrap().unwrap().ids()[0].batch_id, 2);
        assert!(shared.pull().now_or_never().is_none());
        assert_eq!(shared.overdue.load(Ordering::Relaxed), 1);
    }

    #[tokio::test]
    async fn paused_consumer_does_not_extend_its_prefetch() {
        let metrics = Arc::new(Metrics::new(None));
        let shared = ConsumerShared::new("sub".into(), "name".into(), Settings::default(), None, metrics);
        let usual = shared.prefetch.vacancies(0);
        shared.prefetch.push(0, batch(1));
        shared.paused.store(true, Ordering::Release);
        assert!(shared.next_batch_of(|_| true, 8).now_or_never().is_none());
        assert_eq!(shared.prefetch.vacancies(0), usual - 1);
        shared.paused.store(false, Ordering::Release);
        assert!(shared.next_batch_of(|_| false, 8).now_or_never().is_none());
        assert_eq!(shared.prefetch.vacancies(0), 8 * usual - 1);
    }

    #[tokio::test]
    async fn paused_consumer_yields_no_batch_until_resumed() {
        let metrics = Arc::new(Metrics::new(None));
        let shared = ConsumerShared::new("sub".into(), "name".into(), Settings::default(), None, metrics);
        let mut waiting = Box::pin(shared.pull());
        assert!(waiting.as_mut().now_or_never().is_none());
        shared.paused.store(true, Ordering::Release);
        shared.prefetch.push(0, batch(1));
        assert!(waiting.as_mut().now_or_never().is_none());
        shared.paused.store(false, Ordering::Release);
        shared.prefetch.wake_waiters();
        assert_eq!(waiting.await.unwrap().unwrap().ids()[0].batch_id, 1);
        shared.paused.store(true, Ordering::Release);
        shared.prefetch.push(0, batch(2));
        shared.prefetch.close();
        assert!(shared.pull().await.unwrap().is_none());
    }
}
