//! Verifies that the replicas of a restored stream have its last message.
//!
//! `current` in the stream's info refers to the Raft log, and is true even for a replica that has not started copying
//! messages. A consumer with one replica is placed on a random peer of the stream and starts at the end of that peer's
//! replica, which reveals its progress.

use super::error::BackupError;
use super::target::{POLL_INTERVAL, Target};
use crate::log::replica_status::ReplicaStatus;
use crate::space::Peers;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// The wait ends when no replica has advanced for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The shorter timeout that applies once a majority is complete and the other replicas are on unresponsive peers.
const OFFLINE_TIMEOUT: Duration = Duration::from_secs(10);
/// NATS removes a consumer that was not deleted after this many nanoseconds.
const CONSUMER_LIFETIME_NS: u64 = 5_000_000_000;

/// Waits until each replica has the message `last_seq` or is offline. Returns the minority of peers with an incomplete
/// replica.
///
/// # Errors
/// [`BackupError::NotTaken`] if no majority of the replicas becomes complete.
pub(super) async fn verify(
    target: &Target,
    peers: &Peers,
    stream: &str,
    replicas: u32,
    last_seq: u64,
) -> Result<Vec<String>, BackupError> {
    if replicas < 2 || last_seq == 0 {
        return Ok(Vec::new());
    }
    let mut ends: BTreeMap<String, u64> = BTreeMap::new();
    let mut advanced = Instant::now();
    let mut replica_status = None;
    loop {
        let sample = target.unless_stopped(sample(target, stream)).await?;
        if let Some((peer, end)) = sample.filter(|(peer, end)| ends.get(peer).is_none_or(|known| known < end))
        {
            ends.insert(peer, end);
            advanced = Instant::now();
        }
        let is_complete = |peer: &String| ends.get(peer).is_some_and(|end| *end >= last_seq);
        let complete = ends.keys().filter(|peer| is_complete(peer)).count();
        if complete >= replicas as usize {
            return Ok(Vec::new());
        }
        if let Ok(info) = target.jetstream.api_once(&format!("STREAM.INFO.{stream}"), &json!({})).await {
            replica_status = Some(ReplicaStatus::of(&info));
        }
        let (servers, missing) = replica_status
            .as_ref()
            .map_or((&[][..], &[][..]), |replica_status| (&replica_status.servers, &replica_status.missing));
        let mut lacking: Vec<String> =
            servers.iter().chain(missing).filter(|peer| !is_complete(peer)).cloned().collect();
        lacking.sort();
        lacking.dedup();
        let has_majority = complete > replicas as usize / 2;
        let all_in =
            |names: &[String]| !lacking.is_empty() && lacking.iter().all(|peer| names.contains(peer));
        let timeout = match has_majority {
            true if all_in(&peers.away) => Duration::ZERO,
            true if all_in(missing) => OFFLINE_TIMEOUT,
            _ => STALL_TIMEOUT,
        };
        if advanced.elapsed() >= timeout {
            if has_majority && !lacking.is_empty() {
                return Ok(lacking);
            }
            let reason = format!(
                "{complete} of {replicas} replicas are complete, and those on [{}] did not advance for {timeout:?}",
                lacking.join(", ")
            );
            return Err(BackupError::NotTaken { stream: stream.to_owned(), reason });
        }
        target.pause(POLL_INTERVAL / 2).await?;
    }
}

/// A random peer of the stream, and the last sequence of its replica. `None` if that peer does not answer or has no
/// replica yet.
async fn sample(target: &Target, stream: &str) -> Option<(String, u64)> {
    let name = format!("restore-{:016x}", rand::random::<u64>());
    let config = json!({
        "name": name,
        "deliver_policy": "new",
        "ack_policy": "none",
        "num_replicas": 1,
        "mem_storage": true,
        "inactive_threshold": CONSUMER_LIFETIME_NS,
    });
    let request = json!({ "stream_name": stream, "config": config });
    let created = target.jetstream.api_once(&format!("CONSUMER.CREATE.{stream}.{name}"), &request).await;
    let consumer = Value::Object(created.ok()?);
    target.jetstream.delete_consumer(stream, &name).await;
    let peer = consumer.pointer("/cluster/leader")?.as_str()?;
    Some((peer.to_owned(), consumer.pointer("/delivered/stream_seq")?.as_u64()?))
}
