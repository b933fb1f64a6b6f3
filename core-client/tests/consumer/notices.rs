//! Tests of the warnings about records that are lost, repeated or not delivered.

use super::job_queues::{client_behind, work};
use super::queue::Queue;
use super::{GRACE, receive, soon};
use crate::logs::Written;
use hstream_testkit::{HANG_TIMEOUT, Link, simulated_test};
use hstreamdb::{Client, HandlerResult, Offset, Record, RunOptions, StartFrom, SubscriptionOptions};
use std::time::Duration;
use tokio::time::sleep;

/// Longer than any warning takes.
const WAIT: Duration = Duration::from_secs(35);

#[track_caller]
fn assert_notices(written: &Written, expected: &[&str]) {
    let mut lines = written.lines();
    lines.retain(|line| line.contains("::notices"));
    assert_eq!(lines.len(), expected.len(), "{lines:#?}");
    assert!(lines.iter().zip(expected).all(|(line, text)| line.contains(text)), "{lines:#?}");
}

async fn catch_up(client: &Client, subscription: &str) {
    let consumer = client.consumer(subscription).start().await.unwrap();
    let options = RunOptions::new().until_caught_up(true);
    soon(consumer.run_records_with(options, |_, _| async { HandlerResult::Ok(()) })).await.unwrap();
    consumer.stop(HANG_TIMEOUT).await.unwrap();
}

/// Only the real stores count removed records.
#[tokio::test]
async fn a_loss_is_told_to_the_next_worker_only_also_across_restarts() {
    let (written, _listening) = Written::capture();
    let mut queue = Queue::new(1, SubscriptionOptions::new()).await;
    // A status makes the first count, with which the next one is compared.
    queue.client.subscription_status("sub").await.unwrap();
    queue.append(1, 3).await;
    queue.client.trim_stream("s", Offset::Timestamp(i64::MAX)).await.unwrap();
    assert_eq!(queue.client.subscription_status("sub").await.unwrap().removed_unread_records, 3);
    for restarts in [true, false, true] {
        // Notices precede this record.
        queue.client.append("s", Record::raw("marker")).await.unwrap();
        if restarts {
            queue.node.stop().await;
            queue.node.start_again().await;
            queue.client = queue.node.client().await;
        }
        catch_up(&queue.client, "sub").await;
        assert_notices(&written, &["removed at least 3 records"]);
    }
}

#[simulated_test]
async fn a_late_subscription_is_explained_until_it_has_a_record() {
    let (written, _listening) = Written::capture();
    let mut queue = Queue::new(1, SubscriptionOptions::new()).await;
    queue.append(1, 2).await;
    let at_the_end = SubscriptionOptions::new().offset(StartFrom::Latest);
    queue.client.create_subscription("late", "s", at_the_end).await.unwrap();
    catch_up(&queue.client, "late").await;
    assert_notices(&written, &["starts after"]);
    queue.append(1, 1).await;
    for _ in 0..2 {
        catch_up(&queue.client, "late").await;
    }
    assert_notices(&written, &["starts after"]);
}

#[simulated_test]
async fn a_forgotten_consumer_and_the_one_that_it_keeps_idle_both_warn() {
    let (written, _listening) = Written::capture();
    let mut queue = Queue::new(1, SubscriptionOptions::new()).await;
    queue.append(1, 2).await;
    let _forgotten = queue.consumer(1).await;
    let _calls = work(queue.consumer(0).await, RunOptions::new());
    sleep(WAIT).await;
    assert_notices(&written, &["other consumers have all shards", "holds 2 records"]);
}

#[simulated_test]
async fn an_idle_worker_is_silent_beside_a_long_job_and_logs_the_status_once_its_worker_is_lost() {
    let (written, _listening) = Written::capture();
    let mut queue = Queue::new(1, SubscriptionOptions::new().set("shared", true).unwrap()).await;
    queue.append(1, 1).await;
    let link = Link::to(queue.node.address());
    let remote = client_behind(&link, &queue.node).await;
    // With a lease, the job would move to the idle worker.
    let without_lease = remote.consumer("sub").lease(Duration::ZERO).start().await.unwrap();
    let mut calls = work(without_lease, RunOptions::new());
    let _call = soon(calls.recv()).await.unwrap();
    let _others = work(queue.consumer(0).await, RunOptions::new());
    sleep(WAIT).await;
    assert_notices(&written, &[]);
    link.go_down().await;
    sleep(WAIT).await;
    assert_notices(&written, &["Consumers that have left hold 1 record"]);
}

#[simulated_test]
async fn a_loop_that_acknowledges_nothing_is_warned_at_its_end() {
    let (written, _listening) = Written::capture();
    let mut queue = Queue::new(1, SubscriptionOptions::new()).await;
    queue.append(1, 2).await;
    for acknowledged in [0, 1] {
        let consumer = queue.consumer(0).await;
        consumer.ack(&receive(&consumer, 2).await[..acknowledged]).unwrap();
        consumer.stop(GRACE).await.unwrap();
        assert_notices(&written, &["2 records and acknowledged none"]);
    }
}
