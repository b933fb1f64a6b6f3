//! Tests of streams of records, and of the outcomes on records, batches and handler contexts.

use crate::node_under_test::{TestNode, WAIT_TIMEOUT, client_builder, soon};
use futures::{StreamExt as _, TryStreamExt as _};
use hstream_testkit::{eventually, simulated_test};
use hstreamdb::{
    Bytes, Client, Consumer, ConsumerStream, DeleteSubscriptionOptions, Delivery, ErrorKind, HandlerResult,
    Offset, Record, Serde, StartFrom, SubscriptionOptions, admin::SeekOptions,
};
use serde::{Deserialize, Serialize};
use std::time::{Duration, SystemTime};

/// Appends one batch to the stream `jobs`. The subscription `work` has the dead-letter stream `dead`.
async fn queue(payloads: &[&'static str]) -> (TestNode, Client) {
    let mut node = TestNode::start().await;
    node.stream("jobs", 1).await;
    node.stream("dead", 1).await;
    let client = client_builder().url(format!("hstream://{}", node.address())).await.unwrap();
    let options = SubscriptionOptions::new().offset(StartFrom::Earliest).dead_letter("dead", 9);
    client.create_subscription("work", "jobs", options.ack_timeout(Duration::from_secs(300))).await.unwrap();
    let records: Vec<Record> = payloads.iter().map(|text| Record::raw(Bytes::from(*text))).collect();
    client.append_batch("jobs", records.iter().collect()).await.unwrap().into_result().unwrap();
    (node, client)
}

async fn next<T>(stream: &mut ConsumerStream<T>) -> T {
    soon(stream.try_next()).await.unwrap().unwrap()
}

fn attempt(record: &Delivery) -> (&str, Option<u32>) {
    (str::from_utf8(&record.payload).unwrap(), record.delivery_count())
}

async fn wait_for_lag(client: &Client, records: u64) {
    let has_lag =
        || async { (client.subscription_lag("work").await.unwrap().records == records).then_some(()) };
    eventually("the lag", WAIT_TIMEOUT, has_lag).await;
}

/// Returns the payload and the reason of the first dead letter.
async fn dead_letter(client: &Client) -> (Bytes, String) {
    let reader = client.stream_reader("dead").await.unwrap();
    let batch = soon(reader.next_batch()).await.unwrap().unwrap();
    assert_eq!(batch.ack().unwrap_err().kind(), ErrorKind::FailedPrecondition);
    let record = batch.records().unwrap().remove(0);
    (record.payload.clone(), record.attribute("dead-letter-reason").unwrap().to_owned())
}

#[simulated_test]
async fn each_record_of_a_stream_has_its_own_outcome() {
    let now = || SystemTime::UNIX_EPOCH + Duration::from_millis(hstream_server::store::now_ms());
    let before = now() - Duration::from_millis(1);
    let (_node, client) = queue(&["ack", "reject", "nack"]).await;
    let mut records = client.consumer("work").await.unwrap().records();
    let first = next(&mut records).await;
    assert!((before..=now()).contains(&first.publish_time()));
    first.ack().unwrap();
    next(&mut records).await.reject("wrong").unwrap();
    let nacked = next(&mut records).await;
    nacked.nack(None).unwrap();

    let again = next(&mut records).await;
    assert_eq!((attempt(&again), again.is_redelivered()), (("nack", Some(2)), true));
    // The outcome of an earlier delivery does not apply to this one.
    nacked.ack().unwrap();
    again.postpone(Duration::from_millis(1)).unwrap();
    let last = next(&mut records).await;
    assert_eq!(attempt(&last), ("nack", Some(2)));

    // The record keeps the consumer alive.
    drop((records, first, nacked, again));
    last.ack().unwrap();
    wait_for_lag(&client, 0).await;
    assert_eq!(dead_letter(&client).await, ("reject".into(), "wrong".into()));
}

#[simulated_test]
async fn a_stop_ends_the_stream_and_returns_the_records_without_an_outcome() {
    let (_node, client) = queue(&["dropped", "late", "unseen"]).await;
    let consumer = client.consumer("work").await.unwrap();
    let mut records = consumer.records();
    drop(next(&mut records).await);
    let late = next(&mut records).await;
    consumer.stop(WAIT_TIMEOUT).await.unwrap();
    assert_eq!(late.ack().unwrap_err().kind(), ErrorKind::Closed);
    assert!(records.next().await.is_none() && records.next().await.is_none());

    let successor = client.consumer("work").await.unwrap().records().take(3);
    let received: Vec<Delivery> = soon(successor.try_collect()).await.unwrap();
    let attempts: Vec<_> = received.iter().map(attempt).collect();
    assert_eq!(attempts, [("dropped", Some(2)), ("late", Some(2)), ("unseen", Some(1))]);
}

#[simulated_test]
async fn a_seek_voids_the_outcome_of_an_earlier_record() {
    let (_node, client) = queue(&["only"]).await;
    let consumer = client.consumer("work").await.unwrap();
    let mut records = consumer.records();
    let earlier = next(&mut records).await;
    let refused = client.seek_subscription_with("work", Offset::Earliest, SeekOptions::new()).await;
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::FailedPrecondition);
    client.seek_subscription_with("work", Offset::Earliest, SeekOptions::new().force(true)).await.unwrap();

    let again = next(&mut records).await;
    earlier.ack().unwrap();
    again.nack(None).unwrap();
    assert_eq!(attempt(&next(&mut records).await), ("only", Some(2)));
}

#[simulated_test]
async fn a_typed_stream_lets_the_application_reject_an_invalid_record() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Job {
        n: u8,
    }

    let (_node, client) = queue(&[r#"{"n":1}"#, r#"{"n":-1}"#, r#"{"n":2}"#]).await;
    let consumer = client.consumer("work").codec(Serde::<Job>::new()).await.unwrap();
    let mut jobs = consumer.records();
    let (valid, invalid) = (next(&mut jobs).await, next(&mut jobs).await);
    assert_eq!(valid.value().unwrap(), Job { n: 1 });
    valid.ack().unwrap();
    invalid.reject(invalid.value().unwrap_err().message()).unwrap();

    let rest = next(&mut consumer.typed_batches()).await;
    let values: Vec<Job> = rest.records().unwrap().map(|job| job.unwrap().value).collect();
    assert_eq!(values, [Job { n: 2 }]);
    rest.ack().unwrap();
    wait_for_lag(&client, 0).await;
    assert!(dead_letter(&client).await.1.starts_with(r#"field "n""#));
}

#[simulated_test]
async fn batches_and_handler_contexts_have_the_same_outcomes() {
    let (_node, client) = queue(&["good", "bad"]).await;
    let consumer: Consumer = client.consumer("work").await.unwrap();
    soon(consumer.next_batch()).await.unwrap().unwrap().nack(Duration::from_millis(1)).unwrap();
    let run = consumer.run_records(async |record, context| -> HandlerResult {
        if str::from_utf8(&record.payload)? == "bad" {
            context.reject(&format!("attempt {:?}", context.delivery_count()))?;
        }
        Ok(())
    });
    tokio::select! {
        ended = run => panic!("{ended:?}"),
        () = wait_for_lag(&client, 0) => {}
    }
    assert_eq!(dead_letter(&client).await, ("bad".into(), "attempt Some(2)".into()));
}

#[simulated_test]
async fn a_subscription_is_described_and_deleted_with_named_options() {
    let (_node, client) = queue(&["job"]).await;
    let details = client.describe_subscription("work").await.unwrap();
    assert_eq!((details.ack_timeout_secs, details.policy.unwrap().max_deliveries), (300, 9));

    let consumer = client.consumer("work").await.unwrap();
    let _attached = next(&mut consumer.records()).await;
    let (options, delete) =
        (DeleteSubscriptionOptions::new(), |options| client.delete_subscription_with("work", options));
    assert_eq!(delete(options).await.unwrap_err().kind(), ErrorKind::FailedPrecondition);
    delete(options.force(true)).await.unwrap();
    assert_eq!(delete(options).await.unwrap_err().kind(), ErrorKind::NotFound);
    delete(options.ignore_missing(true)).await.unwrap();
}
