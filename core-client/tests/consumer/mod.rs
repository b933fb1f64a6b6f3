//! Tests of consumers against a real node.

mod attempts;
mod batch_limits;
mod blame;
mod calls;
mod caught_up;
mod defaults;
mod extension;
mod failures;
mod first_outcome;
mod from_handlers;
mod interruptions;
mod job_queues;
mod key_order;
mod leases;
mod many_consumers;
mod nacks;
mod notices;
mod pausing;
mod queue;
mod scheduling;
mod sharing;
mod shutdown;
mod stop_signal;

use crate::node_under_test::{TestNode, connect_to, soon};
use hstream_testkit::{Fault, RpcProxy, eventually, simulated_test};
use hstreamdb::{
    Consumer, ConsumerEvent, ConsumerState, Error, ErrorKind, HandlerContext, ReceivedBatch, RecordId,
    StartFrom, SubscriptionOptions,
    bindings::{CancelToken, ConsumerSink},
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const GRACE: Duration = Duration::from_secs(10);

/// Receives `count` records without acknowledging them.
async fn receive(consumer: &Consumer, count: usize) -> Vec<RecordId> {
    let mut ids = Vec::new();
    while ids.len() < count {
        let batch = soon(consumer.next_batch()).await.unwrap().expect("the consumer goes on");
        ids.extend_from_slice(batch.ids());
    }
    ids
}

#[simulated_test]
async fn all_records_are_delivered_in_order_per_shard() {
    let mut node = TestNode::start().await;
    let shards = node.stream("s", 3).await;
    node.subscription("sub", "s").await;
    let mut expected = BTreeMap::new();
    for &shard in &shards {
        expected.insert(shard, node.append_batches("s", shard, 30, 4).await);
    }
    let consumer = node.client().await.consumer("sub").start().await.unwrap();
    assert_eq!(consumer.state(), ConsumerState::Connected);
    let mut seen: BTreeMap<u64, Vec<RecordId>> = BTreeMap::new();
    for id in receive(&consumer, 360).await {
        seen.entry(id.shard_id).or_default().push(id);
    }
    assert_eq!(seen, expected);
}

#[simulated_test]
async fn acks_are_released_once_the_server_confirms_durability() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.unordered_subscription("sub", "s").await;
    node.append_batches("s", shard, 10, 3).await;
    let consumer = node.client().await.consumer("sub").start().await.unwrap();
    let ids = receive(&consumer, 30).await;
    // All but the first batch: its successors are acknowledged, but no checkpoint can cover them.
    consumer.ack(&ids[3..]).unwrap();
    soon(consumer.flush_acks()).await.unwrap();
    assert_eq!(consumer.stats().unconfirmed_acks, 27);
    consumer.ack(&ids[..3]).unwrap();
    // Polling the checkpoints would confirm them only after ten seconds.
    eventually("the confirmation", Duration::from_secs(8), || {
        let stats = consumer.stats();
        async move { (stats.unsent_acks == 0 && stats.unconfirmed_acks == 0).then_some(()) }
    })
    .await;
    assert_eq!(consumer.stats().redelivered_records, 0);
}

#[simulated_test]
async fn a_server_of_the_published_protocol_is_asked_for_its_checkpoints() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.subscription("sub", "s").await;
    node.append_batches("s", shard, 5, 2).await;
    let proxy = RpcProxy::start_broken(node.address().port(), Fault::Published).await.unwrap();
    let client = connect_to(&proxy.url()).await.unwrap();
    let consumer = client.consumer("sub").start().await.unwrap();
    let ids = receive(&consumer, 10).await;
    consumer.ack(&ids).unwrap();
    eventually("the checkpoint, asked for every ten seconds", Duration::from_secs(40), || {
        let stats = consumer.stats();
        async move { (stats.unsent_acks == 0 && stats.unconfirmed_acks == 0).then_some(()) }
    })
    .await;
    let report = soon(consumer.stop(GRACE)).await.unwrap();
    assert!(report.clean, "{report:?}");
}

#[simulated_test]
async fn a_clean_stop_leaves_nothing_to_deliver_again() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.subscription("sub", "s").await;
    node.append_batches("s", shard, 20, 5).await;
    let client = node.client().await;
    // Neither the count nor the age limit is reached, so stopping must flush the acknowledgements.
    let builder = client.consumer("sub").ack_max_records(1_000_000).ack_max_age(Duration::from_secs(3600));
    let consumer = builder.start().await.unwrap();
    let ids = receive(&consumer, 100).await;
    consumer.ack(&ids).unwrap();
    let report = soon(consumer.stop(GRACE)).await.unwrap();
    assert!(report.clean && report.unsent_acks == 0, "{report:?}");
    assert_eq!(consumer.state(), ConsumerState::Closed);
    assert!(soon(consumer.next_batch()).await.unwrap().is_none());
    assert_eq!(consumer.ack(&ids).unwrap_err().kind(), ErrorKind::Closed);
    assert_eq!(soon(consumer.stop(GRACE)).await.unwrap(), report, "stopping twice is stopping once");

    // Restart the node, so that only the checkpoint remains.
    node.stop().await;
    node.start_again().await;
    let marker = node.append_batches("s", shard, 1, 1).await;
    let consumer = client.consumer("sub").start().await.unwrap();
    assert_eq!(receive(&consumer, 1).await, marker);
}

#[simulated_test]
async fn unacked_records_of_a_stopped_consumer_go_to_the_next() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.subscription("sub", "s").await;
    let ids = node.append_batches("s", shard, 10, 1).await;
    let client = node.client().await;
    // Each consumer takes one batch and prefetches the others.
    for id in &ids {
        let consumer = client.consumer("sub").start().await.unwrap();
        assert_eq!(receive(&consumer, 1).await, [*id]);
        consumer.ack(&[*id]).unwrap();
        assert!(soon(consumer.stop(GRACE)).await.unwrap().clean);
    }
}

#[simulated_test]
async fn acks_survive_reconnects() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.unordered_subscription("sub", "s").await;
    let ids = node.append_batches("s", shard, 30, 2).await;
    let client = node.client().await;
    // With a lease, the records that the application has are not sent again.
    let consumer = client.consumer("sub").lease(Duration::ZERO).start().await.unwrap();
    assert_eq!(receive(&consumer, 60).await, ids);
    // Acknowledge alternate records. No checkpoint can advance, so a restarted server forgets the acknowledgements.
    let (acked, open): (Vec<_>, Vec<_>) =
        ids.iter().partition(|id| id.batch_index == 0 && id.batch_id % 2 == 0);
    let (first, rest) = acked.split_at(acked.len() / 2);
    consumer.ack(first).unwrap();
    soon(consumer.flush_acks()).await.unwrap();
    node.stop().await;
    consumer.ack(rest).unwrap();
    node.start_again().await;
    let again: BTreeSet<_> = receive(&consumer, open.len()).await.into_iter().collect();
    assert_eq!(again, open.iter().copied().collect());
    consumer.ack(&open).unwrap();
    let report = soon(consumer.stop(GRACE)).await.unwrap();
    assert!(report.clean, "{report:?}");
    assert_eq!(consumer.stats().redelivered_records, open.len() as u64);

    let marker = node.append_batches("s", shard, 1, 1).await;
    let next = client.consumer("sub").start().await.unwrap();
    assert_eq!(receive(&next, 1).await, marker, "acknowledgements were lost");
}

#[simulated_test]
async fn a_batch_acked_before_a_reconnect_is_not_shown_again() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.unordered_subscription("sub", "s").await;
    let ids = node.append_batches("s", shard, 10, 2).await;
    let client = node.client().await;
    // With a lease, the records that the application has are not sent again.
    let consumer = client.consumer("sub").lease(Duration::ZERO).start().await.unwrap();
    receive(&consumer, 20).await;
    node.stop().await;
    // Acknowledge all but the first batch while the server is down.
    consumer.ack(&ids[2..]).unwrap();
    node.start_again().await;
    let marker = node.append_batches("s", shard, 1, 1).await;
    let mut seen = receive(&consumer, 3).await;
    seen.sort();
    assert_eq!(seen, [&ids[..2], &marker[..]].concat());
    consumer.ack(&seen).unwrap();
    assert!(soon(consumer.stop(GRACE)).await.unwrap().clean);
    let last = node.append_batches("s", shard, 1, 1).await;
    let next = client.consumer("sub").start().await.unwrap();
    assert_eq!(receive(&next, 1).await, last);
}

#[simulated_test]
async fn an_unknown_subscription_is_a_typed_error_at_once() {
    let node = TestNode::start().await;
    let client = node.client().await;
    for _ in 0..2 {
        let started = Instant::now();
        let error = soon(client.consumer("nothing").start()).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::NotFound, "{error}");
        assert!(error.to_string().contains("nothing"), "{error}");
        assert!(started.elapsed() < Duration::from_secs(5));
    }
}

#[simulated_test]
async fn deleting_the_subscription_ends_the_consumer_with_one_error() {
    let mut node = TestNode::start().await;
    node.stream("s", 1).await;
    node.subscription("sub", "s").await;
    let consumer = node.client().await.consumer("sub").start().await.unwrap();
    let request =
        hstreamdb_proto::api::DeleteSubscriptionRequest { subscription_id: "sub".into(), force: true };
    let mut wire = node.wire.clone();
    let (deleted, error) = tokio::join!(wire.delete_subscription(request), soon(consumer.next_batch()));
    deleted.unwrap();
    let error = error.unwrap_err();
    assert!(matches!(error.kind(), ErrorKind::FailedPrecondition | ErrorKind::NotFound), "{error}");
    assert!(soon(consumer.next_batch()).await.unwrap().is_none(), "the error comes once");
    assert!(!soon(consumer.stop(GRACE)).await.unwrap().clean);
}

#[simulated_test]
async fn prefetch_stays_bounded() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.subscription("sub", "s").await;
    let mut expected = Vec::new();
    for _ in 0..60 {
        expected.extend(node.append("s", shard, &[("k", vec![7; 100_000])]).await);
    }
    let client = node.client().await;
    let by_number = client.consumer("sub").prefetch_batches(3).start().await.unwrap();
    let stats = || by_number.stats();
    eventually("filling the buffer", GRACE, || async { (stats().buffered_batches == 3).then_some(()) }).await;
    let mut seen = Vec::new();
    for _ in 0..60 {
        assert!(stats().buffered_batches <= 3, "{:?}", stats());
        seen.extend(receive(&by_number, 1).await);
    }
    assert_eq!(seen, expected);
    assert!(soon(by_number.stop(GRACE)).await.unwrap().clean);
}

/// The consumer needs a session to send its acknowledgements and to remain a member of the subscription.
#[simulated_test]
async fn unread_consumer_reconnects_and_sends_its_acks() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.subscription("sub", "s").await;
    let ids = node.append_batches("s", shard, 5, 1).await;
    let client = node.client().await;
    let consumer = client.consumer("sub").prefetch_batches(2).start().await.unwrap();
    assert_eq!(receive(&consumer, 1).await, ids[..1]);
    eventually("filling the buffer", GRACE, || async {
        (consumer.stats().buffered_batches == 2).then_some(())
    })
    .await;
    node.stop().await;
    consumer.ack(&ids[..1]).unwrap();
    node.start_again().await;
    eventually("its acknowledgement", GRACE, || async {
        let (_, checkpoints) = client.get_subscription("sub").await.ok()?;
        checkpoints.iter().any(|(_, batch)| *batch == ids[0].batch_id).then_some(())
    })
    .await;
    assert_eq!(consumer.state(), ConsumerState::Connected);
    assert!(consumer.stats().buffered_batches >= 2, "no batch has been taken");
}

#[simulated_test]
async fn a_consumer_that_is_not_read_does_not_hold_up_other_calls() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    let client = node.client().await;
    let mut idle = Vec::new();
    for _ in 0..100 {
        node.append("s", shard, &[("k", vec![7; 200_000])]).await;
    }
    for number in 0..4 {
        let subscription = format!("sub{number}");
        node.subscription(&subscription, "s").await;
        idle.push(client.consumer(&subscription).prefetch_batches(1).start().await.unwrap());
    }
    for consumer in &idle {
        eventually("filling the buffer", GRACE, || async {
            (consumer.stats().buffered_batches == 1).then_some(())
        })
        .await;
    }
    let reader = client.shard_reader("s", shard).until(hstreamdb::Offset::Latest).open().await.unwrap();
    let mut batches = 0;
    while soon(reader.next_batch()).await.unwrap().is_some() {
        batches += 1;
    }
    assert_eq!(batches, 100);
}

#[simulated_test]
async fn a_dropped_wait_loses_no_batch() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.subscription("sub", "s").await;
    let consumer = node.client().await.consumer("sub").start().await.unwrap();
    let mut expected = Vec::new();
    let mut seen = Vec::new();
    for _ in 0..30 {
        expected.extend(node.append_batches("s", shard, 1, 1).await);
        if let Ok(batch) = tokio::time::timeout(Duration::from_micros(500), consumer.next_batch()).await {
            seen.extend_from_slice(batch.unwrap().unwrap().ids());
        }
    }
    while seen.len() < expected.len() {
        seen.extend_from_slice(soon(consumer.next_batch()).await.unwrap().unwrap().ids());
    }
    assert_eq!(seen, expected);
}

#[simulated_test]
async fn a_name_that_stays_taken_gets_a_suffix() {
    let mut node = TestNode::start().await;
    node.stream("s", 1).await;
    node.subscription("sub", "s").await;
    let client = node.client().await;
    let first = client.consumer("sub").name("worker").start().await.unwrap();
    let second = client.consumer("sub").name("worker").start().await.unwrap();
    eventually("attaching under another name", GRACE, || async {
        (second.state() == ConsumerState::Connected).then_some(())
    })
    .await;
    assert_eq!(first.name(), "worker");
    assert!(second.name().starts_with("worker-"), "{}", second.name());
    assert_eq!(first.state(), ConsumerState::Connected);
}

#[simulated_test]
async fn a_name_that_must_be_free_ends_the_consumer_when_it_stays_taken() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.subscription("sub", "s").await;
    let client = node.client().await;
    let consumer = |way| client.consumer("sub").name("worker").set("name_taken", way).unwrap().start();
    let first = consumer("fail").await.unwrap();
    eventually("attaching", GRACE, || async { (first.state() == ConsumerState::Connected).then_some(()) })
        .await;
    let error = soon(consumer("fail")).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::AlreadyExists, "{error}");
    assert_eq!(error.message(), "ConsumerExists");
    // The first consumer is unaffected.
    node.append_batches("s", shard, 1, 1).await;
    assert_eq!(receive(&first, 1).await.len(), 1);
    soon(first.stop(GRACE)).await.unwrap();
    let third = consumer("fail").await.unwrap();
    eventually("the name is free again", GRACE, || async {
        (third.state() == ConsumerState::Connected).then_some(())
    })
    .await;
    assert_eq!(third.name(), "worker");
}

#[simulated_test]
async fn stopping_is_bounded_when_the_server_is_gone() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.subscription("sub", "s").await;
    node.append_batches("s", shard, 1, 3).await;
    let client = node.client().await;
    let consumer = client.consumer("sub").start().await.unwrap();
    let ids = receive(&consumer, 3).await;
    node.stop().await;
    consumer.ack(&ids).unwrap();
    let started = Instant::now();
    let report = soon(consumer.stop(Duration::from_millis(300))).await.unwrap();
    assert_eq!((report.unsent_acks, report.clean), (3, false));
    assert!(started.elapsed() < Duration::from_secs(5));
}

#[simulated_test]
async fn stop_does_not_wait_for_a_server_lost_during_the_last_handler() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.subscription("sub", "s").await;
    node.append_batches("s", shard, 1, 1).await;
    let client = node.client().await;
    let consumer = client.consumer("sub").start().await.unwrap();
    let (asked, gone) = (CancelToken::new(), CancelToken::new());
    let tokens = (asked.clone(), gone.clone());
    let handler = move |_, context: HandlerContext| {
        let (asked, gone) = tokens.clone();
        async move {
            context.stopping().await;
            asked.cancel();
            gone.cancelled().await;
            Err("for the next consumer")
        }
    };
    let stop = async {
        eventually("the handler", GRACE, || async { (consumer.stats().running_handlers == 1).then_some(()) })
            .await;
        // Longer than the test's timeout.
        consumer.stop(10 * GRACE).await.unwrap()
    };
    let leave = async {
        asked.cancelled().await;
        node.stop().await;
        eventually("the client's notice", GRACE, || async {
            (client.metrics().gauge("consumer_sessions") == Some(0)).then_some(())
        })
        .await;
        gone.cancel();
    };
    let (_, report, ()) = soon(async { tokio::join!(consumer.run(handler), stop, leave) }).await;
    assert_eq!(report.unsent_acks, 0);
}

#[simulated_test]
async fn dropped_consumer_flushes_its_acks() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.subscription("sub", "s").await;
    node.append_batches("s", shard, 5, 2).await;
    let client = node.client().await;
    let consumer = client.consumer("sub").ack_max_age(Duration::from_secs(3600)).start().await.unwrap();
    let ids = receive(&consumer, 10).await;
    consumer.ack(&ids).unwrap();
    drop(consumer);
    let marker = node.append_batches("s", shard, 1, 1).await;
    let next = client.consumer("sub").start().await.unwrap();
    assert_eq!(receive(&next, 1).await, marker);
}

/// One message holds a thousand acknowledgements.
#[simulated_test]
async fn all_due_acks_are_sent_together() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.subscription("sub", "s").await;
    node.append_batches("s", shard, 5, 700).await;
    let client = node.client().await;
    let builder = client.consumer("sub").ack_max_records(3500).ack_max_age(Duration::from_secs(3600));
    let consumer = builder.start().await.unwrap();
    let ids = receive(&consumer, 3500).await;
    consumer.ack(&ids).unwrap();
    let sent = || async { (consumer.stats().unsent_acks == 0).then_some(()) };
    eventually("all acknowledgements on their way", GRACE, sent).await;
}

#[simulated_test]
async fn invalid_consumer_name_is_refused_before_any_call() {
    let node = TestNode::start().await;
    let client = node.client().await;
    let calls = client.metrics().get("calls");
    for name in ["tab\there", &*"x".repeat(256)] {
        let error = soon(client.consumer("sub").name(name).start()).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidArgument);
        assert!(error.to_string().contains("1 to 255 characters"), "{error}");
    }
    assert_eq!(client.metrics().get("calls"), calls);
}

#[simulated_test]
async fn redeliveries_are_flagged_and_counted() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    let client = node.client().await;
    let options = SubscriptionOptions::new()
        .offset(StartFrom::Earliest)
        .ack_timeout_secs(1)
        .order(hstreamdb::Order::None);
    client.create_subscription("sub", "s", options).await.unwrap();
    let ids = node.append_batches("s", shard, 3, 2).await;
    let consumer = client.consumer("sub").start().await.unwrap();
    for _ in 0..3 {
        assert!(!soon(consumer.next_batch()).await.unwrap().unwrap().is_redelivered());
    }
    // One record of the first batch and the whole third batch stay unacknowledged.
    consumer.ack(&ids[1..4]).unwrap();
    let mut again = Vec::new();
    while again.len() < 3 {
        let batch = soon(consumer.next_batch()).await.unwrap().unwrap();
        assert!(batch.is_redelivered());
        again.extend_from_slice(batch.ids());
        consumer.ack_batch(&batch).unwrap();
    }
    again.sort();
    assert_eq!(again, [ids[0], ids[4], ids[5]]);
    let fresh = node.append_batches("s", shard, 1, 1).await;
    let batch = soon(consumer.next_batch()).await.unwrap().unwrap();
    assert_eq!((batch.ids(), batch.is_redelivered()), (&*fresh, false));
    let stats = consumer.stats();
    assert_eq!((stats.redelivered_records, stats.redelivered_acked_records), (3, 0));
    let metrics = client.metrics();
    assert_eq!(metrics.get("consumer_redelivered_records"), Some(3));
    assert_eq!(metrics.get("consumer_redelivered_acked_records"), Some(0));
}

#[simulated_test]
async fn session_and_ack_gauges_return_to_zero() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.unordered_subscription("sub", "s").await;
    node.append_batches("s", shard, 2, 4).await;
    let client = node.client().await;
    let gauge = |name| client.metrics().gauge(name).unwrap();
    let consumer = client.consumer("sub").start().await.unwrap();
    assert_eq!(gauge("consumer_sessions"), 1);
    let ids = receive(&consumer, 8).await;
    // The first batch stays unacknowledged, so no checkpoint covers these.
    consumer.ack(&ids[4..]).unwrap();
    eventually("the gauge", GRACE, || async { (gauge("consumer_pending_acks") == 4).then_some(()) }).await;
    node.stop().await;
    eventually("the end of the session", GRACE, || async { (gauge("consumer_sessions") == 0).then_some(()) })
        .await;
    assert_eq!(gauge("consumer_pending_acks"), 4, "they are kept");
    assert!(!soon(consumer.stop(Duration::from_millis(300))).await.unwrap().clean);
    assert_eq!((gauge("consumer_pending_acks"), gauge("consumer_sessions")), (0, 0));
}

struct NullSink;

impl ConsumerSink for NullSink {
    fn batch(&self, _: ReceivedBatch) {}
    fn event(&self, _: ConsumerEvent) {}
    fn closed(&self, _: Option<Error>) {}
}

#[simulated_test]
async fn a_consumer_that_feeds_a_sink_runs_no_handlers() {
    let mut node = TestNode::start().await;
    node.stream("s", 1).await;
    node.subscription("sub", "s").await;
    let consumer = node.client().await.consumer("sub").start_with_sink(Arc::new(NullSink)).await.unwrap();
    let error = soon(consumer.run(|_, _| std::future::ready(Ok::<_, Error>(())))).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::FailedPrecondition, "{error}");
}

#[simulated_test]
async fn panicking_listener_does_not_affect_the_consumer() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.subscription("sub", "s").await;
    let ids = node.append_batches("s", shard, 1, 2).await;
    let builder = node.client().await.consumer("sub").on_event(|_| panic!("of the user"));
    let consumer = builder.start().await.unwrap();
    assert_eq!(receive(&consumer, 2).await, ids);
    assert!(soon(consumer.stop(GRACE)).await.unwrap().clean);
}

#[simulated_test]
async fn dropped_run_drops_its_handlers_and_keeps_the_consumer() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.subscription("sub", "s").await;
    let ids = node.append_batches("s", shard, 2, 1).await;
    let consumer = node.client().await.consumer("sub").start().await.unwrap();
    let hang = |_, _| std::future::pending::<Result<(), Error>>();
    tokio::select! {
        result = consumer.run(hang) => panic!("it was still at it: {result:?}"),
        () = eventually("the handler", GRACE, || async {
            (consumer.stats().running_handlers == 1).then_some(())
        }) => {}
    }
    eventually("the end of the handler", GRACE, || async {
        (consumer.stats().running_handlers == 0).then_some(())
    })
    .await;
    assert_eq!(BTreeSet::from_iter(receive(&consumer, 2).await), BTreeSet::from_iter(ids));
    assert!(soon(consumer.stop(GRACE)).await.unwrap().clean);
}
