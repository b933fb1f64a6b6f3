//! Tests that a pause takes effect before the next handler call.

use super::queue::{Queue, TIMEOUT, limit};
use super::{GRACE, receive, soon};
use hstream_testkit::{eventually, simulated_test};
use hstreamdb::{HandlerContext, ReceivedRecord, RunOptions, bindings::admit_handler};
use std::future::ready;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::mpsc::unbounded_channel;
use tokio::time::sleep;

/// The time in which a call that ignored the pause would arrive.
const QUIET: Duration = Duration::from_millis(100);

#[simulated_test]
async fn a_pause_holds_back_the_next_record_and_the_next_retry() {
    let mut queue = Queue::new(1, limit(1).ack_timeout_secs(2)).await;
    let ids = queue.append(1, 3).await;
    let (consumer, (called, mut calls)) = (queue.consumer(0).await, unbounded_channel());
    let (itself, running) = (consumer.clone(), consumer.clone());
    let handler = move |record: ReceivedRecord, context: HandlerContext| {
        let call = (record.id.batch_index, context.tries());
        itself.pause();
        called.send(call).unwrap();
        ready(if call == (1, 1) { Err("fails once") } else { Ok(()) })
    };
    let options = RunOptions::new().retries(1).retry_pauses(Duration::ZERO, Duration::ZERO);
    tokio::spawn(async move { running.run_records_with(options, handler).await });
    // The first two pauses outlast the ack timeout.
    for (call, pause) in [((0, 1), 3 * TIMEOUT), ((1, 1), 3 * TIMEOUT), ((1, 2), QUIET), ((2, 1), QUIET)] {
        assert_eq!(soon(calls.recv()).await, Some(call));
        sleep(pause).await;
        assert!(calls.is_empty(), "a call followed {call:?}");
        consumer.resume();
    }
    assert_eq!(queue.dead_letters(&ids).await, []);
}

#[simulated_test]
async fn a_call_that_waited_for_another_language_is_repeated_after_the_pause() {
    let mut queue = Queue::new(1, limit(1).ack_timeout_secs(600)).await;
    let ids = queue.append(1, 1).await;
    let (consumer, (called, mut calls)) = (queue.consumer(0).await, unbounded_channel());
    let (itself, running, is_first) = (consumer.clone(), consumer.clone(), AtomicBool::new(true));
    let handler = move |_, context: HandlerContext| {
        if is_first.swap(false, Ordering::Relaxed) {
            itself.pause();
        }
        ready(called.send((admit_handler(&context), context.tries())))
    };
    tokio::spawn(async move { running.run(handler).await });
    assert_eq!(soon(calls.recv()).await, Some((false, 1)));
    sleep(QUIET).await;
    assert!(calls.is_empty());
    consumer.resume();
    assert_eq!(soon(calls.recv()).await, Some((true, 1)));
    assert_eq!(queue.dead_letters(&ids).await, []);
    assert_eq!(consumer.stats().handler_failures, 0);
}

#[simulated_test]
async fn a_stop_during_a_pause_returns_the_rest_of_the_batch_uncounted() {
    let mut queue = Queue::new(1, limit(1).ack_timeout_secs(600)).await;
    let ids = queue.append(1, 5).await;
    let consumer = queue.consumer(0).await;
    let (itself, running) = (consumer.clone(), consumer.clone());
    let handler = move |_, _| {
        itself.pause();
        ready(hstreamdb::Result::<()>::Ok(()))
    };
    let run = tokio::spawn(async move { running.run_records(handler).await });
    let is_acknowledged = || async { (consumer.stats().unconfirmed_acks == 1).then_some(()) };
    eventually("the acknowledgement during the pause", GRACE, is_acknowledged).await;
    assert_eq!(soon(consumer.stop(GRACE)).await.unwrap().unfinished_handlers, 0);
    soon(run).await.unwrap().unwrap();
    let next = queue.consumer(0).await;
    assert_eq!(receive(&next, 4).await, ids[1..]);
    next.ack(&ids[1..]).unwrap();
    assert_eq!(queue.dead_letters(&ids).await, []);
}
