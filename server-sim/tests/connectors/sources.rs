//! Tests of source connectors: payloads, keys, names, all kinds of state, and intervals.

use super::io_node::{IoNode, TIMEOUT, append_items, up_to};
use crate::support::create;
use serde_json::{Value, json};

/// Numbers that a parser with doubles would change.
const NUMBERS: &str =
    r#"{"id": $id, "price": 1.2500, "large": 9007199254740993, "huge": 1.8e308, "text": "\u00e4 ä"}"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_are_stored_verbatim_keyed_and_in_order() {
    let node = IoNode::start().await;
    let streams = json!([{"name": "items", "records": 250, "data": NUMBERS}]);
    let created = node.source("people", json!({"streams": streams}), json!({})).await;
    assert_eq!(
        (created.name.as_str(), created.r#type.as_str(), created.target.as_str()),
        ("people", "SOURCE", "fixture")
    );
    let done = node.reaches("people", "COMPLETED").await;
    let stored = node.stored("people_items").await;
    assert_eq!(stored.len(), 250);
    for (number, record) in (1..).zip(stored) {
        assert_eq!(record.data, NUMBERS.replace("$id", &number.to_string()));
        assert_eq!(record.key, number.to_string());
    }
    assert_eq!(created.task_id, done.task_id);
    node.until_no_process_is_left().await;
    assert_eq!(node.notes.starts("people", "read").len(), 1, "it has read everything once");
}

/// Crashes a run after record 35 and checks that the next run gets the state of record 30 in the format for `kind`.
async fn resumes(kind: &str, given: Value) {
    let node = IoNode::start().await;
    let crash = json!([{"at": 36, "do": "exit", "code": 3, "runs": [1]}]);
    let own = json!({"streams": [{"name": "items", "records": 55}], "state": kind, "events": crash});
    node.source("people", own, json!({})).await;
    let done = node.reaches("people", "COMPLETED").await;
    // Only the records after the last state are delivered again.
    let expected: Vec<u64> = (1..=35).chain(31..=55).collect();
    assert_eq!(node.ids("people_items").await, expected, "{done:?}");
    let runs = node.notes.starts("people", "read");
    assert_eq!(runs.len(), 2);
    assert_eq!((&runs[0]["state"], &runs[1]["state"]), (&Value::Null, &given));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_resumes_from_the_state_of_a_stream() {
    let given = json!([{
        "type": "STREAM",
        "stream": {"stream_descriptor": {"name": "items", "namespace": null}, "stream_state": {"id": 30}},
        "sourceStats": {"recordCount": 10.0},
    }]);
    resumes("stream", given).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_resumes_from_a_global_state() {
    let stream =
        json!({"stream_descriptor": {"name": "items", "namespace": null}, "stream_state": {"id": 30}});
    let given = json!([{
        "type": "GLOBAL",
        "global": {"shared_state": {"log": 30}, "stream_states": [stream]},
        "sourceStats": {"recordCount": 10.0},
    }]);
    resumes("global", given).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_resumes_from_a_legacy_state() {
    resumes("legacy", json!({"items": 30})).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn interval_runs_read_only_new_records() {
    let node = IoNode::start().await;
    let own = json!({"streams": [{"name": "items", "records": 25, "more": 5}]});
    node.source("people", own, json!({"interval": "1s"})).await;
    // Each of the three runs resumes from the state that the previous run emitted after the end of its stream.
    let ids = node.until_ids("people_items", 35).await;
    assert_eq!(ids, up_to(ids.len() as u64));
    assert_ne!(node.get("people").await.status, "COMPLETED");
    let state = &node.notes.starts("people", "read")[2]["state"][0];
    assert_eq!(state["stream"]["stream_state"]["id"], 30);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_selected_source_stream_gets_its_own_stream() {
    let node = IoNode::start().await;
    let own = json!({"streams": [
        {"name": "users", "namespace": "shop", "records": 12},
        {"name": "new items", "records": 7, "cursor": false},
        {"name": "unwanted", "records": 3},
    ]});
    let ours = json!({"streams": ["users", "new items"], "prefix": "my_", "shards": 3});
    node.source("people", own, ours).await;
    node.reaches("people", "COMPLETED").await;
    let mut users = node.ids("my_shop_users").await;
    users.sort_unstable();
    assert_eq!(users, up_to(12));
    assert_eq!(node.ids("my_new_items").await.len(), 7);
    let streams = node.client().list_streams(hstreamdb_proto::api::ListStreamsRequest {}).await;
    let mut names: Vec<(String, u32)> = streams
        .expect("the streams")
        .into_inner()
        .streams
        .into_iter()
        .map(|stream| (stream.stream_name, stream.shard_count))
        .collect();
    names.sort_unstable();
    assert_eq!(names, [("my_new_items".to_owned(), 3), ("my_shop_users".to_owned(), 3)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn source_appends_to_an_existing_stream() {
    let node = IoNode::start().await;
    create(&mut node.client(), "people_items", 1).await;
    append_items(&node, "people_items", 1000..=1001).await;
    node.source("people", json!({"streams": [{"name": "items", "records": 3}]}), json!({})).await;
    node.reaches("people", "COMPLETED").await;
    assert_eq!(node.ids("people_items").await, [1000, 1001, 1, 2, 3]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn config_updates_from_check_and_read_are_stored_immediately() {
    let node = IoNode::start().await;
    let renewed = |ticket: &str, command: &str, at: u64| {
        let config = json!({"ticket": ticket, "notes": node.folder().join("notes/people")});
        let control =
            json!({"type": "CONNECTOR_CONFIG", "emitted_at": 1.5, "connectorConfig": {"config": config}});
        json!({"at": at, "do": "say", "message": {"type": "CONTROL", "control": control}, "command": command, "runs": [1]})
    };
    // The check emits a configuration without events, so the following read emits none.
    let own = json!({"ticket": "first", "events": [renewed("second", "check", 0)]});
    node.source("people", own, json!({"interval": "1s"})).await;
    hstream_testkit::eventually("the first run", TIMEOUT, || async {
        (!node.notes.starts("people", "read").is_empty()).then_some(())
    })
    .await;
    assert_eq!(node.notes.starts("people", "read")[0]["config"]["ticket"], "second");
    assert!(node.get("people").await.config.contains("second"));

    let own = json!({"ticket": "first", "events": [
        renewed("third", "read", 15),
        {"at": 16, "do": "kill", "runs": [1]},
    ]});
    node.source("others", own, json!({})).await;
    node.until("others", "configured anew", |now| now.config.contains("third")).await;
}
