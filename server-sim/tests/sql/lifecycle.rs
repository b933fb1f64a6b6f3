//! Tests of what queries and views report and keep when they are stopped, replaced or lose their source.

use crate::sql::with_tokens::{ADMIN, Server};
use crate::sql::{TIMEOUT, results, start};
use hstream_testkit::{Port, eventually, sample};
use hstreamdb::{Client, DeleteStreamOptions, Error, ErrorKind, Record, RecordBatch};
use hstreamdb_proto::api::h_stream_api_client::HStreamApiClient;
use hstreamdb_proto::api::{SpecialOffset, StreamOffset, TrimStreamRequest, stream_offset};
use serde_json::{Value, json};
use std::collections::HashMap;
use tempfile::TempDir;
use tokio::time::timeout;

/// Runs a statement, and returns its rows as a JSON array, and its warnings.
pub(crate) async fn outcome(client: &Client, sql: &str) -> (Value, Vec<String>) {
    let rows = client.execute(sql, ()).await.unwrap_or_else(|error| panic!("{sql}: {error}"));
    let warnings = rows.warnings().into_iter().map(|warning| warning.message).collect();
    (rows.all().await.unwrap().into(), warnings)
}

/// Runs a statement, and returns its rows as a JSON array.
pub(crate) async fn result_of(client: &Client, sql: &str) -> Value {
    outcome(client, sql).await.0
}

pub(crate) async fn run(client: &Client, statements: &[&str]) {
    for sql in statements {
        outcome(client, sql).await;
    }
}

pub(crate) async fn refusal(client: &Client, sql: &str) -> String {
    client.execute(sql, ()).await.expect_err(sql).to_string()
}

pub(crate) async fn read(client: &Client, view: &str) -> Result<Value, Error> {
    let rows = client.execute(&format!("SELECT * FROM {view};"), ()).await?.all().await?;
    let mut rows: Vec<Value> = rows.into_iter().map(Value::Object).collect();
    rows.sort_by_key(Value::to_string);
    Ok(rows.into())
}

async fn queries(client: &Client) -> Vec<Value> {
    result_of(client, "SHOW QUERIES;").await[0]["queries"].as_array().unwrap().clone()
}

pub(crate) async fn shown(client: &Client, id: &str) -> Value {
    queries(client).await.into_iter().find(|query| query["id"] == id).unwrap()
}

pub(crate) async fn until_aborted(client: &Client, id: &str) -> String {
    let aborted = async || Some(shown(client, id).await).filter(|query| query["status"] == "TASK_ABORTED");
    eventually("the query is aborted", TIMEOUT, aborted).await["trouble"].as_str().unwrap().to_owned()
}

/// Removes all records of a stream.
pub(crate) async fn trim(server: &Server, stream: &str) {
    trim_at(&server.url(), stream, false).await;
}

/// With `force`, it also removes held records.
pub(crate) async fn trim_at(url: &str, stream: &str, force: bool) {
    let mut wire = HStreamApiClient::connect(url.replace("hstream://", "http://")).await.unwrap();
    let latest = stream_offset::Offset::SpecialOffset(SpecialOffset::Latest as i32);
    let trim = TrimStreamRequest {
        stream_name: stream.into(),
        trim_point: Some(StreamOffset { offset: Some(latest) }),
    };
    let mut trim = tonic::Request::new(trim);
    trim.metadata_mut().insert("authorization", format!("Basic {ADMIN}").parse().unwrap());
    if force {
        trim.metadata_mut().insert(hstreamdb_proto::metadata::TRIM_FORCE, "true".parse().unwrap());
    }
    wire.trim_stream(trim).await.unwrap();
}

const COUNTS: [&str; 4] = [
    "CREATE STREAM s;",
    "CREATE VIEW v AS SELECT k, COUNT(*) AS n FROM s GROUP BY k;",
    "INSERT INTO s (k, a) VALUES ('x', 1);",
    "INSERT INTO s (k, a) VALUES ('x', 2);",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stopped_view_serves_its_last_rows_after_restart_and_source_deletion() {
    let (folder, port) = (TempDir::new().unwrap(), Port::keep());
    let server = start(folder.path(), port.number());
    let client = Client::connect(&server.url()).await.unwrap();
    run(&client, &COUNTS).await;
    let count = |n: u64| json!([{"k": "x", "n": n}]);
    assert_eq!(read(&client, "v").await.unwrap(), count(2));
    run(&client, &["PAUSE QUERY v;", "INSERT INTO s (k) VALUES ('x');"]).await;
    assert_eq!(read(&client, "v").await.unwrap(), count(2));
    assert_eq!(shown(&client, "v").await["rowsBehind"], 1);
    run(&client, &["RESUME QUERY v;"]).await;
    assert_eq!(read(&client, "v").await.unwrap(), count(3));

    run(&client, &["TERMINATE QUERY v;", "DROP STREAM s;"]).await;
    assert_eq!(read(&client, "v").await.unwrap(), count(3));
    server.kill().unwrap();
    let _server = start(folder.path(), port.number());
    assert_eq!(read(&client, "v").await.unwrap(), count(3));
    let refused = refusal(&client, "RESUME QUERY v;").await;
    assert!(refused.contains("stream s, the source of query v, was deleted"), "{refused}");
    run(&client, &["DROP VIEW v;"]).await;
    assert_eq!(read(&client, "v").await.unwrap_err().kind(), ErrorKind::NotFound);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_aborted_view_answers_with_its_last_rows() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    let view = "CREATE VIEW v AS SELECT COUNT(*) AS n FROM s WITH (DEAD_LETTER_STREAM = wrong);";
    run(&client, &["CREATE STREAM s;", "CREATE STREAM wrong;", view, "INSERT INTO s (a) VALUES (1);"]).await;
    assert_eq!(read(&client, "v").await.unwrap(), json!([{"n": 1}]));
    assert!(
        refusal(&client, "DROP STREAM wrong;").await.contains("it is the dead-letter stream of query v;")
    );
    client.delete_stream("wrong", DeleteStreamOptions::new().force(true)).await.unwrap();
    run(&client, &["INSERT INTO s VALUES CAST ('text' AS BYTEA);"]).await;
    assert!(until_aborted(&client, "v").await.contains("dead-letter stream wrong"));
    assert_eq!(read(&client, "v").await.unwrap(), json!([{"n": 1}]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_source_is_an_error_after_its_last_record() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    run(&client, &COUNTS[..2]).await;
    run(&client, &["CREATE STREAM r AS SELECT a FROM s;", "PAUSE QUERY r;"]).await;
    let mut pushed = client.query("SELECT a FROM s EMIT CHANGES").await.unwrap();
    let mut transient = server.http(ADMIN, "POST /v1/sql", "SELECT a FROM s EMIT CHANGES;").await;
    run(&client, &COUNTS[2..]).await;
    assert_eq!(read(&client, "v").await.unwrap(), json!([{"k": "x", "n": 2}]));
    client.delete_stream("s", DeleteStreamOptions::new().force(true)).await.unwrap();
    run(&client, &["CREATE STREAM s;", "INSERT INTO s (k, a) VALUES ('x', 3);", "RESUME QUERY r;"]).await;

    for a in [1, 2] {
        assert_eq!(timeout(TIMEOUT, pushed.next()).await.unwrap().unwrap().unwrap()["a"], a);
    }
    let ended = timeout(TIMEOUT, pushed.next()).await.unwrap().unwrap_err().to_string();
    assert!(ended.contains("stream s was deleted"), "{ended}");
    let lines: Vec<Value> =
        transient.rest().await.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(lines[..2], [json!({"a": 1}), json!({"a": 2})]);
    assert_eq!((lines.len(), &lines[2]["error"]["code"]), (3, &json!(404)), "{lines:?}");
    assert!(until_aborted(&client, "r").await.contains("source stream s was deleted"));
    assert_eq!(results(&client, "r").await.len(), 2);
    let refused = read(&client, "v").await.unwrap_err();
    assert!(
        refused.kind() == ErrorKind::NotFound && refused.to_string().contains("was deleted"),
        "{refused}"
    );

    // Both remedies that the error names work.
    until_aborted(&client, "v").await;
    run(&client, &["TERMINATE QUERY v;"]).await;
    assert_eq!(read(&client, "v").await.unwrap(), json!([{"k": "x", "n": 2}]));
    run(&client, &[&COUNTS[1].replace("CREATE", "CREATE OR REPLACE"), COUNTS[2]]).await;
    assert_eq!(read(&client, "v").await.unwrap(), json!([{"k": "x", "n": 4}]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn terminate_releases_the_source_and_drop_releases_the_query_name() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    let create = "CREATE STREAM r AS SELECT * FROM s;";
    run(&client, &["CREATE STREAM s;", create]).await;
    let refused = refusal(&client, "DROP STREAM s;").await;
    assert!(refused.contains("query r reads it; run TERMINATE QUERY r first"), "{refused}");
    run(&client, &["DROP STREAM r;"]).await;
    refusal(&client, "CREATE STREAM r AS SELECT * FROM missing;").await;
    assert_eq!(queries(&client).await.len(), 1, "a refused statement deletes no query");
    // The first round finds a running query, the second a terminated one.
    for _ in 0..2 {
        assert_eq!(result_of(&client, create).await[0]["stream_query_id"], "r");
        run(&client, &["TERMINATE QUERY r;", "DROP STREAM r;"]).await;
    }
    assert_eq!(queries(&client).await.len(), 1);
    run(&client, &["DROP STREAM s;"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replacement_with_state_warn_rebuilds_a_view_or_reports_discarded_state() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    run(&client, &COUNTS).await;
    let statement = |select: &str, start: &str| {
        format!("CREATE OR REPLACE VIEW v AS SELECT {select} WITH (START = {start}, STATE = WARN);")
    };
    let replace = async |select: &str, start: &str| {
        run(&client, &[&statement(select, start)]).await;
        (read(&client, "v").await.unwrap(), shown(&client, "v").await["notice"].clone())
    };
    assert_eq!(read(&client, "v").await.unwrap(), json!([{"k": "x", "n": 2}]));
    let regrouped = "a, COUNT(*) AS n FROM s GROUP BY a";
    let (rows, notice) = replace(regrouped, "LATEST").await;
    assert!(
        rows == json!([]) && notice.as_str().unwrap().contains("discarded its groups"),
        "{rows} {notice}"
    );

    let sums = "k, SUM(a) AS n FROM s GROUP BY k";
    let rebuilt = (json!([{"k": "x", "n": 3}]), Value::Null);
    assert_eq!(replace(sums, "EARLIEST").await, rebuilt);
    trim(&server, "s").await;
    // A rebuild would now lose the trimmed records.
    assert_eq!(replace(sums, "EARLIEST").await, rebuilt);
    let (rows, notice) = replace(&sums.replace("AS n", "AS total"), "EARLIEST").await;
    assert_eq!(rows, json!([{"k": "x", "total": 3}]));
    assert!(notice.as_str().unwrap().contains("keeps its groups"), "{notice}");
    assert_eq!(replace(sums, "LATEST").await, rebuilt);
    let refused = refusal(&client, &statement(sums, "EARLIEST")).await;
    assert!(refused.contains("omit the option to keep the groups"), "{refused}");

    // Other groups, or a subquery, cannot keep the state with either start.
    let (rows, notice) = replace(regrouped, "EARLIEST").await;
    assert_eq!(rows, json!([]));
    assert!(notice.as_str().unwrap().contains("counts only the remaining ones"), "{notice}");
    run(&client, &["INSERT INTO s (k, a) VALUES ('y', 5);"]).await;
    trim(&server, "s").await;
    let (rows, notice) = replace("n FROM (SELECT k, COUNT(*) AS n FROM s GROUP BY k) AS t", "EARLIEST").await;
    assert_eq!(rows, json!([]));
    assert!(notice.as_str().unwrap().contains("counts only the remaining ones"), "{notice}");

    run(&client, &["CREATE STREAM r AS SELECT a FROM s WITH (START = LATEST);"]).await;
    let refused =
        refusal(&client, "CREATE OR REPLACE STREAM r AS SELECT k FROM s WITH (START = EARLIEST);").await;
    assert!(refused.contains("a second time"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_with_many_results_is_processed_exactly_once_across_a_kill() {
    const WINDOWS: usize = 24 * 60;
    // The batch needs several journal entries, so the kill finds the query within it.
    // Under the memory limit, an entry has an eighth of its full size.
    let (keys, flags) = sample::some_or_all((64, &["--memory-limit=256MiB"][..]), (3000, &[]));
    let start = |folder: &std::path::Path, port| crate::sql::start_with(folder, port, flags);
    let (folder, port) = (TempDir::new().unwrap(), Port::keep());
    let server = start(folder.path(), port.number());
    let client = Client::connect(&server.url()).await.unwrap();
    let hops = "CREATE STREAM r AS SELECT k, COUNT(*) AS n FROM HOP(s, INTERVAL 1 DAY, INTERVAL 1 MINUTE) GROUP BY k;";
    run(&client, &["CREATE STREAM s;", hops]).await;
    let mut batch = RecordBatch::with_capacity(keys, 1 << 16);
    for k in 0..keys {
        batch.push_record(&Record::hrecord_json(&json!({"k": k}).to_string()).unwrap());
    }
    let reader = client.stream_reader("r").open().await.unwrap();
    client
        .producer("s")
        .build()
        .await
        .unwrap()
        .append_many(batch)
        .await
        .unwrap()
        .await
        .into_result()
        .unwrap();
    let mut windows: HashMap<String, usize> = HashMap::new();
    let (mut server, mut is_killed, mut seen) = (server, false, 0);
    while seen < keys * WINDOWS {
        let batch =
            timeout(5 * TIMEOUT, reader.next_batch()).await.expect("results arrive").unwrap().unwrap();
        for record in batch.records().unwrap() {
            *windows.entry(record.key.to_string()).or_default() += 1;
            seen += 1;
        }
        if !std::mem::replace(&mut is_killed, true) {
            server.kill().unwrap();
            server = start(folder.path(), port.number());
        }
    }
    assert!(windows.len() == keys && windows.values().all(|count| *count == WINDOWS), "{windows:?}");
    let query = shown(&client, "r").await;
    assert_eq!((&query["rowsRead"], &query["rowsWritten"]), (&json!(keys), &json!(seen)), "{query}");
    assert_eq!((&query["status"], &query["trouble"]), (&json!("TASK_RUNNING"), &Value::Null));
    client.close(TIMEOUT).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stats_and_meta_commands_show_only_queries_visible_to_the_caller() {
    let server = Server::start("other read:elsewhere\n");
    let (client, other) = (server.client(ADMIN).await, server.client("other").await);
    run(&client, &COUNTS).await;
    run(&client, &["INSERT INTO s VALUES CAST ('text' AS BYTEA);"]).await;
    for _ in 0..2 {
        read(&client, "v").await.unwrap();
    }
    let content = async |client: &Client, command: &str| {
        let answer = client.admin_command(&format!("server {command}")).await.unwrap();
        serde_json::from_str::<Value>(&answer).unwrap()["content"].clone()
    };
    for (command, expected) in [
        ("stats query_counter total_input_records", "3"),
        ("stats query_counter total_output_records", "0"),
        ("stats query_counter total_execute_errors", "1"),
        ("stats view_counter total_execute_queries", "2"),
        ("meta list -r qv-relation", "v"),
        ("meta get -r query-status -i v", "TASK_RUNNING"),
    ] {
        assert_eq!(content(&client, command).await["rows"], json!([["v", expected]]), "{command}");
        assert!(content(&other, command).await["rows"].as_array().is_none_or(Vec::is_empty), "{command}");
    }
    for command in ["meta list -r query-info", "meta list -r view-info", "meta get -r view-info -i v"] {
        let entry: Value = serde_json::from_str(content(&client, command).await.as_str().unwrap()).unwrap();
        assert_eq!(entry["queryText"], COUNTS[1].replace(';', " WITH (START = EARLIEST);"), "{command}");
    }
    let metrics = server.http(ADMIN, "GET /metrics", "").await.rest().await;
    let reads = metrics.lines().find(|line| line.starts_with("hstream_exporter_view_total_execute_queries{"));
    assert!(reads.is_some_and(|line| line.ends_with(" 2")), "{reads:?}");
}
