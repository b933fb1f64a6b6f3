//! Consumers: what a subscription delivers, acknowledgements that survive a lost connection, and an orderly end.
//!
//! At least once: a record whose acknowledgement the server has not seen is delivered again. The ledger keeps
//! acknowledgements until they are known to be safe, so a reconnect alone does not bring records again.

mod acker;
mod backlog;
mod batches;
mod builder;
mod credit;
mod demand;
mod event;
mod handler;
mod handler_tracker;
mod handover;
mod identity;
mod idle_probe;
mod incarnation_check;
mod name;
mod owner;
mod pause;
mod pending_acks;
pub(crate) mod prefetch;
mod pull;
mod ranges;
mod redelivery;
mod reports;
mod session;
mod settings;
mod shared;
mod suspects;
mod worker;

pub use acker::Acker;
pub use batches::Batches;
pub use builder::ConsumerBuilder;
pub use event::{ConsumerEvent, ConsumerSink, ConsumerState, StopReport};
pub use handler::{Failure, FailureAction, FailureReason, HandlerContext, OnFailure, RunOptions};
pub(crate) use handover::Handover;

use crate::client::Client;
use crate::cluster::{Closable, HandlerSpawner, OutageCause, with_timers};
use crate::error::{Error, ErrorKind, Result};
use crate::record::{ReceivedBatch, RecordId};
use crate::runtime::CallLimit;
use crate::runtime::spawn_on;
use demand::{Credits, pump};
use futures::future::BoxFuture;
use hstreamdb_proto::directives::Directive;
use settings::Settings;
use shared::{ConsumerShared, Deadlines};
use std::fmt;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;
use worker::Worker;

/// What a caller does who takes batches one at a time.
const WAIT: &str = "wait for a batch of subscription";

/// Whether an error says only that no batch came while the caller waited.
pub(crate) fn is_late(error: &Error) -> bool {
    error.kind() == ErrorKind::Timeout && error.operation() == WAIT
}

/// How long a consumer whose last handle was dropped goes on to send its acknowledgements.
const DROP_GRACE: Duration = Duration::from_secs(5);
/// The longest wait that is told apart from for ever.
const MAX_WAIT: Duration = Duration::from_secs(10 * 365 * 86_400);

/// A consumer of a subscription. Cheap to clone; clones are the same consumer.
///
/// Stop it with [`stop`](Self::stop). When the last handle is dropped instead, it leaves in the background within
/// 5 seconds, if the runtime lives that long.
#[derive(Clone)]
pub struct Consumer(Arc<Handle>);

struct Handle {
    shared: Arc<ConsumerShared>,
    credits: Arc<Credits>,
    /// Where the consumer's tasks run.
    runtime: tokio::runtime::Handle,
    outage_cause: Arc<OutageCause>,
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
    /// The next batch; `None` when the consumer has stopped.
    ///
    /// Batches of one shard come in order, except those delivered again after the ack timeout. Dropping the future
    /// loses nothing. With a sink, batches go there instead. The attempt of all records of the batch, and their ack timeout,
    /// begin when this returns.
    ///
    /// # Errors
    /// Once, after what had been received: the error that ended the consumer (`NotFound`, `FailedPrecondition` when the
    /// subscription is deleted, `Unauthenticated`, `InvalidArgument`). A lost connection is not an error here.
    pub async fn next_batch(&self) -> Result<Option<ReceivedBatch>> {
        Ok(self.next_unreported().await?.inspect(|batch| self.0.shared.note_pulled(batch)))
    }

    /// [`next_batch`](Self::next_batch) for a caller that passes the batch on later, and reports that.
    pub(crate) async fn next_unreported(&self) -> Result<Option<ReceivedBatch>> {
        let shared = &self.0.shared;
        let late = || self.0.outage_cause.explain(shared.error(ErrorKind::Timeout, WAIT));
        CallLimit::keep(with_timers(&self.0.runtime, shared.pull()), late).await
    }

    /// A function that reports a batch of [`next_unreported`](Self::next_unreported) as started. It does not keep the consumer attached.
    pub(crate) fn reporter(&self) -> impl Fn(&ReceivedBatch) + Send + Sync + use<> {
        let shared = Arc::downgrade(&self.0.shared);
        move |batch| {
            if let Some(shared) = shared.upgrade() {
                shared.note_pulled(batch);
            }
        }
    }

    /// Passes a batch of [`next_unreported`](Self::next_unreported) on record by record.
    pub(crate) fn hand_over(&self, batch: ReceivedBatch) -> Handover {
        Handover::announced(&self.0.shared, batch)
    }

    /// Returns records of one batch to the server that the application did not see, although its sink got them.
    pub(crate) fn return_unseen(&self, ids: &[RecordId]) {
        self.0.shared.reports.add(Directive::Returned, ids);
    }

    /// The batches as a [`futures::Stream`](futures::Stream), to be combined with others. It keeps the consumer alive.
    pub fn batches(&self) -> Batches {
        Batches::new(self.clone())
    }

    /// Acknowledges this consumer's records from wherever they are handled.
    pub fn acker(&self) -> Acker {
        Acker::new(&self.0.shared)
    }

    /// Allows the sink this many more batches.
    pub fn grant(&self, batches: u32) {
        self.0.credits.add(u64::from(batches));
    }

    /// Allows the sink so many batches from now on, whatever was granted before: 0 takes back what was not used, `None` is
    /// without limit. A batch that is being given to the sink at this moment still arrives.
    pub fn set_granted(&self, batches: Option<u64>) {
        self.0.credits.set(batches);
    }

    /// Acknowledges records, in any order; repeating one is harmless. Never blocks: the acknowledgements go out
    /// in the background, and again after a reconnect.
    ///
    /// # Errors
    /// `Closed` when the consumer has stopped; `Overloaded` when about 100,000 ranges wait for a connection, then
    /// none of `ids` is taken.
    pub fn ack(&self, ids: &[RecordId]) -> Result<()> {
        self.0.shared.ack(ids)
    }

    /// Acknowledges all records of a batch.
    ///
    /// # Errors
    /// Those of [`ack`](Self::ack).
    pub fn ack_batch(&self, batch: &ReceivedBatch) -> Result<()> {
        self.ack(batch.ids())
    }

    /// Resolves when everything acknowledged before has been handed to the connection. The wire has no answer to an
    /// acknowledgement; only a clean [`stop`](Self::stop) tells that the server has read them.
    ///
    /// # Errors
    /// `Closed` when the consumer ends before that.
    pub async fn flush_acks(&self) -> Result<()> {
        let shared = &self.0.shared;
        let (wanted, nothing_to_do) = {
            let ack_state = shared.ack_state();
            (ack_state.pending_acks.generation(), ack_state.pending_acks.unsent() == 0)
        };
        if nothing_to_do {
            return Ok(());
        }
        shared.flush_wanted.fetch_max(wanted, Ordering::AcqRel);
        shared.acks.notify_one();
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

    /// Ends delivery: nothing more comes out of [`next_batch`](Self::next_batch) or into the sink, while
    /// acknowledgements still go out. For handlers to finish before [`stop`](Self::stop).
    pub fn stop_delivery(&self) {
        self.0.shared.end_delivery();
    }

    /// Stops in order: ends delivery, waits for the handlers of [`run`](Self::run) that are at work, sends the
    /// acknowledgements given so far, closes its side of the session and waits for the server to close its own. Takes at
    /// most `timeout`, then cuts the session; handlers get all but a quarter of it (at most 5 s), then they are dropped.
    /// Batches received ahead and not taken go back to the server. Idempotent; later calls get the same report.
    ///
    /// The stop takes effect before this function returns: no handler is called and no batch is given out after that. The future
    /// only waits for the end, and the consumer leaves even if it is dropped.
    ///
    /// In a handler of this consumer it returns at once, with a report that counts the handler as unfinished: see
    /// [`run`](Self::run).
    ///
    /// # Errors
    /// None; what could not be confirmed is in the report.
    pub fn stop(&self, timeout: Duration) -> impl Future<Output = Result<StopReport>> + Send + use<> {
        let deadlines = begin_stop(&self.0.shared, timeout);
        let handle = Arc::clone(&self.0);
        async move { with_timers(&handle.runtime, stopped(&handle.shared, deadlines)).await }
    }

    /// Where it is in its life.
    pub fn state(&self) -> ConsumerState {
        *self.0.shared.state.borrow()
    }

    /// Name under which it is attached; may get a suffix when the name stays taken.
    pub fn name(&self) -> String {
        self.0.shared.name()
    }

    /// Subscription it consumes.
    pub fn subscription(&self) -> &str {
        &self.0.shared.subscription
    }

    /// Counters of this consumer.
    pub fn stats(&self) -> ConsumerStats {
        let shared = &self.0.shared;
        let (batches, bytes) = shared.prefetch.buffered();
        let ack_state = shared.ack_state();
        ConsumerStats {
            buffered_batches: batches,
            buffered_bytes: bytes,
            unsent_acks: ack_state.pending_acks.unsent(),
            unconfirmed_acks: ack_state.pending_acks.unconfirmed(),
            forgotten_acks: ack_state.pending_acks.forgotten(),
            redelivered_records: shared.redelivered.load(Ordering::Relaxed),
            redelivered_acked_records: shared.redelivered_acked.load(Ordering::Relaxed),
            unreadable_batches: shared.unreadable.load(Ordering::Relaxed),
            running_handlers: shared.handlers.working(),
            handler_failures: shared.handler_failures.load(Ordering::Relaxed),
            reconnects: shared.reconnects.load(Ordering::Relaxed),
            overdue_records: shared.overdue.load(Ordering::Relaxed),
        }
    }
}

/// Counters of a consumer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConsumerStats {
    /// Batches received and not taken yet.
    pub buffered_batches: usize,
    /// Memory they take, in bytes.
    pub buffered_bytes: usize,
    /// Acknowledgements waiting to be sent, records.
    pub unsent_acks: u64,
    /// Acknowledgements sent and not known to be safe, records.
    pub unconfirmed_acks: u64,
    /// Acknowledgements sent and dropped from memory for lack of room, records.
    pub forgotten_acks: u64,
    /// Records that came again, acknowledged or not; best effort as
    /// [`ReceivedBatch::is_redelivered`](crate::ReceivedBatch::is_redelivered).
    pub redelivered_records: u64,
    /// Those of them that had been acknowledged.
    pub redelivered_acked_records: u64,
    /// Batches that cannot be decoded, as far as somebody has looked.
    pub unreadable_batches: u64,
    /// Handlers at work.
    pub running_handlers: u64,
    /// Tries of handlers that failed, and records and batches that were given to none.
    pub handler_failures: u64,
    /// Sessions lost and tries failed.
    pub reconnects: u64,
    /// Records that were received, waited for the application longer than the ack timeout and were left to be delivered
    /// again.
    pub overdue_records: u64,
}

fn begin_stop(shared: &ConsumerShared, timeout: Duration) -> Deadlines {
    let deadlines = Deadlines::after(timeout.min(MAX_WAIT));
    shared.request_stop(deadlines);
    deadlines
}

/// Waits for the end of a stop that has begun.
async fn stopped(shared: &Arc<ConsumerShared>, deadlines: Deadlines) -> Result<StopReport> {
    if handler::is_called_by_handler_of(shared) {
        return Ok(StopReport {
            unsent_acks: shared.ack_state().pending_acks.unsent(),
            clean: false,
            unfinished_handlers: shared.handlers.working(),
        });
    }
    let mut report = shared.report.subscribe();
    let report = report.wait_for(Option::is_some).await.ok().and_then(|report| *report);
    // Of a consumer that ended by itself they may still be at work.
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
    // From here on a dropped future stops what was started.
    let runtime = cluster.background().runtime().clone();
    let (credits, outage_cause) = (Arc::default(), cluster.outage_cause());
    let handle = Arc::new(Handle { shared: Arc::clone(&shared), credits, runtime, outage_cause });
    let closable: Weak<Handle> = Arc::downgrade(&handle);
    cluster.register(closable)?;
    let control = shared.control.subscribe();
    let worker = Worker {
        shared: Arc::clone(&shared),
        cluster: cluster.clone(),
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
    // The error is there before the state says that it is over.
    let state = *shared.state.borrow();
    if state == ConsumerState::Closed
        && let Some(error) = shared.prefetch.take_error()
    {
        return Err(error);
    }
    if let Some(sink) = sink {
        spawn_on(&handle.runtime, pump(Arc::clone(&shared), Arc::clone(&handle.credits), sink));
    }
    Ok(Consumer(handle))
}
