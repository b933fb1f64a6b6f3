//! Tests of workers without options on a job queue.

use super::{GRACE, TestNode, receive, soon};
use crate::node_under_test::client_builder;
use hstream_testkit::{Link, eventually, simulated_test};
use hstreamdb::{
    Client, Consumer, FailureAction, HandlerContext, HandlerResult, QueueOptions, ReceivedRecord, Record,
    RunOptions, Serde,
};
use std::time::Duration;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

/// Returns the queue `q` with a job for each key.
async fn queue(options: QueueOptions, keys: &[&str]) -> (TestNode, Client) {
    let node = TestNode::start().await;
    let client = node.client().await;
    client.create_queue("q", options).await.unwrap();
    for key in keys {
        client.append("q", Record::raw("job").with_key(*key)).await.unwrap();
    }
    (node, client)
}

pub async fn client_behind(link: &Link, node: &TestNode) -> Client {
    let mapping = vec![(node.address().to_string(), link.address().to_string())];
    client_builder().url(link.url()).set("host_mapping", mapping).unwrap().connect().await.unwrap()
}

/// A running call. It fails when this is dropped.
pub struct Call {
    pub key: String,
    pub context: HandlerContext,
    pub succeed: oneshot::Sender<()>,
}

pub fn work(consumer: Consumer, options: RunOptions) -> UnboundedReceiver<Call> {
    let (calls, called) = unbounded_channel();
    let handler = move |record: ReceivedRecord, context| {
        let (succeed, result) = oneshot::channel();
        let _ = calls.send(Call { key: record.key.to_string(), context, succeed });
        result
    };
    tokio::spawn(async move { consumer.run_records_with(options, handler).await });
    called
}

async fn dead_letters(client: &Client) -> u64 {
    eventually("no lag", GRACE, async || client.subscription_lag("q").await.unwrap().records == 0).await;
    client.subscription_status("q").await.unwrap().dead_letters
}

#[simulated_test]
async fn a_failing_job_is_retried_for_an_hour_and_can_then_be_redriven() {
    // A hundredth of the default back-off, because a simulated hour takes ten seconds.
    let (_node, client) = queue(QueueOptions::new().backoff_base_ms(10).backoff_max_ms(3000), &["a"]).await;
    let consumer = client.consumer("q").await.unwrap();
    let (mut calls, began) = (work(consumer, RunOptions::new()), Instant::now());
    for attempt in 1..=25 {
        assert_eq!(calls.recv().await.unwrap().context.delivery_count(), Some(attempt));
    }
    assert!((68..86).contains(&((began.elapsed() * 100).as_secs() / 60)), "{:?}", began.elapsed());
    assert_eq!(dead_letters(&client).await, 1);
    assert_eq!(client.redrive_subscription("q").await.unwrap(), 1);
    soon(calls.recv()).await.unwrap().succeed.send(()).unwrap();
    assert_eq!(dead_letters(&client).await, 0);
}

#[simulated_test]
async fn a_job_leaves_a_killed_or_frozen_worker_after_one_lease_until_its_last_attempt() {
    for is_ordered in [false, true] {
        let options = QueueOptions::new().order_by_key(is_ordered).max_deliveries(4).backoff_base_ms(60_000);
        let (node, client) = queue(options.backoff_on_lost_worker(false), &["a"]).await;
        let mut lost: Vec<(Link, Call)> = Vec::new();
        for attempt in 1..=4 {
            let (link, began) = (Link::to(node.address()), Instant::now());
            let consumer = client_behind(&link, &node).await.consumer("q").await.unwrap();
            let call = soon(work(consumer, RunOptions::new()).recv()).await.unwrap();
            assert!(began.elapsed() < Duration::from_millis(5100), "{:?}", began.elapsed());
            assert_eq!(call.context.delivery_count(), Some(attempt));
            sleep(Duration::from_millis(200)).await;
            assert!(lost.iter().all(|(_, call)| call.context.is_cancelled()));
            if attempt % 2 == 0 {
                link.freeze()
            } else {
                link.go_down().await
            }
            lost.push((link, call));
        }
        let _idle = client.consumer("q").await.unwrap();
        sleep(Duration::from_secs(5)).await;
        assert_eq!(dead_letters(&client).await, 1);
    }
}

#[simulated_test]
async fn long_jobs_stay_with_live_workers_across_a_lost_connection() {
    let (node, client) = queue(QueueOptions::new().ack_timeout_secs(6), &["pulled"]).await;
    let link = Link::to(node.address());
    let remote = client_behind(&link, &node).await;
    let puller = remote.consumer("q").await.unwrap();
    let pulled = receive(&puller, 1).await;
    let mut calls = work(remote.consumer("q").await.unwrap(), RunOptions::new());
    client.append("q", Record::raw("handled")).await.unwrap();
    let call = soon(calls.recv()).await.unwrap();
    let mut others = work(client.consumer("q").await.unwrap(), RunOptions::new());
    sleep(Duration::from_secs(1)).await;
    link.go_down().await;
    sleep(Duration::from_secs(1)).await;
    link.come_back().await;
    assert!(timeout(Duration::from_secs(30), others.recv()).await.is_err());
    assert!(!call.context.is_cancelled());
    call.succeed.send(()).unwrap();
    puller.ack(&pulled).unwrap();
    assert_eq!(dead_letters(&client).await, 0);
}

#[simulated_test]
async fn concurrency_applies_as_far_as_the_order_allows() {
    for (is_ordered, expected) in [(false, &["a", "a", "", "", "b"][..]), (true, &["a", "", "b"])] {
        let (_node, client) =
            queue(QueueOptions::new().order_by_key(is_ordered), &["a", "a", "", "", "b"]).await;
        let mut calls = work(client.consumer("q").await.unwrap(), RunOptions::new().concurrency(10));
        sleep(Duration::from_secs(1)).await;
        assert_eq!(
            Vec::from_iter(std::iter::from_fn(|| calls.try_recv().ok()).map(|call| call.key)),
            expected
        );
    }
}

#[simulated_test]
async fn an_invalid_job_is_a_dead_letter_at_once_unless_the_worker_chooses_an_action() {
    #[derive(serde::Serialize, serde::Deserialize)]
    struct Job {
        id: i64,
    }
    for (action, expected) in [(FailureAction::Default, 1), (FailureAction::Acknowledge, 0)] {
        let (_node, client) = queue(QueueOptions::new(), &["a"]).await;
        let worker = client.consumer("q").codec(Serde::<Job>::new()).await.unwrap();
        let options = RunOptions::new().on_error(action).until_caught_up(true);
        soon(worker.run_records_with(options, async |_, _| HandlerResult::Ok(()))).await.unwrap();
        assert_eq!(dead_letters(&client).await, expected);
    }
}
