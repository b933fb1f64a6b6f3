//! Tests of appends with idempotency keys and delivery times.

use crate::node_under_test::{TestNode, connect_to, soon};
use hstream_testkit::{Fault, RpcProxy, simulated_test};
use hstreamdb::{
    Client, Compression, ErrorKind,
    ErrorKind::{InvalidArgument, Overloaded, Unimplemented},
    Offset, Producer, Record, RecordBatch, RecordId,
};
use hstreamdb_proto::metadata::producer_error::KEYS_FULL;
use std::time::{Duration, SystemTime};
use tokio::{
    sync::{mpsc, oneshot},
    time::Instant,
};

const STORED: Result<bool, ErrorKind> = Ok(false);
const DUPLICATE: Result<bool, ErrorKind> = Ok(true);
const MINUTE: Duration = Duration::from_secs(60);

async fn start() -> (TestNode, Client) {
    let mut node = TestNode::start().await;
    node.stream("s", 1).await;
    let client = node.client().await;
    (node, client)
}

fn keyed(name: &str) -> Record {
    Record::raw(name.repeat(100)).with_idempotency_key(name)
}

async fn append(
    producer: &Producer,
    records: impl IntoIterator<Item = Record>,
) -> Vec<Result<bool, ErrorKind>> {
    let receipts = records.into_iter().map(|record| async { producer.append(record).await?.await });
    let results = soon(futures::future::join_all(receipts)).await;
    results
        .into_iter()
        .map(|result| result.map(|id| id.is_duplicate()).map_err(|error| error.kind()))
        .collect()
}

/// Returns the first letter of each stored record.
async fn stored(client: &Client) -> String {
    let (reader, mut letters) =
        (client.stream_reader("s").until(Offset::Latest).await.unwrap(), String::new());
    while let Some(batch) = soon(reader.next_batch()).await.unwrap() {
        for record in batch.decoded().unwrap() {
            assert_eq!(record.attributes, []);
            letters.push(record.payload[0].into());
        }
    }
    letters
}

#[simulated_test]
async fn duplicates_leave_a_compressed_batch_and_their_neighbours_are_stored() {
    let (_node, client) = start().await;
    client.append("s", keyed("a")).await.unwrap();
    let producer = client.producer("s").compression(Compression::Zstd).await.unwrap();
    let records = [
        Record::raw("x"),
        keyed("a"),
        keyed("b"),
        keyed("b"),
        keyed("a").with_key("other"),
        Record::raw("y"),
    ];
    assert_eq!(append(&producer, records).await, [STORED, DUPLICATE, STORED, DUPLICATE, STORED, STORED]);
    assert_eq!(stored(&client).await, "axbay");
    assert_eq!(producer.close(MINUTE).await.unwrap().acknowledged, 6);
    assert_eq!(client.metrics().get("append_duplicates"), Some(2));
}

#[simulated_test]
async fn batches_of_duplicates_do_not_delay_or_reorder_the_following_ones() {
    let (_node, client) = start().await;
    client.append("s", keyed("a")).await.unwrap();
    let records =
        [keyed("a"), Record::raw("x"), keyed("a"), keyed("a"), keyed("b"), keyed("b"), Record::raw("y")];
    let (batch, builder) = (RecordBatch::from_iter(&records), client.producer("s").batch_max_records(1));
    for (builder, batch) in
        [(builder.clone(), batch.clone()), (builder.name("job"), batch.with_sequences(0..7))]
    {
        let (producer, start) = (builder.await.unwrap(), Instant::now());
        producer.append_many(batch).await.unwrap().await.into_result().unwrap();
        assert!(start.elapsed() < Duration::from_millis(100), "{:?}", start.elapsed());
    }
    assert_eq!(stored(&client).await, "axbyxy");
}

#[simulated_test]
async fn keys_that_are_set_by_index_follow_their_records_into_parts_and_full_batches() {
    let (_node, client) = start().await;
    let builder = client.producer("s").flow_control_records(4500).batch_max_bytes(1 << 20);
    let producer = builder.await.unwrap();
    let mut batch = RecordBatch::default();
    for index in 0..9000 {
        batch.push("k", &[b'x'; 300][..if index < 4500 { 1 } else { 300 }]);
        batch.set_idempotency_key(index, &(index % 8990).to_string());
    }
    let (sender, outcome) = oneshot::channel();
    producer.post(batch, Box::new(|outcome| drop(sender.send(outcome))));
    let ids = soon(outcome).await.unwrap().into_result().unwrap();
    assert_eq!(ids.iter().position(RecordId::is_duplicate), Some(8990));
    assert_eq!(append(&producer, [keyed("8989").with_key("k")]).await, [DUPLICATE]);
}

#[simulated_test]
async fn invalid_and_too_distant_records_fail_alone() {
    let (_node, client) = start().await;
    let (sender, mut reports) = mpsc::unbounded_channel();
    let builder = client.producer("s").on_batch(move |report| {
        sender.send((report.parts[0].positions.clone(), report.result.is_ok())).unwrap();
    });
    let producer = builder.await.unwrap();
    let invalid = [keyed(""), keyed("z").with_delay(MINUTE).with_deliver_at(SystemTime::now())];
    assert_eq!(append(&producer, invalid).await, [Err(InvalidArgument); 2]);
    let records = [
        Record::raw("x").with_delay(MINUTE),
        keyed("a").with_delay(Duration::MAX),
        keyed("a"),
        Record::raw("y"),
    ];
    let outcome = producer.append_many(records.iter().collect()).await.unwrap().await;
    assert_eq!(Vec::from_iter(outcome.ids.iter().map(Option::is_some)), [true, false, true, true]);
    assert_eq!(producer.flush().await.unwrap_err().kind(), InvalidArgument);
    let reports = Vec::from_iter(std::iter::from_fn(|| reports.try_recv().ok()));
    assert_eq!(reports, [(0..1, true), (1..2, false), (2..4, true)]);

    // The next instance of a named producer would skip the refused record.
    let named = client.producer("s").name("job").await.unwrap();
    let outcome =
        named.append_many(RecordBatch::from_iter(&records).with_sequences(0..4)).await.unwrap().await;
    assert_eq!(outcome.ids, [None; 4]);
    assert_eq!(stored(&client).await, "xay");
}

#[simulated_test]
async fn a_server_that_cannot_honour_annotations_stores_only_the_other_records() {
    let (node, client) = start().await;
    let upstream = RpcProxy::start_broken(node.address().port(), Fault::Published).await.unwrap();
    let full = RpcProxy::start(node.address().port()).await.unwrap();
    full.answer("AppendAnnotated", tonic::Code::ResourceExhausted as i32, KEYS_FULL);
    for (proxy, record, kind) in [
        (&upstream, keyed("a"), Unimplemented),
        (&upstream, Record::raw("a").with_delay(MINUTE), Unimplemented),
        (&full, keyed("a"), Overloaded),
    ] {
        let client = connect_to(&format!("hstream://127.0.0.1:{}", proxy.port())).await.unwrap();
        let producer = client.producer("s").batch_max_records(2).await.unwrap();
        let records = [Record::raw("x"), record.clone(), record.clone(), record, Record::raw("y")];
        assert_eq!(append(&producer, records).await, [STORED, Err(kind), Err(kind), Err(kind), STORED]);
    }
    assert_eq!(stored(&client).await, "xyxyxy");
}
