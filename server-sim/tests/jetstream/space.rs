//! Tests of replicas that do not fit into the NATS account.

use crate::jetstream::replicas::{factors, one_copy};
use crate::support::management::manage;
use crate::support::*;
use hstream_server::cluster::Phase;
use hstream_server::node::NodeConfig;
use hstream_server::store::jetstream::JetStreamOptions;
use hstream_testkit::eventually;
use hstream_testkit::nats::{Nats, NatsOptions};
use hstreamdb_proto::management::{LowerReplicasRequest, RaiseReplicasRequest};
use std::process::Command;
use tonic::Code;

const RECORDS: usize = 12;

async fn start(nats: &Nats) -> TestNode {
    let store = Some(JetStreamOptions::new(nats.store_url("x").parse().unwrap()));
    TestNode::start_with(NodeConfig { port: 0, store, ..NodeConfig::default() }).await
}

/// Starts an account of 16 MiB with 6 MiB in the stream `big`, which has one replica. Returns its shard and lane, too.
async fn partly_full() -> (Nats, TestNode, u64, String) {
    let account = "jetstream { max_file: 16MB }, users: [{ user: a, password: a }]";
    let further = format!("accounts {{ A {{ {account} }} }}\nno_auth_user: a");
    let nats = Nats::start(NatsOptions { peers: 3, further, ..NatsOptions::for_nodes() }).unwrap();
    let mut node = start(&nats).await;
    node.client.create_stream(one_copy("big", 1)).await.unwrap();
    let shard = shards(&mut node.client, "big").await[0];
    let lane = format!("x_log_r1_{}", shard % 8);
    nats.only_peer_of(&lane).await.unwrap();
    for _ in 0..RECORDS {
        append(&mut node.client, shard, &"x".repeat(512 << 10)).await;
    }
    (nats, node, shard, lane)
}

fn has_lease(node: &TestNode) -> bool {
    let members = node.node.members();
    members.get(members.me).unwrap().phase != Phase::NoLease
}

/// Adds replicas without a space check, as the tools of NATS and earlier releases do.
async fn overfill(nats: &Nats, node: &TestNode, lane: &str) {
    let jetstream = async_nats::jetstream::new(async_nats::connect(nats.urls()).await.unwrap());
    let mut config = jetstream.get_stream(lane).await.unwrap().cached_info().config.clone();
    config.num_replicas = 3;
    jetstream.update_stream(config).await.unwrap();
    let has_expired = async || (!has_lease(node)).then_some(());
    eventually("the lease expires", DEADLINE, has_expired).await;
}

async fn assert_recovered(node: &mut TestNode, shard: u64) {
    eventually("appends succeed again", DEADLINE, || {
        let mut client = node.client.clone();
        async move { client.append(stamped(shard, 0, 0, "after")).await.ok() }
    })
    .await;
    assert_eq!(read_all(&mut node.client, shard).await.len(), RECORDS + 1);
    assert_eq!(worker::table(&mut node.client, "server stream describe big").await, [["big", "1"]]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_store_refuses_raising_replicas_and_allows_lowering_without_lease() {
    let (nats, mut node, shard, lane) = partly_full().await;
    let address = node.node.address();
    let refused = manage(address, RaiseReplicasRequest::default()).await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition, "{refused:?}");
    assert!(refused.message().contains("nothing was changed: it needs 12.0 MiB more"), "{refused:?}");
    nats.only_peer_of(&lane).await.unwrap();
    create(&mut node.client, "usual", 1).await;
    let lower = LowerReplicasRequest { stream_name: Some("usual".into()), replication_factor: Some(1) };
    let refused = manage(address, lower).await.unwrap_err();
    assert!(refused.message().contains("created with 3 replicas"), "{refused:?}");

    overfill(&nats, &node, &lane).await;
    assert_eq!(factors(&manage(address, LowerReplicasRequest::default()).await.unwrap()), [("big", 1)]);
    nats.only_peer_of(&lane).await.unwrap();
    assert_recovered(&mut node, shard).await;
    eventually("the node has a lease again", DEADLINE, async || has_lease(&node).then_some(())).await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_server_program_lowers_replicas_when_no_node_can_start() {
    let (nats, node, shard, lane) = partly_full().await;
    let options = JetStreamOptions::new(nats.store_url("x").parse().unwrap());
    let store = hstream_server::store::jetstream::JetStreamStore::open(options).await.unwrap();
    let recorded = format!("log/replicas/1-{}", shard % 8);
    store.meta().put(&recorded, "3".into(), hstream_server::store::Expect::Any).await.unwrap();
    store.close().await;
    overfill(&nats, &node, &lane).await;
    node.stop().await;

    let mut program = Command::new(env!("CARGO_BIN_EXE_hstream-server"));
    program.args(["lower-replicas", "--store", &nats.store_url("x")]);
    let output = tokio::task::spawn_blocking(move || program.output().unwrap()).await.unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && printed.contains(&format!("removed from {lane}")), "{output:?}");
    nats.only_peer_of(&lane).await.unwrap();

    let mut node = start(&nats).await;
    eventually("the replication factor follows", DEADLINE, || {
        let mut client = node.client.clone();
        async move { (worker::table(&mut client, "server stream list").await == [["big", "1"]]).then_some(()) }
    })
    .await;
    assert_recovered(&mut node, shard).await;
    node.stop().await;
}
