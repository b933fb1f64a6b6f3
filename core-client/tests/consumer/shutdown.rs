//! Tests of graceful shutdown: draining, signals, and closing a client whose handlers still append.

use super::queue::{Queue, limit};
use super::{GRACE, receive, soon};
use crate::node_under_test::connect_to;
use hstream_testkit::{HANG_TIMEOUT, eventually, simulated_test};
use hstreamdb::{ConsumerState, HandlerContext, ReceivedRecord, Record};
use std::process::{Command, Stdio};
use std::time::Duration;
use tokio::sync::mpsc::unbounded_channel;
use tokio::time::sleep;

/// The variable that makes the test program act as a service. Its value is the server's URL.
const SERVICE_URL: &str = "HSTREAM_TEST_SERVICE_URL";

async fn queue() -> Queue {
    Queue::new(1, limit(2).ack_timeout_secs(600)).await
}

#[simulated_test]
async fn a_drained_consumer_ends_the_loop_but_accepts_acknowledgements() {
    let mut queue = queue().await;
    let ids = queue.append(3, 1).await;
    let consumer = queue.consumer(3).await;
    let batch = soon(consumer.next_batch()).await.unwrap().unwrap();
    consumer.drain(Duration::from_secs(600));
    assert!(soon(consumer.next_batch()).await.unwrap().is_none());
    sleep(Duration::from_millis(100)).await;
    consumer.ack_batch(&batch).unwrap();
    assert!(soon(consumer.stop(GRACE)).await.unwrap().clean);
    let next = soon(queue.consumer(0).await.next_batch()).await.unwrap().unwrap();
    assert_eq!((next.ids(), next.delivery_count()), (&ids[1..2], Some(1)));
}

#[simulated_test]
async fn a_drain_stops_the_consumer_at_its_timeout() {
    let mut queue = queue().await;
    queue.append(1, 1).await;
    let stuck = queue.consumer(0).await;
    let itself = stuck.clone();
    let run = stuck.run(move |_, _| {
        itself.drain(Duration::from_secs(1));
        std::future::pending::<hstreamdb::Result<()>>()
    });
    soon(run).await.unwrap();
    assert_eq!(stuck.stop(GRACE).await.unwrap().unfinished_handlers, 1);

    let idle = queue.consumer(0).await;
    idle.drain(Duration::from_millis(200));
    eventually("the stop", GRACE, || async { (idle.state() == ConsumerState::Closed).then_some(()) }).await;
}

#[simulated_test]
async fn a_closing_client_keeps_its_producers_open_for_running_handlers() {
    let mut queue = queue().await;
    let ids = queue.append(1, 2).await;
    let (client, (called, mut calls)) = (queue.node.client().await, unbounded_channel());
    let producer = client.producer("dead").build().await.unwrap();
    let consumer = client.consumer("sub").start().await.unwrap();
    let handler = move |_, context: HandlerContext| {
        let producer = producer.clone();
        called.send(()).unwrap();
        async move {
            context.stopping().await;
            sleep(Duration::from_millis(100)).await;
            producer.append(Record::raw("result")).await?.await.map(drop)
        }
    };
    let run = tokio::spawn(async move { consumer.run_records(handler).await });
    soon(calls.recv()).await;
    client.close(GRACE).await.unwrap();
    soon(run).await.unwrap().unwrap();
    assert_eq!(receive(&queue.consumer(0).await, 1).await, ids[1..]);
}

/// Fails on the first record, and finishes the second only after a signal.
async fn serve(url: &str) -> hstreamdb::Result<()> {
    let client = connect_to(url).await?;
    let consumer = client.consumer("sub").start().await?;
    consumer.stop_on_signal(HANG_TIMEOUT)?;
    let handler = move |record: ReceivedRecord, context: HandlerContext| {
        let client = client.clone();
        async move {
            if record.id.batch_index == 0 {
                return Err("no such customer".to_owned());
            }
            client.append("dead", Record::raw("working")).await.map_err(|error| error.to_string())?;
            context.stopping().await;
            sleep(Duration::from_millis(100)).await;
            Ok(())
        }
    };
    consumer.run_records(handler).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_service_prints_its_failures_and_finishes_its_handler_on_sigterm() {
    if let Ok(url) = std::env::var(SERVICE_URL) {
        return tokio::time::timeout(HANG_TIMEOUT, serve(&url)).await.unwrap().unwrap();
    }
    let mut queue = queue().await;
    let ids = queue.append_keys(3).await;
    let service = Command::new(std::env::current_exe().unwrap())
        .arg("a_service_prints_its_failures_and_finishes_its_handler_on_sigterm")
        .env(SERVICE_URL, format!("hstream://{}", queue.node.address()))
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let progress = queue.client.stream_reader("dead").open().await.unwrap();
    soon(progress.next_batch()).await.unwrap();
    assert!(
        Command::new("sh").arg("-c").arg(format!("kill -TERM {}", service.id())).status().unwrap().success()
    );
    let output = soon(tokio::task::spawn_blocking(|| service.wait_with_output())).await.unwrap().unwrap();
    let log = String::from_utf8(output.stderr).unwrap();
    let failure = format!("the handler failed on record {}: no such customer (attempt 1, ", ids[0]);
    assert_eq!((output.status.code(), log.lines().count()), (Some(0), 1), "{log}");
    assert!(log.starts_with(&format!("hstreamdb: subscription \"sub\": {failure}")), "{log}");
    assert!(log.ends_with("; later records of its key wait)\n"), "{log}");

    let mut left = receive(&queue.consumer(0).await, 2).await;
    left.sort();
    assert_eq!(left, [ids[0], ids[2]]);
}
