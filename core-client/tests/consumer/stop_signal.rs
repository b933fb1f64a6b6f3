//! Tests of the time at which a stop signals the running calls of a job queue.

use super::job_queues::{Call, work};
use super::{TestNode, soon};
use hstream_testkit::simulated_test;
use hstreamdb::bindings::handlers::expect_exit;
use hstreamdb::{
    Client, Consumer, FailureAction, QueueOptions, Record, RunOptions, StreamOptions, SubscriptionOptions,
};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Handlers get 25 s of it.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns a worker of the new queue `q`, and its running call.
async fn running_job(client: &Client, options: RunOptions) -> (Consumer, Call) {
    client.create_queue("q", QueueOptions::new()).await.unwrap();
    running_call(client, options).await
}

async fn running_call(client: &Client, options: RunOptions) -> (Consumer, Call) {
    client.append("q", Record::raw("job")).await.unwrap();
    let consumer = client.consumer("q").await.unwrap();
    let call = soon(work(consumer.clone(), options).recv()).await.unwrap();
    (consumer, call)
}

async fn seconds_until_signal(call: &Call) -> u64 {
    let began = Instant::now();
    timeout(2 * STOP_TIMEOUT, call.context.cancelled()).await.unwrap();
    began.elapsed().as_secs()
}

#[simulated_test]
async fn a_job_is_signalled_shortly_before_the_timeout_unless_an_option_says_otherwise() {
    for (options, seconds) in [
        (RunOptions::new(), 23),
        (RunOptions::new().stop_grace(Duration::ZERO), 0),
        (RunOptions::new().stop_grace(Duration::from_secs(5)), 5),
    ] {
        for is_drained in [false, true] {
            let node = TestNode::start().await;
            let client = node.client().await;
            let (consumer, call) = running_job(&client, options.clone()).await;
            if is_drained {
                consumer.drain(STOP_TIMEOUT);
            } else {
                drop(consumer.stop(STOP_TIMEOUT));
            }
            assert_eq!(seconds_until_signal(&call).await, seconds, "{options:?}");
        }
    }
}

#[simulated_test]
async fn the_call_of_another_subscription_is_signalled_before_the_stop_returns() {
    let node = TestNode::start().await;
    let client = node.client().await;
    client.create_stream("q", StreamOptions::new()).await.unwrap();
    client.create_subscription("q", "q", SubscriptionOptions::new()).await.unwrap();
    let (consumer, call) = running_call(&client, RunOptions::new()).await;
    drop(consumer.stop(STOP_TIMEOUT));
    assert!(call.context.is_cancelled());
}

#[simulated_test]
async fn a_stop_without_a_timeout_lets_a_job_finish() {
    let node = TestNode::start().await;
    let client = node.client().await;
    let (consumer, call) = running_job(&client, RunOptions::new()).await;
    let stop = consumer.stop(Duration::MAX);
    assert!(timeout(4 * STOP_TIMEOUT, call.context.cancelled()).await.is_err());
    call.succeed.send(()).unwrap();
    assert!(stop.await.unwrap().clean);
    assert_eq!(client.subscription_lag("q").await.unwrap().records, 0);
}

#[simulated_test]
async fn the_earliest_deadline_applies() {
    let shorter = Duration::from_secs(16);
    for is_exit in [false, true] {
        let node = TestNode::start().await;
        let client = node.client().await;
        let (consumer, call) = running_job(&client, RunOptions::new()).await;
        consumer.drain(STOP_TIMEOUT);
        assert!(timeout(Duration::from_secs(1), call.context.cancelled()).await.is_err());
        if is_exit {
            expect_exit(&consumer, shorter);
        } else {
            drop(consumer.stop(shorter));
        }
        assert_eq!(seconds_until_signal(&call).await, 10);
    }
}

#[simulated_test]
async fn a_failure_that_stops_the_run_leaves_the_stop_timeout_to_other_jobs() {
    let node = TestNode::start().await;
    let client = node.client().await;
    client.create_queue("q", QueueOptions::new()).await.unwrap();
    for _ in 0..2 {
        client.append("q", Record::raw("job")).await.unwrap();
    }
    let options = RunOptions::new().concurrency(2).on_error(FailureAction::Stop).stop_timeout(STOP_TIMEOUT);
    let mut calls = work(client.consumer("q").await.unwrap(), options);
    let failing = soon(calls.recv()).await.unwrap();
    let other = soon(calls.recv()).await.unwrap();
    drop(failing);
    assert_eq!(seconds_until_signal(&other).await, 28);
}

#[simulated_test]
async fn a_job_is_signalled_at_once_if_its_consumer_ends_by_itself() {
    let node = TestNode::start().await;
    let client = node.client().await;
    let (_consumer, call) = running_job(&client, RunOptions::new()).await;
    client.delete_subscription("q", true).await.unwrap();
    timeout(Duration::from_secs(5), call.context.stopping()).await.unwrap();
}
