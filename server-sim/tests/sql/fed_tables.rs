//! Tests of the checks and warnings for tables that apply the results of a query.

use crate::sql::TIMEOUT;
use crate::sql::lifecycle::{read, result_of, run};
use crate::sql::schemas::warnings;
use crate::sql::table_lifecycle::expect_refusal;
use crate::sql::tables::{assert_warns, read_warnings};
use crate::sql::with_tokens::{ADMIN, Server};
use hstream_testkit::eventually;
use hstreamdb::Client;
use serde_json::json;

const SOURCES: [&str; 4] = [
    "CREATE TABLE a (id INT PRIMARY KEY, v INT);",
    "INSERT INTO a VALUES (1, 10), (2, 20);",
    "CREATE VIEW w AS SELECT id, v FROM a;",
    "CREATE STREAM cs AS SELECT * FROM w WITH (CHANGE_COLUMN = 'op');",
];

fn cascade(columns: &str, is_online: bool) -> String {
    format!(
        "CREATE OR REPLACE VIEW w AS SELECT {columns} FROM a WITH (CASCADE = TRUE, ONLINE = {is_online});"
    )
}

/// Creates the view `w`, and feeds the table `b` from it.
async fn with_fed_table(server: &Server) -> Client {
    let client = server.client(ADMIN).await;
    run(&client, &SOURCES).await;
    let table = "CREATE TABLE b (ID INT PRIMARY KEY, v INT) FROM cs WITH (CHANGE_COLUMN = 'op');";
    assert_eq!(warnings(&client, table).await, [""; 0]);
    client
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replacement_checks_the_columns_of_fed_tables() {
    let server = Server::start("narrow read:a manage:w manage:cs write:cs\n");
    let client = &with_fed_table(&server).await;
    for (columns, cause) in [
        ("id AS k, v", "results lack its column ID"),
        ("id", "results lack its column v"),
        ("id, v * 1.25 AS v", "type DECIMAL does not fit its column v"),
    ] {
        let text = format!("table b cannot take the new definition: the new {cause}");
        expect_refusal(client, &cascade(columns, true), &text).await;
        assert_eq!(read(client, "w").await.unwrap()[0], json!({"id": 1, "v": 10}));
    }
    expect_refusal(&server.client("narrow").await, &cascade("id", true), "this token cannot list").await;
    run(client, &[&cascade("id, v::BIGINT AS v, 1 AS added", true)]).await;
    let direct = "CREATE OR REPLACE STREAM cs AS SELECT id AS k FROM w WITH (CHANGE_COLUMN = 'op');";
    for sql in [cascade("id", false).as_str(), direct] {
        assert_warns(&warnings(client, sql).await, "table b loses values or rows");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_primary_key_that_can_change_gives_a_warning() {
    let server = Server::start("");
    let client = &with_fed_table(&server).await;
    run(client, &["CREATE TABLE filled (id INT, v INT PRIMARY KEY);"]).await;
    let insert = |key| format!("INSERT INTO filled SELECT * FROM w WITH (CHANGE_COLUMN = 'op'{key});");
    let follower = "CREATE TABLE c (id INT, v INT PRIMARY KEY) FROM cs WITH (CHANGE_COLUMN = 'op');";
    assert_eq!(warnings(client, &insert(", CHANGE_KEY = ['v']")).await, [""; 0]);
    let warned = warnings(client, &cascade("id + v AS id, v", true)).await.concat();
    assert!(warned.contains("writes to cs the option CHANGE_KEY = ['id']"), "{warned}");
    for sql in [follower, &insert("")] {
        assert_warns(&warnings(client, sql).await, "CHANGE_KEY = ['v']");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fed_table_warns_while_a_row_of_its_view_fails() {
    let server = Server::start("");
    let client = &with_fed_table(&server).await;
    run(client, &[&cascade("id, 100 / (v - 20) AS v", true)]).await;
    let warning = eventually("b warns", TIMEOUT, async || read_warnings(client, "b").await.pop()).await;
    assert!(warning.contains("a view with a failed row") && !warning.contains("zero"), "{warning}");
    let status = result_of(client, "SHOW QUERIES;").await.to_string();
    assert!(status.contains("a row of view w fails: division by zero"), "{status}");
    run(client, &["DELETE FROM a WHERE id = 2;"]).await;
    eventually("the warning ends", TIMEOUT, async || {
        read_warnings(client, "b").await.is_empty().then_some(())
    })
    .await;
}
