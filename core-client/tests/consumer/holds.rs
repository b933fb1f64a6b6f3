//! Tests of failed records that keep their place in their key. The consumer histories cover scheduling and moves.

use super::job_queues::{Call, client_behind, work};
use super::queue::{Queue, limit};
use super::soon;
use crate::logs::Written;
use hstream_testkit::{Link, simulated_test};
use hstreamdb::{
    Consumer, FailureAction, HandlerResult, Offset, ReceivedRecord, Record, RecordId, RunOptions,
    SubscriptionOptions,
};
use std::time::Duration;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::{Instant, sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);

/// Options that hold a key for ten seconds, with a try at least every second.
fn holding() -> RunOptions {
    RunOptions::new().on_error(FailureAction::Nack(None)).hold_key(10 * SECOND).retry_pauses(SECOND, SECOND)
}

/// Appends one batch with a record for each letter of `keys`.
async fn append(queue: &mut Queue, keys: &str) -> Vec<RecordId> {
    let records = Vec::from_iter((0..keys.len()).map(|at| (&keys[at..=at], Vec::new())));
    queue.node.append("s", queue.shards[0], &records).await
}

async fn consumer(queue: &Queue) -> Consumer {
    queue.client.consumer("sub").nack_backoff(SECOND).start().await.unwrap()
}

/// Waits for the next call, which must have this key, delivery count and try.
async fn expect(calls: &mut UnboundedReceiver<Call>, key: &str, delivery: u32, tries: u32) -> Call {
    let call = soon(calls.recv()).await.unwrap();
    let context = &call.context;
    assert_eq!((&*call.key, context.delivery_count(), context.tries()), (key, Some(delivery), tries));
    call
}

fn succeed(call: Call) {
    call.succeed.send(()).unwrap();
}

#[simulated_test]
async fn a_failed_record_keeps_its_place_by_default() {
    for (options, expected) in [
        (RunOptions::new(), ["paid", "other", "paid", "shipped"]),
        (RunOptions::new().hold_key(Duration::ZERO), ["paid", "shipped", "other", "paid"]),
    ] {
        let queue = Queue::new(1, SubscriptionOptions::new()).await;
        for (key, status) in [("a", "paid"), ("a", "shipped"), ("b", "other")] {
            let record = Record::raw(status).with_key(key).with_attribute("status", status);
            queue.client.append("s", record).await.unwrap();
        }
        let consumer = queue.client.consumer("sub").start().await.unwrap();
        let (seen, mut calls) = unbounded_channel();
        let options = options.until_caught_up(true).on_error(FailureAction::Nack(None));
        let run = consumer.run_records_with(options, move |record: ReceivedRecord, context| {
            let fails =
                record.payload == "paid" && (context.delivery_count(), context.tries()) == (Some(1), 1);
            seen.send(record).unwrap();
            async move { if fails { Err("the database is down") } else { Ok(()) } }
        });
        soon(run).await.unwrap();
        let records = Vec::from_iter(std::iter::from_fn(|| calls.try_recv().ok()));
        assert_eq!(
            Vec::from_iter(records.iter().map(|record| record.attribute("status").unwrap())),
            expected
        );
        assert_eq!(records.iter().filter(|record| **record == records[0]).count(), 2);
    }
}

#[simulated_test]
async fn an_expired_hold_lets_the_backlog_pass_until_a_record_of_the_key_succeeds() {
    let (written, _listening) = Written::capture();
    // The hold outlasts both the ack timeout and the limit of a call's extensions.
    let mut queue = Queue::new(1, limit(1)).await;
    let ids = append(&mut queue, "aaaa").await;
    let mut calls = work(consumer(&queue).await, holding().max_ack_extension(2 * SECOND));
    drop(expect(&mut calls, "a", 1, 1).await);
    let began = Instant::now();
    let mut tries = 1;
    while began.elapsed() < 10 * SECOND {
        tries += 1;
        drop(expect(&mut calls, "a", 1, tries).await);
    }
    drop(expect(&mut calls, "a", 1, 1).await);
    succeed(expect(&mut calls, "a", 1, 1).await);
    assert_eq!(began.elapsed().as_secs(), 10);
    drop(expect(&mut calls, "a", 1, 1).await);
    succeed(expect(&mut calls, "a", 1, 2).await);
    assert_eq!(queue.dead_letters(&ids).await, ids[..2]);

    let lines = written.lines();
    let count = |text: &str| lines.iter().filter(|line| line.contains(text)).count();
    assert_eq!(count("later records of its key wait"), tries as usize, "{lines:#?}");
    let warning = format!("record {} has failed for hold_key_ms (10000) and is nacked", ids[0]);
    assert_eq!((count(&warning), count("set strict_order")), (1, 1), "{lines:#?}");
}

#[simulated_test]
async fn a_record_that_was_overtaken_does_not_hold_its_key_again() {
    let mut queue = Queue::new(1, SubscriptionOptions::new()).await;
    append(&mut queue, "aa").await;
    let mut calls = work(consumer(&queue).await, holding().hold_key(SECOND / 10));
    drop(expect(&mut calls, "a", 1, 1).await);
    drop(expect(&mut calls, "a", 1, 2).await);
    succeed(expect(&mut calls, "a", 1, 1).await);
    drop(expect(&mut calls, "a", 2, 1).await);
    expect(&mut calls, "a", 3, 1).await;
}

#[simulated_test]
async fn retries_come_before_a_hold_and_a_callback_decides_in_both() {
    let mut queue = Queue::new(1, limit(5)).await;
    let ids = append(&mut queue, "aab").await;
    let options = holding().retries(1).on_failure(|failure| match failure.tries() {
        4 => FailureAction::Reject,
        _ => FailureAction::Default,
    });
    let mut calls = work(consumer(&queue).await, options);
    drop(expect(&mut calls, "a", 1, 1).await);
    drop(expect(&mut calls, "a", 1, 2).await);
    succeed(expect(&mut calls, "b", 1, 1).await);
    drop(expect(&mut calls, "a", 1, 3).await);
    append(&mut queue, "c").await;
    succeed(expect(&mut calls, "c", 1, 1).await);
    drop(expect(&mut calls, "a", 1, 4).await);
    succeed(expect(&mut calls, "a", 1, 1).await);
    assert_eq!(queue.dead_letters(&ids).await, ids[..1]);
}

#[simulated_test]
async fn nothing_is_held_without_an_order_by_key_to_keep_or_after_an_explicit_nack() {
    let plain = SubscriptionOptions::new;
    for (key, subscription, options) in [
        ("", plain(), holding()),
        ("a", plain().shared(true), holding()),
        ("a", plain().strict_order(true), holding()),
        ("a", plain(), holding().ordered(false)),
        ("a", plain(), holding().on_error(FailureAction::Nack(Some(SECOND)))),
        ("a", plain(), holding().on_failure(|_| FailureAction::Nack(None))),
    ] {
        let queue = Queue::new(1, subscription).await;
        queue.client.append("s", Record::raw("paid").with_key(key)).await.unwrap();
        let mut calls = work(consumer(&queue).await, options);
        drop(expect(&mut calls, key, 1, 1).await);
        expect(&mut calls, key, 2, 1).await;
    }
}

#[simulated_test]
async fn a_batch_handler_holds_nothing_and_says_so() {
    let (written, _listening) = Written::capture();
    let mut queue = Queue::new(1, SubscriptionOptions::new()).await;
    append(&mut queue, "a").await;
    let consumer = consumer(&queue).await;
    let run = consumer.run_with(holding().until_caught_up(true), async |_, context| -> HandlerResult {
        assert_eq!(context.tries(), 1);
        if context.delivery_count() == Some(1) { Err("the database is down".into()) } else { Ok(()) }
    });
    soon(run).await.unwrap();
    assert_eq!(consumer.stats().handler_failures, 1);
    assert!(written.lines().iter().any(|line| line.contains("hold_key_ms has no effect")));
}

#[simulated_test]
async fn a_stop_returns_a_failed_record_at_once_ahead_of_its_key_and_without_an_attempt() {
    for retries in [0, 5] {
        let mut queue = Queue::new(1, limit(1)).await;
        append(&mut queue, "aa").await;
        let first = consumer(&queue).await;
        let mut calls = work(first.clone(), holding().retries(retries));
        drop(expect(&mut calls, "a", 1, 1).await);
        sleep(SECOND / 4).await;
        let began = Instant::now();
        assert!(first.stop(30 * SECOND).await.unwrap().clean);
        assert_eq!(began.elapsed().as_secs(), 0);
        let next = consumer(&queue).await;
        let batch = soon(next.next_batch()).await.unwrap().unwrap();
        assert_eq!((batch.ids()[0].batch_index, batch.delivery_count()), (0, Some(1)));
    }
}

#[simulated_test]
async fn a_dropped_run_leaves_its_held_record_to_the_next_one() {
    let mut queue = Queue::new(1, SubscriptionOptions::new()).await;
    let ids = append(&mut queue, "aa").await;
    let consumer = consumer(&queue).await;
    let run = consumer.run_records_with(holding(), |_, _| async { Err::<(), _>("the database is down") });
    assert!(timeout(2 * SECOND, run).await.is_err());
    assert_eq!(super::receive(&consumer, 2).await, ids);
}

#[simulated_test]
async fn a_hold_outlasts_a_reconnect_and_begins_again_after_the_lease() {
    for (outage, delivery, tries) in [(SECOND / 2, 1, 2), (8 * SECOND, 2, 1)] {
        let mut queue = Queue::new(1, SubscriptionOptions::new()).await;
        append(&mut queue, "aa").await;
        let link = Link::to(queue.node.address());
        let client = client_behind(&link, &queue.node).await;
        let consumer = client.consumer("sub").start().await.unwrap();
        let options = holding().hold_key(60 * SECOND).retry_pauses(16 * SECOND, 16 * SECOND);
        let mut calls = work(consumer, options);
        drop(expect(&mut calls, "a", 1, 1).await);
        sleep(SECOND).await;
        link.go_down().await;
        sleep(outage).await;
        link.come_back().await;
        let call = timeout(20 * SECOND, calls.recv()).await.unwrap().unwrap();
        assert_eq!((call.context.delivery_count(), call.context.tries()), (Some(delivery), tries));
        succeed(call);
        expect(&mut calls, "a", 1, 1).await;
    }
}

#[simulated_test]
async fn handlers_start_no_further_record_while_the_held_ones_take_64_mib() {
    let mut queue = Queue::new(1, SubscriptionOptions::new()).await;
    for key in 0..70 {
        queue.node.append("s", queue.shards[0], &[(&*key.to_string(), vec![0; 1_000_000])]).await;
    }
    let options = holding().hold_key(60 * SECOND).retry_pauses(16 * SECOND, 16 * SECOND);
    let mut calls = work(consumer(&queue).await, options);
    for key in 0..68 {
        drop(expect(&mut calls, &key.to_string(), 1, 1).await);
    }
    assert!(timeout(5 * SECOND, calls.recv()).await.is_err());
    for _ in 0..70 {
        succeed(timeout(16 * SECOND, calls.recv()).await.unwrap().unwrap());
    }
}

#[simulated_test]
async fn a_seek_ends_a_hold() {
    let mut queue = Queue::new(1, SubscriptionOptions::new()).await;
    append(&mut queue, "aa").await;
    let options = holding().hold_key(60 * SECOND).retry_pauses(16 * SECOND, 16 * SECOND);
    let mut calls = work(consumer(&queue).await, options);
    drop(expect(&mut calls, "a", 1, 1).await);
    sleep(SECOND).await;
    queue.client.seek_subscription("sub", Offset::Latest, true).await.unwrap();
    append(&mut queue, "a").await;
    succeed(expect(&mut calls, "a", 1, 1).await);
    assert!(timeout(20 * SECOND, calls.recv()).await.is_err());
}
