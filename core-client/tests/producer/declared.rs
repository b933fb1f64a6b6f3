//! Appends to streams and tables with declared columns.

use crate::logs::Written;
use crate::node_under_test::{TestNode, soon};
use futures::future::join_all;
use hstream_testkit::{HANG_TIMEOUT, eventually, simulated_test};
use hstreamdb::{
    Client, Error, ErrorKind, Offset, Producer, Record, RecordBatch, RecordId, Result, WhenFull,
    bindings::{AppendOptions, append_batch, declared::OnMisfit},
};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::{sync::oneshot, time::sleep};

/// Starts a node, and runs a statement.
async fn start(sql: &str) -> (TestNode, Client) {
    let node = TestNode::start().await;
    let client = node.client().await;
    client.execute(sql, ()).await.unwrap();
    (node, client)
}

fn qty(value: impl Into<Value>) -> Record {
    Record::hrecord_json(&json!({"qty": value.into()}).to_string()).unwrap()
}

/// Posts at once, as the bindings do.
fn post(producer: &Producer, records: Vec<Record>) -> impl Future<Output = Result<Vec<RecordId>>> + use<> {
    let (sender, outcome) = oneshot::channel();
    producer.post(RecordBatch::from_iter(records), Box::new(|outcome| drop(sender.send(outcome))));
    async { soon(outcome).await.unwrap().into_result() }
}

/// The field `qty` of the records in the stream `s`.
async fn stored(client: &Client) -> Value {
    let (reader, mut values) = (client.stream_reader("s").until(Offset::Latest).await.unwrap(), Vec::new());
    while let Some(batch) = soon(reader.next_batch()).await.unwrap() {
        for record in batch.records().unwrap() {
            values.push(serde_json::from_str::<Value>(&record.to_json().unwrap()).unwrap()["qty"].take());
        }
    }
    values.into()
}

#[track_caller]
fn assert_refused(error: Error, record: &str) {
    assert_eq!((error.kind(), error.may_have_been_applied()), (ErrorKind::InvalidArgument, false), "{error}");
    assert!(
        error.message().starts_with(record) && error.message().contains("column qty: x (STRING)"),
        "{error}"
    );
}

#[tokio::test]
async fn every_way_to_append_refuses_a_call_with_a_misfit() {
    let (_node, client) = start("CREATE STREAM s (qty INT);").await;
    let call = || vec![qty(1), qty("x")];
    for when_full in [WhenFull::Wait, WhenFull::Fail] {
        let producer = client.producer("s").when_full(when_full).await.unwrap();
        assert_refused(producer.append(qty("x")).await.unwrap_err(), "the record");
        assert_refused(producer.try_append(Record::raw(r#"{"qty":"x"}"#)).unwrap_err(), "the record");
        assert_refused(producer.append_many(RecordBatch::from_iter(call())).await.unwrap_err(), "record 1");
        let posted = post(&producer, call());
        assert_refused(producer.flush().await.unwrap_err(), "record 1");
        assert_refused(posted.await.unwrap_err(), "record 1");
        assert_eq!(producer.pending().records, 0);
    }
    let in_parts = client.producer("s").flow_control_records(1).await.unwrap();
    assert_refused(post(&in_parts, call()).await.unwrap_err(), "record 1");
    assert_refused(client.append("s", qty("x")).await.unwrap_err(), "the record");

    let named = client.producer("s").name("job").await.unwrap();
    assert_refused(named.append_with_sequence(qty("x"), 1).await.unwrap_err(), "the record");
    named.append_with_sequence(qty(2), 2).await.unwrap().await.unwrap();
    let refused = named.post(RecordBatch::from_iter(call()).with_sequences(3..5), Box::new(drop));
    refused.wait().await.unwrap();
    let stopped = async { named.append_with_sequence(qty(5), 5).await?.await };
    assert_eq!(stopped.await.unwrap_err().kind(), ErrorKind::FailedPrecondition);

    let ignoring = AppendOptions::new().set("on_misfit", "ignore").unwrap();
    append_batch(&client, "s", RecordBatch::from_iter([qty("y")]), ignoring).await.unwrap();
    assert_eq!(stored(&client).await, json!([2, "y"]));
}

#[tokio::test]
async fn a_table_takes_extra_fields_and_deletions() {
    let (written, _listening) = Written::capture();
    let (_node, client) = start("CREATE TABLE s (id INT PRIMARY KEY, qty INT NOT NULL);").await;
    for fitting in [r#"{"id":1,"qty":2,"note":"x"}"#, r#"{"key":{"id":1},"value":null}"#] {
        client.append("s", Record::raw(fitting)).await.unwrap();
    }
    assert_eq!(written.lines().iter().filter(|line| line.contains("not a declared column")).count(), 1);
    assert_refused(client.append("s", Record::raw(r#"{"id":1,"qty":"x"}"#)).await.unwrap_err(), "the record");
}

#[tokio::test]
async fn records_that_fit_altered_columns_pass_at_once_and_in_order() {
    let (_node, client) = start("CREATE STREAM s (qty INT);").await;
    let producer = client.producer("s").await.unwrap();
    client.append("s", qty(1)).await.unwrap();
    client.execute("ALTER STREAM s ALTER COLUMN qty TYPE TEXT;", ()).await.unwrap();
    let posts = join_all([qty("x"), qty(2)].map(|record| post(&producer, vec![record]))).await;
    assert!(posts.iter().all(Result::is_ok), "{posts:?}");
    client.append("s", qty("y")).await.unwrap();
    assert_eq!(stored(&client).await, json!([1, "x", 2, "y"]));

    client.execute("DROP STREAM s;", ()).await.unwrap();
    client.execute("CREATE STREAM s (qty INT);", ()).await.unwrap();
    assert_refused(client.append("s", qty("x")).await.unwrap_err(), "the record");
}

#[simulated_test]
async fn busy_and_idle_producers_notice_a_new_declaration() {
    let (_node, client) = start("CREATE STREAM s;").await;
    let (busy, idle) = (client.producer("s").await.unwrap(), client.producer("s").await.unwrap());
    post(&busy, vec![qty("x"), Record::raw("opaque")]).await.unwrap();
    client.execute("ALTER STREAM s ADD COLUMN qty INT;", ()).await.unwrap();
    for _ in 0..12 {
        sleep(Duration::from_secs(1)).await;
        post(&busy, vec![qty(1)]).await.unwrap();
    }
    assert_refused(busy.try_append(qty("x")).unwrap_err(), "the record");
    sleep(Duration::from_secs(10)).await;
    assert_refused(post(&idle, vec![qty("x")]).await.unwrap_err(), "the record");
}

#[tokio::test]
async fn converted_records_keep_their_idempotency_keys() {
    let (_node, client) = start("CREATE STREAM s (qty INT);").await;
    let producer = client.producer("s").convert(true).on_misfit(OnMisfit::Ignore).await.unwrap();
    producer.append(qty("1").with_idempotency_key("a")).await.unwrap().await.unwrap();
    let mut batch = RecordBatch::from_iter([qty("1"), Record::raw(r#"{"QTY":"2"}"#)]);
    batch.set_idempotency_key(0, "a");
    producer.append_many(batch).await.unwrap().await.into_result().unwrap();
    post(&producer, vec![qty("x"), qty("3")]).await.unwrap();
    assert_eq!(stored(&client).await, json!([1, 2, "x", 3]));
}

#[tokio::test]
async fn with_the_action_warn_misfits_are_stored_with_one_warning() {
    let (written, _listening) = Written::capture();
    let warnings =
        || written.lines().into_iter().filter(|line| line.contains("column qty")).collect::<Vec<_>>();
    let (_node, client) = start("CREATE STREAM s (qty INT);").await;
    let producer = client.producer("s").on_misfit(OnMisfit::Warn).await.unwrap();
    post(&producer, vec![qty(1), qty("secret")]).await.unwrap();
    eventually("the warning", HANG_TIMEOUT, || async { warnings().pop() }).await;
    post(&producer, vec![qty("x")]).await.unwrap();
    producer.close(HANG_TIMEOUT).await.unwrap();
    assert!(matches!(&warnings()[..], [only] if !only.contains("secret")), "{:?}", warnings());
    assert_eq!(stored(&client).await, json!([1, "secret", "x"]));
}
