//! Tests that the server's memory stays bounded with a fast source or a slow destination.

use super::io_node::{IoNode, TIMEOUT, append_texts, counted};
use crate::support::create;
use hstream_testkit::{Flow, Link, Store, Way, nats::Nats};
use serde_json::{Value, json};
use std::time::{Duration, Instant};

/// Text length of a record. Records are large because the fixtures take as long to process a small one.
const TEXT: usize = 10_000;

/// Asserts that memory use stays within `more` MiB of the idle level until `done` returns true.
async fn stays_flat(
    node: &IoNode,
    (idle, more): (u64, u64),
    what: &str,
    mut done: impl AsyncFnMut() -> bool,
) {
    let end = Instant::now() + TIMEOUT;
    let mut most = 0;
    while !done().await {
        most = most.max(node.memory().saturating_sub(idle));
        assert!(most <= more << 20, "{what}: {} MiB more than idle", most >> 20);
        assert!(Instant::now() < end, "{what} does not happen; {:?}", node.get("people").await);
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    println!("{what}: at most {} MiB more than idle ({} MiB)", most >> 20, idle >> 20);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_store_applies_backpressure_to_an_endless_source() {
    let nats = Nats::shared().expect("a NATS server");
    let link = Link::start(nats.port(0), 1).await.expect("a link");
    link.set(Way::ToServer, Flow { bytes_per_second: Some(4 << 20), ..Flow::default() });
    let store = Store::At(format!("nats://127.0.0.1:{}/slow-{}", link.port(), std::process::id()));
    let node = IoNode::start_with(store, &[]).await;
    let idle = node.memory();
    // Without back-pressure, this source emits hundreds of MB per second.
    let data = json!({"id": "$id", "text": "x".repeat(TEXT)}).to_string().replace("\"$id\"", "$id");
    let own = json!({"streams": [{"name": "items", "records": null, "data": data}], "state_every": 100});
    node.source("people", own, json!({})).await;
    stays_flat(&node, (idle, 64), "10 MB through 4 MB/s", async || {
        counted(&node.get("people").await) >= 1000
    })
    .await;
    link.set(Way::ToServer, Flow::default());
    node.delete("people").await;
}

/// Returns a freshly started node with a 50 MB stream and a sink that reads it.
async fn behind(own: Value, ours: Value) -> (IoNode, u64) {
    let mut node = IoNode::start_with(Store::Embedded, &[]).await;
    create(&mut node.client(), "items", 1).await;
    let text = "x".repeat(TEXT);
    for batch in 0..50 {
        let texts = (0..100).map(|number| json!({"id": batch * 100 + number, "text": text}).to_string());
        append_texts(&node, "items", texts).await;
    }
    node.kill_and_start().await;
    let idle = node.memory();
    node.sink("people", "items", own, ours).await;
    (node, idle)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_destination_that_reads_ten_records_a_second_is_waited_for() {
    let (node, idle) = behind(json!({"per_second": 10}), json!({"state_every": {"records": 10}})).await;
    stays_flat(&node, (idle, 16), "20 records at 10 a second", async || {
        counted(&node.get("people").await) >= 20
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn destination_that_never_confirms_fails_with_bounded_memory() {
    let ours = json!({"state_every": {"records": 10}, "rotate_after": {"records": 2500}});
    let (node, idle) = behind(json!({"echo": "never"}), ours).await;
    stays_flat(&node, (idle, 16), "25 MB that are not confirmed", async || {
        node.get("people").await.status == "FAILED"
    })
    .await;
}
