//! Tests of producers on slow and distant links.

use crate::node_under_test::{TestNode, client_builder, soon};
use crate::simulation;
use hstream_server::{
    node::NodeConfig,
    store::{Appended, Layer, Layered, LogStore, NewBatch, ShardId, StoreError},
};
use hstream_testkit::{Flow, HANG_TIMEOUT, Link, Way, eventually, simulated_test};
use hstreamdb::{Client, ClientBuilder, ErrorKind, Offset, Record, RecordBatch, RecordId, StreamOptions};
use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const RECORD_BYTES: usize = 1000;
const GRACE: Duration = Duration::from_secs(20);

/// A node with the stream `s`, and a link to it.
struct Remote {
    node: TestNode,
    link: Link,
}

impl Remote {
    async fn new(shards: u32, round_trip_ms: u64, bytes_per_second: Option<u64>) -> Self {
        Remote::behind(TestNode::start().await, shards, round_trip_ms, bytes_per_second).await
    }

    async fn behind(
        mut node: TestNode,
        shards: u32,
        round_trip_ms: u64,
        bytes_per_second: Option<u64>,
    ) -> Self {
        node.stream("s", shards).await;
        let link = Link::to(node.address());
        for way in [Way::ToServer, Way::ToClient] {
            let latency = Duration::from_millis(round_trip_ms / 2);
            link.set(way, Flow { latency, bytes_per_second, ..Flow::default() });
        }
        Remote { node, link }
    }

    fn client(&self) -> ClientBuilder {
        client_builder()
            .url(self.link.url())
            .host_mapping(self.node.address().to_string(), self.link.address().to_string())
    }

    fn assert_sent_once(&self, client: &Client, payload_bytes: usize) {
        assert_eq!(client.metrics().get("append_retries"), Some(0));
        let sent = self.link.stats().to_server;
        assert!(sent * 100 <= payload_bytes as u64 * 105, "{sent} bytes for {payload_bytes}");
    }
}

fn record(number: usize) -> Record {
    Record::raw(format!("{number:RECORD_BYTES$}")).with_key((number % 2000).to_string())
}

fn records(numbers: Range<usize>) -> RecordBatch {
    numbers.map(record).collect::<Vec<_>>().iter().collect()
}

/// Checks that the stream holds each record once, under the id of its position, and each shard in append order.
async fn assert_stored(client: &Client, ids: &[RecordId]) {
    let reader = soon(client.stream_reader("s").until(Offset::Latest).open()).await.unwrap();
    let (mut last, mut count) = (HashMap::new(), 0);
    while let Some(batch) = soon(reader.next_batch()).await.unwrap() {
        for record in batch.decoded().unwrap().iter() {
            let number: usize = std::str::from_utf8(&record.payload).unwrap().trim().parse().unwrap();
            assert_eq!(ids[number], record.id);
            assert!(last.insert(record.id.shard_id, number) < Some(number));
            count += 1;
        }
    }
    assert_eq!(count, ids.len());
}

#[simulated_test]
async fn many_shards_share_a_slow_link_in_small_batches_without_resending() {
    share_a_slow_link(TestNode::start().await).await;
}

/// Delays each producer's first batch of a shard, as a node does whose thread is preempted.
#[derive(Debug)]
struct LateFirstBatch(Arc<dyn LogStore>);

impl Layer for LateFirstBatch {
    fn log(&self) -> &Arc<dyn LogStore> {
        &self.0
    }

    async fn append(&self, shard: ShardId, batch: NewBatch) -> Result<Appended, StoreError> {
        if batch.producer.is_some_and(|stamp| stamp.sequence == 0) {
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        self.0.append(shard, batch).await
    }
}

#[simulated_test]
async fn on_a_slow_link_no_batch_overtakes_the_first_of_its_shard() {
    let mut stores = simulation::stores(Duration::ZERO);
    stores.log = Arc::new(Layered(LateFirstBatch(stores.log)));
    share_a_slow_link(TestNode::simulate(NodeConfig::default(), stores).await).await;
}

async fn share_a_slow_link(node: TestNode) {
    let remote = Remote::behind(node, 4, 20, Some(400_000)).await;
    let client = remote.client().set("request_timeout_ms", 4000).unwrap().connect().await.unwrap();
    let producer = client.producer("s").build().await.unwrap();
    let many = producer.append_many(records(0..2000)).await.unwrap();
    let mut singles = Vec::new();
    for number in 2000..2800 {
        singles.push(producer.append(record(number)).await.unwrap());
    }
    let mut ids = soon(many).await.into_result().unwrap();
    ids.extend(soon(futures::future::try_join_all(singles)).await.unwrap());
    remote.assert_sent_once(&client, ids.len() * RECORD_BYTES);
    let batches = client.metrics().get("append_batches").unwrap();
    assert!(batches > 16, "{batches} batches; unsplit, each shard has at most three");
    assert_eq!(producer.pending(), Default::default());
    assert_stored(&remote.node.client().await, &ids).await;
}

#[simulated_test]
async fn a_named_producer_continues_after_the_last_part_of_a_split_batch() {
    let remote = Remote::new(1, 20, Some(500_000)).await;
    let numbered = || records(0..4000).with_sequences(0..4000);
    let slow = remote.client().connect().await.unwrap();
    let first = slow.producer("s").name("import").build().await.unwrap();
    let receipt = first.append_many(numbered()).await.unwrap();
    // There are eight full batches.
    eventually("splitting", GRACE, async || slow.metrics().get("append_batches") > Some(10)).await;
    first.close(Duration::ZERO).await.unwrap();
    let early = soon(receipt).await.ids;
    let client = remote.node.client().await;
    let second = client.producer("s").name("import").build().await.unwrap();
    let late = soon(second.append_many(numbered()).await.unwrap()).await.into_result().unwrap();
    let stored = late.iter().take_while(|id| id.is_duplicate()).count();
    assert!((early.iter().flatten().count()..4000).contains(&stored), "{stored} records");
    let reader = soon(client.stream_reader("s").until(Offset::Latest).open()).await.unwrap();
    let mut ids = Vec::new();
    while let Some(batch) = soon(reader.next_batch()).await.unwrap() {
        ids.extend_from_slice(batch.ids());
    }
    assert_eq!(ids[stored..], late[stored..]);
    assert_stored(&client, &ids).await;
}

#[simulated_test]
async fn an_upload_may_take_longer_than_the_request_timeout_and_stays_one_batch() {
    let remote = Remote::new(1, 20, Some(250_000)).await;
    let client =
        remote.client().set("request_timeout_ms", 2000).unwrap().set("silence_timeout_ms", 2000).unwrap();
    let client = client.connect().await.unwrap();
    let ids = soon(client.append_batch("s", records(0..1000))).await.unwrap().into_result().unwrap();
    assert!(ids.iter().all(|id| id.batch_id == ids[0].batch_id));
    remote.assert_sent_once(&client, ids.len() * RECORD_BYTES);
    assert_eq!(client.metrics().get("node_suspects"), Some(0));
}

#[simulated_test]
async fn records_that_exceed_the_window_pass_one_at_a_time() {
    let remote = Remote::new(4, 20, Some(600_000)).await;
    let client = remote.client().connect().await.unwrap();
    let producer = client.producer("s").build().await.unwrap();
    let large: Vec<_> = (0..8).map(|key| Record::raw(vec![7; 900_000]).with_key(key.to_string())).collect();
    producer.append_many(large.iter().collect()).await.unwrap().await.into_result().unwrap();
    remote.assert_sent_once(&client, 8 * 900_000);
}

#[simulated_test]
async fn a_node_that_falls_silent_during_an_upload_is_suspected_after_the_silence_timeout() {
    let remote = Remote::new(1, 20, Some(250_000)).await;
    let client = remote.client().set("request_timeout_ms", 60_000).unwrap().connect().await.unwrap();
    let producer = client.producer("s").build().await.unwrap();
    let receipt = producer.append_many(records(0..1000)).await.unwrap();
    eventually("the upload", GRACE, async || remote.link.stats().to_server > 200_000).await;
    remote.link.freeze();
    eventually("the suspicion", GRACE, async || client.metrics().get("node_suspects") > Some(0)).await;
    remote.link.resume();
    let ids = soon(receipt).await.into_result().unwrap();
    assert_stored(&remote.node.client().await, &ids).await;
}

#[simulated_test]
async fn an_explicit_delivery_timeout_holds_for_records_that_wait_for_the_link() {
    let remote = Remote::new(1, 20, Some(100_000)).await;
    let client = remote.client().connect().await.unwrap();
    let producer = client.producer("s").delivery_timeout(Duration::from_secs(1)).build().await.unwrap();
    let outcome = soon(producer.append_many(records(0..5000)).await.unwrap()).await;
    let (positions, error) = outcome.errors.last().unwrap();
    assert_eq!(positions.end, 5000);
    // The batch may have left just before its deadline, when the one before it gave up.
    assert!([ErrorKind::Timeout, ErrorKind::OutcomeUnknown].contains(&error.kind()), "{error}");
}

/// Waits until `carried` grows by more than five full batches, and more than 2 MiB, within one round trip.
async fn exceeds_standard_window(round_trip: Duration, carried: impl Fn() -> u64) {
    let mut samples = Vec::new();
    eventually("3 MB in a round trip", HANG_TIMEOUT, || {
        let (began, bytes) = (Instant::now(), carried());
        samples.push((began, bytes));
        let is_reached =
            |(then, before): &(Instant, u64)| then.elapsed() < round_trip && bytes - before > 3_000_000;
        std::future::ready(samples.iter().any(is_reached))
    })
    .await;
}

/// Advances a paused clock with the real one, but only while the runtime is idle.
async fn count_idle_time() {
    const TICK: Duration = Duration::from_millis(1);
    loop {
        tokio::time::sleep(TICK).await;
        tokio::task::spawn_blocking(|| std::thread::sleep(TICK)).await.unwrap();
    }
}

/// This test uses TCP, because a node grants large windows only on sockets. The machine's speed does not limit the
/// link.
#[tokio::test(start_paused = true)]
async fn a_long_link_carries_more_than_the_standard_window_per_round_trip() {
    tokio::spawn(count_idle_time());
    let round_trip = Duration::from_millis(800);
    let remote = Remote::new(1, 800, None).await;
    let client = remote.client().connect().await.unwrap();
    let producer = client.producer("s").build().await.unwrap();
    let large = Record::raw(vec![7; 100_000]);
    let receipt = producer.append_many(std::iter::repeat_n(&large, 900).collect()).await.unwrap();
    exceeds_standard_window(round_trip, || remote.link.stats().to_server).await;
    assert_eq!(client.metrics().get("append_retries"), Some(0));
    producer.close(Duration::ZERO).await.unwrap();
    drop(receipt.await);

    let near = remote.node.client().await;
    near.append_batch("s", std::iter::repeat_n(&large, 200).collect()).await.unwrap().into_result().unwrap();
    let _reader = soon(client.stream_reader("s").open()).await.unwrap();
    exceeds_standard_window(round_trip, || remote.link.stats().to_client).await;
}

#[simulated_test]
async fn bulk_and_single_appends_to_many_shards_keep_their_order() {
    let node = TestNode::start().await;
    let client = node.client().await;
    soon(client.create_stream("s", StreamOptions::new().shard_count(300))).await.unwrap();
    let producer = client.producer("s").build().await.unwrap();
    let mut receipts = Vec::new();
    for start in (0..6000).step_by(2000) {
        let single = producer.append(record(start)).await.unwrap();
        let mut calls = Vec::new();
        for call in [1..500, 500..1000, 1000..2000] {
            calls.push(producer.append_many(records(start + call.start..start + call.end)).await.unwrap());
        }
        receipts.push((single, calls));
    }
    let mut ids = Vec::new();
    for (single, calls) in receipts {
        ids.push(soon(single).await.unwrap());
        for call in calls {
            ids.extend(soon(call).await.into_result().unwrap());
        }
    }
    assert_stored(&client, &ids).await;
}
