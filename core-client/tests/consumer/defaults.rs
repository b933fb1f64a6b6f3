//! Tests of workers without options.

use super::job_queues::work;
use super::queue::Queue;
use super::{receive, soon};
use crate::logs::Written;
use crate::node_under_test::client_builder;
use hstream_testkit::{Link, simulated_test};
use hstreamdb::{Consumer, HandlerResult, Order, RunOptions, SubscriptionOptions};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);

/// Starts a consumer that reaches the node at `address`.
async fn consumer_through(queue: &Queue, address: SocketAddr) -> Consumer {
    let mapping = vec![(queue.node.address().to_string(), address.to_string())];
    let builder = client_builder().url(format!("hstream://{address}")).set("host_mapping", mapping).unwrap();
    let client = builder.connect().await.unwrap();
    client.consumer("sub").start().await.unwrap()
}

async fn consumer(queue: &Queue) -> Consumer {
    queue.client.consumer("sub").start().await.unwrap()
}

#[simulated_test]
async fn a_failed_record_returns_after_a_growing_delay_that_the_log_announces() {
    let with_backoff = SubscriptionOptions::new().backoff_base_ms(3000).backoff_max_ms(3000);
    for (options, delays) in [(SubscriptionOptions::new(), [1, 2, 4, 8]), (with_backoff, [3; 4])] {
        let (written, _listening) = Written::capture();
        let queue = Queue::new(1, options).await;
        let id = queue.client.append("s", hstreamdb::Record::raw("no key")).await.unwrap();
        let mut calls = work(consumer(&queue).await, RunOptions::new());
        let mut call = soon(calls.recv()).await.unwrap();
        for seconds in delays {
            let failed_at = Instant::now();
            drop(call);
            call = soon(calls.recv()).await.unwrap();
            assert_eq!(failed_at.elapsed().as_secs(), seconds);
        }
        call.succeed.send(()).unwrap();
        let mut lines = written.lines();
        lines.retain(|line| line.contains("::handler::") || line.contains("::notices"));
        assert_eq!(lines.len(), 5, "{lines:#?}");
        for (line, seconds) in lines.iter().zip(delays) {
            assert!(line.contains(&format!("next delivery in about {seconds} s")), "{line}");
        }
        assert!(lines[4].contains(&format!("record {id} keeps failing")), "{lines:#?}");
    }
}

#[simulated_test]
async fn the_log_says_if_a_failed_record_holds_back_its_key() {
    for (key, order, is_named) in
        [("k", Order::Key, true), ("", Order::Key, false), ("k", Order::None, false)]
    {
        let (written, _listening) = Written::capture();
        let queue = Queue::new(1, SubscriptionOptions::new().order(order)).await;
        queue.client.append("s", hstreamdb::Record::raw("paid").with_key(key)).await.unwrap();
        let mut calls = work(consumer(&queue).await, RunOptions::new());
        drop(soon(calls.recv()).await.unwrap());
        soon(calls.recv()).await.unwrap().succeed.send(()).unwrap();
        let line = written.lines().into_iter().find(|line| line.contains("nacked")).unwrap();
        assert_eq!(line.contains("later records of its key wait"), is_named, "{line}");
    }
}

#[simulated_test]
async fn a_pulled_record_backs_off_unless_its_nack_has_a_delay() {
    let mut queue = Queue::new(1, SubscriptionOptions::new()).await;
    queue.append(1, 1).await;
    let consumer = consumer(&queue).await;
    let ids = receive(&consumer, 1).await;
    for (delay, seconds) in [(None, 1), (Some(Duration::ZERO), 0), (None, 4)] {
        let began = Instant::now();
        consumer.nack(&ids, delay).unwrap();
        assert_eq!(receive(&consumer, 1).await, ids);
        assert_eq!(began.elapsed().as_secs(), seconds);
    }
}

#[simulated_test]
async fn a_started_record_outlasts_a_lost_connection_and_moves_with_the_lease() {
    let mut queue = Queue::new(1, SubscriptionOptions::new()).await;
    queue.append(1, 1).await;
    let link = Link::to(queue.node.address());
    let mut calls = work(consumer_through(&queue, link.address()).await, RunOptions::new());
    let call = soon(calls.recv()).await.unwrap();
    let mut others = work(consumer(&queue).await, RunOptions::new());
    sleep(SECOND).await;
    link.go_down().await;
    sleep(SECOND).await;
    link.come_back().await;
    assert!(timeout(10 * SECOND, others.recv()).await.is_err());
    assert!(!call.context.is_cancelled());

    link.go_down().await;
    let moved = timeout(6 * SECOND, others.recv()).await.unwrap().unwrap();
    assert_eq!(moved.context.delivery_count(), Some(2));
    assert!(call.context.is_cancelled());
}

#[simulated_test]
async fn concurrent_record_handlers_keep_the_order_of_keys_unless_the_subscription_has_none() {
    let keys = ["", "", "a", "a", "b"];
    for (options, expected, warns) in [
        (SubscriptionOptions::new(), &["", "a", "b"][..], true),
        (SubscriptionOptions::new().order(Order::None), &keys[..], false),
        (SubscriptionOptions::new().shared(true), &keys[..], false),
    ] {
        let (written, _listening) = Written::capture();
        let mut queue = Queue::new(1, options).await;
        queue.node.append("s", queue.shards[0], &keys.map(|key| (key, Vec::new()))).await;
        let mut calls = work(consumer(&queue).await, RunOptions::new().concurrency(8));
        sleep(SECOND).await;
        let running = Vec::from_iter(std::iter::from_fn(|| calls.try_recv().ok()).map(|call| call.key));
        assert_eq!(running, expected);
        assert_eq!(written.lines().iter().any(|line| line.contains("without a key")), warns);
    }
}

#[simulated_test]
async fn concurrent_batch_handlers_keep_the_order_of_shards() {
    let mut queue = Queue::new(1, SubscriptionOptions::new()).await;
    for key in ["a", "b"] {
        queue.node.append("s", queue.shards[0], &[(key, Vec::new())]).await;
    }
    let (consumer, began) = (consumer(&queue).await, Instant::now());
    let run = consumer.run_with(RunOptions::new().concurrency(8).until_caught_up(true), |_, _| async {
        sleep(SECOND).await;
        HandlerResult::Ok(())
    });
    soon(run).await.unwrap();
    assert_eq!(began.elapsed().as_secs(), 2);
}
