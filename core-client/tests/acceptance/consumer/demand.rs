//! Point 18: backpressure reaches the server with pull, stream and credit-based delivery.

use super::*;
use crate::node_under_test::client_builder;
use futures::StreamExt as _;
use hstream_testkit::{Link, simulated_test};
use hstreamdb::{Error, ReceivedBatch, bindings::ConsumerSink};

#[simulated_test]
async fn p18_slow_application_applies_backpressure_to_the_server() {
    const BATCH: u64 = 500_000;
    const BATCHES: u64 = 60;
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.subscription("sub", "s").await;
    for _ in 0..BATCHES {
        node.append("s", shard, &[("k", vec![7; BATCH as usize])]).await;
    }
    // The bound is the prefetch size, one batch and the HTTP/2 window. The window is the prefetch size clamped to
    // between 64 KiB and 2 MiB.
    for (prefetch, window) in [(1 << 20, 1 << 20), (4 << 20, 2 << 20), (1, 64 << 10)] {
        let link = Link::to(node.address());
        let mapped = (node.address().to_string(), link.address().to_string());
        let builder = client_builder().url(link.url());
        let client = builder.set("host_mapping", vec![mapped]).unwrap().connect().await.unwrap();
        let id = format!("sub-{prefetch}");
        node.subscription(&id, "s").await;
        let consumer = client.consumer(&id).prefetch_bytes(prefetch).start().await.unwrap();
        // Allow for other responses and for HTTP/2 and gRPC framing.
        let slack = 100_000;
        let bound = prefetch as u64 + BATCH + window + slack;
        let mut taken = 0;
        eventually("filling the buffer", GRACE, || async {
            (consumer.stats().buffered_bytes >= prefetch).then_some(())
        })
        .await;
        let check = |taken: u64| {
            let sent = link.stats().to_client;
            assert!(
                sent <= taken * (BATCH + 1000) + bound,
                "{sent} sent, {taken} taken, prefetch {prefetch}"
            );
            let stats = consumer.stats();
            assert!(stats.buffered_bytes as u64 <= prefetch as u64 + BATCH + 1000, "{stats:?}");
        };
        // Long enough for a server without backpressure to send all 30 MB.
        for _ in 0..50 {
            check(0);
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        while taken < BATCHES {
            check(taken);
            soon(consumer.next_batch()).await.unwrap().unwrap();
            taken += 1;
        }
    }
}

#[simulated_test]
async fn p18_batches_are_a_stream_that_ends_with_the_consumer() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.subscription("sub", "s").await;
    let ids = node.append_batches("s", shard, 5, 2).await;
    let consumer = node.client().await.consumer("sub").start().await.unwrap();
    // Dropping a stream after polling it loses no records.
    let first = soon(consumer.batches().next()).await.unwrap().unwrap();
    let mut batches = consumer.batches();
    let mut seen = first.ids().to_vec();
    while seen.len() < 10 {
        let batch = soon(batches.next()).await.unwrap().unwrap();
        consumer.acker().ack_batch(&batch).unwrap();
        seen.extend_from_slice(batch.ids());
    }
    assert_eq!(seen, ids);
    consumer.acker().ack_batch(&first).unwrap();
    assert!(soon(consumer.stop(GRACE)).await.unwrap().clean);
    assert!(soon(batches.next()).await.is_none());
    assert!(consumer.acker().ack(&ids).is_err());
}

#[derive(Default)]
struct Sink {
    batches: Mutex<Vec<ReceivedBatch>>,
    events: Mutex<Vec<&'static str>>,
    closed: Mutex<Vec<Option<Error>>>,
}

impl ConsumerSink for Sink {
    fn batch(&self, batch: ReceivedBatch) {
        self.batches.lock().unwrap().push(batch);
    }

    fn event(&self, event: ConsumerEvent) {
        self.events.lock().unwrap().push(event.name());
    }

    fn closed(&self, reason: Option<Error>) {
        self.closed.lock().unwrap().push(reason);
    }
}

#[simulated_test]
async fn p18_sink_gets_only_granted_batches_and_is_closed_once() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.subscription("sub", "s").await;
    node.append_batches("s", shard, 10, 1).await;
    let sink = Arc::new(Sink::default());
    let client = node.client().await;
    let consumer = client.consumer("sub").start_with_sink(sink.clone()).await.unwrap();
    let received = || sink.batches.lock().unwrap().len();
    consumer.grant(2);
    consumer.grant(1);
    eventually("three granted batches", GRACE, || async { (received() == 3).then_some(()) }).await;
    eventually("buffering the rest", GRACE, || async {
        (consumer.stats().buffered_batches == 7).then_some(())
    })
    .await;
    assert_eq!(received(), 3, "no more than was granted");
    consumer.grant(100);
    eventually("all batches", GRACE, || async { (received() == 10).then_some(()) }).await;
    let ids: Vec<_> = sink.batches.lock().unwrap().iter().flat_map(|batch| batch.ids().to_vec()).collect();
    consumer.ack(&ids).unwrap();
    assert!(soon(consumer.stop(GRACE)).await.unwrap().clean);
    eventually("the end", GRACE, || async { (!sink.closed.lock().unwrap().is_empty()).then_some(()) }).await;
    let closed = sink.closed.lock().unwrap();
    assert!(closed.len() == 1 && closed[0].is_none(), "{closed:?}");
    assert_eq!(sink.events.lock().unwrap()[..], ["connected"]);
}

#[simulated_test]
async fn p18_sink_without_credit_is_still_closed() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.subscription("sub", "s").await;
    node.append_batches("s", shard, 2, 1).await;
    let sink = Arc::new(Sink::default());
    let client = node.client().await;
    // Without a lease, the buffer outlasts its session.
    let consumer = client.consumer("sub").lease(Duration::ZERO).start_with_sink(sink.clone()).await.unwrap();
    let state = |wanted| {
        let consumer = &consumer;
        async move { (consumer.stats().buffered_batches == 2 && consumer.state() == wanted).then_some(()) }
    };
    eventually("buffering", GRACE, || state(ConsumerState::Connected)).await;
    client.delete_subscription("sub", true).await.unwrap();
    eventually("the loss of the subscription", GRACE, || state(ConsumerState::Closed)).await;
    assert!(sink.closed.lock().unwrap().is_empty(), "what is buffered is still to be had");
    soon(consumer.stop(GRACE)).await.unwrap();
    eventually("the end", GRACE, || async { (!sink.closed.lock().unwrap().is_empty()).then_some(()) }).await;
    let closed = sink.closed.lock().unwrap();
    assert!(closed.len() == 1 && closed[0].is_some(), "{closed:?}");
}
