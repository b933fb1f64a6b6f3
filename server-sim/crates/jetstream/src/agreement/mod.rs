//! Asks the replicas of a stream one by one, because a single replica cannot prove that a message is absent.
//!
//! NATS turns damage to a replica's files into missing messages. It neither repairs nor reports such a replica, and
//! lets it lead. One replica therefore proves only that a message exists. Any majority includes a sound replica, so a
//! message is absent if no replica of a majority has it. Decision 0117 in `docs/decisions/` gives the reasons.
//!
//! [`Replicas::last_of_each`] and [`Replicas::next_message`] answer that way. They create short-lived consumers and
//! store nothing. A sound replica may lag, so each call takes a sequence that the replicas must have reached, usually
//! that of a barrier.
//!
//! | file | job |
//! | --- | --- |
//! | `walk` | reads the messages of one replica |
//! | `placement` | starts a walk on each replica |
//! | `survey` | runs walks until enough replicas have answered |
//! | `listing` | merges the answers |
//! | `merge` | reads several replicas side by side, for the scrub and for backups |
//! | `counting` | finds a leader that has fewer messages than its followers |
//! | `leadership` | moves the leadership away from a damaged replica |

mod counting;
mod leadership;
mod listing;
mod merge;
mod placement;
mod survey;
mod walk;

pub(crate) use listing::Listing;
pub(crate) use merge::{Merge, PeerSet};
#[cfg(test)]
pub(crate) use walk::Step;
pub(crate) use walk::{ReplicaMessage, Selection, Start};

use crate::backoff::{REQUEST_BACKOFF, back_off};
use crate::consumers::{Consumers, Pacer};
use crate::log::replica_status::ReplicaStatus;
use crate::log::responses::{ApiFailure, parse_response, unreachable};
use async_nats::Request;
use async_nats::connection::State;
use hstream_store::Result;
use serde_json::{Map, Value, json};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use survey::{Quorum, Survey};
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// Timeout of one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of concurrent lookups in one stream. Each has a consumer on several replicas.
const MAX_CONCURRENT_LOOKUPS: usize = 2;

/// The replicas of one stream.
#[derive(Debug)]
pub(crate) struct Replicas {
    consumers: Consumers,
    stream: String,
    /// How long a call waits for a leader, or for a sign of progress from a replica. Slow servers get longer.
    timeout: Duration,
    /// When this node last moved the leadership. It is locked while the leader is being checked.
    moved: tokio::sync::Mutex<Option<Instant>>,
    /// Limits the lookups of single subjects, which many shards may need at once. It is never closed.
    lookups: Semaphore,
    /// Set when an answer has suggested damage. The scrub then begins early.
    pub is_suspect: Arc<AtomicBool>,
}

impl Replicas {
    pub fn new(consumers: Consumers, stream: String, timeout: Duration) -> Replicas {
        let lookups = Semaphore::new(MAX_CONCURRENT_LOOKUPS);
        Replicas {
            consumers,
            stream,
            timeout,
            moved: tokio::sync::Mutex::default(),
            lookups,
            is_suspect: Arc::default(),
        }
    }

    /// Lists the last message of each selected subject, from a majority of the replicas that have reached `through`.
    /// If they disagree, it asks the others too, and moves the leadership away from a replica that lacks messages.
    ///
    /// # Errors
    /// [`StoreError::Unreachable`](hstream_store::StoreError::Unreachable) if no majority answers.
    pub async fn last_of_each(&self, selection: &Selection, through: u64) -> Result<Listing> {
        let status = self.status().await?;
        let listing = Survey::new(self, &status, selection, through).run(Quorum::Majority).await?;
        self.replace_lacking_leader(&status, selection, &listing, Listing::current_peers).await;
        Ok(listing)
    }

    /// Like [`Replicas::last_of_each`], for a caller that reads the same messages from the replica on `peer` itself.
    /// That replica counts towards the majority.
    ///
    /// # Errors
    /// As [`Replicas::last_of_each`].
    pub async fn last_of_each_beside(
        &self,
        status: &ReplicaStatus,
        peer: &str,
        selection: &Selection,
        through: u64,
    ) -> Result<Listing> {
        Survey::new(self, status, selection, through).beside(peer).run(Quorum::Majority).await
    }

    /// Lists the last message of each selected subject from all replicas that answer, as far as they have come.
    ///
    /// # Errors
    /// As [`Replicas::last_of_each`].
    pub async fn last_of_each_on_all(&self, selection: &Selection) -> Result<Listing> {
        let _permit = self.lookups.acquire().await;
        let status = self.status().await?;
        Survey::new(self, &status, selection, 0).run(Quorum::All).await
    }

    /// Returns the first message of `subject` at or after `from` that any replica of a majority has, with its payload.
    /// The replicas must have reached `through`.
    ///
    /// # Errors
    /// As [`Replicas::last_of_each`].
    pub async fn next_message(
        &self,
        subject: &str,
        from: u64,
        through: u64,
    ) -> Result<Option<ReplicaMessage>> {
        let _permit = self.lookups.acquire().await;
        let selection = Selection { window: Some(1), ..Selection::with_payloads(subject, Start::At(from)) };
        let status = self.status().await?;
        let listing =
            Survey::new(self, &status, &selection, through).first_only().run(Quorum::Majority).await?;
        Ok(listing.into_oldest())
    }

    /// Returns the peers whose replica has reached `through`. It waits briefly for those that lag.
    ///
    /// # Errors
    /// As [`Replicas::last_of_each`].
    pub async fn peers_at(&self, status: &ReplicaStatus, through: u64) -> Result<Vec<String>> {
        let selection = Selection::headers(">", Start::At(through));
        let listing = Survey::new(self, status, &selection, through).run(Quorum::All).await?;
        Ok(listing.complete_peers())
    }

    /// Returns the status of the replicas, once the stream has a leader.
    ///
    /// # Errors
    /// The API failure, or [`StoreError::Unreachable`](hstream_store::StoreError::Unreachable) without a leader.
    pub async fn status(&self) -> Result<ReplicaStatus> {
        let what = format!("asking for the replicas of {}", self.stream);
        let deadline = Instant::now() + self.timeout;
        let mut backoff = REQUEST_BACKOFF;
        loop {
            let reason = match self.status_once().await {
                Ok(status) if status.leader.is_some() || status.configured <= 1 => return Ok(status),
                Ok(_) => "the stream has no leader".to_owned(),
                Err(failure) if failure.is_transient() => failure.to_string(),
                Err(failure) => return Err(failure.into_error(&what)),
            };
            back_off(&mut backoff, deadline).await.map_err(|()| unreachable(&what, &reason))?;
        }
    }

    /// Like [`Replicas::status`], without retries.
    ///
    /// # Errors
    /// The API failure.
    pub async fn status_once(&self) -> Result<ReplicaStatus, ApiFailure> {
        let info = self.request("STREAM.INFO", &json!({})).await?;
        Ok(ReplicaStatus::of(&info))
    }

    fn pacer(&self) -> &Pacer {
        &self.consumers.pacer
    }

    /// Calls the JetStream API about this stream once.
    async fn request(&self, verb: &str, body: &Value) -> Result<Map<String, Value>, ApiFailure> {
        let client = &self.consumers.client;
        if client.connection_state() != State::Connected {
            return Err(ApiFailure::Transient("there is no connection to the servers".into()));
        }
        let subject = format!("$JS.API.{verb}.{}", self.stream);
        let request = Request::new().payload(body.to_string().into()).timeout(None);
        match self.pacer().timeout(REQUEST_TIMEOUT, client.send_request(subject, request)).await {
            Some(Ok(answer)) => parse_response(&answer),
            Some(Err(error)) => Err(ApiFailure::Transient(error.to_string())),
            None => Err(ApiFailure::Transient("no answer in time".into())),
        }
    }
}
