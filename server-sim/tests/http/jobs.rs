//! Tests of the rights that operations on single jobs need, over REST.

use super::stream_changes::call_as;
use super::with_http;
use crate::support::*;
use axum::http::Method;
use hstream_server::auth::Tokens;
use hstream_server::node::NodeConfig;
use serde_json::{Value, json};
use std::time::Duration;

#[tokio::test]
async fn contents_need_the_right_to_read_and_workers_change_no_job() {
    let dir = tempfile::tempdir().unwrap();
    let tokens =
        ["owner", "viewer describe", "worker read-ack:q* write:q*", "narrow read:q write:q", "reader read"];
    let tokens = Tokens::new(tokens.map(str::to_owned));
    let node = start_node(NodeConfig { tokens, ..with_http(dir.path()) }).await.unwrap();
    let address = node.http_address().unwrap();
    let get = async |token, path: &str| call_as(address, token, Method::GET, path, Value::Null).await;
    let post = async |token, path: &str, body| call_as(address, token, Method::POST, path, body).await;
    post("owner", "/v1/queues", json!({"name": "q"})).await;
    post("owner", "/v1/streams/q", json!({"key": "secret", "data": {"secret": "x".repeat(5000)}})).await;
    let job = get("worker", "/v1/queues/q/jobs").await.1["jobs"][0].take();
    assert_eq!((job["key"].as_str(), job["payload_preview"].as_str().unwrap().len()), (Some("secret"), 1024));
    let attributes = json!({"dead-letter-subscription": "q", "dead-letter-record-id": job["id"], "dead-letter-reason": "secret"});
    post("owner", "/v1/streams/q-dead-letters", json!({"data": "secret", "attributes": attributes})).await;

    for (token, path) in [("viewer", "/v1/queues/q/jobs"), ("narrow", "/v1/queues/q/jobs?state=dead")] {
        let (_, page) = get(token, path).await;
        assert!(page["jobs"][0].is_object() && !page.to_string().contains("secret"), "{page}");
    }
    let (by_reason, groups) = ("/v1/queues/q/jobs?state=dead&reason=secret", "/console/queues/q/reasons");
    assert_eq!((get("narrow", by_reason).await.0, get("narrow", groups).await.0), (403, 403));
    assert_eq!(get("reader", groups).await.1, json!([{"reason": "secret", "jobs": 1}]));

    let dead = get("reader", by_reason).await.1["jobs"][0].take();
    let by_id = format!("/v1/queues/q/jobs/{}", job["id"].as_str().unwrap());
    let [cancel, retry] = [(job, "cancel"), (dead, "retry")]
        .map(|(job, verb)| format!("/v1/queues/q/jobs/{}/{verb}", job["id"].as_str().unwrap()));
    for (token, path) in
        [("worker", &cancel), ("viewer", &cancel), ("worker", &retry), ("narrow", &retry), ("reader", &retry)]
    {
        assert_eq!(post(token, path, Value::Null).await.0, 403, "{token} {path}");
    }
    assert_eq!(post("narrow", &cancel, Value::Null).await, (200, json!({"outcome": "cancelled"})));

    for (token, reason) in [("viewer", Value::Null), ("narrow", Value::Null), ("reader", json!("secret"))] {
        let (_, found) = get(token, &by_id).await;
        assert_eq!((&found["state"], &found["reason"]), (&json!("dead"), &reason), "{token}");
    }
    assert!(post("narrow", &cancel, Value::Null).await.1["warning"].is_string());
    for path in [format!("{cancel}?include_dead=true"), format!("{by_id}/retry")] {
        assert_eq!(post("narrow", &path, Value::Null).await.0, 403, "{path}");
    }
    assert_eq!(post("owner", &retry, Value::Null).await.0, 200);
    node.shutdown(Duration::from_secs(5)).await;
}
