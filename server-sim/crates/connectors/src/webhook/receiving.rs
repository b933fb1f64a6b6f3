//! Authenticates the request of a webhook's sender, and stores it.

use super::config::Config;
use super::description::is_webhook;
use super::loss;
use super::payload::{Payload, form};
use super::signature::{Scheme, imitate, is_secret};
use super::storing::Delivery;
use super::target::counter;
use super::traffic::Counter;
use crate::definition::Definition;
use crate::manager::Connectors;
use hstream_store::now_ms;
use hstream_streams::error::Class;
use hstream_streams::stream::check_name;
use hstream_task::DesiredState;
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
    /// Whether a web page may have sent it, it names an unknown host, or it lacks a required client certificate. It
    /// then needs a signature.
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
        /// The id of the first record.
        id: RecordId,
        /// Whether an earlier request with the same delivery id has stored it.
        is_duplicate: bool,
    },
    /// The answer has no body, because Slack would show it to its user, or because an array was empty.
    StoredQuietly,
    /// The sender is verifying the address, and expects this text back. Nothing is stored.
    Challenge(String),
}

/// The reason why a request was not stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refusal {
    /// There is no such webhook, or the signature is wrong. The sender must not learn which.
    Unauthenticated,
    /// The signature is wrong, and the connector is configured to say so.
    WrongSignature,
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
    pub async fn receive_webhook(&self, name: &str, request: Request<'_>) -> Result<Receipt, Refusal> {
        let definition = self.find_webhook(name).await.inspect_err(|_| imitate(request.body))?;
        let counter = counter(&self.context, &definition);
        let refuse = |why, with_401| {
            counter.refused(name, why);
            if with_401 { Refusal::WrongSignature } else { Refusal::Unauthenticated }
        };
        let config = Config::of(&definition).map_err(|why| refuse(why, false))?;
        authenticate(&config, request).map_err(|why| refuse(why, config.refuses_with_401))?;
        let receipt = match self.context.check_features(&definition) {
            Ok(()) => self.store_request(&definition, &config, request, &counter).await,
            Err(why) => Err(Refusal::Unavailable(why)),
        };
        match &receipt {
            Err(Refusal::Malformed(why) | Refusal::TooLarge(why)) => {
                loss::report(&self.context, &definition, why.clone())
            }
            Err(Refusal::Unavailable(why)) => counter.refused(name, why.clone()),
            Ok(_) | Err(Refusal::Unauthenticated | Refusal::WrongSignature) => {}
        }
        receipt
    }

    /// Reports a request that was refused before its body was read, and so without a check of its signature.
    ///
    /// `is_final` tells that the same request would be refused again.
    pub fn report_unread_webhook(&self, name: &str, why: String, is_final: bool) {
        let Some(definition) = self.known_webhook(name) else { return };
        if is_final {
            loss::report(&self.context, &definition, why);
        } else {
            counter(&self.context, &definition).refused(name, why);
        }
    }

    /// Answers the request by which Meta verifies the address. `query` is that part of the URL.
    ///
    /// # Errors
    /// [`Refusal::Unauthenticated`] unless the request has the webhook's `verify_token`.
    pub async fn verify_webhook(&self, name: &str, query: &str) -> Result<Receipt, Refusal> {
        #[derive(Deserialize)]
        struct Verification {
            #[serde(rename = "hub.verify_token")]
            token: String,
            #[serde(rename = "hub.challenge")]
            challenge: String,
        }
        let given = form(query.as_bytes(), None).ok().and_then(|text| serde_json::from_str(&text).ok());
        let Verification { token, challenge } = given.ok_or(Refusal::Unauthenticated)?;
        let definition = self.find_webhook(name).await?;
        let why = match Config::of(&definition).ok().and_then(|config| config.verify_token) {
            Some(secret) if is_secret(secret.as_bytes(), token.as_bytes()) => {
                return Ok(Receipt::Challenge(challenge));
            }
            Some(_) => "the token of Meta's challenge does not match \"verify_token\"",
            None => "it is Meta's challenge, and \"signature\" is not meta",
        };
        counter(&self.context, &definition).refused(name, why.to_owned());
        Err(Refusal::Unauthenticated)
    }

    /// Reads the definition from the store. The mirror can lag, and many senders never repeat a request that was
    /// refused because of an outdated secret.
    async fn find_webhook(&self, name: &str) -> Result<Arc<Definition>, Refusal> {
        check_name(Class::InvalidConnectorName, name).map_err(|_| Refusal::Unauthenticated)?;
        let fetched = self.context.catalog.fetch(&Definition::key(name)).await;
        fetched.map_err(|_| Refusal::Unavailable("this node cannot reach its store".to_owned()))?;
        self.known_webhook(name).ok_or(Refusal::Unauthenticated)
    }

    fn known_webhook(&self, name: &str) -> Option<Arc<Definition>> {
        let found = self.context.catalog.read().definition(name).cloned();
        found.filter(|one| one.intent.wanted != DesiredState::Deleted && is_webhook(one))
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
        let is_whole_array = payload.is_array() && !config.splits_arrays;
        let delivery = Delivery { context, name: &definition.name, config, headers: request.headers };
        let stored = delivery.store(payload, request.body.len(), counter).await?;
        if is_whole_array {
            counter.stored_array();
        }
        Ok(match stored {
            Some((id, is_duplicate)) if !is_slack => Receipt::Stored { id, is_duplicate },
            _ => Receipt::StoredQuietly,
        })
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

/// Returns the values of a header, joined with commas. A value that is not UTF-8 is Latin-1, HTTP's original charset.
pub(super) fn header(headers: &HeaderMap, name: &HeaderName) -> Option<String> {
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
