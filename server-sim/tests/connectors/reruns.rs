//! Tests of starting a run on request, and of resetting one stream.

use super::io_node::{IoNode, up_to};
use hstreamdb::ErrorKind;
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn manual_run_starts_unless_the_connector_is_running_or_paused() {
    let node = IoNode::start().await;
    let client = node.library().await;
    let blocks = json!({"at": 11, "do": "sleep", "runs": [2]});
    let own = json!({"streams": [{"name": "items", "records": 5, "more": 5}], "events": [blocks]});
    node.source("people", own, json!({"interval": "1h"})).await;
    node.until("people", "idle", |now| now.docker_status.contains("next run at")).await;
    assert!(client.run_connector("people").await.unwrap());
    assert_eq!(node.until_ids("people_items", 10).await, up_to(10));
    assert!(!client.run_connector("people").await.unwrap());
    node.pause("people").await;
    let refused = client.run_connector("people").await.unwrap_err();
    assert!(
        refused.kind() == ErrorKind::FailedPrecondition && refused.message().contains("paused"),
        "{refused}"
    );
    assert_eq!(node.notes.starts("people", "read").len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reset_during_a_run_reads_one_stream_again() {
    let node = IoNode::start().await;
    let client = node.library().await;
    for state in ["stream", "global"] {
        let streams = json!([{"name": "orders", "records": 10}, {"name": "users", "records": 30}]);
        let own =
            json!({"streams": streams, "state": state, "events": [{"at": 21, "do": "sleep", "runs": [1]}]});
        node.source(state, own, json!({})).await;
        node.until_ids(&format!("{state}_users"), 20).await;
        client.reset_connector_stream(state, "users").await.unwrap();
        node.reaches(state, "COMPLETED").await;
        assert_eq!(node.ids(&format!("{state}_users")).await, [up_to(20), up_to(30)].concat(), "{state}");
        assert_eq!(node.ids(&format!("{state}_orders")).await, up_to(10), "{state}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_source_stays_paused_and_its_reset_survives_a_crash() {
    let mut node = IoNode::start().await;
    node.source("people", json!({"streams": [{"name": "items", "records": 5}]}), json!({"interval": "1h"}))
        .await;
    node.until("people", "idle", |now| now.docker_status.contains("next run at")).await;
    node.pause("people").await;
    node.library().await.reset_connector_stream("people", "items").await.unwrap();
    node.kill_and_start().await;
    assert_eq!(node.get("people").await.status, "STOPPED");
    assert!(!node.library().await.list_connector_streams("people").await.unwrap()[0].has_position);
    node.resume("people").await;
    assert_eq!(node.until_ids("people_items", 10).await, [up_to(5), up_to(5)].concat());
}
