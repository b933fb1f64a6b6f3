//! Tests of a program's environment, and of where secrets are visible.

use super::io_node::{IoNode, TIMEOUT};
use hstreamdb_proto::api::ListConnectorsRequest;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn secret_is_visible_only_to_the_program() {
    let node = IoNode::start().await;
    let secret = "hunter2/ä";
    let line = "cannot connect to db://me:$password@host";
    let log = json!({"type": "LOG", "log": {"level": "ERROR", "message": line}});
    let own = json!({"password": secret, "events": [
        {"at": 2, "do": "say", "message": log},
        {"at": 3, "do": "write", "text": "GET /?password=$encoded&a=1"},
        {"at": 4, "do": "exit", "error": line},
    ]});
    node.source("people", own, json!({})).await;
    let failed = node.reaches("people", "FAILED").await;
    assert_eq!(node.notes.starts("people", "read")[0]["config"]["password"], secret);
    let listed = node.client().list_connectors(ListConnectorsRequest {}).await.expect("a list").into_inner();
    let logs = node.logs("people").await;
    assert!(logs.contains("cannot connect to db://me:") && logs.contains("GET /?password="), "{logs}");
    let command_lines = node.processes().into_iter().map(|pid| {
        let process = procfs::process::Process::new(pid.try_into().expect("a pid"));
        process.and_then(|process| process.cmdline()).unwrap_or_default().join(" ")
    });
    let seen = [format!("{failed:?}"), format!("{listed:?}"), logs, node.log(), command_lines.collect()];
    for (location, text) in ["get", "list", "its log", "the server's log", "command lines"].iter().zip(seen) {
        assert!(!text.contains("hunter2"), "the secret is in {location}: {text}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn program_gets_a_minimal_environment_and_its_own_folder() {
    let node = IoNode::start().await;
    node.source("people", json!({"events": [{"at": 5, "do": "sleep"}]}), json!({})).await;
    let start = hstream_testkit::eventually("the run", TIMEOUT, || async {
        node.notes.starts("people", "read").into_iter().next()
    })
    .await;
    let environment = start["environment"].as_object().expect("variables");
    let mut names: Vec<&str> = environment.keys().map(String::as_str).collect();
    // Python sets this variable itself in the C locale.
    names.retain(|name| *name != "LC_CTYPE");
    names.sort_unstable();
    let expected =
        ["AIRBYTE_STAGING_DIRECTORY", "DO_NOT_TRACK", "HOME", "LANG", "PATH", "PYTHONUNBUFFERED", "TMPDIR"];
    assert_eq!(names, expected);
    assert_eq!(environment["PYTHONUNBUFFERED"], "1");
    assert_eq!(start["beside"], json!([]), "the working directory is empty");
    for location in ["HOME", "TMPDIR", "AIRBYTE_STAGING_DIRECTORY"] {
        let path = environment[location].as_str().expect("a path");
        assert!(path.starts_with(node.folder().to_str().expect("text")), "{location} is {path}");
    }
    assert_eq!(start["modes"], json!({"--config": "0o600", "--catalog": "0o600"}));
    assert_eq!(start["pid"], start["group"], "it has a group of its own");
    let catalog: &Value = &start["catalog"]["streams"][0];
    assert_eq!((&catalog["generation_id"], &catalog["minimum_generation_id"]), (&json!(1), &json!(0)));
}
