//! Tests of work distribution among the handlers of one consumer, and among consumers.

use super::{GRACE, TestNode, receive, soon};
use hstream_testkit::{eventually, simulated_test};
use hstreamdb::{ErrorKind, ReceivedBatch, RunOptions, StartFrom, SubscriptionOptions};
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};
use tokio::sync::Barrier;

/// The backlog exceeds the prefetch limit, and there is one handler per shard. Each call waits until all handlers are
/// running.
#[simulated_test]
async fn a_backlog_of_many_shards_keeps_all_handlers_at_work() {
    const SHARDS: usize = 8;
    const BATCHES: usize = 30;
    let mut node = TestNode::start().await;
    let shards = node.stream("s", SHARDS as u32).await;
    node.subscription("sub", "s").await;
    for &shard in &shards {
        node.append_batches("s", shard, BATCHES as u32, 1).await;
    }
    let consumer = node.client().await.consumer("sub").start().await.unwrap();
    let (together, handled) = (Arc::new(Barrier::new(SHARDS)), Arc::new(AtomicUsize::new(0)));
    let count = handled.clone();
    let handler = move |_: ReceivedBatch, _| {
        let (together, count) = (together.clone(), count.clone());
        async move {
            together.wait().await;
            count.fetch_add(1, Ordering::SeqCst);
            Ok::<_, Infallible>(())
        }
    };
    let run = consumer.run_with(RunOptions::new().concurrency(SHARDS), handler);
    let done = eventually("every batch", 2 * GRACE, || async {
        (handled.load(Ordering::SeqCst) == SHARDS * BATCHES).then_some(())
    });
    tokio::select! {
        result = run => panic!("it ended: {result:?}"),
        () = done => {}
    }
}

/// A byte limit such as the HTTP/2 window would let all of these batches through.
#[simulated_test]
async fn batches_beyond_a_slow_consumers_prefetch_go_to_another() {
    const BATCHES: usize = 60;
    let mut node = TestNode::start().await;
    let shards = node.stream("s", 2).await;
    node.subscription("sub", "s").await;
    for &shard in &shards {
        node.append_batches("s", shard, BATCHES as u32, 1).await;
    }
    let client = node.client().await;
    let slow = client.consumer("sub").prefetch_batches(2).start().await.unwrap();
    let held = receive(&slow, 1).await;
    eventually("filling its buffer", GRACE, || async { (slow.stats().buffered_batches == 2).then_some(()) })
        .await;
    // The new consumer gets one of the shards. Three batches were taken or prefetched, and a few may be in flight.
    let other = client.consumer("sub").start().await.unwrap();
    let got = receive(&other, BATCHES - 6).await;
    assert_eq!(got.iter().map(|id| id.shard_id).collect::<BTreeSet<_>>().len(), 1);
    assert!(!got.contains(&held[0]));
    // The limit does not block delivery permanently.
    slow.ack(&held).unwrap();
    for _ in 0..BATCHES / 2 {
        let more = receive(&slow, 1).await;
        slow.ack(&more).unwrap();
    }
}

/// Each record is delivered only after the previous one is acknowledged, so batching acknowledgements only adds delay.
/// At 100 ms per record the test would time out.
#[simulated_test]
async fn acks_are_sent_at_once_when_the_ack_window_is_full() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    let ids = node.append_batches("s", shard, 250, 1).await;
    let client = node.client().await;
    let options = SubscriptionOptions::new().offset(StartFrom::Earliest).max_unacked_records(1);
    client.create_subscription("sub", "s", options).await.unwrap();
    let consumer = client.consumer("sub").start().await.unwrap();
    let one_by_one = async {
        for id in &ids {
            assert_eq!(receive(&consumer, 1).await, [*id]);
            consumer.ack(&[*id]).unwrap();
        }
    };
    soon(one_by_one).await;
}

#[simulated_test]
async fn a_batch_and_its_acker_keep_no_consumer_attached() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.subscription("sub", "s").await;
    let ids = node.append_batches("s", shard, 3, 1).await;
    let client = node.client().await;
    let consumer = client.consumer("sub").start().await.unwrap();
    let kept = soon(consumer.next_batch()).await.unwrap().unwrap();
    let acker = consumer.acker();
    acker.ack_batch(&kept).unwrap();
    drop(consumer);
    // The consumer flushes its acknowledgements, and the other records are redelivered immediately.
    let next = client.consumer("sub").start().await.unwrap();
    assert_eq!(receive(&next, 2).await, ids[1..]);
    let error = eventually("its end", GRACE, || async { acker.ack_batch(&kept).err() }).await;
    assert_eq!((error.kind(), error.resource()), (ErrorKind::Closed, Some("sub")));
}
