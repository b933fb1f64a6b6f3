//! Tests of idempotency keys and delivery times over REST. Appends use a token that may only write.

use super::{ask, with_http};
use crate::support::*;
use axum::http::Method;
use hstream_server::auth::Tokens;
use hstream_server::node::{Node, NodeConfig};
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;

const LINES: (&str, &str) = ("content-type", "application/x-ndjson");

async fn start(folder: &Path) -> Node {
    let tokens = Tokens::new(["admin", "writer write:s"].map(str::to_owned));
    let node = start_node(NodeConfig { tokens, max_record_size: 4096, ..with_http(folder) }).await.unwrap();
    let stream = json!({"stream_name": "s", "shard_count": 2, "backlog_duration": 7200, "idempotency_window_secs": 600});
    manage(&node, Method::POST, "streams", stream).await;
    node
}

async fn manage(node: &Node, method: Method, path: &str, body: impl ToString) -> Value {
    let (address, path) = (node.http_address().unwrap(), format!("/v1/{path}"));
    let answer = ask(address, method, &path, &[("authorization", "Bearer admin")], &body.to_string()).await;
    assert_eq!(answer.status, 200, "{path}: {}", answer.body);
    answer.body.parse().unwrap()
}

async fn post(node: &Node, suffix: &str, headers: &[(&str, &str)], body: impl ToString) -> (u16, Value) {
    let (path, headers) =
        (format!("/v1/streams/s{suffix}"), [headers, &[("authorization", "Bearer writer")]].concat());
    let answer = ask(node.http_address().unwrap(), Method::POST, &path, &headers, &body.to_string()).await;
    (answer.status.as_u16(), answer.body.parse().unwrap())
}

#[tokio::test]
async fn a_repeated_request_stores_only_its_missing_records() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path()).await;
    let key = |value| [("idempotency-key", value)];
    let three = json!([{"data": 1}, {"data": 1}, {"key": "a", "data": 2}]);
    let first = post(&node, "/records", &key("r1"), &three).await.1;
    assert_eq!((&first["stored"], first.get("duplicates")), (&json!(3), None));
    let repeated = json!({"stored": 0, "duplicates": 3, "is_duplicate": [true, true, true], "ids": first["ids"], "shards": {}});
    assert_eq!(post(&node, "/records", &key("\"r1\""), &three).await, (200, repeated));
    let single = post(&node, "", &key("r1"), json!({"data": 1})).await.1;
    assert_eq!((&single["id"], &single["is_duplicate"]), (&first["ids"][0], &json!(true)));
    let bytes = [key("r1")[0], ("content-type", "application/octet-stream")];
    assert_eq!(post(&node, "/records", &bytes, "x").await.1["duplicates"], 1);
    let own = json!(
        [None, Some("r1"), Some("b"), None, Some("b")].map(|key| json!({"data": 3, "idempotency_key": key}))
    );
    assert_eq!(
        post(&node, "/records", &[], own).await.1["is_duplicate"],
        json!([false, true, false, false, true])
    );

    // These lines fill several batches, which need room for their digests.
    let (lines, headers) = ("{\"data\": 4}\n".repeat(500), [LINES, key("r2")[0]]);
    let (status, broken) = post(&node, "/records", &headers, format!("{lines}oops\n")).await;
    assert_eq!((status, &broken["stored"]), (400, &json!(500)));
    assert!(broken["message"].as_str().unwrap().contains("repeat the whole body"), "{broken}");
    let whole = post(&node, "/records", &headers, lines.repeat(2)).await.1;
    assert_eq!((&whole["stored"], &whole["duplicates"]), (&json!(500), &json!(500)));

    for headers in [&key("")[..], &[key("a")[0], key("b")[0]]] {
        assert_eq!(post(&node, "/records", headers, &three).await.0, 400, "{headers:?}");
    }
    let all = manage(&node, Method::GET, "streams/s/records?limit=2000", "").await;
    assert_eq!(all["records"].as_array().unwrap().len(), 1006);
    assert_eq!(manage(&node, Method::GET, "streams/s/storage", "").await["idempotency_window_secs"], 600);
    let altered = manage(&node, Method::PATCH, "streams/s", json!({"idempotency_window_secs": 60})).await;
    assert_eq!(altered["idempotency_window_secs"], 60);
    node.shutdown(Duration::from_secs(5)).await;
}

#[tokio::test]
async fn records_wait_for_their_own_time_or_that_of_the_request() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path()).await;
    let subscription = json!({"subscription_id": "w", "stream_name": "s", "offset": "EARLIEST"});
    manage(&node, Method::POST, "subscriptions", subscription).await;
    let later = hstream_store::now_ms() + 1_800_000;
    let records = json!([
        {"data": "default"},
        {"data": "time", "deliver_at": later},
        {"data": "past", "deliver_at": "2020-01-31T12:00:00+01:00"},
        {"data": "beyond", "delay_ms": 9_000_000},
    ]);
    let (status, refused) = post(&node, "/records?delay_ms=3600000", &[], records).await;
    assert_eq!((status, &refused["stored"], &refused["line"]), (400, &json!(3), &json!(4)), "{refused}");
    for (record, reason) in [
        (json!({"data": 1, "deliver_at": later / 1000}), "looks like seconds"),
        (json!({"data": 1, "deliver_at": "tomorrow"}), "is not a time"),
        (json!({"data": 1, "deliver_at": later, "delay_ms": 1}), "either"),
        (json!({"data": 1, "delay_ms": -1}), "delay_ms"),
        (json!({"data": 1, "delay_ms": i64::MAX}), "retention"),
    ] {
        let (status, problem) = post(&node, "/records", &[], record).await;
        assert!(status == 400 && problem["message"].as_str().unwrap().contains(reason), "{problem}");
    }
    let path = format!("/records?delay_ms={}", u64::MAX);
    assert_eq!(post(&node, &path, &[], json!({"data": 1, "delay_ms": 0})).await.0, 400);
    let fetched = manage(&node, Method::POST, "subscriptions/w/fetch", json!({"wait_ms": 60_000})).await;
    assert_eq!((&fetched["records"][0]["data"], fetched["records"].get(1)), (&json!("past"), None));
    let status = async || manage(&node, Method::GET, "subscriptions/w/status", "").await;
    poll("two records wait", async || status().await["scheduled_records"] == 2).await;
    node.shutdown(Duration::from_secs(5)).await;
}

#[tokio::test]
async fn a_key_that_expires_before_its_record_is_due_gives_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path()).await;
    let safe =
        json!([{"data": 1, "delay_ms": 600_001}, {"data": 2, "delay_ms": 600_000, "idempotency_key": "a"}]);
    let (status, stored) = post(&node, "/records", &[], safe).await;
    assert_eq!((status, stored.get("warning")), (200, None));
    for path in ["", "/records"] {
        let (_, stored) =
            post(&node, path, &[], json!({"data": 3, "delay_ms": 600_001, "idempotency_key": "b"})).await;
        assert!(stored["warning"].as_str().unwrap().contains("only 600 s"), "{stored}");
    }
    node.shutdown(Duration::from_secs(5)).await;
}
