//! Tests of the retention, the replicas and the size of a stream over REST, with restricted tokens.

use super::{ask, with_http};
use crate::support::*;
use axum::http::Method;
use hstream_server::auth::Tokens;
use hstream_server::node::NodeConfig;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::time::Duration;

pub(super) async fn call_as(
    address: SocketAddr,
    token: &str,
    method: Method,
    path: &str,
    body: Value,
) -> (u16, Value) {
    let (token, body) =
        (format!("Bearer {token}"), if body.is_null() { String::new() } else { body.to_string() });
    let answer = ask(address, method, path, &[("authorization", &token)], &body).await;
    (answer.status.as_u16(), serde_json::from_str(&answer.body).unwrap_or(Value::String(answer.body)))
}

#[tokio::test]
async fn size_limit_trims_the_stream_and_changes_require_rights() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("tokens");
    std::fs::write(&path, "admin\nviewer describe:s\nowner manage:s\n").unwrap();
    let tokens = Tokens::with_file([], path).unwrap();
    let node = start_node(NodeConfig { tokens, ..with_http(&dir.path().join("data")) }).await.unwrap();
    let address = node.http_address().unwrap();
    let call = async |token, method, path, body| call_as(address, token, method, path, body).await;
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

#[tokio::test]
async fn holds_require_manage_and_losses_are_reported_to_tokens_that_see_the_reader() {
    let dir = tempfile::tempdir().unwrap();
    let tokens = Tokens::new(["admin", "worker read:s", "stranger read:other"].map(str::to_owned));
    let node = start_node(NodeConfig { tokens, ..with_http(dir.path()) }).await.unwrap();
    let address = node.http_address().unwrap();
    let call = async |token, method, path, body| call_as(address, token, method, path, body).await;
    let get = async |token, path| call(token, Method::GET, path, Value::Null).await.1;
    let has_sample = async |sample: &str| get("admin", "/metrics").await.as_str().unwrap().contains(sample);
    let subscription = |id, holds| json!({"subscription_id": id, "stream_name": "s", "hold_records": holds});
    let query = json!({"sql": "CREATE STREAM q AS SELECT * FROM s WITH (HOLD_RECORDS = TRUE);"});
    for (token, method, path, body, status) in [
        ("admin", Method::POST, "/v1/streams", json!({"stream_name": "s", "backlog_duration": 3600}), 200),
        ("worker", Method::POST, "/v1/subscriptions", subscription("a", true), 403),
        ("worker", Method::POST, "/v1/subscriptions", subscription("a", false), 200),
        ("worker", Method::PATCH, "/v1/subscriptions/a", json!({"hold_records": true}), 403),
        ("admin", Method::POST, "/v1/streams/s/records", json!([{"data": {"n": 1}}]), 200),
    ] {
        let answer = call(token, method, path, body).await;
        assert_eq!(answer.0, status, "{token} {path}: {answer:?}");
    }
    let expiry = r#"hstream_reader_unread_expiry_seconds{kind="subscription",reader="a",stream="s"} 3"#;
    poll("the expiry is announced", async || has_sample(expiry).await).await;

    let altered = call("admin", Method::PATCH, "/v1/subscriptions/a", json!({"hold_records": true})).await;
    assert_eq!(altered.1["hold_records"], true, "{altered:?}");
    assert_eq!(call("admin", Method::POST, "/v1/queries", query).await.0, 200);
    assert_eq!(call("admin", Method::POST, "/v1/queries/q/pause", Value::Null).await.0, 200);
    call("admin", Method::POST, "/v1/streams/s/records", json!([{"data": {"n": 2}}, {"data": {"n": 3}}]))
        .await;
    let storage = get("worker", "/v1/streams/s/storage").await;
    let holders = storage["holders"].as_array().unwrap().iter();
    let holders: Value =
        holders.map(|holder| json!([holder["kind"], holder["name"], holder["records"]])).collect();
    assert_eq!(holders, json!([["subscription", "a", 3], ["query", null, 2]]));
    assert!(has_sample(&format!("hstream_stream_held_bytes{{stream=\"s\"}} {}\n", storage["bytes"])).await);

    for (force, status) in [(false, 409), (true, 200)] {
        let trim = json!({"before": "latest", "force": force});
        assert_eq!(call("admin", Method::POST, "/v1/streams/s/trim", trim).await.0, status);
    }
    let loss = |kind, name, records| json!({"kind": kind, "name": name, "removed_unread_records": records, "is_lower_bound": false});
    let all = json!([loss("query", "q", 2), loss("subscription", "a", 3)]);
    poll("the losses are counted", async || get("admin", "/v1/retention").await["losses"] == all).await;
    assert_eq!(get("worker", "/v1/retention").await["losses"], json!([all[1]]));
    assert_eq!(get("stranger", "/v1/retention").await["losses"], json!([]));
    assert_eq!(get("admin", "/v1/queries/q").await["removed_unread_records"], 2);
    assert!(has_sample("hstream_query_removed_unread_records_total{query=\"q\"} 2\n").await);
    node.shutdown(Duration::from_secs(5)).await;
}

#[tokio::test]
async fn creations_accept_existing_resources_and_producer_names_are_managed() {
    let dir = tempfile::tempdir().unwrap();
    let tokens = Tokens::new(["admin", "worker read:s write:s"].map(str::to_owned));
    let node = start_node(NodeConfig { tokens, ..with_http(dir.path()) }).await.unwrap();
    let address = node.http_address().unwrap();
    let call = async |token, method, path, body| call_as(address, token, method, path, body).await;
    let stream = |name, more| merged(json!({"stream_name": name}), more);
    let subscription = |name, more| merged(stream(name, json!({"subscription_id": "sub"})), more);
    let sql = |text| json!({"sql": format!("CREATE STREAM IF NOT EXISTS {text}")});
    for (token, path, body, status, says) in [
        ("worker", "/v1/streams", stream("s", json!({})), 403, "may not"),
        ("admin", "/v1/streams", stream("s", json!({"shard_count": 2, "retention_bytes": 900})), 200, ""),
        ("worker", "/v1/streams", stream("s", json!({"retention_bytes": 900})), 200, ""),
        (
            "admin",
            "/v1/streams",
            stream("s", json!({"retention_bytes": 0})),
            409,
            "retention_bytes 900 instead of 0",
        ),
        ("admin", "/v1/streams", stream("s", json!({"shard_count": 1})), 409, "shard_count 2 instead of 1"),
        ("admin", "/v1/streams", json!({"stream_name": "s", "if_not_exists": false}), 409, "StreamExists"),
        ("admin", "/v1/sql", sql("dead WITH (RETENTION_BYTES = '1KB')"), 200, ""),
        ("admin", "/v1/sql", sql("dead WITH (RETENTION_BYTES = 1000)"), 200, ""),
        (
            "admin",
            "/v1/sql",
            sql("dead WITH (RETENTION_BYTES = 5)"),
            200,
            "retention_bytes 1000 instead of 5",
        ),
        ("admin", "/v1/subscriptions", subscription("s", json!({"dead_letter_stream": "dead"})), 200, ""),
        (
            "worker",
            "/v1/subscriptions",
            subscription("s", json!({"dead_letter_stream": "dead", "max_deliveries": 0})),
            200,
            "",
        ),
        (
            "worker",
            "/v1/subscriptions",
            subscription("s", json!({"ack_timeout_seconds": 5})),
            200,
            "600 instead of 5",
        ),
        (
            "admin",
            "/v1/subscriptions",
            subscription("s", json!({"shared": true})),
            409,
            "shared false instead of true",
        ),
        ("admin", "/v1/subscriptions", subscription("dead", json!({})), 409, "cannot be changed"),
    ] {
        let (found, answer) = call(token, Method::POST, path, body.clone()).await;
        let answer = answer.to_string();
        let is_right = if says.is_empty() { !answer.contains("instead of") } else { answer.contains(says) };
        assert!(found == status && is_right, "{token} {body}: {found} {answer}");
    }
    let described = call("worker", Method::GET, "/v1/subscriptions/sub", Value::Null).await.1;
    assert_eq!((&described["max_deliveries"], &described["dead_letter_stream"]), (&json!(0), &json!("dead")));

    let client = hstreamdb::Client::builder()
        .url(node.url())
        .set("auth_token", "worker")
        .unwrap()
        .connect()
        .await
        .unwrap();
    let producer = client.producer("s").name("a/b c").build().await.unwrap();
    producer.append_with_sequence(hstreamdb::Record::raw("x"), u64::MAX).await.unwrap().await.unwrap();
    let names = async || call("worker", Method::GET, "/v1/streams/s/producer-names", Value::Null).await.1;
    let listed = names().await;
    assert_eq!(
        (&listed[0]["name"], &listed[0]["last_sequence"]),
        (&json!("a/b c"), &json!(u64::MAX.to_string()))
    );
    for (token, status) in [("worker", 403), ("admin", 200), ("admin", 404)] {
        let answer = call(token, Method::DELETE, "/v1/streams/s/producer-names/a%2Fb%20c", Value::Null).await;
        assert_eq!(answer.0, status, "{answer:?}");
    }
    assert_eq!(names().await, json!([]));

    // The client also accepts a stream that its token may use and may not create.
    let options = hstreamdb::StreamOptions::new();
    assert_eq!(client.create_stream("s", options).await.unwrap().shard_count, 2);
    let refused = client.create_stream("dead", options).await.unwrap_err();
    assert_eq!(refused.kind(), hstreamdb::ErrorKind::PermissionDenied, "{refused}");
    node.shutdown(Duration::from_secs(5)).await;
}

fn merged(mut fields: Value, more: Value) -> Value {
    fields.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    fields
}
