//! Tests that the first outcome of a delivery stands.

use super::queue::{Queue, limit};
use super::{GRACE, soon};
use hstream_testkit::simulated_test;
use hstreamdb::{Consumer, HandlerContext, ReceivedBatch};
use std::time::Duration;
use tokio::sync::mpsc;

const HOUR: Option<Duration> = Some(Duration::from_secs(3600));

async fn queue() -> Queue {
    Queue::new(1, limit(5).ack_timeout_secs(600)).await
}

async fn next(consumer: &Consumer) -> ReceivedBatch {
    soon(consumer.next_batch()).await.unwrap().unwrap()
}

#[simulated_test]
async fn no_later_call_erases_a_rejection() {
    let mut queue = queue().await;
    let ids = queue.append(50, 3).await;
    let (consumer, mut rejected) = (queue.consumer(0).await, Vec::new());
    for number in 0..50 {
        let batch = next(&consumer).await;
        let bad = &batch.ids()[1..2];
        rejected.push((bad[0], "bad".to_owned()));
        consumer.reject(bad, "bad").unwrap();
        consumer.nack(bad, HOUR).unwrap();
        consumer.reject(bad, "another reason").unwrap();
        match number % 4 {
            0 => consumer.ack_batch(&batch),
            1 => consumer.ack(batch.ids()),
            2 => consumer.acker().ack_batch(&batch),
            _ => consumer.acker().for_batch(&batch).ack(batch.ids()),
        }
        .unwrap();
        consumer.reject(batch.ids(), "too late").unwrap();
    }
    let mut dead = queue.reasons(&ids).await;
    dead.sort();
    assert_eq!(dead, rejected);
}

#[simulated_test]
async fn a_nack_settles_its_delivery_and_the_redelivery_has_its_own_outcome() {
    let mut queue = queue().await;
    let ids = queue.append_keys(2).await;
    let consumer = queue.consumer(0).await;
    let first = next(&consumer).await;
    consumer.nack(&ids[..1], None).unwrap();
    consumer.reject(&ids[..1], "after the nack").unwrap();
    consumer.ack_batch(&first).unwrap();

    let second = next(&consumer).await;
    assert_eq!((second.ids(), second.delivery_count()), (&ids[..1], Some(2)));
    consumer.ack_batch(&first).unwrap();
    consumer.acker().for_batch(&first).reject(&ids, "on the old delivery").unwrap();
    consumer.acker().for_batch(&second).nack(&ids[..1], None).unwrap();

    assert_eq!(next(&consumer).await.delivery_count(), Some(3));
    consumer.ack(&ids).unwrap();
    assert_eq!(queue.dead_letters(&ids).await, []);
}

#[simulated_test]
async fn handler_cannot_acknowledge_a_nacked_record() {
    let mut queue = queue().await;
    let ids = queue.append(1, 2).await;
    let (consumer, (called, mut calls)) = (queue.consumer(0).await, mpsc::unbounded_channel());
    let handler = move |batch: ReceivedBatch, context: HandlerContext| {
        called.send(batch.ids().to_vec()).unwrap();
        async move {
            if context.delivery_count() == Some(1) {
                context.acker().nack(&batch.ids()[1..], None)?;
            }
            context.acker().ack(batch.ids())
        }
    };
    let checks = async {
        assert_eq!(soon(calls.recv()).await.unwrap(), ids);
        assert_eq!(soon(calls.recv()).await.unwrap(), ids[1..]);
        assert_eq!(queue.dead_letters(&ids).await, []);
        consumer.stop(GRACE).await
    };
    tokio::try_join!(consumer.run(handler), checks).unwrap();
}
