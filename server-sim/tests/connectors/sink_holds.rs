//! Tests of the records that sinks hold, and of those that they lose.

use super::io_node::{IoNode, TARGET, TIMEOUT, append_items, counted};
use super::lag::scrape;
use hstream_testkit::{Store, eventually};
use hstreamdb::{ErrorKind, Offset};
use serde_json::json;

async fn assert_held(node: &IoNode, stream: &str, holder: &str) {
    let refused = node.library().await.trim_stream(stream, Offset::Latest).await.unwrap_err();
    assert!(
        refused.kind() == ErrorKind::FailedPrecondition && refused.message().contains(holder),
        "{refused}"
    );
}

async fn trim(node: &IoNode, stream: &str) {
    node.library().await.trim_stream(stream, Offset::Latest).await.unwrap();
}

async fn until_lost(node: &IoNode, name: &str, records: u64) {
    let text = format!("has removed {records} records");
    node.until(name, &text, |now| now.docker_status.contains(&text)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sink_holds_its_unconfirmed_records_or_counts_their_loss() {
    let mut node = IoNode::start_with(Store::default(), &["--http-port".into(), "0".into()]).await;
    node.sql("CREATE STREAM items;").await;
    node.sql(r#"CREATE SINK CONNECTOR safe TO blackhole WITH ("stream" = 'items', HOLD_RECORDS = TRUE);"#)
        .await;
    node.sink("lossy", "items", json!({}), json!({"state_every": "100ms"})).await;
    append_items(&node, "items", 1..=5).await;
    for name in ["safe", "lossy"] {
        node.until(name, "confirmed", |now| counted(now) == 5).await;
        node.pause(name).await;
    }
    node.until_no_process_is_left().await;
    append_items(&node, "items", 6..=17).await;
    node.kill_and_start().await;
    assert_held(&node, "items", "connector safe").await;
    let before = counted(&node.get("safe").await);
    node.resume("safe").await;
    node.until("safe", "caught up", |now| counted(now) == before + 12).await;
    trim(&node, "items").await;

    until_lost(&node, "lossy", 12).await;
    eventually("the loss in the metric and the log", TIMEOUT, async || {
        let (metrics, log) = (scrape(&node).await, node.log());
        let metric = r#"hstream_connector_removed_unread_records_total{connector="lossy""#;
        let is_counted = metrics.lines().any(|line| line.starts_with(metric) && line.ends_with(" 12"));
        (is_counted && log.lines().any(|line| line.contains("lossy") && line.contains("records=12")))
            .then_some(())
    })
    .await;
    node.kill_and_start().await;
    node.resume("lossy").await;
    append_items(&node, "items", 18..=20).await;
    node.until_delivered("lossy", 8).await;
    until_lost(&node, "lossy", 12).await;

    // A reset needs the confirmed records again.
    node.pause("safe").await;
    node.library().await.reset_connector_stream("safe", "").await.unwrap();
    assert_held(&node, "items", "connector safe").await;
    assert!(!node.get("safe").await.docker_status.contains("has removed"));
    node.delete("safe").await;
    trim(&node, "items").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_sink_of_a_view_holds_its_changes_and_the_streams_of_the_view() {
    let node = IoNode::start().await;
    node.sql("CREATE STREAM items;").await;
    node.sql("CREATE VIEW counts AS SELECT id, COUNT(*) AS n FROM items GROUP BY id;").await;
    let own = json!({"notes": node.notes.folder("lake"), "file": node.folder().join("lake.jsonl")});
    let config = json!({"config": own, "view": "counts", "hold_records": true});
    node.create("lake", "SINK", TARGET, &config).await.unwrap();
    node.pause("lake").await;
    append_items(&node, "items", 1..=2).await;
    let has_changes = async || (node.stored("lake_changes").await.len() == 2).then_some(());
    eventually("the changes", TIMEOUT, has_changes).await;
    node.sql("PAUSE QUERY lake_changes;").await;
    append_items(&node, "items", 3..=5).await;
    tokio::join!(
        assert_held(&node, "lake_changes", "connector lake"),
        assert_held(&node, "items", "query lake_changes")
    );

    node.alter("lake", &json!({"config": {}, "hold_records": false})).await.unwrap();
    trim(&node, "lake_changes").await;
    trim(&node, "items").await;
    until_lost(&node, "lake", 2).await;
    node.sql("RESUME QUERY lake_changes;").await;
    until_lost(&node, "lake", 3).await;
}
