//! Point 17: handler failures and unexpected records.

use super::*;
use hstream_testkit::simulated_test;
use hstreamdb::{
    Error, ErrorKind, FailureAction, FailureReason, HandlerContext, PayloadKind, ReceivedBatch,
    ReceivedRecord, RunOptions,
};
use hstreamdb_proto::api;
use prost::Message as _;
use std::collections::HashSet;
use std::error::Error as _;
use std::sync::atomic::{AtomicU32, Ordering};

/// A handler that records every call and fails for payloads that start with `bad`.
#[derive(Clone, Default)]
struct Handler {
    calls: Arc<Mutex<Vec<(String, u32)>>>,
}

impl Handler {
    fn handle(&self, record: ReceivedRecord, context: HandlerContext) -> Result<(), String> {
        let text = String::from_utf8_lossy(&record.payload).into_owned();
        self.calls.lock().unwrap().push((text.clone(), context.tries()));
        if text.starts_with("panic") {
            panic!("of {text}");
        }
        if text.starts_with("bad") { Err(format!("cannot take {text}")) } else { Ok(()) }
    }

    fn calls(&self) -> Vec<(String, u32)> {
        self.calls.lock().unwrap().clone()
    }

    fn count(&self, text: &str) -> usize {
        self.calls().iter().filter(|(call, _)| call == text).count()
    }
}

async fn node_with(records: &[&str], ack_timeout_secs: u32) -> (TestNode, Client, Vec<RecordId>) {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    let client = node.client().await;
    subscription(&client, "sub", ack_timeout_secs).await;
    let mut ids = Vec::new();
    for record in records {
        ids.extend(node.append("s", shard, &[("k", record.as_bytes().to_vec())]).await);
    }
    (node, client, ids)
}

/// Runs the handler until it was called `calls` times, then stops.
async fn run_until(consumer: &Consumer, options: RunOptions, handler: &Handler, calls: usize) {
    let run = tokio::spawn({
        let (consumer, handler) = (consumer.clone(), handler.clone());
        async move {
            let handle = move |record, context| {
                let handler = handler.clone();
                async move { handler.handle(record, context) }
            };
            consumer.run_records_with(options, handle).await
        }
    });
    eventually("calls of the handler", Duration::from_secs(20), || async {
        (handler.calls().len() >= calls).then_some(())
    })
    .await;
    assert!(soon(consumer.stop(GRACE)).await.unwrap().clean);
    soon(run).await.unwrap().unwrap();
}

#[simulated_test]
async fn p17_skipped_record_is_redelivered_without_blocking_others() {
    let (_node, client, ids) = node_with(&["a", "bad", "panic", "b"], 1).await;
    client
        .alter_subscription(
            "sub",
            hstreamdb::admin::AlterSubscriptionOptions::new().order(hstreamdb::Order::None),
        )
        .await
        .unwrap();
    let consumer = client.consumer("sub").start().await.unwrap();
    let handler = Handler::default();
    run_until(&consumer, RunOptions::new().on_error(FailureAction::Skip), &handler, 6).await;
    let calls: Vec<_> = handler.calls().into_iter().map(|(call, _)| call).collect();
    let mut first = calls.clone();
    // On a busy machine a redelivery may arrive before the last record's first delivery.
    first.retain({
        let mut seen = HashSet::new();
        move |call| seen.insert(call.clone())
    });
    assert_eq!(first, ["a", "bad", "panic", "b"]);
    assert!(handler.count("bad") >= 2 && handler.count("panic") >= 2, "{calls:?}");
    let stats = consumer.stats();
    assert!(stats.redelivered_records >= 2, "{stats:?}");
    assert!(stats.handler_failures >= 4, "{stats:?}");
    let next = client.consumer("sub").start().await.unwrap();
    assert_eq!(receive(&next, 2).await, ids[1..3], "only what failed is left");
}

#[simulated_test]
async fn p17_a_failure_can_stop_the_consumer_and_is_its_error() {
    let (_node, client, ids) = node_with(&["a", "bad", "b"], 600).await;
    let consumer = client.consumer("sub").start().await.unwrap();
    let handler = Handler::default();
    let options =
        RunOptions::new().retries(2).retry_pauses(Duration::from_millis(1), Duration::from_millis(2));
    let handle = {
        let handler = handler.clone();
        move |record, context| {
            let handler = handler.clone();
            async move { handler.handle(record, context) }
        }
    };
    let run = consumer.run_records_with(options.on_error(FailureAction::Stop), handle);
    let error = soon(run).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Closed, "{error}");
    assert!(error.to_string().contains("cannot take bad"), "{error}");
    assert!(error.to_string().contains(&ids[1].to_string()), "{error}");
    assert!(error.source().unwrap().source().is_some(), "the handler's own error is below it");
    let tries: Vec<_> =
        handler.calls().into_iter().filter(|(call, _)| call == "bad").map(|(_, n)| n).collect();
    assert_eq!(tries, [1, 2, 3]);
    assert_eq!(handler.count("b"), 0, "nothing is begun after it");
    assert_eq!(consumer.state(), hstreamdb::ConsumerState::Closed);
    // Only the records handled before the failure are acknowledged.
    let next = client.consumer("sub").start().await.unwrap();
    assert_eq!(receive(&next, 2).await, ids[1..]);
}

#[simulated_test]
async fn p17_a_callback_decides_about_every_try() {
    let (mut node, client, ids) = node_with(&["bad 1", "panic 2", "bad 3", "a"], 600).await;
    let consumer = client.consumer("sub").start().await.unwrap();
    let seen = Arc::new(Mutex::new(Vec::new()));
    let options = RunOptions::new().on_failure({
        let seen = seen.clone();
        move |failure| {
            seen.lock().unwrap().push((failure.reason(), failure.ids().to_vec(), failure.tries()));
            match failure.tries() {
                1 => FailureAction::Retry(Duration::from_millis(1)),
                _ => FailureAction::Acknowledge,
            }
        }
    });
    run_until(&consumer, options, &Handler::default(), 7).await;
    let (error, panic) = (FailureReason::Error, FailureReason::Panic);
    let expected: Vec<_> = [(error, 0), (panic, 1), (error, 2)]
        .into_iter()
        .flat_map(|(reason, at)| [1, 2].map(|tries| (reason, vec![ids[at]], tries)))
        .collect();
    assert_eq!(*seen.lock().unwrap(), expected);
    let marker = node.append_batches("s", ids[0].shard_id, 1, 1).await;
    let next = client.consumer("sub").start().await.unwrap();
    assert_eq!(receive(&next, 1).await, marker, "all were acknowledged in the end");
}

#[simulated_test]
async fn p17_a_handler_receives_records_of_every_kind() {
    let (_node, client, ids) = node_with(&["a"], 600).await;
    let producer = client.producer("s").build().await.unwrap();
    let json = hstreamdb::Record::hrecord_json(r#"{"a": 1}"#).unwrap();
    let json = soon(producer.append(json.with_key("k")).await.unwrap()).await.unwrap();

    let consumer = client.consumer("sub").start().await.unwrap();
    let kinds = Arc::new(Mutex::new(Vec::new()));
    let run = tokio::spawn({
        let (consumer, kinds) = (consumer.clone(), kinds.clone());
        async move {
            consumer
                .run_records(move |record: ReceivedRecord, _| {
                    kinds.lock().unwrap().push((record.id, record.kind));
                    std::future::ready(Ok::<_, std::convert::Infallible>(()))
                })
                .await
        }
    });
    eventually("the records", GRACE, || async { (kinds.lock().unwrap().len() == 2).then_some(()) }).await;
    assert_eq!(*kinds.lock().unwrap(), [(ids[0], PayloadKind::Raw), (json, PayloadKind::HRecord)]);
    consumer.stop(GRACE).await.unwrap();
    soon(run).await.unwrap().unwrap();
}

#[simulated_test]
async fn p17_undecodable_batch_is_reported_and_kept() {
    for per_record in [true, false] {
        let (mut node, client, ids) = node_with(&["a"], 600).await;
        let poison = api::BatchedRecord {
            compression_type: api::CompressionType::Gzip as i32,
            batch_size: 3,
            payload: b"no gzip".as_slice().into(),
            ..Default::default()
        };
        assert!(api::BatchHStreamRecords::decode(poison.payload.clone()).is_err());
        let request =
            api::AppendRequest { stream_name: "s".into(), shard_id: ids[0].shard_id, records: Some(poison) };
        let unreadable = node.wire.append(request).await.unwrap().into_inner().record_ids;
        let after = node.append_batches("s", ids[0].shard_id, 1, 1).await;
        let events = Events::default();
        let consumer = client.consumer("sub").on_event(events.listener()).start().await.unwrap();
        let calls = Arc::new(AtomicU32::new(0));
        let run = tokio::spawn({
            let (consumer, calls) = (consumer.clone(), calls.clone());
            async move {
                if per_record {
                    let handle = move |_: ReceivedRecord, _| {
                        calls.fetch_add(1, Ordering::SeqCst);
                        std::future::ready(Ok::<_, Error>(()))
                    };
                    return consumer.run_records(handle).await;
                }
                let handle = move |batch: ReceivedBatch, _| {
                    let calls = calls.clone();
                    async move {
                        batch.decoded()?;
                        calls.fetch_add(1, Ordering::SeqCst);
                        Ok::<_, Error>(())
                    }
                };
                consumer.run(handle).await
            }
        });
        eventually("both good ones", GRACE, || async { (calls.load(Ordering::SeqCst) == 2).then_some(()) })
            .await;
        assert!(soon(consumer.stop(GRACE)).await.unwrap().clean);
        soon(run).await.unwrap().unwrap();
        assert_eq!(consumer.stats().unreadable_batches, 1);
        assert_eq!(client.metrics().get("consumer_unreadable_batches"), Some(1));
        let reported = events.all().into_iter().find_map(|event| match event {
            ConsumerEvent::Unreadable { first, records, error } => Some((first, records, error)),
            _ => None,
        });
        let (first, records, error) = reported.expect("an event");
        assert_eq!((first.unwrap().batch_id, records), (unreadable[0].batch_id, 3));
        assert_eq!(error.kind(), ErrorKind::Codec);
        let next = client.consumer("sub").start().await.unwrap();
        let again = soon(next.next_batch()).await.unwrap().unwrap();
        assert_eq!(again.ids()[0].batch_id, unreadable[0].batch_id, "it comes again, unlike {after:?}");
    }
}

#[simulated_test]
async fn p17_handlers_of_several_shards_run_together_and_keep_each_shards_order() {
    let mut node = TestNode::start().await;
    let shards = node.stream("s", 4).await;
    let client = node.client().await;
    subscription(&client, "sub", 600).await;
    let mut expected = std::collections::BTreeMap::new();
    for &shard in &shards {
        expected.insert(shard, node.append_batches("s", shard, 20, 1).await);
    }
    let consumer = client.consumer("sub").start().await.unwrap();
    let (seen, most) = (Arc::new(Mutex::new(std::collections::BTreeMap::new())), Arc::new(AtomicU32::new(0)));
    let at_work = Arc::new(AtomicU32::new(0));
    let run = tokio::spawn({
        let (consumer, seen, most) = (consumer.clone(), seen.clone(), most.clone());
        async move {
            let handle = move |batch: ReceivedBatch, _| {
                let (seen, most, at_work) = (seen.clone(), most.clone(), at_work.clone());
                async move {
                    most.fetch_max(at_work.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
                    for _ in 0..50 {
                        tokio::task::yield_now().await;
                    }
                    let mut seen = seen.lock().unwrap();
                    let of_shard: &mut Vec<RecordId> = seen.entry(batch.shard_id()).or_default();
                    of_shard.extend_from_slice(batch.ids());
                    at_work.fetch_sub(1, Ordering::SeqCst);
                    Ok::<_, std::convert::Infallible>(())
                }
            };
            consumer.run_with(RunOptions::new().concurrency(3), handle).await
        }
    });
    eventually("everything", Duration::from_secs(20), || async {
        (seen.lock().unwrap().values().map(Vec::len).sum::<usize>() == 80).then_some(())
    })
    .await;
    assert!(soon(consumer.stop(GRACE)).await.unwrap().clean);
    soon(run).await.unwrap().unwrap();
    assert_eq!(*seen.lock().unwrap(), expected);
    let most = most.load(Ordering::SeqCst);
    assert!((2..=3).contains(&most), "{most} at a time");
}

/// A handler that records its calls and blocks on `slow` until the gate opens.
async fn slow_handler(
    record: ReceivedRecord,
    calls: Arc<Mutex<Vec<String>>>,
    gate: Arc<tokio::sync::Semaphore>,
) -> Result<(), String> {
    let text = String::from_utf8_lossy(&record.payload).into_owned();
    calls.lock().unwrap().push(text.clone());
    if text == "slow" {
        gate.acquire().await.unwrap().forget();
    }
    Ok(())
}

#[simulated_test]
async fn p17_a_stop_without_time_reports_the_running_handler() {
    let (_node, client, _) = node_with(&["slow"], 600).await;
    let consumer = client.consumer("sub").start().await.unwrap();
    let calls = Arc::new(Mutex::new(Vec::new()));
    let gate = Arc::new(tokio::sync::Semaphore::new(0));
    let seen = calls.clone();
    let run = consumer.run_records(move |record, _| slow_handler(record, seen.clone(), gate.clone()));
    let stop = async {
        eventually("the handler", GRACE, || async { calls.lock().unwrap().pop() }).await;
        consumer.stop(Duration::ZERO).await.unwrap()
    };
    let (ended, report) = soon(async { tokio::join!(run, stop) }).await;
    ended.unwrap();
    assert_eq!(report.unfinished_handlers, 1);
}

#[simulated_test]
async fn p17_record_redelivered_during_its_handler_is_handled_once() {
    let (mut node, direct, _) = node_with(&["slow"], 600).await;
    let (proxy, client) = through_proxy(&node, Fault::None).await;
    let events = Events::default();
    // With a lease, the server would not send the record again.
    let builder = client.consumer("sub").lease(Duration::ZERO);
    let consumer = builder.on_event(events.listener()).start().await.unwrap();
    let (calls, gate) = (Arc::new(Mutex::new(Vec::new())), Arc::new(tokio::sync::Semaphore::new(0)));
    let (seen, opened) = (calls.clone(), gate.clone());
    let run = tokio::spawn({
        let consumer = consumer.clone();
        let handle = move |record, _| slow_handler(record, seen.clone(), opened.clone());
        async move { consumer.run_records_with(RunOptions::new().concurrency(4), handle).await }
    });
    eventually("the handler", GRACE, || async { (calls.lock().unwrap().len() == 1).then_some(()) }).await;
    proxy.cut_connections();
    // The record is sent again, unless the extension of its deadline reaches the server first.
    events.reach("connected", 2).await;
    gate.add_permits(10);
    let shard = direct.list_shards("s").await.unwrap()[0].id;
    node.append("s", shard, &[("k", b"next".to_vec())]).await;
    eventually("the next record", GRACE, || async {
        calls.lock().unwrap().contains(&"next".into()).then_some(())
    })
    .await;
    assert_eq!(*calls.lock().unwrap(), ["slow", "next"]);
    assert!(soon(consumer.stop(GRACE)).await.unwrap().clean);
    soon(run).await.unwrap().unwrap();
}

#[simulated_test]
async fn p17_handled_records_are_acked_while_the_next_one_runs() {
    let (mut node, client, _) = node_with(&[], 600).await;
    let shard = client.list_shards("s").await.unwrap()[0].id;
    node.append("s", shard, &[("k", b"a".to_vec()), ("k", b"b".to_vec()), ("k", b"slow".to_vec())]).await;
    let consumer = client.consumer("sub").start().await.unwrap();
    let gate = Arc::new(tokio::sync::Semaphore::new(0));
    let opened = gate.clone();
    let run = tokio::spawn({
        let consumer = consumer.clone();
        let handle = move |record, _| slow_handler(record, Arc::default(), opened.clone());
        async move { consumer.run_records(handle).await }
    });
    eventually("two acknowledgements on their way", GRACE, || async {
        let stats = consumer.stats();
        (stats.unsent_acks + stats.unconfirmed_acks == 2).then_some(())
    })
    .await;
    gate.add_permits(1);
    assert!(soon(consumer.stop(GRACE)).await.unwrap().clean);
    soon(run).await.unwrap().unwrap();
}
