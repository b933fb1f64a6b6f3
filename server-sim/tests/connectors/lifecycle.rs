//! Tests of the connector lifecycle: pause, resume, alter, delete, their errors, and a node restart.

use super::io_node::{IoNode, TARGET, up_to};
use hstreamdb_proto::api::*;
use hstreamdb_proto::error_body::ErrorBody;
use serde_json::{Value, json};
use tonic::{Code, Status};

fn code(refused: Result<impl std::fmt::Debug, Status>) -> (Code, i32) {
    let status = refused.expect_err("the call is refused");
    (status.code(), ErrorBody::parse(status.message()).map_or(0, |body| body.error))
}

/// Configures an endless source of 50 records per second.
fn endless() -> Value {
    json!({"streams": [{"name": "items", "records": null}], "per_second": 50, "state_every": 5})
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_calls_are_refused_with_upstream_errors() {
    let node = IoNode::start().await;
    let none = json!({});
    assert_eq!(code(node.create("1st", "SOURCE", TARGET, &none).await), (Code::InvalidArgument, 603));
    assert_eq!(code(node.create("people", "PIPE", TARGET, &none).await), (Code::InvalidArgument, 602));
    assert_eq!(code(node.create("people", "SOURCE", "oracle", &none).await), (Code::Unimplemented, 605));
    node.source("people", json!({}), json!({})).await;
    node.create("people", "source", TARGET, &none).await.expect("no given setting differs");
    let other = node.create("people", "source", TARGET, &json!({"config": {"notes": "elsewhere"}})).await;
    assert_eq!(code(other), (Code::AlreadyExists, 601));
    let mut client = node.client();
    let name = || "nobody".to_owned();
    let missing = (Code::NotFound, 600);
    assert_eq!(code(node.try_get("nobody").await), missing);
    assert_eq!(code(client.pause_connector(PauseConnectorRequest { name: name() }).await), missing);
    assert_eq!(code(client.resume_connector(ResumeConnectorRequest { name: name() }).await), missing);
    assert_eq!(code(client.delete_connector(DeleteConnectorRequest { name: name() }).await), missing);
    assert_eq!(code(node.alter("nobody", &none).await), missing);
    let logs = GetConnectorLogsRequest { name: name(), begin: 1, count: 1 };
    assert_eq!(code(client.get_connector_logs(logs).await), missing);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn get_connector_spec_returns_the_spec_of_the_program() {
    let node = IoNode::start().await;
    let request = GetConnectorSpecRequest { r#type: "SOURCE".into(), target: TARGET.into() };
    let answer = node.client().get_connector_spec(request).await.expect("a specification").into_inner();
    let spec: Value = serde_json::from_str(&answer.spec).expect("JSON");
    assert_eq!(spec["properties"]["password"]["airbyte_secret"], true);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn paused_source_resumes_from_its_last_state() {
    let node = IoNode::start().await;
    node.source("people", endless(), json!({})).await;
    node.until_ids("people_items", 20).await;
    node.pause("people").await;
    node.reaches("people", "STOPPED").await;
    node.until_no_process_is_left().await;
    let before = node.ids("people_items").await;
    node.resume("people").await;
    let ids = node.until_ids("people_items", before.len() + 20).await;
    // The few records after the last state are delivered again.
    let second = node.notes.starts("people", "read")[1]["state"][0]["stream"]["stream_state"]["id"]
        .as_u64()
        .expect("a state");
    assert!(before.len() as u64 - second <= 6, "{} records, state {second}", before.len());
    assert_eq!(ids[..before.len()], up_to(before.len() as u64));
    assert_eq!(ids[before.len()], second + 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn config_change_applies_immediately_if_it_resends_the_secrets() {
    let node = IoNode::start().await;
    let mut own = endless();
    own["password"] = json!("hunter2");
    node.source("people", own, json!({})).await;
    node.until_ids("people_items", 10).await;
    // A user edits one field of the displayed configuration and sends it back, so the secret is missing.
    let shown: Value = serde_json::from_str(&node.get("people").await.config).expect("JSON");
    let mut changed = shown["config"].clone();
    assert_ne!(changed["password"], "hunter2");
    changed["per_second"] = json!(60);
    let refused = node.alter("people", &json!({"config": changed})).await.unwrap_err();
    assert!(refused.message().contains("must contain its secrets"), "{refused}");
    changed["password"] = json!("hunter2");
    node.alter("people", &json!({"config": changed})).await.expect("it is changed");
    let runs = hstream_testkit::eventually("a run with the new one", super::io_node::TIMEOUT, || async {
        Some(node.notes.starts("people", "read")).filter(|runs| runs.len() == 2)
    })
    .await;
    assert_eq!(
        (&runs[1]["config"]["per_second"], &runs[1]["config"]["password"]),
        (&json!(60), &json!("hunter2"))
    );
    assert!(runs[1]["state"].is_array(), "it goes on where it was");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleted_connector_leaves_no_process_folder_or_state() {
    let node = IoNode::start().await;
    node.source("people", endless(), json!({})).await;
    node.until_ids("people_items", 10).await;
    node.delete("people").await;
    node.until_no_process_is_left().await;
    assert_eq!(code(node.try_get("people").await), (Code::NotFound, 600));
    let left = node.client().list_connectors(ListConnectorsRequest {}).await.expect("a list").into_inner();
    assert_eq!(left.connectors, []);
    let folders = std::fs::read_dir(node.folder().join("tasks")).expect("the folder of tasks").count();
    assert_eq!(folders, 0);
    // Reusing the name creates a new connector, which starts from the beginning.
    node.source("people", json!({"streams": [{"name": "others", "records": 5}]}), json!({})).await;
    node.reaches("people", "COMPLETED").await;
    assert_eq!(node.ids("people_others").await, up_to(5));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connectors_resume_when_a_killed_node_restarts() {
    let mut node = IoNode::start().await;
    let mut own = endless();
    own["events"] = json!([{"at": 15, "do": "child"}]);
    node.source("people", own, json!({})).await;
    node.source("done", json!({"streams": [{"name": "few", "records": 5}]}), json!({})).await;
    node.source(
        "paused",
        json!({"streams": [{"name": "others", "records": null}], "per_second": 50}),
        json!({}),
    )
    .await;
    node.until_ids("people_items", 20).await;
    node.until_ids("paused_others", 1).await;
    node.pause("paused").await;
    node.reaches("done", "COMPLETED").await;
    node.kill();
    // A program exits with its node. A child process that ignores signals survives until the node restarts.
    let child: u32 = node.notes.text("people", "child").trim().parse().expect("a number");
    hstream_testkit::eventually("the end of its programs", super::io_node::TIMEOUT, || async {
        (node.processes() == [child]).then_some(())
    })
    .await;
    node.start_again().await;
    let before = node.ids("people_items").await.len();
    let ids = node.until_ids("people_items", before + 20).await;
    // The child has exited too. A new child may exist: the program spawns one at record 15, which repeats after an
    // early kill.
    assert!(!node.processes().contains(&child));
    assert_eq!(node.notes.starts("people", "read").len(), 2);
    let state = node.notes.starts("people", "read")[1]["state"][0]["stream"]["stream_state"]["id"]
        .as_u64()
        .expect("a state");
    assert!(state <= before as u64, "the state is ahead of the records");
    assert_eq!(ids[..before], up_to(before as u64));
    assert_eq!(ids[before], state + 1);
    let states = [node.get("done").await.status, node.get("paused").await.status];
    assert_eq!(states, ["COMPLETED", "STOPPED"]);
    assert_eq!(node.notes.starts("done", "read").len(), 1);
}
