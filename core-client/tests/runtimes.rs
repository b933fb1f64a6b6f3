//! Tests of a client that is used from several runtimes, or outside any runtime.

use crate::node_under_test::{TestNode, client_builder, connect_to, soon};
use futures::{executor::block_on, future::try_join_all};
use hstream_testkit::{HANG_TIMEOUT, eventually_blocking};
use hstreamdb::{ConsumerState, Record, StartFrom, StreamOptions, SubscriptionOptions, WhenFull};
use std::{convert::Infallible, sync::mpsc, thread, time::Duration};
use tokio::runtime::{Builder, Runtime};

fn runtime() -> Runtime {
    Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap()
}

/// A runtime with a node, which keeps serving.
fn node() -> (Runtime, TestNode) {
    let runtime = runtime();
    let node = runtime.block_on(TestNode::start());
    (runtime, node)
}

/// Simulates tests that share a client but have separate runtimes. The first runtime to shut down drops its tasks.
#[test]
fn a_shared_client_outlives_the_runtime_that_it_was_made_in() {
    let (_serving, node) = node();
    let url = format!("hstream://{}", node.address());
    for round in 0..5 {
        let first = runtime();
        let client = first.block_on(async {
            let client = client_builder()
                .url(&url)
                .discovery_interval(Duration::from_millis(10))
                .unwrap()
                .connect()
                .await;
            let client = client.unwrap();
            client.create_stream(&format!("s{round}"), StreamOptions::new()).await.unwrap();
            client.append(&format!("s{round}"), Record::raw("first")).await.unwrap();
            client
        });
        let second = runtime();
        let (ready, is_ready) = mpsc::channel();
        let other = client.clone();
        let calls = second.spawn(async move {
            let work = (0..40).map(|number| {
                let (client, ready) = (other.clone(), ready.clone());
                async move {
                    let stream = format!("s{round}-{number}");
                    client.create_stream(&stream, StreamOptions::new()).await?;
                    ready.send(()).unwrap();
                    client.append(&stream, Record::raw("x")).await?;
                    client.append(&format!("s{round}"), Record::raw("x")).await
                }
            });
            try_join_all(work).await
        });
        is_ready.recv_timeout(HANG_TIMEOUT).unwrap();
        first.shutdown_timeout(Duration::ZERO);
        second.block_on(soon(calls)).unwrap().unwrap();
        let refreshes = || client.metrics().get("discovery_refreshes").unwrap();
        let before = refreshes();
        eventually_blocking("the node list is refreshed in the background", HANG_TIMEOUT, || {
            refreshes() > before + 2
        });
    }
}

#[test]
fn every_call_works_outside_of_a_runtime() {
    let (_serving, node) = node();
    let url = format!("hstream://{}", node.address());
    let calls = thread::spawn(move || block_on(use_everything(&url)));
    eventually_blocking("all calls end", HANG_TIMEOUT, || calls.is_finished());
    calls.join().unwrap();
}

async fn use_everything(url: &str) {
    let client = connect_to(url).await.unwrap();
    client.create_stream("s", StreamOptions::new()).await.unwrap();
    assert!(client.stream_exists("s").await.unwrap());
    client.refresh_nodes().await.unwrap();
    client.reconnect().await.unwrap();
    client.append("s", Record::raw("x")).await.unwrap();
    let producer = client
        .producer("s")
        .when_full(WhenFull::WaitTimeout(HANG_TIMEOUT))
        .flow_control_records(1)
        .build()
        .await
        .unwrap();
    for _ in 0..3 {
        let _receipt = producer.append(Record::raw("x")).await.unwrap();
    }
    producer.flush().await.unwrap();
    producer.close(HANG_TIMEOUT).await.unwrap();

    let reader = client.stream_reader("s").timeout(HANG_TIMEOUT).open().await.unwrap();
    assert!(reader.next_batch().await.unwrap().is_some());
    reader.close();
    let shard = client.list_shards("s").await.unwrap()[0].id;
    let polled = client.polled_reader("s", shard).open().await.unwrap();
    assert!(!polled.read(1).await.unwrap().is_empty());
    polled.close().await.unwrap();

    let options = SubscriptionOptions::new().offset(StartFrom::Earliest);
    client.create_subscription("c", "s", options).await.unwrap();
    let consumer = client.consumer("c").start().await.unwrap();
    let batch = consumer.next_batch().await.unwrap().unwrap();
    consumer.ack_batch(&batch).unwrap();
    consumer.flush_acks().await.unwrap();
    let stopping = consumer.clone();
    let running = consumer.run(move |_, _| {
        stopping.stop_delivery();
        async { Ok::<_, Infallible>(()) }
    });
    running.await.unwrap();
    consumer.stop(HANG_TIMEOUT).await.unwrap();
    assert_eq!(consumer.state(), ConsumerState::Closed);
    client.close(HANG_TIMEOUT).await.unwrap();
}

#[test]
fn with_own_threads_producers_and_consumers_outlive_the_first_runtime() {
    let (_serving, node) = node();
    let (_client, producer, consumer) = runtime().block_on(async {
        let client =
            client_builder().url(format!("hstream://{}", node.address())).own_threads(true).await.unwrap();
        client.create_stream("s", StreamOptions::new()).await.unwrap();
        client.create_subscription("c", "s", SubscriptionOptions::new()).await.unwrap();
        (client.clone(), client.producer("s").await.unwrap(), client.consumer("c").await.unwrap())
    });
    runtime().block_on(soon(async {
        let id = producer.append(Record::raw("x")).await.unwrap().await.unwrap();
        assert_eq!(consumer.next_batch().await.unwrap().unwrap().ids(), [id]);
    }));
}
