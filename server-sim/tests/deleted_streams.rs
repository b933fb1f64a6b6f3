//! Tests of subscriptions whose stream is force-deleted and possibly recreated.

use crate::subscription_faults::Stack;
use crate::support::fetch::{Consumer, attach, subscribe, subscription, unsubscribe};
use crate::support::{Client, TestNode, append, clock, create, poll, refusal};
use hstream_server::api;
use hstream_server::store::disk::FaultDisk;
use hstream_server::stream::NewStream;
use hstreamdb_proto::api::*;
use tonic::{Code, Status};

async fn delete(client: &mut Client, name: &str) {
    let request = DeleteStreamRequest { stream_name: name.into(), force: true, ignore_non_exist: false };
    client.delete_stream(request).await.unwrap();
}

async fn subscriptions(client: &mut Client) -> Vec<String> {
    let listed = client.list_subscriptions(ListSubscriptionsRequest {}).await.unwrap().into_inner();
    listed.subscription.into_iter().map(|listed| listed.subscription_id).collect()
}

/// Asserts that the consumer's call ends with a stream-deleted error.
async fn reported(consumer: &mut Consumer) {
    let status: Status = consumer.end().await.unwrap_err();
    assert_eq!(status.code(), Code::NotFound, "{status}");
    assert!(status.message().contains("stream s was deleted"), "{status}");
}

#[tokio::test]
async fn stream_and_subscription_can_be_recreated_under_the_same_names() {
    let dir = tempfile::tempdir().unwrap();
    let TestNode { node: _node, mut client } = TestNode::start(dir.path()).await;
    let shard = create(&mut client, "s", 1).await[0];
    subscribe(&mut client, "sub", "s").await;
    append(&mut client, shard, "old").await;
    let mut consumer = attach(&client, "sub", "c").await;
    assert_eq!(consumer.take().await, ["old"]);
    delete(&mut client, "s").await;
    let shard = create(&mut client, "s", 1).await[0];
    subscribe(&mut client, "sub", "s").await;
    reported(&mut consumer).await;
    append(&mut client, shard, "new").await;
    let mut consumer = attach(&client, "sub", "c").await;
    assert_eq!(consumer.take().await, ["new"]);
    consumer.finish().await;
}

#[tokio::test]
async fn subscription_name_stays_taken_until_remaining_records_are_acked() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start(dir.path()).await;
    let shard = create(&mut node.client, "s", 1).await[0];
    subscribe(&mut node.client, "sub", "s").await;
    for payload in ["one", "two"] {
        append(&mut node.client, shard, payload).await;
    }
    delete(&mut node.client, "s").await;
    create(&mut node.client, "s", 1).await;
    let refused_creation = node.client.create_subscription(subscription("sub", "s", 600)).await;
    let (code, body) = refusal(refused_creation);
    let (error, message, extra) = body.unwrap();
    assert_eq!((code, error, message.as_str()), (Code::AlreadyExists, 301, "SubscriptionExists"));
    let says = extra.as_str().unwrap();
    assert!(
        says.contains("an earlier stream s, which was deleted") && says.contains("delete the subscription")
    );
    node.stop().await;

    let mut node = TestNode::start(dir.path()).await;
    let mut consumer = attach(&node.client, "sub", "c").await;
    assert_eq!(consumer.take().await, ["one"]);
    assert_eq!(subscriptions(&mut node.client).await, ["sub"]);
    assert_eq!(consumer.take().await, ["two"]);
    reported(&mut consumer).await;
    subscribe(&mut node.client, "sub", "s").await;
    node.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_taken_name_is_refused_at_once_if_no_consumer_can_acknowledge_the_remaining_records() {
    clock::without_timers(async {
        let (stack, shard) = Stack::fresh(&FaultDisk::new()).await;
        stack.append(shard).await;
        stack.delete_stream().await;
        let new = NewStream { name: "s".into(), replication_factor: None, backlog_secs: 0, shard_count: 1 };
        stack.streams.create(new).await.unwrap();
        let created = api::subscription::create(
            &stack.subscriptions,
            &Default::default(),
            subscription("sub", "s", 600),
        )
        .await;
        assert!(created.unwrap_err().to_string().contains("which was deleted"));
    })
    .await;
}

#[tokio::test]
async fn fully_acknowledged_subscription_is_deleted_with_its_stream() {
    let dir = tempfile::tempdir().unwrap();
    let TestNode { node: _node, mut client } = TestNode::start(dir.path()).await;
    for acknowledged in [false, true] {
        let shard = create(&mut client, "s", 2).await[0];
        subscribe(&mut client, "sub", "s").await;
        if acknowledged {
            append(&mut client, shard, "x").await;
            let mut consumer = attach(&client, "sub", "c").await;
            consumer.take().await;
            consumer.finish().await;
        }
        delete(&mut client, "s").await;
        assert!(subscriptions(&mut client).await.is_empty());
        assert_eq!(unsubscribe(&mut client, "sub", false).await.unwrap_err().code(), Code::NotFound);
        let tail = GetTailRecordIdRequest { stream_name: "s".into(), shard_id: shard };
        assert_eq!(refusal(client.get_tail_record_id(tail).await).0, Code::NotFound, "the data go, too");
    }
}

#[tokio::test]
async fn recreated_dead_letter_stream_receives_records() {
    let dir = tempfile::tempdir().unwrap();
    let TestNode { node: _node, mut client } = TestNode::start(dir.path()).await;
    let shard = create(&mut client, "s", 1).await[0];
    create(&mut client, "dead", 1).await;
    let mut request = tonic::Request::new(subscription("sub", "s", 1));
    request.metadata_mut().insert("x-hstream-max-deliveries", "1".parse().unwrap());
    let name = tonic::metadata::MetadataValue::from_bytes(b"dead");
    request.metadata_mut().insert_bin("x-hstream-dead-letter-stream-bin", name);
    client.create_subscription(request).await.unwrap();
    delete(&mut client, "dead").await;
    let dead = create(&mut client, "dead", 1).await[0];
    append(&mut client, shard, "poison").await;
    let mut consumer = attach(&client, "sub", "c").await;
    consumer.next().await;
    poll("the record is put aside", async || {
        let tail = GetTailRecordIdRequest { stream_name: "dead".into(), shard_id: dead };
        let tail = client.get_tail_record_id(tail).await.unwrap().into_inner().tail_record_id.unwrap();
        tail.batch_id > 1_000_000_000_000_000_000
    })
    .await;
}

#[tokio::test]
async fn subscription_of_a_deleted_stream_ends_when_its_records_expire() {
    let disk = FaultDisk::new();
    let (stack, shard) = Stack::fresh(&disk).await;
    let lsns = [stack.append(shard).await, stack.append_records(shard, 2).await];
    let mut consumer = stack.attach(vec![]).await;
    consumer.next().await;
    let second = consumer.next().await;
    consumer.ack(second.record_ids).await;
    consumer.finish().await;
    stack.delete_stream().await;
    stack.subscriptions.end_finished().await;
    assert!(stack.subscriptions.exists("sub"), "the first record is still to be delivered");
    stack.store.log().trim(shard, lsns[0]).await.unwrap();
    stack.subscriptions.end_finished().await;
    assert!(!stack.subscriptions.exists("sub"), "the second batch is acknowledged");
    assert!(stack.store.log().shards().is_empty());
}

/// Earlier releases never ended such subscriptions.
#[tokio::test]
async fn finished_subscription_of_a_deleted_stream_is_removed_at_startup() {
    let disk = FaultDisk::new();
    let (stack, shard) = Stack::fresh(&disk).await;
    stack.append(shard).await;
    let mut consumer = stack.attach(vec![]).await;
    let id = consumer.next_id().await;
    consumer.ack(vec![id]).await;
    consumer.finish().await;
    stack.delete_stream().await;
    let stack = Stack::open(&disk.crash()).await;
    assert!(stack.subscriptions.exists("sub"));
    stack.subscriptions.end_with_streams();
    poll("it ends", async || !stack.subscriptions.exists("sub") && stack.store.log().shards().is_empty())
        .await;
}
