//! Points 1, 2, 3, 8, 9, 13, 14 and 15: receipts, order, close, flow control, batches, shard maps.

mod batches;

use crate::node_under_test::{TestNode, WAIT_TIMEOUT, client_builder, soon};
use hstream_server::limits::Limits;
use hstream_testkit::{Fault, HANG_TIMEOUT, RpcProxy, eventually, simulated_test};
use hstreamdb::{
    AppendOutcome, Client, Compression, DeleteStreamOptions, ErrorKind, Offset, Producer, ReceivedRecord,
    Record, RecordBatch, RecordId, StreamOptions, WhenFull,
};
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::SeqCst},
    },
    time::Duration,
};

/// A back-off longer than any test.
const FOR_EVER: Duration = Duration::from_secs(86_400);

async fn node_behind_proxy(broken: Fault) -> (TestNode, RpcProxy) {
    let node = TestNode::start().await;
    let proxy = RpcProxy::start_broken(node.address().port(), broken).await.unwrap();
    (node, proxy)
}

async fn connect(url: &str) -> Client {
    client_builder().url(url).set("retry_max_ms", 100).unwrap().connect().await.unwrap()
}

async fn create(client: &Client, stream: &str, shard_count: u32) {
    soon(client.create_stream(stream, StreamOptions::new().shard_count(shard_count))).await.unwrap();
}

/// All records of a stream by shard, in the order they are stored.
async fn stored(client: &Client, stream: &str) -> BTreeMap<u64, Vec<ReceivedRecord>> {
    let mut all = BTreeMap::new();
    for shard in soon(client.list_shards(stream)).await.unwrap() {
        let reader = client.shard_reader(stream, shard.id).until(Offset::Latest).open().await.unwrap();
        let records: &mut Vec<_> = all.entry(shard.id).or_default();
        while let Some(batch) = soon(reader.next_batch()).await.unwrap() {
            records.extend(batch.records().unwrap());
        }
    }
    all
}

/// The payloads of one shard as numbers.
fn numbers(records: &[ReceivedRecord]) -> Vec<usize> {
    records.iter().map(|record| std::str::from_utf8(&record.payload).unwrap().parse().unwrap()).collect()
}

/// Returns one record per number, all with the same key.
fn numbered(numbers: std::ops::Range<usize>, key: &str) -> RecordBatch {
    let mut batch = RecordBatch::default();
    numbers.for_each(|number| batch.push(key, number.to_string().as_bytes()));
    batch
}

/// Returns a key for each shard of a two-shard stream.
async fn keys_of_two_shards(client: &Client, stream: &str) -> [String; 2] {
    let map = soon(client.shard_map(stream)).await.unwrap();
    let ids: Vec<u64> = map.shard_ids().collect();
    let key_of =
        |id| (0..).map(|n| format!("key{n}")).find(|key| map.shard_for_key(key) == Some(id)).unwrap();
    [key_of(ids[0]), key_of(ids[1])]
}

/// Ends the producer with `end`, and checks that every receipt and completion resolves.
async fn everything_resolves(proxy: &RpcProxy, end: impl AsyncFnOnce(Client, Producer)) {
    let client = connect(&proxy.url()).await;
    let producer =
        client.producer("s").batch_max_records(2).batch_max_age(FOR_EVER).max_inflight_per_shard(1);
    let producer = producer.build().await.unwrap();
    let completions = Arc::new(AtomicU32::new(0));
    let mut receipts = Vec::new();
    for number in 0..10 {
        receipts.push(producer.append(Record::raw(number.to_string())).await.unwrap());
        let calls = completions.clone();
        let done = move |outcome: AppendOutcome| {
            let failed: usize = outcome.errors.iter().map(|(range, _)| range.len()).sum();
            assert_eq!((outcome.ids.len(), failed), (3, 3), "{outcome:?}");
            calls.fetch_add(1, SeqCst);
        };
        hstreamdb::bindings::append_now(&producer, &numbered(0..3, ""), Box::new(done)).ok().unwrap();
    }
    let many = producer.append_many(numbered(0..3, "")).await.unwrap();
    let flush = tokio::spawn({
        let producer = producer.clone();
        async move { producer.flush().await }
    });
    // Wait until the first batch is in flight.
    eventually("sending", WAIT_TIMEOUT, || async { (proxy.late() == 1).then_some(()) }).await;
    end(client, producer).await;
    let mut kinds = Vec::new();
    for receipt in receipts {
        kinds.push(soon(receipt).await.unwrap_err().kind());
    }
    assert_eq!(kinds[0], ErrorKind::OutcomeUnknown, "it was sent");
    assert!(kinds[1..].iter().all(|kind| *kind == ErrorKind::Closed), "they were not: {kinds:?}");
    let outcome = soon(many).await;
    assert_eq!(outcome.errors[0].1.kind(), ErrorKind::Closed);
    eventually("the completions", WAIT_TIMEOUT, || async { (completions.load(SeqCst) == 10).then_some(()) })
        .await;
    // The flush is either cancelled with its runtime or returns an error.
    assert!(!matches!(soon(flush).await, Ok(Ok(()))));
}

#[simulated_test]
async fn p01_receipts_resolve_once_when_the_producer_is_closed() {
    let (mut node, proxy) = node_behind_proxy(Fault::None).await;
    node.stream("s", 1).await;
    proxy.set(Fault::Hang);
    everything_resolves(&proxy, async |_client, producer| {
        soon(producer.close(Duration::from_millis(50))).await.unwrap();
    })
    .await;
}

#[simulated_test]
async fn p01_receipts_resolve_once_when_the_client_is_closed() {
    let (mut node, proxy) = node_behind_proxy(Fault::None).await;
    node.stream("s", 1).await;
    proxy.set(Fault::Hang);
    everything_resolves(&proxy, async |client, producer| {
        let error = soon(client.close(Duration::from_millis(50))).await.unwrap_err();
        assert!(error.message().contains("2 may be stored"), "{error}");
        assert_eq!(producer.append(Record::raw("late")).await.unwrap_err().kind(), ErrorKind::Closed);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn p01_receipts_resolve_once_when_the_runtime_dies() {
    let (mut node, proxy) = node_behind_proxy(Fault::None).await;
    node.stream("s", 1).await;
    proxy.set(Fault::Hang);
    let url = proxy.url();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let (entered, alive) = tokio::sync::oneshot::channel::<()>();
    let inner = runtime.spawn(async move {
        // The pipelines run on this runtime, and another runtime awaits the receipts.
        let client = connect(&url).await;
        let producer =
            client.producer("s").batch_max_records(1).max_inflight_per_shard(1).build().await.unwrap();
        let receipts: Vec<_> = [
            producer.append(Record::raw("1")).await.unwrap(),
            producer.append(Record::raw("2")).await.unwrap(),
        ]
        .into();
        entered.send(()).unwrap();
        (client, producer, receipts)
    });
    alive.await.unwrap();
    eventually("sending", HANG_TIMEOUT, || async { (proxy.late() == 1).then_some(()) }).await;
    let (_client, producer, receipts) = soon(inner).await.unwrap();
    tokio::task::spawn_blocking(move || runtime.shutdown_timeout(HANG_TIMEOUT)).await.unwrap();
    let mut kinds = Vec::new();
    for receipt in receipts {
        kinds.push(soon(receipt).await.unwrap_err().kind());
    }
    assert_eq!(kinds, [ErrorKind::OutcomeUnknown, ErrorKind::Closed]);
    assert_eq!(producer.pending().records, 0);
    assert_eq!(producer.try_append(Record::raw("3")).unwrap_err().kind(), ErrorKind::Closed);
}

#[simulated_test]
async fn p01_dropped_producer_still_resolves_accepted_records() {
    let (mut node, proxy) = node_behind_proxy(Fault::None).await;
    node.stream("s", 1).await;
    let client = connect(&proxy.url()).await;
    let producer = client.producer("s").batch_max_age(FOR_EVER).build().await.unwrap();
    let receipt = producer.append(Record::raw("1")).await.unwrap();
    let cancelled = producer.append(Record::raw("2"));
    drop(cancelled);
    drop(producer);
    soon(receipt).await.unwrap();
    let stored = stored(&client, "s").await;
    assert_eq!(
        stored.values().map(Vec::len).sum::<usize>(),
        1,
        "an append that was never polled appends nothing"
    );
}

#[simulated_test]
async fn p01_lost_replies_are_ids_with_the_capability_and_unknown_outcomes_without() {
    for broken in [Fault::None, Fault::Published] {
        let (mut node, proxy) = node_behind_proxy(broken).await;
        node.stream("s", 1).await;
        let client = connect(&proxy.url()).await;
        let producer = client.producer("s").batch_max_records(5).build().await.unwrap();
        // A server that knows the producer queues out-of-order batches. Otherwise the lost responses could be
        // rejections.
        soon(producer.append(Record::raw("0").with_key("first")).await.unwrap()).await.unwrap();
        proxy.set(Fault::LoseReplies(2));
        let outcome = soon(producer.append_many(numbered(0..50, "")).await.unwrap()).await;
        let stored = numbers(&stored(&client, "s").await.into_values().next().unwrap()[1..]);
        // Every batch is stored exactly once, including those whose responses were lost.
        assert_eq!(stored, (0..50).collect::<Vec<_>>(), "{broken:?}");
        let unknown: Vec<_> = outcome
            .errors
            .iter()
            .map(|(range, error)| {
                assert_eq!(error.kind(), ErrorKind::OutcomeUnknown, "{error}");
                assert!(error.may_have_been_applied() && !error.is_retryable());
                range.clone()
            })
            .collect();
        match broken {
            Fault::None => {
                assert!(unknown.is_empty(), "{unknown:?}");
                assert!(client.metrics().get("append_repeats").unwrap() >= 1);
            }
            _ => {
                assert_eq!(unknown, [0..5, 5..10]);
                assert_eq!(client.metrics().get("append_retries"), Some(0));
            }
        }
    }
}

#[simulated_test]
async fn p02_hung_shard_blocks_no_other_shard_and_keeps_its_order() {
    let (mut node, proxy) = node_behind_proxy(Fault::None).await;
    node.stream("s", 2).await;
    let client = connect(&proxy.url()).await;
    let [slow, quick] = keys_of_two_shards(&client, "s").await;
    let producer = client.producer("s").batch_max_records(5).batch_max_age(Duration::ZERO);
    let producer = producer.request_timeout(WAIT_TIMEOUT * 10).build().await.unwrap();
    // The shard's first batch hangs until its connection breaks.
    proxy.set(Fault::Hang);
    let mut hanging = soon(producer.append_many(numbered(0..5, &slow))).await.unwrap();
    eventually("sending", WAIT_TIMEOUT, || async { (proxy.late() == 1).then_some(()) }).await;
    proxy.set(Fault::None);
    let behind = soon(producer.append_many(numbered(5..30, &slow))).await.unwrap();
    for start in (0..100).step_by(10) {
        let receipt = soon(producer.append_many(numbered(start..start + 10, &quick))).await.unwrap();
        soon(receipt).await.into_result().unwrap();
    }
    assert!(futures::poll!(&mut hanging).is_pending(), "the other shard waited for this one");
    proxy.cut_connections();
    soon(hanging).await.into_result().unwrap();
    soon(behind).await.into_result().unwrap();
    let map = soon(client.shard_map("s")).await.unwrap();
    let stored = stored(&client, "s").await;
    assert_eq!(numbers(&stored[&map.shard_for_key(&slow).unwrap()]), (0..30).collect::<Vec<_>>());
    assert_eq!(numbers(&stored[&map.shard_for_key(&quick).unwrap()]), (0..100).collect::<Vec<_>>());
}

#[simulated_test]
async fn p02_batches_stay_in_order_despite_lost_requests_and_replies() {
    for broken in [Fault::None, Fault::Published] {
        let (mut node, proxy) = node_behind_proxy(broken).await;
        node.stream("s", 1).await;
        let client = connect(&proxy.url()).await;
        let producer =
            client.producer("s").batch_max_records(3).max_inflight_per_shard(8).build().await.unwrap();
        let mut receipts = Vec::new();
        for round in 0..20 {
            if round % 4 == 1 {
                proxy.set(Fault::LoseReplies(1));
            }
            if round % 5 == 3 {
                proxy.cut_connections();
            }
            let records = numbered(round * 10..round * 10 + 10, "k");
            receipts.push((round * 10, soon(producer.append_many(records)).await.unwrap()));
        }
        let mut ids: Vec<Option<RecordId>> = Vec::new();
        for (_, receipt) in receipts {
            let outcome = soon(receipt).await;
            assert!(
                outcome.errors.iter().all(|(_, error)| error.kind() == ErrorKind::OutcomeUnknown),
                "{outcome:?}"
            );
            ids.extend(outcome.ids);
        }
        let stored = stored(&client, "s").await.into_values().next().unwrap();
        let order = numbers(&stored);
        assert!(order.is_sorted_by(|a, b| a < b), "{broken:?}: out of order or twice: {order:?}");
        for (number, id) in ids.iter().enumerate().filter_map(|(number, id)| id.map(|id| (number, id))) {
            let record = stored.iter().find(|record| record.id == id).unwrap();
            assert_eq!(record.payload, number.to_string(), "{broken:?}");
        }
        if broken == Fault::None {
            assert!(ids.iter().all(Option::is_some), "a server with the capability loses nothing");
        }
    }
}

#[simulated_test]
async fn p03_close_stops_the_intake_sends_the_rest_and_waits_for_it() {
    let (mut node, proxy) = node_behind_proxy(Fault::None).await;
    node.stream("s", 2).await;
    let client = connect(&proxy.url()).await;
    let [one, other] = keys_of_two_shards(&client, "s").await;
    let producer =
        client.producer("s").batch_max_records(1000).batch_max_age(FOR_EVER).build().await.unwrap();
    proxy.set(Fault::LoseReplies(1));
    let mut receipts = vec![
        producer.append_many(numbered(0..70, &one)).await.unwrap(),
        producer.append_many(numbered(0..30, &other)).await.unwrap(),
    ];
    let report = soon(producer.close(WAIT_TIMEOUT)).await.unwrap();
    assert_eq!((report.acknowledged, report.failed, report.unresolved), (100, 0, 0), "{report}");
    for receipt in receipts.drain(..) {
        // The receipt is ready, because `close` waited for it.
        let outcome =
            futures::FutureExt::now_or_never(receipt).expect("the close did not wait for the receipt");
        outcome.into_result().unwrap();
    }
    assert_eq!(stored(&client, "s").await.values().map(Vec::len).sum::<usize>(), 100);
    assert_eq!(producer.append(Record::raw("late")).await.unwrap_err().kind(), ErrorKind::Closed);
    assert_eq!(producer.append_many(numbered(0..1, "")).await.unwrap_err().kind(), ErrorKind::Closed);
    producer.flush().await.unwrap();
}

#[simulated_test]
async fn p03_close_meets_its_deadline_and_reports_unresolved_shards() {
    let (mut node, proxy) = node_behind_proxy(Fault::None).await;
    node.stream("s", 2).await;
    let client = connect(&proxy.url()).await;
    let [one, other] = keys_of_two_shards(&client, "s").await;
    let map = soon(client.shard_map("s")).await.unwrap();
    let producer = client.producer("s").batch_max_records(10).max_inflight_per_shard(2);
    let producer = producer.request_timeout(WAIT_TIMEOUT * 10).build().await.unwrap();
    soon(producer.append_many(numbered(0..10, &one)).await.unwrap()).await.into_result().unwrap();
    proxy.set(Fault::Hang);
    let first = producer.append_many(numbered(10..45, &one)).await.unwrap();
    let second = producer.append_many(numbered(0..10, &other)).await.unwrap();
    eventually("sending", WAIT_TIMEOUT, || async { (proxy.late() == 3).then_some(()) }).await;
    // Without the deadline this would hang for minutes.
    let report = soon(producer.close(Duration::from_millis(100))).await.unwrap();
    assert_eq!((report.acknowledged, report.failed, report.unresolved), (10, 0, 45));
    let of = |key: &str| {
        let id = map.shard_for_key(key).unwrap();
        let shard = report.shards.iter().find(|shard| shard.shard_id == id).unwrap();
        (shard.may_be_stored, shard.not_stored)
    };
    assert_eq!((of(&one), of(&other)), ((20, 15), (10, 0)));
    let outcome = soon(first).await;
    let kinds: Vec<_> = outcome.errors.iter().map(|(range, error)| (range.clone(), error.kind())).collect();
    let (unknown, closed) = (ErrorKind::OutcomeUnknown, ErrorKind::Closed);
    assert_eq!(kinds, [(0..10, unknown), (10..20, unknown), (20..30, closed), (30..35, closed)]);
    assert_eq!(soon(second).await.errors[0].1.kind(), unknown);
}

#[simulated_test]
async fn p08_flow_control_is_exact_fair_and_cancel_safe() {
    let (mut node, proxy) = node_behind_proxy(Fault::None).await;
    node.stream("s", 1).await;
    let client = connect(&proxy.url()).await;
    let build = |when_full| {
        let producer = client.producer("s").flow_control_bytes(1000).when_full(when_full);
        producer.batch_max_age(Duration::ZERO).request_timeout(Duration::from_millis(300)).build()
    };
    let of = |bytes: usize| Record::raw(vec![b'x'; bytes]);
    let producer = build(WhenFull::Wait).await.unwrap();
    // A record larger than the flow control limit fails immediately, even if all capacity is free.
    let error = soon(producer.append(of(1001))).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidArgument);
    assert!(error.message().contains("flow_control_bytes"), "{error}");

    proxy.set(Fault::Hang);
    let held = producer.append(of(900)).await.unwrap();
    assert_eq!((producer.pending().records, producer.pending().bytes), (1, 900));
    let mut large = Box::pin(producer.append(of(500)));
    let mut small = Box::pin(producer.append(of(50)));
    assert!(futures::poll!(&mut large).is_pending());
    assert!(futures::poll!(&mut small).is_pending(), "it would fit, but others were first");
    assert_eq!(producer.try_append(of(50)).unwrap_err().kind(), ErrorKind::Overloaded);
    drop(large);
    // A cancelled append lets the next one proceed.
    let small = soon(small).await.unwrap();
    let mut many: Vec<_> = (0..10).map(|_| Box::pin(producer.append(of(200)))).collect();
    for waiting in &mut many {
        assert!(futures::poll!(waiting).is_pending());
    }
    proxy.set(Fault::None);
    soon(held).await.unwrap();
    soon(small).await.unwrap();
    for waiting in many {
        soon(soon(waiting).await.unwrap()).await.unwrap();
    }
    soon(producer.flush()).await.unwrap();
    assert_eq!((producer.pending().records, producer.pending().bytes), (0, 0), "all room comes back");
    soon(producer.append(of(1000)).await.unwrap()).await.unwrap();

    // An append that has acquired bytes and waits for record capacity releases both when cancelled.
    let narrow = client.producer("s").flow_control_bytes(1000).flow_control_records(1);
    let narrow = narrow
        .batch_max_age(Duration::ZERO)
        .request_timeout(Duration::from_millis(300))
        .build()
        .await
        .unwrap();
    proxy.set(Fault::Hang);
    let held = narrow.append(of(1)).await.unwrap();
    let mut waiting = Box::pin(narrow.append(of(900)));
    assert!(futures::poll!(&mut waiting).is_pending());
    drop(waiting);
    proxy.set(Fault::None);
    soon(held).await.unwrap();
    soon(soon(narrow.append(of(1000))).await.unwrap()).await.unwrap();

    proxy.set(Fault::Hang);
    for when_full in [WhenFull::Fail, WhenFull::WaitTimeout(Duration::from_millis(20))] {
        let producer = build(when_full).await.unwrap();
        let _held = producer.append(of(1000)).await.unwrap();
        let error = soon(producer.append(of(1))).await.unwrap_err();
        assert_eq!(
            (error.kind(), error.is_retryable()),
            (ErrorKind::Overloaded, true),
            "{when_full:?}: {error}"
        );
        soon(producer.close(Duration::ZERO)).await.unwrap();
    }
}

#[simulated_test]
async fn p08_node_with_a_low_call_limit_gets_every_record() {
    let node = TestNode::start_with(Limits { max_short_calls: 2, ..Limits::default() }).await;
    let client = node.client().await;
    create(&client, "s", 40).await;
    let producer = client.producer("s").retry_pauses(Duration::from_millis(1), Duration::from_millis(20));
    let producer = producer.build().await.unwrap();
    let mut count = 0;
    let until_refused = async {
        // Keep appending until the node rejects a call as overloaded.
        while client.metrics().get("append_retries") == Some(0) {
            let records = (count..count + 400).map(|n| Record::raw(n.to_string()).with_key(n.to_string()));
            let records: Vec<Record> = records.collect();
            count += 400;
            producer.append_many(records.iter().collect()).await.unwrap().await.into_result().unwrap();
        }
    };
    soon(until_refused).await;
    soon(producer.close(WAIT_TIMEOUT)).await.unwrap();
    let stored = stored(&client, "s").await.into_values().flatten();
    let mut numbers = numbers(&stored.collect::<Vec<_>>());
    numbers.sort_unstable();
    assert_eq!(numbers, (0..count).collect::<Vec<_>>());
}

#[simulated_test]
async fn p13_deleted_or_recreated_stream_is_detected_at_the_first_append() {
    for broken in [Fault::None, Fault::Published] {
        let (node, proxy) = node_behind_proxy(broken).await;
        let direct = node.client().await;
        create(&direct, "s", 1).await;
        let client = connect(&proxy.url()).await;
        // Any retry would back off for longer than the test's timeout.
        let producer = client.producer("s").batch_max_age(Duration::ZERO).retry_pauses(FOR_EVER, FOR_EVER);
        let producer = producer.build().await.unwrap();
        let old = soon(producer.append(Record::raw("0")).await.unwrap()).await.unwrap();
        soon(direct.delete_stream("s", DeleteStreamOptions::default())).await.unwrap();
        if broken == Fault::Published {
            // The error message of the upstream server's storage.
            proxy.answer("Append", tonic::Code::Unavailable as i32, "NOTFOUND: log group not found");
        }
        let error = soon(producer.append(Record::raw("1")).await.unwrap()).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::NotFound, "{error}");
        assert!(!error.may_have_been_applied(), "{error}");
        create(&direct, "s", 3).await;
        let error = soon(producer.append(Record::raw("2")).await.unwrap()).await.unwrap_err();
        assert_eq!((error.kind(), error.is_retryable()), (ErrorKind::Routing, true), "{error}");
        assert!(!error.may_have_been_applied(), "{error}");
        assert_eq!(client.metrics().get("append_retries"), Some(0));
        proxy.answer("Nothing", 0, "");
        let id = soon(producer.append(Record::raw("3")).await.unwrap()).await.unwrap();
        assert_ne!(id.shard_id, old.shard_id);
        let stored: Vec<_> = stored(&direct, "s").await.into_values().flatten().collect();
        assert_eq!(stored.iter().map(|record| record.id).collect::<Vec<_>>(), [id]);
    }
}

#[simulated_test]
async fn p13_direct_appends_continue_in_a_recreated_stream() {
    let node = TestNode::start().await;
    let client = node.client().await;
    create(&client, "s", 1).await;
    let first = soon(client.append("s", Record::raw("0"))).await.unwrap();
    soon(client.delete_stream("s", DeleteStreamOptions::default())).await.unwrap();
    let error = soon(client.append("s", Record::raw("1"))).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::NotFound, "{error}");
    create(&client, "s", 4).await;
    let [a, b] = ["a", ""];
    let mut batch = numbered(2..4, a);
    batch.push(b, b"4");
    let outcome = soon(client.append_batch("s", batch)).await.unwrap();
    let ids = outcome.into_result().unwrap();
    assert!(ids.iter().all(|id| id.shard_id != first.shard_id));
    let last = soon(client.append("s", Record::raw("5").with_key(a))).await.unwrap();
    let map = soon(client.shard_map("s")).await.unwrap();
    let stored = stored(&client, "s").await;
    assert_eq!(numbers(&stored[&map.shard_for_key(a).unwrap()]), [2, 3, 5]);
    assert_eq!(numbers(&stored[&map.shard_for_key(b).unwrap()]), [4]);
    assert_eq!(last.shard_id, map.shard_for_key(a).unwrap());
    let error = soon(client.append("nowhere", Record::raw("x"))).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::NotFound, "{error}");
}
