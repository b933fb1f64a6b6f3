//! Tests of checking configurations and listing the streams of sources.

use super::io_node::{IoNode, TARGET};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use hstreamdb::{Error, ErrorKind, admin::ConnectorKind};
use serde_json::{Value, json};

pub fn reason(error: &Error) -> &str {
    assert_eq!(error.code(), Some(604), "{error}");
    error.extra().and_then(|extra| extra["message"].as_str()).expect("a reason")
}

/// An event by which a command replaces the password.
fn refresh(command: &str, runs: &[u32], password: &str) -> Value {
    let control = json!({"type": "CONNECTOR_CONFIG", "emitted_at": 1, "connectorConfig": {"config": {"password": password}}});
    json!({"at": 0, "do": "say", "command": command, "runs": runs, "message": {"type": "CONTROL", "control": control}})
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn config_test_reports_errors_without_leaking_secrets_or_storing_state() {
    let node = IoNode::start().await;
    let client = node.library().await;
    let test =
        async |kind, config: Value| client.test_connector_config(kind, TARGET, &config.to_string()).await;
    let fails = json!({"at": 0, "do": "exit", "command": "discover", "error": "no tables for $password", "kind": "config_error"});
    for (kind, config, says) in [
        (
            ConnectorKind::Source,
            json!({"config": {"password": "hunter22", "refuse": "wrong: hunter22"}}),
            "wrong: **********",
        ),
        (
            ConnectorKind::Source,
            json!({"config": {"password": "hunter22", "events": [fails]}}),
            "no tables for **********",
        ),
        (ConnectorKind::Source, json!({"config": {}, "streams": ["itemz"]}), "similar names: items"),
        (ConnectorKind::Source, json!({"config": {}, "cursor": {"users": "at"}}), "which is not read"),
        (ConnectorKind::Source, json!({"config": {}, "intervall": "1m"}), "is not a setting"),
        (ConnectorKind::Sink, json!({"config": {}, "stream": "missing"}), "there is no stream"),
    ] {
        let error = test(kind, config).await.unwrap_err();
        assert!(reason(&error).contains(says) && !format!("{error:?}").contains("hunter22"), "{error:?}");
    }
    let config =
        json!({"config": {"password": "first-token", "events": [refresh("check", &[1], "second-token")]}});
    let warnings = test(ConnectorKind::Source, config).await.unwrap().warnings;
    assert!(
        matches!(&warnings[..], [one] if one.contains("\"password\"") && !one.contains("second-token")),
        "{warnings:?}"
    );

    assert!(
        client.list_connectors().await.unwrap().is_empty() && client.list_streams().await.unwrap().is_empty()
    );
    assert_eq!(
        std::fs::read_dir(node.folder().join("tasks"))
            .unwrap()
            .flatten()
            .filter(|one| one.path().is_dir())
            .count(),
        0
    );
    assert!(!node.log().contains("hunter22"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hanging_config_tests_fill_their_queue_without_delaying_creation() {
    let node = IoNode::start().await;
    let client = node.library().await;
    let hangs = json!({"config": {"events": [{"at": 0, "do": "sleep", "command": "check"}]}}).to_string();
    let mut tests: FuturesUnordered<_> =
        (0..19).map(|_| client.test_connector_config(ConnectorKind::Source, TARGET, &hangs)).collect();
    let refused = tests.next().await.unwrap().unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::Overloaded, "{refused}");
    node.source("people", json!({}), json!({})).await;
    node.reaches("people", "COMPLETED").await;
    assert!(tests.next().now_or_never().is_none(), "the other tests are still waiting");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connector_keeps_a_token_that_its_test_has_refreshed() {
    let node = IoNode::start().await;
    let own = json!({"password": "first-token", "events": [refresh("check", &[2], "second-token")]});
    node.source("people", own, json!({})).await;
    node.reaches("people", "COMPLETED").await;
    let client = node.library().await;
    for _ in 0..2 {
        assert!(client.test_connector("people").await.unwrap().warnings.is_empty());
    }
    let passwords: Vec<Value> = node
        .notes
        .starts("people", "check")
        .iter()
        .map(|start| start["config"]["password"].clone())
        .collect();
    assert_eq!(passwords, ["first-token", "first-token", "second-token"]);
    assert_eq!(node.notes.starts("people", "read").len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connector_streams_list_their_sync_mode_target_and_columns() {
    let node = IoNode::start().await;
    let fields =
        json!({"id": {"type": "integer"}, "at": {"type": "string", "format": "date-time"}, "odd": {}});
    let streams = json!([
        {"name": "users", "namespace": "public", "records": 3, "schema": {"properties": fields}},
        {"name": "rates", "records": 3, "cursor": false},
        {"name": "logs"},
    ]);
    node.source("shop", json!({"streams": streams}), json!({"streams": ["users", "rates"]})).await;
    node.reaches("shop", "COMPLETED").await;
    let client = node.library().await;
    let listed = client.list_connector_streams("shop").await.unwrap();
    let rows: Vec<_> = listed
        .iter()
        .map(|one| {
            (
                &*one.name,
                one.sync_modes.len(),
                one.sync_mode.as_deref(),
                one.target_stream.as_deref(),
                one.has_position,
            )
        })
        .collect();
    let expected = [
        ("public.users", 2, Some("incremental"), Some("shop_public_users"), true),
        ("rates", 1, Some("full_refresh"), Some("shop_rates"), false),
        ("logs", 2, None, None, false),
    ];
    assert_eq!(rows, expected);
    let columns: Vec<_> = listed[0].columns.iter().map(|one| (&*one.name, &*one.data_type)).collect();
    assert_eq!(columns, [("at", "timestamp"), ("id", "integer"), ("odd", "any")]);
    assert_eq!(node.notes.starts("shop", "discover").len(), 1, "the catalog of the run is used");

    node.sink("lake", "shop_rates", json!({}), json!({})).await;
    let refused = client.list_connector_streams("lake").await.unwrap_err();
    assert!(refused.message().contains("is a sink"), "{refused}");
}
