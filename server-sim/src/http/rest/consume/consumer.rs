//! The short-lived consumer behind one HTTP fetch.

use super::lease::Lease;
use crate::http::memory::{RESPONSE_BYTES, ResponseMemory};
use crate::http::problem::Problem;
use crate::http::rest::calls::Calls;
use crate::http::rest::grpc_status::status_to_problem;
use crate::http::rest::record::{StoredRecord, shown};
use crate::http::rest::streaming_body::{self, BodyWriter, Disconnected};
use crate::http::rest::text::Text;
use crate::http::rest::unpacked::{UnpackError, Unpacked};
use crate::limits::Charge;
use crate::store::background;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use hstreamdb_proto::api::{ReceivedRecord, StreamingFetchRequest, StreamingFetchResponse};
use hstreamdb_proto::metadata;
use serde::Serialize;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};
use utoipa::ToSchema;

/// Maximum wait for each further record once the first has arrived.
const NEXT_RECORD_TIMEOUT: Duration = Duration::from_millis(10);
/// A fetch ends with the batch that exceeds this size.
const MAX_FETCH_BYTES: usize = 4 << 20;
/// Time allowed for the node to end the call. Records received until then belong to the fetch.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The records of a fetch. Large responses are streamed.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Fetched {
    /// Token that acknowledges these records, on any node.
    lease: String,
    /// The records, in order within each shard. Empty if none arrived in time.
    records: Vec<StoredRecord>,
}

/// Generates a unique consumer name.
pub(super) fn new_consumer_name() -> String {
    format!("http-{:016x}", rand::random::<u64>())
}

/// Fetches up to `limit` records.
///
/// # Errors
/// The error of the node that serves the subscription.
pub(super) async fn fetch(
    calls: Calls,
    subscription: String,
    limit: u32,
    wait: Duration,
) -> Result<Response, Problem> {
    let (sender, receiver) = oneshot::channel();
    // A separate task, so that it can release the records immediately if the client disconnects.
    background::spawn(take(calls, subscription, limit, wait, sender));
    receiver.await.unwrap_or_else(|_| {
        let text = "the fetch failed inside the server; its records are redelivered after the ack timeout";
        Err(Problem::new(StatusCode::INTERNAL_SERVER_ERROR, text))
    })
}

async fn take(
    calls: Calls,
    subscription_id: String,
    limit: u32,
    wait: Duration,
    mut client: oneshot::Sender<Result<Response, Problem>>,
) {
    let name = new_consumer_name();
    let first = StreamingFetchRequest { subscription_id, consumer_name: name.clone(), ack_ids: Vec::new() };
    let (requests, receiver) = mpsc::channel(2);
    // The new channel has capacity.
    let _ = requests.try_send(first);
    let mut request = calls.request(ReceiverStream::new(receiver));
    let keys = request.metadata_mut();
    keys.insert(metadata::RECORD_LIMIT, limit.into());
    if let Ok(name) = name.parse() {
        keys.insert(metadata::CONSUMER_INSTANCE, name);
    }
    let deadline = Instant::now() + wait;
    let mut stub = calls.context.loopback.stream();
    let answer = tokio::select! {
        answer = stub.streaming_fetch(request) => answer,
        () = client.closed() => return,
    };
    let (keys, mut messages, _) = match answer {
        Ok(answer) => answer.into_parts(),
        Err(status) => return drop(client.send(Err(status_to_problem(status)))),
    };
    let incarnation =
        keys.get(metadata::SUBSCRIPTION_INCARNATION).and_then(|value| value.to_str().ok()?.parse().ok());
    let mut taken = Received { limit: limit as usize, ..Received::default() };
    let memory = calls.context.memory.clone();
    let filled = async {
        taken.first(&mut messages, deadline).await.map_err(status_to_problem)?;
        let charge = memory.answer(RESPONSE_BYTES).await?;
        taken.fill(&mut messages).await;
        Ok::<_, Problem>(charge)
    };
    let outcome = tokio::select! {
        outcome = filled => outcome.map(Some),
        () = client.closed() => Ok(None),
    };
    if !matches!(outcome, Ok(Some(_))) {
        // An empty message tells the node that this consumer will acknowledge nothing.
        let _ = requests.try_send(StreamingFetchRequest::default());
    }
    drop(requests);
    // Collect the records that the node sent before it saw the end of the call.
    let rest = async {
        while let Ok(Some(message)) = messages.message().await {
            taken.add(message)
        }
    };
    let _ = timeout(CLOSE_TIMEOUT, rest).await;
    let fetched = match outcome {
        Ok(Some(charge)) => taken.answer(incarnation, memory, charge).await,
        Ok(None) => return,
        Err(problem) => Err(problem),
    };
    // Fails if the client has disconnected.
    let _ = client.send(fetched);
}

/// The batches received so far.
#[derive(Debug, Default)]
struct Received {
    limit: usize,
    batches: Vec<ReceivedRecord>,
    records: usize,
    bytes: usize,
}

impl Received {
    fn add(&mut self, message: StreamingFetchResponse) {
        // A message without a record only reports checkpoints.
        let Some(received) = message.received_records.filter(|received| received.record.is_some()) else {
            return;
        };
        self.records += received.record_ids.len();
        self.bytes += received.record.as_ref().map_or(0, |record| record.payload.len());
        self.batches.push(received);
    }

    /// Waits for the first record until `deadline`.
    async fn first(
        &mut self,
        messages: &mut Streaming<StreamingFetchResponse>,
        deadline: Instant,
    ) -> Result<(), Status> {
        while self.batches.is_empty() {
            match timeout_at(deadline, messages.message()).await {
                Ok(Ok(Some(message))) => self.add(message),
                Ok(Ok(None)) | Err(_) => break,
                Ok(Err(status)) => return Err(status),
            }
        }
        Ok(())
    }

    /// Receives the records that follow the first without delay.
    async fn fill(&mut self, messages: &mut Streaming<StreamingFetchResponse>) {
        while !self.batches.is_empty() && self.records < self.limit && self.bytes < MAX_FETCH_BYTES {
            match timeout(NEXT_RECORD_TIMEOUT, messages.message()).await {
                Ok(Ok(Some(message))) => self.add(message),
                // Return the records received so far, even after an error.
                Ok(Ok(None) | Err(_)) | Err(_) => break,
            }
        }
    }

    /// Builds the response with all records and their lease. Large batches are encoded one at a time while
    /// the response is sent.
    async fn answer(
        self,
        incarnation: Option<u64>,
        memory: ResponseMemory,
        charge: Charge,
    ) -> Result<Response, Problem> {
        let mut ids = Vec::with_capacity(self.records);
        let mut records = Text::default();
        let mut later = Vec::new();
        for received in self.batches {
            let batch = received.record_ids.clone();
            match Unpacked::open(received.clone(), &memory).await {
                Ok(open) if later.is_empty() && open.is_small() && records.len() < MAX_FETCH_BYTES => {
                    add(&mut records, open).await?;
                }
                Ok(_) => later.push(received),
                Err(UnpackError::NoRoom(problem)) if ids.is_empty() => return Err(problem),
                // Skipped records are not in the lease, so they are redelivered. Damaged ones end up in the
                // dead-letter stream, if there is one.
                Err(UnpackError::NoRoom(_)) => break,
                Err(UnpackError::Damaged(reason)) => {
                    let first = batch.first().map(ToString::to_string).unwrap_or_default();
                    tracing::warn!(first, reason, "a fetch over HTTP skips a batch that cannot be unpacked");
                    continue;
                }
            }
            ids.extend(batch);
        }
        let fetched = Fetched { lease: Lease::new(incarnation, ids).token(), records: Vec::new() };
        let fetched = serde_json::to_string(&fetched)
            .map_err(|error| Problem::new(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string()))?;
        let mut text = Text::default();
        text.push(fetched.strip_suffix(JSON_SUFFIX).unwrap_or_default());
        let is_first = records.len() == 0;
        text.append(records);
        if later.is_empty() {
            text.push(JSON_SUFFIX);
            return Ok(streaming_body::json(text, charge));
        }
        let body =
            streaming_body::written(move |outlet| write(text, is_first, later, memory, charge, outlet));
        Ok(([(CONTENT_TYPE, "application/json")], body).into_response())
    }
}

/// The end of the JSON of a [`Fetched`].
const JSON_SUFFIX: &str = "]}";

/// Adds the records of a batch.
async fn add(records: &mut Text, mut open: Unpacked) -> Result<(), Problem> {
    while let Some((id, stored)) = open.records.pop_front() {
        if records.len() > 0 {
            records.push(",");
        }
        records.append(shown(id, open.time, stored, open.charge.as_ref()).await?);
    }
    Ok(())
}

/// Streams a response whose last batches are still packed. If one fails to unpack, the response is aborted.
async fn write(
    text: Text,
    mut is_first: bool,
    later: Vec<ReceivedRecord>,
    memory: ResponseMemory,
    _charge: Charge,
    mut outlet: BodyWriter,
) -> Result<(), Disconnected> {
    outlet.write(text).await?;
    for received in later {
        let mut open = Unpacked::open(received, &memory).await.map_err(|_| Disconnected)?;
        while let Some((id, stored)) = open.records.pop_front() {
            let mut text = Text::default();
            if !std::mem::take(&mut is_first) {
                text.push(",");
            }
            text.append(shown(id, open.time, stored, open.charge.as_ref()).await.map_err(|_| Disconnected)?);
            outlet.write(text).await?;
        }
    }
    let mut end = Text::default();
    end.push(JSON_SUFFIX);
    outlet.write(end).await?;
    outlet.end().await
}
