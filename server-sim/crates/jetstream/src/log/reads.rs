//! What is read from the servers, over a connection of its own.
//!
//! A NATS server ends a connection on which more than `max_pending` bytes wait, 64 MB by default, and everything else on a
//! connection waits behind them. So no more is asked for at a time than [`Reads`] has room for, whatever the number of readers
//! and however slow the way to this node is; and nothing but reads goes over this connection.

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

/// A request that is not answered for so long is lost, unless the answer waits behind others.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a message of our own may wait behind what was asked for before the connection is taken for broken.
const ECHO_TIMEOUT: Duration = Duration::from_secs(60);

/// Reads of one node.
#[derive(Debug, Clone)]
pub struct Reads {
    client: Client,
    /// Bytes that may still be asked for, of so many.
    room: Arc<Semaphore>,
    most: usize,
    /// Bytes of the largest message there may be.
    largest: usize,
    /// How long calls go on trying.
    timeout: Duration,
}

/// What is wanted of a subject.
#[derive(Debug, Clone, Copy)]
pub struct ReadRequest {
    /// Messages from this sequence on,
    pub from: u64,
    /// at most so many.
    pub most: usize,
    /// The servers send no further one after so many bytes.
    pub bytes: usize,
    /// Bytes of all of them, if that is known.
    pub known: Option<usize>,
}

/// A request under way. Its data arrive also after the reader gave up, and take their room until then.
#[derive(Debug)]
struct PendingRead {
    reads: Reads,
    room: Option<OwnedSemaphorePermit>,
}

impl PendingRead {
    /// Nothing more of it will come.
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
    /// Reads over `client`, with at most `room` bytes on their way. No message is larger than `largest`, unless `room` is less.
    pub fn new(client: Client, room: usize, largest: usize, timeout: Duration) -> Reads {
        let most = room.clamp(1, Semaphore::MAX_PERMITS.min(u32::MAX as usize));
        Reads { client, room: Arc::new(Semaphore::new(most)), most, largest, timeout }
    }

    /// The connection.
    #[cfg(test)]
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Messages of `subject` from whatever server has time: it may be one that lags, so what is missing may be there.
    pub async fn batch(&self, stream: &str, subject: &str, wanted: ReadRequest) -> Result<Vec<Stored>> {
        let ReadRequest { from, most, bytes, known } = wanted;
        let (from, most, bytes) = (from.max(1), most.max(1), bytes.max(1));
        let request = json!({ "seq": from, "next_by_subj": subject, "batch": most, "max_bytes": bytes });
        // The last one may be of any size.
        self.gather(stream, &request, known.unwrap_or(bytes + self.largest)).await
    }

    /// The last message of each subject that matches, at most so many, from whatever server has time. Some may be missing where
    /// they are larger than a quarter of what may be read at a time.
    pub async fn last_of_each(&self, stream: &str, subjects: &str, most: usize) -> Result<Vec<Stored>> {
        let bytes = (self.most / 4).max(1);
        let request = json!({ "multi_last": [subjects], "batch": most, "max_bytes": bytes });
        self.gather(stream, &request, bytes + self.largest).await
    }

    /// The first message of `subject` that the server took at or after that time.
    pub async fn first_since(&self, stream: &str, subject: &str, time_ms: u64) -> Result<Option<Stored>> {
        let time = chrono::DateTime::from_timestamp_millis(i64::try_from(time_ms).unwrap_or(i64::MAX));
        let Some(time) = time else { return Ok(None) };
        let time = time.to_rfc3339_opts(chrono::SecondsFormat::Millis, true);
        let request = json!({ "start_time": time, "next_by_subj": subject, "batch": 1 });
        Ok(self.gather(stream, &request, self.largest).await?.into_iter().next())
    }

    /// The first message of `subject` at or after `from`, as the leader has it.
    pub async fn next_at_leader(&self, stream: &str, subject: &str, from: u64) -> Result<Option<Stored>> {
        let request = json!({ "seq": from.max(1), "next_by_subj": subject });
        let subject = format!("$JS.API.STREAM.MSG.GET.{stream}");
        // As text, three bytes take four.
        let asked = self.admit(self.largest / 3 * 4).await?;
        let deadline = Instant::now() + self.timeout;
        let mut backoff = REQUEST_BACKOFF;
        loop {
            let answer = async {
                let mut answers = self.ask(&subject, &request).await?;
                self.next(&mut answers).await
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

    /// Waits for the right to ask for so many bytes. Others are served before, in turn: that takes as long as their bytes do.
    async fn admit(&self, bytes: usize) -> Result<PendingRead> {
        let bytes = u32::try_from(bytes.min(self.most)).unwrap_or(u32::MAX);
        let mut turn = pin!(Arc::clone(&self.room).acquire_many_owned(bytes));
        let received = || self.client.statistics().in_bytes.load(Ordering::Relaxed);
        loop {
            let before = received();
            match timeout(self.timeout, &mut turn).await {
                Ok(Ok(room)) => return Ok(PendingRead { reads: self.clone(), room: Some(room) }),
                Err(_) if received() != before => {}
                Ok(Err(_)) | Err(_) => {
                    return Err(unreachable("reading", "what was asked for before does not come"));
                }
            }
        }
    }

    /// All messages of a stream from a sequence on, at most so many, as they are stored. The server that answers may lag.
    pub async fn whole(&self, stream: &str, from: u64, most: usize) -> Result<Vec<Message>> {
        let bytes = (self.most / 8).max(1);
        let request = json!({ "seq": from.max(1), "next_by_subj": ">", "batch": most, "max_bytes": bytes });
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
        loop {
            let failed = match self.messages_once(&subject, request).await {
                Ok(found) => {
                    asked.end();
                    return Ok(found);
                }
                Err(reason) => reason,
            };
            if back_off(&mut backoff, deadline).await.is_err() {
                asked.end();
                return Err(unreachable("reading", &failed));
            }
        }
    }

    async fn messages_once(&self, subject: &str, request: &Value) -> Result<Vec<Message>, String> {
        let mut answers = self.ask(subject, request).await?;
        let mut found = Vec::new();
        loop {
            let message = self.next(&mut answers).await?;
            match message.status {
                None => found.push(message),
                Some(StatusCode::NOT_FOUND) => break,
                Some(status) if status.as_u16() == 204 => break,
                Some(StatusCode::NO_RESPONDERS) => return Err("no server answers".into()),
                Some(status) => return Err(format!("the answer is {status}")),
            }
        }
        Ok(found)
    }

    /// Sends a request; its answers.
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

    /// The next message of an answer. It may wait behind what others have asked for: it is lost only if a message that was sent
    /// later has come.
    async fn next(&self, answers: &mut Subscriber) -> Result<Message, String> {
        let lost = "the connection was lost";
        if let Ok(message) = timeout(RESPONSE_TIMEOUT, answers.next()).await {
            return message.ok_or_else(|| lost.into());
        }
        tokio::select! {
            biased;
            message = answers.next() => message.ok_or_else(|| lost.into()),
            passed = timeout(ECHO_TIMEOUT, self.echo()) => match passed {
                Ok(Ok(())) => Err("no answer in time".into()),
                Ok(Err(reason)) => Err(reason),
                Err(_) => Err("the connection to the servers is stuck".into()),
            },
        }
    }

    /// Waits until a message to ourselves has come back, and with it everything that was on its way to us.
    async fn echo(&self) -> Result<(), String> {
        let inbox = self.client.new_inbox();
        let mut echo = self.client.subscribe(inbox.clone()).await.map_err(|error| error.to_string())?;
        self.client.publish(inbox, Bytes::new()).await.map_err(|error| error.to_string())?;
        // If the connection was lost meanwhile it never comes.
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
