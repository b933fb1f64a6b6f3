//! Tests of the holds of tables, views and queries, and of their reports of lost records.

use crate::sql::lifecycle::{read, result_of, run, shown, trim_at};
use crate::sql::schemas::warnings;
use crate::sql::table_lifecycle::expect_refusal;
use crate::sql::tables::{assert_warns, read_warnings};
use crate::sql::with_tokens::{ADMIN, Server};
use crate::sql::{TIMEOUT, start};
use hstream_testkit::{Port, eventually};
use hstreamdb::{Client, ErrorKind, Offset};
use serde_json::json;
use std::sync::atomic::{AtomicBool, Ordering};
use tempfile::TempDir;

async fn assert_held(client: &Client, stream: &str, holders: &[&str]) {
    let refused = client.trim_stream(stream, Offset::Latest).await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::FailedPrecondition, "{refused}");
    assert!(holders.iter().all(|holder| refused.to_string().contains(holder)), "{refused}");
}

async fn trim_when_released(client: &Client, stream: &str) {
    eventually("the holds reach the tail", TIMEOUT, async || {
        client.trim_stream(stream, Offset::Latest).await.ok()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopped_table_and_its_followers_hold_their_changes_across_a_kill() {
    let (folder, port) = (TempDir::new().unwrap(), Port::keep());
    let server = start(folder.path(), port.number());
    let client = Client::connect(&server.url()).await.unwrap();
    run(
        &client,
        &[
            "CREATE TABLE t (id INT PRIMARY KEY) WITH (SHARDS = 3)",
            "CREATE VIEW v AS SELECT COUNT(*) AS n FROM t",
            "CREATE STREAM q AS SELECT n FROM v",
            "ALTER TABLE t ADD note TEXT",
            "CREATE OR REPLACE VIEW v AS SELECT COUNT(id) AS n FROM t",
            "PAUSE QUERY t",
            "PAUSE QUERY v",
        ],
    )
    .await;
    assert_warns(&warnings(&client, "TERMINATE QUERY q").await, "query q holds its unread changes");
    expect_refusal(&client, "ALTER TABLE t SET (HOLD_RECORDS = FALSE)", "always holds").await;
    run(
        &client,
        &[
            "INSERT INTO t (id) VALUES (1), (2), (3) WITH (WAIT = FALSE)",
            "ALTER STREAM t SET (RETENTION_BYTES = 1)",
        ],
    )
    .await;
    server.kill().unwrap();
    let server = start(folder.path(), port.number());
    let client = Client::connect(&server.url()).await.unwrap();
    assert_held(&client, "t", &["table t"]).await;
    // The last change has no effect, so only the positions move.
    run(&client, &["RESUME QUERY t", "RESUME QUERY v", "DROP QUERY q", "DELETE FROM t WHERE id = 9"]).await;
    trim_when_released(&client, "t").await;
    assert_eq!(read(&client, "v").await.unwrap(), json!([{"n": 3}]));
    assert_eq!(read_warnings(&client, "t").await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_view_misses_no_change_that_is_trimmed_while_it_is_created() {
    let server = Server::start("");
    let (client, is_done) = (server.client(ADMIN).await, AtomicBool::new(false));
    run(&client, &["CREATE TABLE t (id INT PRIMARY KEY)"]).await;
    let writing = async {
        let mut rows = 0;
        while !is_done.load(Ordering::Relaxed) {
            rows += 1;
            run(&client, &[&format!("INSERT INTO t VALUES ({rows})")]).await;
            trim_when_released(&client, "t").await;
        }
        rows
    };
    let creating = async {
        for view in 0..8 {
            run(&client, &[&format!("CREATE VIEW v{view} AS SELECT COUNT(*) AS n FROM t")]).await;
        }
        is_done.store(true, Ordering::Relaxed);
    };
    let (rows, ()) = tokio::join!(writing, creating);
    for view in 0..8 {
        assert_eq!(read(&client, &format!("v{view}")).await.unwrap(), json!([{"n": rows}]));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_option_changes_in_place_and_a_table_holds_for_its_followers() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    run(
        &client,
        &[
            "CREATE STREAM s WITH (DURATION = INTERVAL 1 DAY)",
            "CREATE TABLE f (id INT PRIMARY KEY) FROM s",
            "CREATE VIEW v AS SELECT COUNT(*) AS n FROM f",
            "CREATE STREAM q AS SELECT id FROM s WITH (HOLD_RECORDS = TRUE, DIALECT = 1);",
            "CREATE OR REPLACE STREAM q AS SELECT id FROM s;",
            "INSERT INTO s (id) VALUES (1)",
        ],
    )
    .await;
    let statement = &result_of(&client, "SHOW CREATE QUERY q").await[0]["create_statement"];
    assert!(statement.as_str().unwrap().contains("HOLD_RECORDS = TRUE"), "{statement}");
    run(&client, &[statement.as_str().unwrap()]).await;
    expect_refusal(&client, "SELECT * FROM s WITH (HOLD_RECORDS = TRUE)", "HOLD_RECORDS is for").await;
    read(&client, "v").await.unwrap();
    assert_warns(&warnings(&client, "PAUSE QUERY f").await, "table f loses the changes");
    run(
        &client,
        &[
            "PAUSE QUERY v",
            "PAUSE QUERY q",
            "ALTER TABLE f SET (HOLD_RECORDS = TRUE)",
            "INSERT INTO s (id) VALUES (2)",
        ],
    )
    .await;
    assert_held(&client, "s", &["table f", "query q"]).await;
    run(&client, &["ALTER TABLE f SET (HOLD_RECORDS = FALSE)", "ALTER QUERY v SET (HOLD_RECORDS = TRUE)"])
        .await;
    assert_warns(&warnings(&client, "PAUSE QUERY f").await, "table f holds its unread records");
    run(&client, &["ALTER QUERY v SET (HOLD_RECORDS = FALSE)", "ALTER QUERY q SET (HOLD_RECORDS = FALSE)"])
        .await;
    client.trim_stream("s", Offset::Latest).await.unwrap();
    assert_eq!(read(&client, "v").await.unwrap(), json!([{"n": 1}]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_loss_is_reported_in_records() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    run(&client, &["CREATE TABLE t (id INT PRIMARY KEY)", "INSERT INTO t VALUES (0)"]).await;
    read(&client, "t").await.unwrap();
    run(
        &client,
        &[
            "PAUSE QUERY t",
            "INSERT INTO t VALUES (1), (2), (3) WITH (WAIT = FALSE)",
            "INSERT INTO t VALUES (4), (5) WITH (WAIT = FALSE)",
        ],
    )
    .await;
    trim_at(&server.url(), "t", true).await;
    let is_counted = async || (shown(&client, "t").await["removedUnreadRecords"] == 5).then_some(());
    eventually("the paused table reports its loss", TIMEOUT, is_counted).await;
    run(&client, &["RESUME QUERY t"]).await;
    assert_warns(&read_warnings(&client, "t").await, "table t lost 5 records");
    run(&client, &["CREATE VIEW later AS SELECT COUNT(*) AS n FROM t"]).await;
    assert_warns(&read_warnings(&client, "later").await, "view later reads table t, which lost 5 records");
    let metrics = server.http(ADMIN, "GET /metrics", "").await.rest().await;
    for name in ["hstream_query_removed_unread_records_total", "hstream_query_dropped_records_total"] {
        assert!(metrics.lines().any(|line| line.starts_with(name) && line.ends_with(" 5")), "{name}");
    }
}
