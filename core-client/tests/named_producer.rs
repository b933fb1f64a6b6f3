//! Tests of named producers, which skip the records that an earlier instance has stored.

use crate::node_under_test::{TestNode, connect_to, soon};
use futures::FutureExt as _;
use hstream_testkit::{Fault, RpcProxy, simulated_test};
use hstreamdb::{
    AppendOutcome, Client, Compression, DeleteStreamOptions, ErrorKind, Offset, Producer, ProducerBuilder,
    Record, RecordBatch, RecordId, StreamOptions, WhenFull,
};
use std::time::Duration;
use tokio::sync::oneshot;

fn job(client: &Client) -> ProducerBuilder {
    client.producer("s").name("job")
}

/// Returns one record per number. The number is its key, its payload and its sequence number.
fn numbered(numbers: impl IntoIterator<Item = u64> + Clone) -> RecordBatch {
    let mut batch = RecordBatch::default();
    for number in numbers.clone() {
        batch.push(&number.to_string(), number.to_string().as_bytes());
    }
    batch.with_sequences(numbers)
}

async fn post(producer: &Producer, batch: RecordBatch) -> AppendOutcome {
    let (sender, outcome) = oneshot::channel();
    producer.post(batch, Box::new(|outcome| drop(sender.send(outcome))));
    soon(outcome).await.unwrap()
}

/// Appends the numbers, and returns how many of them were duplicates.
async fn append(
    producer: &Producer,
    numbers: impl IntoIterator<Item = u64> + Clone,
) -> hstreamdb::Result<usize> {
    let ids = post(producer, numbered(numbers)).await.into_result()?;
    Ok(ids.into_iter().filter(RecordId::is_duplicate).count())
}

/// Returns the numbers in the stream, sorted.
async fn stored(client: &Client) -> Vec<u64> {
    let reader = client.stream_reader("s").until(Offset::Latest).open().await.unwrap();
    let mut numbers = Vec::new();
    while let Some(batch) = soon(reader.next_batch()).await.unwrap() {
        numbers.extend(batch.records().unwrap().iter().map(|record| record.key.parse::<u64>().unwrap()));
    }
    numbers.sort_unstable();
    numbers
}

#[simulated_test]
async fn a_second_run_with_other_batches_stores_only_the_missing_records() {
    let mut node = TestNode::start().await;
    node.stream("s", 4).await;
    let client = node.client().await;
    let first = job(&client).batch_max_records(1).build().await.unwrap();
    assert_eq!(append(&first, (0..1200).step_by(3)).await.unwrap(), 0);
    node.stop().await;
    node.start_again().await;

    // The call exceeds the flow-control limit, so it is split.
    let second = job(&client).batch_max_records(70).flow_control_records(90).build().await.unwrap();
    assert_eq!(append(&second, (0..1500).step_by(3)).await.unwrap(), 400);
    assert_eq!(stored(&client).await, (0..1500).step_by(3).collect::<Vec<_>>());
    assert_eq!(second.close(Duration::from_secs(30)).await.unwrap().acknowledged, 500);
    assert_eq!(client.metrics().get("append_duplicates"), Some(400));
    let other = client.producer("s").name("other").build().await.unwrap();
    assert_eq!(append(&other, [0]).await.unwrap(), 0);
}

#[simulated_test]
async fn a_new_instance_fences_the_old_one_before_it_appends() {
    let mut node = TestNode::start().await;
    node.stream("s", 1).await;
    let client = node.client().await;
    let old = job(&client).build().await.unwrap();
    append(&old, [1]).await.unwrap();
    let new = job(&client).build().await.unwrap();
    let fenced = append(&old, [2]).await.unwrap_err();
    assert_eq!((fenced.kind(), fenced.may_have_been_applied()), (ErrorKind::FailedPrecondition, false));
    assert!(fenced.message().contains(r#"a newer instance of producer "job""#), "{fenced}");
    assert!(append(&old, [3]).await.unwrap_err().message().contains("has stopped"));
    assert_eq!(append(&new, [1, 2, 3]).await.unwrap(), 1);
    assert_eq!(stored(&client).await, [1, 2, 3]);
}

#[simulated_test]
async fn no_record_overtakes_one_that_failed() {
    let mut node = TestNode::start().await;
    node.stream("s", 1).await;
    let proxy = RpcProxy::start_broken(node.address().port(), Fault::None).await.unwrap();
    let client = connect_to(&proxy.url()).await.unwrap();
    let first = job(&client).batch_max_records(2).retry_max_attempts(1).build().await.unwrap();
    append(&first, [0]).await.unwrap();
    proxy.set(Fault::LoseReplies(1));
    let outcome = post(&first, numbered(1..100)).await;
    assert!(outcome.errors.iter().any(|(_, error)| error.kind() == ErrorKind::OutcomeUnknown), "{outcome:?}");
    let refused = append(&first, [100]).await.unwrap_err();
    assert_eq!((refused.kind(), refused.may_have_been_applied()), (ErrorKind::FailedPrecondition, false));

    proxy.set(Fault::None);
    let second = job(&client).build().await.unwrap();
    let before = stored(&client).await;
    assert_eq!(before, (0..before.len() as u64).collect::<Vec<_>>());
    assert_eq!(append(&second, 0..=100).await.unwrap(), before.len());
    assert_eq!(stored(&client).await, (0..=100).collect::<Vec<_>>());
}

#[simulated_test]
async fn a_cancelled_append_stops_the_producer() {
    let mut node = TestNode::start().await;
    node.stream("s", 1).await;
    let client = node.client().await;
    let producer = job(&client).flow_control_records(1).build().await.unwrap();
    // The first record holds all capacity until the node is back.
    node.stop().await;
    let first = producer.append_many(numbered([1])).await.unwrap();
    producer.post(numbered([2]), Box::new(drop)).cancel();
    node.start_again().await;
    soon(first).await.into_result().unwrap();
    assert!(append(&producer, [3]).await.unwrap_err().message().contains("cancelled"));
    assert_eq!(stored(&client).await, [1]);
}

#[simulated_test]
async fn a_dropped_or_refused_call_stops_the_producer_and_a_large_record_does_not() {
    let mut node = TestNode::start().await;
    node.stream("s", 1).await;
    let client = node.client().await;
    let small = || job(&client).flow_control_records(1).build();
    let producer = small().await.unwrap();
    let large = producer.append_with_sequence(Record::raw(vec![0; 20 << 20]), 0).await;
    assert_eq!(large.unwrap_err().kind(), ErrorKind::InvalidArgument);
    append(&producer, [1]).await.unwrap();
    assert_eq!(producer.append_many(numbered([2, 3])).await.unwrap_err().kind(), ErrorKind::InvalidArgument);
    assert_eq!(append(&producer, [4]).await.unwrap_err().kind(), ErrorKind::FailedPrecondition);

    let producer = small().await.unwrap();
    node.stop().await;
    let first = producer.append_many(numbered([2])).await.unwrap();
    assert!(producer.append_with_sequence(Record::raw("3"), 3).now_or_never().is_none());
    node.start_again().await;
    soon(first).await.into_result().unwrap();
    assert!(append(&producer, [4]).await.unwrap_err().message().contains("cancelled"));
    assert_eq!(stored(&client).await, [1, 2]);
}

#[simulated_test]
async fn wrong_sequence_numbers_are_refused_and_stop_the_producer() {
    let mut node = TestNode::start().await;
    node.stream("s", 1).await;
    let client = node.client().await;
    for (batch, reason) in [
        (numbered([7, 7]), "7 follows 7"),
        (numbered([5]), "5 follows 5"),
        (numbered([6, 7]).with_sequences([]), "needs a sequence number"),
        (numbered([6, 7]).with_sequences([6]), "2 records need"),
        (numbered([6, 7]).with_sequences(6..), "2 records need"),
    ] {
        let producer = job(&client).build().await.unwrap();
        append(&producer, [5]).await.unwrap();
        let refused = post(&producer, batch).await.into_result().unwrap_err();
        assert!(
            refused.kind() == ErrorKind::InvalidArgument && refused.message().contains(reason),
            "{refused}"
        );
        assert_eq!(
            append(&producer, [9]).await.unwrap_err().kind(),
            ErrorKind::FailedPrecondition,
            "{reason}"
        );
    }
    let named = job(&client).build().await.unwrap();
    assert_eq!(named.append(Record::raw("x")).await.unwrap_err().kind(), ErrorKind::InvalidArgument);
    let unnamed = client.producer("s").build().await.unwrap();
    assert_eq!(append(&unnamed, [9]).await.unwrap_err().kind(), ErrorKind::InvalidArgument);
    let refused = unnamed.append_with_sequence(Record::raw("x"), 9).await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::InvalidArgument);
    let refused = job(&client).when_full(WhenFull::Fail).build().await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::InvalidArgument);
    assert_eq!(stored(&client).await, [5]);
}

#[simulated_test]
async fn a_recreated_stream_has_no_sequence_numbers_and_stops_the_old_producer() {
    let mut node = TestNode::start().await;
    node.stream("s", 1).await;
    let client = node.client().await;
    let old = job(&client).build().await.unwrap();
    append(&old, [1, 2]).await.unwrap();
    client.delete_stream("s", DeleteStreamOptions::new()).await.unwrap();
    assert_eq!(job(&client).build().await.unwrap_err().kind(), ErrorKind::NotFound);
    client.create_stream("s", StreamOptions::new()).await.unwrap();
    assert_eq!(append(&old, [3]).await.unwrap_err().kind(), ErrorKind::Routing);
    assert_eq!(append(&old, [4]).await.unwrap_err().kind(), ErrorKind::FailedPrecondition);
    assert_eq!(append(&job(&client).build().await.unwrap(), [1, 2]).await.unwrap(), 0);
    assert_eq!(stored(&client).await, [1, 2]);
}

#[simulated_test]
async fn an_upstream_server_refuses_a_name() {
    let mut node = TestNode::start().await;
    node.stream("s", 1).await;
    let proxy = RpcProxy::start_broken(node.address().port(), Fault::Published).await.unwrap();
    proxy.answer("OpenProducer", tonic::Code::Unimplemented as i32, "");
    let refused = job(&connect_to(&proxy.url()).await.unwrap()).build().await.unwrap_err();
    assert!(
        refused.kind() == ErrorKind::Unimplemented && refused.message().contains("named producers"),
        "{refused}"
    );
}

#[simulated_test]
async fn a_record_that_is_too_large_after_compression_fails_alone() {
    let mut node = TestNode::start().await;
    node.stream("s", 1).await;
    let client = node.client().await;
    let mut random = vec![0; 1_500_000];
    rand::fill(&mut random[..]);
    let payloads: [&[u8]; 6] = [b"a", &random, &random, b"c", &vec![0; 1_500_000], b"e"];
    for is_named in [true, false] {
        let builder = if is_named { job(&client) } else { client.producer("s") };
        let producer = builder.compression(Compression::Zstd).build().await.unwrap();
        let mut batch = RecordBatch::default();
        payloads.iter().enumerate().for_each(|(number, payload)| batch.push(&number.to_string(), payload));
        let outcome = post(&producer, batch.with_sequences((0..6).filter(|_| is_named))).await;
        let failed: Vec<_> = outcome
            .errors
            .iter()
            .map(|(at, error)| (at.start, error.code(), error.may_have_been_applied()))
            .collect();
        assert_eq!(failed, [(1, Some(207), false), (2, Some(207), false)], "{outcome:?}");
        let report = producer.close(Duration::from_secs(30)).await.unwrap();
        assert_eq!((report.acknowledged, report.failed), (4, 2));
    }
    assert_eq!(stored(&client).await, [0, 0, 3, 3, 4, 4, 5, 5]);
}
