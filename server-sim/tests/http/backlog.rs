//! Tests of the lag, status, seek, redrive and policy of a subscription over REST, with restricted tokens.

use super::{ask, with_http};
use crate::support::*;
use axum::http::Method;
use hstream_server::auth::Tokens;
use hstream_server::node::NodeConfig;
use serde_json::{Value, json};
use std::time::Duration;

const TOKENS: &str = "admin\nviewer describe:s\nreader read:s\nworker read:s,dead write:dead\n\
                      writer read:s write:s\noperator read:s,dead write:s\n";

#[tokio::test]
async fn each_call_needs_its_rights() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("tokens");
    std::fs::write(&path, TOKENS).unwrap();
    let tokens = Tokens::with_file([], path).unwrap();
    let node = start_node(NodeConfig { tokens, ..with_http(&dir.path().join("data")) }).await.unwrap();
    let address = node.http_address().unwrap();
    let call = async |token: &str, path: &str, body: Option<Value>| {
        let method = if body.is_some() { Method::POST } else { Method::GET };
        let (token, body) =
            (format!("Bearer {token}"), body.map(|body| body.to_string()).unwrap_or_default());
        let answer = ask(address, method, &format!("/v1/{path}"), &[("authorization", &token)], &body).await;
        (answer.status.as_u16(), serde_json::from_str::<Value>(&answer.body).unwrap())
    };
    let ok = async |token: &str, path: &str, body: Option<Value>| {
        let (status, answer) = call(token, path, body).await;
        assert_eq!(status, 200, "{path}: {answer}");
        answer
    };
    for stream in ["s", "dead"] {
        ok("admin", "streams", Some(json!({"stream_name": stream}))).await;
    }
    let new = json!({"subscription_id": "b", "stream_name": "s", "ack_timeout_seconds": 600, "max_deliveries": 1,
        "dead_letter_stream": "dead", "backoff_base_ms": 100, "backoff_max_ms": 200, "strict_order": true, "shared": true});
    ok("admin", "subscriptions", Some(new.clone())).await;
    let described = ok("viewer", "subscriptions/b", None).await;
    for (name, value) in new.as_object().unwrap() {
        assert_eq!(&described[name], value, "{name}");
    }
    assert_eq!(ok("viewer", "subscriptions", None).await, json!([described]));

    ok("admin", "streams/s/records", Some(json!([{"data": "skipped"}, {"key": "k", "data": "poison"}])))
        .await;
    let lag = ok("viewer", "subscriptions/b/lag", None).await;
    assert_eq!((&lag["records"], &lag["shards"][0]["records"]), (&json!(2), &json!(2)), "{lag}");
    assert!(lag["oldest_time"].as_str().unwrap().ends_with('Z'), "{lag}");
    let id = ok("reader", "streams/s/records", None).await["records"][1]["id"].clone();
    for (token, path, body, status) in [
        ("viewer", "b/seek", json!({"to": "latest"}), 403),
        ("reader", "b/seek", json!({"to": "soon"}), 400),
        ("reader", "b%20--force/seek", json!({"to": "latest"}), 400),
        ("admin", "missing/seek", json!({"to": "latest"}), 404),
        ("viewer", "b/redrive", Value::Null, 403),
        ("reader", "b/redrive", Value::Null, 403),
        ("worker", "b/redrive", Value::Null, 403),
        ("writer", "b/redrive", Value::Null, 403),
    ] {
        assert_eq!(
            call(token, &format!("subscriptions/{path}"), Some(body)).await.0,
            status,
            "{token} {path}"
        );
    }
    assert_eq!(ok("reader", "subscriptions/b/seek", Some(json!({"to": id}))).await, json!({"next": [id]}));

    let fetch =
        async |wait_ms: u32| ok("reader", "subscriptions/b/fetch", Some(json!({"wait_ms": wait_ms}))).await;
    assert_eq!(fetch(60_000).await["records"][0]["data"], "poison");
    for (token, key) in [("viewer", Value::Null), ("reader", json!("k"))] {
        let blocking = &ok(token, "subscriptions/b/status", None).await["blocking_record"];
        assert_eq!((&blocking["id"], &blocking["key"]), (&id, &key), "{token}");
    }
    super::shorten_ack_timeout(address, "b", &[("authorization", "Bearer admin")]).await;
    poll("the record is a dead letter", async || {
        fetch(100).await;
        ok("viewer", "subscriptions/b/lag", None).await["records"] == 0
    })
    .await;
    assert_eq!(ok("viewer", "subscriptions/b/status", None).await["dead_letters"], 1);
    let metrics = ask(address, Method::GET, "/metrics", &[("authorization", "Bearer admin")], "").await.body;
    for line in [
        "dead_letters_total{subscription=\"b\",stream=\"s\"} 1",
        "in_flight_records{subscription=\"b\",stream=\"s\"} 0",
    ] {
        assert!(metrics.contains(line), "{line}");
    }
    for (token, name, value, status) in [
        ("viewer", "max_unacked_records", 5, 403),
        ("reader", "max_unacked_records", 5, 200),
        ("reader", "ack_timeout_seconds", 60, 403),
        ("reader", "backoff_base_ms", 1, 403),
        ("worker", "ack_timeout_seconds", 0, 400),
        ("worker", "ack_timeout_seconds", 60, 200),
    ] {
        let (bearer, body) = (format!("Bearer {token}"), json!({name: value}).to_string());
        let answer =
            ask(address, Method::PATCH, "/v1/subscriptions/b", &[("authorization", &bearer)], &body).await;
        assert_eq!(answer.status.as_u16(), status, "{token} {name}: {}", answer.body);
        assert!(status != 200 || answer.body.contains(&format!("\"{name}\":{value},")), "{}", answer.body);
    }
    assert_eq!(ok("operator", "subscriptions/b/redrive", Some(Value::Null)).await, json!({"records": 1}));
    let fetched = fetch(60_000).await;
    let record = &fetched["records"][0];
    assert_eq!(
        (&record["data"], &record["attributes"]),
        (&json!("poison"), &json!({"redriven-record-id": id}))
    );
    ok("reader", "subscriptions/b/ack", Some(json!({"lease": fetched["lease"]}))).await;
    assert_eq!(ok("viewer", "subscriptions/b/lag", None).await["records"], 0);
    node.shutdown(Duration::from_secs(5)).await;
}
