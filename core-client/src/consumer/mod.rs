//! The consumer: receives batches from a subscription, acknowledges them across reconnects and stops cleanly.
//!
//! Delivery is at least once: the server redelivers a record if it has not received the acknowledgement. The
//! consumer keeps acknowledgements until they are confirmed, so a reconnect alone causes no duplicates.

mod acker;
mod assembler;
mod batches;
mod builder;
mod deliveries;
mod delivery;
mod demand;
mod drain;
mod event;
mod handler;
mod handler_tracker;
mod idle_probe;
mod incarnation_check;
mod nack;
mod name;
mod notices;
mod owner;
mod pause;
mod pull;
mod session;
mod settings;
mod settlement;
mod shared;
mod stopping;
mod store_check;
mod stream;
mod worker;

pub use acker::Acker;
pub use batches::Batches;
pub use builder::ConsumerBuilder;
pub use delivery::Delivery;
pub use event::{ConsumerEvent, ConsumerSink, ConsumerState, StopReport};
pub use handler::contract;
pub use handler::{
    Failure, FailureAction, FailureReason, HandlerContext, HandlerResult, OnFailure, RunOptions, with_state,
};
pub use stream::ConsumerStream;

use crate::client::Client;
use crate::cluster::{Closable, HandlerSpawner, NodeAddress, OutageCause, WeakCluster, with_timers};
use crate::error::{Error, ErrorKind, Result};
use crate::record::{ReceivedBatch, RecordId};
use crate::runtime::CallLimit;
use crate::runtime::spawn_on;
use deliveries::{Deliveries, DeliveryId, JobKey, Taken};
use demand::{Credits, pump};
use futures::future::{BoxFuture, FutureExt as _};
use handler::warnings;
use settings::Settings;
use shared::{ConsumerShared, Deadlines};
use std::fmt;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;
use worker::Worker;

/// The operation name in errors from waiting for a batch.
const WAIT: &str = "wait for a batch of subscription";

/// Whether `error` only means that no batch arrived in time.
pub(crate) fn is_late(error: &Error) -> bool {
    error.kind() == ErrorKind::Timeout && error.operation() == WAIT
}

/// Time for sending acknowledgements after the consumer's last handle is dropped.
const DROP_GRACE: Duration = Duration::from_secs(5);
/// Upper bound for timeouts, which keeps deadlines from overflowing.
const MAX_WAIT: Duration = Duration::from_secs(10 * 365 * 86_400);

/// Receives and acknowledges the records of a subscription. Cheap to clone; clones share one consumer.
///
/// [`run_records`](Self::run_records) is the recommended way to process them.
///
/// Call [`stop`](Self::stop) to shut it down. If the last handle is dropped instead, the consumer detaches in
/// the background within 5 seconds, provided that the runtime is still running.
///
/// # Examples
/// ```
/// # #[tokio::main]
/// # async fn main() -> hstreamdb::Result<()> {
/// # use hstream_server::node::{Node, NodeConfig};
/// # let dir = tempfile::tempdir().unwrap();
/// # let config = NodeConfig { port: 0, data_dir: dir.path().join("data"), sync: false, ..Default::default() };
/// # let node = Node::start(config).await.unwrap();
/// # let client = hstreamdb::Client::connect(&node.url()).await?;
/// # client.create_stream("orders", Default::default()).await?;
/// use hstreamdb::{Record, SubscriptionOptions};
/// use std::time::Duration;
///
/// client.create_subscription("billing", "orders", SubscriptionOptions::new()).await?;
/// client.append("orders", Record::raw("order 1")).await?;
///
/// let consumer = client.consumer("billing").await?;
/// // Without a handler, the program acknowledges the records itself.
/// if let Some(batch) = consumer.next_batch().await? {
///     for record in batch.decoded()? {
///         assert_eq!(record.payload, "order 1");
///     }
///     batch.ack()?;
/// }
///
/// let report = consumer.stop(Duration::from_secs(30)).await?;
/// assert_eq!(report.unsent_acks, 0);
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Consumer(Arc<Handle>);

struct Handle {
    shared: Arc<ConsumerShared>,
    credits: Arc<Credits>,
    /// The runtime of the consumer's tasks.
    runtime: tokio::runtime::Handle,
    outage_cause: Arc<OutageCause>,
    /// Weak, so that a consumer that has ended keeps no connection open.
    cluster: WeakCluster,
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.shared.request_stop(Deadlines::after(DROP_GRACE));
    }
}

impl Closable for Handle {
    fn close(&self, timeout: Duration) -> BoxFuture<'static, Result<()>> {
        let shared = Arc::clone(&self.shared);
        let deadlines = begin_stop(&shared, timeout);
        Box::pin(async move { stopped(&shared, deadlines).await.map(|_| ()) })
    }

    fn begin_close(&self, timeout: Duration) {
        begin_stop(&self.shared, timeout);
    }

    fn finish_awaited_calls(&self, timeout: Duration) -> Option<BoxFuture<'static, ()>> {
        let shared = Arc::clone(&self.shared);
        let deadlines = begin_stop(&shared, timeout);
        shared.has_awaited_call().then(|| async move { shared.settle(deadlines).await }.boxed())
    }

    fn finish_dependent_work(&self, timeout: Duration) -> Option<BoxFuture<'static, ()>> {
        let shared = Arc::clone(&self.shared);
        let deadlines = begin_stop(&shared, timeout);
        (!shared.handlers.settled())
            .then(|| async move { shared.handlers.settle(deadlines.handlers).await }.boxed())
    }

    fn handler_spawner(&self) -> Option<HandlerSpawner> {
        handler::is_called_by_handler_of(&self.shared).then_some(handler::spawn_for_handler)
    }
}

impl fmt::Debug for Consumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.shared.fmt(f)
    }
}

impl Consumer {
    /// Waits for the next batch. Returns `None` once the consumer has stopped.
    ///
    /// Prefer [`run_records`](Self::run_records), which acknowledges, retries and extends the ack timeout for
    /// you. Pull batches if your own loop must decide when to receive and acknowledge them.
    ///
    /// The batches of a shard arrive in order, except for redeliveries after the ack timeout. The delivery
    /// attempt and the ack timeout of the batch's records start when this call returns. If the consumer has a
    /// sink, batches go there instead.
    ///
    /// This method is cancel safe: dropping the future loses no batch.
    ///
    /// # Errors
    /// The error that ended the consumer is returned once, after the batches that are still valid: `NotFound`,
    /// `FailedPrecondition` if the subscription was deleted, `Unauthenticated` or `InvalidArgument`. A lost
    /// connection is not an error; the consumer reconnects.
    pub async fn next_batch(&self) -> Result<Option<ReceivedBatch>> {
        self.batch_of(self.limited(self.0.shared.pull(|| usize::MAX)).await, true)
    }

    /// Like [`next_batch`](Self::next_batch), for one record. Returns its batch and its position.
    pub(crate) async fn next_position(&self) -> Result<Option<(ReceivedBatch, Range<usize>)>> {
        Ok(self.limited(self.0.shared.pull(|| 1)).await?.map(|taken| (taken.batch, taken.positions)))
    }

    /// Like [`next_batch`](Self::next_batch), but the batch is only offered. The caller reports its start later.
    pub(crate) async fn next_unreported(&self) -> Result<Option<ReceivedBatch>> {
        let offered = self.0.shared.take(|deliveries, now| deliveries.pull(usize::MAX, now));
        self.batch_of(self.limited(offered).await, false)
    }

    /// Completes a pull. Its timeout also ends the wait for a full batch.
    fn batch_of(&self, pulled: Result<Option<Taken>>, starts: bool) -> Result<Option<ReceivedBatch>> {
        match pulled {
            Err(error) if is_late(&error) => self.take_unfilled(starts)?.map(Some).ok_or(error),
            pulled => Ok(pulled?.as_ref().map(Taken::to_batch)),
        }
    }

    /// Returns the records that wait for a full batch. With `starts`, it starts their attempt.
    pub(crate) fn take_unfilled(&self, starts: bool) -> Result<Option<ReceivedBatch>> {
        Ok(self.0.shared.pull_unfilled(starts).unwrap_or(Ok(None))?.as_ref().map(Taken::to_batch))
    }

    async fn limited(&self, next: impl Future<Output = Result<Option<Taken>>>) -> Result<Option<Taken>> {
        let late = || self.0.outage_cause.explain(self.0.shared.error(ErrorKind::Timeout, WAIT));
        CallLimit::keep(with_timers(&self.0.runtime, next), late).await
    }

    /// Returns whether the application may still receive a batch from [`next_unreported`](Self::next_unreported). If
    /// the lease has lapsed, the batch returns to the server.
    pub(crate) fn is_offered(&self, batch: &ReceivedBatch) -> bool {
        JobKey::of(batch, 0)
            .is_some_and(|key| self.0.shared.with(|deliveries| deliveries.renew_offer(key, Instant::now())))
    }

    /// Returns a function that reports a batch from [`next_unreported`](Self::next_unreported) as started.
    /// The function does not keep the consumer alive.
    pub(crate) fn reporter(&self) -> impl Fn(&ReceivedBatch) + Send + Sync + use<> {
        let shared = Arc::downgrade(&self.0.shared);
        move |batch| {
            if let Some((shared, key)) = shared.upgrade().zip(JobKey::of(batch, 0)) {
                shared.with(|deliveries| deliveries.pulled(key, Instant::now()));
            }
        }
    }

    /// Returns records of one batch to the server that reached the sink but not the application.
    pub(crate) fn return_unseen(&self, ids: &[RecordId]) {
        self.0.shared.with(|deliveries| deliveries.return_unseen(ids));
    }

    /// Returns the batches as a [`futures::Stream`](futures::Stream). The stream keeps the consumer alive.
    ///
    /// Prefer [`run_records`](Self::run_records). Use the stream with combinators, and acknowledge each batch
    /// yourself.
    pub fn batches(&self) -> Batches {
        Batches::new(self)
    }

    /// Returns a handle that acknowledges this consumer's records from any task.
    pub fn acker(&self) -> Acker {
        Acker::new(&self.0.shared)
    }

    /// Allows the sink to receive `batches` more batches.
    #[doc(hidden)]
    pub fn grant(&self, batches: u32) {
        self.0.credits.add(u64::from(batches));
    }

    /// Allows the sink to receive `records` more records.
    ///
    /// A batch that exceeds this demand arrives in [parts](ConsumerSink::part). The attempt and the ack timeout
    /// of a record start when its part is delivered. Credit for whole batches is used first.
    #[doc(hidden)]
    pub fn grant_records(&self, records: u64) {
        self.0.credits.add_records(records);
    }

    /// Replaces the sink's remaining credit. 0 withdraws unused credit, and `None` removes the limit.
    ///
    /// A batch that is already being passed to the sink still arrives.
    #[doc(hidden)]
    pub fn set_granted(&self, batches: Option<u64>) {
        self.0.credits.set(batches);
    }

    /// Acknowledges records, in any order. Acknowledging a record twice is harmless.
    ///
    /// The first outcome of a delivery stands: a record that was nacked or rejected is skipped until the
    /// application receives it again.
    ///
    /// Never blocks. The consumer sends acknowledgements in the background and resends them after a
    /// reconnect.
    ///
    /// # Errors
    /// `Closed` if the consumer has stopped. `Overloaded` if about 100,000 id ranges are waiting for a
    /// connection; none of `ids` is accepted then.
    pub fn ack(&self, ids: &[RecordId]) -> Result<()> {
        self.0.shared.ack(ids, None)
    }

    /// Acknowledges the records of a batch, except those that were nacked or rejected in this delivery.
    ///
    /// # Errors
    /// As for [`ack`](Self::ack).
    pub fn ack_batch(&self, batch: &ReceivedBatch) -> Result<()> {
        self.0.shared.ack(batch.ids(), DeliveryId::of(batch))
    }

    /// Waits until all earlier acknowledgements have been written to the connection.
    ///
    /// The protocol has no response to an acknowledgement. Only a clean [`stop`](Self::stop) confirms that
    /// the server has read them.
    ///
    /// # Errors
    /// `Closed` if the consumer ends first.
    pub async fn flush_acks(&self) -> Result<()> {
        let shared = &self.0.shared;
        let (wanted, nothing_to_do) = shared
            .with(|deliveries| (deliveries.pending_acks.generation(), deliveries.pending_acks.unsent() == 0));
        if nothing_to_do {
            return Ok(());
        }
        shared.flush_wanted.fetch_max(wanted, Ordering::AcqRel);
        shared.wake_session.notify_one();
        let mut flushed = shared.flushed.subscribe();
        let mut report = shared.report.subscribe();
        tokio::select! {
            biased;
            Ok(_) = flushed.wait_for(|flushed| *flushed >= wanted) => Ok(()),
            _ = report.wait_for(Option::is_some) => Err(shared
                .error(ErrorKind::Closed, "flush acks")
                .with_message("the consumer ended before the acknowledgements were sent")),
        }
    }

    /// Stops passing batches to [`next_batch`](Self::next_batch) and the sink, but keeps sending
    /// acknowledgements. Use it to finish work in progress before [`stop`](Self::stop).
    pub fn stop_delivery(&self) {
        self.0.shared.end_delivery();
    }

    /// Stops the consumer gracefully.
    ///
    /// The consumer ends delivery, waits for the running handlers of [`run`](Self::run), sends its
    /// acknowledgements, closes the session and waits for the server to close its side. Prefetched batches
    /// return to the server. Later calls return the same report.
    ///
    /// After `timeout` the session is aborted. The last quarter of `timeout`, at most 5 s, is reserved for
    /// the acknowledgements: handlers that are still running then are dropped.
    ///
    /// The stop takes effect before this function returns: after that, no handler starts and no batch is
    /// delivered. The future only waits for completion, and the consumer detaches even if it is dropped.
    ///
    /// When called from one of this consumer's handlers, it returns immediately with a report that counts
    /// that handler as unfinished. See [`run`](Self::run).
    ///
    /// # Errors
    /// Currently never fails. The report counts the unconfirmed acknowledgements.
    pub fn stop(&self, timeout: Duration) -> impl Future<Output = Result<StopReport>> + Send + use<> {
        let deadlines = begin_stop(&self.0.shared, timeout);
        let handle = Arc::clone(&self.0);
        async move { with_timers(&handle.runtime, stopped(&handle.shared, deadlines)).await }
    }

    /// Returns the consumer's lifecycle state.
    pub fn state(&self) -> ConsumerState {
        *self.0.shared.state.borrow()
    }

    /// Returns the consumer's current name, which has a suffix if the configured name stayed in use.
    pub fn name(&self) -> String {
        self.0.shared.name()
    }

    /// Returns the id of the subscription.
    pub fn subscription(&self) -> &str {
        &self.0.shared.subscription
    }

    /// Returns the name of the subscription's stream, without a call to the server.
    ///
    /// It is `None` until a node has described the subscription, which it normally does before the first record.
    pub fn stream_name(&self) -> Option<String> {
        self.0.shared.stream.lock().as_deref().map(str::to_owned)
    }

    /// Returns the name of a handler's span, for bindings that create the spans.
    #[doc(hidden)]
    pub fn span_name(&self) -> String {
        self.0.shared.span_name()
    }

    /// Returns the address of the node of the latest session, without a call to the server. It is `None` before the
    /// first session, and can change with each reconnect.
    pub fn server_address(&self) -> Option<NodeAddress> {
        self.0.shared.node.lock().clone()
    }

    /// Returns the consumer's statistics.
    pub fn stats(&self) -> ConsumerStats {
        let shared = &self.0.shared;
        shared.with(|deliveries| ConsumerStats {
            buffered_batches: deliveries.buffered().0,
            buffered_bytes: deliveries.buffered().1,
            unsent_acks: deliveries.pending_acks.unsent(),
            unconfirmed_acks: deliveries.pending_acks.unconfirmed(),
            forgotten_acks: deliveries.pending_acks.forgotten(),
            redelivered_records: shared.redelivered.load(Ordering::Relaxed),
            redelivered_acked_records: shared.redelivered_acked.load(Ordering::Relaxed),
            unreadable_batches: shared.unreadable.load(Ordering::Relaxed),
            running_handlers: shared.handlers.working(),
            overdue_handlers: deliveries.overdue_calls() as u64,
            handler_failures: shared.handler_failures.load(Ordering::Relaxed),
            reconnects: shared.reconnects.load(Ordering::Relaxed),
            overdue_records: deliveries.overdue,
        })
    }
}

/// The statistics of a consumer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConsumerStats {
    /// Batches in the prefetch buffer.
    pub buffered_batches: usize,
    /// Memory used by those batches, in bytes.
    pub buffered_bytes: usize,
    /// Records whose acknowledgements have not been sent yet.
    pub unsent_acks: u64,
    /// Records whose acknowledgements were sent but are not confirmed.
    pub unconfirmed_acks: u64,
    /// Records whose sent acknowledgements were dropped unconfirmed to limit memory use.
    pub forgotten_acks: u64,
    /// Redelivered records, acknowledged or not. Best effort, like
    /// [`ReceivedBatch::is_redelivered`](crate::ReceivedBatch::is_redelivered).
    pub redelivered_records: u64,
    /// Redelivered records that were already acknowledged.
    pub redelivered_acked_records: u64,
    /// Batches that failed to decode. Batches are decoded only when their records are accessed.
    pub unreadable_batches: u64,
    /// Handler calls that have begun and not ended.
    pub running_handlers: u64,
    /// Those of them that have exceeded their time limit.
    pub overdue_handlers: u64,
    /// Failed handler attempts, plus records and batches that were rejected before reaching a handler.
    pub handler_failures: u64,
    /// Lost sessions and failed attempts to attach.
    pub reconnects: u64,
    /// Records that stayed in the buffer beyond the ack timeout and were left for redelivery.
    pub overdue_records: u64,
}

fn begin_stop(shared: &ConsumerShared, timeout: Duration) -> Deadlines {
    let deadlines = Deadlines::after(timeout.min(MAX_WAIT));
    shared.with(Deliveries::note_stop);
    shared.request_stop(deadlines);
    deadlines
}

/// Waits for a requested stop to complete.
async fn stopped(shared: &Arc<ConsumerShared>, deadlines: Deadlines) -> Result<StopReport> {
    if handler::is_called_by_handler_of(shared) {
        return Ok(StopReport {
            unsent_acks: shared.with(|deliveries| deliveries.pending_acks.unsent()),
            clean: false,
            unfinished_handlers: shared.handlers.working(),
        });
    }
    let mut report = shared.report.subscribe();
    let report = tokio::select! {
        biased;
        report = report.wait_for(Option::is_some) => report.ok().and_then(|report| *report),
        interim = shared.interim_report(deadlines) => return Ok(interim),
    };
    // If the consumer ended by itself, handlers may still be running.
    shared.handlers.settle(deadlines.handlers).await;
    report.ok_or_else(|| shared.error(ErrorKind::Closed, "stop consumer"))
}

async fn start(
    client: &Client,
    subscription: String,
    settings: Settings,
    sink: Option<Arc<dyn ConsumerSink>>,
) -> Result<Consumer> {
    let cluster = &client.cluster;
    let name = match &settings.name {
        Some(name) => {
            name::check(name)?;
            name.clone()
        }
        None => name::generated(),
    };
    let metrics = cluster.shared_metrics();
    let shared = Arc::new(ConsumerShared::new(subscription, name.clone(), settings, sink.clone(), metrics));
    // From here on, dropping this future stops the consumer.
    let runtime = cluster.background().runtime().clone();
    let credits = Arc::default();
    let outage_cause = cluster.outage_cause();
    let handle = Arc::new(Handle {
        shared: Arc::clone(&shared),
        credits,
        runtime,
        outage_cause,
        cluster: WeakCluster::of(cluster),
    });
    let closable: Weak<Handle> = Arc::downgrade(&handle);
    cluster.register(closable)?;
    let control = shared.control.subscribe();
    let worker = Worker {
        shared: Arc::clone(&shared),
        cluster: cluster.for_retry_loop(),
        control,
        base_name: name,
        taken: 0,
        owner: None,
        passed_over: false,
        misled: 0,
        without: None,
    };
    spawn_on(&handle.runtime, worker.run());

    let mut state = shared.state.subscribe();
    let settled = state.wait_for(|state| *state != ConsumerState::Connecting);
    let deadline = Instant::now() + cluster.request_timeout();
    let end = cluster.end().filter(|end| *end < deadline);
    let is_settled = tokio::time::timeout_at(end.unwrap_or(deadline), settled).await.is_ok();
    if !is_settled && end.is_some() {
        return Err(handle.outage_cause.explain(shared.error(ErrorKind::Timeout, "start consumer")));
    }
    // The worker stores the error before it sets the state to `Closed`.
    let state = *shared.state.borrow();
    if state == ConsumerState::Closed
        && let Some(error) = shared.with(Deliveries::take_error)
    {
        return Err(error);
    }
    warnings::check(&shared, warnings::Usage::BatchWait(shared.settings.batch_limits.wait));
    if let Some(sink) = sink {
        spawn_on(&handle.runtime, pump(Arc::clone(&shared), Arc::clone(&handle.credits), sink));
    }
    Ok(Consumer(handle))
}
