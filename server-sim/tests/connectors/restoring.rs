//! Tests that the exports of sinks are right after a restore.

use super::io_node::{IoNode, TIMEOUT, append_items, counted, id_of, python, up_to};
use hstream_testkit::{Postgres, Store, eventually};
use serde_json::json;
use std::path::Path;
use std::process::Command;

/// Runs `backup` or `restore`.
pub fn run(command: &str, backup: &Path, data: &Path) {
    let mut server = Command::new(env!("CARGO_BIN_EXE_hstream-server"));
    let output = server.arg(command).arg(backup).arg("--data-dir").arg(data).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Returns the ids in the JSON Lines file and those in the SQLite table.
fn exported(files: &Path) -> [Vec<u64>; 2] {
    let text = std::fs::read_to_string(files.join("lines/items.jsonl")).unwrap_or_default();
    let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    let select = "import sqlite3, sys
for id, in sqlite3.connect(f'file:{sys.argv[1]}?mode=ro', uri=True).execute('SELECT id FROM items ORDER BY id'): print(id)";
    let table = Command::new(python()).args(["-c", select]).arg(files.join("table.db")).output().unwrap();
    let table = String::from_utf8(table.stdout).unwrap();
    [lines.map(id_of).collect(), table.lines().map(|id| id.parse().unwrap()).collect()]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sinks_export_the_records_that_follow_each_restore_of_one_backup() {
    let folder = tempfile::tempdir().unwrap();
    let (files, backup) = (folder.path(), folder.path().join("backup"));
    let program = format!("sink files hstream-destination --files {}", files.display());
    let mut node = IoNode::start_with(Store::Embedded, &["--io-connector".to_owned(), program]).await;
    let data = node.folder().join("data");
    node.sql("CREATE STREAM items;").await;
    for (name, kind, path) in [("lines", "jsonl", "lines"), ("table", "sqlite", "table.db")] {
        let config =
            json!({"config": {"type": kind, "path": path}, "stream": "items", "state_every": "100ms"});
        node.create(name, "SINK", "files", &config).await.expect("it is created");
    }
    let export = async |node: &IoNode, last: u64| {
        append_items(node, "items", last - 14..=last).await;
        let is_complete = async || (exported(files) == [up_to(last), up_to(last)]).then_some(());
        eventually(&format!("both sinks have {last} records"), TIMEOUT, is_complete).await;
    };
    export(&node, 15).await;
    run("backup", &backup, &data);
    export(&node, 30).await;
    for last in [45, 60] {
        node.kill();
        std::fs::remove_dir_all(&data).unwrap();
        run("restore", &backup, &data);
        node.start_again().await;
        export(&node, last).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_copy_and_the_flag_pause_connectors_until_they_are_resumed() {
    let mut node = IoNode::start().await;
    node.sql("CREATE STREAM items;").await;
    node.sink("out", "items", json!({}), json!({"state_every": "100ms"})).await;
    node.create("hook", "SOURCE", "webhook", &json!({"signature": "none"})).await.expect("it is created");
    let starts = [
        ("--copy-name=staging", Some("--copy-name")),
        ("--copy-name=staging", None),
        ("--copy-name=tests", Some("--copy-name")),
        ("--pause-connectors", Some("--pause-connectors")),
    ];
    for (id, (flag, reason)) in (1..).zip(starts) {
        node.add_flag(flag);
        node.kill_and_start().await;
        append_items(&node, "items", id..=id).await;
        node.remove_flag(flag);
        if let Some(reason) = reason {
            node.kill_and_start().await;
            let sink = node.get("out").await;
            assert!(sink.status == "STOPPED" && sink.docker_status.contains(reason), "{sink:?}");
            assert!(node.delivered("out").iter().all(|record| record.members["id"] != id.to_string()));
            node.resume("out").await;
        }
        node.until_delivered("out", id as usize).await;
        assert_eq!(node.get("hook").await.status == "STOPPED", flag == "--pause-connectors");
    }
    node.pause("out").await;
    assert!(!node.get("out").await.docker_status.contains("has paused it"));
}

mod system {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_table_of_a_restored_view_loses_the_rows_from_after_the_backup() {
        let postgres = Postgres::start().expect("a PostgreSQL server");
        let mut node = IoNode::start_with(Store::Embedded, &[]).await;
        let folder = tempfile::tempdir().unwrap();
        let (data, backup) = (node.folder().join("data"), folder.path().join("backup"));
        let until = async |ids: &str| {
            let select = "SELECT coalesce(string_agg(id::text, ' ' ORDER BY id), '') FROM jobs";
            let is_equal = async || (postgres.query(select) == [[ids]]).then_some(());
            eventually(&format!("the rows {ids}"), TIMEOUT, is_equal).await;
        };
        postgres.query("CREATE TABLE jobs (id bigint PRIMARY KEY)");
        node.sql("CREATE TABLE jobs (id BIGINT PRIMARY KEY);").await;
        let settings = json!({"view": "jobs", "config": postgres.config()});
        node.create("out", "SINK", "postgresql", &settings).await.expect("it is created");
        node.sql("INSERT INTO jobs (id) VALUES (1);").await;
        until("1").await;
        // A sink that has confirmed nothing would replace the rows in any case.
        node.until("out", "confirmed", |now| counted(now) > 0).await;
        // The backup has a sink with the previous columns.
        node.sql("ALTER TABLE jobs ADD COLUMN note TEXT;").await;
        run("backup", &backup, &data);
        node.sql("INSERT INTO jobs (id) VALUES (2);").await;
        until("1 2").await;
        node.kill();
        std::fs::remove_dir_all(&data).unwrap();
        run("restore", &backup, &data);
        node.start_again().await;
        until("1").await;
        node.sql("INSERT INTO jobs (id) VALUES (3);").await;
        until("1 3").await;
    }
}
