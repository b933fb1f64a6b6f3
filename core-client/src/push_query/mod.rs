//! Push queries: rows of a `SELECT` over streams as they come, until it is closed.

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

/// How long there may be no row before the server is asked whether the query still runs.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Rows that are given at once, unless the server has stored more of them together.
const MAX_ROWS_PER_BATCH: usize = 1000;

impl Client {
    /// Runs a `SELECT` over streams and gives its rows as they come, until it is closed. It sees what is appended from now on, or with
    /// `WITH (START = EARLIEST)` behind it everything that is there.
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
    /// It takes only the right to read its sources. The server removes the query when it is closed or dropped, or within five minutes
    /// if the program is killed. On published servers and earlier releases the client creates a query, a stream and a subscription
    /// whose names begin with `cli_`.
    ///
    /// # Errors
    /// `InvalidArgument` for a statement that the server refuses, with the place (402), and for one that is no `SELECT`; `NotFound` when a
    /// stream does not exist, `Unimplemented` where the server has no queries, `Unavailable`, `Timeout`, `Closed`.
    pub async fn query(&self, sql: &str) -> Result<Rows> {
        Ok(Rows { query: PushQuery::start(self, sql).await?, taken: Vec::new().into_iter() })
    }
}

/// The rows of a push query; made by [`Client::query`]. Each comes once, in the order of the results.
///
/// A bounded number of rows is received ahead. The server keeps further rows until the client has room for them.
#[derive(Debug)]
pub struct Rows {
    query: PushQuery,
    /// Of a batch, those that were not given yet.
    taken: vec::IntoIter<Row>,
}

impl Rows {
    /// The next row; `None` once the query or its client was closed. SQL numbers, times and bytes are plain JSON, as
    /// [`plain_row`](crate::plain_row) has them. Dropping the future loses nothing.
    ///
    /// # Errors
    /// Once: `FailedPrecondition` or `NotFound` when the query has ended on the server, `PermissionDenied` when the token has lost the
    /// right to read a source, `Unavailable` after a minute without the cluster.
    /// `Codec` for rows that cannot be read; the next call goes on behind them.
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

    /// Waits for the next row and gives it with those that are there already. Never empty.
    ///
    /// # Errors
    /// Those of [`next`](Self::next).
    pub async fn next_batch(&mut self) -> Result<Option<Vec<Row>>> {
        let left: Vec<Row> = self.taken.by_ref().collect();
        if !left.is_empty() {
            return Ok(Some(left));
        }
        let batches = self.query.next_batches(usize::MAX).await?;
        if batches.is_empty() { Ok(None) } else { rows_of(&batches).map(Some) }
    }

    /// Ends the query and removes what the server has for it, which takes 15 seconds at most.
    ///
    /// # Errors
    /// What could not be removed, and why.
    pub async fn close(self) -> Result<()> {
        self.query.close().await
    }
}

/// What stands behind [`Rows`]. Cheap to clone; clones take turns. Ends with its last clone.
#[derive(Clone)]
pub struct PushQuery(Arc<Running>);

struct Running {
    client: Client,
    results: Reader,
    remote: Remote,
    /// The name of a query that the client has to watch. The call `PushQuery` reports the end of its query by itself.
    watched: Option<String>,
    /// When the server was asked last whether the query runs.
    looked_at: Mutex<Instant>,
    /// Its consumer leaves when this is cancelled or dropped.
    attended: CancellationToken,
    _ends: DropGuard,
}

impl PushQuery {
    /// Starts it, as [`Client::query`].
    ///
    /// # Errors
    /// Those of [`Client::query`].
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
        let attended = CancellationToken::new();
        let (results, watched) = match form {
            Form::Hidden(calls) => (calls.read()?, None),
            Form::Temporary(names) => {
                let results = client.stream_reader(&names.stream).open().await?;
                client.cluster.background().spawn(temporary::keep_attached(
                    client.clone(),
                    names.subscription,
                    attended.clone(),
                ));
                (results, Some(names.query))
            }
        };
        let running = Arc::new(Running {
            client: client.clone(),
            results,
            remote,
            watched,
            looked_at: Mutex::new(Instant::now()),
            _ends: attended.clone().drop_guard(),
            attended,
        });
        let closable: Weak<Running> = Arc::downgrade(&running);
        client.cluster.register(closable)?;
        Ok(PushQuery(running))
    }

    /// Waits for results and gives them with those that are there already, as they are stored, in up to so many batches; none at the end.
    /// Dropping the future loses nothing.
    ///
    /// # Errors
    /// Those of [`Rows::next`].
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

    /// Ends it, and a wait for rows, and removes what the server has for it. After an error it can be tried again.
    ///
    /// # Errors
    /// Those of [`Rows::close`].
    pub async fn close(&self) -> Result<()> {
        self.closing().await
    }

    fn closing(&self) -> BoundCall<'_, Result<()>> {
        self.0.client.cluster.on_client_runtime(self.0.end(REMOVAL_TIMEOUT))
    }
}

/// The rows in what [`PushQuery::next_batches`] gave, as plain JSON.
///
/// # Errors
/// `Codec` when one cannot be read.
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
    /// Resolves when the query does not run any more although it was not closed.
    async fn end_on_server(&self) -> Error {
        let Some(query) = &self.watched else { return std::future::pending().await };
        loop {
            let due = *self.looked_at.lock() + IDLE_CHECK_INTERVAL;
            sleep_until(due).await;
            *self.looked_at.lock() = Instant::now();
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
                // It runs, or the reader learns what is wrong.
                Ok(_) | Err(_) => {}
            }
        }
    }

    fn end(&self, timeout: Duration) -> BoxFuture<'static, Result<()>> {
        self.results.close();
        self.attended.cancel();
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
