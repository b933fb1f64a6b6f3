//! Tests of job queues over REST, with restricted tokens.

use super::stream_changes::call_as;
use super::with_http;
use crate::support::*;
use axum::http::Method;
use hstream_server::auth::Tokens;
use hstream_server::node::NodeConfig;
use serde_json::{Value, json};
use std::time::Duration;

#[tokio::test]
async fn only_the_first_creation_needs_rights_and_a_changed_queue_gives_warnings() {
    let dir = tempfile::tempdir().unwrap();
    let tokens =
        ["owner name=owner read:q* write:q* manage:q*", "narrow read:q write:q* manage:q", "worker read:q"];
    let tokens = Tokens::new(tokens.map(str::to_owned));
    let node = start_node(NodeConfig { tokens, ..with_http(dir.path()) }).await.unwrap();
    let address = node.http_address().unwrap();
    let call = async |token, method, path, body| call_as(address, token, method, path, body).await;
    let create = async |token, body| call(token, Method::POST, "/v1/queues", body).await;
    for token in ["narrow", "worker"] {
        assert_eq!(create(token, json!({"name": "q"})).await.0, 403);
    }
    assert_eq!(call("owner", Method::GET, "/v1/streams", Value::Null).await.1, json!([]));

    let queue = json!({"name": "q", "dead_letter_stream": "q-dead-letters", "order_by_key": true, "max_deliveries": 25,
        "backoff_base_ms": 1000, "backoff_max_ms": 300_000, "ack_timeout_seconds": 60, "backlog_duration": 2_678_400,
        "shard_count": 1, "idempotency_window_secs": 600, "backoff_on_lost_worker": true});
    for token in ["owner", "worker"] {
        assert_eq!(
            create(token, json!({"name": "q", "order_by_key": true, "idempotency_window_secs": 600})).await,
            (200, queue.clone())
        );
    }
    assert_eq!(call("worker", Method::GET, "/v1/subscriptions", Value::Null).await.1[0]["job_queue"], true);

    call("owner", Method::PATCH, "/v1/subscriptions/q", json!({"hold_records": false})).await;
    call("owner", Method::PATCH, "/v1/streams/q-dead-letters", json!({"backlog_duration": 60})).await;
    let (_, changed) = create("owner", json!({"name": "q", "max_deliveries": 3})).await;
    for text in ["max_deliveries 25 instead of 3", "does not hold its records", "keeps dead letters only"] {
        assert!(changed["warning"].as_str().unwrap().contains(text), "{changed}");
    }

    for (token, status) in [("worker", 403), ("narrow", 403), ("owner", 200), ("owner", 404)] {
        assert_eq!(call(token, Method::DELETE, "/v1/queues/q", Value::Null).await.0, status, "{token}");
    }
    assert_eq!(call("owner", Method::GET, "/v1/streams", Value::Null).await.1, json!([]));
    node.shutdown(Duration::from_secs(5)).await;
}

#[tokio::test]
async fn read_ack_consumes_and_changes_nothing_else() {
    let dir = tempfile::tempdir().unwrap();
    let tokens = Tokens::new(
        ["owner", "worker read-ack:q* write:q*", "other read-ack:r read-only:q"].map(str::to_owned),
    );
    let node = start_node(NodeConfig { tokens, ..with_http(dir.path()) }).await.unwrap();
    let address = node.http_address().unwrap();
    let post = async |token, path, body| call_as(address, token, Method::POST, path, body).await;
    for token in ["owner", "worker"] {
        assert_eq!(post(token, "/v1/queues", json!({"name": "q"})).await.0, 200);
    }
    post("owner", "/v1/streams/q", json!({"data": 1})).await;
    assert_eq!(post("other", "/v1/subscriptions/q/fetch", json!({})).await.0, 403);
    let (_, fetched) = post("worker", "/v1/subscriptions/q/fetch", json!({"wait_ms": 60_000})).await;
    for (token, status) in [("other", 403), ("worker", 200)] {
        assert_eq!(
            post(token, "/v1/subscriptions/q/ack", json!({"lease": fetched["lease"]})).await.0,
            status
        );
    }
    for (method, path, body) in [
        (Method::POST, "/v1/subscriptions", json!({"subscription_id": "new", "stream_name": "q"})),
        (Method::POST, "/v1/subscriptions/q/seek", json!({"to": "latest"})),
        (Method::POST, "/v1/subscriptions/q/redrive", json!({})),
        (Method::PATCH, "/v1/subscriptions/q", json!({"hold_records": false})),
        (Method::DELETE, "/v1/subscriptions/q", Value::Null),
        (Method::DELETE, "/v1/queues/q", Value::Null),
    ] {
        let (status, problem) = call_as(address, "worker", method, path, body).await;
        assert_eq!(status, 403, "{path}: {problem}");
    }
    node.shutdown(Duration::from_secs(5)).await;
}
