//! Tests of the warnings about fields that no record had, and of the reason for a wait.

use super::{TIMEOUT, start};
use crate::sql::lifecycle::{outcome, result_of};
use hstream_testkit::{Port, eventually};
use hstreamdb::{Client, Parameters};
use serde_json::{Value, json};
use tempfile::TempDir;

async fn warnings(client: &Client, sql: &str) -> Vec<String> {
    let mut rows = client.select(sql, &Parameters::default()).await.unwrap();
    while rows.next().await.unwrap().is_some() {}
    rows.warnings().into_iter().map(|warning| warning.message).collect()
}

async fn status(client: &Client, query: &str) -> Value {
    result_of(client, &format!("DESCRIBE QUERY {query}")).await[0]["description"]["settings"].take()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_view_warns_about_a_missing_field_until_a_record_has_it() {
    const MISSING: &str = "no record of t had the field V; did you mean v?";
    let (folder, port) = (TempDir::new().unwrap(), Port::keep());
    let mut server = start(folder.path(), port.number());
    let client = Client::connect(&server.url()).await.unwrap();
    result_of(&client, "CREATE STREAM t").await;
    result_of(&client, "INSERT INTO t (v, once) VALUES (1, 1)").await;
    assert_eq!(warnings(&client, "SELECT SUM(V) FROM t").await, [MISSING]);
    let (_, warned) = outcome(&client, "CREATE VIEW sums AS SELECT SUM(V) AS a, SUM(once) AS b FROM t").await;
    assert_eq!(warned, ["none of the newest records of t had the field V; did you mean v?"]);
    for _ in 0..2 {
        result_of(&client, "INSERT INTO t (w) VALUES (2)").await;
        assert_eq!(warnings(&client, "SELECT * FROM sums").await, [format!("view sums: {MISSING}")]);
        assert_eq!(status(&client, "sums").await["warnings"], json!([MISSING]));
        server.kill().unwrap();
        server = start(folder.path(), port.number());
    }
    result_of(&client, "INSERT INTO t (V) VALUES (NULL)").await;
    assert_eq!(warnings(&client, "SELECT * FROM sums").await, [""; 0]);
    server.stop().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn push_queries_and_reads_of_views_over_all_fields_warn_too() {
    let folder = TempDir::new().unwrap();
    let server = start(folder.path(), 0);
    let client = Client::connect(&server.url()).await.unwrap();
    result_of(&client, "CREATE STREAM t").await;
    result_of(&client, "CREATE VIEW latest AS SELECT * FROM t QUALIFY ROW_NUMBER() OVER (PARTITION BY k ORDER BY @time DESC) = 1").await;
    assert_eq!(warnings(&client, "SELECT prise FROM latest").await, [""; 0]);
    let mut rows = client.query("SELECT K, prise FROM t EMIT CHANGES LIMIT 1").await.unwrap();
    result_of(&client, "INSERT INTO t (k, price) VALUES (1, 5)").await;
    while rows.next().await.unwrap().is_some() {}
    let messages: Vec<_> = rows.warnings().into_iter().map(|warning| warning.message).collect();
    let expected = [
        "no record of t had the field K; did you mean k?",
        "no record of t had the field prise; did you mean price?",
    ];
    assert_eq!(messages, expected);
    let expected = "no row of latest has the column prise; did you mean price?";
    assert_eq!(warnings(&client, "SELECT k FROM latest WHERE prise > 1").await, [expected]);
    server.stop().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_that_waits_for_unused_shards_says_so() {
    let folder = TempDir::new().unwrap();
    let server = start(folder.path(), 0);
    let client = Client::connect(&server.url()).await.unwrap();
    result_of(&client, "CREATE STREAM t WITH (SHARDS = 4)").await;
    let window = "SELECT COUNT(*) AS n FROM TUMBLE(t, at, INTERVAL 1 SECOND)";
    result_of(&client, &format!("CREATE STREAM plain AS {window} EMIT FINAL")).await;
    result_of(&client, &format!("CREATE STREAM nested AS SELECT n FROM ({window})")).await;
    assert_eq!(status(&client, "plain").await["trouble"], Value::Null);
    result_of(&client, "INSERT INTO t (at) VALUES (NOW())").await;
    for query in ["plain", "nested"] {
        let trouble = async || status(&client, query).await["trouble"].as_str().map(str::to_owned);
        let trouble = eventually("the status has a reason", TIMEOUT, trouble).await;
        let (time, cause) =
            trouble.strip_prefix("waits for up to ").unwrap().split_once(" s more: ").unwrap();
        assert!((1..=70).contains(&time.parse::<u32>().unwrap()), "{trouble}");
        let expected = "3 of 4 shards have had no row and may be slow; WITH (IDLE_TIMEOUT = INTERVAL …) shortens the wait";
        assert_eq!(cause, expected);
    }
    result_of(&client, "PAUSE QUERY plain").await;
    assert_eq!(status(&client, "plain").await["trouble"], Value::Null);
    server.stop().unwrap();
}
