//! [`Client::query`] and the [`Rows`] that it returns.

use super::handle::{PushQuery, Streams};
use crate::parameters::Parameters;
use crate::{
    admin::Row,
    client::Client,
    error::{Error, ErrorKind, Result},
    lock::Mutex,
    reader::{QueryWarning, ScanProgress},
    record::{ReceivedBatch, ReceivedRecord, structured::decode_labelled},
};
use futures::{Stream, future::BoxFuture};
use hstreamdb_proto::label::TypedRow;
use serde::de::DeserializeOwned;
use std::{
    collections::VecDeque,
    fmt,
    pin::Pin,
    task::{Context, Poll, ready},
};

impl Client {
    /// Follows a `SELECT … EMIT CHANGES` and returns its rows. For a result that ends, prefer
    /// [`execute`](Self::execute).
    ///
    /// Without `EMIT CHANGES`, a `SELECT` from a view, or without `FROM`, has a finite result of any size. It
    /// reflects all earlier appends.
    ///
    /// A `SELECT` from a stream is a push query, with or without `EMIT CHANGES`. It yields rows until it is closed or
    /// reaches its `LIMIT`. It reads the records appended after this call; end the statement with
    /// `WITH (START = EARLIEST)` to include existing records. To read only the stored records, use
    /// [`execute`](Self::execute).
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
    /// The client needs only permission to read the source streams. The server stops the query when the rows are
    /// closed or dropped, or within five minutes if the process is killed. For a push query on upstream servers,
    /// the client creates a query, a stream and a subscription whose names start with `cli_`.
    ///
    /// # Errors
    /// `InvalidArgument` if the statement is not a `SELECT`, or if the server rejects it (code 402, with the
    /// position). `NotFound` if no stream or view has the name. `Unimplemented` if the server does not support
    /// queries. Also `Unavailable`, `Timeout` and `Closed`.
    pub async fn query(&self, sql: &str) -> Result<Rows> {
        self.query_with(sql, &Parameters::default()).await
    }

    /// Like [`query`](Self::query), with values for the placeholders `$1`, `?`, `$name` or `:name`.
    ///
    /// For a result that ends, prefer [`execute`](Self::execute).
    ///
    /// ```no_run
    /// # async fn example(client: hstreamdb::Client) -> hstreamdb::Result<()> {
    /// let line = hstreamdb::Parameters::positional(["U1"]);
    /// let rows = client.query_with("SELECT * FROM rides WHERE line = $1 EMIT CHANGES", &line).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`query`](Self::query). `InvalidArgument` if the values do not match the placeholders. `Unimplemented` if
    /// the server cannot bind parameters.
    pub async fn query_with(&self, sql: &str, parameters: &Parameters) -> Result<Rows> {
        PushQuery::open(self, sql, parameters, Streams::Follow).await.map(Rows::new)
    }

    /// Runs a `SELECT` over stored data, so the rows always end.
    ///
    /// Prefer [`execute`](Self::execute), unless the result is too large for memory: these rows arrive as you read.
    ///
    /// The statement reads the records that its streams hold when it starts, and the current rows of its views. If a
    /// stream and a view have the same name, it reads the view. Closing or dropping the rows cancels it on the server.
    ///
    /// ```no_run
    /// # async fn example(client: hstreamdb::Client) -> hstreamdb::Result<()> {
    /// let mut rows = client.select("SELECT * FROM orders LIMIT 10", &Default::default()).await?;
    /// while let Some(row) = rows.next().await? {
    ///     println!("{row:?}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`query_with`](Self::query_with). `InvalidArgument` if the statement has `EMIT CHANGES`. Upstream servers
    /// read only views, and report a stream as `NotFound`.
    pub async fn select(&self, sql: &str, parameters: &Parameters) -> Result<Rows> {
        PushQuery::open(self, sql, parameters, Streams::Scan).await.map(Rows::new)
    }
}

/// The rows of a statement, returned by [`Client::execute`] and [`Client::query`]. Each row is delivered once, in
/// result order. As a `futures::Stream`, the rows end after an error that ends the query.
///
/// A query prefetches a bounded number of rows. The server keeps further rows until the client has space
/// for them. It abandons the rest of a finite result if the client takes nothing for ten minutes, or for one minute
/// while other reads wait for memory.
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
pub struct Rows {
    query: PushQuery,
    /// The received rows that have not been returned yet.
    buffered: VecDeque<ReceivedRecord>,
    /// The wait of `poll_next`. The mutex only makes the rows `Sync`.
    waiting: Mutex<Option<BoxFuture<'static, Result<Vec<ReceivedBatch>>>>>,
    /// Whether the stream has returned an error that the query would repeat.
    has_failed: bool,
}

impl Rows {
    pub(super) fn new(query: PushQuery) -> Self {
        Rows { query, buffered: VecDeque::new(), waiting: Mutex::new(None), has_failed: false }
    }

    /// Waits for the next row. Returns `None` at the end of the result, and once the client is closed.
    ///
    /// SQL numbers, times and bytes are converted to plain JSON, as by [`plain_row`](crate::bindings::plain_row). This
    /// method is cancel safe: dropping the future loses no row.
    ///
    /// # Errors
    /// These errors end the query, and every later call returns them again:
    ///
    /// - `FailedPrecondition` or `NotFound` if a push query has ended on the server, or its source was deleted.
    /// - `PermissionDenied` if the token may no longer read a source.
    /// - `Unavailable` if the cluster is unreachable for [`max_outage`](crate::ClientBuilder::max_outage), or if a
    ///   node fails in the middle of a finite result.
    /// - `InvalidArgument` if a `SELECT` over stored records exceeds its memory limit, and `Overloaded` if other
    ///   statements hold the node's memory.
    ///
    /// `Codec` if rows cannot be decoded. The next call continues after them.
    pub async fn next(&mut self) -> Result<Option<Row>> {
        self.fill().await?;
        self.buffered.pop_front().as_ref().map(ReceivedRecord::to_plain).transpose()
    }

    /// Like [`next`](Self::next), and decodes the row into a serde type. A decimal gets the precision of its field.
    ///
    /// # Errors
    /// As for [`next`](Self::next). `Codec` if the row does not match `T`.
    pub async fn next_as<T: DeserializeOwned>(&mut self) -> Result<Option<T>> {
        self.fill().await?;
        self.buffered.pop_front().as_ref().map(deserialize).transpose()
    }

    /// Returns all remaining rows.
    ///
    /// # Errors
    /// As for [`next`](Self::next). `InvalidArgument` for a push query without `LIMIT`, and `Closed`.
    pub async fn all(self) -> Result<Vec<Row>> {
        self.decode_all(ReceivedRecord::to_plain).await
    }

    /// Like [`all`](Self::all), and decodes the rows into a serde type.
    ///
    /// # Errors
    /// As for [`all`](Self::all). `Codec` if a row does not match `T`.
    pub async fn all_as<T: DeserializeOwned>(self) -> Result<Vec<T>> {
        self.decode_all(deserialize).await
    }

    async fn decode_all<T>(mut self, decode: fn(&ReceivedRecord) -> Result<T>) -> Result<Vec<T>> {
        self.query.check_finite()?;
        let mut rows = Vec::new();
        while let Some(records) = self.next_records().await? {
            for record in &records {
                rows.push(decode(record)?);
            }
        }
        if self.query.is_closed() {
            return Err(self.query.client().cluster.closed_error("query"));
        }
        Ok(rows)
    }

    /// Returns the number of rows that a statement of [`Client::execute`] has changed, appended or selected.
    ///
    /// It is `None` for other statements and calls, with `WAIT = FALSE`, and if the token may not read the table.
    pub fn row_count(&self) -> Option<u64> {
        self.query.row_count()
    }

    /// Like [`next`](Self::next), with typed values in column order.
    ///
    /// # Errors
    /// As for [`next`](Self::next).
    pub async fn next_typed(&mut self) -> Result<Option<TypedRow>> {
        self.fill().await?;
        self.buffered.pop_front().as_ref().map(ReceivedRecord::to_typed).transpose()
    }

    /// Waits for the next row, and returns it together with the rows that are already buffered. The vector is
    /// never empty.
    ///
    /// # Errors
    /// As for [`next`](Self::next).
    pub async fn next_batch(&mut self) -> Result<Option<Vec<Row>>> {
        self.next_records().await?.map(|rows| rows.iter().map(ReceivedRecord::to_plain).collect()).transpose()
    }

    /// Like [`next_batch`](Self::next_batch), with typed values in column order.
    ///
    /// # Errors
    /// As for [`next`](Self::next).
    pub async fn next_typed_batch(&mut self) -> Result<Option<Vec<TypedRow>>> {
        self.next_records().await?.map(|rows| rows.iter().map(ReceivedRecord::to_typed).collect()).transpose()
    }

    /// Like [`next_batch`](Self::next_batch), without decoding. Each payload is an HRecord with type labels. The
    /// record ids do not refer to any stream.
    ///
    /// # Errors
    /// As for [`next`](Self::next).
    pub async fn next_records(&mut self) -> Result<Option<Vec<ReceivedRecord>>> {
        self.fill().await?;
        Ok((!self.buffered.is_empty()).then(|| std::mem::take(&mut self.buffered).into()))
    }

    /// Waits until a row is buffered or the result has ended.
    async fn fill(&mut self) -> Result<()> {
        if self.buffered.is_empty() {
            for batch in self.query.next_batches(usize::MAX).await? {
                self.buffered.extend(batch.records()?);
            }
        }
        Ok(())
    }

    /// Returns the column names in order.
    ///
    /// The vector is empty if they are unknown: for a push query with `*`, and on upstream servers.
    /// For `*` over stored records, it grows as rows with further fields arrive.
    pub fn columns(&self) -> Vec<String> {
        self.query.columns()
    }

    /// Returns how much the server has read, or `None` unless this is a `SELECT` over stored records. The server
    /// reports its progress five times a second, also while it finds no rows.
    pub fn progress(&self) -> Option<ScanProgress> {
        self.query.progress()
    }

    /// Returns the warnings so far, one per reason.
    ///
    /// For a finite result they are complete after the last row. For a push query they grow, and can lag behind the
    /// rows by ten seconds.
    pub fn warnings(&self) -> Vec<QueryWarning> {
        self.query.warnings()
    }

    /// Returns whether this is a push query, whose rows arrive as records are appended.
    pub fn is_push(&self) -> bool {
        self.query.is_push()
    }

    /// Closes the query and removes its resources from the server, within 15 seconds.
    ///
    /// # Errors
    /// Fails if a resource could not be removed. The error names the resource and the cause.
    pub async fn close(self) -> Result<()> {
        self.query.close().await
    }
}

fn deserialize<T: DeserializeOwned>(row: &ReceivedRecord) -> Result<T> {
    let decoded = decode_labelled(row.kind, &row.payload, false).map(|(value, _)| value);
    decoded.map_err(|reason| {
        let is_tuple = std::any::type_name::<T>().starts_with('(');
        let remedy = if is_tuple { "; use a struct with a field for each column, or next_typed" } else { "" };
        Error::new(ErrorKind::Codec, "read row").with_message(format!("{reason}{remedy}"))
    })
}

impl Stream for Rows {
    type Item = Result<Row>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Row>>> {
        let Rows { query, buffered, waiting, has_failed } = self.get_mut();
        if buffered.is_empty() && !*has_failed {
            let mut waiting = waiting.lock();
            let next = waiting.get_or_insert_with(|| {
                let query = query.clone();
                Box::pin(async move { query.next_batches(usize::MAX).await })
            });
            let batches = ready!(next.as_mut().poll(context));
            *waiting = None;
            *has_failed = batches.is_err();
            for batch in batches? {
                buffered.extend(batch.records()?);
            }
        }
        Poll::Ready(buffered.pop_front().as_ref().map(ReceivedRecord::to_plain))
    }
}

impl fmt::Debug for Rows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rows").field("query", &self.query).finish_non_exhaustive()
    }
}
