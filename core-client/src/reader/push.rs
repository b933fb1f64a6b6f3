//! The `PushQuery` call: starts, reads, resumes and closes a query that is private to this client.

use super::builder::{PREFETCH_BATCHES, PREFETCH_BYTES, PROBE_INTERVAL};
use super::connections::{Connections, ReadConnection};
use super::gap::{Gaps, ReadGap};
use super::incoming::{Incoming, reported_gap, streaming_call};
use super::prefetch::Prefetch;
use super::result_info::ResultInfo;
use super::source::{self, Source, Step};
use super::{Reader, StreamPosition};
use crate::cluster::{Cluster, NodeClient, Target};
use crate::error::{Error, ErrorKind, Result};
use crate::record::ReceivedBatch;
use crate::retry::Operation;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, StreamExt as _};
use hstreamdb_proto::api::ReceivedRecord;
use hstreamdb_proto::extension::{PUSH_QUERY, PushQueryRequest, PushQueryResponse};
use hstreamdb_proto::id_runs;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tonic::{Response, Status, Streaming};

/// Interval between renewals while the application is not reading. The client cannot detect a lost connection
/// then, and the server would let the query expire.
const RENEW_INTERVAL: Duration = Duration::from_secs(30);
/// The resource name in errors.
const RESOURCE: &str = "push query";

/// One push query on the server. Its resume token is a secret, so it has no `Debug`.
#[derive(Clone)]
pub(crate) struct PushCalls {
    cluster: Cluster,
    resume_token: Bytes,
}

impl PushCalls {
    /// Chooses a resume token; nothing is sent yet.
    pub fn new(cluster: Cluster) -> Self {
        PushCalls { cluster, resume_token: Bytes::copy_from_slice(&rand::random::<[u8; 32]>()) }
    }

    /// Starts the query and returns its column names. The token makes the call idempotent.
    ///
    /// # Errors
    /// The server's error for an invalid statement.
    pub async fn start(&self, select: &str, parameters: &str) -> Result<Vec<String>> {
        let select = select.to_owned();
        let parameters = parameters.to_owned();
        let request = PushQueryRequest { select, parameters, ..self.request() };
        let attempt = |node_client: &NodeClient| {
            let call = self.call(node_client, stream::iter([request.clone()]).boxed());
            async move { call.await?.into_inner().message().await.map(Response::new) }
        };
        let operation = Operation::repeatable("query");
        let (_, first) = self.cluster.call_contact(operation, None, Target::Any, attempt).await?;
        Ok(first.into_inner().map(|first| first.columns).unwrap_or_default())
    }

    /// Removes the query if it exists.
    ///
    /// # Errors
    /// The error of the call.
    pub async fn close(&self) -> Result<()> {
        self.unary_call("close query", PushQueryRequest { close: true, ..self.request() }).await
    }

    /// Reads the rows over a dedicated connection, and resumes after a lost connection.
    ///
    /// # Errors
    /// `Closed`.
    pub fn read(&self, info: Arc<ResultInfo>) -> Result<Reader> {
        let cluster = &self.cluster;
        let queue = Arc::new(Prefetch::new(1, PREFETCH_BATCHES, PREFETCH_BYTES, None));
        let gaps = Arc::new(Gaps::new(RESOURCE.to_owned(), cluster.shared_metrics()));
        let source = PushSource {
            calls: self.clone(),
            connections: Connections::new(cluster.clone(), PROBE_INTERVAL, gaps.clone()),
            queue: queue.clone(),
            info,
            route: u64::from(rand::random::<u8>()) + 1,
            received: watch::Sender::new(0),
        };
        let task =
            cluster.background().spawn(source::run(source, cluster.clone(), queue.clone(), 0)).abort_handle();
        Reader::new(
            cluster,
            RESOURCE.to_owned(),
            queue,
            gaps,
            StreamPosition::new(),
            vec![task],
            Default::default(),
        )
    }

    fn request(&self) -> PushQueryRequest {
        PushQueryRequest { resume_token: self.resume_token.clone(), ..PushQueryRequest::default() }
    }

    /// Makes a single-message call over a shared connection. Response headers confirm that the server has
    /// applied it.
    async fn unary_call(&self, operation: &'static str, request: PushQueryRequest) -> Result<()> {
        let send = |node_client: &NodeClient| self.call(node_client, stream::iter([request.clone()]).boxed());
        // Statements may hold secrets, so errors and spans do not repeat them.
        self.cluster.call_contact(Operation::repeatable(operation), None, Target::Any, send).await.map(drop)
    }

    fn call(
        &self,
        node_client: &NodeClient,
        requests: BoxStream<'static, PushQueryRequest>,
    ) -> BoxFuture<'static, Result<Response<Streaming<PushQueryResponse>>, Status>> {
        streaming_call(&self.cluster, node_client, PUSH_QUERY, requests)
    }
}

/// The reader source for the rows of a push query.
struct PushSource {
    calls: PushCalls,
    connections: Connections,
    queue: Arc<Prefetch>,
    info: Arc<ResultInfo>,
    /// A stand-in shard id for the lookup that spreads readers across nodes.
    route: u64,
    /// The last batch that was buffered or delivered. The server deletes the rows up to it.
    received: watch::Sender<u64>,
}

impl PushSource {
    /// Returns the request stream: the position to resume after, then each new position.
    fn requests(&self) -> BoxStream<'static, PushQueryRequest> {
        let mut received = self.received.subscribe();
        let first = PushQueryRequest { received: *received.borrow_and_update(), ..self.calls.request() };
        let acknowledgements = stream::unfold(received, async |mut received| {
            received.changed().await.ok()?;
            let batch = *received.borrow_and_update();
            Some((PushQueryRequest { received: batch, ..PushQueryRequest::default() }, received))
        });
        stream::iter([first]).chain(acknowledgements).boxed()
    }

    /// Waits for buffer space, renewing the query meanwhile. Returns false once the buffer is closed.
    async fn room(&self, connection: &ReadConnection) -> bool {
        tokio::select! {
            biased;
            has_room = connection.room(&self.queue, 0) => has_room,
            never = self.keep_renewing() => match never {},
        }
    }

    async fn keep_renewing(&self) -> Infallible {
        loop {
            sleep(RENEW_INTERVAL).await;
            let renewal = PushQueryRequest { received: *self.received.borrow(), ..self.calls.request() };
            if let Err(error) = self.calls.unary_call("renew query", renewal).await {
                tracing::debug!(%error, "a push query could not be renewed");
            }
        }
    }

    fn deliver(&self, mut received: ReceivedRecord) -> Result<()> {
        if let Some((kind, first, last)) = reported_gap(&received) {
            let shard_id = received.record_ids.first().map_or(0, |id| id.shard_id);
            self.connections.gaps.report(ReadGap { shard_id, kind, batches: Some((first, last)) });
            return Ok(());
        }
        received.record_ids = id_runs::expanded(received.record_ids);
        let batch = ReceivedBatch::from_wire(received, self.connections.decoded_limit())?;
        let Some(batch_id) = batch.ids().last().map(|id| id.batch_id) else { return Ok(()) };
        self.connections.count(&batch);
        self.queue.push(0, batch);
        self.received.send_replace(batch_id);
        Ok(())
    }
}

impl Source for PushSource {
    async fn read(&mut self, progress: &mut bool) -> Step {
        let connection = match self.connections.for_shard(self.route).await {
            Ok(connection) => connection,
            Err(error) => return Step::Lost(error),
        };
        // Replacing the sender ends the request stream of the previous call.
        let received = *self.received.borrow();
        self.received = watch::Sender::new(received);
        let mut incoming =
            Incoming::new(connection.clone(), self.calls.call(&connection.node_client, self.requests()));
        let began = Instant::now();
        let error = loop {
            if !self.room(&connection).await {
                return Step::Done;
            }
            let next = incoming.next().await;
            *progress |= connection.has_served_since(began);
            match next {
                Ok(Some(response)) => {
                    *progress = true;
                    self.info.update(response.warnings);
                    if let Err(error) =
                        response.received_records.into_iter().try_for_each(|batch| self.deliver(batch))
                    {
                        return Step::Lost(error.with_node(&connection.node));
                    }
                    if response.end {
                        return Step::Done;
                    }
                }
                Ok(None) => {
                    break Error::new(ErrorKind::Unavailable, "read")
                        .with_node(&connection.node)
                        .with_message("the server ended the read");
                }
                Err(error) => break error,
            }
        };
        self.connections.lost(self.route, &connection, error.with_operation("query")).await
    }

    fn conflict_is_end(&self) -> bool {
        false
    }

    fn resource(&self) -> String {
        RESOURCE.to_owned()
    }

    fn shard(&self) -> (&str, u64) {
        (RESOURCE, 0)
    }
}
