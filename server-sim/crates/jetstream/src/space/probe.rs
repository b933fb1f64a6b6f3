//! The empty stream that measures the NATS peers.
//!
//! Only the system account may ask a peer directly, but any account can create a stream. Its replicas name the peers,
//! and NATS places a stream with `max_bytes` only on peers that have that much free storage. A store has one probe at a
//! time, so that concurrent checks do not measure each other's reservations.

use super::error::SpaceError;
use crate::inventory::probe_stream;
use crate::log::api::JetStreamApi;
use crate::log::responses::{ApiFailure, STREAM_EXISTS, unreachable};
use chrono::DateTime;
use serde_json::{Map, Value, json};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

/// Time for a request and its retries. NATS takes up to 9 s to elect a leader.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// Interval between polls of the servers.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A probe of this age belongs to a process that was killed.
const MAX_AGE: Duration = Duration::from_secs(60);

/// Creates and deletes the probe stream of a store.
pub(crate) struct Probe {
    jetstream: JetStreamApi,
    stream: String,
    /// Differs between checks, so that NATS refuses a second probe.
    subject: String,
    stop: CancellationToken,
}

/// The reason why NATS did not place the probe.
pub(super) enum Refusal {
    NoSpace,
    PeerOffline,
    /// There are fewer peers, or the account may not have such a stream.
    Other,
}

impl Probe {
    /// Cancelling `stop` ends the waits of a check.
    pub fn new(jetstream: &JetStreamApi, store: &str, stop: &CancellationToken) -> Probe {
        let mut jetstream = jetstream.clone();
        jetstream.timeout = REQUEST_TIMEOUT;
        let subject = format!("{store}.restore.probe.{:016x}", rand::random::<u64>());
        Probe { jetstream, stream: probe_stream(store), subject, stop: stop.clone() }
    }

    pub(super) fn stream(&self) -> &str {
        &self.stream
    }

    pub(super) fn is_clustered(&self) -> bool {
        self.jetstream.client().server_info().cluster.is_some()
    }

    /// Sleeps, unless the check is stopped.
    pub(super) async fn pause(&self, time: Duration) -> Result<(), SpaceError> {
        self.stop.run_until_cancelled(sleep(time)).await.ok_or(SpaceError::Interrupted)
    }

    /// Limits and usage of the account.
    pub(super) async fn account(&self) -> Result<Map<String, Value>, SpaceError> {
        self.ask("asking for the limits of the account", "INFO").await
    }

    /// Configuration and replicas of the probe.
    pub(super) async fn info(&self) -> Result<Value, SpaceError> {
        let what = format!("asking for the stream {}", self.stream);
        self.ask(&what, &format!("STREAM.INFO.{}", self.stream)).await.map(Value::Object)
    }

    async fn ask(&self, what: &str, verb: &str) -> Result<Map<String, Value>, SpaceError> {
        let answer = self.stop.run_until_cancelled(self.jetstream.api(verb, &json!({}))).await;
        Ok(answer.ok_or(SpaceError::Interrupted)?.map_err(|failure| failure.into_error(what))?)
    }

    /// Whether the user may delete streams. NATS does not answer a forbidden request, so the deletion of a stream that
    /// does not exist is compared with a request that every user may send.
    pub(super) async fn is_permitted(&self) -> Result<bool, SpaceError> {
        let verb = format!("STREAM.DELETE.{}_{:016x}", self.stream, rand::random::<u64>());
        for _ in 0..2 {
            self.account().await?;
            if !self.jetstream.api_once(&verb, &json!({})).await.is_err_and(|failure| failure.is_transient())
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Creates the probe, or returns why NATS refuses it. The caller must delete a probe that was created.
    pub(super) async fn create(
        &self,
        replicas: u32,
        max_bytes: Option<u64>,
    ) -> Result<Option<Refusal>, SpaceError> {
        let verb = format!("STREAM.CREATE.{}", self.stream);
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let mut config = json!({ "name": self.stream, "subjects": [self.subject], "storage": "file", "num_replicas": replicas });
        if let (Some(config), Some(max_bytes)) = (config.as_object_mut(), max_bytes) {
            config.insert("max_bytes".to_owned(), max_bytes.into());
        }
        loop {
            let reason = match self.jetstream.api_once(&verb, &config).await {
                Ok(_) => return Ok(None),
                Err(ApiFailure::TooFewServers(reasons)) => {
                    return Ok(Some(match reasons {
                        _ if reasons.contains("insufficient storage") => Refusal::NoSpace,
                        _ if reasons.contains("peer offline") => Refusal::PeerOffline,
                        _ => Refusal::Other,
                    }));
                }
                Err(ApiFailure::Rejected(error)) if error.err_code == STREAM_EXISTS => {
                    if self.is_abandoned().await {
                        self.delete().await?;
                    }
                    format!("another space check is running, or was killed less than {MAX_AGE:?} ago")
                }
                // In a cluster this error refers to the account's reservations and says nothing about the peers.
                Err(ApiFailure::Rejected(error)) if error.is_full() && !self.is_clustered() => {
                    return Ok(Some(Refusal::NoSpace));
                }
                Err(ApiFailure::Rejected(_)) => return Ok(Some(Refusal::Other)),
                // NATS answers only when the stream has a leader, which takes seconds if it chose a dead peer.
                Err(ApiFailure::Transient(_)) if self.is_listed().await => return Ok(None),
                Err(ApiFailure::Transient(reason)) => reason,
            };
            if Instant::now() >= deadline {
                return Err(unreachable(&format!("creating the stream {}", self.stream), &reason).into());
            }
            self.pause(POLL_INTERVAL).await?;
        }
    }

    /// Whether the leader of the NATS cluster knows the probe of this check.
    async fn is_listed(&self) -> bool {
        let names = self.jetstream.api_once("STREAM.NAMES", &json!({ "subject": self.subject })).await;
        names.is_ok_and(|names| names.get("total").and_then(Value::as_u64) > Some(0))
    }

    async fn is_abandoned(&self) -> bool {
        let info = self.jetstream.api_once(&format!("STREAM.INFO.{}", self.stream), &json!({})).await;
        info.is_ok_and(|info| age(&info) >= Some(MAX_AGE))
    }

    /// Deletes the probe, if it exists.
    pub(super) async fn delete(&self) -> Result<(), SpaceError> {
        // NATS deletes a stream that has no leader without an answer. The next attempt finds it missing.
        match self.jetstream.api(&format!("STREAM.DELETE.{}", self.stream), &json!({})).await {
            Err(failure) if !failure.is_no_stream() => {
                let stream = &self.stream;
                let what = format!(
                    "deleting the stream {stream}, which needs the permission $JS.API.STREAM.DELETE.*"
                );
                Err(failure.into_error(&what).into())
            }
            _ => Ok(()),
        }
    }
}

/// The age of a stream by the servers' clocks.
fn age(info: &Map<String, Value>) -> Option<Duration> {
    let time = |key: &str| DateTime::parse_from_rfc3339(info.get(key)?.as_str()?).ok();
    (time("ts")? - time("created")?).to_std().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_age_of_a_probe_does_not_depend_on_the_local_clock() {
        let age_of = |info: Value| age(info.as_object().unwrap());
        let info = json!({ "created": "2001-01-15T08:00:00.25Z", "ts": "2001-01-15T08:01:01.25Z" });
        assert_eq!(age_of(info), Some(Duration::from_secs(61)));
        assert_eq!(age_of(json!({ "created": "2001-01-15T08:00:00Z" })), None);
    }
}
