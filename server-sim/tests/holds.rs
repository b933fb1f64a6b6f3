//! Tests of holds through a node, with a subscription as the holder.

use crate::support::fetch::{attach, subscription, unsubscribe};
use crate::support::management::{expire, rewind, set_retention};
use crate::support::*;
use hstream_testkit::Store;
use hstreamdb::admin::TrimOptions;
use hstreamdb::{ErrorKind, Offset};
use hstreamdb_proto::api::{RecordId, SpecialOffset, TrimShardRequest};
use hstreamdb_proto::metadata::HOLD_RECORDS;
use tonic::{Code, Request};

/// Creates the subscription `keeper`, which holds the stream `s`.
async fn hold(node: &mut TestNode) {
    let mut request = Request::new(subscription("keeper", "s", 600));
    request.metadata_mut().insert(HOLD_RECORDS, "true".parse().unwrap());
    node.client.create_subscription(request).await.unwrap();
}

async fn library(node: &TestNode) -> hstreamdb::Client {
    hstreamdb::Client::connect(&node.node.url()).await.unwrap()
}

/// Acknowledges a record, and waits until the stream has only `left` held ones.
async fn process(node: &TestNode, id: RecordId, left: u64) {
    let (mut consumer, client) = (attach(&node.client, "keeper", "c").await, library(node).await);
    assert_eq!(consumer.next_id().await, id);
    consumer.ack(vec![id]).await;
    poll("it is released", async || client.stream_storage("s").await.unwrap().holders[0].records == left)
        .await;
}

#[tokio::test]
async fn every_trim_of_held_records_needs_force_and_the_loss_survives_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start(dir.path()).await;
    let shard = create(&mut node.client, "s", 1).await[0];
    hold(&mut node).await;
    let mut ids = Vec::new();
    for payload in ["a", "b", "c"] {
        ids.push(append(&mut node.client, shard, payload).await);
    }
    let patient = hstreamdb::Client::builder().url(node.node.url()).request_timeout(DEADLINE).unwrap();
    let (client, second) = (patient.connect().await.unwrap(), [ids[1].to_string().parse().unwrap()]);
    let trim_point = special(SpecialOffset::Latest);
    let (by_shard, by_stream, by_time, by_record) = tokio::join!(
        node.client.trim_shard(TrimShardRequest { shard_id: shard, trim_point, ..Default::default() }),
        client.trim_stream("s", Offset::Latest),
        client.trim_stream("s", Offset::Timestamp(i64::MAX)),
        client.trim_shards("s", &second),
    );
    assert_eq!(by_shard.unwrap_err().code(), Code::FailedPrecondition);
    for error in [by_stream.unwrap_err(), by_time.unwrap_err(), by_record.unwrap_err()] {
        assert_eq!(error.kind(), ErrorKind::FailedPrecondition);
        assert!(error.to_string().contains("subscription keeper (3 unprocessed)"), "{error}");
    }
    process(&node, ids[0], 2).await;
    // On NATS, this trim also covers the unused LSNs after the checkpoint.
    client.trim_shards("s", &second).await.unwrap();
    assert_eq!(payloads(&read_all(&mut node.client, shard).await), ["b", "c"]);

    rewind(node.node.address(), "keeper", true).await;
    client.trim_stream_with("s", Offset::Latest, TrimOptions::new().force(true)).await.unwrap();
    let has_lost_two = async |client: hstreamdb::Client| {
        let status = client.subscription_status("keeper").await.unwrap();
        (status.removed_unread_records, status.is_removed_unread_lower_bound) == (2, false)
    };
    poll("the loss is counted", async || has_lost_two(client.clone()).await).await;
    node.stop().await;
    let node = TestNode::start(dir.path()).await;
    assert!(has_lost_two(library(&node).await).await);
    node.stop().await;
}

#[tokio::test]
async fn records_expire_up_to_the_hold_after_a_restart_and_all_once_it_ends() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start(dir.path()).await;
    let shard = create(&mut node.client, "s", 1).await[0];
    hold(&mut node).await;
    let (first, _) = (append(&mut node.client, shard, "a").await, append(&mut node.client, shard, "b").await);
    process(&node, first, 1).await;
    // A later record of a stream without a hold shows when both are due.
    let other = create(&mut node.client, "other", 1).await[0];
    append(&mut node.client, other, "c").await;
    node.stop().await;

    let mut node = TestNode::start(dir.path()).await;
    let address = node.node.address();
    let expires_to = async |stream: &str, records: u64| {
        poll("records expire", async || expire(address, stream).await == records).await;
    };
    expires_to("other", 0).await;
    expires_to("s", 1).await;
    assert_eq!(payloads(&read_all(&mut node.client, shard).await), ["b"]);
    unsubscribe(&mut node.client, "keeper", true).await.unwrap();
    expires_to("s", 0).await;
    node.stop().await;
}

#[tokio::test]
async fn the_status_warns_while_held_records_have_a_ttl() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start(dir.path()).await;
    let shard = create(&mut node.client, "s", 1).await[0];
    set_retention(node.node.address(), "s", 3600).await;
    let earlier = append(&mut node.client, shard, "earlier").await;
    hold(&mut node).await;
    append(&mut node.client, shard, "later").await;
    let (client, is_nats) = (library(&node).await, Store::Chosen.url(dir.path()).unwrap().is_some());
    assert_eq!(client.stream_storage("s").await.unwrap().earlier_records_expire_ms.is_some(), is_nats);
    process(&node, earlier, 1).await;
    assert_eq!(client.stream_storage("s").await.unwrap().notice, None);
    node.stop().await;
}
