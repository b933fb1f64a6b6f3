//! Tests of what happens to records when a session ends, and of their deadlines.

use super::queue::{Queue, TIMEOUT, limit};
use super::{GRACE, receive, soon};
use hstream_testkit::{eventually, simulated_test};
use hstreamdb::{
    Consumer, ErrorKind, HandlerContext, Offset, ReceivedRecord, RecordId, RunOptions, SubscriptionOptions,
};
use std::time::Duration;
use tokio::sync::mpsc::unbounded_channel;
use tokio::time::Instant;
use tokio::time::sleep;

async fn reconnected(consumer: &Consumer) {
    eventually("the next session", GRACE, || async { (consumer.stats().reconnects > 0).then_some(()) }).await;
}

#[simulated_test]
async fn pulled_records_stay_with_their_consumer_across_a_restart() {
    let mut queue = Queue::new(1, SubscriptionOptions::new()).await;
    let ids = queue.append(3, 2).await;
    let consumer = queue.consumer(3).await;
    assert_eq!(receive(&consumer, 4).await, ids[..4]);
    queue.node.stop().await;
    consumer.ack(&ids[2..4]).unwrap();
    queue.node.start_again().await;
    assert_eq!(receive(&consumer, 2).await, ids[4..]);
    consumer.ack(&ids).unwrap();
    assert_eq!(queue.dead_letters(&ids).await, []);
    assert_eq!(consumer.stats().redelivered_records, 0);
}

#[simulated_test]
async fn a_restart_repeats_only_the_failed_record_and_keeps_its_count() {
    let mut queue = Queue::new(1, SubscriptionOptions::new().order(hstreamdb::Order::None)).await;
    let ids = queue.append(20, 100).await;
    let first = queue.consumer(0).await;
    assert_eq!(receive(&first, 2000).await, ids);
    first.nack(&ids[..1], Some(TIMEOUT)).unwrap();
    first.ack(&ids[1..]).unwrap();
    assert!(first.stop(GRACE).await.unwrap().clean);
    queue.node.stop().await;
    queue.node.start_again().await;
    let second = queue.consumer(0).await;
    let again = soon(second.next_batch()).await.unwrap().unwrap();
    assert_eq!((again.ids(), again.delivery_count()), (&ids[..1], Some(2)));
    let marker = queue.append(1, 1).await;
    assert_eq!(receive(&second, 1).await, marker);
}

#[simulated_test]
async fn a_forced_seek_empties_the_buffer() {
    let mut queue = Queue::new(1, SubscriptionOptions::new()).await;
    let ids = queue.append(20, 10).await;
    let consumer = queue.consumer(20).await;
    assert_eq!(receive(&consumer, 10).await, ids[..10]);
    queue.client.seek_subscription("sub", Offset::Latest, true).await.unwrap();
    reconnected(&consumer).await;
    let marker = queue.append(1, 1).await;
    assert_eq!(receive(&consumer, 1).await, marker);
}

#[simulated_test]
async fn a_handler_is_signalled_when_a_seek_skips_its_record() {
    let mut queue = Queue::new(1, SubscriptionOptions::new()).await;
    let ids = queue.append(1, 5).await;
    let (consumer, (calls, mut called)) = (queue.consumer(0).await, unbounded_channel());
    let handler = move |record: ReceivedRecord, context: HandlerContext| {
        calls.send(record.id).unwrap();
        async move {
            context.cancelled().await;
            Err::<(), _>("cancelled")
        }
    };
    tokio::spawn(async move { consumer.run_records(handler).await });
    assert_eq!(soon(called.recv()).await, Some(ids[0]));
    queue.client.seek_subscription("sub", Offset::Latest, true).await.unwrap();
    let marker = queue.append(1, 1).await;
    assert_eq!(soon(called.recv()).await, Some(marker[0]));
}

#[simulated_test]
async fn postponing_uses_no_attempt() {
    let mut queue = Queue::new(1, limit(1).ack_timeout_secs(600)).await;
    let ids = queue.append(1, 1).await;
    let (consumer, delay) = (queue.consumer(0).await, TIMEOUT / 5);
    receive(&consumer, 1).await;
    for _ in 0..3 {
        let began = Instant::now();
        consumer.postpone(&ids, delay).unwrap();
        let again = soon(consumer.next_batch()).await.unwrap().unwrap();
        assert_eq!((again.ids(), again.delivery_count()), (&ids[..], Some(1)));
        assert!(began.elapsed() >= delay);
    }
    consumer.ack(&ids).unwrap();
    assert_eq!(queue.dead_letters(&ids).await, []);
}

#[simulated_test]
async fn postponing_needs_a_lease() {
    let mut queue = Queue::new(1, SubscriptionOptions::new()).await;
    let ids = queue.append(1, 1).await;
    let consumer = queue.client.consumer("sub").lease(Duration::ZERO).start().await.unwrap();
    receive(&consumer, 1).await;
    let refused = consumer.postpone(&ids, TIMEOUT).unwrap_err();
    assert!(refused.kind() != ErrorKind::Internal && refused.message().contains("lease"), "{refused}");
}

#[simulated_test]
async fn only_the_extended_record_outlasts_the_ack_timeout() {
    let mut queue = Queue::new(1, limit(1).ack_timeout_secs(2)).await;
    let ids = queue.append(1, 2).await;
    let consumer = queue.consumer(0).await;
    receive(&consumer, 2).await;
    for _ in 0..16 {
        consumer.extend(&ids[..1]).unwrap();
        sleep(TIMEOUT / 4).await;
    }
    consumer.ack(&ids[..1]).unwrap();
    assert_eq!(queue.dead_letters(&ids).await, ids[1..]);
}

#[simulated_test]
async fn auto_extend_keeps_pulled_records_until_its_limit() {
    let mut queue = Queue::new(1, limit(1).ack_timeout_secs(2)).await;
    let ids = queue.append(1, 2).await;
    let consumer = queue.client.consumer("sub").auto_extend(4 * TIMEOUT).start().await.unwrap();
    receive(&consumer, 2).await;
    sleep(7 * TIMEOUT / 2).await;
    consumer.ack(&ids[..1]).unwrap();
    assert_eq!(queue.dead_letters(&ids).await, ids[1..]);
}

#[simulated_test]
async fn a_handler_that_exceeds_the_extension_is_cancelled_and_its_attempt_fails() {
    let mut queue = Queue::new(1, limit(2).ack_timeout_secs(600)).await;
    let ids = queue.append(1, 3).await;
    let (consumer, hanging) = (queue.consumer(0).await, ids[0]);
    let (reasons, mut reported) = unbounded_channel();
    let options = RunOptions::new().max_ack_extension(TIMEOUT).set("on_error", "nack").unwrap();
    let options = options.report_failures(move |failure, _| reasons.send(failure.reason()).unwrap());
    let handler = move |record: ReceivedRecord, _| async move {
        if record.id == hanging {
            std::future::pending::<()>().await;
        }
        Ok::<_, String>(())
    };
    tokio::spawn(async move { consumer.run_records_with(options, handler).await });
    assert_eq!(queue.dead_letters(&ids).await, [hanging]);
    let reported: Vec<_> = std::iter::from_fn(|| reported.try_recv().ok()).collect();
    assert_eq!(reported, [hstreamdb::FailureReason::Timeout; 2]);
}

#[simulated_test]
async fn delayed_records_do_not_fill_the_window() {
    let mut queue =
        Queue::new(1, SubscriptionOptions::new().order(hstreamdb::Order::None).max_unacked_records(10)).await;
    let ids = queue.append(20, 5).await;
    let consumer = queue.consumer(0).await;
    for batch in ids.chunks(5) {
        assert_eq!(receive(&consumer, 5).await, batch);
        consumer.nack(batch, Some(Duration::from_secs(3600))).unwrap();
    }
}

#[simulated_test]
async fn a_seek_in_another_shard_keeps_the_attempt_count() {
    let mut queue = Queue::new(2, SubscriptionOptions::new()).await;
    let ids = queue.append(1, 1).await;
    let consumer = queue.consumer(0).await;
    receive(&consumer, 1).await;
    let is_started = || async {
        let status = queue.client.subscription_status("sub").await.unwrap();
        status.summary.contains(&format!("record, {}, was started by", ids[0])).then_some(())
    };
    eventually("the start", GRACE, is_started).await;
    let other = RecordId { shard_id: queue.shards[1], ..ids[0] };
    queue.client.seek_subscription("sub", Offset::Record(other), true).await.unwrap();
    let again = soon(consumer.next_batch()).await.unwrap().unwrap();
    assert_eq!((again.ids(), again.delivery_count()), (&ids[..], Some(2)));
}

#[simulated_test]
async fn a_trim_removes_the_records_that_the_server_has_read_ahead() {
    let mut queue = Queue::new(1, SubscriptionOptions::new().max_unacked_records(10)).await;
    queue.append(10, 10).await;
    let consumer = queue.consumer(0).await;
    receive(&consumer, 10).await;
    queue.client.trim_stream("s", Offset::Latest).await.unwrap();
    let marker = queue.append(1, 1).await;
    assert_eq!(receive(&consumer, 1).await, marker);
}
