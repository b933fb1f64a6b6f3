//! Tests of subscription failover: another node takes over, and acknowledgements are preserved.

use crate::cluster::support::{DEADLINE, cluster, wire};
use hstream_server::local_cluster::TestCluster;
use hstream_testkit::eventually_mut;
use hstreamdb::{Client, Consumer, ReceivedBatch, Record, StartFrom, StreamOptions, SubscriptionOptions};
use hstreamdb_proto::api::*;
use std::collections::BTreeSet;
use tokio_stream::wrappers::ReceiverStream;

/// A cluster with a stream of one shard and a subscription, and a client.
struct Fixture {
    cluster: TestCluster,
    client: Client,
    appended: u32,
}

impl Fixture {
    async fn new() -> Fixture {
        let cluster = cluster(3).await;
        let client = Client::connect(&cluster.url()).await.unwrap();
        client.create_stream("s", StreamOptions::new().shard_count(1)).await.unwrap();
        let options = SubscriptionOptions::new().offset(StartFrom::Earliest);
        client.create_subscription("sub", "s", options).await.unwrap();
        Fixture { cluster, client, appended: 0 }
    }

    /// Appends `records` consecutively numbered records, one per batch.
    async fn append(&mut self, records: u32) {
        let producer = self.client.producer("s").build().await.unwrap();
        for _ in 0..records {
            let receipt = producer.append(Record::raw(self.appended.to_string())).await.unwrap();
            receipt.await.unwrap();
            self.appended += 1;
        }
    }

    async fn owner(&self) -> u32 {
        self.client.lookup_subscription("sub").await.unwrap().id
    }

    /// Returns the subscription's owner according to `node`, or `None` if the lookup fails.
    async fn owner_seen_by(&self, node: u32) -> Option<u32> {
        let request = LookupSubscriptionRequest { subscription_id: "sub".into() };
        let asked = wire(&self.cluster, node).await.lookup_subscription(request).await;
        Some(asked.ok()?.into_inner().server_node?.id)
    }

    /// Waits until `node` reports an owner other than `old`.
    async fn moved_from(&self, old: u32, node: u32) -> u32 {
        eventually_mut("the subscription moves", DEADLINE, async || {
            self.owner_seen_by(node).await.filter(|owner| *owner != old)
        })
        .await
    }

    async fn consumer(&self) -> Consumer {
        self.client.consumer("sub").start().await.unwrap()
    }

    /// Last committed batch of the only shard.
    async fn checkpoint(&self) -> u64 {
        let offsets = self.client.subscription_offsets("sub").await.unwrap_or_default();
        offsets.first().map_or(0, |(_, batch)| *batch)
    }
}

/// Receives and acknowledges records until all of `wanted` have arrived.
async fn take(consumer: &Consumer, wanted: std::ops::Range<u32>) -> Vec<u32> {
    let mut missing: BTreeSet<u32> = wanted.clone().collect();
    let mut taken = Vec::new();
    while !missing.is_empty() {
        let batch = tokio::time::timeout(DEADLINE, consumer.next_batch()).await;
        let batch = batch.unwrap_or_else(|_| panic!("{missing:?} of {wanted:?} never came")).unwrap();
        let batch = batch.expect("the subscription goes on");
        for text in texts(&batch) {
            let number = text.parse().unwrap();
            missing.remove(&number);
            taken.push(number);
        }
        consumer.ack_batch(&batch).unwrap();
    }
    taken
}

#[tokio::test]
async fn failover_does_not_redeliver_committed_records() {
    let mut scene = Fixture::new().await;
    let consumer = scene.consumer().await;
    scene.append(20).await;
    take(&consumer, 0..20).await;
    consumer.flush_acks().await.unwrap();
    let mut node = wire(&scene.cluster, 1).await;
    let shard = crate::support::shards(&mut node, "s").await[0];
    let last = crate::support::read_all(&mut node, shard).await.pop().unwrap().record_ids[0].batch_id;
    eventually_mut("the checkpoint is written", DEADLINE, async || scene.checkpoint().await == last).await;
    let (owner, before) = (scene.owner().await, scene.checkpoint().await);
    scene.cluster.kill(owner).await.unwrap();
    scene.append(20).await;
    let again = take(&consumer, 20..40).await;
    assert_ne!(scene.owner().await, owner);
    assert!(scene.checkpoint().await >= before, "checkpoints never go back");
    // No owner redelivers a record whose acknowledgement was committed.
    assert!(again.iter().all(|number| *number >= 20), "{again:?}");
    scene.client.close(DEADLINE).await.unwrap();
}

/// The node's in-memory state is stale and its store is unreachable. It must still notify consumers and lookup callers.
#[tokio::test]
async fn cut_off_owner_fails_consumers_and_lookups_when_its_lease_expires() {
    let mut scene = Fixture::new().await;
    let consumer = scene.consumer().await;
    scene.append(5).await;
    take(&consumer, 0..5).await;
    let owner = scene.owner().await;
    // This raw consumer reacts only to the node's responses.
    let (requests, outgoing) = tokio::sync::mpsc::channel(8);
    let hello = StreamingFetchRequest {
        subscription_id: "sub".into(),
        consumer_name: "loyal".into(),
        ..Default::default()
    };
    requests.send(hello).await.unwrap();
    let mut node = wire(&scene.cluster, owner).await;
    let mut loyal = node.streaming_fetch(ReceiverStream::new(outgoing)).await.unwrap().into_inner();
    let others = scene.cluster.nodes().filter(|node| *node != owner).collect::<Vec<_>>();
    scene.append(1).await;
    let batch = consumer.next_batch().await.unwrap();
    scene.cluster.cut_off_store(owner).await.unwrap();
    if let Some(batch) = batch {
        // The checkpoint write blocks on the store.
        consumer.ack_batch(&batch).unwrap();
        consumer.flush_acks().await.unwrap();
    }
    let end = tokio::time::timeout(DEADLINE, async {
        loop {
            match loyal.message().await {
                Ok(Some(_)) => {}
                other => return other,
            }
        }
    });
    let end = end.await.unwrap().unwrap_err();
    assert_eq!(end.code(), tonic::Code::Unavailable, "{end:?}");
    let request = LookupSubscriptionRequest { subscription_id: "sub".into() };
    let asked = node.lookup_subscription(request).await.unwrap_err();
    assert_eq!(asked.code(), tonic::Code::Unavailable, "{asked:?}");
    // The client's consumer continues on another node while this node is still cut off.
    let other = others[0];
    scene.moved_from(owner, other).await;
    scene.append(5).await;
    take(&consumer, 6..11).await;
    assert_ne!(scene.owner_seen_by(other).await, Some(owner));
}

#[tokio::test]
async fn resumed_former_owner_stops_serving() {
    let mut scene = Fixture::new().await;
    let consumer = scene.consumer().await;
    scene.append(5).await;
    take(&consumer, 0..5).await;
    let owner = scene.owner().await;
    let witness = scene.cluster.nodes().find(|node| *node != owner).unwrap();
    // This raw consumer stays on the old owner, whereas a client would move away.
    let (requests, outgoing) = tokio::sync::mpsc::channel(8);
    let hello = StreamingFetchRequest {
        subscription_id: "sub".into(),
        consumer_name: "loyal".into(),
        ..Default::default()
    };
    requests.send(hello).await.unwrap();
    let mut loyal = wire(&scene.cluster, owner).await;
    let mut deliveries = loyal.streaming_fetch(ReceiverStream::new(outgoing)).await.unwrap().into_inner();

    scene.cluster.pause(owner).await.unwrap();
    let heir = scene.moved_from(owner, witness).await;
    scene.append(10).await;
    take(&consumer, 5..15).await;
    consumer.flush_acks().await.unwrap();
    let committed = scene.checkpoint().await;
    scene.cluster.resume(owner).await.unwrap();

    // The consumer may still read records sent before the pause. The stream must then end with an error.
    let ended = tokio::time::timeout(DEADLINE, async {
        loop {
            match deliveries.message().await {
                Ok(Some(_)) => {}
                other => return other,
            }
        }
    })
    .await;
    let error = ended.expect("it notices that it was away").expect_err("a fenced owner says so");
    assert_ne!(error.code(), tonic::Code::Ok, "{error}");
    eventually_mut("it learns the new owner", DEADLINE, async || {
        scene.owner_seen_by(owner).await == Some(heir)
    })
    .await;
    scene.append(5).await;
    take(&consumer, 15..20).await;
    assert!(scene.checkpoint().await >= committed, "checkpoints never go back");
    scene.client.close(DEADLINE).await.unwrap();
}

#[tokio::test]
async fn cut_off_owner_stops_serving_and_recovers() {
    let mut scene = Fixture::new().await;
    let consumer = scene.consumer().await;
    scene.append(5).await;
    take(&consumer, 0..5).await;
    let owner = scene.owner().await;
    scene.cluster.cut_off_store(owner).await.unwrap();
    let (requests, outgoing) = tokio::sync::mpsc::channel(8);
    let hello = StreamingFetchRequest {
        subscription_id: "sub".into(),
        consumer_name: "late".into(),
        ..Default::default()
    };
    requests.send(hello).await.unwrap();
    let mut late = wire(&scene.cluster, owner).await;
    let outcome = tokio::time::timeout(DEADLINE, async {
        let mut deliveries = late.streaming_fetch(ReceiverStream::new(outgoing)).await?.into_inner();
        while deliveries.message().await?.is_some() {}
        Ok::<_, tonic::Status>(())
    })
    .await
    .expect("what it serves ends");
    outcome.expect_err("with an error");

    scene.cluster.heal_store(owner).await.unwrap();
    scene.append(10).await;
    take(&consumer, 5..15).await;
    eventually_mut("it serves again", DEADLINE, async || scene.owner_seen_by(owner).await.is_some()).await;
    scene.cluster.await_ready(DEADLINE).await.unwrap();
    scene.client.close(DEADLINE).await.unwrap();
}

#[tokio::test]
async fn rolling_restart_loses_no_records() {
    let mut scene = Fixture::new().await;
    let consumer = scene.consumer().await;
    let mut taken = Vec::new();
    for node in [1, 2, 3] {
        let from = scene.appended;
        scene.append(10).await;
        taken.extend(take(&consumer, from..scene.appended).await);
        consumer.flush_acks().await.unwrap();
        scene.cluster.restart(node).await.unwrap();
        scene.cluster.await_ready(DEADLINE).await.unwrap();
        let from = scene.appended;
        scene.append(10).await;
        taken.extend(take(&consumer, from..scene.appended).await);
    }
    assert_eq!(taken.iter().copied().collect::<BTreeSet<u32>>(), (0..60).collect());
    scene.client.close(DEADLINE).await.unwrap();
}

/// Returns the payloads of a batch as strings.
pub fn texts(batch: &ReceivedBatch) -> Vec<String> {
    let records = batch.records().unwrap();
    records.iter().map(|record| String::from_utf8_lossy(&record.payload).into_owned()).collect()
}

#[tokio::test]
async fn redriven_records_reach_only_their_subscription_also_after_a_failover() {
    let mut scene = Fixture::new().await;
    let client = scene.client.clone();
    client.create_stream("dead", StreamOptions::new()).await.unwrap();
    let options = SubscriptionOptions::new().offset(StartFrom::Earliest).dead_letter("dead", 5);
    client.create_subscription("jobs", "s", options).await.unwrap();
    scene.append(3).await;
    let lag = async |id| client.subscription_lag(id).await.map(|lag| lag.records).ok();
    let consumer = client.consumer("jobs").start().await.unwrap();
    for _ in 0..3 {
        let batch = tokio::time::timeout(DEADLINE, consumer.next_batch()).await.unwrap().unwrap().unwrap();
        consumer.reject(batch.ids(), "not now").unwrap();
    }
    consumer.stop(DEADLINE).await.unwrap();
    eventually_mut("the records are dead letters", DEADLINE, async || lag("jobs").await == Some(0)).await;
    assert_eq!(client.redrive_subscription("jobs").await.unwrap(), 3);

    scene.cluster.kill(client.lookup_subscription("jobs").await.unwrap().id).await.unwrap();
    let consumer = client.consumer("jobs").start().await.unwrap();
    assert_eq!(take(&consumer, 0..3).await, [0, 1, 2]);
    assert_eq!(client.redrive_subscription("jobs").await.unwrap(), 0);
    eventually_mut("only the originals are left", DEADLINE, async || {
        (lag("jobs").await, lag("sub").await) == (Some(0), Some(3))
    })
    .await;
    client.close(DEADLINE).await.unwrap();
}
