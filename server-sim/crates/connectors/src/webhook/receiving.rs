//! Authenticates the request of a webhook's sender, and stores it.

use super::config::{Config, Key};
use super::description::is_webhook;
use super::escaping::escape;
use super::payload::Payload;
use super::signature::{Scheme, imitate};
use super::target::counter;
use super::traffic::Counter;
use crate::definition::Definition;
use crate::manager::Connectors;
use crate::source::open_stream;
use hstream_records::encoder::{Batch, Header, NewRecord};
use hstream_store::{NewBatch, ShardId, now_ms};
use hstream_streams::error::Class;
use hstream_streams::stream::check_name;
use hstream_task::DesiredState;
use hstreamdb_proto::annotations::{BatchAnnotations, MAX_BYTES_PER_RECORD, digest};
use hstreamdb_proto::api::RecordId;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName};
use serde::Deserialize;
use std::sync::Arc;

/// A request to a webhook.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    /// Its headers.
    pub headers: &'a HeaderMap,
    /// Its body, exactly as it was sent.
    pub body: &'a [u8],
    /// Whether a web page may have sent it, it names an unknown host, or it lacks a required client certificate. It then needs a signature.
    pub is_foreign: bool,
}

/// Omits the headers, which may hold a secret.
impl std::fmt::Debug for Request<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Request").field("is_foreign", &self.is_foreign).finish_non_exhaustive()
    }
}

/// The answer to an accepted request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Receipt {
    /// The record is durable.
    Stored {
        /// The id of the record.
        id: RecordId,
        /// Whether an earlier request with the same delivery id has stored it.
        is_duplicate: bool,
    },
    /// The record is durable, and the answer must have no body, because Slack would show it to its user.
    StoredQuietly,
    /// Slack is verifying the address, and expects this text back. Nothing is stored.
    Challenge(String),
}

/// The reason why a request was not stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refusal {
    /// There is no such webhook, or the signature is wrong. The sender must not learn which.
    Unauthenticated,
    /// The body is not what its content type claims.
    Malformed(String),
    /// The record exceeds the size limit.
    TooLarge(String),
    /// The sender should try again later.
    Unavailable(String),
}

impl Connectors {
    /// Stores a request to the webhook `name`, and returns once the record is durable. Works on any node.
    ///
    /// # Errors
    /// [`Refusal`]. After [`Refusal::Unavailable`], the record may have been stored.
    #[doc(hidden)]
    pub async fn receive_webhook(&self, name: &str, request: Request<'_>) -> Result<Receipt, Refusal> {
        let definition = self.find_webhook(name).await.inspect_err(|_| imitate(request.body))?;
        let counter = counter(&self.context, &definition);
        let config =
            Config::of(&definition).and_then(|config| authenticate(&config, request).map(|()| config));
        let config = config.map_err(|why| {
            counter.refused(name, why);
            Refusal::Unauthenticated
        })?;
        let receipt = self.store_request(&definition, &config, request, &counter).await;
        match &receipt {
            Err(Refusal::Malformed(why) | Refusal::TooLarge(why) | Refusal::Unavailable(why)) => {
                counter.refused(name, why.clone());
            }
            Ok(_) | Err(Refusal::Unauthenticated) => {}
        }
        receipt
    }

    /// Reads the definition from the store. The mirror can lag, and many senders never repeat a request that was refused
    /// because of an outdated secret.
    async fn find_webhook(&self, name: &str) -> Result<Arc<Definition>, Refusal> {
        check_name(Class::InvalidConnectorName, name).map_err(|_| Refusal::Unauthenticated)?;
        let fetched = self.context.catalog.fetch(&Definition::key(name)).await;
        fetched.map_err(|_| Refusal::Unavailable("this node cannot reach its store".to_owned()))?;
        let found = self.context.catalog.read().definition(name).cloned();
        found
            .filter(|one| one.intent.wanted != DesiredState::Deleted && is_webhook(one))
            .ok_or(Refusal::Unauthenticated)
    }

    async fn store_request(
        &self,
        definition: &Definition,
        config: &Config,
        request: Request<'_>,
        counter: &Counter,
    ) -> Result<Receipt, Refusal> {
        let context = &*self.context;
        if definition.intent.wanted != DesiredState::Running {
            return Err(Refusal::Unavailable("the connector is paused".to_owned()));
        }
        // The reason names a token, so only the connector's status has it.
        definition
            .check_maker(&context.tokens)
            .map_err(|_| Refusal::Unavailable("the connector's token lacks a right".to_owned()))?;
        let content_type = header(request.headers, &CONTENT_TYPE).unwrap_or_default();
        let payload = Payload::read(&content_type, request.body).map_err(Refusal::Malformed)?;
        let is_slack = config.verifier.as_ref().is_some_and(|verifier| verifier.scheme == Scheme::Slack);
        if is_slack && let Some(challenge) = slack_challenge(&payload) {
            return Ok(Receipt::Challenge(challenge));
        }
        let stream = open_stream(&context.streams, &config.settings, &config.stream).await;
        let stream = stream.map_err(|failure| Refusal::Unavailable(failure.why))?;
        let escaped = match config.changes {
            true => None,
            false => escape(payload.bytes(), context.streams.schema(&stream).as_deref()),
        };
        let (key, batch) = encode(config, request.headers, &payload, escaped.as_deref());
        let delivery_id =
            config.delivery_id.as_ref().and_then(|location| location.read(request.headers, &payload));
        // With the connector's name, a sender cannot suppress the records of the stream's other writers.
        let annotations = delivery_id.as_ref().map(|id| BatchAnnotations {
            key_digests: digest(&key, &format!("webhook\n{}\n{id}", definition.name)).to_vec().into(),
            ..BatchAnnotations::default()
        });
        let (size, limit) = (
            batch.bytes.len() + annotations.as_ref().map_or(0, |_| MAX_BYTES_PER_RECORD),
            context.max_record_size,
        );
        if size > limit {
            return Err(Refusal::TooLarge(format!(
                "the record has {size} bytes, and --max-record-size is {limit}"
            )));
        }
        let shard = stream.shard_of_key(&key).map(|shard| shard.id);
        let shard_id = shard.ok_or_else(|| Refusal::Unavailable("the stream has no shard".to_owned()))?;
        let appended = self.append_record(shard_id, batch, annotations).await;
        let (id, is_duplicate) =
            appended.map_err(|why| Refusal::Unavailable(format!("the append failed: {why}")))?;
        if is_duplicate {
            counter.skipped_duplicate();
        } else {
            if escaped.is_some() {
                counter.escaped(&definition.name);
            }
            counter.stored(request.body.len(), config.delivery_id.is_some() && delivery_id.is_none());
        }
        Ok(if is_slack { Receipt::StoredQuietly } else { Receipt::Stored { id, is_duplicate } })
    }

    /// Appends a batch of one record. Returns its id, and whether it was stored before.
    async fn append_record(
        &self,
        shard_id: ShardId,
        batch: NewBatch,
        annotations: Option<BatchAnnotations>,
    ) -> Result<(RecordId, bool), String> {
        let log = &*self.context.records;
        let Some(annotations) = annotations else {
            let appended = log.append(shard_id, batch).await.map_err(|error| error.to_string())?;
            return Ok((RecordId { shard_id, batch_id: appended.lsn, batch_index: 0 }, false));
        };
        let placed = self.context.streams.append_built(log, shard_id, batch, annotations).await;
        let placed = placed.map_err(|error| error.to_string())?.pop().ok_or("the record has no id")?;
        Ok((placed.id, placed.is_duplicate))
    }
}

fn authenticate(config: &Config, request: Request<'_>) -> Result<(), String> {
    match &config.verifier {
        Some(verifier) => {
            verifier.verify(request.headers, request.body, now_ms() / 1000).map_err(|why| why.to_string())
        }
        None if request.is_foreign => {
            Err("it is unsigned, and came from a web page, without a required client certificate or for an unknown host name; \
                 use a signature, or for a host name start the server with --http-host NAME"
                .to_owned())
        }
        None => Ok(()),
    }
}

/// Returns the partition key and the batch of one record. `escaped` replaces the text of the payload.
fn encode(
    config: &Config,
    headers: &HeaderMap,
    payload: &Payload<'_>,
    escaped: Option<&[u8]>,
) -> (String, NewBatch) {
    let mut key = String::new();
    match (&config.key, payload) {
        (Key::Header(name), _) => key = header(headers, name).unwrap_or_default(),
        (Key::Fields(fields), Payload::Json(text)) => fields.read(text, &mut key),
        (Key::Fields(_), Payload::Raw(_)) => {}
    }
    // Readers need the content type to make sense of a raw body.
    let needs_type = matches!(payload, Payload::Raw(_)) && !config.headers.contains(&CONTENT_TYPE);
    let content_type = needs_type.then_some(CONTENT_TYPE);
    let kept =
        config.headers.iter().chain(&content_type).filter_map(|name| Some((name, header(headers, name)?)));
    let header = kept.fold(Header::new(), |all, (name, value)| all.with(name.as_str(), &value));
    let mut batch = Batch::default();
    batch.push(&NewRecord {
        header: &header,
        attributes: [("", None); 2],
        key: &key,
        payload: escaped.unwrap_or(payload.bytes()),
    });
    (key, batch.finish())
}

/// Returns the values of a header, joined with commas. A value that is not UTF-8 is Latin-1, HTTP's original charset.
fn header(headers: &HeaderMap, name: &HeaderName) -> Option<String> {
    let values = headers.get_all(name).into_iter().map(|value| match std::str::from_utf8(value.as_bytes()) {
        Ok(text) => text.to_owned(),
        Err(_) => value.as_bytes().iter().copied().map(char::from).collect(),
    });
    values.reduce(|all, value| all + ", " + &value)
}

fn slack_challenge(payload: &Payload<'_>) -> Option<String> {
    #[derive(Deserialize)]
    struct Event {
        r#type: String,
        challenge: String,
    }
    let event: Event = serde_json::from_slice(payload.bytes()).ok()?;
    (event.r#type == "url_verification").then_some(event.challenge)
}
