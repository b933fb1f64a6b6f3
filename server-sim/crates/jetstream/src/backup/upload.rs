//! Uploads a stream snapshot through the restore API of NATS.

use super::part::Stream;
use crate::connection::Connection;
use async_nats::{Client, Request, RequestErrorKind, StatusCode, Subscriber};
use bytes::Bytes;
use futures::StreamExt as _;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Size of one chunk.
pub(super) const CHUNK_BYTES: usize = 256 << 10;
/// Maximum number of unacknowledged chunks.
const MAX_UNACKED_CHUNKS: usize = 32;
/// Time for the servers to agree which of them gets the stream. There is no answer at all if they choose a dead one.
const BEGIN_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for the response to a chunk.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for the response to the end of an incomplete upload.
const ABORT_TIMEOUT: Duration = Duration::from_secs(20);
/// The error for a chunk without responders.
const NO_SERVER: &str = "the server has ended the transfer: it stopped, or got no data for 5 s";
/// Delay before a chunk is sent again.
const RETRY_DELAY: Duration = Duration::from_millis(20);
/// Bytes per second at which a server reads the complete stream before its last answer, at least.
const MIN_READ_RATE: u64 = 4 << 20;

/// An upload in progress.
pub(super) struct Upload {
    client: Client,
    /// The subject that receives the chunks.
    subject: String,
    inbox: String,
    answers: Subscriber,
    open: usize,
    /// Bytes sent so far.
    sent: u64,
    /// Whether the connected server has a route to the receiving server.
    is_known: bool,
}

impl Upload {
    /// Starts the upload of a stream. Returns `None` if no server starts receiving it.
    ///
    /// # Errors
    /// The reason why the servers rejected the stream.
    pub async fn begin(connection: &Connection, stream: &Stream) -> Result<Option<Upload>, String> {
        let client = connection.client().clone();
        let inbox = client.new_inbox();
        let answers = client.subscribe(inbox.clone()).await.map_err(|error| error.to_string())?;
        let request = json!({ "config": stream.config, "state": {} }).to_string();
        let request = Request::new().payload(request.into()).timeout(Some(BEGIN_TIMEOUT));
        let asked = client.send_request(format!("$JS.API.STREAM.RESTORE.{}", stream.name), request).await;
        let answer = match asked {
            Ok(answer) => read(&answer.payload)?,
            Err(error) if error.kind() == RequestErrorKind::TimedOut => return Ok(None),
            Err(error) => return Err(error.to_string()),
        };
        // If the chosen peer is dead, NATS 2.12 may elect another one, which creates an empty stream and answers with
        // its info.
        let Some(subject) = answer.get("deliver_subject").and_then(Value::as_str).map(str::to_owned) else {
            return Ok(None);
        };
        Ok(Some(Upload { client, subject, inbox, answers, open: 0, sent: 0, is_known: false }))
    }

    /// Sends a chunk.
    ///
    /// # Errors
    /// The reason why the servers rejected it.
    pub async fn send(&mut self, piece: Bytes) -> Result<(), String> {
        while self.open >= MAX_UNACKED_CHUNKS {
            self.chunk_acked().await?;
        }
        self.sent += piece.len() as u64;
        self.publish(piece.clone()).await?;
        let deadline = Instant::now() + BEGIN_TIMEOUT;
        while !self.is_known {
            match self.chunk_acked().await {
                Ok(()) => self.is_known = true,
                // Subscriptions take a moment to propagate within a cluster.
                Err(reason) if reason == NO_SERVER && Instant::now() < deadline => {
                    sleep(RETRY_DELAY).await;
                    self.publish(piece.clone()).await?;
                }
                Err(reason) => return Err(reason),
            }
        }
        Ok(())
    }

    /// Ends the upload and returns the stream state that the servers report.
    ///
    /// # Errors
    /// The reason why the servers rejected the stream.
    pub async fn end(mut self) -> Result<Value, String> {
        while self.open > 0 {
            self.chunk_acked().await?;
        }
        self.publish(Bytes::new()).await?;
        let answer = self.answer(RESPONSE_TIMEOUT + Duration::from_secs(self.sent / MIN_READ_RATE)).await?;
        Ok(read(&answer)?.get("state").cloned().unwrap_or_default())
    }

    /// Ends an incomplete upload and waits until the server has processed it. The caller must delete the stream.
    ///
    /// NATS 2.15 creates the stream in the background after the first chunk, and keeps it if the upload fails. Without
    /// the wait, the stream could appear after the clean-up.
    pub async fn abort(self) {
        let end = self.client.send_request(self.subject, Request::new().timeout(None));
        // The answer is usually an error about the truncated snapshot.
        let _ = timeout(ABORT_TIMEOUT, end).await;
    }

    async fn publish(&mut self, piece: Bytes) -> Result<(), String> {
        self.open += 1;
        let sent = self.client.publish_with_reply(self.subject.clone(), self.inbox.clone(), piece);
        timeout(RESPONSE_TIMEOUT, sent).await.map_err(|_| stall_message())?.map_err(|error| error.to_string())
    }

    /// Waits for an acknowledgement, which is empty on success.
    async fn chunk_acked(&mut self) -> Result<(), String> {
        let answer = self.answer(RESPONSE_TIMEOUT).await?;
        if answer.is_empty() { Ok(()) } else { Err(String::from_utf8_lossy(&answer).into_owned()) }
    }

    async fn answer(&mut self, within: Duration) -> Result<Bytes, String> {
        let answer = timeout(within, self.answers.next())
            .await
            .map_err(|_| stall_message())?
            .ok_or_else(stall_message)?;
        self.open = self.open.saturating_sub(1);
        match answer.status {
            Some(StatusCode::NO_RESPONDERS) => Err(NO_SERVER.to_owned()),
            _ => Ok(answer.payload),
        }
    }
}

fn stall_message() -> String {
    "they do not answer".to_owned()
}

fn read(answer: &[u8]) -> Result<Value, String> {
    let answer: Value =
        serde_json::from_slice(answer).map_err(|_| String::from_utf8_lossy(answer).into_owned())?;
    match answer.get("error") {
        None => Ok(answer),
        Some(error) => Err(error.get("description").and_then(Value::as_str).unwrap_or("an error").to_owned()),
    }
}
