//! Tests of subscriptions on a disk that fails or loses power.

use crate::support::DEADLINE;
use crate::support::consumer::{Consumer, fetch_request};
use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _};
use hstream_server::api::subscription::{create, streaming_fetch};
use hstream_server::cluster::NodeId;
use hstream_server::cluster::ownership::{Ownership, Session};
use hstream_server::store::disk::FaultDisk;
use hstream_server::store::embedded::{EmbeddedOptions, EmbeddedStore};
use hstream_server::store::{Lag, Lsn, NewBatch, ShardId};
use hstream_server::stream::{NewStream, Streams};
use hstream_server::subscription::{Caller, Fetch, Subscriptions};
use hstreamdb_proto::api::*;
use prost::Message as _;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;
use tonic::metadata::MetadataMap;

/// A server without the gRPC layer.
pub struct Stack {
    pub store: EmbeddedStore,
    pub streams: Arc<Streams>,
    pub subscriptions: Arc<Subscriptions>,
}

/// Returns the ownership of a node that has exclusive use of the store.
fn alone() -> Arc<Ownership> {
    Ownership::alone(Arc::new(Session::exclusive(NodeId(1))))
}

impl Stack {
    pub async fn open(disk: &FaultDisk) -> Stack {
        let store = EmbeddedStore::open(Arc::new(disk.clone()), EmbeddedOptions::default()).await.unwrap();
        let streams = Streams::open(store.log(), store.meta()).await.unwrap();
        let subscriptions =
            Subscriptions::open(store.log(), store.meta(), streams.clone(), alone()).await.unwrap();
        Stack { store, streams, subscriptions }
    }

    /// Creates a single-shard stream "s" with the subscription "sub".
    pub async fn fresh(disk: &FaultDisk) -> (Stack, ShardId) {
        let stack = Stack::open(disk).await;
        let new = NewStream { name: "s".into(), replication_factor: None, backlog_secs: 0, shard_count: 1 };
        let stream = stack.streams.create(new).await.unwrap();
        let subscription = Subscription {
            subscription_id: "sub".into(),
            stream_name: "s".into(),
            ack_timeout_seconds: 600,
            max_unacked_records: 100,
            ..Default::default()
        };
        create(&stack.subscriptions, &MetadataMap::new(), subscription).await.unwrap();
        (stack, stream.shards[0].id)
    }

    pub async fn append(&self, shard: ShardId) -> Lsn {
        self.append_records(shard, 1).await
    }

    pub async fn append_records(&self, shard: ShardId, records: u32) -> Lsn {
        let record = HStreamRecord { header: None, payload: Bytes::from_static(b"x") };
        let content = BatchHStreamRecords { records: vec![record; records as usize] }.encode_to_vec();
        let record = BatchedRecord { batch_size: records, payload: content.into(), ..Default::default() };
        let batch = NewBatch { bytes: record.encode_to_vec().into(), records, producer: None };
        self.store.log().append(shard, batch).await.unwrap().lsn
    }

    pub async fn attach(&self, ack_ids: Vec<RecordId>) -> Consumer<Fetch> {
        self.attach_to("sub", "c", ack_ids).await
    }

    pub async fn attach_to(&self, id: &str, name: &str, ack_ids: Vec<RecordId>) -> Consumer<Fetch> {
        self.attach_as(id, name, ack_ids, Caller::default()).await
    }

    pub async fn attach_as(
        &self,
        id: &str,
        name: &str,
        ack_ids: Vec<RecordId>,
        caller: Caller,
    ) -> Consumer<Fetch> {
        let (requests, receiver) = mpsc::channel(16);
        requests.send(fetch_request(id, name, ack_ids)).await.unwrap();
        let receiver = ReceiverStream::new(receiver).map(Ok);
        let fetch = streaming_fetch(&self.subscriptions, receiver, caller).await;
        Consumer { requests: Some(requests), responses: fetch.unwrap() }
    }

    /// Deletes the stream "s" and leaves its subscriptions as they are.
    pub async fn delete_stream(&self) {
        let is_read = |stream| self.subscriptions.is_read(stream).boxed();
        self.streams.delete("s", true, is_read).await.unwrap();
    }

    pub async fn committed(&self) -> Lsn {
        self.subscriptions.checkpoints("sub").await.unwrap()[0].1
    }
}

#[tokio::test]
async fn acks_before_a_clean_close_survive_a_power_loss() {
    let disk = FaultDisk::new();
    let (stack, shard) = Stack::fresh(&disk).await;
    let mut lsns = Vec::new();
    for _ in 0..4 {
        lsns.push(stack.append(shard).await);
    }
    let mut consumer = stack.attach(vec![]).await;
    for _ in 0..2 {
        let id = consumer.next_id().await;
        consumer.ack(vec![id]).await;
    }
    consumer.finish().await;
    assert_eq!(stack.committed().await, lsns[1]);

    let stack = Stack::open(&disk.crash()).await;
    let mut consumer = stack.attach(vec![]).await;
    assert_eq!(consumer.next_id().await.batch_id, lsns[2]);
    assert_eq!(consumer.next_id().await.batch_id, lsns[3]);
}

#[tokio::test]
async fn consumer_close_waits_for_the_checkpoint_sync() {
    let disk = FaultDisk::new();
    let (stack, shard) = Stack::fresh(&disk).await;
    let lsn = stack.append(shard).await;
    let mut consumer = stack.attach(vec![]).await;
    let id = consumer.next_id().await;
    disk.hold_syncs();
    consumer.ack(vec![id]).await;
    let end = tokio::spawn(consumer.close());
    let held = async {
        while disk.waiting_syncs() == 0 {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(DEADLINE, held).await.expect("the checkpoint is on its way");
    assert!(!end.is_finished());
    assert_eq!(stack.committed().await, 0, "what is not durable is not reported");
    disk.release_syncs();
    end.await.unwrap().unwrap();
    assert_eq!(stack.committed().await, lsn);
}

#[tokio::test]
async fn failed_checkpoint_fails_the_close_and_the_record_is_redelivered() {
    let disk = FaultDisk::new();
    let (stack, shard) = Stack::fresh(&disk).await;
    let lsn = stack.append(shard).await;
    let mut consumer = stack.attach(vec![]).await;
    let id = consumer.next_id().await;
    disk.fail_sync(0);
    consumer.ack(vec![id]).await;
    let end = consumer.close().await.unwrap_err();
    assert_eq!(end.code(), Code::Unavailable, "{end}");
    assert_eq!(stack.committed().await, 0);

    let stack = Stack::open(&disk.crash()).await;
    let mut consumer = stack.attach(vec![]).await;
    assert_eq!(consumer.next_id().await.batch_id, lsn);
}

#[tokio::test]
async fn acks_in_the_first_request_are_applied() {
    let disk = FaultDisk::new();
    let (stack, shard) = Stack::fresh(&disk).await;
    let lsn = stack.append(shard).await;
    let mut consumer = stack.attach(vec![]).await;
    let id = consumer.next_id().await;
    // The consumer disconnects before it acknowledges.
    drop(consumer);
    stack.attach(vec![id]).await.finish().await;
    assert_eq!(stack.committed().await, lsn);
}

#[tokio::test]
async fn acks_received_before_a_cancel_are_applied() {
    let disk = FaultDisk::new();
    let (stack, shard) = Stack::fresh(&disk).await;
    let mut lsn = 0;
    for _ in 0..16 {
        lsn = stack.append(shard).await;
    }
    let mut consumer = stack.attach(vec![]).await;
    let mut ids = Vec::new();
    for _ in 0..16 {
        ids.push(consumer.next_id().await);
    }
    // Send without yielding, so that the acknowledgements are still unread when the call is dropped.
    for id in ids {
        consumer.requests.as_ref().unwrap().try_send(fetch_request("", "", vec![id])).unwrap();
    }
    drop(consumer);
    // The consumer name can be reused immediately.
    let next = stack.attach(vec![]).await;
    next.finish().await;
    assert_eq!(stack.committed().await, lsn);
}

#[tokio::test]
async fn resent_acks_are_omitted_when_a_partial_batch_is_redelivered() {
    let disk = FaultDisk::new();
    let (stack, shard) = Stack::fresh(&disk).await;
    let lsn = stack.append_records(shard, 250).await;
    let last = stack.append(shard).await;
    let mut consumer = stack.attach(vec![]).await;
    let mut acked = Vec::new();
    while acked.len() < 150 {
        let ids = consumer.next().await.record_ids;
        assert!(ids.len() <= 25, "a quarter of the window at a time");
        consumer.ack(ids.clone()).await;
        acked.extend(ids);
    }
    drop(consumer);
    let indexes = |ids: &[RecordId]| ids.iter().map(|id| id.batch_index).collect::<Vec<_>>();
    assert_eq!(indexes(&acked), (0..150).collect::<Vec<_>>());
    assert_eq!(stack.committed().await, 0, "the batch is not complete");
    let incarnation = stack.subscriptions.get("sub").unwrap().incarnation;

    let stack = Stack::open(&disk.crash()).await;
    let caller = Caller { incarnation: Some(incarnation), ..Caller::default() };
    let mut consumer = stack.attach_as("sub", "c", acked, caller).await;
    let mut again = Vec::new();
    while again.len() < 101 {
        let ids = consumer.next().await.record_ids;
        consumer.ack(ids.clone()).await;
        again.extend(ids);
    }
    assert_eq!(indexes(&again), (150..250).chain([0]).collect::<Vec<_>>());
    assert_eq!((again[0].batch_id, again[100].batch_id), (lsn, last));
    consumer.finish().await;
    assert_eq!(stack.committed().await, last);
}

#[tokio::test]
async fn a_clean_end_makes_the_acknowledgements_of_an_incomplete_batch_durable() {
    let disk = FaultDisk::new();
    let (stack, shard) = Stack::fresh(&disk).await;
    stack.append_records(shard, 250).await;
    let mut consumer = stack.attach(vec![]).await;
    let (mut seen, mut open) = (0, Vec::new());
    while seen < 130 {
        let ids = consumer.next().await.record_ids;
        // One record of each part stays unacknowledged.
        seen += ids.len() as u32;
        open.push(ids[0].batch_index);
        consumer.ack(ids[1..].to_vec()).await;
    }
    consumer.finish().await;

    // After the crash, the new process does not know which records were acknowledged.
    let stack = Stack::open(&disk.crash()).await;
    let mut consumer = stack.attach(vec![]).await;
    let mut again = Vec::new();
    while again.last() != Some(&249) {
        let ids = consumer.next().await.record_ids;
        consumer.ack(ids.clone()).await;
        again.extend(ids.iter().map(|id| id.batch_index));
    }
    consumer.finish().await;
    open.extend(seen..250);
    assert_eq!(again, open);
    assert_eq!(stack.store.meta().list("retries/").await.unwrap().len(), 1);
    stack.subscriptions.delete("sub", false).await.unwrap();
    assert!(stack.store.meta().list("retries/").await.unwrap().is_empty());
}

#[tokio::test]
async fn trimmed_records_move_the_checkpoint() {
    let disk = FaultDisk::new();
    let (stack, shard) = Stack::fresh(&disk).await;
    let first = stack.append(shard).await;
    let trimmed = stack.append(shard).await;
    let kept = stack.append(shard).await;
    stack.store.log().trim(shard, trimmed).await.unwrap();
    let mut consumer = stack.attach(vec![]).await;
    let id = consumer.next_id().await;
    assert_eq!(id.batch_id, kept);
    // The batch was trimmed before delivery, so late acknowledgements have no effect.
    consumer.ack(vec![RecordId { batch_id: first, ..id }]).await;
    consumer.finish().await;
    assert_eq!(stack.committed().await, trimmed);
}

/// Consumers attach, acknowledge some records and disconnect in various ways while appends continue. In the end, the
/// checkpoint must show that every record was delivered and acknowledged.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_record_is_lost_while_consumers_attach_and_disconnect() {
    let disk = FaultDisk::new();
    let (stack, shard) = Stack::fresh(&disk).await;
    // Use a short ack timeout, so that abandoned records are redelivered quickly.
    let impatient = Subscription {
        subscription_id: "impatient".into(),
        stream_name: "s".into(),
        ack_timeout_seconds: 0,
        max_unacked_records: 20,
        ..Default::default()
    };
    create(&stack.subscriptions, &MetadataMap::new(), impatient).await.unwrap();
    let stack = Arc::new(stack);
    let appender = tokio::spawn({
        let stack = stack.clone();
        async move {
            let mut appended = Vec::new();
            for _ in 0..300 {
                appended.push(stack.append(shard).await);
            }
            appended
        }
    });
    let comers = (0..4).map(|consumer| {
        let stack = stack.clone();
        tokio::spawn(async move {
            let mut acked = Vec::new();
            for visit in 0..20 {
                let mut consumer = stack.attach_to("impatient", &format!("c{consumer}"), vec![]).await;
                for number in 0..visit {
                    // Other consumers may hold all the records.
                    let next = tokio::time::timeout(Duration::from_millis(20), consumer.responses.next());
                    let Ok(Some(Ok(message))) = next.await else { break };
                    let id = message.received_records.unwrap().record_ids[0];
                    if number % 3 != 0 {
                        consumer.ack(vec![id]).await;
                        acked.push(id.batch_id);
                    }
                }
                if visit % 2 == 0 {
                    consumer.finish().await;
                }
            }
            acked
        })
    });
    let acked = futures::future::try_join_all(comers).await.unwrap();
    let mut acked: BTreeSet<Lsn> = acked.into_iter().flatten().collect();
    let appended = appender.await.unwrap();
    let last = *appended.last().unwrap();
    let mut patient = stack.attach_to("impatient", "patient", vec![]).await;
    let committed = async || stack.subscriptions.checkpoints("impatient").await.unwrap()[0].1;
    tokio::time::timeout(DEADLINE, async {
        while committed().await < last {
            let next = tokio::time::timeout(Duration::from_millis(20), patient.responses.next());
            if let Ok(message) = next.await {
                let id = message.unwrap().unwrap().received_records.unwrap().record_ids[0];
                patient.ack(vec![id]).await;
                acked.insert(id.batch_id);
            }
        }
    })
    .await
    .expect("everything is acknowledged in the end");
    patient.finish().await;
    assert_eq!(committed().await, last);
    assert_eq!(acked.into_iter().collect::<Vec<_>>(), appended);
}

/// Returns the lag and the consumer count that `lags` reports for "sub".
async fn lag(stack: &Stack) -> (Lag, usize) {
    let lags = stack.subscriptions.lags().await;
    let [of_sub] = &lags[..] else { panic!("one subscription: {lags:?}") };
    assert_eq!(of_sub.id, "sub");
    (of_sub.lag, of_sub.consumers)
}

#[tokio::test]
async fn lag_counts_unacknowledged_records_with_and_without_consumers() {
    let disk = FaultDisk::new();
    let (stack, shard) = Stack::fresh(&disk).await;
    assert_eq!(lag(&stack).await, (Lag::default(), 0));
    // The last batch exceeds the in-flight limit, so it is delivered in parts.
    let sizes = [3, 5, 200];
    let mut lsns = Vec::new();
    for records in sizes {
        lsns.push(stack.append_records(shard, records).await);
    }
    let oldest = stack.store.log().lag(shard, 0).unwrap().oldest_ms;
    assert!(oldest.is_some());
    let of = |records| Lag { records, oldest_ms: oldest };
    assert_eq!(lag(&stack).await, (of(208), 0));

    let mut consumer = stack.attach(vec![]).await;
    let first = consumer.next().await.record_ids;
    let second = consumer.next().await.record_ids;
    assert_eq!((first.len(), second.len()), (3, 5));
    let part = consumer.next().await.record_ids;
    assert!(part.len() < 200, "{}", part.len());
    assert_eq!(lag(&stack).await, (of(208), 1), "delivered is not acknowledged");
    let shards = stack.subscriptions.lag("sub").await.unwrap();
    assert_eq!(shards.iter().map(|shard| shard.lag).collect::<Vec<_>>(), [of(208)]);
    consumer.ack(second).await;
    consumer.ack(first[1..].to_vec()).await;
    let left = async |records: u64| {
        tokio::time::timeout(DEADLINE, async {
            while lag(&stack).await.0.records != records {
                tokio::task::yield_now().await;
            }
        })
        .await
        .expect("the acknowledgements count");
    };
    left(201).await;
    consumer.ack(vec![first[0]]).await;
    left(200).await;
    consumer.finish().await;

    let stack = Stack::open(&disk.crash()).await;
    let (left, consumers) = lag(&stack).await;
    assert_eq!((left.records, consumers), (200, 0));
    stack.store.log().trim(shard, lsns[2]).await.unwrap();
    assert_eq!(lag(&stack).await, (Lag::default(), 0), "what is gone does not come any more");
}
