//! Tests of the queries that follow the change log of a table.

use crate::sql::lifecycle::{read, run, shown};
use crate::sql::table_lifecycle::expect_refusal;
use crate::sql::tables::{assert_warns, read_warnings};
use crate::sql::with_tokens::{ADMIN, Server};
use crate::sql::{TIMEOUT, results};
use hstream_testkit::eventually;
use serde_json::json;

const SETUP: [&str; 3] = [
    "CREATE TABLE t (id BIGINT PRIMARY KEY, n BIGINT);",
    "INSERT INTO t VALUES (1, 10), (2, 20);",
    "CREATE VIEW v AS SELECT SUM(n) AS n FROM t;",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn views_and_lookups_wait_for_a_paused_table_and_say_so() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    run(&client, &SETUP).await;
    let statements = [
        "CREATE STREAM s (id BIGINT);",
        "CREATE STREAM joined AS SELECT t.n FROM s JOIN t ON t.id = s.id;",
        "PAUSE QUERY t;",
        "UPDATE t SET n = 11 WHERE id = 1 WITH (WAIT = FALSE);",
        "INSERT INTO s VALUES (1);",
        "CREATE VIEW late AS SELECT SUM(n) AS n FROM t;",
    ];
    run(&client, &statements).await;
    let waits = "waits for table t, which is paused";
    for view in ["v", "late"] {
        assert_eq!(read(&client, view).await.unwrap(), json!([{"n": 30}]));
        assert_warns(&read_warnings(&client, view).await, waits);
    }
    let status = shown(&client, "joined").await.to_string();
    assert!(status.contains(waits), "{status}");

    run(&client, &["RESUME QUERY t;"]).await;
    assert_eq!(read(&client, "v").await.unwrap(), json!([{"n": 31}]));
    let joined =
        eventually("the record is joined", TIMEOUT, async || results(&client, "joined").await.pop()).await;
    assert_eq!(joined["n"], 11);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_copy_of_a_paused_view_catches_up_with_another_use_of_its_table() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    run(&client, &SETUP).await;
    run(&client, &["PAUSE QUERY v;", "UPDATE t SET n = 11 WHERE id = 1;"]).await;
    let select = "SELECT a.n AS direct, v.n AS copied FROM (SELECT SUM(n) AS n FROM t) a, v EMIT CHANGES";
    let first = client.query(select).await.unwrap().next().await.unwrap().unwrap();
    assert_eq!(json!(first), json!({"direct": 31, "copied": 31}));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_terminated_view_continues_with_its_dropped_table_until_it_is_replaced() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    let (table, view) =
        ("CREATE TABLE t (id BIGINT PRIMARY KEY) FROM s;", "CREATE OR REPLACE VIEW v AS SELECT id FROM t;");
    run(&client, &["CREATE STREAM s;", table, view, "TERMINATE QUERY v;", "DROP TABLE t;"]).await;
    run(&client, &["CREATE TABLE t (id BIGINT PRIMARY KEY);", "INSERT INTO t VALUES (2);"]).await;
    run(&client, &["INSERT INTO s (id) VALUES (1);", "RESUME QUERY v;"]).await;
    assert_eq!(read(&client, "v").await.unwrap(), json!([{"id": 1}]));
    expect_refusal(&client, "DROP STREAM s;", "query v reads it").await;
    run(&client, &[view, "DROP STREAM s;"]).await;
    assert_eq!(read(&client, "v").await.unwrap(), json!([{"id": 2}]));
}
