//! Emulates the crate `hstreamdb` 0.2 and its Erlang NIF: it uses only Running nodes, acknowledges one record
//! per call, sends zstd without a content size, and calls whichever node is listed first.

use super::connect_as;
use crate::support::fetch::{attach, subscription, wait_for_consumers};
use crate::support::*;
use base64::Engine as _;
use hstreamdb_proto::api::*;
use hstreamdb_proto::partition::key_hash;
use std::collections::HashMap;
use tonic::Code;

async fn start() -> (tempfile::TempDir, TestNode, Client) {
    let dir = tempfile::tempdir().unwrap();
    let node = TestNode::start(dir.path()).await;
    let client = connect_as(node.node.address().port(), "tonic/0.8.3").await;
    (dir, node, client)
}

#[tokio::test]
async fn client_finds_running_nodes_and_appends_by_hash_range() {
    let (_dir, node, mut client) = start().await;
    let cluster = client.describe_cluster(()).await.unwrap().into_inner();
    let running: Vec<ServerNode> = cluster
        .server_nodes_status
        .into_iter()
        .filter(|status| status.state == NodeState::Running as i32)
        .map(|status| status.node.unwrap())
        .collect();
    assert_eq!(running.len(), 1, "without a status it would know no node at all");
    let created = client.create_stream(stream("s", 12)).await.unwrap().into_inner();
    assert_eq!((created.stream_name.as_str(), created.shard_count), ("s", 12));
    assert!(created.creation_time.is_some());
    let request = ListShardsRequest { stream_name: "s".into() };
    let listed = client.list_shards(request).await.unwrap().into_inner().shards;
    let mut appended: HashMap<u64, usize> = HashMap::new();
    for number in 0..50 {
        let key = number.to_string();
        // The client scans the hash range strings linearly.
        let found: Vec<&Shard> = listed
            .iter()
            .filter(|shard| {
                let start: u128 = shard.start_hash_range_key.parse().unwrap();
                let end: u128 = shard.end_hash_range_key.parse().unwrap();
                (start..=end).contains(&key_hash(&key))
            })
            .collect();
        let [shard] = found[..] else { panic!("{} shards take {key}", found.len()) };
        client.lookup_shard(LookupShardRequest { shard_id: shard.shard_id }).await.unwrap();
        let request = append_request(shard.shard_id, batch(vec![record(&key, "x")]));
        client.append(request).await.unwrap();
        *appended.entry(shard.shard_id).or_default() += 1;
    }
    for (shard, count) in appended {
        assert_eq!(read_all(&mut client, shard).await.len(), count);
    }
    node.stop().await;
}

#[tokio::test]
async fn per_record_acks_on_an_open_call_are_committed() {
    let (_dir, node, mut client) = start().await;
    client.create_stream(stream("s", 1)).await.unwrap();
    let shard = shards(&mut client, "s").await[0];
    let created = client.create_subscription(subscription("sub", "s", 600)).await.unwrap().into_inner();
    assert_eq!(created.subscription_id, "sub");
    let records = (0..30).map(|number| record("", &number.to_string())).collect();
    client.append(append_request(shard, batch(records))).await.unwrap();
    let request = LookupSubscriptionRequest { subscription_id: "sub".into() };
    client.lookup_subscription(request).await.unwrap();
    let mut consumer = attach(&client, "sub", "rust").await;
    let received = consumer.next().await;
    for id in received.record_ids {
        consumer.ack(vec![id]).await;
    }
    // The client sends this to any node. Here the only node is the owner.
    wait_for_consumers(&mut client, "sub", &["rust"]).await;
    let got =
        client.get_subscription(GetSubscriptionRequest { id: "sub".into() }).await.unwrap().into_inner();
    assert_eq!(got.subscription.unwrap().stream_name, "s");
    let last = append(&mut client, shard, "next").await;
    assert_eq!(consumer.take().await, ["next"]);
    fetch::wait_for_checkpoint(&mut client, "sub", last).await;
    drop(consumer);
    wait_for_consumers(&mut client, "sub", &[]).await;
    node.stop().await;
}

#[tokio::test]
async fn zstd_without_content_size_is_split_for_redelivery_and_key_reads() {
    let (_dir, node, mut client) = start().await;
    client.create_stream(stream("s", 1)).await.unwrap();
    let shard = shards(&mut client, "s").await[0];
    // The golden vector contains twenty records with key `k`.
    let payload = base64::engine::general_purpose::STANDARD
        .decode("KLUv/QBYDQEAqArKAgoFCAEaAWsSwAJwYXlsb2FkIAIAtAi1erBmamEC")
        .unwrap();
    let written = BatchedRecord {
        compression_type: CompressionType::Zstd as i32,
        publish_time: None,
        batch_size: 20,
        payload: payload.into(),
    };
    client.append(append_request(shard, written)).await.unwrap();
    client.create_subscription(subscription("sub", "s", 1)).await.unwrap();
    let mut consumer = attach(&client, "sub", "rust").await;
    let first = consumer.next().await;
    consumer.ack(first.record_ids[..15].to_vec()).await;
    let again = consumer.rest_of(&first.record_ids).await;
    assert_eq!(again.record_ids, first.record_ids[15..]);
    consumer.ack(again.record_ids).await;
    consumer.finish().await;
    let request = ReadStreamByKeyRequest {
        stream_name: "s".into(),
        key: "k".into(),
        read_record_count: 100,
        ..Default::default()
    };
    let mut answer = client.read_stream_by_key(tokio_stream::iter([request])).await.unwrap().into_inner();
    assert_eq!(answer.message().await.unwrap().unwrap().record_ids.len(), 20);
    node.stop().await;
}

#[tokio::test]
async fn polled_reader_starts_at_earliest_latest_or_a_record() {
    let (_dir, node, mut client) = start().await;
    client.create_stream(stream("s", 1)).await.unwrap();
    let shard = shards(&mut client, "s").await[0];
    append(&mut client, shard, "a").await;
    let second = append(&mut client, shard, "b").await;
    for (reader_id, shard_offset, expected) in [
        ("earliest", special(SpecialOffset::Earliest), &["a", "b"][..]),
        ("latest", special(SpecialOffset::Latest), &[]),
        ("record", at_record(second), &["b"]),
    ] {
        let request = CreateShardReaderRequest {
            stream_name: "s".into(),
            shard_id: shard,
            shard_offset,
            reader_id: reader_id.into(),
            timeout: 0,
        };
        client.create_shard_reader(request).await.unwrap();
        let lookup = LookupShardReaderRequest { reader_id: reader_id.into() };
        client.lookup_shard_reader(lookup).await.unwrap();
        let request = ReadShardRequest { reader_id: reader_id.into(), max_records: 10 };
        let answer = client.read_shard(request.clone()).await.unwrap().into_inner();
        assert_eq!(payloads(&answer.received_records), expected);
        assert!(client.read_shard(request).await.unwrap().into_inner().received_records.is_empty());
        let delete = DeleteShardReaderRequest { reader_id: reader_id.into() };
        client.delete_shard_reader(delete.clone()).await.unwrap();
        assert_eq!(client.delete_shard_reader(delete).await.unwrap_err().code(), Code::FailedPrecondition);
    }
    node.stop().await;
}
