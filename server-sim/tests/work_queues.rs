//! Tests of negative acknowledgements, rejections, deadline extension, back-off and strict order.

use crate::support::fetch::{attach, subscription, unsubscribe};
use crate::support::management::{alteration, manage, policy_of, rewind, shard_lag};
use crate::support::worker::{Worker, create_with};
use crate::support::*;
use hstreamdb_proto::api::*;
use hstreamdb_proto::directives::Directive;
use hstreamdb_proto::management::{AlterSubscriptionRequest, SubscriptionPolicy};
use hstreamdb_proto::metadata::{
    BACKOFF_BASE_MS, BACKOFF_MAX_MS, CAPABILITIES, CAPABILITY_WORK_QUEUES, DELIVERY_REPORTS,
    HAS_DEAD_LETTER_STREAM, MAX_DELIVERIES, STRICT_ORDER,
};
use prost::Message as _;
use std::time::{Duration, Instant};
use tonic::Code;

/// Appends one batch. The first character of each payload is its key.
async fn append_keyed(client: &mut Client, shard: u64, payloads: &[&str]) {
    let records = payloads.iter().map(|payload| record(&payload[..1], payload)).collect();
    client.append(append_request(shard, batch(records))).await.unwrap();
}

/// Returns the payload, delivery count and reason of each dead letter.
async fn dead_letters(client: &mut Client, shard: u64) -> Vec<String> {
    let batches = read_all(client, shard).await.into_iter().map(|received| received.record.unwrap().payload);
    let records = batches.flat_map(|payload| BatchHStreamRecords::decode(payload).unwrap().records);
    let describe = |record: HStreamRecord| {
        let attributes = record.header.unwrap().attributes;
        let (count, reason) = (&attributes["dead-letter-deliveries"], attributes.get("dead-letter-reason"));
        format!("{} {count} {reason:?}", String::from_utf8_lossy(&record.payload))
    };
    records.map(describe).collect()
}

#[tokio::test]
async fn rejections_delays_and_counts_outlast_the_consumer_and_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start(dir.path()).await;
    let shard = create(&mut node.client, "s", 1).await[0];
    let dead = create(&mut node.client, "dead", 1).await[0];
    // The longest name must fit in the key of the settings.
    let id = &"ü".repeat(255);
    let keys = [(MAX_DELIVERIES, "2"), (BACKOFF_BASE_MS, "1500")];
    let created =
        create_with(&mut node.client, subscription(id, "s", 600), &keys, Some(b"dead")).await.unwrap();
    assert!(created.get(CAPABILITIES).unwrap().to_str().unwrap().contains(CAPABILITY_WORK_QUEUES));
    append_keyed(&mut node.client, shard, &["later", "bad"]).await;
    append_keyed(&mut node.client, shard, &["good"]).await;

    let mut worker = Worker::attach(&node.client, id).await.unwrap();
    assert_eq!(worker.keys.get(DELIVERY_REPORTS).unwrap(), "2");
    assert_eq!(worker.keys.get(HAS_DEAD_LETTER_STREAM).unwrap(), "1");
    let first = worker.expect(&["later", "bad"], 1).await;
    let good = worker.expect(&["good"], 1).await;
    let nacked = Instant::now();
    worker.report(Directive::Nack(None), first[0], "").await;
    worker.report(Directive::Reject, first[1], "größer als 0").await;
    worker.consumer.ack(good).await;
    worker.finish().await;
    assert_eq!(dead_letters(&mut node.client, dead).await, [r#"bad 1 Some("größer als 0")"#]);

    node.stop().await;
    let mut node = TestNode::start(dir.path()).await;
    let mut worker = Worker::attach(&node.client, id).await.unwrap();
    worker.expect(&["later"], 2).await;
    assert!(nacked.elapsed() >= Duration::from_millis(1490), "{:?}", nacked.elapsed());
    worker.consumer.silent().await;
    worker.report(Directive::Nack(None), first[0], "").await;
    worker.finish().await;
    assert_eq!(dead_letters(&mut node.client, dead).await[1..], ["later 2 None"]);
    assert_eq!(shard_lag(node.node.address(), id).await.records, 0);
}

#[tokio::test]
async fn a_rejected_record_waits_for_a_deleted_dead_letter_stream() {
    let dir = tempfile::tempdir().unwrap();
    let TestNode { node, mut client } = TestNode::start(dir.path()).await;
    let shard = create(&mut client, "s", 1).await[0];
    create(&mut client, "dead", 1).await;
    create_with(&mut client, subscription("sub", "s", 600), &[(MAX_DELIVERIES, "5")], Some(b"dead"))
        .await
        .unwrap();
    let delete = DeleteStreamRequest { stream_name: "dead".into(), force: true, ..Default::default() };
    client.delete_stream(delete).await.unwrap();
    let id = append(&mut client, shard, "bad").await;
    let mut worker = Worker::attach(&client, "sub").await.unwrap();
    worker.expect(&["bad"], 1).await;
    worker.report(Directive::Reject, id, "why").await;
    worker.finish().await;
    assert_eq!(shard_lag(node.address(), "sub").await.records, 1);
    let dead = create(&mut client, "dead", 1).await[0];
    poll("the dead letter arrives", async || {
        dead_letters(&mut client, dead).await == [r#"bad 1 Some("why")"#]
    })
    .await;
}

#[tokio::test]
async fn strict_order_holds_for_upstream_consumers_across_a_seek_and_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start(dir.path()).await;
    let shard = create(&mut node.client, "s", 1).await[0];
    create_with(&mut node.client, subscription("sub", "s", 600), &[(STRICT_ORDER, "true")], None)
        .await
        .unwrap();
    append_keyed(&mut node.client, shard, &["a1", "b1", "a2"]).await;
    let garbage = BatchedRecord { batch_size: 2, payload: "garbage".into(), ..Default::default() };
    node.client.append(append_request(shard, garbage)).await.unwrap();
    append_keyed(&mut node.client, shard, &["b2"]).await;
    for _ in 0..2 {
        let mut consumer = attach(&node.client, "sub", "c").await;
        let heads = consumer.next().await;
        assert_eq!(payloads(std::slice::from_ref(&heads)), ["a1", "b1"]);
        let undecodable = consumer.next().await;
        assert_eq!(undecodable.record.unwrap().payload, "garbage");
        consumer.ack(undecodable.record_ids).await;
        consumer.silent().await;
        consumer.ack(vec![heads.record_ids[1]]).await;
        assert_eq!(consumer.take().await, ["b2"]);
        consumer.silent().await;
        consumer.ack(vec![heads.record_ids[0]]).await;
        assert_eq!(consumer.take().await, ["a2"]);
        consumer.finish().await;
        rewind(node.node.address(), "sub", false).await;
        node.stop().await;
        node = TestNode::start(dir.path()).await;
    }
    unsubscribe(&mut node.client, "sub", false).await.unwrap();
    node.client.create_subscription(subscription("sub", "s", 600)).await.unwrap();
    let mut worker = Worker::attach(&node.client, "sub").await.unwrap();
    assert_eq!(worker.keys.get(STRICT_ORDER), None, "the settings end with their subscription");
    worker.expect(&["a1", "b1", "a2"], 1).await;
}

#[tokio::test]
async fn the_back_off_is_validated_and_changes_while_consumers_are_attached() {
    let dir = tempfile::tempdir().unwrap();
    let TestNode { node, mut client } = TestNode::start(dir.path()).await;
    let shard = create(&mut client, "s", 1).await[0];
    let cases: [(&[_], _); 5] = [
        (&[(BACKOFF_BASE_MS, "1s")], "milliseconds"),
        (&[(BACKOFF_BASE_MS, "86400001")], "one day"),
        (&[(BACKOFF_MAX_MS, "5")], "needs a backoff_base_ms"),
        (&[(BACKOFF_BASE_MS, "6"), (BACKOFF_MAX_MS, "5")], "at least backoff_base_ms"),
        (&[(STRICT_ORDER, "yes")], "true or false"),
    ];
    for (keys, says) in cases {
        let status = create_with(&mut client, subscription("sub", "s", 600), keys, None).await.unwrap_err();
        assert!(status.code() == Code::InvalidArgument && status.message().contains(says), "{status}");
    }
    let keys = [(BACKOFF_BASE_MS, "3600000"), (BACKOFF_MAX_MS, "7200000"), (STRICT_ORDER, "true")];
    create_with(&mut client, subscription("sub", "s", 600), &keys, None).await.unwrap();
    let again = create_with(&mut client, subscription("sub", "s", 600), &keys[..1], None).await;
    assert_eq!(again.unwrap_err().code(), Code::AlreadyExists);
    let settings = |policy: SubscriptionPolicy| {
        let queue = policy.queue.unwrap();
        (queue.backoff_base_ms, queue.backoff_max_ms, queue.strict_order, queue.shared)
    };
    assert_eq!(settings(policy_of(node.address(), "sub").await), (3_600_000, 7_200_000, true, false));

    let id = append(&mut client, shard, "x").await;
    let mut worker = Worker::attach(&client, "sub").await.unwrap();
    assert_eq!(worker.keys.get(STRICT_ORDER).unwrap(), "true");
    assert_eq!(worker.keys.get(HAS_DEAD_LETTER_STREAM).unwrap(), "0");
    worker.expect(&["x"], 1).await;
    let change = AlterSubscriptionRequest { backoff_base_ms: Some(0), ..alteration("sub") };
    assert_eq!(settings(manage(node.address(), change).await.unwrap().policy.unwrap()), (0, 0, true, false));
    worker.report(Directive::Nack(None), id, "").await;
    worker.expect(&["x"], 2).await;
}
