//! Tests of the view management calls.

use super::published::Published;
use crate::node_under_test::soon;
use hstream_testkit::simulated_test;
use hstreamdb::{Client, ErrorKind, Parameters, Result, Row, admin::TaskState};
use hstreamdb_proto::api::ResourceType;
use serde_json::json;
use std::time::Duration;

const SQL: &str = "CREATE VIEW totals AS SELECT city, COUNT(*) AS n FROM weather GROUP BY city";

async fn rows_of(client: &Client, sql: &str) -> Result<Vec<Row>> {
    client.execute(sql, ()).await?.all().await
}

#[simulated_test]
async fn a_view_lives_from_create_to_delete() {
    let published = Published::start(1).await;
    let client = published.client().await;
    soon(client.create_query("q", SQL)).await.unwrap();
    let view = client.get_view("totals").await.unwrap();
    assert_eq!((view.id.as_str(), view.sql.as_str(), view.query.as_str()), ("totals", SQL, "q"));
    assert_eq!(
        (view.columns.as_slice(), view.state),
        (&["city".to_owned(), "n".to_owned()][..], TaskState::Running)
    );
    assert_eq!(view.created_ms, Some(1_700_000_000_000));
    assert_eq!(client.list_views().await.unwrap(), [view]);

    let error = client.delete_query("q").await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::FailedPrecondition, Some(403)), "{error}");
    let error = client.delete_view("totals", false).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::FailedPrecondition, Some(407)), "{error}");
    client.terminate_query("q").await.unwrap();
    client.delete_view("totals", false).await.unwrap();
    let error = client.delete_view("totals", false).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::NotFound, Some(400)), "{error}");
    client.delete_view("totals", true).await.unwrap();
    assert_eq!(client.get_view("totals").await.unwrap_err().kind(), ErrorKind::NotFound);
    assert_eq!(client.get_view("7").await.unwrap_err().code(), Some(503));
}

#[simulated_test]
async fn a_select_goes_to_the_node_that_has_the_view_and_follows_it() {
    let published = Published::start(3).await;
    published.state().put_owner(ResourceType::ResQuery, "q", 2);
    let client = published.client().await;
    soon(client.create_query("q", SQL)).await.unwrap();
    let rows = soon(rows_of(&client, "SELECT * FROM totals")).await.unwrap();
    assert_eq!(published.nodes_of("ExecuteViewQuery"), [2]);
    // An SQL integer beyond 2^53 keeps all its digits.
    assert_eq!(json!(rows), json!([{ "city": "Ulm", "n": 9007199254740993u64 }, { "city": "Bonn", "n": 2 }]));

    // The old owner would report that the view does not exist, so the client must not call it.
    published.state().put_owner(ResourceType::ResQuery, "q", 1);
    soon(rows_of(&client, "SELECT * FROM totals")).await.unwrap();
    assert_eq!(published.nodes_of("ExecuteViewQuery"), [2, 1]);
}

#[simulated_test]
async fn a_view_in_a_namespace_is_read_by_its_whole_name() {
    let published = Published::start(2).await;
    published.state().put_owner(ResourceType::ResQuery, "q", 1);
    let client = published.client().await;
    soon(client.create_query_with_namespace("q", SQL, "tenant_")).await.unwrap();
    assert_eq!(rows_of(&client, "SELECT * FROM tenant_totals").await.unwrap().len(), 2);
    let error = rows_of(&client, "SELECT * FROM totals").await.unwrap_err();
    assert_eq!((error.kind(), error.resource()), (ErrorKind::NotFound, Some("totals")), "{error}");
}

#[simulated_test]
async fn failed_select_returns_a_typed_error() {
    let published = Published::start(1).await;
    let client = published.client().await;
    client.create_query("q", SQL).await.unwrap();
    let error = soon(rows_of(&client, "SELECT * FROM totals WHERE 1/0")).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Internal, "{error}");
    assert!(error.to_string().contains("division by zero") && !error.may_have_been_applied(), "{error}");
}

#[simulated_test]
async fn query_reads_a_view_of_a_server_without_the_select_call_but_binds_no_parameters() {
    let published = Published::start(1).await;
    let client = published.client().await;
    client.create_query("q", SQL).await.unwrap();
    let sql = "SELECT * FROM totals WHERE n > 0";
    let mut rows = soon(client.query(sql)).await.unwrap();
    let expected = json!([{ "city": "Ulm", "n": 9007199254740993u64 }, { "city": "Bonn", "n": 2 }]);
    assert_eq!((json!(rows.next_batch().await.unwrap()), rows.next().await.unwrap()), (expected, None));
    assert_eq!(published.state().queries.len(), 1);
    for sql in [sql, "SELECT * FROM weather EMIT CHANGES"] {
        let error = soon(client.query_with(sql, &Parameters::positional([1]))).await.unwrap_err();
        assert!(
            error.kind() == ErrorKind::Unimplemented && error.message().contains("parameters"),
            "{error}"
        );
    }
}

#[simulated_test]
async fn only_a_statement_that_reads_is_repeated_after_a_lost_response() {
    let published = Published::start(1).await;
    let client = published.builder().retry_max_attempts(5).unwrap().connect().await.unwrap();
    published.state().lost.insert("ExecuteQuery".into(), 1);
    assert_eq!(soon(rows_of(&client, "EXPLAIN SELECT 1")).await.unwrap().len(), 1);
    published.state().lost.insert("ExecuteQuery".into(), 100);
    assert!(!soon(rows_of(&client, "EXPLAIN SELECT 1")).await.unwrap_err().may_have_been_applied());
    assert!(soon(rows_of(&client, "DROP STREAM s")).await.unwrap_err().may_have_been_applied());
}

const READS: [&str; 6] = [
    "SELECT 1",
    "WITH t AS (SELECT 1 AS a) SELECT * FROM t",
    "(SELECT 1) UNION (SELECT 2)",
    "-- DROP\n/* INSERT */ with t (a) AS (VALUES (1)), u AS (SELECT 2) SELECT * FROM t",
    "// DROP\n(SELECT 1)",
    "LIST STREAMS",
];
const WRITES: [&str; 9] = [
    "TRUNCATE public.t",
    "DELETE FROM t RETURNING *",
    "INSERT INTO s WITH t AS (SELECT * FROM u) SELECT * FROM t",
    "WITH t AS (SELECT * FROM u) INSERT INTO s SELECT * FROM t",
    "CREATE STREAM s AS (SELECT * FROM u)",
    "-- SELECT\n/* WITH */ DROP STREAM s",
    "(DROP STREAM s)",
    "UPDATE t SET n = n + 1 WHERE k = 1",
    "DELETE FROM t WHERE k = 1",
];

#[simulated_test]
async fn every_form_of_a_read_is_retried_and_writes_are_sent_once() {
    let published = Published::start(1).await;
    let client = published.client().await;
    for sql in READS.into_iter().chain(WRITES) {
        published.state().calls.clear();
        published.state().lost.insert("ExecuteQuery".into(), 1);
        let error = soon(client.execute_statement(sql, None)).await.unwrap_err();
        // The second attempt gets the refusal of an upstream server.
        let expected = if READS.contains(&sql) { (2, false) } else { (1, true) };
        assert_eq!(
            (published.nodes_of("ExecuteQuery").len(), error.may_have_been_applied()),
            expected,
            "{sql}"
        );
    }
}

#[simulated_test]
async fn statements_outlast_the_request_timeout() {
    let published = Published::start(1).await;
    let client = published.builder().set("request_timeout_ms", 1000).unwrap().connect().await.unwrap();
    published.state().delays.insert("ExecuteQuery".into(), Duration::from_secs(3));
    let client = &client;
    let calls = READS.into_iter().chain(WRITES).map(|sql| async move {
        let error = client.execute_statement(sql, None).await.unwrap_err();
        // The refusal of an upstream server is `Internal`.
        assert_eq!(error.kind(), ErrorKind::Internal, "{sql}: {error}");
    });
    soon(futures::future::join_all(calls)).await;
}

#[simulated_test]
async fn a_write_has_two_minutes_or_the_statement_timeout() {
    let published = Published::start(1).await;
    published.state().delays.insert("ExecuteQuery".into(), Duration::from_secs(150));
    let error = rows_of(&published.client().await, SQL).await.unwrap_err().to_string();
    assert!(error.contains("within 120s") && error.contains("statement_timeout_ms"), "{error}");
    let client = published.builder().statement_timeout(Duration::from_secs(180)).unwrap();
    let client = client.connect().await.unwrap();
    for sql in [SQL, "TRUNCATE t", "INSERT INTO s VALUES (1)"] {
        // The refusal of an upstream server is `Internal`.
        assert_eq!(rows_of(&client, sql).await.unwrap_err().kind(), ErrorKind::Internal, "{sql}");
    }
}

#[simulated_test]
async fn an_upstream_server_gets_each_statement_without_parameters() {
    let published = Published::start(1).await;
    let client = published.client().await;
    let unbound = client.execute("DELETE FROM t WHERE k = $1", (1,)).await.unwrap_err();
    assert_eq!((unbound.kind(), unbound.may_have_been_applied()), (ErrorKind::Unimplemented, false));
    for sql in ["DELETE FROM t WHERE k = 1", SQL] {
        assert_eq!(rows_of(&client, sql).await.unwrap_err().message(), "DiscardedMethod");
    }
    assert_eq!(published.nodes_of("ExecuteQuery").len(), 2);
}
