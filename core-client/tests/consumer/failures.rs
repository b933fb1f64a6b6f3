//! Tests of the reports of handler failures, and of the actions that follow them.

use super::queue::{Queue, limit};
use super::soon;
use hstream_testkit::simulated_test;
use hstreamdb::{
    Error, ErrorKind, FailureAction, FailureReason, HandlerContext, ReceivedRecord, RunOptions,
    bindings::InvalidRecord, with_state,
};
use std::future::ready;
use std::sync::{Arc, Mutex};
use std::time::Duration;

type AnyError = Box<dyn std::error::Error + Send + Sync>;

#[simulated_test]
async fn every_failure_is_reported_with_its_action_and_an_invalid_record_is_not_retried() {
    let mut queue = Queue::new(1, limit(5).ack_timeout_secs(600)).await;
    let ids = queue.append(1, 3).await;
    let (consumer, reports) = (queue.consumer(0).await, Arc::new(Mutex::new(Vec::new())));
    let log = reports.clone();
    let options = RunOptions::new()
        .retries(1)
        .retry_pauses(Duration::ZERO, Duration::ZERO)
        .on_error(FailureAction::Reject)
        .on_failure(|_| FailureAction::Default)
        .report_failures(move |failure, action| {
            log.lock().unwrap().push((failure.ids()[0].batch_index, failure.reason(), action.name()));
        });
    let handler = |record: ReceivedRecord, _| {
        let cause = std::io::Error::other("the disk is full");
        ready(Err::<(), AnyError>(match record.id.batch_index {
            0 => Error::new(ErrorKind::Internal, "save").with_source(cause).into(),
            1 => InvalidRecord::new("quantity is missing").into(),
            _ => panic!("on purpose"),
        }))
    };
    tokio::spawn(async move { consumer.run_records_with(options, handler).await });
    let reasons = queue.reasons(&ids).await;
    let expected = [
        (ids[0], format!("{}: the disk is full", Error::new(ErrorKind::Internal, "save"))),
        (ids[1], "quantity is missing".into()),
        (ids[2], format!("the handler panicked on record {}: on purpose", ids[2])),
    ];
    assert_eq!(reasons, expected);
    let expected = [
        (0, FailureReason::Error, "retry"),
        (0, FailureReason::Error, "reject"),
        (1, FailureReason::Invalid, "reject"),
        (2, FailureReason::Panic, "retry"),
        (2, FailureReason::Panic, "reject"),
    ];
    assert_eq!(*reports.lock().unwrap(), expected);
}

#[simulated_test]
async fn on_failure_finds_the_error_of_a_handler_with_state() {
    async fn save(text: &'static str, _: ReceivedRecord, _: HandlerContext) -> std::io::Result<()> {
        Err(std::io::Error::other(text))
    }
    let mut queue = Queue::new(1, limit(5)).await;
    queue.append(1, 1).await;
    let options = RunOptions::new().on_failure(|failure| match failure.downcast_ref::<std::io::Error>() {
        Some(_) => FailureAction::Stop,
        None => FailureAction::Acknowledge,
    });
    let consumer = queue.consumer(0).await;
    let error =
        soon(consumer.run_records_with(options, with_state("the disk is full", save))).await.unwrap_err();
    let causes = std::iter::successors(std::error::Error::source(&error), |&cause| cause.source());
    assert_eq!(causes.filter(|cause| cause.to_string().contains("the disk is full")).count(), 1);
}

#[test]
fn a_test_context_accepts_outcomes_and_simulates_a_stop() {
    let context = HandlerContext::for_test(3);
    assert_eq!((context.delivery_count(), context.is_cancelled()), (Some(3), false));
    context.reject("no stock").unwrap();
    context.cancel_token().cancel();
    assert!(context.is_stopping() && context.is_cancelled());
}
