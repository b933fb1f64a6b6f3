//! Tests of the columns that statements and stored queries get for the names in their text.

use crate::sql::lifecycle::{outcome, read, refusal, run};
use crate::sql::unary_calls::{UnaryCalls, plain};
use crate::sql::with_tokens::{ADMIN, Server};
use crate::sql::{TIMEOUT, start};
use hstream_testkit::Port;
use hstreamdb::{Client, Parameters};
use hstreamdb_proto::api::h_stream_api_client::HStreamApiClient;
use hstreamdb_proto::api::{CreateQueryWithNamespaceRequest, ExecuteViewQueryWithNamespaceRequest};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::timeout;

/// Returns the rows of a `SELECT`.
pub(crate) async fn select(client: &Client, sql: &str) -> Value {
    let mut rows =
        client.select(sql, &Parameters::default()).await.unwrap_or_else(|error| panic!("{sql}: {error}"));
    let mut all = Vec::new();
    while let Some(row) = rows.next().await.unwrap() {
        all.push(Value::Object(row));
    }
    all.into()
}

/// Returns the rows and the warnings of a statement, or its error, as text.
pub(crate) async fn answer(client: &Client, sql: &str) -> String {
    match client.execute(sql, ()).await {
        Ok(rows) => {
            let warnings = String::from_iter(rows.warnings().into_iter().map(|warning| warning.message));
            format!("{}{warnings}", Value::from(rows.all().await.unwrap()))
        }
        Err(error) => error.to_string(),
    }
}

/// Runs a statement, and returns its warnings.
pub(crate) async fn warnings(client: &Client, sql: &str) -> Vec<String> {
    outcome(client, sql).await.1
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_of_call_knows_the_declared_columns() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    run(&client, &["CREATE STREAM s (n BIGINT);", "INSERT INTO s (N) VALUES (7);"]).await;
    let (half, expected) = ("SELECT N / 2 AS half FROM s", json!({"half": 3}));
    assert_eq!(select(&client, half).await, json!([expected]));
    let unary = UnaryCalls::connect(&server.url()).await.execute_query(half).await.unwrap();
    assert_eq!(plain(unary), json!([{"SELECTVIEW": expected}]));
    let rest = server.http(ADMIN, "POST /v1/sql", half).await.rest().await;
    assert_eq!(serde_json::from_str::<Value>(&rest).unwrap(), json!([expected]));
    let push = format!("{half} EMIT CHANGES WITH (START = EARLIEST)");
    let mut rows = client.query(&push).await.unwrap();
    assert_eq!(Value::Object(timeout(TIMEOUT, rows.next()).await.unwrap().unwrap().unwrap()), expected);
    let line = server.http(ADMIN, "POST /v1/sql", &push).await.line().await.unwrap();
    assert_eq!(serde_json::from_str::<Value>(&line).unwrap(), expected);
    assert!(refusal(&client, "EXPLAIN SELECT other FROM s EMIT CHANGES").await.contains("no column other"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_keeps_its_declarations_across_an_alter_and_a_kill() {
    let (folder, port) = (TempDir::new().unwrap(), Port::keep());
    let server = start(folder.path(), port.number());
    let client = Client::connect(&server.url()).await.unwrap();
    let mut wire = HStreamApiClient::connect(server.url().replace("hstream://", "http://")).await.unwrap();
    run(&client, &["CREATE STREAM app_s (k TEXT, n BIGINT);", "CREATE STREAM s;"]).await;
    let sql = "CREATE VIEW v AS SELECT K AS k, SUM(N / 2) AS halves FROM s GROUP BY K;".to_owned();
    let namespace = "app_".to_owned();
    let request =
        CreateQueryWithNamespaceRequest { sql, query_name: "q".into(), namespace: namespace.clone() };
    wire.create_query_with_namespace(request).await.unwrap();
    let sql = "SELECT HALVES FROM v;".to_owned();
    wire.execute_view_query_with_namespace(ExecuteViewQueryWithNamespaceRequest { sql, namespace })
        .await
        .unwrap();
    let raw = "INSERT INTO app_s VALUES CAST ('{\"k\": \"a\", \"n\": 7}' AS JSONB);";
    run(&client, &[raw, "ALTER STREAM app_s DROP COLUMN n;"]).await;
    server.kill().unwrap();
    let _server = start(folder.path(), port.number());
    run(&client, &["ALTER STREAM app_s ADD COLUMN n DOUBLE PRECISION;", raw]).await;
    assert_eq!(
        select(&client, "SELECT k, halves::BIGINT AS halves FROM app_v").await,
        json!([{"k": "a", "halves": 6}])
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn errors_reveal_no_columns_to_a_token_that_may_not_see_them() {
    let server = Server::start("guest read:other write:other manage:other\n");
    let (admin, guest) = (server.client(ADMIN).await, server.client("guest").await);
    run(
        &admin,
        &[
            "CREATE STREAM s (salary BIGINT);",
            "CREATE TABLE t (id BIGINT PRIMARY KEY, salary BIGINT);",
            "CREATE VIEW v AS SELECT SUM(salary) AS salary FROM s;",
        ],
    )
    .await;
    for name in ["s", "t", "v"] {
        let typo = format!("SELECT salry FROM {name}");
        assert!(refusal(&admin, &typo).await.contains("salary"), "{name}");
        for sql in [
            typo.clone(),
            format!("CREATE STREAM other AS {typo}"),
            format!("INSERT INTO {name} (salry) VALUES (1)"),
        ] {
            let refused = refusal(&guest, &sql).await;
            assert!(refused.contains("may not") && !refused.contains("salary"), "{sql}: {refused}");
        }
        let explained = answer(&guest, &format!("EXPLAIN {typo} EMIT CHANGES")).await;
        assert!(!explained.contains("salary"), "{explained}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_prefers_a_view_and_a_continuous_query_a_stream() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    run(
        &client,
        &[
            "CREATE STREAM x (a BIGINT);",
            "CREATE VIEW x AS SELECT COUNT(*) AS n FROM x;",
            "CREATE VIEW total AS SELECT MAX(A) AS a FROM x;",
            "INSERT INTO x (a) VALUES (5);",
        ],
    )
    .await;
    assert_eq!(select(&client, "SELECT N AS n FROM x").await, json!([{"n": 1}]));
    assert_eq!(read(&client, "total").await.unwrap(), json!([{"a": 5}]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_result_of_a_query_over_declared_streams_is_declared() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    run(
        &client,
        &["CREATE STREAM s (n BIGINT, note TEXT);", "CREATE STREAM r AS SELECT n + 1 AS next FROM s;"],
    )
    .await;
    assert!(refusal(&client, "SELECT note FROM r").await.contains("note"));
    run(
        &client,
        &["CREATE OR REPLACE STREAM r AS SELECT n + 1 AS next, note FROM s;", "SELECT NOTE, NEXT FROM r;"],
    )
    .await;

    // A name that is created again has no trace of its earlier columns.
    run(&client, &["TERMINATE QUERY r;", "DROP STREAM r;", "DROP STREAM s;", "CREATE STREAM s;"]).await;
    run(&client, &["CREATE STREAM r AS SELECT other FROM s;", "SELECT anything FROM r;"]).await;
}
