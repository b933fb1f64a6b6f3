//! Tests of `nack`, `reject`, delivery counts and the strict order.

use super::queue::{Queue, limit};
use super::{GRACE, receive, soon};
use crate::node_under_test::connect_to;
use hstream_testkit::{Fault, RpcProxy, simulated_test};
use hstreamdb::{
    ErrorKind, FailureAction, HandlerContext, ReceivedBatch, ReceivedRecord, RunOptions, SubscriptionOptions,
};
use std::future::ready;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::Instant;

const DELAY: Duration = Duration::from_millis(300);

/// Options whose ack timeout never expires in a test.
fn patient(max_deliveries: u32) -> SubscriptionOptions {
    limit(max_deliveries).ack_timeout_secs(600)
}

#[simulated_test]
async fn a_nacked_record_returns_after_its_delay_with_a_higher_count() {
    let mut queue = Queue::new(1, SubscriptionOptions::new()).await;
    let ids = queue.append(1, 3).await;
    let consumer = queue.consumer(0).await;
    let batch = soon(consumer.next_batch()).await.unwrap().unwrap();
    assert_eq!((batch.delivery_count(), batch.is_redelivered()), (Some(1), false));
    consumer.ack(&[ids[0], ids[2]]).unwrap();
    for count in [2, 3] {
        let began = Instant::now();
        // The acknowledged records are ignored.
        consumer.nack(&ids, Some(DELAY)).unwrap();
        let again = soon(consumer.next_batch()).await.unwrap().unwrap();
        assert_eq!(
            (again.ids(), again.delivery_count(), again.is_redelivered()),
            (&ids[1..2], Some(count), true)
        );
        assert!(began.elapsed() >= DELAY);
    }
    let too_long = consumer.nack(&ids, Some(Duration::from_secs(86_401))).unwrap_err();
    assert_eq!(too_long.kind(), ErrorKind::InvalidArgument);
    let refused = consumer.reject(&ids, "bad").unwrap_err();
    assert!(refused.message().contains("no dead-letter stream"), "{refused}");
    let options = RunOptions::new().on_error(FailureAction::Reject);
    let run = consumer.run_with(options, |_, _| ready(Err::<(), _>("never called")));
    assert_eq!(soon(run).await.unwrap_err().kind(), ErrorKind::FailedPrecondition);
    consumer.stop(GRACE).await.unwrap();
    assert_eq!(consumer.acker().nack(&ids, None).unwrap_err().kind(), ErrorKind::Closed);
}

#[simulated_test]
async fn nacks_and_rejections_just_before_a_stop_take_effect() {
    let mut queue = Queue::new(1, patient(5)).await;
    let ids = queue.append(1, 3).await;
    let first = queue.consumer(0).await;
    receive(&first, 3).await;
    let began = Instant::now();
    first.reject(&ids[..1], "first reason").unwrap();
    first.nack(&ids[1..2], Some(DELAY)).unwrap();
    first.reject(&ids[2..], &"x".repeat(5000)).unwrap();
    assert!(first.stop(GRACE).await.unwrap().clean);
    let second = queue.consumer(0).await;
    assert_eq!(receive(&second, 1).await, ids[1..2]);
    assert!(began.elapsed() >= DELAY);
    second.ack(&ids[1..2]).unwrap();
    assert_eq!(queue.reasons(&ids).await, [(ids[0], "first reason".into()), (ids[2], "x".repeat(1024))]);
}

#[simulated_test]
async fn a_record_that_its_handler_nacks_or_rejects_is_neither_acknowledged_nor_retried() {
    let mut queue = Queue::new(1, patient(5)).await;
    let ids = queue.append_keys(4).await;
    let (consumer, calls) = (queue.consumer(0).await, Arc::new(Mutex::new(Vec::new())));
    let log = calls.clone();
    let handler = move |record: ReceivedRecord, context: HandlerContext| {
        let call = (record.id.batch_index, context.delivery_count().unwrap());
        log.lock().unwrap().push(call);
        match call {
            (0 | 1, 1) => context.acker().nack(&[record.id], Some(DELAY * (1 + call.0))).unwrap(),
            (2, _) => context.acker().reject(&[record.id], "not wanted").unwrap(),
            _ => {}
        }
        ready(if call == (1, 1) { Err("fails after its nack") } else { Ok(()) })
    };
    let options = RunOptions::new().retries(3).on_error(FailureAction::Acknowledge);
    tokio::spawn(async move { consumer.run_records_with(options, handler).await });
    assert_eq!(queue.reasons(&ids).await, [(ids[2], "not wanted".into())]);
    assert_eq!(*calls.lock().unwrap(), [(0, 1), (1, 1), (2, 1), (3, 1), (0, 2), (1, 2)]);
}

#[simulated_test]
async fn the_policy_of_a_batch_handler_applies_only_to_its_open_records() {
    let mut queue = Queue::new(1, patient(5)).await;
    let ids = queue.append(1, 3).await;
    let (consumer, calls) = (queue.consumer(0).await, Arc::new(Mutex::new(Vec::new())));
    let log = calls.clone();
    let handler = move |batch: ReceivedBatch, context: HandlerContext| {
        log.lock().unwrap().push(batch.ids().to_vec());
        let [done, later, _] = *batch.ids() else { return ready(Ok(())) };
        context.acker().ack(&[done]).unwrap();
        context.acker().nack(&[later], None).unwrap();
        ready(Err("the third is bad"))
    };
    let options = RunOptions::new().on_error(FailureAction::Reject);
    tokio::spawn(async move { consumer.run_with(options, handler).await });
    assert_eq!(queue.reasons(&ids).await, [(ids[2], "the third is bad".into())]);
    assert_eq!(*calls.lock().unwrap(), [&ids[..], &ids[1..2]]);
}

#[simulated_test]
async fn with_a_strict_order_a_failing_record_is_overtaken_only_by_other_keys() {
    let mut queue = Queue::new(1, patient(3).strict_order(true).backoff_base_ms(200)).await;
    let records = ["a", "a", "b", "b"].map(|key| (key, Vec::new()));
    let ids = queue.node.append("s", queue.shards[0], &records).await;
    let (consumer, calls) = (queue.consumer(0).await, Arc::new(Mutex::new(Vec::new())));
    let (log, running) = (calls.clone(), consumer.clone());
    let handler = move |record: ReceivedRecord, context: HandlerContext| {
        log.lock().unwrap().push((record.id.batch_index, context.delivery_count().unwrap()));
        ready(if record.id.batch_index == 0 { Err("the database is down") } else { Ok(()) })
    };
    let (options, began) = (RunOptions::new().set("on_error", "nack").unwrap(), Instant::now());
    tokio::spawn(async move { running.run_records_with(options, handler).await });
    assert_eq!(queue.reasons(&ids).await, [(ids[0], "the database is down".into())]);
    assert!(began.elapsed() >= Duration::from_millis(200 + 400));
    let calls = calls.lock().unwrap().clone();
    let of_a: Vec<_> = calls.iter().copied().filter(|(index, _)| *index < 2).collect();
    assert_eq!(of_a, [(0, 1), (0, 2), (0, 3), (1, 1)]);
    assert_eq!((calls.len(), calls.last()), (6, Some(&(1, 1))), "{calls:?}");
    assert_eq!(consumer.stats().redelivered_records, 2);
}

#[simulated_test]
async fn an_acknowledgement_from_before_a_seek_does_not_skip_a_held_back_record() {
    let mut queue = Queue::new(1, patient(3).strict_order(true)).await;
    let records = ["a", "a", "b"].map(|key| (key, Vec::new()));
    let ids = queue.node.append("s", queue.shards[0], &records).await;
    let consumer = queue.consumer(0).await;
    let next = async || soon(consumer.next_batch()).await.unwrap().unwrap().ids().to_vec();
    assert_eq!(super::receive(&consumer, 2).await, [ids[0], ids[2]]);
    consumer.ack(&ids[..1]).unwrap();
    assert_eq!(next().await, [ids[1]]);
    let admin = connect_to(&format!("hstream://{}", queue.node.address())).await.unwrap();
    admin.seek_subscription("sub", hstreamdb::Offset::Earliest, true).await.unwrap();
    assert_eq!(super::receive(&consumer, 2).await, [ids[0], ids[2]]);
    // The second id is from the delivery before the seek.
    consumer.ack(&ids[..2]).unwrap();
    assert_eq!(next().await, [ids[1]]);
}

#[simulated_test]
async fn without_server_support_a_nack_waits_for_the_ack_timeout_and_a_rejection_is_refused() {
    for fault in [Fault::DropReports, Fault::Published] {
        let mut queue = Queue::new(1, limit(5)).await;
        let ids = queue.append(1, 1).await;
        let proxy = RpcProxy::start_broken(queue.node.address().port(), fault).await.unwrap();
        let consumer = connect_to(&proxy.url()).await.unwrap().consumer("sub").start().await.unwrap();
        let refused = consumer.reject(&ids, "bad").unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::FailedPrecondition);
        assert!(refused.message().contains("an upstream server has no dead-letter streams"), "{refused}");
        let counts = Arc::new(Mutex::new(Vec::new()));
        let log = counts.clone();
        let handler = move |record: ReceivedRecord, context: HandlerContext| {
            let mut log = log.lock().unwrap();
            log.push(context.delivery_count());
            ready(if log.len() == 1 { context.acker().nack(&[record.id], None) } else { Ok(()) })
        };
        tokio::spawn(async move { consumer.run_records(handler).await });
        assert_eq!(queue.dead_letters(&ids).await, []);
        assert_eq!(*counts.lock().unwrap(), [None, None]);
    }
}
