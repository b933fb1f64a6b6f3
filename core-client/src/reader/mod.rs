//! Readers: read a shard, a whole stream or one key without a subscription.
//!
//! After a lost connection, a reader resumes after the last delivered record, without duplicates or
//! omissions. Another process can resume from its [`position`](Reader::position). "Latest" and end times are
//! resolved when the reader opens, so a resumed read has the same end. Trimmed or lost records are skipped
//! and reported as [`gaps`](Reader::gaps).

mod batches;
mod bound;
mod builder;
mod connections;
mod gap;
mod gathering;
mod incoming;
mod key;
mod multiplex;
pub(crate) mod opening;
mod pending_reads;
pub(crate) mod polled;
mod position;
mod prefetch;
mod progress;
pub(crate) mod push;
mod records;
mod result_info;
pub(crate) mod select;
mod shard;
mod source;

pub use batches::ReaderBatches;
pub use builder::ReaderBuilder;
pub use gap::{GapKind, ReadGap};
pub(crate) use polled::PolledReaderOptions;
pub use polled::{PolledReader, PolledReaderBuilder};
pub use position::{ReadFrom, StreamPosition};
pub use records::ReaderRecords;
pub(crate) use result_info::ResultInfo;
pub use result_info::{QueryWarning, ScanProgress};

use crate::cluster::{Closable, Cluster, OutageCause, with_timers};
use crate::error::{Error, ErrorKind, Result};
use crate::lock::Mutex;
use crate::record::{BatchLimits, ReceivedBatch};
use crate::runtime::CallLimit;
use futures::future::BoxFuture;
use gap::Gaps;
use gathering::Gathering;
use prefetch::Prefetch;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::AbortHandle;

/// Reads the records of a shard, a stream or a key without a subscription.
///
/// Cheap to clone; each batch goes to one of the clones. Closing the reader, or dropping its last clone,
/// cancels its calls to the server.
///
/// A reader has dedicated connections and prefetches at most `prefetch_bytes` and `prefetch_batches`. An
/// unread reader therefore does not block other calls.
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
/// # client.append("orders", hstreamdb::Record::raw("order 1")).await?;
/// # client.append("orders", hstreamdb::Record::raw("order 2")).await?;
/// use hstreamdb::Offset;
///
/// // Read the records that the stream holds now.
/// let reader = client.stream_reader("orders").until(Offset::Latest).open().await?;
/// let mut payloads = Vec::new();
/// let mut records = reader.records();
/// while let Some(record) = records.next().await {
///     payloads.push(record?.payload);
/// }
/// assert_eq!(payloads, ["order 1", "order 2"]);
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Reader(Arc<Inner>);

/// The options for the application's reads.
#[derive(Debug, Clone, Copy, Default)]
struct ReadOptions {
    timeout: Option<Duration>,
    batch_limits: Option<BatchLimits>,
}

struct Inner {
    resource: String,
    queue: Arc<Prefetch>,
    /// Present with batch limits. One call at a time fills a batch.
    gathering: Option<tokio::sync::Mutex<Gathering>>,
    gaps: Arc<Gaps>,
    /// The position after the last batch returned to the application.
    position: Mutex<StreamPosition>,
    tasks: Vec<AbortHandle>,
    timeout: Option<Duration>,
    /// The runtime of the reader's tasks.
    runtime: Handle,
    outage_cause: Arc<OutageCause>,
    /// Set by `close`. The queue also closes itself at `max_batches`.
    is_closed: AtomicBool,
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader").field("resource", &self.0.resource).finish_non_exhaustive()
    }
}

impl Inner {
    async fn next(&self) -> Result<Option<ReceivedBatch>> {
        let batch = match &self.gathering {
            Some(gathering) => {
                let next = async { gathering.lock().await.next(&self.queue).await };
                with_timers(&self.runtime, next).await?.filter(|_| !self.is_closed.load(SeqCst))
            }
            None => self.queue.next().await?,
        };
        // No await from here on, so cancellation cannot lose the batch.
        Ok(batch.inspect(|batch| self.pass(batch)))
    }

    fn timeout_error(&self) -> Error {
        Error::new(ErrorKind::Timeout, "read").with_resource(self.resource.clone())
    }

    fn pass(&self, batch: &ReceivedBatch) {
        let mut position = self.position.lock();
        batch.last_ids().for_each(|last| position.advance(last));
    }

    fn close(&self) {
        self.is_closed.store(true, SeqCst);
        self.queue.close();
        for task in &self.tasks {
            task.abort();
        }
    }
}

impl Closable for Inner {
    fn close(&self, _timeout: Duration) -> BoxFuture<'static, Result<()>> {
        Inner::close(self);
        Box::pin(std::future::ready(Ok(())))
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.close();
    }
}

impl Reader {
    fn new(
        cluster: &Cluster,
        resource: String,
        queue: Arc<Prefetch>,
        gaps: Arc<Gaps>,
        position: StreamPosition,
        tasks: Vec<AbortHandle>,
        ReadOptions { timeout, batch_limits }: ReadOptions,
    ) -> Result<Self> {
        let gathering = batch_limits.map(|limits| Gathering::new(limits).into());
        queue.repeat_error();
        let position = Mutex::new(position);
        let runtime = cluster.background().runtime().clone();
        let outage_cause = cluster.outage_cause();
        let is_closed = AtomicBool::new(false);
        let inner = Inner {
            resource,
            queue,
            gathering,
            gaps,
            position,
            tasks,
            timeout,
            runtime,
            outage_cause,
            is_closed,
        };
        let inner = Arc::new(inner);
        let closable: Weak<Inner> = Arc::downgrade(&inner);
        cluster.register(closable)?;
        Ok(Reader(inner))
    }

    /// Waits for the next batch. Returns `None` once `until` or `max_batches` is reached, and after
    /// [`close`](Self::close).
    ///
    /// The batches of a shard arrive in order. Shards with data are served round-robin, with no order between
    /// them. A key reader's batches contain only that key's records.
    ///
    /// This method is cancel safe: dropping the future loses no batch.
    ///
    /// # Errors
    /// These errors end the reader, after all buffered batches: `NotFound`, `InvalidArgument` if the bounds
    /// conflict, and `Unavailable` if the cluster is unreachable for
    /// [`max_outage`](crate::ClientBuilder::max_outage). Every later call returns the error again, until the reader is
    /// closed.
    ///
    /// `Timeout` if `timeout_ms` is set and no batch arrives in time. The reader remains usable.
    pub async fn next_batch(&self) -> Result<Option<ReceivedBatch>> {
        match self.next_in_time().await {
            // A timeout also ends the wait for a full batch.
            Err(error) if self.0.gathering.is_some() => self.try_next_batch().map(Some).ok_or(error),
            next => next,
        }
    }

    pub(crate) fn has_batch_limits(&self) -> bool {
        self.0.gathering.is_some()
    }

    async fn next_in_time(&self) -> Result<Option<ReceivedBatch>> {
        let next = || CallLimit::keep(self.0.next(), || self.0.outage_cause.explain(self.0.timeout_error()));
        let Some(timeout) = self.0.timeout else { return next().await };
        let in_time = async { tokio::time::timeout(timeout, next()).await };
        match with_timers(&self.0.runtime, in_time).await {
            Ok(result) => result,
            Err(_) => Err(self.0.timeout_error().with_message(format!("no batch within {timeout:?}"))),
        }
    }

    /// Returns the next batch if it is already buffered. Only [`next_batch`](Self::next_batch) reports errors
    /// and the end.
    pub fn try_next_batch(&self) -> Option<ReceivedBatch> {
        let batch = match &self.0.gathering {
            Some(gathering) if !self.is_closed() => gathering.try_lock().ok()?.take_ready(&self.0.queue),
            _ => self.0.queue.take_ready(),
        };
        batch.inspect(|batch| self.0.pass(batch))
    }

    /// Returns the remaining records one by one, also as a `futures::Stream`.
    pub fn records(&self) -> ReaderRecords {
        ReaderRecords::new(self)
    }

    /// Returns the remaining batches as a `futures::Stream`.
    pub fn batches(&self) -> ReaderBatches {
        ReaderBatches::new(self.clone())
    }

    /// Returns the position after all batches returned so far.
    ///
    /// A reader opened [`from`](ReaderBuilder::from) this position continues there, even in another process.
    /// To resume in the middle of a batch, keep a position and call [`advance`](StreamPosition::advance) on
    /// it for each processed record.
    pub fn position(&self) -> StreamPosition {
        self.0.position.lock().clone()
    }

    /// Returns the 100 most recent gaps, oldest first. A gap is listed before the batch after it is returned.
    ///
    /// `hstream-server` reports every gap exactly. Upstream servers skip gaps silently. There the reader
    /// detects a gap only if the record at which it starts or resumes is missing ([`GapKind::Unknown`]).
    pub fn gaps(&self) -> Vec<ReadGap> {
        self.0.gaps.newest()
    }

    /// Returns the total number of gaps so far.
    pub fn gap_count(&self) -> u64 {
        self.0.gaps.count()
    }

    /// Ends the reader with an error, after its buffered batches.
    pub(crate) fn fail(&self, error: Error) {
        self.0.queue.fail(error);
        self.0.tasks.iter().for_each(AbortHandle::abort);
    }

    /// Returns whether the reader or its client was closed. If so, a `None` from [`next_batch`](Self::next_batch)
    /// does not mean that the reader has reached its end.
    pub fn is_closed(&self) -> bool {
        self.0.is_closed.load(SeqCst)
    }

    /// Closes the reader and drops its buffered batches. Idempotent.
    pub fn close(&self) {
        self.0.close();
    }
}
