//! Finds the NATS peers and their free storage.
//!
//! Only the system account may ask a peer directly, but any account can create an empty probe stream. Its replicas name
//! the peers, and NATS places a stream with `max_bytes` only on peers that have that much free storage.

use super::error::BackupError;
use super::target::{POLL_INTERVAL, REQUEST_TIMEOUT, Target};
use crate::account::AccountLimits;
use crate::failure::{ApiFailure, NO_SUITABLE_PEERS};
use crate::inventory::probe_stream;
use hstream_store::StoreError;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::Instant;

/// Maximum number of replicas that NATS supports.
const MAX_REPLICAS: u32 = 5;
/// Time for a running peer to answer a heartbeat of a new stream, which comes every second.
const JOIN_TIMEOUT: Duration = Duration::from_secs(3);
/// Peers report their usage every 10 s, and within a second after a reservation has changed.
const REPORT_DELAY: Duration = Duration::from_millis(1250);

/// The peers of a cluster, five at most. A standalone server has none.
#[derive(Debug, Default)]
pub(super) struct Peers {
    pub running: Vec<String>,
    pub away: Vec<String>,
}

impl Peers {
    /// Finds at least as many peers as `replicas`.
    pub async fn find(target: &Target, replicas: u32) -> Result<Peers, BackupError> {
        if !target.connection.is_clustered() {
            return Ok(Peers::default());
        }
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        loop {
            let (peers, has_offline) = Peers::probe(target, replicas).await?;
            // NATS can refuse to use an offline peer for a short time. The probe then leaves that peer out.
            if !has_offline || !peers.away.is_empty() || Instant::now() >= deadline {
                return Ok(peers);
            }
            target.pause(REPORT_DELAY).await?;
        }
    }

    /// Returns the peers of the largest probe that NATS places, and whether it refused a larger one because of an offline peer.
    async fn probe(target: &Target, replicas: u32) -> Result<(Peers, bool), BackupError> {
        let mut has_offline = false;
        for count in (replicas.max(2)..=MAX_REPLICAS).rev() {
            let Some(refusal) = create_probe(target, count, None).await? else {
                let peers = Peers::of_probe(target).await?;
                target.delete(&probe_stream(target.connection.name())).await?;
                return Ok((peers, has_offline));
            };
            has_offline |= matches!(refusal, Refusal::PeerOffline);
        }
        Ok((Peers::default(), has_offline))
    }

    async fn of_probe(target: &Target) -> Result<Peers, BackupError> {
        let (probe, began) = (probe_stream(target.connection.name()), Instant::now());
        let mut elected = None;
        loop {
            let info = target.unless_stopped(target.info(&probe)).await??;
            let leader =
                info.pointer("/cluster/leader").and_then(Value::as_str).filter(|name| !name.is_empty());
            if let Some(leader) = leader {
                let led = elected.get_or_insert_with(Instant::now).elapsed();
                let peers = Peers::recently_active(&info, leader, led);
                if peers.away.is_empty() || led >= JOIN_TIMEOUT {
                    return Ok(peers);
                }
            } else if began.elapsed() >= REQUEST_TIMEOUT {
                return Err(StoreError::Unreachable(format!("the stream {probe} gets no leader")).into());
            }
            target.pause(POLL_INTERVAL).await?;
        }
    }

    /// Splits the peers of a stream by whether its leader has heard from them `within` this time. In a new stream NATS
    /// 2.12 reports a dead peer as current, and as last active when the stream was created.
    fn recently_active(info: &Value, leader: &str, within: Duration) -> Peers {
        let mut peers = Peers { running: vec![leader.to_owned()], away: Vec::new() };
        for replica in info.pointer("/cluster/replicas").and_then(Value::as_array).into_iter().flatten() {
            let silent = Duration::from_nanos(replica.get("active").and_then(Value::as_u64).unwrap_or(0));
            let list =
                if !silent.is_zero() && silent < within / 2 { &mut peers.running } else { &mut peers.away };
            list.extend(replica.get("name").and_then(Value::as_str).map(str::to_owned));
        }
        peers.running.sort();
        peers
    }

    /// The number of servers, running or not.
    pub fn count(&self) -> u32 {
        u32::try_from(self.running.len() + self.away.len()).unwrap_or(MAX_REPLICAS).max(1)
    }

    /// Whether `count` servers each have `bytes` of free storage. Returns `unknown` if the account may not reserve that
    /// much but the servers can hold the amount that it may reserve.
    pub async fn have_space(
        &self,
        target: &Target,
        count: u32,
        bytes: u64,
        unknown: bool,
    ) -> Result<bool, BackupError> {
        let probe = probe_stream(target.connection.name());
        let Some(allowance) = AccountLimits::of(&target.account().await?, count) else { return Ok(unknown) };
        let mut bytes = bytes;
        if self.count() > 1 {
            create_probe(target, self.count(), Some(1)).await?;
            target.delete(&probe).await?;
            target.pause(REPORT_DELAY).await?;
        } else {
            // A standalone server compares `max_bytes` only with other reservations, not with its usage.
            bytes += allowance.used.saturating_sub(allowance.reserved);
        }
        let asked = bytes.min(allowance.max_reservation.unwrap_or(u64::MAX)).max(1);
        match create_probe(target, count, Some(asked)).await? {
            None => target.delete(&probe).await.map(|()| asked == bytes || unknown),
            Some(Refusal::NoSpace) => Ok(false),
            Some(Refusal::PeerOffline | Refusal::Other) => Ok(unknown),
        }
    }
}

/// The reason why NATS did not place the probe.
enum Refusal {
    NoSpace,
    PeerOffline,
    /// There are fewer peers, or the account may not have such a stream.
    Other,
}

async fn create_probe(
    target: &Target,
    replicas: u32,
    max_bytes: Option<u64>,
) -> Result<Option<Refusal>, BackupError> {
    let (store, deadline) = (target.connection.name(), Instant::now() + REQUEST_TIMEOUT);
    let (probe, subject) = (probe_stream(store), format!("{store}.restore.probe"));
    let mut config =
        json!({ "name": probe, "subjects": [subject], "storage": "file", "num_replicas": replicas });
    if let (Some(config), Some(max_bytes)) = (config.as_object_mut(), max_bytes) {
        config.insert("max_bytes".to_owned(), max_bytes.into());
    }
    loop {
        let failure = match target
            .connection
            .api::<Value>(&format!("STREAM.CREATE.{probe}"), &config, deadline)
            .await
        {
            Ok(_) => return Ok(None),
            Err(ApiFailure::Refused(error)) if error.err_code == NO_SUITABLE_PEERS => {
                return Ok(Some(match &error.description {
                    reasons if reasons.contains("insufficient storage") => Refusal::NoSpace,
                    reasons if reasons.contains("peer offline") => Refusal::PeerOffline,
                    _ => Refusal::Other,
                }));
            }
            // In a cluster this error refers to the account's reservations and says nothing about the peers.
            Err(ApiFailure::Refused(error)) if error.is_full() && !target.connection.is_clustered() => {
                return Ok(Some(Refusal::NoSpace));
            }
            Err(ApiFailure::Refused(error)) if !error.is_transient() => return Ok(Some(Refusal::Other)),
            Err(failure) => failure,
        };
        // NATS answers only when the stream has a leader, which takes seconds if it chose a dead peer.
        if target.inventory().await?.probe.is_some() {
            return Ok(None);
        }
        if Instant::now() >= deadline {
            return Err(StoreError::Unreachable(format!("creating the stream {probe}: {failure}")).into());
        }
        target.pause(POLL_INTERVAL).await?;
    }
}
