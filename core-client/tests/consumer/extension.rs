//! Tests of the extension of the ack deadline while a handler runs.

use super::queue::{Queue, TIMEOUT, limit};
use super::{GRACE, soon};
use hstream_testkit::simulated_test;
use hstreamdb::{Consumer, RunOptions};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::sleep;

/// Runs a handler that takes more than twice the ack timeout of 2 s. The receiver reports each call.
fn run_slowly(consumer: &Consumer, options: RunOptions, per_record: bool) -> UnboundedReceiver<()> {
    let (consumer, (called, calls)) = (consumer.clone(), unbounded_channel());
    let work = move || {
        let result = called.send(());
        async move {
            sleep(9 * TIMEOUT / 2).await;
            result
        }
    };
    tokio::spawn(async move {
        if per_record {
            consumer.run_records_with(options, move |_, _| work()).await
        } else {
            consumer.run_with(options, move |_, _| work()).await
        }
    });
    calls
}

async fn queue() -> Queue {
    Queue::new(1, limit(1).ack_timeout_secs(2)).await
}

#[simulated_test]
async fn a_slow_batch_handler_keeps_its_records_and_its_shard() {
    let mut queue = queue().await;
    let ids = queue.append(1, 3).await;
    let mut calls = run_slowly(&queue.consumer(0).await, RunOptions::new(), false);
    soon(calls.recv()).await;
    let other = queue.consumer(0).await;
    assert_eq!(queue.dead_letters(&ids).await, []);
    assert_eq!((calls.len(), other.stats().buffered_batches), (0, 0));
}

#[simulated_test]
async fn the_extension_continues_while_a_stop_waits_for_the_handler() {
    let mut queue = queue().await;
    let ids = queue.append(1, 1).await;
    let consumer = queue.consumer(0).await;
    let mut calls = run_slowly(&consumer, RunOptions::new(), true);
    soon(calls.recv()).await;
    assert!(consumer.stop(2 * GRACE).await.unwrap().clean);
    assert_eq!(queue.dead_letters(&ids).await, []);
}

#[simulated_test]
async fn a_handler_that_outlasts_the_limit_loses_its_record() {
    let mut queue = queue().await;
    let ids = queue.append(1, 1).await;
    let _calls = run_slowly(&queue.consumer(0).await, RunOptions::new().max_ack_extension(TIMEOUT), true);
    assert_eq!(queue.dead_letters(&ids).await, ids);
}
