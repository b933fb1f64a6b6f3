//! Tests of the settings and reports around the order of keys. The consumer histories cover the order itself.

use super::job_queues::{Call, work};
use super::queue::{Queue, limit};
use super::{GRACE, receive, soon};
use hstream_testkit::{eventually, simulated_test};
use hstreamdb::bindings::upstream_client;
use hstreamdb::{
    Consumer, HandlerResult, Offset, Order, ReceivedBatch, RecordId, RunOptions, SubscriptionOptions,
};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{Instant, sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);

/// Appends one batch with a record for each letter of `keys`. A space is a record without a key.
async fn append(queue: &mut Queue, keys: &str) -> Vec<RecordId> {
    let records = Vec::from_iter((0..keys.len()).map(|at| (keys[at..=at].trim(), Vec::new())));
    queue.node.append("s", queue.shards[0], &records).await
}

/// Waits for the next call, which must have this key and delivery count.
async fn expect(calls: &mut UnboundedReceiver<Call>, key: &str, delivery: u32) -> Call {
    let call = soon(calls.recv()).await.unwrap();
    assert_eq!((&*call.key, call.context.delivery_count()), (key, Some(delivery)));
    call
}

/// Returns the records that a consumer receives within a few seconds.
async fn received(consumer: &Consumer) -> Vec<RecordId> {
    let mut ids = Vec::new();
    while let Ok(batch) = timeout(3 * SECOND, consumer.next_batch()).await {
        ids.extend_from_slice(batch.unwrap().unwrap().ids());
    }
    ids
}

#[simulated_test]
async fn only_the_same_key_waits_for_a_failed_record_and_only_where_the_order_is_key() {
    let plain = SubscriptionOptions::new;
    for (options, is_upstream_api, waits) in [
        (plain(), false, true),
        (plain(), true, false),
        (plain().strict_order(true), true, true),
        (plain().order(Order::None), false, false),
        (plain().shared(true), false, false),
        (plain().shared(true).order(Order::Key), false, true),
    ] {
        let mut queue = Queue::new(1, options.clone()).await;
        let client = if is_upstream_api { upstream_client(&queue.client) } else { queue.client.clone() };
        let consumer = client.consumer("sub").await.unwrap();
        append(&mut queue, "a").await;
        consumer.nack(&receive(&consumer, 1).await, Some(3600 * SECOND)).unwrap();
        sleep(SECOND).await;
        let later = append(&mut queue, "ab").await;
        assert_eq!(received(&consumer).await, later[usize::from(waits)..], "{options:?} {is_upstream_api}");
    }
}

#[simulated_test]
async fn the_delivery_limit_bounds_the_calls_and_one_of_them_is_the_last_attempt() {
    for (deliveries, retries) in [(1, 0), (3, 0), (2, 2)] {
        let mut queue = Queue::new(1, limit(deliveries).ack_timeout_secs(600)).await;
        let ids = append(&mut queue, "aa").await;
        let mut calls = work(queue.consumer(0).await, RunOptions::new().retries(retries));
        for delivery in 1..=deliveries {
            for retry in 0..=retries {
                let call = expect(&mut calls, "a", delivery).await;
                assert_eq!(call.context.is_last_attempt(), (delivery, retry) == (deliveries, retries));
            }
        }
        expect(&mut calls, "a", 1).await.succeed.send(()).unwrap();
        assert_eq!(queue.dead_letters(&ids).await, ids[..1]);
    }
}

#[simulated_test]
async fn a_stalled_key_is_reported_with_its_record_and_error_until_the_record_is_cancelled() {
    let mut queue = Queue::new(1, SubscriptionOptions::new()).await;
    let ids = append(&mut queue, "aaa").await;
    let consumer = queue.consumer(0).await;
    let poison = ids[0];
    tokio::spawn(async move {
        let handler = move |record: hstreamdb::ReceivedRecord, _| async move {
            if record.id == poison { Err("no such account") } else { Ok(()) }
        };
        consumer.run_records(handler).await
    });
    sleep(SECOND / 2).await;
    let status = queue.client.subscription_status("sub").await.unwrap();
    let blocking = status.blocking_record.as_ref().unwrap();
    assert_eq!((blocking.id, blocking.attempts, blocking.held_back_records), (poison, 1, 2));
    assert_eq!(blocking.last_error.as_deref(), Some("no such account"));

    let stalls = async || {
        let mut findings = queue.client.list_findings().await.unwrap();
        findings.retain(|finding| finding.code == "key_stalled");
        findings
    };
    assert!(stalls().await.is_empty());
    sleep(330 * SECOND).await;
    let finding = format!("{:?}", stalls().await);
    assert!(
        finding.contains("no such account") && finding.contains(&format!("cancel sub {poison}")),
        "{finding}"
    );
    queue.client.cancel_job("sub", poison).await.unwrap();
    assert_eq!(queue.dead_letters(&ids).await, []);
    assert!(stalls().await.is_empty());
}

#[simulated_test]
async fn a_bad_record_holds_back_only_its_own_key_of_a_batch_without_a_delivery_limit() {
    let mut queue = Queue::new(1, SubscriptionOptions::new()).await;
    let mut ids = queue.append_keys(200).await;
    ids.extend(queue.append_keys(200).await);
    let (bad, behind) = (ids[70], ids[270]);
    let handled = Arc::new(Mutex::new(Vec::new()));
    let (consumer, inserted, began) = (queue.consumer(0).await, Arc::clone(&handled), Instant::now());
    let handler = move |batch: ReceivedBatch, _| {
        let fails = batch.ids().contains(&bad);
        inserted.lock().unwrap().extend(batch.ids().iter().filter(|_| !fails));
        std::future::ready::<HandlerResult>(if fails { Err("violates a constraint".into()) } else { Ok(()) })
    };
    tokio::spawn(async move { consumer.run(handler).await });
    ids.retain(|id| ![bad, behind].contains(id));
    let others = async || (handled.lock().unwrap().len() >= ids.len()).then_some(());
    eventually("the other keys", 60 * GRACE, others).await;
    assert!(began.elapsed() < 60 * SECOND, "{:?}", began.elapsed());
    let mut handled: Vec<RecordId> = handled.lock().unwrap().clone();
    handled.sort();
    assert_eq!(handled, ids);
}

#[simulated_test]
async fn a_stop_between_retries_returns_the_record_at_once_and_without_an_attempt() {
    let mut queue = Queue::new(1, limit(1)).await;
    let ids = append(&mut queue, "aa").await;
    let first = queue.consumer(0).await;
    let mut calls = work(first.clone(), RunOptions::new().retries(5).retry_pauses(SECOND, SECOND));
    drop(expect(&mut calls, "a", 1).await);
    sleep(SECOND / 4).await;
    let began = Instant::now();
    assert!(first.stop(30 * SECOND).await.unwrap().clean);
    assert_eq!(began.elapsed().as_secs(), 0);
    let batch = soon(queue.consumer(0).await.next_batch()).await.unwrap().unwrap();
    assert_eq!((batch.ids()[0], batch.delivery_count()), (ids[0], Some(1)));
}

#[simulated_test]
async fn a_seek_frees_a_stalled_key() {
    let mut queue = Queue::new(1, SubscriptionOptions::new().backoff_base_ms(60_000)).await;
    append(&mut queue, "aa").await;
    let mut calls = work(queue.consumer(0).await, RunOptions::new());
    drop(expect(&mut calls, "a", 1).await);
    sleep(SECOND).await;
    queue.client.seek_subscription("sub", Offset::Latest, true).await.unwrap();
    append(&mut queue, "a").await;
    expect(&mut calls, "a", 1).await.succeed.send(()).unwrap();
    assert!(timeout(90 * SECOND, calls.recv()).await.is_err());
}
