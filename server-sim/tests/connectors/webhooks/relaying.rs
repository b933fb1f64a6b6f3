//! The HTTP sink of one server posts to the webhook of another.

use super::super::io_node::TIMEOUT;
use super::node::Node;
use axum::http::Method;
use hstream_testkit::{eventually, sample};
use serde_json::{Value, json};
use std::ops::Range;

const SECRET: &str = "whsec_czNjcmV0";

/// Starts a sender with the stream `orders` and the sink `out`, and a receiver with the webhook `inbox`.
async fn start(mut sink: Value) -> (Node, Node) {
    let (sender, receiver) = tokio::join!(Node::start(&[]), Node::start(&["--max-record-size", "4096"]));
    receiver.webhook("inbox", json!({"signature": "standard", "secret": SECRET})).await;
    sender.sql("CREATE STREAM orders;").await;
    let url = format!("http://{}/v1/webhooks/inbox", receiver.address);
    let settings =
        json!({"stream": "orders", "url": url, "secret": SECRET, "backoff": "20ms", "max_backoff": "1s"});
    for (name, value) in settings.as_object().unwrap() {
        sink.as_object_mut().unwrap().entry(name).or_insert(value.clone());
    }
    sender.create("out", "sink", "http", sink).await;
    (sender, receiver)
}

async fn append(node: &Node, texts: impl IntoIterator<Item = String>) {
    let records: Value = texts.into_iter().map(|text| json!({"data": text})).collect();
    node.call(Method::POST, "/v1/streams/orders/records", &records.to_string()).await;
}

fn orders(numbers: Range<usize>) -> impl Iterator<Item = String> {
    numbers.map(|number| format!(r#"{{"n":{number}}}"#))
}

async fn until_received(receiver: &Node, number: usize) {
    let text = format!(r#"{{"n":{number}}}"#);
    eventually(&text, TIMEOUT, async || receiver.texts("inbox").await.contains(&text)).await;
}

#[tokio::test]
async fn no_record_is_lost_or_reordered_when_either_server_is_killed() {
    let (mut sender, mut receiver) = start(json!({})).await;
    let half = sample::some_or_all(200, 600);
    append(&sender, orders(0..half)).await;
    until_received(&receiver, half / 4).await;
    sender.kill();
    sender.start_again().await;
    append(&sender, orders(half..2 * half)).await;
    until_received(&receiver, half + half / 6).await;
    receiver.kill();
    receiver.start_again().await;
    until_received(&receiver, 2 * half - 1).await;

    let mut keys = std::collections::HashSet::new();
    let received = receiver.records("inbox").await.into_iter();
    let received =
        received.map(|record| (record["attributes"]["webhook-id"].clone(), record["data"].clone()));
    let first_deliveries: Vec<_> = received.filter(|(key, _)| keys.insert(key.to_string())).collect();
    let sent = sender
        .records("orders")
        .await
        .into_iter()
        .map(|record| (record["id"].clone(), record["data"].clone()));
    assert_eq!(first_deliveries, sent.collect::<Vec<_>>());
}

#[tokio::test]
async fn sink_waits_for_a_paused_webhook_and_keeps_dead_letters() {
    let (sender, receiver) = start(json!({"error_stream": "failed"})).await;
    receiver.sql("PAUSE CONNECTOR inbox;").await;
    let large = json!({"text": "x".repeat(5000)}).to_string();
    append(&sender, ["plain text".to_owned(), large.clone()].into_iter().chain(orders(0..1))).await;
    let log = sender.until_shown("out/logs", "the next is in 5.0 s, as Retry-After asks").await;
    assert!(log.contains("the connector is paused") && !log.contains("czNjcmV0"), "{log}");
    receiver.sql("RESUME CONNECTOR inbox;").await;
    until_received(&receiver, 0).await;
    assert_eq!(receiver.texts("inbox").await, ["plain text", r#"{"n":0}"#]);
    sender.until_shown("out", "rejected").await;
    let letters = sender.sql("SELECT detail, text FROM failed;").await;
    assert_eq!((letters.as_array().unwrap().len(), &letters[0]["text"]), (1, &json!(large)));
    assert!(letters[0]["detail"].as_str().unwrap().contains("413"), "{letters}");
}

#[tokio::test]
async fn bodies_and_dead_letters_have_the_values_of_sql_and_the_text_of_others() {
    let (sender, receiver) = start(json!({"error_stream": "failed"})).await;
    let large = "x".repeat(5000);
    sender.sql(&format!("INSERT INTO orders (n, note) VALUES (9007199254740993, '{large}');")).await;
    let texts =
        [r#"{"at":{"$date":"2026-01-05"},"l":{"$numberLong":"5"}}"#, r#"{"_payload":"hello"}"#, r#"{"n":0}"#];
    append(&sender, texts.map(str::to_owned)).await;
    until_received(&receiver, 0).await;
    assert_eq!(receiver.texts("inbox").await, texts);
    sender.until_shown("out", "rejected").await;
    let letters = sender.sql("SELECT text FROM failed;").await;
    assert_eq!(letters[0]["text"], format!(r#"{{"n":9007199254740993,"note":"{large}"}}"#));
}

#[tokio::test]
async fn wrong_secret_stops_the_sink_without_skipping_a_record() {
    let (sender, receiver) = start(json!({"error_stream": "failed", "secret": "whsec_b3RoZXI="})).await;
    append(&sender, orders(0..3)).await;
    let shown = sender.until_shown("out", "it is not tried again").await;
    assert!(shown.contains("403 Forbidden") && !shown.contains("/v1/webhooks"), "{shown}");
    let url = format!("http://{}/v1/webhooks/inbox", receiver.address);
    sender
        .call(
            Method::PATCH,
            "/v1/connectors/out",
            &json!({"config": {"url": url, "secret": SECRET}}).to_string(),
        )
        .await;
    until_received(&receiver, 2).await;
    assert_eq!(receiver.texts("inbox").await, orders(0..3).collect::<Vec<_>>());
}

#[tokio::test]
async fn blackhole_consumes_a_stream() {
    let node = Node::start(&[]).await;
    node.sql("CREATE STREAM orders;").await;
    append(&node, orders(0..3)).await;
    node.sql(r#"CREATE SINK CONNECTOR bin TO blackhole WITH ("stream" = 'orders');"#).await;
    node.until_shown("bin", "3 records (").await;
}
