//! Creates and deletes NATS consumers, at a pace that the servers can follow.
//!
//! NATS places a consumer on a random replica of its stream. A frozen peer never responds, so a creation must be
//! repeated soon. But each creation costs every peer a write, so repetitions make slow servers slower still. The
//! latency of other creations tells the two cases apart. Decision 0117 in `docs/decisions/` gives the reasons.
//!
//! | file | job |
//! | --- | --- |
//! | `pacer` | measures the latency, and derives delays and timeouts from it |
//! | `creations` | repeats a creation at that pace |

mod creations;
mod pacer;
#[cfg(test)]
mod tests;

pub use creations::Creations;
pub use pacer::Pacer;

use crate::log::responses::{ApiFailure, parse_response};
use async_nats::connection::State;
use async_nats::{Client, Request, Subscriber};
use bytes::Bytes;
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::runtime::Handle;

/// Creates the consumers of one connection. Clones share the pace.
#[derive(Debug, Clone)]
pub struct Consumers {
    pub client: Client,
    pub pacer: Arc<Pacer>,
}

impl Consumers {
    pub fn new(client: Client) -> Consumers {
        Consumers { client, pacer: Arc::default() }
    }

    /// Prepares the creation of push consumers. `config` needs no subject to deliver to.
    pub fn creations(&self, stream: &str, config: Value) -> Creations<Consumer> {
        let owner = self.clone();
        let stream = stream.to_owned();
        let create = move || Consumer::create(owner.clone(), stream.clone(), config.clone());
        Creations::new(Arc::clone(&self.pacer), create)
    }
}

/// A push consumer. Dropping it deletes it.
#[derive(Debug)]
pub struct Consumer {
    /// The peer that runs it. A standalone server has an empty name.
    pub peer: String,
    /// The number of messages that were pending at its creation.
    pub pending: u64,
    pub owner: Consumers,
    inbox: String,
    /// The subject that deletes it.
    deletion: String,
}

impl Consumer {
    async fn create(owner: Consumers, stream: String, mut config: Value) -> Result<Consumer, ApiFailure> {
        let client = &owner.client;
        if client.connection_state() != State::Connected {
            return Err(ApiFailure::Transient("there is no connection to the servers".into()));
        }
        let inbox = client.new_inbox();
        config["deliver_subject"] = json!(inbox);
        let body = json!({ "stream_name": stream, "config": config });
        let request = Request::new().payload(body.to_string().into()).timeout(None);
        let answer = client.send_request(format!("$JS.API.CONSUMER.CREATE.{stream}"), request).await;
        let answer = answer.map_err(|error| ApiFailure::Transient(error.to_string()))?;
        let created = parse_response(&answer)?;
        let name = created.get("name").and_then(Value::as_str).unwrap_or_default();
        let peer = created.get("cluster").and_then(|cluster| cluster.get("leader")?.as_str());
        Ok(Consumer {
            peer: peer.unwrap_or_default().to_owned(),
            pending: created.get("num_pending").and_then(Value::as_u64).unwrap_or_default(),
            owner,
            inbox,
            deletion: format!("$JS.API.CONSUMER.DELETE.{stream}.{name}"),
        })
    }

    /// Starts the delivery. NATS reads nothing for a consumer before this call.
    ///
    /// # Errors
    /// The reason, if the connection is closed.
    pub async fn subscribe(&self) -> Result<Subscriber, String> {
        self.owner.client.subscribe(self.inbox.clone()).await.map_err(|error| error.to_string())
    }
}

impl Drop for Consumer {
    /// If the deletion fails, the consumer expires.
    fn drop(&mut self) {
        let Ok(runtime) = Handle::try_current() else { return };
        let client = self.owner.client.clone();
        if client.connection_state() != State::Connected {
            return;
        }
        let deletion = std::mem::take(&mut self.deletion);
        runtime.spawn(async move { client.publish(deletion, Bytes::new()).await });
    }
}
