//! Tests of SQL against real server processes, some of which are killed.

mod arrival_order;
mod audit_log;
mod cascade;
mod change_streams;
mod common_snapshot;
mod dead_letter_streams;
mod declarations;
mod dialects;
mod fed_tables;
mod field_warnings;
mod followers;
mod holds;
mod indexes;
mod join_recovery;
mod json_booleans;
mod large_views;
mod lifecycle;
#[cfg(target_os = "linux")]
mod memory_limit;
mod online;
mod push_queries;
mod refused_statements;
mod replacement;
mod results;
mod revocation;
mod scans;
mod schemas;
mod statement_rights;
mod table_lifecycle;
mod table_outcomes;
mod table_reads;
mod table_rights;
mod tables;
mod unary_calls;
mod view_stacks;
mod views_as_sources;
mod with_tokens;

use crate::sql::lifecycle::result_of;
use crate::sql::unary_calls::{UnaryCalls, plain};
use hstream_testkit::{Port, ServerOptions, ServerProcess, eventually, sample};
use hstreamdb::bindings::plain_row;
use hstreamdb::{Client, Offset, Record, RecordBatch, Row, StreamOptions};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tempfile::TempDir;

const TIMEOUT: Duration = hstream_testkit::HANG_TIMEOUT;

fn start(folder: &Path, port: u16) -> ServerProcess {
    start_with(folder, port, &[])
}

fn start_with(folder: &Path, port: u16, flags: &[&str]) -> ServerProcess {
    let binary = env!("CARGO_BIN_EXE_hstream-server").into();
    let flags = ["--http-port=none"].iter().chain(flags).map(|flag| (*flag).to_owned()).collect();
    let options = ServerOptions { binary, port, flags, ..ServerOptions::new(folder) };
    ServerProcess::start(&options).unwrap_or_else(|error| panic!("{error:#}"))
}

/// Returns all results in a stream, in order.
async fn results(client: &Client, stream: &str) -> Vec<Row> {
    let reader = client.stream_reader(stream).until(Offset::Latest).open().await.unwrap();
    let mut rows = Vec::new();
    while let Some(batch) = reader.next_batch().await.unwrap() {
        for record in batch.records().unwrap() {
            let Value::Object(row) = serde_json::from_str(&record.to_json().unwrap()).unwrap() else {
                panic!("{record:?} is no object")
            };
            rows.push(plain_row(row));
        }
    }
    rows
}

/// Waits for `count` new results. Reads from the tail, because rereading the growing stream would get slower each time.
async fn new_results(client: &Client, stream: &str, count: usize) {
    let reader = client.stream_reader(stream).from(Offset::Latest).open().await.unwrap();
    let mut seen = 0;
    while seen < count {
        seen += reader.next_batch().await.unwrap().expect("the reader has no end").records().unwrap().len();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn results_and_views_are_exact_across_repeated_server_kills() {
    let (folder, port) = (TempDir::new().unwrap(), Port::keep());
    let mut server = start(folder.path(), port.number());
    let client = Client::connect(&server.url()).await.unwrap();
    client.create_stream("rides", StreamOptions::new().shard_count(1)).await.unwrap();
    for sql in [
        "CREATE STREAM late AS SELECT n, line FROM rides WHERE n % 3 = 0;",
        "CREATE VIEW lines AS SELECT line, COUNT(*) AS rides, SUM(n) AS total FROM rides GROUP BY line;",
    ] {
        client.execute(sql, ()).await.unwrap();
    }
    let (kills, killed) = (sample::some_or_all(6, 100), Arc::new(AtomicBool::new(false)));
    let appending = tokio::spawn({
        let (client, killed) = (client.clone(), killed.clone());
        async move {
            let producer = client.producer("rides").build().await.unwrap();
            let mut number = 0_u64;
            while !killed.load(Ordering::Relaxed) {
                let mut batch = RecordBatch::with_capacity(50, 4096);
                for _ in 0..50 {
                    number += 1;
                    let row = json!({"n": number, "line": format!("U{}", number % 7)});
                    batch.push_record(&Record::hrecord(
                        &hstreamdb::HRecord::from_labelled_json(&row.to_string()).unwrap(),
                    ));
                }
                producer.append_many(batch).await.unwrap().await.into_result().unwrap();
            }
            number
        }
    });
    for _ in 0..kills {
        tokio::time::timeout(TIMEOUT, new_results(&client, "late", 20)).await.expect("the query goes on");
        server.kill().unwrap();
        server = start(folder.path(), port.number());
    }
    killed.store(true, Ordering::Relaxed);
    let last = appending.await.unwrap();
    let expected: Vec<u64> = (1..=last).filter(|number| number % 3 == 0).collect();
    let late = eventually("all results are there", TIMEOUT, async || {
        let late = results(&client, "late").await;
        (late.len() >= expected.len()).then_some(late)
    })
    .await;
    let late: Vec<u64> = late.iter().map(|row| row["n"].as_u64().unwrap()).collect();
    assert_eq!(late, expected);

    let mut lines: BTreeMap<String, (u64, u64)> = BTreeMap::new();
    for number in 1..=last {
        let line = lines.entry(format!("U{}", number % 7)).or_default();
        *line = (line.0 + 1, line.1 + number);
    }
    let view = result_of(&client, "SELECT * FROM lines;").await;
    let number = |row: &Value, name: &str| row[name].as_u64().unwrap();
    let view =
        view.as_array().unwrap().iter().map(|row| {
            (row["line"].as_str().unwrap().to_owned(), (number(row, "rides"), number(row, "total")))
        });
    assert_eq!(view.collect::<BTreeMap<_, _>>(), lines);
    client.close(TIMEOUT).await.unwrap();
    server.stop().unwrap();
}

/// Sends the statements of the upstream shells and their tests, and checks the response fields that they use.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn upstream_test_statements_give_the_expected_results() {
    let folder = TempDir::new().unwrap();
    let server = start(folder.path(), 0);
    let client = Client::connect(&server.url()).await.unwrap();
    let unary = UnaryCalls::connect(&server.url()).await;
    let run =
        async |sql: &str| unary.execute_query(sql).await.unwrap_or_else(|error| panic!("{sql}: {error}"));
    for stream in ["s1", "s4", "s5", "sink", "mixed"] {
        run(&format!("CREATE STREAM {stream};")).await;
    }
    // The first group emits some of the sums 1, 3 and 6. The second group emits 4 last.
    client
        .create_query("sums", "INSERT INTO sink SELECT SUM(a) AS result FROM s1 GROUP BY b;")
        .await
        .unwrap();
    for (a, b) in [(1, 2), (2, 2), (3, 2), (4, 3)] {
        run(&format!("INSERT INTO s1 (a, b) VALUES ({a}, {b});")).await;
    }
    let last = json!({"result": 4});
    let sums = eventually("the last sum is there", TIMEOUT, async || {
        let sums = results(&client, "sink").await;
        sums.iter().any(|row| Value::Object(row.clone()) == last).then_some(sums)
    })
    .await;
    let sums: Vec<u64> = sums.iter().map(|row| row["result"].as_u64().unwrap()).collect();
    assert!(sums.contains(&6) && sums.iter().all(|sum| [1, 3, 6, 4].contains(sum)), "{sums:?}");

    // An unnamed column takes its expression text as its name.
    run("INSERT INTO s5 SELECT SUM(a), COUNT(*) AS result, b FROM s4 GROUP BY b;").await;
    let mut rows = client.query("SELECT \"SUM(a)\", result AS cnt, b FROM s5 EMIT CHANGES;").await.unwrap();
    for _ in 0..4 {
        run("INSERT INTO s4 (a, b) VALUES (1, 4);").await;
    }
    let last = json!({"SUM(a)": 4, "cnt": 4, "b": 4});
    while Value::Object(tokio::time::timeout(TIMEOUT, rows.next()).await.unwrap().unwrap().unwrap()) != last {
    }
    rows.close().await.unwrap();

    // Records that are not JSON objects are skipped.
    let mut rows = client.query("SELECT * FROM mixed EMIT CHANGES;").await.unwrap();
    run("INSERT INTO mixed VALUES CAST ('aaa' AS BYTEA);").await;
    run("INSERT INTO mixed VALUES CAST ('{\"a\": 1}' AS JSONB);").await;
    run("INSERT INTO mixed (x) VALUES (TRUE);").await;
    for expected in [json!({"a": 1}), json!({"x": true})] {
        let row = tokio::time::timeout(TIMEOUT, rows.next()).await.unwrap().unwrap().unwrap();
        assert_eq!(Value::Object(row), expected);
    }
    rows.close().await.unwrap();

    // The view returns all grouping columns and the sum.
    run("CREATE VIEW v AS SELECT key2, key3, SUM(key1) FROM s1 GROUP BY key2, key3;").await;
    run("INSERT INTO s1 (key1, key2, key3) VALUES (4, 'hello_00000000000000000000', TRUE);").await;
    run("INSERT INTO s1 (key1, key2, key3) VALUES (5, 'hello_00000000000000000000', FALSE);").await;
    let rows = unary.execute_view_query("SELECT * FROM v WHERE key3 = FALSE;").await.unwrap();
    let expected = json!({"SUM(key1)": 5, "key2": "hello_00000000000000000000", "key3": false});
    assert_eq!(plain(rows), json!([expected]));
    client.close(TIMEOUT).await.unwrap();
    server.stop().unwrap();
}

#[test]
fn the_version_names_the_sql_engine() {
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_hstream-server")).arg("--version").output();
    let version = String::from_utf8(output.unwrap().stdout).unwrap();
    assert!(version.contains("\nSQL: hstream-sql "), "{version}");
}
