//! Tests of destinations that misbehave.

use super::io_node::{IoNode, append_items, up_to};
use crate::support::create;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Starts a node with a stream of 100 records and a sink that reads it.
async fn sink(own: Value, ours: Value) -> IoNode {
    let node = IoNode::start().await;
    create(&mut node.client(), "items", 1).await;
    append_items(&node, "items", 1..=100).await;
    node.sink("lake", "items", own, ours).await;
    node
}

fn often() -> Value {
    json!({"state_every": {"records": 10, "time": "200ms"}})
}

async fn everything_arrives(node: &IoNode) {
    let delivered = node.until_delivered("lake", 100).await;
    let ids: BTreeSet<u64> =
        delivered.iter().map(|record| record.members["id"].parse().expect("a number")).collect();
    assert_eq!(ids.into_iter().collect::<Vec<_>>(), up_to(100));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn non_protocol_output_is_only_logged() {
    let own = json!({"events": [
        {"at": 3, "do": "write", "text": "thank you for using this destination"},
        {"at": 4, "do": "write", "text": "\u{ff}\u{fe}"},
        {"at": 5, "do": "say", "message": {"type": "NOVELTY"}},
        {"at": 6, "do": "write", "text": "thirty MiB ", "times": (30 << 20) / 11},
        {"at": 7, "do": "stderr", "bytes": 3_000_000},
    ]});
    let node = sink(own, often()).await;
    everything_arrives(&node).await;
    assert_eq!(node.notes.starts("lake", "write").len(), 1);
    node.until_logged("lake", "thank you for using this destination").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crashed_destination_gets_its_unconfirmed_records_again() {
    let own = json!({"events": [
        {"at": 46, "do": "kill", "runs": [1]},
        {"at": 23, "do": "exit", "error": "the disk is full", "runs": [2]},
    ]});
    let node = sink(own, often()).await;
    everything_arrives(&node).await;
    node.reaches("lake", "RUNNING").await;
    assert_eq!(node.notes.starts("lake", "write").len(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_destination_that_never_confirms_fails_after_its_end_of_input() {
    let node = sink(json!({"echo": "never"}), json!({"rotate_after": {"records": 50}})).await;
    let failed = node.reaches("lake", "FAILED").await;
    assert!(
        failed.docker_status.contains("confirm") && failed.docker_status.contains("next try at"),
        "{failed:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_configuration_fails_the_sink_at_once() {
    let exit = json!({"at": 46, "do": "exit", "error": "there is no table t", "kind": "config_error"});
    let node = sink(json!({"events": [exit]}), often()).await;
    let failed = node.reaches("lake", "FAILED").await;
    assert!(failed.docker_status.contains("there is no table t"), "{failed:?}");
    assert!(!failed.docker_status.contains("next try"), "{failed:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn destination_that_ignores_sigterm_is_killed_with_its_children() {
    let own = json!({"events": [
        {"at": 46, "do": "stubborn"},
        {"at": 46, "do": "child"},
        {"at": 46, "do": "sleep"},
    ]});
    let node = sink(own, often()).await;
    hstream_testkit::eventually("its child", super::io_node::TIMEOUT, || async {
        (node.processes().len() >= 2).then_some(())
    })
    .await;
    node.delete("lake").await;
    node.until_no_process_is_left().await;
}
