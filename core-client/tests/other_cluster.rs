//! Tests of advertised addresses that are unreachable or lead to another cluster.

use crate::node_under_test::{TestNode, client_builder, closed_address, connect_to, soon};
use hstream_server::{
    local_cluster::TestCluster,
    node::{Node, NodeConfig},
};
use hstream_testkit::{Fault, HANG_TIMEOUT, Port, RpcProxy, eventually, simulated_test};
use hstreamdb::{
    Client, ClientEvent, Consumer, ConsumerEvent, ErrorKind, Offset, Record, StreamOptions,
    SubscriptionOptions,
};
use hstreamdb_proto::{
    api::{LookupSubscriptionRequest, h_stream_api_client::HStreamApiClient},
    metadata::CLUSTER_ID,
};
use std::{
    collections::BTreeMap,
    net::SocketAddr,
    path::Path,
    sync::{Arc, Mutex},
    time::Duration,
};

/// Creates the same resources on each server, with one record that identifies the server.
async fn fill(node: &mut TestNode, payload: &str) {
    let shard = node.stream("s", 1).await[0];
    node.subscription("sub", "s").await;
    node.append("s", shard, &[("k", payload.into())]).await;
}

/// Connects a client to `given`, whose advertised address is mapped to `leads_to`.
async fn misled(given: SocketAddr, leads_to: SocketAddr) -> Client {
    let mapping = vec![(given.to_string(), leads_to.to_string())];
    let client = client_builder().url(format!("hstream://{given}")).set("host_mapping", mapping).unwrap();
    soon(client.connect()).await.unwrap()
}

async fn payload(consumer: &Consumer) -> String {
    let batch = soon(consumer.next_batch()).await.unwrap().expect("the consumer goes on");
    let payload = batch.records().unwrap()[0].payload.clone();
    consumer.ack(batch.ids()).unwrap();
    String::from_utf8(payload.to_vec()).unwrap()
}

async fn read(client: &Client) -> Vec<String> {
    let reader = soon(client.stream_reader("s").until(Offset::Latest).open()).await.unwrap();
    let mut payloads = Vec::new();
    while let Some(batch) = soon(reader.next_batch()).await.unwrap() {
        let records = batch.records().unwrap();
        payloads.extend(records.iter().map(|record| String::from_utf8(record.payload.to_vec()).unwrap()));
    }
    payloads
}

#[simulated_test]
async fn consumer_refuses_a_node_of_another_cluster() {
    let (mut a, mut b) = (TestNode::start().await, TestNode::start().await);
    fill(&mut a, "A").await;
    fill(&mut b, "B").await;
    let client = misled(a.address(), b.address()).await;
    let mut events = client.events();
    let consumer = soon(client.consumer("sub").start()).await.unwrap();
    assert_eq!(payload(&consumer).await, "A");
    soon(consumer.flush_acks()).await.unwrap();
    let reported = soon(async {
        loop {
            if let Some(ClientEvent::NodeSuspect { address, error }) = events.next().await {
                return (address.to_string(), error.to_string());
            }
        }
    });
    let (address, error) = reported.await;
    assert_eq!(address, b.address().to_string());
    assert!(error.contains("another cluster answers at this address"), "{error}");

    let own = soon(b.client().await.consumer("sub").start()).await.unwrap();
    assert_eq!(payload(&own).await, "B", "what the other cluster has is still there for its own consumers");
}

#[simulated_test]
async fn producers_readers_and_managing_calls_stay_with_their_cluster() {
    let (mut a, mut b) = (TestNode::start().await, TestNode::start().await);
    fill(&mut a, "A").await;
    fill(&mut b, "B").await;
    let client = misled(a.address(), b.address()).await;
    assert_eq!(read(&client).await, ["A"]);
    soon(client.append("s", Record::raw("more"))).await.unwrap();
    let producer = client.producer("s").build().await.unwrap();
    soon(async { producer.append(Record::raw("most")).await.unwrap().await }).await.unwrap();
    assert_eq!(read(&client).await, ["A", "more", "most"]);
    assert_eq!(read(&b.client().await).await, ["B"]);
    // Only the owner answers these.
    soon(client.get_subscription("sub")).await.unwrap();
    soon(client.delete_subscription("sub", true)).await.unwrap();
    assert_eq!(soon(client.get_subscription("sub")).await.unwrap_err().kind(), ErrorKind::NotFound);
    soon(b.client().await.get_subscription("sub")).await.unwrap();
}

#[simulated_test]
async fn server_without_a_cluster_identity_is_accepted() {
    let mut node = TestNode::start().await;
    fill(&mut node, "A").await;
    let proxy = RpcProxy::start_broken(node.address().port(), Fault::Published).await.unwrap();
    let announced: SocketAddr = ([127, 0, 0, 1], proxy.port()).into();
    let client = misled(node.address(), announced).await;
    let seen = Arc::new(Mutex::new(None));
    let listener = seen.clone();
    let consumer = client.consumer("sub").on_event(move |event| {
        if let ConsumerEvent::Connected { node, .. } = event {
            *listener.lock().unwrap() = Some(node.clone());
        }
    });
    let consumer = soon(consumer.start()).await.unwrap();
    assert_eq!(payload(&consumer).await, "A");
    assert_eq!(seen.lock().unwrap().clone(), Some(announced.to_string()));
}

#[simulated_test]
async fn a_consumer_behind_a_forwarded_port_needs_no_announced_address() {
    let mut node = TestNode::start().await;
    fill(&mut node, "A").await;
    let client = misled(node.address(), closed_address()).await;
    let consumer = soon(client.consumer("sub").start()).await.unwrap();
    assert_eq!(payload(&consumer).await, "A");
    soon(client.get_subscription("sub")).await.unwrap();
    let shard = soon(client.list_shards("s")).await.unwrap()[0].id;
    let polled = soon(client.polled_reader("s", shard).open()).await.unwrap();
    assert_eq!(soon(polled.read(1)).await.unwrap().len(), 1);
}

/// A node whose directory the test can copy.
async fn start(data_dir: &Path, port: u16, copy_name: Option<&str>) -> Node {
    let copy_name = copy_name.map(str::to_owned);
    let config =
        NodeConfig { port, data_dir: data_dir.to_owned(), copy_name, sync: false, ..NodeConfig::default() };
    Node::start(config).await.unwrap()
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let to = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &to);
        } else if entry.file_type().unwrap().is_file() {
            std::fs::copy(entry.path(), to).unwrap();
        }
    }
}

async fn identity(node: &Node) -> String {
    let mut wire = HStreamApiClient::connect(format!("http://{}", node.address())).await.unwrap();
    let answer = wire.describe_cluster(()).await.unwrap();
    answer.metadata().get(CLUSTER_ID).unwrap().to_str().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_backup_is_the_same_cluster_and_a_named_copy_is_another_one() {
    let (dir, port) = (tempfile::tempdir().unwrap(), Port::keep());
    let [data, backup, beside] = ["data", "backup", "beside"].map(|name| dir.path().join(name));
    let node = start(&data, port.number(), None).await;
    let first = identity(&node).await;
    let client = soon(connect_to(&node.url())).await.unwrap();
    soon(client.create_stream("s", StreamOptions::new())).await.unwrap();
    soon(client.append("s", Record::raw("A"))).await.unwrap();
    node.shutdown(Duration::from_secs(2)).await;
    copy(&data, &backup);
    copy(&data, &beside);

    let node = start(&backup, port.number(), None).await;
    assert_eq!(identity(&node).await, first);
    soon(client.append("s", Record::raw("B"))).await.unwrap();
    assert_eq!(read(&client).await, ["A", "B"]);

    let copied = start(&beside, 0, Some("staging")).await;
    let second = identity(&copied).await;
    assert_ne!(second, first);
    let misled = misled(node.address(), copied.address()).await;
    soon(misled.append("s", Record::raw("C"))).await.unwrap();
    assert_eq!(read(&misled).await, ["A", "B", "C"]);
    copied.shutdown(Duration::from_secs(2)).await;
    for name in [None, Some("staging")] {
        let copied = start(&beside, 0, name).await;
        assert_eq!(identity(&copied).await, second, "{name:?}");
        assert_eq!(read(&soon(connect_to(&copied.url())).await.unwrap()).await, ["A"]);
        copied.shutdown(Duration::from_secs(2)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_follows_the_address_that_the_user_gave_to_another_cluster() {
    let (dir, port) = (tempfile::tempdir().unwrap(), Port::keep());
    let node = start(&dir.path().join("old"), port.number(), None).await;
    let client = soon(connect_to(&node.url())).await.unwrap();
    let set_up = async || {
        soon(client.create_stream("s", StreamOptions::new())).await.unwrap();
        soon(client.create_subscription("sub", "s", SubscriptionOptions::new())).await.unwrap();
    };
    set_up().await;
    soon(client.append("s", Record::raw("A"))).await.unwrap();
    let consumer = soon(client.consumer("sub").start()).await.unwrap();
    node.shutdown(Duration::from_secs(2)).await;

    let node = start(&dir.path().join("new"), port.number(), None).await;
    set_up().await;
    soon(client.append("s", Record::raw("B"))).await.unwrap();
    assert_eq!(read(&client).await, ["B"]);
    drop(consumer);
    let consumer = soon(client.consumer("sub").start()).await.unwrap();
    soon(client.append("s", Record::raw("C"))).await.unwrap();
    eventually("a record of the new cluster", HANG_TIMEOUT, || async {
        (payload(&consumer).await == "C").then_some(())
    })
    .await;
    node.shutdown(Duration::from_secs(2)).await;
}

mod system {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_node_behind_a_forwarded_port_passes_consumers_on_to_the_owners() {
        let cluster = soon(TestCluster::builder().nodes(2).start()).await.unwrap();
        let closed = [Port::keep(), Port::keep()];
        let given = cluster.addresses()[0];
        let lead_to = closed.iter().map(|port| format!("127.0.0.1:{}", port.number()));
        let mapping: Vec<_> = cluster.addresses().iter().map(ToString::to_string).zip(lead_to).collect();
        let client = client_builder().url(format!("hstream://{given}")).set("host_mapping", mapping).unwrap();
        let client = soon(client.connect()).await.unwrap();
        soon(client.create_stream("s", StreamOptions::new())).await.unwrap();
        let mut wire = HStreamApiClient::connect(format!("http://{given}")).await.unwrap();
        let mut by_owner = BTreeMap::new();
        for number in 0.. {
            let subscription_id = format!("sub{number}");
            let options = SubscriptionOptions::new();
            soon(client.create_subscription(&subscription_id, "s", options)).await.unwrap();
            let request = LookupSubscriptionRequest { subscription_id: subscription_id.clone() };
            let owner = wire.lookup_subscription(request).await.unwrap().into_inner().server_node.unwrap();
            by_owner.insert(owner.port, subscription_id);
            if by_owner.len() == 2 {
                break;
            }
        }
        for id in by_owner.values() {
            let consumer = soon(client.consumer(id).start()).await.unwrap();
            soon(client.append("s", Record::raw(id.clone()))).await.unwrap();
            while payload(&consumer).await != *id {}
            assert!(soon(consumer.stop(HANG_TIMEOUT)).await.unwrap().clean);
        }
        soon(client.get_subscription(&by_owner[&u32::from(given.port())])).await.unwrap();
    }
}
