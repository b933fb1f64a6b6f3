//! Tests of the protocol extension for sources, with the fixture `capture.py`.

use super::io_node::{IoNode, TIMEOUT, fixture, python, select};
use super::lag::scrape;
use super::restoring;
use crate::support::{read_all, shards};
use hstream_testkit::{Store, eventually};
use hstreamdb::{Client, ErrorKind, admin::ConnectorKind};
use hstreamdb_proto::api::BatchHStreamRecords;
use prost::Message as _;
use serde_json::{Value, json};
use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::path::PathBuf;

const TRUNCATE: &str = r#"{"_hstream_change":"truncate"}"#;

/// The folder that a source follows.
struct Database(PathBuf);

impl Database {
    fn new(node: &IoNode, name: &str) -> Database {
        Database(node.notes.folder(&format!("database-{name}")))
    }

    fn write(&self, changes: impl IntoIterator<Item = impl std::fmt::Display>) {
        let lines: String = changes.into_iter().map(|change| format!("items {change}\n")).collect();
        let log = OpenOptions::new().create(true).append(true).open(self.0.join("log"));
        log.unwrap().write_all(lines.as_bytes()).unwrap();
    }

    fn has_slot(&self) -> bool {
        self.0.join("slot").exists()
    }

    fn set_down(&self, is_down: bool) {
        let path = self.0.join("down");
        if is_down { fs::write(path, "") } else { fs::remove_file(path) }.unwrap();
    }

    /// Waits until the source has received the state after this many changes, and returns that message.
    async fn until_confirmed(&self, position: u64) -> Value {
        eventually(&format!("the confirmation of {position} changes"), TIMEOUT, async || {
            let text = fs::read_to_string(self.0.join("confirmed")).ok()?;
            let message: Value = text.lines().last()?.parse().ok()?;
            (message["state"]["global"]["shared_state"]["position"] == position).then_some(message)
        })
        .await
    }
}

fn registration() -> String {
    format!("source capture {} -S -E {}", python().display(), fixture("capture.py").display())
}

async fn start(store: Store) -> IoNode {
    IoNode::start_with(store, &["--io-connector".into(), registration(), "--http-port".into(), "0".into()])
        .await
}

/// Creates a source with its own database. `own` is the program's configuration, and `ours` has the server's settings.
async fn create(node: &IoNode, name: &str, mut own: Value, mut ours: Value) -> Database {
    let database = Database::new(node, name);
    (own["database"], own["notes"]) = (json!(database.0), json!(node.notes.folder(name)));
    ours["config"] = own;
    node.create(name, "SOURCE", "capture", &ours).await.expect("it is created");
    database
}

async fn until_line(node: &IoNode, name: &str, text: &str) -> String {
    node.until(name, text, |now| now.docker_status.contains(text)).await.docker_status
}

/// Returns the partition key of each record, or "truncate".
async fn changes(node: &IoNode, stream: &str) -> Vec<String> {
    let stored = node.stored(stream).await.into_iter();
    stored.map(|record| if record.data == TRUNCATE { "truncate".to_owned() } else { record.key }).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_confirmed_state_is_whole_and_survives_a_kill() {
    let mut node = start(Store::default()).await;
    let database = create(&node, "shop", json!({}), json!({"stream": "orders"})).await;
    assert_eq!(shards(&mut node.client(), "orders").await.len(), 1, "the stream exists on return");
    until_line(&node, "shop", "there are no new records").await;
    assert!(!node.library().await.run_connector("shop").await.unwrap());
    database.write(1..=300);
    let confirmed = database.until_confirmed(300).await;
    node.kill_and_start().await;
    assert_eq!(changes(&node, "orders").await, (1..=300).map(|id| id.to_string()).collect::<Vec<_>>());
    let reads = eventually("the second run", TIMEOUT, async || {
        Some(node.notes.starts("shop", "read")).filter(|reads| reads.len() == 2)
    });
    let read = &reads.await[1];
    assert_eq!(confirmed, json!({"type": "STATE", "state": read["state"][0]}));
    assert_eq!(read["environment"]["HSTREAM_CONFIRMATIONS"], "stdin");

    node.library().await.test_connector("shop").await.unwrap();
    let id = node.get("shop").await.task_id;
    node.delete("shop").await;
    for command in ["check", "discover", "read", "cleanup"] {
        let starts = node.notes.starts("shop", command);
        assert!(!starts.is_empty(), "{command}");
        for start in starts {
            let variable = |name: &str| start["environment"][name].as_str();
            assert_eq!(variable("HSTREAM_CONNECTOR_ID"), Some(&*id), "{command}");
            assert_eq!(variable("HSTREAM_CONNECTOR_NAME"), Some("shop"), "{command}");
        }
    }
    assert_eq!(node.notes.starts("shop", "cleanup")[0]["state"], read["state"]);
    assert!(!database.has_slot());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_that_does_not_read_its_confirmations_is_not_blocked() {
    let node = start(Store::default()).await;
    // One state exceeds the capacity of the pipe.
    let database = create(&node, "shop", json!({"deaf": true, "padding": 200_000}), json!({})).await;
    until_line(&node, "shop", "there are no new records").await;
    for id in 1..=5 {
        database.write([id]);
        eventually("the record", TIMEOUT, async || {
            (changes(&node, "shop_items").await.len() == id).then_some(())
        })
        .await;
    }
    node.pause("shop").await;
    node.until_no_process_is_left().await;
    node.resume("shop").await;
    let second =
        eventually("the second run", TIMEOUT, async || node.notes.starts("shop", "read").get(1).cloned())
            .await;
    assert!(second["state"][0]["global"]["shared_state"]["position"].as_u64().unwrap() >= 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_program_without_the_extension_gets_none_of_it() {
    let node = IoNode::start().await;
    let truncate = json!({"type": "TRUNCATE", "truncate": {"stream_descriptor": {"name": "items"}}});
    node.source("people", json!({"events": [{"at": 5, "do": "say", "message": truncate}]}), json!({})).await;
    node.reaches("people", "COMPLETED").await;
    assert_eq!(node.ids("people_items").await.len(), 100);
    let environment = &node.notes.starts("people", "read")[0]["environment"];
    assert!(
        !environment.as_object().unwrap().keys().any(|name| name.starts_with("HSTREAM")),
        "{environment}"
    );

    node.pause("people").await;
    assert!(until_line(&node, "people", "it is paused").await.starts_with("done"));
    let refused = node.library().await.run_connector("people").await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::FailedPrecondition);
    node.delete("people").await;
    assert!(node.notes.starts("people", "cleanup").is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_exact_target_needs_one_selected_stream_and_a_reset_keeps_the_other_streams() {
    let node = start(Store::default()).await;
    let database =
        create(&node, "shop", json!({"tables": ["items", "others"]}), json!({"stream": "orders"})).await;
    let line = node.reaches("shop", "FAILED").await.docker_status;
    assert!(
        line.contains("the source has 2 streams (items, others)") && line.contains("not tried again"),
        "{line}"
    );
    assert!(!database.has_slot());
    node.alter("shop", &json!({"config": {}, "stream": null})).await.unwrap();
    database.write([1]);
    database.until_confirmed(1).await;
    assert_eq!(changes(&node, "shop_items").await, ["1"]);
    node.library().await.reset_connector_stream("shop", "items").await.unwrap();
    let second =
        eventually("the second run", TIMEOUT, async || node.notes.starts("shop", "read").get(1).cloned())
            .await;
    let global = &second["state"][0]["global"];
    assert_eq!(global["shared_state"]["position"], 1);
    assert_eq!(
        global["stream_states"],
        json!([{"stream_descriptor": {"name": "others"}, "stream_state": {"copied": true}}])
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_truncates_only_a_used_stream_with_one_writer() {
    let node = start(Store::default()).await;
    let first = create(&node, "first", json!({}), json!({"stream": "orders"})).await;
    first.write(["snapshot", "1", "snapshot", "2"]);
    first.until_confirmed(4).await;
    assert_eq!(changes(&node, "orders").await, ["1", "truncate", "2"]);
    let second = create(&node, "second", json!({}), json!({"stream": "orders"})).await;
    second.write(["snapshot", "3", "truncate"]);
    second.until_confirmed(3).await;
    until_line(&node, "second", "another connector also writes stream orders").await;
    node.delete("first").await;
    node.delete("second").await;
    let third = create(&node, "third", json!({}), json!({"stream": "orders"})).await;
    third.write(["snapshot"]);
    third.until_confirmed(1).await;
    assert_eq!(changes(&node, "orders").await, ["1", "truncate", "2", "3", "truncate", "truncate"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_truncation_is_ordered_against_the_records_of_all_shards() {
    const ROUNDS: usize = 20;
    let node = start(Store::default()).await;
    let database = create(&node, "shop", json!({}), json!({"shards": 4})).await;
    let round = |round: usize| {
        ["truncate".to_owned()].into_iter().chain((0..30).map(move |id| (round * 100 + id).to_string()))
    };
    database.write((0..ROUNDS).flat_map(round));
    database.until_confirmed(31 * ROUNDS as u64).await;

    // Truncation N has the phase 2 N, and the records after it have 2 N + 1.
    let mut phases = Vec::new();
    for shard in shards(&mut node.client(), "shop_items").await {
        let mut truncations = 0;
        for batch in
            read_all(&mut node.client(), shard).await.into_iter().filter_map(|received| received.record)
        {
            let time = batch.publish_time.map(|time| (time.seconds, time.nanos)).unwrap();
            for record in BatchHStreamRecords::decode(batch.payload).unwrap().records {
                let key = record.header.unwrap().key;
                phases.push((time, key.parse().map_or(2 * truncations, |id: usize| id / 100 * 2 + 1)));
                truncations += usize::from(record.payload == TRUNCATE);
            }
        }
        assert_eq!(truncations, ROUNDS);
    }
    phases.sort_unstable();
    assert!(phases.is_sorted_by(|a, b| a.1 == b.1 || (a.1 < b.1 && a.0 < b.0)), "{phases:?}");

    node.sql("CREATE TABLE items (id BIGINT PRIMARY KEY) FROM shop_items;").await;
    let rows =
        select(&node.library().await, "SELECT COUNT(*) AS n, MIN(id) AS low FROM items;").await.unwrap();
    assert_eq!(json!(rows), json!([{"n": 30, "low": (ROUNDS - 1) * 100}]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_retained_log_of_a_paused_source_is_shown_without_secrets() {
    let mut node = start(Store::default()).await;
    let database = create(&node, "shop", json!({"password": "hunter2"}), json!({})).await;
    until_line(&node, "shop", "retains 0 bytes").await;
    let warnings = node.library().await.execute("PAUSE CONNECTOR shop;", ()).await.unwrap().warnings();
    assert!(warnings[0].message.contains("keeps its log while"), "{warnings:?}");
    node.kill();
    database.write(1..=7);
    node.start_again().await;
    let line = until_line(&node, "shop", "retains 7.0 kB").await;
    assert!(
        line.contains("the slot of ********** is behind") && line.contains("keeps its log while"),
        "{line}"
    );
    let sample = r#"hstream_connector_retained_bytes{connector="shop"} 7000"#;
    assert!(scrape(&node).await.lines().any(|line| line == sample));

    database.set_down(true);
    node.pause("shop").await;
    node.kill_and_start().await;
    assert!(until_line(&node, "shop", "retained 7.0 kB").await.contains("the database is down"));
    assert!(scrape(&node).await.lines().any(|line| line == sample), "an alert continues");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_that_cannot_clean_up_stays_until_that_is_possible_or_skipped() {
    let mut node = start(Store::default()).await;
    let mut databases = Vec::new();
    for name in ["later", "skipped"] {
        let database = create(&node, name, json!({}), json!({})).await;
        database.until_confirmed(0).await;
        database.set_down(true);
        let refused = node.library().await.execute(&format!("DROP CONNECTOR {name};"), ()).await.unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::FailedPrecondition);
        assert!(
            ["the database is down", "cleanup=false"].iter().all(|text| refused.message().contains(text)),
            "{refused}"
        );
        assert_eq!(node.get(name).await.status, "STOPPED");
        databases.push(database);
    }
    databases[0].set_down(false);
    node.kill_and_start().await;
    assert_eq!(node.get("later").await.status, "STOPPED");
    node.delete("later").await;
    assert!(!databases[0].has_slot());

    node.kill();
    node.remove_option(&registration());
    node.start_again().await;
    let refused = node.library().await.delete_connector("skipped").await.unwrap_err();
    assert!(refused.message().contains("cannot clean up"), "{refused}");
    node.alter("skipped", &json!({"config": {}, "cleanup": false})).await.unwrap();
    node.delete("skipped").await;
    assert!(databases[1].has_slot());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_that_would_abandon_the_slot_is_refused() {
    let node = start(Store::default()).await;
    create(&node, "shop", json!({}), json!({})).await.until_confirmed(0).await;
    node.alter("shop", &json!({"config": {"padding": 1}})).await.unwrap();
    let other = Database::new(&node, "other");
    let refused = node.alter("shop", &json!({"config": {"database": other.0}})).await.unwrap_err();
    assert!(refused.message().contains("no longer finds its position"), "{refused}");
    node.alter("shop", &json!({"config": {"database": other.0}, "cleanup": false})).await.unwrap();
    other.until_confirmed(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_source_neither_reads_nor_drops_the_slot_until_it_is_resumed() {
    let mut node = start(Store::Embedded).await;
    let database = create(&node, "shop", json!({}), json!({})).await;
    database.until_confirmed(0).await;
    let (backup, data) = (node.folder().join("backup"), node.folder().join("data"));
    restoring::run("backup", &backup, &data);
    node.kill();
    fs::remove_dir_all(&data).unwrap();
    restoring::run("restore", &backup, &data);
    node.start_again().await;
    until_line(&node, "shop", "restored from a backup").await;
    let refused = node.library().await.delete_connector("shop").await.unwrap_err();
    assert!(refused.message().contains("restored from a backup"), "{refused}");
    let line = node.get("shop").await.docker_status;
    assert!(line.contains("restored from a backup") && !line.contains("resume or delete"), "{line}");
    assert!(database.has_slot() && node.notes.starts("shop", "read").len() == 1);

    node.resume("shop").await;
    database.write([1]);
    database.until_confirmed(1).await;
    node.delete("shop").await;
    assert!(!database.has_slot());
    create(&node, "new", json!({}), json!({})).await.until_confirmed(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_named_copy_neither_reads_nor_drops_the_slots_of_its_original() {
    let mut node = start(Store::default()).await;
    let mut sources = Vec::new();
    for name in ["running", "paused"] {
        let database = create(&node, name, json!({}), json!({})).await;
        database.until_confirmed(0).await;
        sources.push((name, database));
    }
    node.pause("paused").await;
    node.add_flag("--copy-name=staging");
    node.kill_and_start().await;
    for (name, database) in sources {
        let statuses = node.notes.starts(name, "status").len();
        node.library().await.test_connector(name).await.unwrap();
        assert_eq!(node.notes.starts(name, "status").len(), statuses);
        let refused = node.library().await.delete_connector(name).await.unwrap_err();
        assert!(refused.message().contains("--copy-name"), "{refused}");
        let line = node.get(name).await.docker_status;
        assert!(line.contains("--copy-name") && !line.contains("resume or delete"), "{line}");
        node.alter(name, &json!({"config": {}, "cleanup": false})).await.unwrap();
        node.delete(name).await;
        assert!(database.has_slot() && node.notes.starts(name, "read").len() == 1);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_retained_log_is_still_measured_after_the_token_is_removed() {
    let folder = tempfile::tempdir().unwrap();
    let (path, new) = (folder.path().join("tokens"), folder.path().join("new"));
    fs::write(&path, "one name=operator all\ntwo name=team write:shop_* manage:shop_*\n").unwrap();
    let flags = ["--io-connector".into(), registration(), "--token-path".into(), path.display().to_string()];
    let node = IoNode::start_with(Store::default(), &flags).await;
    let connect =
        async |token| Client::builder().url(node.url()).auth_token(token).unwrap().connect().await.unwrap();
    let (operator, team) = (connect("one").await, connect("two").await);
    let database = Database::new(&node, "shop");
    let own = json!({"database": database.0, "notes": node.notes.folder("shop")});
    let config = json!({"config": own}).to_string();
    team.create_connector("shop", ConnectorKind::Source, "capture", &config).await.unwrap();
    let until = async |text: &str| {
        eventually(text, TIMEOUT, async || {
            let line = operator.get_connector("shop").await.unwrap().docker_status;
            if line.contains(text) { Ok(line) } else { Err(line) }
        })
        .await
    };
    until("the database retains").await;
    fs::write(&new, "one name=operator all\n").unwrap();
    fs::rename(new, &path).unwrap();
    until("no token of that name").await;
    node.until_no_process_is_left().await;
    database.write(1..=7);
    // A request causes the next measurement at once.
    operator.pause_connector("shop").await.unwrap();
    until("the database retains 7.0 kB").await;
    let shown = format!("{:?}", operator.execute("SHOW CONNECTORS;", ()).await.unwrap().all().await.unwrap());
    assert!(shown.contains("dockerStatus") && shown.contains("retains 7.0 kB"), "{shown}");
}
