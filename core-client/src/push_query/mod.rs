//! Push queries, which stream the rows of a `SELECT` to the client until they are closed.

mod remote;
mod statement;
mod temporary;

use crate::{
    admin::{Row, TaskState, row_of},
    client::Client,
    cluster::{BoundCall, Closable, with_timers},
    error::{Error, ErrorKind, Result},
    lock::Mutex,
    reader::Reader,
    record::ReceivedBatch,
};
use futures::future::BoxFuture;
use remote::{Form, REMOVAL_TIMEOUT, Remote};
use statement::Statement;
use std::{
    fmt,
    sync::{Arc, Weak},
    time::Duration,
    vec,
};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Idle time after which the client checks that the query is still running.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum number of rows returned at once. A larger stored batch is not split.
const MAX_ROWS_PER_BATCH: usize = 1000;

impl Client {
    /// Starts a push query: a `SELECT` over streams that yields rows until it is closed.
    ///
    /// The query reads the records appended from now on. End the statement with `WITH (START = EARLIEST)` to
    /// include existing records.
    ///
    /// ```no_run
    /// # async fn example(client: hstreamdb::Client) -> hstreamdb::Result<()> {
    /// let mut rows = client.query("SELECT line, delay FROM rides WHERE delay > 300 EMIT CHANGES").await?;
    /// while let Some(row) = rows.next().await? {
    ///     println!("{:?} is {:?} s late", row.get("line"), row.get("delay"));
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// The client needs only permission to read the source streams. The server removes the query when it is
    /// closed or dropped, or within five minutes if the process is killed. On upstream servers and earlier
    /// releases, the client creates a query, a stream and a subscription whose names start with `cli_`.
    ///
    /// # Errors
    /// `InvalidArgument` if the statement is not a `SELECT`, or if the server rejects it (code 402, with the
    /// position). `NotFound` if a stream does not exist. `Unimplemented` if the server does not support
    /// queries. Also `Unavailable`, `Timeout` and `Closed`.
    pub async fn query(&self, sql: &str) -> Result<Rows> {
        Ok(Rows { query: PushQuery::start(self, sql).await?, taken: Vec::new().into_iter() })
    }
}

/// The rows of a push query, returned by [`Client::query`]. Each row is delivered once, in result order.
///
/// The client prefetches a bounded number of rows. The server keeps further rows until the client has space
/// for them.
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
///
/// let mut rows = client.query("SELECT item FROM orders WHERE price > 100 EMIT CHANGES").await?;
/// client.append("orders", Record::hrecord_json(r#"{"item": "lamp", "price": 40}"#)?).await?;
/// client.append("orders", Record::hrecord_json(r#"{"item": "desk", "price": 250}"#)?).await?;
///
/// if let Some(row) = rows.next().await? {
///     assert_eq!(row["item"], "desk");
/// }
/// rows.close().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Rows {
    query: PushQuery,
    /// The remaining rows of the current batch.
    taken: vec::IntoIter<Row>,
}

impl Rows {
    /// Waits for the next row. Returns `None` once the query or its client is closed.
    ///
    /// SQL numbers, times and bytes are converted to plain JSON, as by [`plain_row`](crate::plain_row). This
    /// method is cancel safe: dropping the future loses no row.
    ///
    /// # Errors
    /// These errors end the query and are returned once: `FailedPrecondition` or `NotFound` if the query has
    /// ended on the server, `PermissionDenied` if the token may no longer read a source, and `Unavailable` if
    /// the cluster is unreachable for a minute.
    ///
    /// `Codec` if rows cannot be decoded. The next call continues after them.
    pub async fn next(&mut self) -> Result<Option<Row>> {
        loop {
            if let Some(row) = self.taken.next() {
                return Ok(Some(row));
            }
            match self.next_batch().await? {
                Some(rows) => self.taken = rows.into_iter(),
                None => return Ok(None),
            }
        }
    }

    /// Waits for the next row, and returns it together with the rows that are already buffered. The vector is
    /// never empty.
    ///
    /// # Errors
    /// As for [`next`](Self::next).
    pub async fn next_batch(&mut self) -> Result<Option<Vec<Row>>> {
        let left: Vec<Row> = self.taken.by_ref().collect();
        if !left.is_empty() {
            return Ok(Some(left));
        }
        let batches = self.query.next_batches(usize::MAX).await?;
        if batches.is_empty() { Ok(None) } else { rows_of(&batches).map(Some) }
    }

    /// Closes the query and removes its resources from the server, within 15 seconds.
    ///
    /// # Errors
    /// Fails if a resource could not be removed. The error names the resource and the cause.
    pub async fn close(self) -> Result<()> {
        self.query.close().await
    }
}

/// The handle behind [`Rows`]. Cheap to clone; each batch goes to one of the clones. Dropping the last clone
/// ends the query.
#[derive(Clone)]
pub struct PushQuery(Arc<Running>);

struct Running {
    client: Client,
    results: Reader,
    remote: Remote,
    /// The name of a temporary query whose state the client polls. The `PushQuery` call reports its own end.
    watched: Option<String>,
    /// When the query's state was last polled.
    last_polled: Mutex<Instant>,
    /// Cancelling this detaches the temporary query's consumer.
    keep_attached: CancellationToken,
    _ends: DropGuard,
}

impl PushQuery {
    /// Starts a push query, like [`Client::query`].
    ///
    /// # Errors
    /// As for [`Client::query`].
    pub async fn start(client: &Client, sql: &str) -> Result<Self> {
        let statement = Statement::read(sql)?;
        let started = Self::starting(client, statement).await;
        started.map_err(|error| error.with_operation("query").with_may_have_been_applied(false))
    }

    fn starting(client: &Client, statement: Statement) -> BoundCall<'_, Result<Self>> {
        client.cluster.on_client_runtime(Self::start_inner(client, statement))
    }

    async fn start_inner(client: &Client, statement: Statement) -> Result<Self> {
        let (remote, form) = Remote::create(&client.cluster, statement).await?;
        let keep_attached = CancellationToken::new();
        let (results, watched) = match form {
            Form::Hidden(calls) => (calls.read()?, None),
            Form::Temporary(names) => {
                let results = client.stream_reader(&names.stream).open().await?;
                client.cluster.background().spawn(temporary::keep_attached(
                    client.clone(),
                    names.subscription,
                    keep_attached.clone(),
                ));
                (results, Some(names.query))
            }
        };
        let running = Arc::new(Running {
            client: client.clone(),
            results,
            remote,
            watched,
            last_polled: Mutex::new(Instant::now()),
            _ends: keep_attached.clone().drop_guard(),
            keep_attached,
        });
        let closable: Weak<Running> = Arc::downgrade(&running);
        client.cluster.register(closable)?;
        Ok(PushQuery(running))
    }

    /// Waits for results and returns up to `max_batches` undecoded batches. The vector is empty at the end.
    /// Cancel safe.
    ///
    /// # Errors
    /// As for [`Rows::next`].
    pub async fn next_batches(&self, max_batches: usize) -> Result<Vec<ReceivedBatch>> {
        let running = &self.0;
        let next = async {
            tokio::select! {
                biased;
                first = running.results.next_batch() => first,
                error = running.end_on_server() => {
                    running.results.close();
                    Err(error)
                }
            }
        };
        let Some(first) = with_timers(running.client.cluster.background().runtime(), next).await? else {
            return Ok(Vec::new());
        };
        let mut rows = first.len();
        let mut batches = vec![first];
        while rows < MAX_ROWS_PER_BATCH
            && batches.len() < max_batches
            && let Some(batch) = running.results.try_next_batch()
        {
            rows += batch.len();
            batches.push(batch);
        }
        Ok(batches)
    }

    /// Closes the query, ends any wait for rows and removes the server's resources. Can be retried after an
    /// error.
    ///
    /// # Errors
    /// As for [`Rows::close`].
    pub async fn close(&self) -> Result<()> {
        self.closing().await
    }

    fn closing(&self) -> BoundCall<'_, Result<()>> {
        self.0.client.cluster.on_client_runtime(self.0.end(REMOVAL_TIMEOUT))
    }
}

/// Decodes the batches from [`PushQuery::next_batches`] into rows of plain JSON.
///
/// # Errors
/// `Codec` if a row cannot be decoded.
pub fn rows_of(batches: &[ReceivedBatch]) -> Result<Vec<Row>> {
    let mut rows = Vec::with_capacity(batches.iter().map(ReceivedBatch::len).sum());
    for batch in batches {
        for record in batch.decoded()? {
            rows.push(row_of(record)?);
        }
    }
    Ok(rows)
}

impl Running {
    /// Waits until the query has ended on the server without being closed.
    async fn end_on_server(&self) -> Error {
        let Some(query) = &self.watched else { return std::future::pending().await };
        loop {
            let due = *self.last_polled.lock() + IDLE_CHECK_INTERVAL;
            sleep_until(due).await;
            *self.last_polled.lock() = Instant::now();
            match self.client.get_query(query).await {
                Ok(query) if matches!(query.state, TaskState::Aborted | TaskState::Terminated) => {
                    return Error::new(ErrorKind::FailedPrecondition, "query").with_message(format!(
                        "the query has ended on the server: it is {}",
                        query.state.name()
                    ));
                }
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    return error.with_operation("query");
                }
                // The query is running, or the reader will report the problem.
                Ok(_) | Err(_) => {}
            }
        }
    }

    fn end(&self, timeout: Duration) -> BoxFuture<'static, Result<()>> {
        self.results.close();
        self.keep_attached.cancel();
        self.remote.remove(timeout)
    }
}

impl Closable for Running {
    fn close(&self, timeout: Duration) -> BoxFuture<'static, Result<()>> {
        self.end(timeout)
    }
}

impl fmt::Debug for PushQuery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PushQuery").field("query", &self.0.watched).finish_non_exhaustive()
    }
}
