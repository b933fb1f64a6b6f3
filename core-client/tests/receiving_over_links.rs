//! Tests of consumers and readers on distant and slow links.
//!
//! The limits on time are several times what the link needs, and far below what a limit per round trip would cost.

use crate::node_under_test::{TestNode, batch_of, client_builder, soon};
use crate::simulation;
use hstream_server::{
    node::NodeConfig,
    store::{LogStore, NewBatch},
};
use hstream_testkit::{Flow, Link, Way, eventually, simulated_test};
use hstreamdb::{
    Client, Consumer, HandlerContext, Offset, ReceivedRecord, RecordId, StartFrom, StreamOptions,
    SubscriptionOptions,
};
use prost::Message as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::unbounded_channel;
use tokio::time::Instant;

const ROUND_TRIP: Duration = Duration::from_millis(200);
const GRACE: Duration = Duration::from_secs(20);
/// 2 Mbit/s.
const SLOW_BYTES_PER_SECOND: u64 = 250_000;
const LARGE_BYTES: usize = 1_000_000;

/// A node with the stream `s`, and a link to it.
struct Remote {
    node: TestNode,
    log: Arc<dyn LogStore>,
    shard: u64,
    link: Link,
}

impl Remote {
    async fn new() -> Self {
        let stores = simulation::stores(Duration::ZERO);
        let log = stores.log.clone();
        let mut node = TestNode::simulate(NodeConfig::default(), stores).await;
        let (shard, link) = (node.stream("s", 1).await[0], Link::to(node.address()));
        Remote { node, log, shard, link }
    }

    async fn subscribe(&self, options: SubscriptionOptions) {
        let client = self.node.client().await;
        client.create_stream("dead", StreamOptions::new()).await.unwrap();
        client.create_subscription("sub", "s", options.offset(StartFrom::Earliest)).await.unwrap();
    }

    /// Appends each record as its own batch, with `keys` keys in turn. Thousands of calls would take seconds, so it
    /// writes to the log.
    async fn append_singly(&mut self, records: usize, keys: usize) -> Vec<RecordId> {
        let mut ids = Vec::new();
        for number in 0..records {
            let bytes = batch_of(&[(&(number % keys).to_string(), vec![7; 10])]).encode_to_vec().into();
            let appended =
                self.log.append(self.shard, NewBatch { bytes, records: 1, producer: None }).await.unwrap();
            ids.push(RecordId { shard_id: self.shard, batch_id: appended.lsn, batch_index: 0 });
        }
        ids
    }

    /// Appends one batch that takes 4 s on the slow link, and returns its payload.
    async fn append_large(&mut self) -> Vec<u8> {
        let payload: Vec<u8> = (0..LARGE_BYTES).map(|index| (index % 251) as u8).collect();
        self.node.append("s", self.shard, &[("large", payload.clone())]).await;
        payload
    }

    async fn client(&self, request_timeout_ms: i64) -> Client {
        let mapping = vec![(self.node.address().to_string(), self.link.address().to_string())];
        let builder = client_builder().url(self.link.url()).set("host_mapping", mapping).unwrap();
        builder.set("request_timeout_ms", request_timeout_ms).unwrap().connect().await.unwrap()
    }

    fn make_distant(&self) {
        for way in [Way::ToServer, Way::ToClient] {
            self.link.set(way, Flow { latency: ROUND_TRIP / 2, ..Flow::default() });
        }
    }

    fn make_slow(&self) {
        self.link
            .set(Way::ToClient, Flow { bytes_per_second: Some(SLOW_BYTES_PER_SECOND), ..Flow::default() });
    }

    fn assert_sent_once(&self, payload_bytes: usize) {
        let received = self.link.stats().to_client;
        assert!(received * 100 <= payload_bytes as u64 * 105, "{received} bytes for {payload_bytes}");
    }
}

/// Receives and acknowledges `count` batches of one record. Returns their ids, and the number of round trips.
async fn consume(consumer: &Consumer, count: usize) -> (Vec<RecordId>, u32) {
    let (mut ids, mut began) = (Vec::new(), None);
    while ids.len() < count {
        let batch = soon(consumer.next_batch()).await.unwrap().unwrap();
        began.get_or_insert_with(Instant::now);
        assert_eq!(batch.decoded().unwrap().len(), 1);
        ids.extend_from_slice(batch.ids());
        consumer.ack_batch(&batch).unwrap();
    }
    (ids, began.unwrap().elapsed().div_duration_f64(ROUND_TRIP) as u32)
}

#[simulated_test]
async fn singly_appended_records_are_merged_and_not_limited_to_a_hundred_per_round_trip() {
    let mut remote = Remote::new().await;
    remote.subscribe(SubscriptionOptions::new()).await;
    let appended = remote.append_singly(4000, 1).await;
    remote.make_distant();
    let consumer = remote.client(5000).await.consumer("sub").start().await.unwrap();
    let (ids, round_trips) = consume(&consumer, appended.len()).await;
    assert_eq!(ids, appended);
    assert!(round_trips < 30, "{round_trips} round trips");
    // A record takes 21 bytes, and a message of its own would add 45.
    let bytes = remote.link.stats().to_client / appended.len() as u64;
    assert!(bytes < 45, "{bytes} bytes per record");
}

#[simulated_test]
async fn an_explicit_prefetch_limit_holds_for_a_fast_application() {
    let mut remote = Remote::new().await;
    remote.subscribe(SubscriptionOptions::new()).await;
    remote.append_singly(1000, 1).await;
    let consumer = remote.client(5000).await.consumer("sub").prefetch_batches(100).start().await.unwrap();
    consume(&consumer, 500).await;
    eventually("prefetching", GRACE, async || consumer.stats().buffered_batches >= 100).await;
    tokio::time::sleep(ROUND_TRIP).await;
    assert_eq!(consumer.stats().buffered_batches, 100);
}

#[simulated_test]
async fn under_strict_order_all_keys_advance_in_each_round_trip() {
    let mut remote = Remote::new().await;
    remote.subscribe(SubscriptionOptions::new().strict_order(true)).await;
    let appended = remote.append_singly(4000, 1000).await;
    remote.make_distant();
    let consumer = remote.client(5000).await.consumer("sub").start().await.unwrap();
    let (mut ids, round_trips) = consume(&consumer, appended.len()).await;
    ids.sort_unstable();
    assert_eq!(ids, appended);
    assert!(round_trips < 30, "{round_trips} round trips");
}

#[simulated_test]
async fn the_prefetched_records_of_a_crashed_worker_cost_no_round_trip_each() {
    let mut remote = Remote::new().await;
    remote.subscribe(SubscriptionOptions::new().dead_letter("dead", 5)).await;
    let appended = remote.append_singly(100, 1).await;
    let crashed =
        remote.client(5000).await.consumer("sub").lease(Duration::from_secs(1)).start().await.unwrap();
    eventually("prefetching", GRACE, async || crashed.stats().buffered_batches == 100).await;
    remote.link.freeze();
    let _frozen = std::mem::replace(&mut remote.link, Link::to(remote.node.address()));
    remote.make_distant();
    let consumer = remote.client(5000).await.consumer("sub").start().await.unwrap();
    let (ids, round_trips) = consume(&consumer, appended.len()).await;
    assert_eq!(ids, appended);
    assert!(round_trips < 30, "{round_trips} round trips");
}

#[simulated_test]
async fn a_handler_keeps_its_lease_while_a_large_batch_crosses_a_slow_link() {
    let mut remote = Remote::new().await;
    remote.subscribe(SubscriptionOptions::new().strict_order(true)).await;
    remote.append_singly(1, 1).await;
    let payload = remote.append_large().await;
    remote.make_slow();
    let builder = remote.client(5000).await.consumer("sub").lease(Duration::from_secs(3));
    let (consumer, (calls, mut called)) = (builder.start().await.unwrap(), unbounded_channel());
    let handler = move |record: ReceivedRecord, context: HandlerContext| {
        calls.send((record.payload, context.clone())).unwrap();
        async move {
            context.cancelled().await;
            Err::<(), _>("cancelled")
        }
    };
    let (running, options) = (consumer.clone(), hstreamdb::RunOptions::new().concurrency(2));
    tokio::spawn(async move { running.run_records_with(options, handler).await });
    let (_, first) = soon(called.recv()).await.unwrap();
    assert!(soon(called.recv()).await.unwrap().0 == payload, "the second call has the large record");
    assert!(!first.is_cancelled());
    assert_eq!(consumer.stats().reconnects, 0);
    remote.assert_sent_once(LARGE_BYTES);
}

#[simulated_test]
async fn a_reader_does_not_reconnect_while_its_probe_waits_behind_a_large_batch() {
    let mut remote = Remote::new().await;
    let payload = remote.append_large().await;
    remote.make_slow();
    let builder = remote.client(2000).await.shard_reader("s", remote.shard).from(Offset::Earliest);
    let reader = builder.set("probe_interval_ms", 500).unwrap().open().await.unwrap();
    let batch = soon(reader.next_batch()).await.unwrap().unwrap();
    assert!(batch.decoded().unwrap()[0].payload == payload);
    remote.assert_sent_once(LARGE_BYTES);
}

#[simulated_test]
async fn a_poll_does_not_time_out_while_its_response_arrives() {
    let mut remote = Remote::new().await;
    let payload = remote.append_large().await;
    remote.make_slow();
    let builder = remote.client(2000).await.polled_reader("s", remote.shard).from(Offset::Earliest);
    let reader = builder.set("timeout_ms", 100).unwrap().open().await.unwrap();
    let batches = soon(reader.read(10)).await.unwrap();
    assert!(batches[0].decoded().unwrap()[0].payload == payload);
    remote.assert_sent_once(LARGE_BYTES);
}
