//! Tests of push queries against a mock upstream node with real streams. The tests write the result streams
//! themselves.

use super::published::Published;
use crate::node_under_test::{TestNode, connect_to, soon};
use hstream_testkit::{RpcProxy, eventually, simulated_test};
use hstreamdb::{Client, ErrorKind, HRecord, Offset, Record, Rows};
use hstreamdb_proto::api::TaskStatusPb;
use serde_json::json;
use std::time::Duration;

const SQL: &str = "SELECT n FROM s EMIT CHANGES;";

/// Appends a result to the only query.
async fn result(published: &Published, client: &Client, json: &str) {
    let stream = published.state().queries.values().next().unwrap().result_name.clone();
    let row = HRecord::from_labelled_json(json).unwrap();
    soon(client.append(&stream, Record::hrecord(&row))).await.unwrap();
}

async fn numbers(rows: &mut Rows, count: usize) -> Vec<i64> {
    let mut numbers = Vec::new();
    while numbers.len() < count {
        let row = soon(rows.next()).await.unwrap().unwrap();
        numbers.push(row["n"].as_i64().unwrap());
    }
    numbers
}

/// Counts the streams and subscriptions left on the real node.
async fn left(client: &Client) -> (usize, usize) {
    let streams = client.list_streams().await.unwrap();
    (streams.len(), client.list_subscriptions().await.unwrap().len())
}

#[simulated_test]
async fn rows_are_plain_json_and_close_removes_temporary_resources() {
    let node = TestNode::start().await;
    let published = Published::start_before(node.address().port()).await;
    let client = published.client().await;
    let mut rows = soon(client.query(SQL)).await.unwrap();
    let query = published.state().queries.values().next().unwrap().clone();
    assert_eq!(
        query.query_text,
        format!("CREATE STREAM {} AS SELECT n FROM s             ;", query.result_name)
    );
    assert!(query.id.starts_with("cli_generated_"));

    result(
        &published,
        &client,
        r#"{"n": {"$numberLong": "9007199254740993"}, "at": {"$date": "2026-01-01"}}"#,
    )
    .await;
    result(&published, &client, r#"{"n": {"$numberDouble": "2.5"}, "deep": [{"$numberLong": "1"}, null]}"#)
        .await;
    let first = soon(rows.next()).await.unwrap().unwrap();
    assert_eq!(json!(first), json!({"n": 9_007_199_254_740_993_i64, "at": "2026-01-01"}));
    let second = soon(rows.next_batch()).await.unwrap().unwrap();
    assert_eq!(json!(second), json!([{"n": 2.5, "deep": [1, null]}]));

    let subscription = client.list_subscriptions().await.unwrap().remove(0);
    assert!(
        subscription.id.starts_with("cli_internal_subscription_") && subscription.stream == query.result_name
    );
    eventually("a consumer is attached", Duration::from_secs(10), || async {
        (client.list_consumers(&subscription.id).await.unwrap().len() == 1).then_some(())
    })
    .await;
    soon(rows.close()).await.unwrap();
    assert_eq!(left(&client).await, (0, 0));
    assert!(published.state().queries.is_empty());
}

#[simulated_test]
async fn each_row_comes_once_and_in_order_when_the_server_is_started_again() {
    let mut node = TestNode::start().await;
    let published = Published::start_before(node.address().port()).await;
    let client = published.client().await;
    let mut rows = soon(client.query(SQL)).await.unwrap();
    for n in 0..10 {
        result(&published, &client, &json!({"n": n}).to_string()).await;
    }
    assert_eq!(numbers(&mut rows, 5).await, [0, 1, 2, 3, 4]);
    node.stop().await;
    node.start_again().await;
    for n in 10..20 {
        result(&published, &client, &json!({"n": n}).to_string()).await;
    }
    assert_eq!(numbers(&mut rows, 15).await, (5..20).collect::<Vec<_>>());
}

#[simulated_test]
async fn a_dropped_query_and_those_of_a_closed_client_are_removed() {
    let node = TestNode::start().await;
    let published = Published::start_before(node.address().port()).await;
    let client = published.client().await;
    drop(soon(client.query(SQL)).await.unwrap());
    eventually("the dropped query is removed", Duration::from_secs(10), || async {
        (left(&client).await == (0, 0) && published.state().queries.is_empty()).then_some(())
    })
    .await;

    let mut rows = soon(client.query(SQL)).await.unwrap();
    soon(client.close(Duration::from_secs(10))).await.unwrap();
    assert_eq!(soon(rows.next()).await.unwrap(), None);
    assert_eq!(left(&node.client().await).await, (0, 0));
    assert!(published.state().queries.is_empty());
}

#[simulated_test]
async fn a_lost_answer_starts_no_second_query() {
    let node = TestNode::start().await;
    let published = Published::start_before(node.address().port()).await;
    let client = published.client().await;
    for call in ["CreateQuery", "TerminateQuery", "DeleteQuery"] {
        published.state().lost.insert(call.into(), 1);
    }
    let mut rows = soon(client.query(SQL)).await.unwrap();
    assert_eq!(published.nodes_of("CreateQuery").len(), 2);
    result(&published, &client, r#"{"n": 1}"#).await;
    assert_eq!(numbers(&mut rows, 1).await, [1]);
    soon(rows.close()).await.unwrap();
    assert!(published.state().queries.is_empty());
}

#[simulated_test]
async fn aborted_query_fails_after_its_last_row() {
    let node = TestNode::start().await;
    let published = Published::start_before(node.address().port()).await;
    let client = published.client().await;
    let mut rows = soon(client.query(SQL)).await.unwrap();
    result(&published, &client, r#"{"n": 1}"#).await;
    for query in published.state().queries.values_mut() {
        query.set_status(TaskStatusPb::TaskAborted);
    }
    assert_eq!(numbers(&mut rows, 1).await, [1]);
    let error = soon(rows.next()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::FailedPrecondition);
    assert!(error.message().ends_with("it is aborted"), "{error}");
    assert_eq!(
        soon(rows.next()).await.unwrap_err().to_string(),
        error.to_string(),
        "a second loop fails, too"
    );
    soon(rows.close()).await.unwrap();
}

#[simulated_test]
async fn unsupported_queries_and_other_statements_are_refused() {
    let node = TestNode::start().await;
    let proxy = RpcProxy::start(node.address().port()).await.unwrap();
    proxy.answer("PushQuery", tonic::Code::Unimplemented as i32, "no such call");
    let client = connect_to(&proxy.url()).await.unwrap();
    let error = soon(client.query(SQL)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unimplemented);
    assert!(error.message().contains("no such call"), "{error}");
    let error = soon(client.query("SHOW STREAMS;")).await.unwrap_err();
    assert_eq!((error.kind(), error.node()), (ErrorKind::InvalidArgument, None));
}

#[simulated_test]
async fn closing_the_client_waits_for_queries_that_were_dropped_or_cancelled_while_they_started() {
    let node = TestNode::start().await;
    let published = Published::start_before(node.address().port()).await;
    let client = published.client().await;
    for round in 0..30 {
        drop(tokio::time::timeout(Duration::from_micros(round * 700), client.query(SQL)).await);
    }
    drop(soon(client.query(SQL)).await.unwrap());
    soon(client.close(Duration::from_secs(30))).await.unwrap();
    assert_eq!(left(&node.client().await).await, (0, 0));
    assert!(published.state().queries.is_empty());
}

#[simulated_test]
async fn received_rows_are_trimmed_and_the_others_are_kept() {
    let node = TestNode::start().await;
    let published = Published::start_before(node.address().port()).await;
    let (client, direct) = (published.client().await, node.client().await);
    let mut rows = soon(client.query(SQL)).await.unwrap();
    let stream = published.state().queries.values().next().unwrap().result_name.clone();
    for n in 0..3 {
        result(&published, &client, &json!({"n": n}).to_string()).await;
    }
    assert_eq!(numbers(&mut rows, 3).await, [0, 1, 2]);
    result(&published, &client, r#"{"n": 3}"#).await;
    let stored = || async {
        let reader = direct.stream_reader(&stream).until(Offset::Latest).open().await.unwrap();
        let mut stored = Vec::new();
        while let Some(batch) = reader.next_batch().await.unwrap() {
            stored.extend(batch.records().unwrap().iter().map(|row| row.to_plain().unwrap()["n"].clone()));
        }
        (stored.len() < 4).then_some(stored)
    };
    assert_eq!(eventually("rows are trimmed", Duration::from_secs(20), stored).await, [2, 3]);
    assert_eq!(numbers(&mut rows, 1).await, [3]);
}
