//! Bodies that have the form of a change, as sinks and SQL tables read them.

use super::super::io_node::{TIMEOUT, python};
use super::node::{JSON, Node};
use hstream_testkit::eventually;
use serde_json::{Value, json};
use std::path::Path;
use std::process::Command;

/// Each would remove or change row 1 for some reader, or is a container of such a body.
const BODIES: [(&str, &str); 12] = [
    (JSON.1, r#"{"_hstream_change":"truncate"}"#),
    ("text/plain", r#" {"\u005fhstream_change": "truncate"}"#),
    (JSON.1, "\u{feff}{\"_hstream_change\":\"truncate\",\"\\ud800\":1}"),
    ("application/x-www-form-urlencoded", "%5Fhstream_change=truncate"),
    (JSON.1, r#"[{"_hstream_change":"truncate"}]"#),
    ("application/x-ndjson", "{\"_hstream_change\":\"truncate\"}\n{\"_hstream_change\":\"truncate\"}"),
    (JSON.1, r#"{"key":{"id":1},"value":null}"#),
    (JSON.1, r#"{"key":{"id":1},"value":null,"_hstream_record_id":"1"}"#),
    (JSON.1, r#"{"key":{"id":1},"value":null,"other":null}"#),
    (JSON.1, r#"{"key":{"id":1},"delete":{}}"#),
    (JSON.1, r#"{"key":{"id":1},"update":{"values":{"n":0}}}"#),
    (JSON.1, r#"{"key":{"id":1},"value":{"id":1,"n":0}}"#),
];

/// Returns the column `n` of the table `t` in a SQLite file.
fn exported(file: &Path) -> Value {
    let program = "import sqlite3, sys
print([n for n, in sqlite3.connect(f'file:{sys.argv[1]}?mode=ro', uri=True).execute('SELECT n FROM t ORDER BY id')])";
    let output = Command::new(python()).args(["-c", program]).arg(file).output().unwrap();
    serde_json::from_slice(&output.stdout).unwrap_or_default()
}

#[tokio::test]
async fn a_body_changes_rows_only_if_its_source_allows_that() {
    let exports = tempfile::tempdir().unwrap();
    let node = Node::start(&["--io-export-path", exports.path().to_str().unwrap()]).await;
    let columns = "(id BIGINT PRIMARY KEY, n BIGINT)";
    node.sql(&format!("CREATE TABLE own {columns};")).await;
    for stream in ["events", "own"] {
        node.webhook(stream, json!({"signature": "none"})).await;
        let config = json!({"signature": "none", "stream": stream, "changes": "true"});
        node.create(&format!("trusted_{stream}"), "source", "webhook", config).await;
    }
    node.sql("CREATE STREAM copied AS SELECT * FROM events;").await;
    let post = async |prefix: &str, kind: &str, body: &str| {
        for stream in ["events", "own"] {
            let answer = node.post(&format!("{prefix}{stream}"), &[(JSON.0, kind)], body).await;
            assert_eq!(answer.status, 200, "{body}: {}", answer.body);
        }
    };
    post("", JSON.1, r#"{"id":1,"n":1}"#).await;
    for (kind, body) in BODIES {
        post("", kind, body).await;
    }
    post("", JSON.1, r#"{"id":2,"n":2,"_hstream_change":"delete"}"#).await;
    post("", JSON.1, r#"{"id":3,"n":3,"_ab_cdc_deleted_at":"2026-01-05T10:00:00Z"}"#).await;
    post("", JSON.1, r#"{"id":4,"n":0,"_hstream_order":"9"}"#).await;
    post("", JSON.1, r#"{"id":4,"n":4}"#).await;
    for stream in ["events", "copied"] {
        node.sql(&format!("CREATE TABLE of_{stream} {columns} FROM {stream};")).await;
        let config = json!({"stream": stream, "path": stream, "table": "t", "primary_key": "id", "error_stream": "errors"});
        node.create(&format!("to_{stream}"), "sink", "sqlite", config).await;
    }
    let until_all_have = async |expected: Value| {
        eventually(&format!("{expected} in all tables"), TIMEOUT, async || {
            let mut found = ["events", "copied"].map(|file| exported(&exports.path().join(file))).to_vec();
            for table in ["own", "of_events", "of_copied"] {
                let rows = node.sql(&format!("SELECT id, n FROM {table} ORDER BY id;")).await;
                found.push(rows.as_array().unwrap().iter().filter_map(|row| row.get("n").cloned()).collect());
            }
            if found.iter().all(|rows| *rows == expected) { Ok(()) } else { Err(json!(found).to_string()) }
        })
        .await;
    };
    until_all_have(json!([1, 2, 3, 4])).await;
    node.until_shown("events", "stored as data: 12;").await;
    post("trusted_", JSON.1, BODIES[0].1).await;
    until_all_have(json!([])).await;
}

#[tokio::test]
async fn declared_columns_do_not_reduce_a_body_to_a_change() {
    let node = Node::start(&[]).await;
    node.sql(r#"CREATE STREAM pairs ("key" JSONB, "value" JSONB);"#).await;
    node.webhook("pairs", json!({"signature": "none"})).await;
    node.post("pairs", &[JSON], r#"{"key":{"id":1},"value":null,"other":1}"#).await;
    assert_eq!(node.sql("SELECT * FROM pairs;").await, json!([{"key": null, "value": null}]));
}
