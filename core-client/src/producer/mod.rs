//! The producer: batches records per shard, sends them in order and reports each result through a receipt.

mod append_body;
mod background;
mod batch;
mod batch_progress;
mod batcher;
mod builder;
mod call_order;
mod cluster_transport;
mod delivery;
mod direct;
mod failure_class;
mod fitting;
mod flow;
mod lookup;
mod null_transport;
mod observer;
mod omissions;
mod opening;
mod outcome;
mod outgoing;
mod pacing;
mod pipeline;
mod post_worker;
mod posted;
mod posting;
mod receipt;
mod report;
mod sequencing;
mod settings;
mod shared;
mod sink;
mod transport;
mod unseen;
mod waiters;
mod waiting_post;
pub(crate) mod weak;
mod withdrawal;

pub use builder::ProducerBuilder;
pub(crate) use cluster_transport::shard_map;
pub use direct::AppendOptions;
pub(crate) use direct::DirectProducers;
pub use observer::{BatchPart, BatchReport};
pub use outcome::{AppendOutcome, Completion, ManyReceipt};
pub use posted::Posted;
pub use receipt::Receipt;
pub use report::{CloseReport, UnresolvedShard};
pub use settings::{Compression, WhenFull};
pub use unseen::{CallFailures, UnseenFailures};
pub use withdrawal::Withdrawer;

use crate::{
    cluster::with_timers,
    error::{Error, ErrorKind, Result},
    record::{Record, RecordBatch, RecordView, Records, codec::RecordLayout},
    runtime::{CallLimit, SideEffects},
    telemetry::{SendSpan, Tracing},
};
use batch::FlushWait;
use batcher::Intake;
use flow::{Permit, QueueSlot};
use futures::poll;
use outcome::{Call, closed};
use parking_lot::MutexGuard;
use sequencing::StopGuard;
use shared::ProducerShared;
use std::{
    fmt,
    pin::pin,
    slice,
    sync::{Arc, Weak},
    task::Poll,
    time::Duration,
};
use tokio::time::{Instant, timeout};
use waiting_post::Part;

/// The unresolved records of a producer: accepted records, and posted records that wait for capacity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Pending {
    /// Number of records.
    pub records: usize,
    /// Total size of their payloads, keys and attributes, in bytes.
    pub bytes: usize,
}

/// Appends records to one stream. Cheap to clone; clones share batches, limits and ordering.
///
/// Records with the same key are stored in call order. On servers that support deduplication, each record is
/// stored exactly once, even across retries. On other servers, a record whose response is lost fails with
/// `OutcomeUnknown` and is not resent unless `allow_duplicates` is set.
///
/// When the last clone is dropped, accepted records are still sent in the background. Call
/// [`close`](Self::close) to wait for them. In both cases, the producer logs the failures that no receipt, callback or
/// flush has reported.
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
/// use hstreamdb::Record;
/// use std::time::Duration;
///
/// let producer = client.producer("orders").build().await?;
/// for number in 0..100 {
///     let record = Record::raw(format!("order {number}")).with_key("customer-7");
///     // The flush below reports any failure, so the receipt is not needed.
///     let _receipt = producer.append(record).await?;
/// }
/// producer.flush().await?;
///
/// let report = producer.close(Duration::from_secs(30)).await?;
/// assert_eq!(report.acknowledged, 100);
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Producer {
    handle: Arc<Handle>,
    /// Whether appends through this clone apply the declared columns.
    checks: bool,
}

struct Handle(Arc<ProducerShared>);

impl Drop for Handle {
    fn drop(&mut self) {
        self.0.finish();
    }
}

impl Producer {
    fn new(shared: Arc<ProducerShared>) -> Self {
        Producer { handle: Arc::new(Handle(shared)), checks: true }
    }

    fn shared(&self) -> &Arc<ProducerShared> {
        &self.handle.0
    }

    fn tracing(&self) -> Tracing {
        self.shared().settings.tracing
    }

    /// Queues a record and returns a receipt that resolves to its id once it is stored.
    ///
    /// Waits for flow-control capacity as configured by `when_full`. If the future is dropped before it
    /// resolves, nothing is appended.
    ///
    /// # Errors
    /// `InvalidArgument` (code 207) if the record exceeds the server's size limit or the flow-control limit.
    /// `Overloaded` if no capacity is available and `when_full` does not wait. `Routing` if no shard covers
    /// the key. `Closed` if the producer is closed. `InvalidArgument` if [`on_misfit`](ProducerBuilder::on_misfit)
    /// refuses the record.
    pub async fn append(&self, mut record: Record) -> Result<Receipt> {
        let span = self.tracing().send(self.stream(), &mut record);
        receipt::ending(span, self.append_one(&record).await)
    }

    async fn append_one(&self, record: &Record) -> Result<Receipt> {
        self.append_numbered(record, None).await
    }

    async fn append_numbered(&self, record: &Record, sequence: Option<u64>) -> Result<Receipt> {
        let view = record.view();
        let layout = self.measure(&view)?;
        let (mut slot, mut permit) = self.enter(1, view.flow_bytes()).await?;
        let converted = self.fit(slice::from_ref(&view), &mut slot).await?;
        let (view, layout) = match fitting::only_view(&converted) {
            Some(view) => (view, self.measure(&view)?),
            None => (view, layout),
        };
        match self.hand_over_one(&view, layout, sequence, &mut permit) {
            Err(error) if error.kind() == ErrorKind::Routing => {
                // Block later appends until the shard lookup has finished.
                let _slot = self.keep(slot);
                self.find_shards(error).await?;
                self.hand_over_one(&view, layout, sequence, &mut permit)
            }
            handed_over => handed_over,
        }
    }

    /// Queues a record of a [named producer](ProducerBuilder::name) with its sequence number.
    ///
    /// For a producer without a name, use [`append`](Self::append).
    ///
    /// # Errors
    /// As for [`append`](Self::append). `InvalidArgument` if the producer has no name, or the number is not higher than
    /// the previous one. `FailedPrecondition` after an earlier record has failed.
    pub async fn append_with_sequence(&self, mut record: Record, sequence: u64) -> Result<Receipt> {
        let span = self.tracing().send(self.stream(), &mut record);
        let guard = StopGuard::new(self.shared().instance.as_deref());
        let receipt = self.append_numbered(&record, Some(sequence)).await;
        // A record that is too large fails alone.
        guard.end(receipt.as_ref().err().filter(|error| error.kind() != ErrorKind::InvalidArgument));
        receipt::ending(span, receipt)
    }

    /// Queues a record if capacity is available now. Never waits.
    ///
    /// Prefer [`append`](Self::append). Use this call in code that cannot await, or that drops records under
    /// overload.
    ///
    /// # Errors
    /// As for [`append`](Self::append); `Overloaded` if no capacity is available or earlier appends are
    /// waiting. After a `Routing` error, the producer refreshes its shard map in the background.
    pub fn try_append(&self, mut record: Record) -> Result<Receipt> {
        let span = self.tracing().send(self.stream(), &mut record);
        receipt::ending(span, self.try_append_view(&record.view()))
    }

    pub(crate) fn try_append_view(&self, view: &RecordView<'_>) -> Result<Receipt> {
        let converted = self.fit_now(slice::from_ref(view))?;
        let view = &fitting::only_view(&converted).unwrap_or(*view);
        let layout = self.measure(view)?;
        let mut permit =
            self.shared().flow.try_acquire(1, view.flow_bytes()).map_err(|error| self.named(error))?;
        let handed_over = self.hand_over_one(view, layout, None, &mut permit);
        if handed_over.as_ref().is_err_and(|error| error.kind() == ErrorKind::Routing) {
            self.shared().refresh_shards_later();
        }
        handed_over
    }

    /// Queues several records in order, and returns a receipt for all their results.
    ///
    /// This is the fastest way to append. Each record costs one copy and one key hash, and consecutive
    /// records with the same key share the hash. A record that is too large fails alone; the others are sent.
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
    /// use hstreamdb::RecordBatch;
    ///
    /// let producer = client.producer("orders").build().await?;
    /// let mut batch = RecordBatch::default();
    /// batch.push("customer-7", b"order 1");
    /// batch.push("customer-9", b"order 2");
    ///
    /// let receipt = producer.append_many(batch).await?;
    /// let ids = receipt.await.into_result()?;
    /// assert_eq!(ids.len(), 2);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// `InvalidArgument` if the records together exceed the flow-control limits, or if
    /// [`on_misfit`](ProducerBuilder::on_misfit) refuses one; `Overloaded` or `Closed`. Nothing is appended in these
    /// cases.
    pub async fn append_many(&self, mut batch: RecordBatch) -> Result<ManyReceipt> {
        let span = self.tracing().send_batch(self.stream(), &mut batch);
        let guard = StopGuard::new(self.shared().instance.as_deref());
        let receipt = self.append_until(None, &batch, span.as_ref()).await;
        guard.end(receipt.as_ref().err());
        if let (Some(span), Err(error)) = (span, &receipt) {
            span.end_batch(Some(error));
        }
        receipt
    }

    /// Appends records whose delivery may be abandoned after `end`.
    async fn append_until(
        &self,
        end: Option<Instant>,
        batch: &RecordBatch,
        span: Option<&SendSpan>,
    ) -> Result<ManyReceipt> {
        let (mut slot, permit) = self.enter(batch.len(), batch.flow_bytes()).await?;
        let converted = self.fit(batch, &mut slot).await?;
        let batch = converted.as_deref().unwrap_or(batch);
        let is_complete = self.shared().intake().takes_every_key();
        let _slot = if is_complete { slot } else { self.keep(slot) };
        if !is_complete {
            // If the refresh fails, routing fails below.
            let _ = self.shared().refresh_shards().await;
        }
        let (done, mut receipt) = outcome::many_receipt(batch.len());
        receipt.call = self
            .hand_over(end, batch, permit, outcome::ending(span.cloned(), done))
            .map_err(|(error, _)| error)?;
        Ok(receipt)
    }

    /// Sends all open batches and waits until all previously appended records are resolved.
    ///
    /// Dropping the future only stops the wait. The next flush then reports any error.
    ///
    /// # Errors
    /// The first error among the records appended since the last flush, even if a receipt has already
    /// reported it. Errors that an append call returned directly are not repeated.
    pub async fn flush(&self) -> Result<()> {
        let everything = async {
            self.wait_for_posts().await;
            let everything = self.shared().intake().flush();
            self.flushed(everything, None).await
        };
        CallLimit::keep(everything, || self.pending_timeout_error("flush")).await
    }

    /// Waits for a flush of one shard or of all shards. Its error stands for all their failures.
    async fn flushed(&self, wait: FlushWait, shard_id: Option<u64>) -> Result<()> {
        wait.wait().await.inspect_err(|_| self.shared().unseen.flushed(shard_id))
    }

    pub(crate) fn end_linger(&self) {
        self.shared().intake().end_linger();
    }

    /// Waits until no previously posted record is waiting for capacity.
    pub(crate) async fn wait_for_posts(&self) {
        self.shared().flow.wait_for_posts().await;
    }

    /// Returns the error for new records if a named producer has stopped after a failure.
    pub(crate) fn check_instance(&self) -> Result<()> {
        self.shared().instance.as_ref().map(|instance| instance.check_running()).transpose().map(drop)
    }

    /// Stops a named producer because valid records were refused.
    pub(crate) fn stop_if_named(&self, cause: &Error) {
        self.shared().stop_if_named(cause);
    }

    /// Returns the error for a caller that timed out waiting for pending records.
    fn pending_timeout_error(&self, operation: &'static str) -> Error {
        let error =
            Error::new(ErrorKind::Timeout, operation).with_resource(format!("stream {:?}", self.stream()));
        let records = self.pending().records;
        error.with_message(match self.last_failure() {
            Some(failure) => {
                format!("{records} records are still to be sent; the last failure was {failure}")
            }
            None => format!("{records} records are still pending"),
        })
    }

    /// Sends the open batch of the key's shard and waits until that shard's previously appended records are
    /// resolved. Other shards keep batching.
    ///
    /// Dropping the future only stops the wait.
    ///
    /// # Errors
    /// The first error among the shard's records since its last flush; `Routing` if no shard covers the key.
    pub async fn flush_key(&self, key: &str) -> Result<()> {
        self.wait_for_posts().await;
        let (before, shard_id) = {
            let mut intake = self.shared().intake();
            (intake.flush_key(key)?, intake.shard_of(key))
        };
        self.flushed(before, shard_id).await
    }

    /// Like [`flush_key`](Self::flush_key), but selects the shard by id.
    ///
    /// # Errors
    /// The first error among the shard's records; `Routing` if the shard is not in the producer's shard map.
    pub async fn flush_shard(&self, shard_id: u64) -> Result<()> {
        self.wait_for_posts().await;
        let before = self.shared().intake().flush_shard(shard_id);
        self.flushed(before.map_err(|error| self.named(error))?, Some(shard_id)).await
    }

    /// Rejects new records, sends all accepted and posted records, and resolves every receipt.
    ///
    /// Records still unresolved after `timeout` fail with `OutcomeUnknown` if they were sent, and with
    /// `Closed` otherwise. The report lists their shards, how many may be stored, and the cause. Calling
    /// `close` again is safe.
    ///
    /// Failures whose receipts were dropped unawaited, and that no flush or callback has reported, are logged as a
    /// `tracing` error, or to stderr if the program has no subscriber. Call [`flush`](Self::flush) first to get an
    /// error for them instead.
    ///
    /// # Errors
    /// Currently never fails. Record failures are reported by their receipts and counted in the report.
    pub async fn close(&self, timeout: Duration) -> Result<CloseReport> {
        let report = self.close_unlogged(timeout).await;
        self.shared().unseen.log_unreachable();
        Ok(report)
    }

    /// Like [`close`](Self::close), but leaves the unseen failures to the caller.
    pub(crate) async fn close_unlogged(&self, timeout: Duration) -> CloseReport {
        self.shared().clone().close(timeout).await
    }

    pub(crate) fn unseen_failures(&self) -> &UnseenFailures {
        &self.shared().unseen
    }

    /// Returns the number and size of the accepted or posted records that are not yet resolved.
    pub fn pending(&self) -> Pending {
        let (records, bytes) = self.shared().flow.held();
        let (waiting, waiting_bytes) = self.shared().flow.posted();
        Pending { records: records + waiting, bytes: bytes + waiting_bytes }
    }

    /// Returns the error of the last failed attempt, unless a batch has been stored since.
    ///
    /// The producer retries until `delivery_timeout`. Use this to find out why appends are slow.
    pub fn last_failure(&self) -> Option<Error> {
        self.shared().last_failure.get()
    }

    /// Returns the highest sequence number that any shard is known to have stored for a
    /// [named producer](ProducerBuilder::name), by this instance or an earlier one. `None` if there is none, or if the
    /// producer has no name.
    ///
    /// New records can always continue above it. With several shards, an interrupted instance may have left records
    /// with lower numbers unstored: repeat its input from a position that was flushed, and not from this number.
    pub fn last_sequence(&self) -> Option<u64> {
        self.shared().instance.as_ref()?.last_sequence()
    }

    /// Returns the name of the stream.
    pub fn stream(&self) -> &str {
        &self.shared().stream
    }

    /// Acquires capacity as configured by `when_full`. Hold the slot until the records are in the intake.
    async fn enter(&self, records: usize, bytes: usize) -> Result<(Option<QueueSlot>, Permit)> {
        let flow = &self.shared().flow;
        let entered = match self.shared().settings.when_full {
            WhenFull::Fail => flow.try_acquire(records, bytes).map(|permit| (None, permit)),
            WhenFull::Wait => self.wait_for_room(records, bytes).await,
            WhenFull::WaitTimeout(limit) => {
                let in_time = async { timeout(limit, self.wait_for_room(records, bytes)).await };
                with_timers(&self.shared().runtime, in_time).await.unwrap_or_else(|_| Err(flow.full()))
            }
        };
        entered.map_err(|error| self.named(error))
    }

    async fn wait_for_room(&self, records: usize, bytes: usize) -> Result<(Option<QueueSlot>, Permit)> {
        let mut acquired = pin!(self.shared().flow.acquire(records, bytes));
        if let Poll::Ready(entered) = poll!(acquired.as_mut()) {
            return entered;
        }
        self.shared().intake().want_room(true);
        acquired.await
    }

    /// Keeps later appends behind one that has capacity but waits for something else, unless `when_full` is
    /// `Fail`.
    fn keep(&self, slot: Option<QueueSlot>) -> Option<QueueSlot> {
        match self.shared().settings.when_full {
            WhenFull::Fail => None,
            WhenFull::Wait | WhenFull::WaitTimeout(_) => {
                Some(slot.unwrap_or_else(|| self.shared().flow.slot_at_front()))
            }
        }
    }

    fn measure(&self, view: &RecordView<'_>) -> Result<RecordLayout> {
        batcher::measure(&self.shared().settings, view).map_err(|error| self.named(error))
    }

    /// Refreshes the shard map after a key had no shard. Returns `routing` if the lookup fails for any reason
    /// but a missing stream.
    async fn find_shards(&self, routing: Error) -> Result<()> {
        match self.shared().refresh_shards().await {
            Err(error) if error.kind() == ErrorKind::NotFound => Err(self.named(error)),
            Err(_) => Err(routing),
            Ok(()) => Ok(()),
        }
    }

    /// Adds one record to the intake. On success, its capacity moves out of `permit`.
    fn hand_over_one(
        &self,
        view: &RecordView<'_>,
        layout: RecordLayout,
        sequence: Option<u64>,
        permit: &mut Permit,
    ) -> Result<Receipt> {
        let mut queue_indexes = Vec::new();
        let pushed = {
            let mut intake = self.shared().intake();
            if intake.is_closed() {
                Err(closed())
            } else {
                let accepted = intake.accept_sequence(sequence);
                accepted.and_then(|()| intake.push(view, layout, permit, &mut queue_indexes))
            }
        };
        pipeline::start(self.shared(), queue_indexes);
        if pushed.is_ok() {
            SideEffects::begin();
        }
        pushed.map_err(|error| self.named(error))
    }

    fn hand_over(
        &self,
        end: Option<Instant>,
        records: &(impl Records + ?Sized),
        permit: Permit,
        done: Completion,
    ) -> Result<Weak<Call>, (Error, Completion)> {
        let intake = self.shared().intake();
        if intake.is_closed() {
            return Err((self.named(closed()), done));
        }
        if let Err(error) = sequencing::check_counts(self.shared().instance.as_deref(), records) {
            return Err((self.named(error), done));
        }
        let call = Call::until(end, records.count(), records.tag(), done);
        let handle = Arc::downgrade(&call);
        self.push(intake, records, 0, permit, call);
        Ok(handle)
    }

    /// Adds a part that waited for capacity to the intake. Returns the part if the producer is closed.
    fn hand_over_part(&self, part: Part, permit: Permit) -> Option<Part> {
        let intake = self.shared().intake();
        if intake.is_closed() {
            return Some(part);
        }
        self.push(intake, &part.batch, part.offset, permit, part.call);
        None
    }

    fn push(
        &self,
        mut intake: MutexGuard<'_, Intake>,
        records: &(impl Records + ?Sized),
        offset: usize,
        permit: Permit,
        call: Arc<Call>,
    ) {
        let mut queue_indexes = Vec::new();
        let refused =
            intake.push_many(&self.shared().stream, records, offset, permit, &call, &mut queue_indexes);
        let telling = (records.count() == 0 || !refused.is_empty()).then(|| intake.telling());
        drop(intake);
        SideEffects::begin();
        pipeline::start(self.shared(), queue_indexes);
        if let Some(telling) = telling {
            let producer = self.shared().clone();
            producer.count_refused(refused.len());
            // Completions run on the runtime, never inside the call that passed them in.
            background::run(&self.shared().runtime, async move {
                if refused.is_empty() {
                    call.fail(0..0, closed());
                }
                if refused.iter().any(|(_, error)| error.kind() == ErrorKind::Routing) {
                    producer.refresh_shards_later();
                }
                for (position, error) in refused {
                    producer.report_refused(call.tag(), position..position + 1, &error);
                    call.fail(position..position + 1, error);
                }
                drop(telling);
            });
        }
    }

    fn named(&self, error: Error) -> Error {
        self.shared().named(error)
    }
}

impl fmt::Debug for Producer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Producer")
            .field("stream", &self.shared().stream)
            .field("pending", &self.pending())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
