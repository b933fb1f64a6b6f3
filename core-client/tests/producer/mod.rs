//! Tests of producers against a real node, some through a proxy that drops responses.

mod declared;

use crate::node_under_test::{TestNode, client_builder, connect_to, soon};
use crate::wire_peer::{Reply, WirePeer};
use hstream_server::node::{Node, NodeConfig};
use hstream_testkit::{Ending, Flow, HANG_TIMEOUT, Link, Way, free_port, simulated_test};
use hstreamdb::{
    Client, Compression, ErrorKind, Offset, PayloadKind, Producer, Record, RecordBatch, RecordId,
    StreamOptions,
    bindings::{AppendOptions, append_batch, append_now, upstream_client},
};
use hstreamdb_proto::api::{
    AdminCommandResponse, AppendResponse, ListShardsResponse, LookupShardResponse, ServerNode, Shard,
};
use prost::Message as _;
use std::{
    collections::{BTreeMap, HashSet},
    net::SocketAddr,
    sync::{Arc, Mutex, OnceLock},
    time::Duration,
};

async fn start(directory: &tempfile::TempDir) -> Node {
    let data_dir = directory.path().join("data");
    Node::start(NodeConfig { port: 0, data_dir, ..NodeConfig::default() }).await.unwrap()
}

async fn connect(node: &Node) -> Client {
    connect_to(&format!("hstream://{}", node.address())).await.unwrap()
}

async fn create(client: &Client, stream: &str, shard_count: u32) {
    let options = StreamOptions::default().set("shard_count", shard_count).unwrap();
    soon(client.create_stream(stream, options)).await.unwrap();
}

/// All payloads of a stream by shard, in the order they are stored.
async fn stored(client: &Client, stream: &str) -> BTreeMap<u64, Vec<(RecordId, String)>> {
    let mut all = BTreeMap::new();
    for shard in soon(client.list_shards(stream)).await.unwrap() {
        let reader = client.shard_reader(stream, shard.id).until(Offset::Latest).open().await.unwrap();
        let mut records = Vec::new();
        while let Some(batch) = soon(reader.next_batch()).await.unwrap() {
            for record in batch.records().unwrap() {
                records.push((record.id, String::from_utf8(record.payload.to_vec()).unwrap()));
            }
        }
        all.insert(shard.id, records);
    }
    all
}

/// Appends `count` numbered records over a few keys in calls of 7, returns their ids in order.
async fn append_numbered(producer: &Producer, first: usize, count: usize) -> Vec<RecordId> {
    let mut receipts = Vec::new();
    for start in (first..first + count).step_by(7) {
        let mut batch = RecordBatch::default();
        for number in start..(start + 7).min(first + count) {
            batch.push(&format!("key{}", number % 11), number.to_string().as_bytes());
        }
        receipts.push(soon(producer.append_many(batch)).await.unwrap());
    }
    let mut ids = Vec::new();
    for receipt in receipts {
        ids.extend(soon(receipt).await.into_result().unwrap());
    }
    ids
}

/// Checks that each record is stored exactly once, under its reported id, and in append order within its shard.
fn check(stored: &BTreeMap<u64, Vec<(RecordId, String)>>, ids: &[RecordId]) {
    let mut seen = 0;
    for records in stored.values() {
        let numbers: Vec<usize> = records.iter().map(|(_, payload)| payload.parse().unwrap()).collect();
        assert!(numbers.is_sorted_by(|a, b| a < b), "out of order or twice: {numbers:?}");
        for ((id, _), number) in records.iter().zip(numbers) {
            assert_eq!(ids[number], *id);
            seen += 1;
        }
    }
    assert_eq!(seen, ids.len(), "records are missing");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn order_is_kept_with_many_batches_in_flight() {
    let directory = tempfile::tempdir().unwrap();
    let node = start(&directory).await;
    let client = connect(&node).await;
    create(&client, "s", 3).await;
    let producer = client.producer("s").batch_max_records(3).max_inflight_per_shard(8);
    let producer = producer.batch_max_age(Duration::ZERO).build().await.unwrap();
    let ids = append_numbered(&producer, 0, 1500).await;
    check(&stored(&client, "s").await, &ids);
    let report = soon(producer.close(HANG_TIMEOUT)).await.unwrap();
    assert_eq!((report.acknowledged, report.failed, report.unresolved), (1500, 0, 0));
    node.shutdown(Duration::from_secs(2)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_come_back_as_they_were_appended_under_every_compression() {
    let directory = tempfile::tempdir().unwrap();
    let node = start(&directory).await;
    let client = connect(&node).await;
    create(&client, "s", 1).await;
    let mut records = vec![
        Record::raw("").with_key(""),
        Record::raw("zażółć ".repeat(100)).with_key("ключ").with_attribute("a", "1").with_attribute("b", ""),
        Record::hrecord_json(r#"{"n":1.5,"l":[null,true]}"#).unwrap().with_key("k"),
    ];
    let mut expected = Vec::new();
    for compression in [Compression::None, Compression::Gzip, Compression::Zstd] {
        let producer = client.producer("s").compression(compression).build().await.unwrap();
        let receipt = producer.append_many(records.iter().collect()).await.unwrap();
        soon(producer.flush()).await.unwrap();
        soon(receipt).await.into_result().unwrap();
        expected.extend(records.clone());
        records.rotate_left(1);
    }
    let shard = soon(client.list_shards("s")).await.unwrap()[0].id;
    let reader = client.shard_reader("s", shard).until(Offset::Latest).open().await.unwrap();
    let mut back = Vec::new();
    while let Some(batch) = soon(reader.next_batch()).await.unwrap() {
        for record in batch.records().unwrap() {
            if record.kind == PayloadKind::HRecord {
                assert_eq!(record.to_json().unwrap(), r#"{"l":[null,true],"n":1.5}"#);
            }
            let (key, payload) = (record.key, record.payload);
            back.push(Record { key, payload, kind: record.kind, attributes: record.attributes });
        }
    }
    assert_eq!(back, expected);
    node.shutdown(Duration::from_secs(2)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_lost_or_doubled_when_connections_break_before_the_answer() {
    let directory = tempfile::tempdir().unwrap();
    let node = start(&directory).await;
    let link = Link::to(node.address());
    let mapping = vec![(node.address().to_string(), link.address().to_string())];
    let client = client_builder()
        .url(link.url())
        .set("host_mapping", mapping)
        .unwrap()
        .set("retry_base_ms", 5)
        .unwrap()
        .set("retry_max_ms", 50)
        .unwrap()
        .connect()
        .await
        .unwrap();
    create(&client, "s", 2).await;
    let producer = client.producer("s").batch_max_records(3).batch_max_age(Duration::from_millis(1));
    let producer = producer.build().await.unwrap();
    let mut ids = Vec::new();
    // Each connection breaks within a response, after the node has stored the batch. The limit exceeds any one
    // response.
    link.set(Way::ToClient, Flow { ends_after: Some((4096, Ending::Close)), ..Flow::default() });
    // Continue until the responses to several stored batches have been lost.
    for _ in 0..100 {
        ids.extend(append_numbered(&producer, ids.len(), 60).await);
        if client.metrics().get("append_repeats").unwrap() >= 5 {
            break;
        }
    }
    link.resume();
    assert!(client.metrics().get("append_repeats").unwrap() >= 5, "{:?}", client.metrics());
    let direct = connect(&node).await;
    check(&stored(&direct, "s").await, &ids);
    node.shutdown(Duration::from_secs(2)).await;
}

#[simulated_test]
async fn every_receipt_resolves_when_the_server_is_gone() {
    let mut node = TestNode::start().await;
    let client = node.client().await;
    create(&client, "s", 2).await;
    let producer = client.producer("s").batch_max_records(2).delivery_timeout(Duration::from_millis(1500));
    let producer = producer.build().await.unwrap();
    let mut ids = append_numbered(&producer, 0, 20).await;
    let mut receipts = Vec::new();
    for number in 20..60 {
        let record = Record::raw(number.to_string()).with_key(format!("key{}", number % 11));
        receipts.push(producer.append(record).await.unwrap());
    }
    node.stop().await;
    for number in 60..100 {
        let record = Record::raw(number.to_string()).with_key(format!("key{}", number % 11));
        receipts.push(producer.append(record).await.unwrap());
    }
    let mut unclear = 0;
    let mut failed = 0;
    for receipt in receipts {
        match soon(receipt).await {
            Ok(id) => ids.push(id),
            Err(error) if error.may_have_been_applied() => {
                assert_eq!(error.kind(), ErrorKind::OutcomeUnknown, "{error}");
                unclear += 1;
            }
            Err(_) => failed += 1,
        }
    }
    assert!(failed > 0, "what came after the end cannot be stored");
    assert_eq!(producer.pending().records, 0);
    // After a restart, acknowledged records are present and definitely failed ones are absent.
    node.start_again().await;
    let client = node.client().await;
    let stored: Vec<RecordId> =
        stored(&client, "s").await.into_values().flatten().map(|(id, _)| id).collect();
    assert!(ids.iter().all(|id| stored.contains(id)));
    assert!(stored.len() <= ids.len() + unclear, "{} stored", stored.len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn server_restart_loses_no_records() {
    let directory = tempfile::tempdir().unwrap();
    let (port, data_dir) = (free_port(), directory.path().join("data"));
    let config = NodeConfig { port, data_dir, ..NodeConfig::default() };
    let node = Node::start(config.clone()).await.unwrap();
    let client = client_builder()
        .url(format!("hstream://{}", node.address()))
        .set("retry_max_ms", 100)
        .unwrap()
        .connect()
        .await
        .unwrap();
    create(&client, "s", 2).await;
    let producer = client.producer("s").batch_max_records(2).build().await.unwrap();
    let mut ids = append_numbered(&producer, 0, 50).await;
    let (more, node) = tokio::join!(append_numbered(&producer, 50, 300), async {
        node.shutdown(Duration::from_millis(50)).await;
        Node::start(config).await.unwrap()
    });
    ids.extend(more);
    check(&stored(&client, "s").await, &ids);
    node.shutdown(Duration::from_secs(2)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn closing_the_client_flushes_its_producers() {
    let directory = tempfile::tempdir().unwrap();
    let node = start(&directory).await;
    let client = connect(&node).await;
    create(&client, "s", 2).await;
    let producer = client.producer("s").batch_max_age(Duration::from_secs(3600)).build().await.unwrap();
    let reported = Arc::new(Mutex::new(Vec::new()));
    let mut batch = RecordBatch::default();
    for number in 0..30 {
        batch.push(&format!("key{}", number % 11), number.to_string().as_bytes());
    }
    let to = reported.clone();
    let done = Box::new(move |outcome: hstreamdb::AppendOutcome| to.lock().unwrap().push(outcome));
    assert!(append_now(&producer, &batch, done).is_ok());
    soon(client.close(HANG_TIMEOUT)).await.unwrap();
    let outcomes = std::mem::take(&mut *reported.lock().unwrap());
    assert_eq!(outcomes.len(), 1, "the completion is called once");
    let ids = outcomes.into_iter().next().unwrap().into_result().unwrap();
    assert_eq!(producer.append(Record::raw("late")).await.unwrap_err().kind(), ErrorKind::Closed);
    check(&stored(&connect(&node).await, "s").await, &ids);
    node.shutdown(Duration::from_secs(2)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_append_call_is_one_batch_in_every_compression() {
    let directory = tempfile::tempdir().unwrap();
    let node = start(&directory).await;
    let client = connect(&node).await;
    create(&client, "s", 1).await;
    for compression in [Compression::None, Compression::Gzip, Compression::Zstd] {
        let options = AppendOptions::new().compression(compression).compression_level(1);
        let mut batch = RecordBatch::default();
        (0..500).for_each(|number| batch.push("k", format!("{number:0>100}").as_bytes()));
        let outcome = soon(append_batch(&client, "s", batch, options)).await.unwrap();
        let ids = outcome.into_result().unwrap();
        let index = |id: &RecordId| (id.shard_id, id.batch_id);
        assert!(ids.iter().all(|id| index(id) == index(&ids[0])), "{compression:?}");
    }
    let levels =
        AppendOptions::new().set("compression", "gzip").unwrap().set("compression_level", 12).unwrap();
    let error = soon(append_batch(&client, "s", RecordBatch::default(), levels)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidArgument, "{error}");
    let error = AppendOptions::new().set("batch_max_records", 1).unwrap_err();
    assert!(error.to_string().contains("compression_level"), "{error}");
    node.shutdown(Duration::from_secs(2)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn record_size_limit_applies_after_compression() {
    let directory = tempfile::tempdir().unwrap();
    let node = start(&directory).await;
    let client = connect(&node).await;
    create(&client, "s", 1).await;
    let large = |compressible: bool| {
        let mut seed = 7_u64;
        let mut next = || {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (seed >> 56) as u8
        };
        let bytes: Vec<u8> = (0..2 << 20).map(|_| if compressible { b'x' } else { next() }).collect();
        Record::raw(bytes)
    };
    for compression in [Compression::None, Compression::Gzip] {
        let producer = client.producer("s").compression(compression).build().await.unwrap();
        for compressible in [true, false] {
            let small = producer.append(Record::raw("small")).await.unwrap();
            let result = match producer.append(large(compressible)).await {
                Ok(receipt) => soon(receipt).await,
                Err(error) => Err(error),
            };
            let accepted = compressible && compression != Compression::None;
            assert_eq!(result.is_ok(), accepted, "{compression:?} {compressible}: {result:?}");
            if let Err(error) = result {
                assert_eq!((error.kind(), error.code()), (ErrorKind::InvalidArgument, Some(207)), "{error}");
            }
            soon(small).await.unwrap();
        }
    }
    node.shutdown(Duration::from_secs(2)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_that_does_not_exist_is_not_found() {
    let directory = tempfile::tempdir().unwrap();
    let node = start(&directory).await;
    let client = connect(&node).await;
    let error = soon(client.producer("nowhere").build()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::NotFound, "{error}");
    node.shutdown(Duration::from_secs(2)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recreated_stream_fails_stale_appends_and_accepts_new_ones() {
    let directory = tempfile::tempdir().unwrap();
    let node = start(&directory).await;
    let client = client_builder()
        .url(format!("hstream://{}", node.address()))
        .set("retry_base_ms", 5)
        .unwrap()
        .connect()
        .await
        .unwrap();
    create(&client, "s", 1).await;
    let producer = client.producer("s").batch_max_age(Duration::ZERO).build().await.unwrap();
    soon(producer.append(Record::raw("0")).await.unwrap()).await.unwrap();
    soon(client.delete_stream("s", hstreamdb::DeleteStreamOptions::default())).await.unwrap();
    let error = soon(producer.append(Record::raw("1")).await.unwrap()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::NotFound, "{error}");
    create(&client, "s", 2).await;
    let error = soon(producer.append(Record::raw("2")).await.unwrap()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Routing, "{error}");
    assert!(!error.may_have_been_applied());
    let id = soon(producer.append(Record::raw("3")).await.unwrap()).await.unwrap();
    let stored = stored(&client, "s").await;
    assert_eq!(stored[&id.shard_id], [(id, "3".to_owned())]);
    node.shutdown(Duration::from_secs(2)).await;
}

/// Only a refused HTTP/2 stream is certain to be unprocessed. Any other reset leaves the outcome unknown, whatever its
/// gRPC status.
#[simulated_test]
async fn without_deduplication_only_refused_streams_are_retried() {
    for (reason, again) in [
        (h2::Reason::REFUSED_STREAM, true),
        (h2::Reason::ENHANCE_YOUR_CALM, false),
        (h2::Reason::INADEQUATE_SECURITY, false),
    ] {
        let (known, address) = (Mutex::new(HashSet::new()), Arc::new(OnceLock::<SocketAddr>::new()));
        let own = address.clone();
        let peer = WirePeer::start(move |method| match method {
            "ListShards" => {
                let end_hash_range_key = u128::MAX.to_string();
                let shard = Shard {
                    shard_id: 1,
                    start_hash_range_key: "0".into(),
                    end_hash_range_key,
                    ..Default::default()
                };
                Reply::Message(ListShardsResponse { shards: vec![shard] }.encode_to_vec())
            }
            // The first lookup returns no node. An append that was never sent does not have an unknown outcome.
            "LookupShard" => {
                let is_new = known.lock().unwrap().insert(method.to_owned());
                let address = own.get().filter(|_| !is_new);
                let node = |address: &SocketAddr| ServerNode {
                    id: 1,
                    host: address.ip().to_string(),
                    port: address.port().into(),
                    version: None,
                };
                let answer = LookupShardResponse { shard_id: 1, server_node: address.map(node) };
                Reply::Message(answer.encode_to_vec())
            }
            // The first call of each method.
            _ if known.lock().unwrap().insert(method.to_owned()) => Reply::Reset(reason),
            "Append" => {
                let record_ids = vec![Default::default()];
                Reply::Message(AppendResponse { record_ids, ..Default::default() }.encode_to_vec())
            }
            _ => Reply::Message(AdminCommandResponse::default().encode_to_vec()),
        })
        .await;
        address.set(peer.address()).unwrap();
        let client = soon(connect_to(&format!("hstream://{}", peer.address()))).await.unwrap();
        let producer = soon(client.producer("s").build()).await.unwrap();
        let appended = soon(soon(producer.append(Record::raw("x"))).await.unwrap()).await.map(drop);
        let called = soon(client.admin_command("server status")).await.map(drop);
        for (method, result) in [("Append", appended), ("SendAdminCommand", called)] {
            let (calls, kind) = if again { (2, None) } else { (1, Some(ErrorKind::OutcomeUnknown)) };
            assert_eq!(
                result.as_ref().err().map(hstreamdb::Error::kind),
                kind,
                "{reason}: {method}: {result:?}"
            );
            assert_eq!(peer.seen(method).len(), calls, "{reason}: {method}");
        }
    }
}

#[simulated_test]
async fn the_first_append_to_a_stream_outlasts_an_outage_within_its_limits() {
    let mut node = TestNode::start().await;
    node.stream("s", 1).await;
    let client = node.client().await;
    node.stop().await;
    let started = tokio::time::Instant::now();
    upstream_client(&client).append("s", Record::raw("lost")).await.unwrap_err();
    assert!(started.elapsed() < Duration::from_secs(2));
    let options = AppendOptions::new();
    for (options, seconds) in [
        (options, 119..=120),
        (options.set("delivery_timeout_ms", 10_000).unwrap(), 9..=10),
        (options.retry_max_attempts(2), 0..=1),
    ] {
        let (started, batch) = (tokio::time::Instant::now(), RecordBatch::from_iter([Record::raw("lost")]));
        let error = append_batch(&client, "s", batch, options).await.unwrap_err();
        assert_eq!((error.kind(), error.may_have_been_applied()), (ErrorKind::Unavailable, false), "{error}");
        assert!(seconds.contains(&started.elapsed().as_secs()), "{error}");
    }
    let restart = async {
        tokio::time::sleep(Duration::from_secs(60)).await;
        node.start_again().await;
    };
    let (id, ()) = tokio::join!(client.append("s", Record::raw("kept")), restart);
    let id = id.unwrap();
    assert_eq!(stored(&client, "s").await[&id.shard_id], [(id, "kept".to_owned())]);
}
