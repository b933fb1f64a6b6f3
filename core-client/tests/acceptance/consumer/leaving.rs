//! Point 4: a stop ends delivery, waits for handlers, sends acknowledgements and waits for the server to end
//! the call.

use super::*;
use hstream_testkit::simulated_test;
use hstreamdb::{ConsumerState, ReceivedBatch};
use std::convert::Infallible;
use tokio::sync::Semaphore;
use tokio::time::Instant;

#[simulated_test]
async fn p04_stop_waits_for_handlers_and_flushes_their_acks() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    let client = node.client().await;
    subscription(&client, "sub", 600).await;
    let ids = node.append_batches("s", shard, 6, 2).await;
    // Neither the count nor the age limit is reached, so stopping must flush the acknowledgements.
    let builder = client.consumer("sub").ack_max_records(1_000_000).ack_max_age(Duration::from_secs(3600));
    let consumer = builder.start().await.unwrap();
    let gate = Arc::new(Semaphore::new(0));
    let (handled, gate_of_handler) = (Arc::new(Mutex::new(Vec::new())), gate.clone());
    let seen = handled.clone();
    let run = tokio::spawn({
        let consumer = consumer.clone();
        async move {
            consumer
                .run(move |batch: ReceivedBatch, _| {
                    let (gate, seen) = (gate_of_handler.clone(), seen.clone());
                    async move {
                        gate.acquire().await.unwrap().forget();
                        seen.lock().unwrap().extend_from_slice(batch.ids());
                        Ok::<_, Infallible>(())
                    }
                })
                .await
        }
    });
    gate.add_permits(1);
    eventually("the second batch in its handler", GRACE, || async {
        let second = handled.lock().unwrap().len() == 2 && consumer.stats().running_handlers == 1;
        (second && consumer.stats().buffered_batches == 4).then_some(())
    })
    .await;
    let stop = tokio::spawn({
        let consumer = consumer.clone();
        async move { consumer.stop(GRACE).await.unwrap() }
    });
    eventually("stopping", GRACE, || async { (consumer.state() == ConsumerState::Stopping).then_some(()) })
        .await;
    assert!(!stop.is_finished() && consumer.stats().running_handlers == 1);
    gate.add_permits(100);
    let report = soon(stop).await.unwrap();
    assert_eq!((report.clean, report.unsent_acks, report.unfinished_handlers), (true, 0, 0));
    soon(run).await.unwrap().unwrap();
    assert_eq!(*handled.lock().unwrap(), ids[..4], "nothing is begun after the stop");
    // The next consumer gets exactly the records whose handling had not started.
    let next = client.consumer("sub").start().await.unwrap();
    assert_eq!(receive(&next, 8).await, ids[4..]);
}

#[simulated_test]
async fn p04_a_handler_that_hangs_is_given_up_in_time() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    let client = node.client().await;
    subscription(&client, "sub", 600).await;
    let ids = node.append_batches("s", shard, 1, 3).await;
    let consumer = client.consumer("sub").start().await.unwrap();
    let run = tokio::spawn({
        let consumer = consumer.clone();
        async move { consumer.run(|_, _| std::future::pending::<Result<(), Infallible>>()).await }
    });
    eventually("the handler", GRACE, || async { (consumer.stats().running_handlers == 1).then_some(()) })
        .await;
    let started = Instant::now();
    let report = soon(consumer.stop(Duration::from_secs(1))).await.unwrap();
    assert!(started.elapsed() < Duration::from_secs(5));
    assert_eq!((report.unsent_acks, report.unfinished_handlers), (0, 1));
    soon(run).await.unwrap().unwrap();
    assert_eq!(consumer.stats().running_handlers, 0, "it was dropped");
    let next = client.consumer("sub").start().await.unwrap();
    assert_eq!(receive(&next, 3).await, ids);
}

#[simulated_test]
async fn p04_handlers_observe_a_stop_and_can_return_early() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    let client = node.client().await;
    subscription(&client, "sub", 600).await;
    node.append_batches("s", shard, 1, 1).await;
    let consumer = client.consumer("sub").start().await.unwrap();
    let run = tokio::spawn({
        let consumer = consumer.clone();
        let handler = |_, context: hstreamdb::HandlerContext| async move {
            context.stopping().await;
            assert!(context.is_stopping());
            Err("left for the next one")
        };
        async move { consumer.run(handler).await }
    });
    eventually("the handler", GRACE, || async { (consumer.stats().running_handlers == 1).then_some(()) })
        .await;
    let report = soon(consumer.stop(Duration::from_secs(3600))).await.unwrap();
    assert_eq!((report.clean, report.unfinished_handlers), (true, 0));
    soon(run).await.unwrap().unwrap();
}

#[simulated_test]
async fn p04_a_leave_is_clean_only_when_the_server_has_ended_the_call() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.subscription("sub", "s").await;
    node.append_batches("s", shard, 1, 3).await;
    let (proxy, client) = through_proxy(&node, Fault::None).await;
    proxy.set(Fault::EndlessConsumers);
    let consumer = client.consumer("sub").start().await.unwrap();
    let ids = receive(&consumer, 3).await;
    consumer.ack(&ids).unwrap();
    let started = Instant::now();
    let report = soon(consumer.stop(Duration::from_millis(500))).await.unwrap();
    assert!(!report.clean, "the server did not confirm the acknowledgements");
    assert!(started.elapsed() >= Duration::from_millis(500) && started.elapsed() < Duration::from_secs(5));
}

/// The server announces its capabilities when it accepts the call. Here the consumer starts to leave before that.
#[simulated_test]
async fn p04_stop_while_disconnected_releases_unacked_records_at_once() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.unordered_subscription("sub", "s").await;
    let ids = node.append_batches("s", shard, 40, 1).await;
    let (proxy, client) = through_proxy(&node, Fault::None).await;
    let consumer = client.consumer("sub").start().await.unwrap();
    assert_eq!(receive(&consumer, 40).await, ids);
    node.stop().await;
    proxy.cut_connections();
    consumer.ack(&ids[5..10]).unwrap();
    let stop = tokio::spawn({
        let consumer = consumer.clone();
        async move { consumer.stop(GRACE * 2).await.unwrap() }
    });
    // The consumer is asked to stop while the server is still down.
    tokio::task::yield_now().await;
    node.start_again().await;
    let report = soon(stop).await.unwrap();
    assert!(report.clean, "{report:?}");
    let next = client.consumer("sub").start().await.unwrap();
    assert_eq!(receive(&next, 35).await, [&ids[..5], &ids[10..]].concat());
}

#[simulated_test]
async fn p04_records_that_come_all_the_time_do_not_hold_up_a_stop() {
    let mut node = TestNode::start().await;
    let shards = node.stream("s", 2).await;
    let (proxy, client) = through_proxy(&node, Fault::None).await;
    subscription(&client, "sub", 600).await;
    let ids = node.append_batches("s", shards[0], 3, 1).await;
    let events = Events::default();
    let consumer = client.consumer("sub").on_event(events.listener()).start().await.unwrap();
    assert_eq!(receive(&consumer, 3).await, ids);
    // The first record holds back the checkpoint, so the checkpoint cannot confirm the others.
    consumer.ack(&ids[1..]).unwrap();
    soon(consumer.flush_acks()).await.unwrap();
    proxy.cut_connections();
    events.reach("connected", 2).await;
    let stop = tokio::spawn(async move { consumer.stop(GRACE).await.unwrap() });
    while !stop.is_finished() {
        node.append_batches("s", shards[1], 1, 1).await;
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let report = stop.await.unwrap();
    assert!(report.clean, "{report:?}");
}
