//! Tests of sources that misbehave.

use super::io_node::{IoNode, fixture, python, up_to};
use hstream_testkit::Store;
use hstreamdb_proto::api::Connector;
use serde_json::{Value, json};
use tonic::Code;

/// Returns the fixture configuration for 100 records and these events.
fn with(events: Value) -> Value {
    json!({"events": events})
}

/// Asserts that the connector fails permanently with a one-line reason.
async fn fails(node: &IoNode, name: &str, says: &[&str]) -> Connector {
    let failed = node.reaches(name, "FAILED").await;
    for part in says {
        assert!(failed.docker_status.contains(part), "{part:?} is not in {:?}", failed.docker_status);
    }
    assert_eq!(failed.docker_status.lines().count(), 1, "{:?}", failed.docker_status);
    failed
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn non_protocol_output_is_only_logged() {
    let node = IoNode::start().await;
    let own = with(json!([
        {"at": 3, "do": "write", "text": "thank you for using this source"},
        {"at": 4, "do": "write", "text": "\u{ff}\u{fe} no UTF-8"},
        {"at": 5, "do": "say", "message": {"type": "NOVELTY", "novelty": {"a": 1}}},
        {"at": 6, "do": "say", "message": [1, 2]},
        {"at": 7, "do": "write", "text": "{\"type\": \"REC"},
        {"at": 8, "do": "write", "text": ""},
        {"at": 9, "do": "say", "message": {"type": "LOG", "log": {"level": "WARN", "message": "a warning of mine"}}},
        {"at": 10, "do": "write", "text": "thirty MiB ", "times": (30 << 20) / 11},
    ]));
    node.source("people", own, json!({})).await;
    node.reaches("people", "COMPLETED").await;
    assert_eq!(node.ids("people_items").await, up_to(100));
    for line in ["thank you for using this source", "no UTF-8", "a warning of mine", "thirty MiB thirty MiB"]
    {
        node.until_logged("people", line).await;
    }

    // Use a separate connector: a flood on stderr can overtake stdout and fill the logging queue, which then drops
    // lines.
    node.source("flood", with(json!([{"at": 11, "do": "stderr", "bytes": 3_000_000}])), json!({})).await;
    node.reaches("flood", "COMPLETED").await;
    assert_eq!(node.ids("flood_items").await, up_to(100));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_that_is_too_large_fails_with_stream_key_and_size() {
    let node = IoNode::start().await;
    // The oversized record is inserted before the regular record 51.
    let own = with(json!([{"at": 51, "do": "record", "bytes": 9 << 20}]));
    node.source("people", own.clone(), json!({})).await;
    fails(&node, "people", &["stream items", "\"51\"", "9437331 bytes"]).await;
    let ids = node.ids("people_items").await;
    assert_eq!(ids, up_to(ids.len() as u64), "nothing behind it is stored");
    assert!(ids.len() <= 50);

    // With an error stream, the connector reports the record there instead of failing.
    node.source("others", own, json!({"error_stream": "refused"})).await;
    node.reaches("others", "COMPLETED").await;
    assert_eq!(node.ids("others_items").await, up_to(100));
    let notes = node.stored("refused").await;
    assert_eq!(notes.len(), 1);
    let note: Value = serde_json::from_str(&notes[0].data).expect("JSON");
    assert_eq!(note["connector"], "others");
    assert!(notes[0].data.contains("51"), "{note}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_line_above_the_limit_fails_a_source() {
    let node = IoNode::start().await;
    let text = r#"{"type":"RECORD","record":{"stream":"items","data":{"id":51,"text":"#;
    let line = format!("{text}\"{}", "x".repeat(1 << 10));
    let own = with(json!([{"at": 51, "do": "write", "text": line, "times": 33 << 10}]));
    node.source("people", own, json!({})).await;
    fails(&node, "people", &["stream items", "36900864 bytes"]).await;
}

/// Fails a run after record 45 and checks that the next run delivers the rest from the last good state.
async fn is_tried_again(events: Value, says: &str) {
    let node = IoNode::start().await;
    node.source("people", with(events), json!({})).await;
    node.reaches("people", "COMPLETED").await;
    // The status shows the failure only until the next run.
    let logs = node.logs("people").await;
    assert!(logs.lines().any(|line| line.contains("run 1 has failed") && line.contains(says)), "{logs}");
    let runs = node.notes.starts("people", "read");
    assert_eq!(runs.len(), 2);
    assert_eq!(runs[1]["state"][0]["stream"]["stream_state"]["id"], 40);
    let mut ids = node.ids("people_items").await;
    ids.sort_unstable();
    ids.dedup();
    assert_eq!(ids, up_to(100));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_that_exits_is_tried_again() {
    let events = json!([{"at": 46, "do": "exit", "error": "the disk is full", "code": 4, "runs": [1]}]);
    is_tried_again(events, "the disk is full").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_that_is_killed_is_tried_again() {
    is_tried_again(json!([{"at": 46, "do": "kill", "runs": [1]}]), "SIGKILL").await;
}

/// Many sources exit this way after skipping a stream. A retry would skip it again and duplicate the other streams.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_incomplete_stream_of_a_source_that_exits_with_0_is_a_warning() {
    let node = IoNode::start().await;
    let status = json!({"stream_descriptor": {"name": "items"}, "status": "INCOMPLETE"});
    let trace = json!({"type": "STREAM_STATUS", "emitted_at": 1.5, "stream_status": status});
    let events = json!([
        {"at": 46, "do": "say", "message": {"type": "TRACE", "trace": trace}},
        {"at": 46, "do": "exit", "code": 0},
    ]);
    node.source("people", with(events), json!({})).await;
    let done = node.reaches("people", "COMPLETED").await;
    assert!(done.docker_status.contains("skipped stream items"), "{}", done.docker_status);
    assert_eq!(node.ids("people_items").await, up_to(45));
    assert_eq!(node.notes.starts("people", "read").len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_state_that_counts_more_records_than_came_is_not_saved() {
    let stream = json!({"stream_descriptor": {"name": "items"}, "stream_state": {"id": 45}});
    let state = json!({"type": "STREAM", "stream": stream, "sourceStats": {"recordCount": 9.0}});
    let events = json!([{"at": 46, "do": "say", "message": {"type": "STATE", "state": state}, "runs": [1]}]);
    is_tried_again(events, "record").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failures_are_counted_and_shown_with_the_next_try() {
    let node = IoNode::start().await;
    node.source("people", with(json!([{"at": 1, "do": "exit", "code": 1}])), json!({})).await;
    let runs = || node.notes.starts("people", "read").len();
    let failed = node
        .until("people", "failed once for each run", |now| {
            now.docker_status.contains(&format!("failed {} times", runs()))
        })
        .await;
    assert!(failed.status == "FAILED" && failed.docker_status.contains("next try at"), "{failed:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_configuration_fails_at_once_without_its_secret() {
    let node = IoNode::start().await;
    let exit =
        json!({"at": 46, "do": "exit", "error": "the password hunter2 is wrong", "kind": "config_error"});
    let own = json!({"password": "hunter2", "events": [exit]});
    node.source("people", own, json!({})).await;
    let failed = fails(&node, "people", &["the password", "is wrong"]).await;
    assert!(
        !failed.docker_status.contains("hunter2") && !failed.docker_status.contains("next try"),
        "{failed:?}"
    );
    assert_eq!(node.notes.starts("people", "read").len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_check_refuses_the_connector() {
    let node = IoNode::start().await;
    let own = json!({"password": "hunter2", "refuse": "nothing answers to hunter2"});
    let status = node.try_source("people", own, json!({})).await.expect_err("it is refused");
    assert_eq!(status.code(), Code::FailedPrecondition);
    let body = hstreamdb_proto::error_body::ErrorBody::parse(status.message()).expect("a JSON body");
    assert_eq!(body.error, 604);
    assert!(status.message().contains("nothing answers to"), "{status}");
    assert!(!status.message().contains("hunter2"), "{status}");
    assert_eq!(node.try_get("people").await.expect_err("there is none").code(), Code::NotFound);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn empty_state_does_not_replace_a_saved_state() {
    let node = IoNode::start().await;
    let state = |value: Value| {
        let stream = json!({"stream_descriptor": {"name": "items"}, "stream_state": value});
        json!({"type": "STATE", "state": {"type": "STREAM", "stream": stream}})
    };
    let own = with(json!([
        {"at": 46, "do": "say", "message": state(json!({})), "runs": [1]},
        {"at": 46, "do": "say", "message": state(Value::Null), "runs": [1]},
        {"at": 46, "do": "kill", "runs": [1]},
    ]));
    node.source("people", own, json!({})).await;
    node.reaches("people", "COMPLETED").await;
    assert_eq!(node.notes.starts("people", "read")[1]["state"][0]["stream"]["stream_state"]["id"], 40);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_that_mixes_kinds_of_states_fails() {
    let node = IoNode::start().await;
    let global = json!({"type": "GLOBAL", "global": {"shared_state": {"a": 1}, "stream_states": []}});
    let events = json!([{"at": 46, "do": "say", "message": {"type": "STATE", "state": global}}]);
    node.source("people", with(events), json!({})).await;
    fails(&node, "people", &["state"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silent_source_runs_on_unless_the_operator_set_a_limit() {
    let node = IoNode::start().await;
    node.source("people", with(json!([{"at": 46, "do": "sleep"}])), json!({})).await;
    node.until_ids("people_items", 45).await;
    // The status shows the time since the program's last output.
    let is_silent =
        |now: &Connector| (2..60).any(|seconds| now.docker_status.contains(&format!("{seconds} s ago")));
    node.until("people", "silent for two seconds", is_silent).await;
    assert_eq!(node.get("people").await.status, "RUNNING");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn source_that_ignores_sigterm_is_killed_with_its_children() {
    let node = IoNode::start().await;
    let events = json!([
        {"at": 46, "do": "stubborn"},
        {"at": 46, "do": "child"},
        {"at": 46, "do": "sleep"},
    ]);
    node.source("people", with(events), json!({})).await;
    hstream_testkit::eventually("its child", super::io_node::TIMEOUT, || async {
        (node.processes().len() >= 2).then_some(())
    })
    .await;
    node.pause("people").await;
    node.reaches("people", "STOPPED").await;
    node.until_no_process_is_left().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_child_that_keeps_the_output_open_does_not_keep_the_source_running() {
    let node = IoNode::start().await;
    node.source("people", with(json!([{"at": 46, "do": "child"}])), json!({})).await;
    node.reaches("people", "COMPLETED").await;
    assert_eq!(node.ids("people_items").await, up_to(100));
    node.until_no_process_is_left().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_may_limit_silence_and_the_time_of_an_answer() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("config.yaml");
    let command = json!([python(), "-S", "-E", fixture("source.py")]);
    let sources = json!({
        "hasty": {"command": command, "stall": "500ms"},
        "curt": {"command": command, "answer-within": "2s"},
    });
    let settings = json!({"hserver": {"hstream-io": {"sources": sources}}});
    // JSON is valid YAML.
    std::fs::write(&file, settings.to_string()).expect("a file");
    let flags = ["--config-path".to_owned(), file.display().to_string()];
    let node = IoNode::start_with(Store::default(), &flags).await;
    let silent = |events: Value| json!({"config": {"events": events}});

    let config = silent(json!([{"at": 46, "do": "sleep"}]));
    node.create("people", "SOURCE", "hasty", &config).await.expect("it is created");
    fails(&node, "people", &["stalled", "next try at"]).await;

    let config = silent(json!([{"at": 0, "do": "sleep", "command": "check"}]));
    let status = node.create("others", "SOURCE", "curt", &config).await.expect_err("the check does not end");
    assert!(status.message().contains("2s") || status.message().contains("2 s"), "{status}");
    node.delete("people").await;
    node.until_no_process_is_left().await;
}
