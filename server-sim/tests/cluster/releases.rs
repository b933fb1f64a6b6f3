//! Tests with metadata written by a later release.

use crate::cluster::support::DEADLINE;
use crate::support::consumer::Consumer;
use crate::support::{append, connect, create, payloads, poll, read_all, special};
use hstream_server::cluster::ClusterConfig;
use hstream_server::net::Net;
use hstream_server::node::{Node, NodeConfig, Stores};
use hstream_server::store::disk::FaultDisk;
use hstream_server::store::embedded::{EmbeddedOptions, EmbeddedStore};
use hstream_server::store::{Expect, MetaStore};
use hstream_testkit::free_port;
use hstreamdb_proto::api::*;
use std::sync::Arc;

async fn start(store: &EmbeddedStore) -> Node {
    let internal_port = free_port();
    let seed_nodes = vec![format!("127.0.0.1:{internal_port}")];
    let cluster = ClusterConfig { seed_nodes, ..ClusterConfig::default() };
    let config = NodeConfig { port: 0, internal_port, cluster, ..NodeConfig::default() };
    let node = Node::start_over(config, Stores::of(store), Net::new()).await.unwrap();
    poll("it serves", async || node.is_ready()).await;
    node
}

/// Adds an unknown field to every structured metadata value and returns the number of changed values.
async fn say_more(meta: &dyn MetaStore) -> usize {
    let mut changed = 0;
    for (key, found) in meta.list("").await.unwrap() {
        let Ok(serde_json::Value::Object(mut fields)) = serde_json::from_slice(&found.value) else {
            continue;
        };
        fields.insert("later".to_owned(), serde_json::json!({ "zone": ["b"] }));
        let value = serde_json::Value::Object(fields).to_string();
        meta.put(&key, value.into(), Expect::Version(found.version)).await.unwrap();
        changed += 1;
    }
    changed
}

#[tokio::test]
async fn unknown_metadata_fields_of_a_later_release_are_ignored() {
    let store = EmbeddedStore::open(Arc::new(FaultDisk::new()), EmbeddedOptions::default()).await.unwrap();
    let node = start(&store).await;
    let mut client = connect(node.address().port()).await;
    let shard = create(&mut client, "s", 1).await[0];
    let subscription = Subscription {
        subscription_id: "sub".into(),
        stream_name: "s".into(),
        ack_timeout_seconds: 600,
        max_unacked_records: 100,
        offset: SpecialOffset::Earliest as i32,
        ..Default::default()
    };
    client.create_subscription(subscription).await.unwrap();
    let reader = CreateShardReaderRequest {
        stream_name: "s".into(),
        shard_id: shard,
        shard_offset: special(SpecialOffset::Earliest),
        reader_id: "reader".into(),
        timeout: 100,
    };
    client.create_shard_reader(reader).await.unwrap();
    append(&mut client, shard, "0").await;
    let mut consumer = Consumer::attach(&client, "sub", "c").await.unwrap();
    assert_eq!(consumer.take().await, ["0"]);
    consumer.finish().await;
    drop(client);
    node.shutdown(DEADLINE).await;

    // Expect at least the stream, subscription, reader, lease, owner and cluster entries.
    let changed = say_more(&*store.meta()).await;
    assert!(changed >= 6, "{changed}");
    let node = start(&store).await;
    let mut client = connect(node.address().port()).await;
    append(&mut client, shard, "1").await;
    assert_eq!(payloads(&read_all(&mut client, shard).await), ["0", "1"]);
    let mut consumer = Consumer::attach(&client, "sub", "c").await.unwrap();
    assert_eq!(consumer.take().await, ["1"]);
    consumer.finish().await;
    let request = ReadShardRequest { reader_id: "reader".into(), max_records: 10 };
    let read = client.read_shard(request).await.unwrap().into_inner();
    assert_eq!(payloads(&read.received_records), ["0", "1"]);
    drop(client);
    node.shutdown(DEADLINE).await;
}
