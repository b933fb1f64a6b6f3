//! Tests of the console's table of NATS peers.

use super::console::get;
use super::with_http;
use crate::support::*;
use hstream_server::node::NodeConfig;
use hstream_server::store::jetstream::JetStreamOptions;
use hstream_testkit::eventually;
use hstream_testkit::nats::{Nats, NatsOptions};
use serde::Deserialize;
use std::net::SocketAddr;

#[derive(Debug, Deserialize)]
struct Peer {
    name: String,
    is_online: bool,
    replicas: u32,
    leads: u32,
    lagging: u32,
    bytes: u64,
}

impl Peer {
    fn is_current(&self) -> bool {
        self.is_online && self.lagging == 0
    }
}

/// Polls until the console lists three peers that meet the condition.
async fn peers_when(address: SocketAddr, what: &str, condition: impl Fn(&[Peer]) -> bool) -> Vec<Peer> {
    eventually(what, DEADLINE, async || {
        let peers = Vec::<Peer>::deserialize(&get(address, "store").await["peers"]).unwrap();
        (peers.len() == 3 && condition(&peers)).then_some(peers)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_peer_is_offline_until_it_returns() {
    let dir = tempfile::tempdir().unwrap();
    let nats = Nats::start(NatsOptions { peers: 3, ..NatsOptions::for_nodes() }).unwrap();
    let store = Some(JetStreamOptions::new(nats.store_url("peers").parse().unwrap()));
    let mut node = TestNode::start_with(NodeConfig { store, ..with_http(dir.path()) }).await;
    let address = node.node.http_address().unwrap();
    let shard = create(&mut node.client, "s", 1).await[0];
    append(&mut node.client, shard, &"x".repeat(100_000)).await;

    let are_current = |peers: &[Peer]| peers.iter().all(Peer::is_current);
    let peers = peers_when(address, "all peers are current", are_current).await;
    // Every NATS stream has one leader, and a replica on each peer.
    let streams: u32 = peers.iter().map(|peer| peer.leads).sum();
    for (number, peer) in peers.iter().enumerate() {
        assert_eq!((&peer.name, peer.replicas), (&format!("peer-{number}"), streams), "{peers:?}");
        assert!(peer.bytes > 100_000, "{peers:?}");
    }

    let client = hstreamdb::Client::connect(&node.node.url()).await.unwrap();
    let (usage, one) = (client.storage_usage(None).await.unwrap(), client.stream_storage("s").await.unwrap());
    assert_eq!(usage.owners[0].bytes, 3 * one.bytes);

    let killed = nats.leader_of(&format!("peers_log_r3_{}", shard % 8)).unwrap();
    nats.kill(killed).unwrap();
    let has_failed_over = |peers: &[Peer]| {
        let mut others = peers.iter().enumerate().filter(|(number, _)| *number != killed);
        !peers[killed].is_online && peers[killed].leads == 0 && others.all(|(_, peer)| peer.is_current())
    };
    peers_when(address, "only the killed peer is offline", has_failed_over).await;
    eventually("the peer and the account are findings", DEADLINE, async || {
        let found = client.list_findings().await.ok()?;
        let has =
            |code: &str, subject: &str| found.iter().any(|one| one.code == code && one.subject == subject);
        (has("peer_down", &format!("peer-{killed}")) && has("store_unlimited", "")).then_some(())
    })
    .await;

    nats.restart(killed).unwrap();
    peers_when(address, "the peer has caught up", are_current).await;
    node.stop().await;
}
