//! Tests of the retention, the replicas and the size of a stream over REST, with restricted tokens.

use super::{ask, with_http};
use crate::support::*;
use axum::http::Method;
use hstream_server::auth::Tokens;
use hstream_server::node::NodeConfig;
use serde_json::{Value, json};
use std::time::Duration;

#[tokio::test]
async fn size_limit_trims_the_stream_and_changes_require_rights() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("tokens");
    std::fs::write(&path, "admin\nviewer describe:s\nowner manage:s\n").unwrap();
    let tokens = Tokens::with_file([], path).unwrap();
    let node = start_node(NodeConfig { tokens, ..with_http(&dir.path().join("data")) }).await.unwrap();
    let address = node.http_address().unwrap();
    let call = async |token: &str, method: Method, path: &str, body: Value| {
        let (token, body) =
            (format!("Bearer {token}"), if body.is_null() { String::new() } else { body.to_string() });
        let answer = ask(address, method, path, &[("authorization", &token)], &body).await;
        (answer.status.as_u16(), serde_json::from_str(&answer.body).unwrap_or(Value::String(answer.body)))
    };
    let storage = async || call("viewer", Method::GET, "/v1/streams/s/storage", Value::Null).await.1;
    call("admin", Method::POST, "/v1/streams", json!({"stream_name": "s"})).await;

    let change = json!({"backlog_duration": 600, "retention_bytes": 2500});
    let expected = json!({"stream_name": "s", "backlog_duration": 600, "retention_bytes": 2500,
        "new_records_only": false, "notice": null});
    assert_eq!(call("owner", Method::PATCH, "/v1/streams/s", change.clone()).await, (200, expected));
    for (token, method, path, body, status) in [
        ("viewer", Method::PATCH, "/v1/streams/s", change.clone(), 403),
        ("admin", Method::PATCH, "/v1/streams/missing", change.clone(), 404),
        ("admin", Method::PATCH, "/v1/streams/s%20-b%201", change, 400),
        ("admin", Method::PATCH, "/v1/streams/s", json!({}), 400),
        ("admin", Method::PATCH, "/v1/streams/s", json!({"backlog_duration": u32::MAX}), 400),
        ("admin", Method::PATCH, "/v1/streams/s", json!({"retention_bytes": -1}), 400),
        ("owner", Method::POST, "/v1/streams/s/raise-replicas", json!({}), 403),
        ("admin", Method::POST, "/v1/streams/s/raise-replicas", json!({"replication_factor": 2}), 400),
        ("admin", Method::POST, "/v1/raise-replicas", json!({}), 200),
        ("owner", Method::POST, "/v1/streams/s/lower-replicas", json!({}), 403),
        ("admin", Method::POST, "/v1/streams/s/lower-replicas", json!({"replication_factor": 2}), 400),
        ("admin", Method::POST, "/v1/lower-replicas", json!({}), 200),
    ] {
        let answer = call(token, method, path, body.clone()).await;
        assert_eq!(answer.0, status, "{token} {path} {body}: {answer:?}");
    }

    // Each batch has a little more than 1,000 bytes, so three of them reach the limit.
    for _ in 0..10 {
        call("admin", Method::POST, "/v1/streams/s/records", json!([{"data": "x".repeat(1000)}])).await;
    }
    poll("the stream is trimmed", async || storage().await["records"] == 3).await;
    let bytes = storage().await["bytes"].as_u64().unwrap();
    assert!((3000..3600).contains(&bytes), "{bytes}");
    let metrics = call("admin", Method::GET, "/metrics", Value::Null).await.1;
    for (name, value) in [("bytes", bytes), ("retention_bytes", 2500)] {
        let sample = format!("hstream_stream_{name}{{stream=\"s\"}} {value}\n");
        assert!(metrics.as_str().unwrap().contains(&sample), "{sample}");
    }
    node.shutdown(Duration::from_secs(5)).await;
}
