//! [`PushQuery`]: the handle of a running query of any kind.

use super::remote::{Form, REMOVAL_TIMEOUT, Remote};
use super::statement::Statement;
use super::temporary;
use crate::parameters::Parameters;
use crate::retry::Operation;
use crate::{
    admin::{Row, TaskState},
    client::Client,
    cluster::{BoundCall, Closable, with_timers},
    error::{Error, ErrorKind, Result},
    lock::Mutex,
    reader::{QueryWarning, Reader, ResultInfo, ScanProgress, select},
    record::{ReceivedBatch, ReceivedRecord},
};
use futures::future::BoxFuture;
use hstreamdb_proto::{
    extension::{SelectRequest, SelectResponse},
    label::TypedRow,
};
use prost::Message as _;
use std::{
    fmt,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::{CancellationToken, DropGuard};

const READ: Operation = Operation::sql_read("query");
/// Idle time after which the client checks that the query is still running.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum number of rows returned at once. A larger stored batch is not split.
const MAX_ROWS_PER_BATCH: usize = 1000;

/// The handle behind [`Rows`](crate::Rows), for push queries and finite results. Cheap to clone; each batch goes to
/// one of the clones. Dropping the last clone ends the query.
#[derive(Clone)]
pub struct PushQuery(Arc<Running>);

/// The treatment of a `SELECT` that reads a stream.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Streams {
    /// Start a push query.
    Follow,
    /// Read its stored records.
    Scan,
}

struct Running {
    client: Client,
    results: Reader,
    info: Arc<ResultInfo>,
    row_count: Option<u64>,
    /// Whether this is a push query without `LIMIT`.
    is_endless: bool,
    /// The server's side of a push query. A finite result ends with its call.
    remote: Option<Remote>,
    /// The name of a temporary query whose state the client polls. The `PushQuery` call reports its own end.
    watched: Option<String>,
    /// The rows that a temporary query may delete from its stream.
    received: Option<temporary::Received>,
    /// When the query's state was last polled.
    last_polled: Mutex<Instant>,
    /// Cancelling this detaches the temporary query's consumer and ends its trims.
    keep_attached: CancellationToken,
    _ends: DropGuard,
}

impl PushQuery {
    /// Starts a query, like [`Client::query`].
    ///
    /// # Errors
    /// As for [`Client::query`].
    pub async fn start(client: &Client, sql: &str) -> Result<Self> {
        Self::start_with(client, sql, &Parameters::default()).await
    }

    /// Starts a query with parameters, like [`Client::query_with`].
    ///
    /// # Errors
    /// As for [`Client::query_with`].
    pub async fn start_with(client: &Client, sql: &str, parameters: &Parameters) -> Result<Self> {
        Self::open(client, sql, parameters, Streams::Follow).await
    }

    pub(super) async fn open(
        client: &Client,
        sql: &str,
        parameters: &Parameters,
        streams: Streams,
    ) -> Result<Self> {
        let statement = Statement::read(sql)?;
        let started = Running::starting(client, statement, parameters, streams).await;
        let running =
            started.map_err(|error| error.with_operation("query").with_may_have_been_applied(false))?;
        let running = Arc::new(running);
        let closable: Weak<Running> = Arc::downgrade(&running);
        client.cluster.register(closable)?;
        Ok(PushQuery(running))
    }

    /// Wraps a result that is already complete.
    pub(super) fn of_page(client: &Client, page: SelectResponse, row_count: Option<u64>) -> Result<Self> {
        Ok(PushQuery(Arc::new(Running { row_count, ..Running::of_page(client, page)? })))
    }

    /// Receives all rows of a finite result, so that no read can fail.
    pub(super) async fn complete(self) -> Result<Self> {
        let Running { client, results, info, .. } = &*self.0;
        let (results, rows) = select::complete(&client.cluster, results).await?;
        Ok(PushQuery(Arc::new(Running {
            row_count: Some(rows),
            ..Running::new(client, results, info.clone())
        })))
    }

    /// Refuses to collect the rows of a push query without `LIMIT`.
    pub(super) fn check_finite(&self) -> Result<()> {
        if !self.0.is_endless {
            return Ok(());
        }
        Err(Error::new(ErrorKind::InvalidArgument, "query").with_message(
            "a query over a stream has no last row; use select for the stored records, read the rows in a loop, or add EMIT CHANGES LIMIT with a count",
        ))
    }

    /// Waits for results and returns up to `max_batches` undecoded batches. The vector is empty at the end.
    /// Cancel safe.
    ///
    /// # Errors
    /// As for [`Rows::next`](crate::Rows::next).
    pub async fn next_batches(&self, max_batches: usize) -> Result<Vec<ReceivedBatch>> {
        let running = &self.0;
        let next = async {
            tokio::select! {
                biased;
                first = running.results.next_batch() => first,
                error = running.end_on_server() => {
                    running.results.fail(error);
                    running.results.next_batch().await
                }
            }
        };
        let Some(first) = with_timers(running.client.cluster.background().runtime(), next).await? else {
            // A query that has reached its `LIMIT` is of no further use, even if the application keeps the handle.
            running.remote.iter().for_each(Remote::remove_in_background);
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
        if let Some(received) = &running.received {
            let last = batches.iter().filter_map(|batch| batch.ids().last());
            received.lock().extend(last.map(|id| (id.shard_id, *id)));
        }
        Ok(batches)
    }

    pub(super) fn client(&self) -> &Client {
        &self.0.client
    }

    /// See [`Rows::columns`](crate::Rows::columns).
    pub fn columns(&self) -> Vec<String> {
        self.0.info.columns()
    }

    /// See [`Rows::row_count`](crate::Rows::row_count).
    pub fn row_count(&self) -> Option<u64> {
        self.0.row_count
    }

    /// See [`Rows::progress`](crate::Rows::progress).
    pub fn progress(&self) -> Option<ScanProgress> {
        self.0.info.progress()
    }

    /// See [`Rows::warnings`](crate::Rows::warnings).
    pub fn warnings(&self) -> Vec<QueryWarning> {
        self.0.info.warnings()
    }

    /// See [`Rows::is_push`](crate::Rows::is_push).
    pub fn is_push(&self) -> bool {
        self.0.remote.is_some()
    }

    /// See [`Reader::is_closed`].
    pub fn is_closed(&self) -> bool {
        self.0.results.is_closed()
    }

    /// Closes the query, ends any wait for rows and removes the server's resources. Can be retried after an
    /// error.
    ///
    /// # Errors
    /// As for [`Rows::close`](crate::Rows::close).
    pub async fn close(&self) -> Result<()> {
        self.closing().await
    }

    fn closing(&self) -> BoundCall<'_, Result<()>> {
        self.0.client.cluster.on_client_runtime(Closable::close(&*self.0, REMOVAL_TIMEOUT))
    }
}

/// Decodes the batches from [`PushQuery::next_batches`] into rows of plain JSON.
///
/// # Errors
/// `Codec` if a row cannot be decoded.
pub fn rows_of(batches: &[ReceivedBatch]) -> Result<Vec<Row>> {
    decode_all(batches, ReceivedRecord::to_plain)
}

/// Like [`rows_of`], with typed values in column order.
///
/// # Errors
/// As for [`rows_of`].
pub fn typed_rows_of(batches: &[ReceivedBatch]) -> Result<Vec<TypedRow>> {
    decode_all(batches, ReceivedRecord::to_typed)
}

fn decode_all<T>(batches: &[ReceivedBatch], decode: fn(&ReceivedRecord) -> Result<T>) -> Result<Vec<T>> {
    let mut rows = Vec::with_capacity(batches.iter().map(ReceivedBatch::len).sum());
    for batch in batches {
        for record in batch.decoded()? {
            rows.push(decode(record)?);
        }
    }
    Ok(rows)
}

impl Running {
    fn new(client: &Client, results: Reader, info: Arc<ResultInfo>) -> Self {
        let keep_attached = CancellationToken::new();
        Running {
            client: client.clone(),
            results,
            info,
            row_count: None,
            is_endless: false,
            remote: None,
            watched: None,
            received: None,
            last_polled: Mutex::new(Instant::now()),
            _ends: keep_attached.clone().drop_guard(),
            keep_attached,
        }
    }

    fn of_page(client: &Client, page: SelectResponse) -> Result<Self> {
        let (results, info) = select::of_page(&client.cluster, page)?;
        Ok(Running::new(client, results, info))
    }

    fn starting<'a>(
        client: &'a Client,
        statement: Statement,
        parameters: &'a Parameters,
        streams: Streams,
    ) -> BoundCall<'a, Result<Self>> {
        client.cluster.on_client_runtime(async move {
            let follows = streams == Streams::Follow;
            if statement.emits_changes() {
                let text = "SELECT … EMIT CHANGES has no finite result; run it with query";
                return match streams {
                    Streams::Follow => Running::push(client, &statement, parameters).await,
                    Streams::Scan => Err(Error::new(ErrorKind::InvalidArgument, "query").with_message(text)),
                };
            }
            // Only the server knows whether the source is a view.
            if client.cluster.has_extensions().await? {
                let sql = statement.select().to_owned();
                let json = parameters.json().to_owned();
                let request = SelectRequest { sql, parameters: json, credit: 0, detect_push_query: follows };
                return match select::open(&client.cluster, READ, request).await? {
                    Some((results, info)) => Ok(Running::new(client, results, info)),
                    None => Running::push(client, &statement, parameters).await,
                };
            }
            if follows {
                let refused = match Running::push(client, &statement, parameters).await {
                    Err(error) if may_be_view(&error) => error,
                    started => return started,
                };
                if !client.reads_view(statement.select()).await {
                    return Err(refused);
                }
            }
            parameters.refuse_unless_empty()?;
            let rows = client.view_rows(READ, statement.select()).await?;
            let rows = rows.into_iter().map(|row| row.encode_to_vec().into()).collect();
            Running::of_page(client, SelectResponse { rows, ..SelectResponse::default() })
        })
    }

    async fn push(client: &Client, statement: &Statement, parameters: &Parameters) -> Result<Self> {
        let (remote, form) = Remote::create(&client.cluster, statement.clone(), parameters.clone()).await?;
        let mut running = match form {
            Form::Hidden(calls, columns) => {
                let info = Arc::new(ResultInfo::new(columns));
                Running::new(client, calls.read(info.clone())?, info)
            }
            Form::Temporary(names) => {
                let results = client.stream_reader(&names.stream).open().await?;
                let received = temporary::Received::default();
                let running = Running {
                    watched: Some(names.query),
                    received: Some(received.clone()),
                    ..Running::new(client, results, Arc::default())
                };
                let background = client.cluster.background();
                let until = &running.keep_attached;
                background.spawn(temporary::keep_attached(client.clone(), names.subscription, until.clone()));
                background.spawn(temporary::trim_received(
                    client.clone(),
                    names.stream,
                    received,
                    until.clone(),
                ));
                running
            }
        };
        running.remote = Some(remote);
        running.is_endless = !statement.has_limit();
        if !statement.asks_to_follow() {
            let text = "this query skips the stored records, and waits for new ones until it is closed; \
                        use execute to read the stored records, or add EMIT CHANGES to confirm this";
            client.cluster.warn_once("implicit push query", text);
        }
        Ok(running)
    }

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
}

/// Whether a server could refuse a push query with this error because its source is a view.
fn may_be_view(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidArgument | ErrorKind::PermissionDenied)
}

impl Closable for Running {
    fn close(&self, timeout: Duration) -> BoxFuture<'static, Result<()>> {
        self.results.close();
        self.keep_attached.cancel();
        match &self.remote {
            Some(remote) => remote.remove(timeout),
            None => Box::pin(std::future::ready(Ok(()))),
        }
    }
}

impl fmt::Debug for PushQuery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PushQuery").field("query", &self.0.watched).finish_non_exhaustive()
    }
}
