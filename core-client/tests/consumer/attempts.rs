//! Tests that only records passed to the application count as delivery attempts.

use super::queue::{Queue, TIMEOUT, limit};
use super::{GRACE, receive, soon};
use hstream_testkit::{eventually, simulated_test};
use hstreamdb::{
    Consumer, FailureAction, ReceivedBatch, RecordId, RunOptions, SubscriptionOptions, bindings::CancelSafe,
};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::sleep;

type Handled = Arc<Mutex<Vec<RecordId>>>;

/// Runs a record handler that takes `each` per record and fails on `bad`.
fn run(consumer: &Consumer, options: RunOptions, each: Duration, bad: Option<RecordId>) -> Handled {
    let (consumer, handled) = (consumer.clone(), Handled::default());
    let log = handled.clone();
    let handler = move |record: hstreamdb::ReceivedRecord, _| {
        log.lock().unwrap().push(record.id);
        async move {
            sleep(each).await;
            if Some(record.id) == bad { Err("a bad record") } else { Ok(()) }
        }
    };
    tokio::spawn(async move { consumer.run_records_with(options, handler).await });
    handled
}

#[simulated_test]
async fn a_paused_consumer_loses_no_record_to_the_dead_letter_stream() {
    let mut queue = Queue::new(1, limit(1)).await;
    let ids = queue.append(10, 1).await;
    let consumer = queue.consumer(10).await;
    consumer.pause();
    let handled = run(&consumer, RunOptions::new(), Duration::ZERO, None);
    sleep(5 * TIMEOUT / 2).await;
    consumer.resume();
    assert_eq!(queue.dead_letters(&ids).await, []);
    assert_eq!(*handled.lock().unwrap(), ids);
    assert_eq!((consumer.stats().redelivered_records, consumer.stats().overdue_records), (0, 0));
}

async fn slow_records_are_handled_once(batches: u32, records: u32) {
    let mut queue = Queue::new(1, limit(1).ack_timeout_secs(2)).await;
    let ids = queue.append(batches, records).await;
    let handled = run(&queue.consumer(0).await, RunOptions::new(), TIMEOUT / 15, None);
    assert_eq!(queue.dead_letters(&ids).await, []);
    assert_eq!(*handled.lock().unwrap(), ids);
}

#[simulated_test]
async fn waiting_behind_other_batches_is_not_an_attempt() {
    slow_records_are_handled_once(60, 1).await;
}

#[simulated_test]
async fn waiting_behind_records_of_the_same_batch_is_not_an_attempt() {
    slow_records_are_handled_once(1, 60).await;
}

#[simulated_test]
async fn records_behind_a_long_retry_are_not_dead_lettered() {
    let mut queue = Queue::new(1, limit(2)).await;
    let ids = queue.append(2, 5).await;
    let pauses = AtomicUsize::new(0);
    let options = RunOptions::new().on_failure(move |_| match pauses.fetch_add(1, Ordering::Relaxed) {
        0 | 1 => FailureAction::Retry(3 * TIMEOUT / 2),
        _ => FailureAction::Skip,
    });
    let handled = run(&queue.consumer(0).await, options, Duration::ZERO, Some(ids[1]));
    assert_eq!(queue.dead_letters(&ids).await, [ids[1]]);
    let healthy = |ids: &[RecordId], bad| ids.iter().copied().filter(|id| *id != bad).collect::<Vec<_>>();
    assert_eq!(healthy(&handled.lock().unwrap(), ids[1]), healthy(&ids, ids[1]));
}

#[simulated_test]
async fn a_batch_handler_that_fails_on_one_record_loses_only_that_one() {
    let mut queue = Queue::new(1, limit(3)).await;
    let ids = queue.append(1, 40).await;
    let (consumer, bad) = (queue.consumer(0).await, ids[17]);
    let handler = move |batch: ReceivedBatch, _| async move {
        if batch.ids().contains(&bad) { Err("a bad record") } else { Ok(()) }
    };
    tokio::spawn(async move { consumer.run(handler).await });
    assert_eq!(queue.dead_letters(&ids).await, [bad]);
}

#[simulated_test]
async fn short_jobs_get_the_records_at_once_and_in_order() {
    for on_disconnect in [false, true] {
        let options =
            SubscriptionOptions::new().dead_letter("dead", 1).redeliver_on_disconnect(on_disconnect);
        let mut queue = Queue::new(1, options).await;
        let mut ids = queue.append(5, 1).await;
        for job in 0..10 {
            let consumer = queue.consumer(5).await;
            assert_eq!(receive(&consumer, 1).await, [ids[job]]);
            consumer.ack(&[ids[job]]).unwrap();
            assert!(consumer.stop(GRACE).await.unwrap().clean);
            ids.extend(queue.append(1, 1).await);
        }
        assert_eq!(queue.dead_letters(&ids[..10]).await, []);
    }
}

#[simulated_test]
async fn the_records_of_a_paused_consumer_go_to_another_one_after_the_ack_timeout() {
    let mut queue = Queue::new(2, limit(1)).await;
    let mut ids = queue.append(3, 2).await;
    let paused = queue.consumer(3).await;
    paused.pause();
    let late = run(&paused, RunOptions::new(), Duration::ZERO, None);
    let handled = run(&queue.consumer(0).await, RunOptions::new(), Duration::ZERO, None);
    assert_eq!(queue.dead_letters(&ids).await, []);
    assert_eq!(*handled.lock().unwrap(), ids);
    eventually("dropping them", GRACE, || async { (paused.stats().overdue_records == 6).then_some(()) })
        .await;
    // The resumed consumer is assigned a shard again.
    paused.resume();
    let old = std::mem::take(&mut ids);
    let deadline = tokio::time::Instant::now() + GRACE;
    while late.lock().unwrap().is_empty() {
        assert!(tokio::time::Instant::now() < deadline, "the consumer got no shard back");
        for shard in queue.shards.clone() {
            ids.extend(queue.node.append_batches("s", shard, 1, 1).await);
        }
        assert_eq!(queue.dead_letters(&ids).await, []);
    }
    assert!(late.lock().unwrap().iter().all(|id| !old.contains(id)));
}

#[simulated_test]
async fn a_paused_consumer_loses_nothing_when_the_server_restarts() {
    let mut queue = Queue::new(1, limit(1)).await;
    let ids = queue.append(5, 2).await;
    let consumer = queue.consumer(5).await;
    queue.node.stop().await;
    queue.node.start_again().await;
    let came_again = || async {
        let stats = consumer.stats();
        (stats.reconnects > 0 && stats.buffered_batches == 5).then_some(())
    };
    eventually("the next session", GRACE, came_again).await;
    sleep(3 * TIMEOUT / 2).await;
    let handled = run(&consumer, RunOptions::new(), Duration::ZERO, Some(ids[3]));
    assert_eq!(queue.dead_letters(&ids).await, [ids[3]]);
    assert_eq!(*handled.lock().unwrap(), ids);
}

#[simulated_test]
async fn a_run_that_is_dropped_returns_the_running_record_and_the_rest_of_its_batch() {
    let mut queue = Queue::new(1, SubscriptionOptions::new().dead_letter("dead", 1)).await;
    let ids = queue.append(1, 5).await;
    let consumer = queue.consumer(0).await;
    let (began, mut begins) = tokio::sync::mpsc::unbounded_channel();
    let run = consumer.run_records(move |_, _| {
        began.send(()).unwrap();
        std::future::pending::<hstreamdb::Result<()>>()
    });
    tokio::select! {
        result = run => panic!("it ended: {result:?}"),
        _ = begins.recv() => {}
    }
    assert_eq!(receive(&consumer, 5).await, ids);
}

#[simulated_test]
async fn a_batch_that_never_reached_its_caller_in_another_language_does_not_count() {
    let mut queue = Queue::new(1, limit(1).order(hstreamdb::Order::None)).await;
    let ids = queue.append(2, 1).await;
    let handout = CancelSafe::new(queue.consumer(0).await);
    soon(handout.next()).await.arrived();
    drop(soon(handout.next()).await);
    assert_eq!(queue.dead_letters(&ids[..1]).await, ids[..1]);
    sleep(TIMEOUT / 2).await;
    let second = soon(handout.next()).await.take().unwrap();
    handout.source().ack_batch(&second[0]).unwrap();
    assert_eq!(queue.dead_letters(&ids).await, ids[..1]);
}

/// Suspects are the records that the application was handling concurrently when it stopped.
#[simulated_test]
async fn last_attempts_of_suspects_run_one_at_a_time() {
    let mut queue = Queue::new(4, SubscriptionOptions::new().dead_letter("dead", 1)).await;
    let mut ids = Vec::new();
    for shard in queue.shards.clone() {
        ids.extend(queue.node.append_batches("s", shard, 1, 3).await);
    }
    let first = queue.consumer(0).await;
    receive(&first, ids.len()).await;
    first.stop(GRACE).await.unwrap();

    let consumer = queue.consumer(0).await;
    let (itself, calls) = (consumer.clone(), Arc::new(Mutex::new(Vec::new())));
    let log = calls.clone();
    let handler = move |batch: ReceivedBatch, _| {
        let (consumer, log) = (itself.clone(), log.clone());
        async move {
            sleep(Duration::from_millis(10)).await;
            log.lock().unwrap().push((batch.len(), consumer.stats().running_handlers));
            hstreamdb::Result::<()>::Ok(())
        }
    };
    tokio::spawn(async move { consumer.run_with(RunOptions::new().concurrency(4), handler).await });
    assert_eq!(queue.dead_letters(&ids).await, []);
    assert_eq!(*calls.lock().unwrap(), [(1, 1); 12]);
}

#[simulated_test]
async fn an_application_that_collects_records_waits_for_one_last_attempt_only() {
    let mut queue = Queue::new(1, limit(1).ack_timeout_secs(6)).await;
    let ids = queue.append(1, 20).await;
    let first = queue.consumer(0).await;
    receive(&first, ids.len()).await;
    first.stop(GRACE).await.unwrap();
    let consumer = queue.consumer(0).await;
    assert_eq!(receive(&consumer, ids.len()).await, ids);
    consumer.ack(&ids).unwrap();
    assert_eq!(queue.dead_letters(&ids).await, []);
}

/// Runs on one thread, so that the server's receipt cannot arrive during the first poll of the call.
#[simulated_test]
async fn a_suspect_does_not_count_if_the_call_for_it_was_dropped() {
    let mut queue = Queue::new(1, limit(1).ack_timeout_secs(2)).await;
    let ids = queue.append(1, 2).await;
    let first = queue.consumer(0).await;
    receive(&first, 2).await;
    first.stop(GRACE).await.unwrap();
    let consumer = queue.consumer(2).await;
    assert!(futures::FutureExt::now_or_never(consumer.next_batch()).is_none(), "it waits for a receipt");
    sleep(5 * TIMEOUT / 2).await;
    for _ in &ids {
        consumer.ack(&receive(&consumer, 1).await).unwrap();
    }
    assert_eq!(queue.dead_letters(&ids).await, []);
}
