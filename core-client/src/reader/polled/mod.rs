//! Polled readers, whose position is kept on the server.
//!
//! A poll advances the server-side reader before its response arrives, so a lost response would skip records.
//! A restart or failover may also lose the position. Whenever the position is uncertain, the client abandons
//! the reader, creates a new one after the last delivered record, and drops any duplicates.

mod builder;
pub(crate) mod calls;
mod session;

pub use builder::PolledReaderBuilder;
pub(crate) use builder::PolledReaderOptions;

use super::gap::{Gaps, ReadGap};
use super::position::StreamPosition;
use crate::cluster::{BoundCall, Closable, Cluster};
use crate::error::{Error, ErrorKind, Result};
use crate::record::ReceivedBatch;
use crate::runtime::{CallLimit, SideEffects};
use calls::OrphanedReaders;
use futures::future::BoxFuture;
use session::Session;
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

/// Reads one shard by polling a server-side reader. Cheap to clone; reads through clones run one at a time.
///
/// Each [`read`](Self::read) is one request and one response, without prefetching. Unless you need that,
/// prefer [`Client::shard_reader`](crate::Client::shard_reader), which is faster and keeps no state on the
/// server.
///
/// [`close`](Self::close) deletes the reader on the server. Dropping the last clone does so in the
/// background, within the request timeout. A killed process leaves the reader behind; see
/// [`Client::list_shard_readers`](crate::Client::list_shard_readers).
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
/// use std::time::Duration;
///
/// let shard = client.list_shards("orders").await?[0].id;
/// let reader = client.polled_reader("orders", shard).timeout(Duration::from_secs(10)).open().await?;
///
/// let batches = reader.read(10).await?;
/// assert_eq!(batches[0].decoded()?[0].payload, "order 1");
/// reader.close().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct PolledReader(Arc<Inner>);

struct Inner {
    cluster: Cluster,
    resource: String,
    /// Held by one read at a time.
    session: Mutex<Session>,
    shared_position: Arc<session::SharedPosition>,
    gaps: Arc<Gaps>,
    orphans: Arc<OrphanedReaders>,
    closed: CancellationToken,
}

impl fmt::Debug for PolledReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PolledReader").field("resource", &self.0.resource).finish_non_exhaustive()
    }
}

impl PolledReader {
    /// Reads up to `max_batches` further batches. The result is empty if none arrives within `timeout_ms`.
    /// The server may return fewer batches even if more are available.
    ///
    /// Missing records are skipped and reported as [`gaps`](Self::gaps).
    ///
    /// This method is cancel safe. After a cancellation, the next read recreates the server-side reader,
    /// which costs one or two calls.
    ///
    /// # Errors
    /// `InvalidArgument` if `max_batches` is 0. `NotFound` if the shard no longer exists or, with code 905,
    /// its log is not in the server's configuration. `Unavailable` or `Timeout` once the client's retries are
    /// used up. `Closed` after a close. An error does not change the position.
    pub async fn read(&self, max_batches: u32) -> Result<Vec<ReceivedBatch>> {
        if max_batches == 0 {
            return Err(self
                .error(ErrorKind::InvalidArgument)
                .with_message("max_batches must be at least 1"));
        }
        self.reading(max_batches).await
    }

    fn reading(&self, max_batches: u32) -> BoundCall<'_, Result<Vec<ReceivedBatch>>> {
        let late = || self.0.cluster.outage_cause().explain(self.error(ErrorKind::Timeout));
        self.0.cluster.on_client_runtime(CallLimit::keep(self.read_inner(max_batches), late))
    }

    async fn read_inner(&self, max_batches: u32) -> Result<Vec<ReceivedBatch>> {
        tokio::select! {
            biased;
            () = self.0.closed.cancelled() => {
                Err(self.error(ErrorKind::Closed).with_message("the reader is closed"))
            }
            () = self.0.cluster.closed() => {
                Err(self.error(ErrorKind::Closed).with_message("the client is closed"))
            }
            // Readers that this creates are deleted later, so they do not count as side effects.
            result = SideEffects::none_of(async { self.0.session.lock().await.read(max_batches).await }) => result,
        }
    }

    /// Returns the position after all batches returned so far. Any kind of reader can resume from it.
    pub fn position(&self) -> StreamPosition {
        self.0.shared_position.position()
    }

    /// Returns the reader's current id on the server, or `None` if it has none. The id changes whenever the
    /// reader is recreated.
    pub fn reader_id(&self) -> Option<String> {
        self.0.orphans.newest()
    }

    /// Returns the most recent gaps, like [`Reader::gaps`](crate::Reader::gaps).
    pub fn gaps(&self) -> Vec<ReadGap> {
        self.0.gaps.newest()
    }

    /// Returns the total number of gaps so far.
    pub fn gap_count(&self) -> u64 {
        self.0.gaps.count()
    }

    /// Closes the reader and deletes it on the server, within the request timeout.
    ///
    /// A read in progress fails with `Closed`. Idempotent; it can be called again after an error.
    ///
    /// # Errors
    /// Fails if the reader could not be deleted. The error names the id that remains on the server.
    pub async fn close(&self) -> Result<()> {
        self.closing().await
    }

    fn closing(&self) -> BoundCall<'_, Result<()>> {
        let cluster = &self.0.cluster;
        cluster.on_client_runtime(self.0.end(cluster.request_timeout()))
    }

    fn error(&self, kind: ErrorKind) -> Error {
        Error::new(kind, "read").with_resource(self.0.resource.clone())
    }
}

impl Inner {
    fn end(&self, timeout: Duration) -> BoxFuture<'static, Result<()>> {
        self.closed.cancel();
        Box::pin(calls::delete_all(self.cluster.clone(), self.orphans.clone(), timeout))
    }
}

impl Closable for Inner {
    fn close(&self, timeout: Duration) -> BoxFuture<'static, Result<()>> {
        self.end(timeout)
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        if self.orphans.is_empty() || self.cluster.is_closed() {
            return;
        }
        let ending = self.end(self.cluster.request_timeout());
        self.cluster.background().spawn(async move {
            if let Err(error) = ending.await {
                tracing::warn!(%error, "a polled reader was dropped and is left on the server");
            }
        });
    }
}

impl PolledReader {
    fn new(cluster: Cluster, session: Session) -> Result<Self> {
        let inner = Arc::new(Inner {
            resource: session.resource(),
            shared_position: session.shared_position.clone(),
            gaps: session.gaps.clone(),
            orphans: session.orphans.clone(),
            cluster,
            session: Mutex::new(session),
            closed: CancellationToken::new(),
        });
        let closable: Weak<Inner> = Arc::downgrade(&inner);
        inner.cluster.register(closable)?;
        Ok(PolledReader(inner))
    }
}
