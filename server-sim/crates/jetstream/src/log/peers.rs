//! Lists the NATS servers that hold the metadata and the lanes.
//!
//! Only the system account may ask a server about itself, so the list is built from the replicas of the streams.

use super::engine::Engine;
use super::replica_status::{ReplicaStatus, is_silent};
use crate::inventory::metadata_stream;
use futures::future::join_all;
use hstream_store::{Result, StoreError, StorePeer};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::timeout;

/// Timeout for the status of one stream. A stream without a leader may not answer at all.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

impl Engine {
    /// Returns the servers in name order.
    pub async fn peers(&self) -> Result<Vec<StorePeer>> {
        self.open()?;
        let lanes = self.directory.lanes.all();
        let streams = lanes.iter().map(|demux| demux.lane.stream.clone());
        let streams = streams.chain([metadata_stream(&self.settings.namespace)]);
        let asked = streams.map(|stream| async move {
            let subject = format!("STREAM.INFO.{stream}");
            let request = json!({});
            timeout(STATUS_TIMEOUT, self.jetstream.api_once(&subject, &request)).await.ok()?.ok()
        });
        let streams: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
        let peers = peers_of(&streams, &self.jetstream.client().server_info().server_name);
        if peers.is_empty() {
            return Err(StoreError::Unreachable("no NATS server reports the status of a stream".to_owned()));
        }
        Ok(peers)
    }
}

/// Sums up responses to `STREAM.INFO` by server. A standalone server, named `connected`, reports no replicas.
fn peers_of(streams: &[Map<String, Value>], connected: &str) -> Vec<StorePeer> {
    let mut peers: BTreeMap<String, StorePeer> = BTreeMap::new();
    let mut online = BTreeSet::new();
    for info in streams {
        let status = ReplicaStatus::of(info);
        let followers = info.get("cluster").and_then(|cluster| cluster.get("replicas")?.as_array());
        let followers = followers.map(Vec::as_slice).unwrap_or_default();
        let standalone = || info.get("cluster").is_none().then(|| connected.to_owned());
        // Without a leader, the state of the followers is unknown.
        let Some(leader) = status.leader.or_else(standalone) else { continue };
        let bytes = info.get("state").and_then(|state| state.get("bytes")?.as_u64()).unwrap_or_default();
        let followers =
            followers.iter().filter_map(|one| Some((one.get("name")?.as_str()?, !is_silent(one))));
        for (name, is_online) in followers.chain([(leader.as_str(), true)]) {
            let peer = peers.entry(name.to_owned()).or_default();
            peer.replicas += 1;
            peer.leads += u32::from(name == leader);
            peer.lagging += u32::from(status.missing.iter().any(|missing| missing == name));
            peer.bytes = peer.bytes.saturating_add(bytes);
            if is_online {
                online.insert(name.to_owned());
            }
        }
    }
    let named = peers.into_iter().map(|(name, mut peer)| {
        peer.is_online = online.contains(&name);
        peer.name = name;
        peer
    });
    named.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summary(streams: Value) -> Vec<(String, bool, [u32; 3], u64)> {
        let streams: Vec<Map<String, Value>> = serde_json::from_value(streams).unwrap();
        let row = |peer: StorePeer| {
            (peer.name, peer.is_online, [peer.replicas, peer.leads, peer.lagging], peer.bytes)
        };
        peers_of(&streams, "alone").into_iter().map(row).collect()
    }

    #[test]
    fn replicas_are_summed_by_server() {
        let found = summary(json!([
            {"state": {"bytes": 100}, "cluster": {"leader": "a", "replicas": [
                {"name": "b", "current": false, "active": 9, "lag": 5000},
                {"name": "c", "current": true, "active": 6_000_000_000_u64},
            ]}},
            {"state": {"bytes": 7}, "cluster": {"leader": "b"}},
            {"state": {"bytes": 9}, "cluster": {"replicas": [{"name": "c", "current": true, "active": 1}]}},
        ]));
        let expected =
            [("a", true, [1, 1, 0], 100), ("b", true, [2, 1, 1], 107), ("c", false, [1, 0, 1], 100)];
        assert_eq!(
            found,
            expected.map(|(name, online, counts, bytes)| (name.to_owned(), online, counts, bytes))
        );
    }

    #[test]
    fn a_standalone_server_leads_every_stream() {
        let found = summary(json!([{"state": {"bytes": 1}}, {"state": {"bytes": 2}}]));
        assert_eq!(found, [("alone".to_owned(), true, [2, 2, 0], 3)]);
    }
}
