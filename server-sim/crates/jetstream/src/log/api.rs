//! The log's requests to JetStream: publishing and stream management.

use super::quota::Quota;
use super::reads::Reads;
use super::replica_status::{BEING_PLACED, ReplicaStatus};
use super::responses::{ApiFailure, NO_STREAM, Response, STREAM_EXISTS, parse_response, unreachable};
use super::settings::LogSettings;
use crate::backoff::{REQUEST_BACKOFF, back_off};
use crate::consumers::Consumers;
use crate::failure::{ApiError, WRITE_FAILED};
use async_nats::connection::State;
use async_nats::jetstream::Context;
use async_nats::{Client, HeaderMap, Request, RequestErrorKind};
use bytes::Bytes;
use hstream_store::{Result, StoreError};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// Timeout of one attempt of a request.
pub(super) const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout of one attempt, including the wait for a congested connection.
const QUEUED_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(4);
/// Upper bound of a message's header size.
const MAX_HEADER_BYTES: usize = 64 << 10;
/// The reason of [`PublishError::NotSent`] for an atomic batch that its stream does not allow.
pub(super) const BATCHES_DISABLED: &str = "the stream does not allow atomic batches";
/// Error codes of JetStream.
mod code {
    pub const WRONG_LAST: u32 = 10071;
    /// The expected sequence cannot be checked, because another message of the subject is in flight. Occurs only in
    /// clusters.
    pub const WRONG_LAST_IN_FLIGHT: u32 = 10164;
    /// The stream does not allow atomic batches.
    pub const BATCHES_DISABLED: u32 = 10174;
    /// Some messages of an atomic batch did not arrive.
    pub const BATCH_INCOMPLETE: u32 = 10176;
    /// The message exceeds the stream's size limit.
    pub const TOO_LARGE: u32 = 10054;
}

/// The reason why a publish was not acknowledged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PublishError {
    /// The precondition failed. Holds the actual last sequence, or 0 if there is no message.
    Wrong(u64),
    /// Another message of the subject is in flight, so the precondition could not be checked. The message was not
    /// stored.
    Busy(String),
    /// The message may have been stored.
    Unclear(String),
    /// The message was not sent, or no server received it.
    NotSent(String),
    /// Storage is full.
    Full(String),
    /// The responding server failed to write the message. Other replicas may have stored it.
    Unsaved(String),
    /// The message was rejected permanently.
    Refused(String),
}

impl PublishError {
    /// Returns the reason if the publish can be retried.
    ///
    /// # Errors
    /// [`StoreError::DiskFull`] or [`StoreError::Io`] if a retry would not help.
    pub fn passing(self) -> Result<String> {
        match self {
            PublishError::Unclear(reason) | PublishError::NotSent(reason) | PublishError::Busy(reason) => {
                Ok(reason)
            }
            PublishError::Wrong(_) => Ok("an unexpected sequence conflict".to_owned()),
            PublishError::Full(reason) | PublishError::Unsaved(reason) => Err(StoreError::DiskFull(reason)),
            PublishError::Refused(reason) => Err(StoreError::Io(reason)),
        }
    }

    /// Classifies an error response to a publish.
    fn of(error: ApiError) -> PublishError {
        let last = error.description.rsplit(' ').next().and_then(|last| last.parse().ok());
        let is_full = error.is_full();
        let is_busy = error.is_busy();
        let ApiError { code, err_code, description } = error;
        match (err_code, last) {
            (code::WRONG_LAST, Some(last)) => PublishError::Wrong(last),
            (code::WRONG_LAST | code::WRONG_LAST_IN_FLIGHT, _) => PublishError::Busy(description),
            (code::TOO_LARGE, _) => PublishError::Refused(format!(
                "{description}: max_msg_size of its stream is less than the largest batch"
            )),
            (WRITE_FAILED, _) => PublishError::Unsaved(description),
            (code::BATCHES_DISABLED, _) => PublishError::NotSent(BATCHES_DISABLED.to_owned()),
            (code::BATCH_INCOMPLETE, _) => PublishError::NotSent(description),
            _ if is_full => PublishError::Full(description),
            // The server dropped the message before replicating it.
            _ if is_busy => PublishError::NotSent(description),
            _ if code >= 500 => PublishError::Unclear(description),
            _ => PublishError::Refused(description),
        }
    }
}

/// The log's connections to JetStream.
#[derive(Debug, Clone)]
pub struct LogConnections {
    /// The connection for appends and for following the lanes.
    pub writes: Context,
    /// The connection for reads.
    pub reads: Client,
}

/// The log's JetStream client.
#[derive(Debug, Clone)]
pub struct JetStreamApi {
    context: Context,
    client: Client,
    pub consumers: Consumers,
    /// Reads, on their own connection.
    pub reads: Reads,
    /// The account's remaining storage.
    pub quota: Arc<Quota>,
    /// How long calls keep retrying.
    pub timeout: Duration,
}

impl JetStreamApi {
    pub fn new(connections: LogConnections, settings: &LogSettings) -> Self {
        let LogConnections { writes: context, reads } = connections;
        let client = context.client();
        let timeout = settings.timeout;
        let largest = settings.frame_bytes.max(settings.max_batch_bytes).saturating_add(MAX_HEADER_BYTES);
        let largest = largest.min(client.server_info().max_payload);
        let reads = Reads::new(reads, settings.read_bytes, largest, timeout);
        let consumers = Consumers::new(client.clone());
        JetStreamApi { client, context, consumers, reads, quota: Arc::default(), timeout }
    }

    /// Creates a client without a server, for tests.
    #[cfg(test)]
    pub async fn detached() -> Self {
        let client =
            async_nats::ConnectOptions::new().retry_on_initial_connect().connect("127.0.0.1:1").await;
        let client = client.unwrap();
        let connections =
            LogConnections { writes: async_nats::jetstream::new(client.clone()), reads: client };
        let settings = LogSettings { timeout: Duration::from_secs(1), ..LogSettings::new("n") };
        JetStreamApi::new(connections, &settings)
    }

    pub fn client(&self) -> &Client {
        &self.client
    }

    pub fn context(&self) -> &Context {
        &self.context
    }

    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    pub fn is_connected(&self) -> bool {
        self.client.connection_state() == State::Connected
    }

    /// Returns the connected server's maximum message size in bytes, including headers.
    pub fn max_message(&self) -> usize {
        self.client.server_info().max_payload
    }

    /// Stores one message and returns its sequence.
    pub async fn publish(
        &self,
        subject: &str,
        headers: HeaderMap,
        payload: Bytes,
    ) -> Result<u64, PublishError> {
        // While disconnected, the client would buffer the message and send it after reconnecting, however late. That
        // can still happen before the client notices the loss, or with a frozen server that resumes. The outcome of a
        // message that was handed over is therefore unknown, and only its precondition keeps a late one out.
        if !self.is_connected() {
            return Err(PublishError::NotSent("there is no connection to the servers".into()));
        }
        let request = Request::new().headers(headers).payload(payload).timeout(Some(ATTEMPT_TIMEOUT));
        let sent =
            timeout(QUEUED_ATTEMPT_TIMEOUT, self.client.send_request(subject.to_owned(), request)).await;
        let answer = match sent {
            Ok(Ok(answer)) => answer,
            Err(_) => return Err(PublishError::Unclear("the connection to the servers is stuck".into())),
            Ok(Err(error)) => {
                let text = error.to_string();
                return Err(match error.kind() {
                    RequestErrorKind::NoResponders => PublishError::NotSent("no leader answers".into()),
                    RequestErrorKind::MaxPayloadExceeded | RequestErrorKind::InvalidSubject => {
                        PublishError::Refused(text)
                    }
                    _ => PublishError::Unclear(text),
                });
            }
        };
        let Ok(answer) = serde_json::from_slice::<Response>(&answer.payload) else {
            return Err(PublishError::Unclear("the answer cannot be read".into()));
        };
        let Some(error) = answer.error else { return Ok(answer.seq) };
        Err(PublishError::of(error))
    }

    /// Like [`JetStreamApi::publish`], with a deadline.
    pub async fn publish_until(
        &self,
        subject: &str,
        headers: HeaderMap,
        payload: Bytes,
        deadline: Instant,
    ) -> Result<u64, PublishError> {
        let late = |_| Err(PublishError::Unclear("no answer in time".into()));
        timeout_at(deadline, self.publish(subject, headers, payload)).await.unwrap_or_else(late)
    }

    /// Sends a message without waiting for an acknowledgement.
    pub async fn publish_unacked(
        &self,
        subject: &str,
        headers: HeaderMap,
        payload: Bytes,
    ) -> Result<(), PublishError> {
        let sent = self.client.publish_with_headers(subject.to_owned(), headers, payload);
        let stuck = |_| PublishError::Unclear("the connection to the servers is stuck".into());
        let sent = timeout(QUEUED_ATTEMPT_TIMEOUT, sent).await.map_err(stuck)?;
        sent.map_err(|error| PublishError::Unclear(error.to_string()))
    }

    /// Removes the messages of `subject` below sequence `below`, or all of them.
    pub async fn purge(&self, stream: &str, subject: &str, below: Option<u64>) -> Result<()> {
        let request = match below {
            // JetStream treats 0 as "no bound", and nothing lies below sequence 1.
            Some(0 | 1) => return Ok(()),
            Some(below) => json!({ "filter": subject, "seq": below }),
            None => json!({ "filter": subject }),
        };
        match self.api(&format!("STREAM.PURGE.{stream}"), &request).await {
            Ok(_) => Ok(()),
            Err(failure) if failure.is_no_stream() => Ok(()),
            Err(failure) => Err(failure.into_error("removing data")),
        }
    }

    /// Removes all messages below a sequence. The next message gets at least that sequence.
    pub async fn purge_all(&self, stream: &str, below: u64) -> Result<()> {
        let purged = self.api(&format!("STREAM.PURGE.{stream}"), &json!({ "seq": below })).await;
        purged.map(|_| ()).map_err(|failure| failure.into_error("removing data"))
    }

    /// Creates the stream if it is missing. If it exists with another configuration, checks its `allow_*` settings
    /// and returns its status.
    pub async fn ensure_stream(&self, config: &Value) -> Result<Option<ReplicaStatus>> {
        let name = config.get("name").and_then(Value::as_str).unwrap_or_default();
        match self.api(&format!("STREAM.CREATE.{name}"), config).await {
            Ok(_) => return Ok(None),
            // An operator may have changed other settings, which is allowed.
            Err(ApiFailure::Rejected(ApiError { err_code: STREAM_EXISTS, .. })) => {}
            Err(failure) => return Err(failure.into_error(&format!("creating the stream {name}"))),
        }
        let info = self.info(name, &json!({})).await?;
        for (key, wanted) in
            config.as_object().into_iter().flatten().filter(|(key, _)| key.starts_with("allow_"))
        {
            let found = info.get("config").and_then(|config| config.get(key));
            if found != Some(wanted) {
                return Err(StoreError::Io(format!(
                    "the stream {name} must have {key} = {wanted}; change it with the tools of NATS, or use another name in the store's URL"
                )));
            }
        }
        Ok(Some(ReplicaStatus::of(&info)))
    }

    /// Returns the info of a stream that is known to exist.
    async fn info(&self, stream: &str, request: &Value) -> Result<serde_json::Map<String, Value>> {
        let what = format!("asking for the stream {stream}");
        let deadline = Instant::now() + self.timeout;
        let mut backoff = REQUEST_BACKOFF;
        loop {
            match self.api(&format!("STREAM.INFO.{stream}"), request).await {
                // Another node is creating the stream: its name is taken, but it does not exist yet.
                Err(ApiFailure::Rejected(error)) if error.err_code == NO_STREAM => {
                    let waited = back_off(&mut backoff, deadline).await;
                    waited.map_err(|()| unreachable(&what, &error.to_string()))?;
                }
                answer => return answer.map_err(|failure| failure.into_error(&what)),
            }
        }
    }

    /// Sets the replica count of a stream. A higher count needs a space check first.
    ///
    /// # Errors
    /// The API failure, usually because too few servers are available.
    pub async fn set_replicas(&self, stream: &str, wanted: u32) -> Result<(), ApiFailure> {
        let info = self.api_once(&format!("STREAM.INFO.{stream}"), &json!({})).await?;
        let Some(Value::Object(config)) = info.get("config") else { return Ok(()) };
        let mut config = config.clone();
        config.insert("num_replicas".to_owned(), json!(wanted));
        config.retain(|key, value| key != "description" || value != BEING_PLACED);
        self.api_once(&format!("STREAM.UPDATE.{stream}"), &Value::Object(config)).await?;
        tracing::info!("the stream {stream} gets {wanted} replicas");
        Ok(())
    }

    /// Enables atomic batches on a stream.
    pub async fn ensure_batches(&self, stream: &str) -> Result<()> {
        const ALLOWED: &str = "allow_atomic";
        let info = self.info(stream, &json!({})).await?;
        let Some(Value::Object(found)) = info.get("config") else {
            return Err(unreachable("asking for a stream", "the answer has no configuration"));
        };
        if found.get(ALLOWED) == Some(&Value::Bool(true)) {
            return Ok(());
        }
        let changed = self.change_stream(stream, found, ALLOWED, Value::Bool(true)).await;
        changed.map(|_| ()).map_err(|failure| {
            failure.into_error(&format!("setting {ALLOWED} of the stream {stream}, which connectors need"))
        })
    }

    /// Updates one setting of a stream whose configuration is `found`.
    async fn change_stream(
        &self,
        stream: &str,
        found: &serde_json::Map<String, Value>,
        key: &str,
        value: Value,
    ) -> Result<serde_json::Map<String, Value>, ApiFailure> {
        let mut config = found.clone();
        config.insert(key.to_owned(), value);
        self.api(&format!("STREAM.UPDATE.{stream}"), &Value::Object(config)).await
    }

    /// Lists the subjects of all messages in a stream.
    pub async fn subjects(&self, stream: &str) -> Result<Vec<String>> {
        let mut found = Vec::new();
        loop {
            let info = self.info(stream, &json!({ "subjects_filter": ">", "offset": found.len() })).await?;
            let subjects =
                info.get("state").and_then(|state| state.get("subjects")).and_then(Value::as_object);
            let before = found.len();
            found.extend(subjects.into_iter().flatten().map(|(subject, _)| subject.clone()));
            // The response is paginated.
            let total = info.get("total").and_then(Value::as_u64).unwrap_or_default();
            if found.len() == before || found.len() as u64 >= total {
                return Ok(found);
            }
        }
    }

    /// Deletes a consumer. Failures are ignored, because inactive consumers expire.
    pub async fn delete_consumer(&self, stream: &str, name: &str) {
        let _ = self.api_once(&format!("CONSUMER.DELETE.{stream}.{name}"), &json!({})).await;
    }

    /// Calls the JetStream API, retrying transient failures until the timeout.
    pub async fn api(
        &self,
        what: &str,
        request: &Value,
    ) -> Result<serde_json::Map<String, Value>, ApiFailure> {
        let deadline = Instant::now() + self.timeout;
        let mut backoff = REQUEST_BACKOFF;
        loop {
            let late = |_| Err(ApiFailure::Transient("no answer in time".into()));
            match timeout_at(deadline, self.api_once(what, request)).await.unwrap_or_else(late) {
                Err(failure) if failure.is_transient() => {
                    if back_off(&mut backoff, deadline).await.is_err() {
                        return Err(failure);
                    }
                }
                outcome => return outcome,
            }
        }
    }

    /// Calls the JetStream API once.
    pub async fn api_once(
        &self,
        what: &str,
        request: &Value,
    ) -> Result<serde_json::Map<String, Value>, ApiFailure> {
        if !self.is_connected() {
            return Err(ApiFailure::Transient("there is no connection to the servers".into()));
        }
        let request = Request::new().payload(Bytes::from(request.to_string())).timeout(Some(ATTEMPT_TIMEOUT));
        let answer =
            timeout(QUEUED_ATTEMPT_TIMEOUT, self.client.send_request(format!("$JS.API.{what}"), request));
        let stuck = |_| ApiFailure::Transient("the connection to the servers is stuck".into());
        let answer =
            answer.await.map_err(stuck)?.map_err(|error| ApiFailure::Transient(error.to_string()))?;
        parse_response(&answer)
    }

    /// Requests the account's limits and usage, without retries.
    pub async fn account(&self) -> Result<serde_json::Map<String, Value>, ApiFailure> {
        self.api_once("INFO", &json!({})).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_says_whether_the_message_was_stored() {
        let of = |code, err_code, text: &str| {
            PublishError::of(ApiError { code, err_code, description: text.to_owned() })
        };
        assert_eq!(of(400, 10071, "wrong last sequence: 7"), PublishError::Wrong(7));
        assert_eq!(of(400, 10002, "x"), PublishError::Full("x".into()));
        assert_eq!(of(500, 10047, "x"), PublishError::Full("x".into()));
        assert_eq!(of(503, 10077, "x"), PublishError::Unsaved("x".into()));
        assert_eq!(of(429, 10167, "too many requests"), PublishError::NotSent("too many requests".into()));
        assert_eq!(of(503, 10008, "x"), PublishError::Unclear("x".into()));
        let PublishError::Refused(reason) = of(400, 10054, "too large") else { panic!("it never fits") };
        assert!(reason.contains("max_msg_size"), "{reason}");
    }
}
