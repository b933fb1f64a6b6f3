//! Tests of the creation and the deletion of job queues.

use crate::node_under_test::{TestNode, soon};
use crate::simulation;
use futures::future::join_all;
use hstream_testkit::{HANG_TIMEOUT, eventually, simulated_test};
use hstreamdb::{
    Client, DeleteStreamOptions, ErrorKind, QueueOptions, Record, Result, StartFrom, SubscriptionOptions,
    admin::AlterSubscriptionOptions,
};
use std::{fmt::Debug, time::Duration};

async fn streams(client: &Client) -> Vec<String> {
    client.list_streams().await.unwrap().into_iter().map(|stream| stream.name).collect()
}

#[track_caller]
fn assert_conflict(result: Result<impl Debug>, text: &str) {
    let error = result.unwrap_err();
    assert!(error.kind() == ErrorKind::FailedPrecondition && error.to_string().contains(text), "{error}");
}

#[simulated_test]
async fn callers_that_race_get_one_queue_and_lose_no_job() {
    let mut node = TestNode::simulate(Default::default(), simulation::stores(Duration::from_millis(3))).await;
    let client = node.client().await;
    let create = async |delay_ms| {
        tokio::time::sleep(Duration::from_millis(delay_ms)).await;
        let queue = client.create_queue("q", QueueOptions::new()).await.unwrap();
        client.append("q", Record::raw("job")).await.unwrap();
        queue
    };
    let queues = join_all((0..40).map(create)).await;
    assert!(queues.iter().all(|queue| *queue == queues[0]));
    node.stop().await;
    node.start_again().await;
    let policy = client.subscription_policy("q").await.unwrap();
    assert!(policy.job_queue && policy.shared && policy.hold_records && !policy.strict_order, "{policy:?}");
    assert_eq!(client.subscription_lag("q").await.unwrap().records, 40);
    assert_eq!(client.get_stream("q-dead-letters").await.unwrap().backlog_duration_secs, 0);
}

#[simulated_test]
async fn a_refused_call_creates_nothing() {
    let mut node = TestNode::start().await;
    node.stream("s", 2).await;
    node.subscription("plain", "s").await;
    let (client, options) = (node.client().await, QueueOptions::new());
    client.append("s", Record::raw("old")).await.unwrap();
    assert_conflict(client.create_queue("plain", options).await, "is not a queue");
    assert_conflict(client.delete_queue("plain", true).await, "is not a queue");
    assert_conflict(client.create_queue("s", options.shard_count(3)).await, "shard_count 2");
    assert_conflict(client.create_queue("s", options).await, "already has records");
    for (name, invalid) in [
        ("q", options.shard_count(0)),
        ("q", options.backlog_duration_secs(60).idempotency_window_secs(61)),
        ("q", options.ack_timeout_secs(0)),
        ("q", options.backoff_base_ms(10).backoff_max_ms(5)),
        (&"q".repeat(243), options),
    ] {
        assert_eq!(client.create_queue(name, invalid).await.unwrap_err().kind(), ErrorKind::InvalidArgument);
    }
    assert_eq!(client.delete_queue("s", true).await.unwrap_err().kind(), ErrorKind::NotFound);
    assert_eq!(streams(&client).await, ["s"]);
}

#[simulated_test]
async fn another_call_adds_missing_parts_and_keeps_changed_settings() {
    let node = TestNode::start().await;
    let (client, options) = (node.client().await, QueueOptions::new());
    client.create_queue("q", options).await.unwrap();
    client.delete_subscription("q", false).await.unwrap();
    client.create_queue("q", options).await.unwrap();
    client.append("q", Record::raw("job")).await.unwrap();
    for (offset, jobs) in [(StartFrom::Latest, 0), (StartFrom::Earliest, 1)] {
        client.delete_subscription("q", false).await.unwrap();
        client.create_queue("q", options.offset(offset)).await.unwrap();
        assert_eq!(client.subscription_lag("q").await.unwrap().records, jobs);
    }

    let force = DeleteStreamOptions::new().force(true);
    client.alter_subscription("q", AlterSubscriptionOptions::new().backoff_base_ms(7)).await.unwrap();
    client.delete_stream("q-dead-letters", force).await.unwrap();
    assert_eq!(client.create_queue("q", options.backoff_base_ms(9)).await.unwrap().backoff_base_ms, 7);
    assert_eq!(streams(&client).await, ["q", "q-dead-letters"]);
    assert_conflict(client.create_queue("q", options.order_by_key(true)).await, "without order by key");

    client.delete_stream("q", force).await.unwrap();
    assert_conflict(client.create_queue("q", options).await, "was deleted");
    client.delete_queue("q", true).await.unwrap();
    assert!(streams(&client).await.is_empty() && !client.subscription_exists("q").await.unwrap());
}

#[simulated_test]
async fn only_force_deletes_a_queue_that_is_in_use() {
    let mut node = TestNode::start().await;
    let client = node.client().await;
    client.create_queue("q", QueueOptions::new()).await.unwrap();
    client.append("q", Record::raw("bad")).await.unwrap();
    let worker = client.consumer("q").await.unwrap();
    worker.reject(soon(worker.next_batch()).await.unwrap().unwrap().ids(), "bad").unwrap();
    let is_settled = async || client.subscription_lag("q").await.unwrap().records == 0;
    eventually("the dead letter", HANG_TIMEOUT, is_settled).await;
    client.append("q", Record::raw("now")).await.unwrap();
    client.append("q", Record::raw("later").with_delay(Duration::from_secs(30 * 86_400))).await.unwrap();
    node.subscription("audit", "q").await;
    let uses = "unfinished jobs: 1, scheduled jobs: 1, dead letters: 1, workers: 1, other subscriptions: 1";
    assert_conflict(client.delete_queue("q", false).await, uses);

    node.stream("s", 1).await;
    let sharing = SubscriptionOptions::new().dead_letter("q-dead-letters", 3);
    client.create_subscription("other", "s", sharing).await.unwrap();
    client.delete_queue("q", true).await.unwrap();
    assert_eq!(streams(&client).await, ["q-dead-letters", "s"]);
    assert!(!client.subscription_exists("q").await.unwrap());
}
