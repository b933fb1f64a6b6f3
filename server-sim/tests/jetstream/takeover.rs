//! Tests that when one of three nodes is killed, the others take over before its lease expires.

use crate::support::*;
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{ServerOptions, ServerProcess, Store, eventually, free_port};
use hstreamdb_proto::api::*;

const NODES: usize = 3;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subscription_of_a_killed_node_moves_before_its_lease_expires() {
    let dir = tempfile::tempdir().unwrap();
    let nats = Nats::start(NatsOptions::for_nodes()).unwrap();
    let internal = [(); NODES].map(|()| free_port());
    let seeds = internal.map(|port| format!("127.0.0.1:{port}")).join(",");
    let starts = internal.into_iter().enumerate().map(|(position, internal_port)| {
        let id = (position + 1).to_string();
        let flags = ["--server-id", &id, "--seed-nodes", &seeds, "--auto-init", "--lease-ms", "300000"];
        let options = ServerOptions {
            binary: env!("CARGO_BIN_EXE_hstream-server").into(),
            store: Store::At(nats.store_url("takeover")),
            internal_port,
            flags: flags.map(str::to_owned).into(),
            ..ServerOptions::new(dir.path().join(id))
        };
        tokio::task::spawn_blocking(move || ServerProcess::start(&options).unwrap())
    });
    let nodes = futures::future::join_all(starts.collect::<Vec<_>>()).await;
    let mut nodes: Vec<ServerProcess> = nodes.into_iter().map(Result::unwrap).collect();
    for node in &nodes {
        let mut client = connect(node.port()).await;
        poll("the node sees all nodes running", async || {
            let seen = client.describe_cluster(()).await.unwrap().into_inner().server_nodes_status;
            seen.iter().filter(|node| node.state() == NodeState::Running).count() == NODES
        })
        .await;
    }
    let mut client = connect(nodes[0].port()).await;
    let shard = create(&mut client, "s", 1).await[0];
    client.create_subscription(fetch::subscription("sub", "s", 600)).await.unwrap();
    append(&mut client, shard, "before").await;
    let mut consumer = consumer::Consumer::attach(&client, "sub", "c").await.unwrap();
    assert_eq!(consumer.take().await, ["before"]);
    consumer.finish().await;

    let asked = LookupSubscriptionRequest { subscription_id: "sub".into() };
    let owner = client.lookup_subscription(asked).await.unwrap().into_inner().server_node.unwrap().id;
    nodes.remove(owner as usize - 1).kill().unwrap();
    let mut client = connect(nodes[0].port()).await;
    append(&mut client, shard, "after").await;
    let mut consumer = eventually("another node serves the subscription", DEADLINE, || {
        let client = client.clone();
        async move { consumer::Consumer::attach(&client, "sub", "c").await.ok() }
    })
    .await;
    assert_eq!(consumer.take().await, ["after"]);
    consumer.finish().await;
}
