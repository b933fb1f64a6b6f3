//! Tests of the readers of a source with `delete_missing_rows`.

use super::io_node::{IoNode, TIMEOUT, python, select};
use hstream_testkit::{Store, eventually};
use serde_json::{Value, json};
use std::path::Path;
use std::process::Command;

/// Returns the ids in the table `items` of a SQLite file.
fn exported(file: &Path) -> Value {
    let program = "import sqlite3, sys
print([id for id, in sqlite3.connect(f'file:{sys.argv[1]}?mode=ro', uri=True).execute('SELECT id FROM items ORDER BY id')])";
    let output = Command::new(python()).args(["-c", program]).arg(file).output().unwrap();
    serde_json::from_slice(&output.stdout).unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn vanished_rows_leave_a_table_its_view_and_a_keyed_sink_also_after_a_kill() {
    let exports = tempfile::tempdir().unwrap();
    let flags = ["--io-export-path".to_owned(), exports.path().display().to_string()];
    let mut node = IoNode::start_with(Store::default(), &flags).await;
    let own = json!({"streams": [{"name": "items", "cursor": false, "records": 5, "more": -2}]});
    node.source("shop", own, json!({"stream": "items", "shards": 2, "delete_missing_rows": true})).await;
    node.reaches("shop", "COMPLETED").await;
    node.sql("CREATE TABLE stock (id BIGINT PRIMARY KEY, name TEXT NOT NULL) FROM items;").await;
    node.sql("CREATE VIEW total AS SELECT SUM(id) AS ids FROM stock;").await;
    let sink = json!({"config": {"path": "copy.db"}, "stream": "items", "primary_key": "id"});
    node.create("copy", "SINK", "sqlite", &sink).await.unwrap();
    let until_rows = async |node: &IoNode, ids: &[u64]| {
        let client = node.library().await;
        let expected = (Some(vec![json!({"ids": ids.iter().sum::<u64>()})]), json!(ids));
        eventually(&format!("the rows {ids:?}"), TIMEOUT, async || {
            let found = (
                select(&client, "SELECT * FROM total;").await.ok(),
                exported(&exports.path().join("copy.db")),
            );
            if found == expected { Ok(()) } else { Err(format!("{found:?}")) }
        })
        .await;
    };
    until_rows(&node, &[1, 2, 3, 4, 5]).await;
    node.library().await.reset_connector_stream("shop", "items").await.unwrap();
    until_rows(&node, &[1, 2, 3]).await;
    node.reaches("shop", "COMPLETED").await;
    node.kill_and_start().await;
    node.resume("shop").await;
    until_rows(&node, &[1]).await;

    // The next read is empty.
    node.reaches("shop", "COMPLETED").await;
    node.resume("shop").await;
    node.until("shop", "warning", |now| format!("{now:?}").contains("may remain in items")).await;
    until_rows(&node, &[1]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_included_source_refuses_the_setting() {
    let node = IoNode::start().await;
    let config = json!({"stream": "demo", "delete_missing_rows": "true"});
    let refusal = node.create("demo", "SOURCE", "generator", &config).await.unwrap_err().to_string();
    assert!(refusal.contains("is for registered programs"), "{refusal}");
}
