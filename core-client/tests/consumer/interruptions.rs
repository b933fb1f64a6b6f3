//! Tests that a handler that a shutdown interrupts has not failed.

use super::queue::{Queue, limit};
use super::{GRACE, receive, soon};
use hstream_testkit::simulated_test;
use hstreamdb::{FailureAction, HandlerContext, ReceivedBatch, ReceivedRecord, RunOptions};
use std::future::pending;
use tokio::sync::mpsc;

#[simulated_test]
async fn error_during_a_stop_returns_the_record_regardless_of_options() {
    // A counted attempt would dead-letter the record.
    let mut queue = Queue::new(1, limit(1).ack_timeout_secs(600)).await;
    let ids = queue.append(1, 2).await;
    for action in
        [FailureAction::Reject, FailureAction::Acknowledge, FailureAction::Stop, FailureAction::Nack(None)]
    {
        let (consumer, (called, mut calls)) = (queue.consumer(0).await, mpsc::unbounded_channel());
        let handler = move |record: ReceivedRecord, context: HandlerContext| {
            called.send((record.id, context.delivery_count())).unwrap();
            async move {
                context.stopping().await;
                Err::<(), _>("interrupted")
            }
        };
        let options =
            RunOptions::new().on_error(action).on_failure(move |_| action).report_failures(|_, _| {});
        let stop = async {
            assert_eq!(soon(calls.recv()).await, Some((ids[0], Some(1))), "{action:?}");
            consumer.stop(GRACE).await
        };
        tokio::try_join!(consumer.run_records_with(options, handler), stop).unwrap();
        assert_eq!(consumer.stats().handler_failures, 0);
    }
    let last = queue.consumer(0).await;
    assert_eq!(receive(&last, 2).await, ids);
    last.ack(&ids).unwrap();
    assert_eq!(queue.dead_letters(&ids).await, []);
}

#[simulated_test]
async fn a_dropped_run_returns_the_records_that_have_no_outcome() {
    let mut queue = Queue::new(1, limit(1).ack_timeout_secs(600)).await;
    let ids = queue.append(1, 3).await;
    let (consumer, (called, mut calls)) = (queue.consumer(0).await, mpsc::unbounded_channel());
    let handler = move |batch: ReceivedBatch, context: HandlerContext| {
        context.acker().reject(&batch.ids()[..1], "bad").unwrap();
        called.send(()).unwrap();
        pending::<hstreamdb::Result<()>>()
    };
    tokio::select! {
        ended = consumer.run(handler) => panic!("the run ended: {ended:?}"),
        _ = soon(calls.recv()) => {}
    }
    assert_eq!(receive(&consumer, 2).await, ids[1..]);
    consumer.ack(&ids).unwrap();
    assert_eq!(queue.dead_letters(&ids).await, ids[..1]);
}

#[simulated_test]
async fn a_stop_right_after_a_dropped_run_acknowledges_finished_records_and_returns_the_running_one() {
    let mut queue = Queue::new(1, limit(1).ack_timeout_secs(600)).await;
    for _ in 0..20 {
        let ids = queue.append(1, 3).await;
        let (consumer, (called, mut calls)) = (queue.consumer(0).await, mpsc::unbounded_channel());
        let last = ids[2];
        let handler = move |record: ReceivedRecord, _| {
            let called = called.clone();
            async move {
                if record.id == last {
                    called.send(()).unwrap();
                    pending::<()>().await;
                }
                Ok::<_, hstreamdb::Error>(())
            }
        };
        tokio::select! {
            ended = consumer.run_records(handler) => panic!("the run ended: {ended:?}"),
            _ = soon(calls.recv()) => {}
        }
        consumer.stop(GRACE).await.unwrap();
        let next = queue.consumer(0).await;
        assert_eq!(receive(&next, 1).await, [last]);
        next.ack(&[last]).unwrap();
        next.stop(GRACE).await.unwrap();
        assert_eq!(queue.dead_letters(&ids).await, []);
    }
}
