//! Tests of nodes that store their data on NATS: standalone, as separate processes, and several in one
//! process.

use crate::support::*;
use hstream_server::node::{Node, NodeConfig, StartError};
use hstream_server::store::jetstream::JetStreamOptions;
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{ServerOptions, ServerProcess, Store, eventually, free_port};
use hstreamdb_proto::api::*;
use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;
use tonic::Code;

/// A NATS deployment whose payload limit fits the default maximum batch size.
static NATS: LazyLock<Nats> = LazyLock::new(|| {
    Nats::start(NatsOptions { max_payload: Some(8 << 20), ..NatsOptions::default() }).unwrap()
});

fn url() -> String {
    NATS.store_url(&format!("t-{:016x}", rand::random::<u64>()))
}

fn config(url: &str, id: u32) -> NodeConfig {
    let store = Some(JetStreamOptions::new(url.parse().unwrap()));
    // The node must not write to its data directory.
    NodeConfig { port: 0, server_id: id, data_dir: "/nowhere/at/all".into(), store, ..NodeConfig::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_node_finds_its_streams_and_records_in_the_store() {
    let url = url();
    let mut first = TestNode::start_with(config(&url, 1)).await;
    let shard = create(&mut first.client, "s", 2).await[0];
    for n in 0..10 {
        append(&mut first.client, shard, &n.to_string()).await;
    }
    first.stop().await;
    let mut second = TestNode::start_with(config(&url, 1)).await;
    assert_eq!(shards(&mut second.client, "s").await.len(), 2);
    let found = payloads(&read_all(&mut second.client, shard).await);
    assert_eq!(found, (0..10).map(|n| n.to_string()).collect::<Vec<_>>());
    append(&mut second.client, shard, "more").await;
    second.stop().await;
    assert!(!Path::new("/nowhere").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn second_node_without_seeds_is_refused_while_the_first_runs() {
    let url = url();
    let mut short = config(&url, 1);
    // The lease is short because the test waits for it, but long enough for timely renewal on a busy machine.
    short.cluster.lease = Duration::from_secs(2);
    let first = TestNode::start_with(short.clone()).await;
    let other = Node::start(NodeConfig { server_id: 2, ..short.clone() }).await.unwrap_err();
    assert!(matches!(other, StartError::NotAlone { .. }), "{other:?}");
    let text = other.to_string();
    assert!(text.contains("node 1 at 127.0.0.1:") && text.contains("--seed-nodes"), "{text}");
    // Start a second node with the same id at another address.
    let same = Node::start(short.clone()).await.unwrap_err().to_string();
    assert!(same.contains("node 1 runs already") && same.contains("--server-id"), "{same}");
    first.stop().await;
    // The start succeeds immediately, because the first node shut down cleanly.
    TestNode::start_with(NodeConfig { server_id: 2, ..short }).await.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unusable_store_fails_startup_with_a_one_line_error() {
    let url = format!("nats://127.0.0.1:{}/x", free_port());
    let mut wrong = config(&url, 1);
    wrong.store.as_mut().unwrap().open_within = Duration::from_millis(300);
    let text = Node::start(wrong).await.unwrap_err().to_string();
    assert!(text.starts_with(&format!("--store: no NATS server of {url}")), "{text}");
    let small = Nats::start(NatsOptions::default()).unwrap();
    let text = Node::start(config(&small.store_url("x"), 1)).await.unwrap_err().to_string();
    assert!(text.starts_with("--store: max_payload") && text.lines().count() == 1, "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn appends_fail_during_a_store_outage_and_succeed_afterwards() {
    let nats = Nats::start(NatsOptions { max_payload: Some(8 << 20), ..NatsOptions::default() }).unwrap();
    let config = config(&nats.store_url("x"), 1);
    let mut node = TestNode::start_with(config).await;
    let shard = create(&mut node.client, "s", 1).await[0];
    append(&mut node.client, shard, "before").await;
    nats.kill(0).unwrap();
    let request = append_request(shard, batch(vec![record("", "away")]));
    let refused = node.client.append(request).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unavailable, "{refused:?}");
    nats.restart(0).unwrap();
    let client = &node.client;
    eventually("an append", DEADLINE, || async {
        let request = append_request(shard, batch(vec![record("", "after")]));
        client.clone().append(request).await.ok()
    })
    .await;
    let found = payloads(&read_all(&mut node.client, shard).await);
    assert_eq!((found.first().unwrap().as_str(), found.last().unwrap().as_str()), ("before", "after"));
    node.stop().await;
}

/// Creates a stream on one node, then appends and reads on every node.
async fn works_on_all(ports: &[u16]) {
    let mut clients = Vec::new();
    for port in ports {
        clients.push(connect(*port).await);
    }
    let shard = create(&mut clients[0], "s", 1).await[0];
    for (n, client) in clients.iter_mut().enumerate() {
        eventually("the stream at every node", DEADLINE, || {
            let mut client = client.clone();
            async move {
                let request = append_request(shard, batch(vec![record("", &n.to_string())]));
                client.append(request).await.ok()
            }
        })
        .await;
    }
    let all: Vec<String> = (0..clients.len()).map(|n| n.to_string()).collect();
    for client in &mut clients {
        assert_eq!(payloads(&read_all(client, shard).await), all);
        poll("the node sees all nodes", async || {
            client.describe_cluster(()).await.unwrap().into_inner().server_nodes.len() == ports.len()
        })
        .await;
    }
}

/// Starts three nodes as processes, and waits until they run.
async fn start_processes(url: &str) -> Vec<ServerProcess> {
    let internal: Vec<u16> = (0..3).map(|_| free_port()).collect();
    let seeds: Vec<String> = internal.iter().map(|port| format!("127.0.0.1:{port}")).collect();
    let starting = internal.iter().enumerate().map(|(n, internal)| {
        let mut options = ServerOptions::new("/nowhere/at/all");
        options.store = Store::At(url.to_owned());
        options.internal_port = *internal;
        options.flags = vec![
            "--seed-nodes".into(),
            seeds.join(","),
            "--auto-init".into(),
            "--server-id".into(),
            (n + 1).to_string(),
        ];
        tokio::task::spawn_blocking(move || ServerProcess::start(&options))
    });
    let processes = futures::future::join_all(starting).await;
    let processes: Vec<ServerProcess> = processes.into_iter().map(|done| done.unwrap().unwrap()).collect();
    sees(&processes[0], NodeState::Running, 3).await;
    processes
}

/// Waits until a node sees this many nodes in a state.
async fn sees(node: &ServerProcess, state: NodeState, count: usize) {
    let mut client = connect(node.port()).await;
    poll(&format!("{count} nodes are {state:?}"), async || {
        let Ok(described) = client.describe_cluster(()).await else { return false };
        let nodes = described.into_inner().server_nodes_status;
        nodes.iter().filter(|node| node.state == state as i32).count() == count
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn processes_with_the_same_seeds_over_one_store_are_a_cluster() {
    let processes = start_processes(&url()).await;
    let ports: Vec<u16> = processes.iter().map(ServerProcess::port).collect();
    works_on_all(&ports).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_of_one_process_use_the_shared_store() {
    let mut options = ServerOptions::new("/nowhere/at/all");
    (options.store, options.nodes) = (Store::At(url()), 3);
    let process = tokio::task::spawn_blocking(move || ServerProcess::start(&options)).await.unwrap().unwrap();
    works_on_all(process.ports()).await;
    assert!(!Path::new("/nowhere").exists());
}

mod extended {
    use super::*;
    use hstreamdb::{Record, StreamOptions, SubscriptionOptions};

    /// On a machine that lacks CPU, all leases expire, and the nodes declare each other dead.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "waits for leases and failure detection"]
    async fn cluster_serves_again_after_all_nodes_and_peers_have_stalled() {
        let nats = Nats::start(NatsOptions { peers: 3, ..NatsOptions::for_nodes() }).unwrap();
        let nodes = start_processes(&nats.store_url("stalled")).await;
        let client = hstreamdb::Client::connect(&nodes[0].url()).await.unwrap();
        client.create_stream("s", StreamOptions::new()).await.unwrap();
        client.create_subscription("sub", "s", SubscriptionOptions::new()).await.unwrap();
        let producer = client.producer("s").build().await.unwrap();
        let consumer = client.consumer("sub").start().await.unwrap();
        let deliver = async |payload: &'static str| {
            producer.append(Record::raw(payload)).await.unwrap().await.unwrap();
            loop {
                let batch = consumer.next_batch().await.unwrap().unwrap();
                consumer.ack_batch(&batch).unwrap();
                if batch.records().unwrap().iter().any(|record| record.payload == payload) {
                    return;
                }
            }
        };
        tokio::time::timeout(DEADLINE, deliver("before")).await.unwrap();

        for peer in 0..3 {
            nats.pause(peer).unwrap();
        }
        sees(&nodes[0], NodeState::Unavailable, 3).await;
        for node in &nodes {
            node.pause().unwrap();
        }
        for node in &nodes {
            node.resume().unwrap();
            sees(node, NodeState::Dead, 2).await;
            node.pause().unwrap();
        }

        for (peer, node) in nodes.iter().enumerate() {
            nats.resume(peer).unwrap();
            node.resume().unwrap();
        }
        for node in &nodes {
            sees(node, NodeState::Running, 3).await;
        }
        tokio::time::timeout(DEADLINE, deliver("after")).await.unwrap();
    }
}
