//! The `Select` call: reads the finite result of a `SELECT`, page by page.
//!
//! The call uses a shared connection, so a small result costs one round trip. The server sends a page only for credit,
//! and the client reads every page that it has granted. An unread result therefore never blocks the connection.

use super::builder::{PREFETCH_BATCHES, PREFETCH_BYTES};
use super::gap::Gaps;
use super::incoming::streaming_call;
use super::prefetch::Prefetch;
use super::result_info::ResultInfo;
use super::source::Ending;
use super::{Reader, StreamPosition};
use crate::cluster::{Cluster, NodeAddress, NodeClient, SilencePolicy, Target};
use crate::error::{Error, ErrorKind, Result};
use crate::record::codec::{BatchEncoder, RecordLayout};
use crate::record::{PayloadKind, ReceivedBatch, RecordView};
use crate::retry::Operation;
use futures::StreamExt as _;
use hstreamdb_proto::api;
use hstreamdb_proto::extension::{SELECT, SelectRequest, SelectResponse};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio::time::Instant;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Response, Streaming};

/// The range of the number of pages in flight. A page has about 256 KiB.
const MIN_WINDOW: u32 = 4;
const MAX_WINDOW: u32 = 32;
/// The window doubles if all its pages arrive within this time. On a slow link, more would only delay other calls.
const MAX_WINDOW_TIME: Duration = Duration::from_millis(400);
/// Maximum wait for a page from a node that is alive. The node may have to wait for response memory.
const PAGE_TIMEOUT: Duration = Duration::from_secs(120);
/// The resource name in errors.
const RESOURCE: &str = "query result";

/// An open call.
struct Call {
    node_client: NodeClient,
    /// Holds at most [`MAX_WINDOW`] requests, because each grants at least one page.
    requests: mpsc::UnboundedSender<SelectRequest>,
    responses: Streaming<SelectResponse>,
}

/// Runs a `SELECT` and waits for its first page; until then, failures are retried. Returns `None` if the server
/// responds that the statement is a push query.
///
/// # Errors
/// The server's error for an invalid statement.
pub(crate) async fn open(
    cluster: &Cluster,
    operation: Operation,
    request: SelectRequest,
) -> Result<Option<(Reader, Arc<ResultInfo>)>> {
    let request = SelectRequest { credit: MIN_WINDOW, ..request };
    let attempt = |node_client: &NodeClient| {
        let (requests, receiver) = mpsc::unbounded_channel();
        let messages = futures::stream::iter([request.clone()]).chain(UnboundedReceiverStream::new(receiver));
        let call = streaming_call(cluster, node_client, SELECT, messages.boxed());
        let node_client = node_client.clone();
        async move {
            let mut responses: Streaming<SelectResponse> = call.await?.into_inner();
            let first = responses.message().await?;
            Ok(Response::new((first, Call { node_client, requests, responses })))
        }
    };
    // Statements may hold secrets, so errors and spans do not repeat them.
    let (node, opened) = cluster.call_contact(operation, None, Target::Any, attempt).await?;
    let (first, call) = opened.into_inner();
    let first = first.ok_or_else(|| ended_early().with_node(&node))?;
    if first.is_push_query {
        return Ok(None);
    }
    let info = Arc::new(ResultInfo::default());
    let mut pages = Pages::new(info.clone());
    let queue = pages.queue.clone();
    let mut tasks = Vec::new();
    if pages.add(first)? {
        queue.finish(0);
    } else {
        let (cluster, background) = (cluster.clone(), cluster.background());
        let ending = Ending::new(queue.clone(), 0, RESOURCE.to_owned());
        let task = background.spawn(async move {
            let outcome = pages.receive(&cluster, &node, call).await;
            ending.with(outcome.map_err(|error| pages.incomplete(error).with_node(&node)));
        });
        tasks.push(task.abort_handle());
    }
    Ok(Some((reader(cluster, queue, tasks)?, info)))
}

/// Returns a reader of a result that has only this page.
///
/// # Errors
/// `Closed`.
pub(crate) fn of_page(cluster: &Cluster, page: SelectResponse) -> Result<(Reader, Arc<ResultInfo>)> {
    let mut pages = Pages::new(Arc::default());
    pages.add(page)?;
    pages.queue.finish(0);
    Ok((reader(cluster, pages.queue, Vec::new())?, pages.info))
}

/// Receives a finite result to its end. Returns a reader of all its rows, and their number.
///
/// # Errors
/// The error that has ended the result, or `Closed`.
pub(crate) async fn complete(cluster: &Cluster, results: &Reader) -> Result<(Reader, u64)> {
    let mut pages = Pages::new(Arc::default());
    while let Some(batch) = results.next_batch().await? {
        pages.rows += batch.len() as u64;
        pages.queue.push(0, batch);
    }
    if results.is_closed() {
        return Err(cluster.closed_error("query"));
    }
    pages.queue.finish(0);
    Ok((reader(cluster, pages.queue, Vec::new())?, pages.rows))
}

fn reader(cluster: &Cluster, queue: Arc<Prefetch>, tasks: Vec<AbortHandle>) -> Result<Reader> {
    let gaps = Arc::new(Gaps::new(RESOURCE.to_owned(), cluster.shared_metrics()));
    Reader::new(cluster, RESOURCE.to_owned(), queue, gaps, StreamPosition::new(), tasks, Default::default())
}

fn ended_early() -> Error {
    Error::new(ErrorKind::Unavailable, "query").with_message("the server ended the call before the last page")
}

/// Buffers the pages of one result.
struct Pages {
    queue: Arc<Prefetch>,
    info: Arc<ResultInfo>,
    /// The number of rows so far.
    rows: u64,
}

impl Pages {
    fn new(info: Arc<ResultInfo>) -> Self {
        Pages { queue: Arc::new(Prefetch::new(1, PREFETCH_BATCHES, PREFETCH_BYTES, None)), info, rows: 0 }
    }

    /// Receives the remaining pages, and grants credit while the buffer has space.
    async fn receive(&mut self, cluster: &Cluster, node: &NodeAddress, mut call: Call) -> Result<()> {
        let mut window = MIN_WINDOW;
        let mut credit = MIN_WINDOW;
        // The pages that have arrived since the window was last checked, and that time.
        let mut arrived = 0;
        let mut since = Instant::now();
        loop {
            if credit == 0 && !self.queue.room(0).await {
                return Ok(());
            }
            if credit <= window - window / 4 && self.queue.has_room(0) {
                // If the call has ended, the response stream has the reason.
                let _ = call.requests.send(SelectRequest { credit: window - credit, ..Default::default() });
                credit = window;
            }
            let policy = SilencePolicy::LongRunning { repeatable: false };
            let page = cluster.await_response(node, &call.node_client, policy, call.responses.message());
            let page = tokio::time::timeout(PAGE_TIMEOUT, page).await.map_err(|_| {
                Error::new(ErrorKind::Unavailable, "query")
                    .with_message(format!("the server sent no page within {PAGE_TIMEOUT:?}"))
            })??;
            let page = page.map_err(|status| Error::from_status("query", &status))?;
            if self.add(page.ok_or_else(ended_early)?)? {
                return Ok(());
            }
            (credit, arrived) = (credit.saturating_sub(1), arrived + 1);
            if arrived == window {
                if since.elapsed() < MAX_WINDOW_TIME {
                    window = (2 * window).min(MAX_WINDOW);
                }
                (arrived, since) = (0, Instant::now());
            }
        }
    }

    /// Buffers a page as a batch of records. Returns whether it is the last page.
    fn add(&mut self, mut page: SelectResponse) -> Result<bool> {
        self.info.take_from(&mut page);
        if page.rows.is_empty() {
            return Ok(page.end);
        }
        let mut batch = BatchEncoder::with_capacity(page.rows.iter().map(|row| row.len() + 8).sum());
        for payload in &page.rows {
            let view = RecordView { key: "", attributes: &[], kind: PayloadKind::HRecord, payload };
            batch.push(&view, RecordLayout::of(&view));
        }
        // The rows are not stored records. Their ids only number them.
        let id = |batch_index| api::RecordId { shard_id: 0, batch_id: self.rows, batch_index };
        let record_ids = (0..batch.records()).map(id).collect();
        let record = Some(batch.finish(api::CompressionType::None, None)?);
        self.queue.push(0, ReceivedBatch::from_wire(api::ReceivedRecord { record_ids, record }, usize::MAX)?);
        self.rows += page.rows.len() as u64;
        Ok(page.end)
    }

    /// Describes a failure after the first page. The server has released the result, so the read cannot resume.
    fn incomplete(&self, error: Error) -> Error {
        let error = error.with_operation("query").with_may_have_been_applied(false);
        let may_pass =
            matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Overloaded | ErrorKind::Timeout);
        if self.rows == 0 && !may_pass {
            return error;
        }
        let advice = if may_pass { "; run the query again" } else { "" };
        let mut message = format!("the result is incomplete after {} rows{advice}", self.rows);
        // The details of a server's error are displayed after the message.
        if error.extra().is_none() {
            message = format!("{message}: {}", error.message());
        }
        error.with_message(message)
    }
}
