//! Tests of seeking a subscription to another position.

use crate::subscription_faults::Stack;
use hstream_server::api::subscription::create;
use hstream_server::store::disk::FaultDisk;
use hstream_server::stream::NewStream;
use hstream_server::subscription::Position;
use hstreamdb_proto::api::*;
use tonic::Code;
use tonic::metadata::MetadataMap;

#[tokio::test]
async fn seek_position_applies_and_survives_a_power_loss() {
    let disk = FaultDisk::new();
    let (stack, shard) = Stack::fresh(&disk).await;
    let mut lsns = Vec::new();
    for _ in 0..4 {
        lsns.push(stack.append(shard).await);
    }
    let mut consumer = stack.attach(vec![]).await;
    for _ in 0..4 {
        let id = consumer.next_id().await;
        consumer.ack(vec![id]).await;
    }
    consumer.finish().await;
    let lag = stack.subscriptions.lag("sub").await.unwrap();
    assert_eq!((lag[0].committed, lag[0].tail, lag[0].batches), (lsns[3], lsns[3], 0));

    let record = Position::Record(RecordId { shard_id: shard, batch_id: lsns[1], batch_index: 0 });
    stack.subscriptions.seek("sub", record, false).await.unwrap();
    let stack = Stack::open(&disk.crash()).await;
    assert_eq!(stack.subscriptions.lag("sub").await.unwrap()[0].batches, 3);
    let mut consumer = stack.attach(vec![]).await;
    assert_eq!(consumer.next_id().await.batch_id, lsns[1]);
    let lag = stack.subscriptions.lag("sub").await.unwrap();
    assert_eq!((lag[0].batches, lag[0].committed), (3, lsns[0]));

    // Old acknowledgements do not affect the moved subscription.
    let other = RecordId { shard_id: shard + 1, batch_id: lsns[1], batch_index: 0 };
    for position in [Position::Earliest, Position::Record(other)] {
        assert!(stack.subscriptions.seek("sub", position, false).await.is_err(), "a consumer is attached");
    }
    stack.subscriptions.seek("sub", Position::Earliest, true).await.unwrap();
    let end = consumer.close().await.unwrap_err();
    assert_eq!(end.code(), Code::Unavailable, "so that it comes back");
    let mut consumer = stack.attach(vec![]).await;
    assert_eq!(consumer.next_id().await.batch_id, lsns[0]);
    consumer.finish().await;

    stack.subscriptions.seek("sub", Position::Latest, false).await.unwrap();
    let lsn = stack.append(shard).await;
    let mut consumer = stack.attach(vec![]).await;
    assert_eq!(consumer.next_id().await.batch_id, lsn);
    consumer.finish().await;
    stack.subscriptions.seek("sub", Position::Time(0), false).await.unwrap();
    let mut consumer = stack.attach(vec![]).await;
    assert_eq!(consumer.next_id().await.batch_id, lsns[0]);
}

#[tokio::test]
async fn a_subscription_moved_to_a_record_starts_with_that_record() {
    let disk = FaultDisk::new();
    let (stack, shard) = Stack::fresh(&disk).await;
    let lsns = [stack.append_records(shard, 5).await, stack.append_records(shard, 2).await];
    let record = |at: usize, batch_index| RecordId { shard_id: shard, batch_id: lsns[at], batch_index };
    let seek =
        async |stack: &Stack, id| stack.subscriptions.seek("sub", Position::Record(id), false).await.unwrap();
    assert_eq!(seek(&stack, record(0, 3)).await, [record(0, 3)]);
    let stack = Stack::open(&disk.crash()).await;
    let lag = async |stack: &Stack| stack.subscriptions.lag("sub").await.unwrap()[0].lag.records;
    assert_eq!(lag(&stack).await, 4);
    let mut consumer = stack.attach(vec![]).await;
    assert_eq!(lag(&stack).await, 4);
    assert_eq!(consumer.next().await.record_ids, [record(0, 3), record(0, 4)]);
    assert_eq!(consumer.next().await.record_ids, [record(1, 0), record(1, 1)]);
    consumer.finish().await;

    assert_eq!(seek(&stack, record(0, 5)).await, [record(1, 0)], "the batch has five");
    let mut consumer = stack.attach(vec![]).await;
    assert_eq!(consumer.next_id().await, record(1, 0));
    consumer.finish().await;
    let beyond = RecordId { batch_id: lsns[1] + 9, ..record(1, 7) };
    assert_eq!(seek(&stack, beyond).await, [RecordId { batch_id: lsns[1] + 1, ..record(1, 0) }]);
}

#[tokio::test]
async fn seek_in_one_shard_keeps_the_acks_of_other_shards() {
    let disk = FaultDisk::new();
    let stack = Stack::open(&disk).await;
    let new = NewStream { name: "s".into(), replication_factor: None, backlog_secs: 0, shard_count: 2 };
    let stream = stack.streams.create(new).await.unwrap();
    let subscription = Subscription {
        subscription_id: "sub".into(),
        stream_name: "s".into(),
        ack_timeout_seconds: 600,
        max_unacked_records: 100,
        ..Default::default()
    };
    create(&stack.subscriptions, &MetadataMap::new(), subscription).await.unwrap();
    let [moved, stays] = [stream.shards[0].id, stream.shards[1].id];
    let id = async |shard_id, batch_index| RecordId {
        shard_id,
        batch_id: stack.append_records(shard_id, 3).await,
        batch_index,
    };
    let (moved, stays) = (id(moved, 1).await, id(stays, 2).await);
    let mut consumer = stack.attach(vec![]).await;
    let received = [consumer.next().await, consumer.next().await];
    let of = |shard_id| {
        received.iter().flat_map(|part| &part.record_ids).filter(move |id| id.shard_id == shard_id)
    };
    consumer.ack(of(moved.shard_id).copied().chain(of(stays.shard_id).copied().take(2)).collect()).await;
    consumer.finish().await;
    let mut begins = stack.subscriptions.seek("sub", Position::Record(moved), false).await.unwrap();
    begins.sort_by_key(|id| id.shard_id != moved.shard_id);
    assert_eq!(begins, [moved, stays]);
    let mut consumer = stack.attach(vec![]).await;
    let mut delivered = [consumer.next().await.record_ids, consumer.next().await.record_ids].concat();
    delivered.sort_by_key(|id| (id.shard_id != moved.shard_id, id.batch_index));
    assert_eq!(delivered, [moved, RecordId { batch_index: 2, ..moved }, stays]);
}

#[tokio::test]
async fn failed_seek_keeps_the_position() {
    let disk = FaultDisk::new();
    let (stack, shard) = Stack::fresh(&disk).await;
    let lsns = [stack.append(shard).await, stack.append(shard).await];
    let mut consumer = stack.attach(vec![]).await;
    let id = consumer.next_id().await;
    consumer.ack(vec![id]).await;
    consumer.finish().await;
    disk.fail_sync(0);
    assert!(stack.subscriptions.seek("sub", Position::Earliest, false).await.is_err());
    let stack = Stack::open(&disk.crash()).await;
    let mut consumer = stack.attach(vec![]).await;
    let first = consumer.next_id().await.batch_id;
    assert_eq!(first, lsns[1]);
}
