//! Tests of runs that end when their subscription has no lag.

use super::queue::Queue;
use super::soon;
use hstream_testkit::simulated_test;
use hstreamdb::{FailureAction, HandlerContext, HandlerResult, Record, RunOptions, SubscriptionOptions};
use std::time::Duration;
use tokio::time::Instant;

async fn fail_once<T>(_: T, context: HandlerContext) -> HandlerResult {
    if context.delivery_count() == Some(1) { Err("not yet".into()) } else { Ok(()) }
}

#[simulated_test]
async fn a_run_waits_for_retries_but_not_for_scheduled_records_and_can_be_repeated() {
    let mut queue = Queue::new(
        2,
        SubscriptionOptions::new().backoff_base_ms(3000).backoff_max_ms(3000).order(hstreamdb::Order::None),
    )
    .await;
    queue.client.append("s", Record::raw("later").with_delay(Duration::from_secs(3600))).await.unwrap();
    let consumer = queue.consumer(0).await;
    let options = RunOptions::new().until_caught_up(true).on_error(FailureAction::Nack(None));
    for (batches, seconds) in [(0, 0), (3, 3), (1, 3)] {
        queue.append(batches, 2).await;
        let began = Instant::now();
        soon(consumer.run_records_with(options.clone(), fail_once)).await.unwrap();
        assert_eq!(began.elapsed().as_secs(), seconds);
    }
    assert_eq!(consumer.stats().handler_failures, 8);
}

#[simulated_test]
async fn a_failure_ends_the_run_by_default() {
    let mut queue = Queue::new(1, SubscriptionOptions::new()).await;
    queue.append(1, 1).await;
    let consumer = queue.consumer(0).await;
    let error =
        soon(consumer.run_with(RunOptions::new().until_caught_up(true), fail_once)).await.unwrap_err();
    assert!(error.message().contains("not yet"), "{error}");
    assert!(error.to_string().ends_with("unless you set on_error"), "{error}");
}
