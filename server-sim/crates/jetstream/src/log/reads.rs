//! Fetches messages over a dedicated connection, with flow control.
//!
//! A NATS server closes a connection with more than `max_pending` bytes queued (64 MB by default), and all other
//! traffic on a connection waits behind those bytes. [`Reads`] therefore limits the bytes requested at once, regardless
//! of the number of readers or the network speed, and its connection carries only reads.

use super::read_timeout::{RESPONSE_TIMEOUT, ReadTimeout};
use super::responses::{ApiFailure, Stored, parse_response, stored, stored_json, unreachable};
use crate::backoff::{REQUEST_BACKOFF, back_off};
use async_nats::connection::State;
use async_nats::{Client, Message, StatusCode, Subscriber};
use bytes::Bytes;
use futures::StreamExt as _;
use hstream_store::Result;
use serde_json::{Value, json};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

/// The reason for a request that was lost although the connection works.
const NO_ANSWER: &str = "no answer in time";
/// If an echo takes longer than this, the connection is considered broken.
const ECHO_TIMEOUT: Duration = Duration::from_secs(60);

/// The read connection of one node.
#[derive(Debug, Clone)]
pub struct Reads {
    client: Client,
    /// The remaining budget of requested bytes, out of `max_bytes`.
    room: Arc<Semaphore>,
    max_bytes: usize,
    /// Maximum message size in bytes.
    largest: usize,
    /// How long calls keep retrying.
    timeout: Duration,
    read_timeout: Arc<ReadTimeout>,
}

/// A request for messages of one subject.
#[derive(Debug, Clone, Copy)]
pub struct ReadRequest {
    /// The first sequence.
    pub from: u64,
    /// Maximum number of messages.
    pub max_messages: usize,
    /// The servers stop after this many bytes.
    pub bytes: usize,
    /// Total size of the messages, if known.
    pub known: Option<usize>,
}

/// A request in flight. Its data arrives even if the reader gives up, so it keeps its budget until then.
#[derive(Debug)]
struct PendingRead {
    reads: Reads,
    room: Option<OwnedSemaphorePermit>,
}

impl PendingRead {
    /// Releases the budget, because no more data will arrive.
    fn end(mut self) {
        self.room = None;
    }
}

impl Drop for PendingRead {
    fn drop(&mut self) {
        if let (Some(room), Ok(runtime)) = (self.room.take(), Handle::try_current()) {
            let reads = self.reads.clone();
            runtime.spawn(async move {
                let _ = timeout(ECHO_TIMEOUT, reads.echo()).await;
                drop(room);
            });
        }
    }
}

impl Reads {
    /// Creates a reader with at most `room` bytes in flight. `largest` is the maximum message size.
    pub fn new(client: Client, room: usize, largest: usize, timeout: Duration) -> Reads {
        let max_bytes = room.clamp(1, Semaphore::MAX_PERMITS.min(u32::MAX as usize));
        let room = Arc::new(Semaphore::new(max_bytes));
        Reads { client, room, max_bytes, largest, timeout, read_timeout: Arc::default() }
    }

    /// The connection.
    #[cfg(test)]
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Records that a server has fallen silent, so that reads are repeated sooner.
    pub fn suspect_frozen_replica(&self) {
        self.read_timeout.observe_silence(Instant::now());
    }

    /// Fetches messages of `subject` from any replica. The replica may lag, so missing messages may still exist.
    pub async fn batch(&self, stream: &str, subject: &str, wanted: ReadRequest) -> Result<Vec<Stored>> {
        let ReadRequest { from, max_messages, bytes, known } = wanted;
        let from = from.max(1);
        let max_messages = max_messages.max(1);
        let bytes = bytes.max(1);
        let request =
            json!({ "seq": from, "next_by_subj": subject, "batch": max_messages, "max_bytes": bytes });
        // The last message may exceed the byte limit.
        self.gather(stream, &request, known.unwrap_or(bytes + self.largest)).await
    }

    /// Fetches the last message of up to `max_messages` matching subjects from any replica. The result is cut off at a
    /// quarter of the read budget. No message is larger than `message_bytes`.
    pub async fn last_of_each(
        &self,
        stream: &str,
        subjects: &str,
        max_messages: usize,
        message_bytes: usize,
    ) -> Result<Vec<Stored>> {
        let bytes = (self.max_bytes / 4).max(1);
        let request = json!({ "multi_last": [subjects], "batch": max_messages, "max_bytes": bytes });
        self.gather(stream, &request, (bytes + message_bytes).min(max_messages * message_bytes)).await
    }

    /// Fetches the first message of `subject` with a server timestamp of at least `time_ms`.
    pub async fn first_since(&self, stream: &str, subject: &str, time_ms: u64) -> Result<Option<Stored>> {
        let time = chrono::DateTime::from_timestamp_millis(i64::try_from(time_ms).unwrap_or(i64::MAX));
        let Some(time) = time else { return Ok(None) };
        let time = time.to_rfc3339_opts(chrono::SecondsFormat::Millis, true);
        let request = json!({ "start_time": time, "next_by_subj": subject, "batch": 1 });
        Ok(self.gather(stream, &request, self.largest).await?.into_iter().next())
    }

    /// Fetches the first message of `subject` at or after `from` from the leader.
    pub async fn next_at_leader(&self, stream: &str, subject: &str, from: u64) -> Result<Option<Stored>> {
        let request = json!({ "seq": from.max(1), "next_by_subj": subject });
        let subject = format!("$JS.API.STREAM.MSG.GET.{stream}");
        // The response is in base64.
        let asked = self.admit(self.largest / 3 * 4).await?;
        let deadline = Instant::now() + self.timeout;
        let mut backoff = REQUEST_BACKOFF;
        loop {
            let answer = async {
                let mut answers = self.ask(&subject, &request).await?;
                self.next(&mut answers, RESPONSE_TIMEOUT).await?.ok_or_else(|| NO_ANSWER.to_owned())
            };
            let failure = match answer.await.map(|answer| parse_response(&answer)) {
                Ok(Ok(mut answer)) => {
                    asked.end();
                    let message = answer.remove("message").unwrap_or_default();
                    let found = stored_json(&message);
                    return found
                        .map(Some)
                        .ok_or_else(|| unreachable("reading", "the answer cannot be read"));
                }
                Ok(Err(failure)) if failure.is_no_message() => {
                    asked.end();
                    return Ok(None);
                }
                Ok(Err(failure)) => failure,
                Err(reason) => ApiFailure::Transient(reason),
            };
            if !failure.is_transient() || back_off(&mut backoff, deadline).await.is_err() {
                asked.end();
                return Err(failure.into_error("reading"));
            }
        }
    }

    /// Waits for `bytes` of budget, in FIFO order. Times out only if no data arrives meanwhile.
    async fn admit(&self, bytes: usize) -> Result<PendingRead> {
        let bytes = u32::try_from(bytes.min(self.max_bytes)).unwrap_or(u32::MAX);
        let mut acquire = pin!(Arc::clone(&self.room).acquire_many_owned(bytes));
        let received = || self.client.statistics().in_bytes.load(Ordering::Relaxed);
        loop {
            let before = received();
            match timeout(self.timeout, &mut acquire).await {
                Ok(Ok(room)) => return Ok(PendingRead { reads: self.clone(), room: Some(room) }),
                Err(_) if received() != before => {}
                Ok(Err(_)) | Err(_) => {
                    return Err(unreachable("reading", "earlier reads receive no data"));
                }
            }
        }
    }

    /// Fetches up to `max_messages` raw messages of a stream from `from` on. The responding replica may lag.
    pub async fn whole(&self, stream: &str, from: u64, max_messages: usize) -> Result<Vec<Message>> {
        let bytes = (self.max_bytes / 8).max(1);
        let request =
            json!({ "seq": from.max(1), "next_by_subj": ">", "batch": max_messages, "max_bytes": bytes });
        self.messages(stream, &request, bytes + self.largest).await
    }

    async fn gather(&self, stream: &str, request: &Value, bytes: usize) -> Result<Vec<Stored>> {
        Ok(self.messages(stream, request, bytes).await?.iter().filter_map(stored).collect())
    }

    async fn messages(&self, stream: &str, request: &Value, bytes: usize) -> Result<Vec<Message>> {
        let asked = self.admit(bytes).await?;
        let subject = format!("$JS.API.DIRECT.GET.{stream}");
        let deadline = Instant::now() + self.timeout;
        let mut backoff = REQUEST_BACKOFF;
        let mut losses = 0;
        let mut was_lost = false;
        loop {
            let sent = Instant::now();
            let first_timeout = self.read_timeout.of_attempt(losses, sent);
            let failure = match self.messages_once(&subject, request, first_timeout).await {
                Ok(Some(found)) => {
                    if was_lost && self.read_timeout.observe_retry(sent, Instant::now()) {
                        tracing::warn!(
                            "reads are slow, because NATS keeps sending them to a server that does not answer; restart that server, \
                             and set ping_interval: 2s and ping_max: 4 in the cluster block of all NATS servers \
                             (nats.fastPings in the Helm chart)"
                        );
                    }
                    asked.end();
                    return Ok(found);
                }
                Ok(None) => None,
                Err(reason) => Some(reason),
            };
            was_lost = failure.is_none();
            if was_lost {
                losses += 1;
                self.read_timeout.observe_losses(losses);
            }
            // A lost request has waited already, and the next one probably reaches another replica.
            if was_lost && Instant::now() < deadline {
                continue;
            }
            if back_off(&mut backoff, deadline).await.is_err() {
                asked.end();
                return Err(unreachable("reading", &failure.unwrap_or_else(|| NO_ANSWER.to_owned())));
            }
        }
    }

    /// Returns `None` if the request or a response is lost.
    async fn messages_once(
        &self,
        subject: &str,
        request: &Value,
        first_timeout: Duration,
    ) -> Result<Option<Vec<Message>>, String> {
        let mut answers = self.ask(subject, request).await?;
        let mut found = Vec::new();
        loop {
            let limit = if found.is_empty() { first_timeout } else { RESPONSE_TIMEOUT };
            let Some(message) = self.next(&mut answers, limit).await? else { return Ok(None) };
            match message.status {
                None => found.push(message),
                Some(StatusCode::NOT_FOUND) => break,
                Some(status) if status.as_u16() == 204 => break,
                Some(StatusCode::NO_RESPONDERS) => return Err("no server answers".into()),
                Some(status) => return Err(format!("the answer is {status}")),
            }
        }
        Ok(Some(found))
    }

    /// Sends a request and returns the subscription for its responses.
    async fn ask(&self, subject: &str, request: &Value) -> Result<Subscriber, String> {
        if self.client.connection_state() != State::Connected {
            return Err("there is no connection to the servers".into());
        }
        let inbox = self.client.new_inbox();
        let payload = Bytes::from(request.to_string());
        let asked = timeout(RESPONSE_TIMEOUT, async {
            let answers = self.client.subscribe(inbox.clone()).await.map_err(|error| error.to_string())?;
            let sent = self.client.publish_with_reply(subject.to_owned(), inbox, payload).await;
            sent.map(|()| answers).map_err(|error| error.to_string())
        });
        asked.await.map_err(|_| "the connection to the servers is stuck")?
    }

    /// Receives the next response message. It may be queued behind other reads, so after `limit` it counts as lost only
    /// once a later echo has arrived. The result is then `None`.
    async fn next(&self, answers: &mut Subscriber, limit: Duration) -> Result<Option<Message>, String> {
        let lost = "the connection was lost";
        if let Ok(message) = timeout(limit, answers.next()).await {
            return message.map(Some).ok_or_else(|| lost.into());
        }
        tokio::select! {
            biased;
            message = answers.next() => message.map(Some).ok_or_else(|| lost.into()),
            passed = timeout(ECHO_TIMEOUT, self.echo()) => match passed {
                Ok(Ok(())) => Ok(None),
                Ok(Err(reason)) => Err(reason),
                Err(_) => Err("the connection to the servers is stuck".into()),
            },
        }
    }

    /// Sends a message to this client and waits for it, which flushes all earlier incoming data.
    async fn echo(&self) -> Result<(), String> {
        let inbox = self.client.new_inbox();
        let mut echo = self.client.subscribe(inbox.clone()).await.map_err(|error| error.to_string())?;
        self.client.publish(inbox, Bytes::new()).await.map_err(|error| error.to_string())?;
        // The echo never arrives if the connection was lost meanwhile.
        let connects = || self.client.statistics().connects.load(Ordering::Relaxed);
        let before = connects();
        loop {
            if timeout(RESPONSE_TIMEOUT, echo.next()).await.is_ok() {
                return Ok(());
            }
            if connects() != before || self.client.connection_state() != State::Connected {
                return Err("the connection was lost".into());
            }
        }
    }
}
