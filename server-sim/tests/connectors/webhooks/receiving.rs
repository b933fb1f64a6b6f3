//! Requests that a webhook stores, and its life as a connector.

use super::super::io_node::TIMEOUT;
use super::node::{JSON, Node, sign};
use crate::support::request::ask;
use crate::support::{connect, payloads, read_all, shards};
use axum::http::Method;
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{Store, eventually, free_port};
use serde_json::{Value, json};
use std::time::{SystemTime, UNIX_EPOCH};

const FORM: (&str, &str) = ("content-type", "application/x-www-form-urlencoded");

#[tokio::test]
async fn a_repeated_delivery_is_stored_once_on_request() {
    let node = Node::start(&[]).await;
    node.webhook("gh", json!({"signature": "github", "secret": "s", "deduplicate": true})).await;
    node.call(Method::PATCH, "/v1/streams/gh", r#"{"idempotency_window_secs": 3600}"#).await;
    let deliver = async |name| -> Value {
        node.github(name, "s", &[("X-GitHub-Delivery", "7")], r#"{"event": {"id": 7}}"#)
            .await
            .body
            .parse()
            .unwrap()
    };
    let first = deliver("gh").await;
    assert_eq!(deliver("gh").await, json!({"id": first["id"], "is_duplicate": true}));
    node.until_shown("gh", "repeated deliveries that were skipped: 1").await;

    // Each webhook of a stream has its own ids.
    let by_field = json!({"signature": "none", "stream": "gh", "delivery_id_field": "event.id"});
    node.create("field", "source", "webhook", by_field).await;
    node.create("plain", "source", "webhook", json!({"signature": "github", "secret": "s", "stream": "gh"}))
        .await;
    for is_repeat in [false, true] {
        assert_eq!(deliver("field").await.get("is_duplicate").is_some(), is_repeat);
        assert_eq!(deliver("plain").await.get("is_duplicate"), None);
        assert_eq!(node.post("field", &[JSON], "{}").await.status, 200);
    }
    node.until_shown("field", "stored each time: 2").await;
    assert_eq!(node.records("gh").await.len(), 6);
}

#[tokio::test]
async fn bodies_and_headers_can_be_queried_and_survive_a_kill() {
    let port = free_port();
    let mut node = Node::start_with(&[], |options| options.port = port).await;
    node.sql(
        r#"CREATE SOURCE CONNECTOR gh FROM webhook WITH
           ("stream" = 'events', "secret" = 'hunter2', "signature" = 'github', "primary_key" = 'repo.id');"#,
    )
    .await;
    assert_eq!(node.records("events").await.len(), 0, "the stream exists before the first request");
    let exact = "{\"repo\": {\"id\": 7},\n \"n\": 1.2500, \"big\": 12345678901234567890123}";
    let event = ("X-GitHub-Event", "push");
    let first = node.github("gh", "hunter2", &[JSON, event], exact).await;
    let wrapped = "payload=%7B%22repo%22%3A%7B%22id%22%3A8%7D%7D";
    assert_eq!(node.github("gh/", "hunter2", &[FORM, event], wrapped).await.status, 200);
    assert_eq!(node.github("gh", "hunter2", &[JSON], "{").await.status, 400);
    let rows = node
        .sql("SELECT @key AS k, @attributes->>'x-github-event' AS event, repo.id AS id FROM events;")
        .await;
    assert_eq!(rows, json!([{"k": "7", "event": "push", "id": 7}, {"k": "8", "event": "push", "id": 8}]));

    let shown = node.until_shown("gh", "refused requests: 1").await;
    for part in ["RUNNING", "2 records", "POST /v1/webhooks/gh", "not valid JSON", "**********"] {
        assert!(shown.contains(part), "{part}: {shown}");
    }
    assert!(!shown.contains("hunter2") && !shown.contains("no state yet"), "{shown}");
    let metrics = ask(node.address, Method::GET, "/metrics", &[], "").await.body;
    assert!(
        metrics.contains("/v1/webhooks/{connector}") && metrics.contains("http_webhook_memory"),
        "{metrics}"
    );

    assert_eq!(node.github("gh", "hunter2", &[FORM], "a=1&b=x+y&a=2").await.status, 200);
    assert_eq!(node.github("gh", "hunter2", &[("content-type", "text/xml")], "<a/>").await.status, 200);
    node.kill();
    node.start_again().await;
    let mut client = connect(port).await;
    let shard = shards(&mut client, "events").await[0];
    let stored = payloads(&read_all(&mut client, shard).await);
    assert_eq!(stored, [exact, r#"{"repo":{"id":8}}"#, r#"{"a":["1","2"],"b":"x y"}"#, "<a/>"]);
    let records = node.records("events").await;
    assert_eq!(records[0]["id"], first.body.parse::<Value>().unwrap()["id"]);
    assert_eq!(records[3]["attributes"], json!({"content-type": "text/xml"}));
    assert_eq!(node.github("gh", "hunter2", &[JSON], "{}").await.status, 200);
    assert!(!node.log().contains("hunter2"));
}

#[tokio::test]
async fn each_scheme_accepts_only_its_senders_signature() {
    let node = Node::start(&[]).await;
    let (body, now) = (r#"{"a":1}"#, SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs());
    let headers = |scheme: &str, secret: &str, time: u64| match scheme {
        "stripe" => vec![(
            "Stripe-Signature",
            format!("t={time},v1={}", sign(secret, &format!("{time}.{body}"), "hex")),
        )],
        "slack" => vec![
            ("X-Slack-Request-Timestamp", time.to_string()),
            ("X-Slack-Signature", format!("v0={}", sign(secret, &format!("v0:{time}:{body}"), "hex"))),
        ],
        "standard" => vec![
            ("webhook-id", "m1".to_owned()),
            ("webhook-timestamp", time.to_string()),
            ("webhook-signature", format!("v1,{}", sign(secret, &format!("m1.{time}.{body}"), "base64"))),
        ],
        "shopify" => vec![("X-Shopify-Hmac-Sha256", sign(secret, body, "base64"))],
        "hmac-sha256" => vec![("x-sig", format!("v={}", sign(secret, body, "base64")))],
        _ => vec![("x-sig", secret.to_owned())],
    };
    for (scheme, mut config, is_timed) in [
        ("stripe", json!({}), true),
        ("slack", json!({}), true),
        ("standard", json!({"secret": "whsec_czNjcmV0"}), true),
        ("shopify", json!({}), false),
        (
            "hmac-sha256",
            json!({"signature_header": "X-Sig", "signature_prefix": "v=", "signature_encoding": "base64"}),
            false,
        ),
        ("token", json!({"signature_header": "X-Sig"}), false),
    ] {
        config["signature"] = json!(scheme);
        config.as_object_mut().unwrap().entry("secret").or_insert(json!("s3cret"));
        node.webhook(scheme, config).await;
        let status = async |secret, time| {
            let headers = headers(scheme, secret, time);
            let headers: Vec<_> = headers.iter().map(|(name, value)| (*name, value.as_str())).collect();
            node.post(scheme, &headers, body).await.status
        };
        assert_eq!(status("other", now).await, 403, "{scheme}");
        if is_timed {
            assert_eq!(status("s3cret", now - 400).await, 403, "{scheme}");
        }
        assert_eq!(status("s3cret", now).await, 200, "{scheme}");
        assert_eq!(node.records(scheme).await.len(), 1, "{scheme}");
    }

    let challenge = r#"{"type":"url_verification","challenge":"c123"}"#;
    let signature = format!("v0={}", sign("s3cret", &format!("v0:{now}:{challenge}"), "hex"));
    let headers = [("x-slack-request-timestamp", &*now.to_string()), ("x-slack-signature", &signature), JSON];
    assert_eq!(node.post("slack", &headers, challenge).await.body, "c123");
    assert_eq!(node.records("slack").await.len(), 1);
}

#[tokio::test]
async fn webhook_is_tested_and_described_like_any_source() {
    let node = Node::start(&[]).await;
    let spec = node.call(Method::GET, "/v1/connector-specs/source/webhook", "").await;
    assert!(spec.to_string().contains("previous_secret"), "{spec}");
    let test = async |config: Value| {
        let body = json!({"type": "source", "target": "webhook", "config": config}).to_string();
        ask(node.address, Method::POST, "/v1/connector-tests", &[], &body).await
    };
    assert_eq!(test(json!({"stream": "s", "signature": "github", "secret": "x"})).await.status, 200);
    let refused = test(json!({"stream": "s", "signature": "github"})).await;
    assert!(refused.status == 409 && refused.body.contains("secret"), "{refused:?}");
    assert!(!node.call(Method::GET, "/v1/streams", "").await.to_string().contains(r#""s""#));

    node.create(
        "hook",
        "source",
        "webhook",
        json!({"signature": "none", "key_header": "x-shop", "shards": "2"}),
    )
    .await;
    assert_eq!(node.post("hook", &[("x-shop", "a")], "{}").await.status, 200);
    assert_eq!(node.records("hook_events").await[0]["key"], "a");
    let streams = node.call(Method::GET, "/v1/connectors/hook/streams", "").await;
    assert!(streams.to_string().contains("events"), "{streams}");
}

mod system {
    use super::*;

    #[tokio::test]
    async fn every_node_follows_changes_at_once_and_outlives_the_owner() {
        let nats = Nats::start(NatsOptions::for_nodes()).unwrap();
        let internal = [free_port(), free_port()];
        let seeds = format!("127.0.0.1:{},127.0.0.1:{}", internal[0], internal[1]);
        let start = async |at: usize| {
            let id = (at + 1).to_string();
            let flags = ["--server-id", &id, "--seed-nodes", &seeds, "--auto-init", "--lease-ms", "3000"];
            let node = Node::start_with(&flags, |options| {
                (options.store, options.internal_port) =
                    (Store::At(nats.store_url("webhooks")), internal[at]);
            });
            node.await
        };
        let mut nodes = futures::future::join_all([start(0), start(1)]).await;
        let statuses = async |nodes: &[Node], secret: &str| {
            let posts =
                nodes.iter().map(async |node| node.github("gh", secret, &[JSON], "{}").await.status.as_u16());
            futures::future::join_all(posts).await
        };
        let change = async |method, path: &str, body: Value| {
            nodes[0].call(method, &format!("/v1/connectors/gh{path}"), &body.to_string()).await;
        };
        nodes[0].webhook("gh", json!({"signature": "github", "secret": "first"})).await;
        assert_eq!(statuses(&nodes, "first").await, [200, 200]);

        change(Method::POST, "/pause", json!({})).await;
        assert_eq!(
            (statuses(&nodes, "first").await, statuses(&nodes, "wrong").await),
            (vec![503; 2], vec![403; 2])
        );
        assert_eq!(nodes[1].github("gh", "first", &[], "{}").await.headers["retry-after"], "5");
        change(Method::POST, "/resume", json!({})).await;

        change(Method::PATCH, "", json!({"config": {"secret": "second", "previous_secret": "first"}})).await;
        assert_eq!(
            (statuses(&nodes, "first").await, statuses(&nodes, "second").await),
            (vec![200; 2], vec![200; 2])
        );
        change(Method::PATCH, "", json!({"config": {"secret": "second", "previous_secret": null}})).await;
        assert_eq!(statuses(&nodes, "first").await, [403, 403]);

        let shown = nodes[0].until_shown("gh", "only for node").await;
        nodes.remove(usize::from(shown.contains("only for node 2"))).kill();
        assert_eq!(statuses(&nodes, "second").await, [200]);
        assert_eq!(nodes[0].records("gh").await.len(), 7);
        eventually("the deletion", TIMEOUT, async || {
            let answer = ask(nodes[0].address, Method::DELETE, "/v1/connectors/gh", &[], "").await;
            if answer.status == 200 { Ok(()) } else { Err(answer.body) }
        })
        .await;
        assert_eq!(statuses(&nodes, "second").await, [403]);
    }
}

#[tokio::test]
async fn elements_of_an_array_are_escaped_and_deduplicated_one_by_one() {
    let node = Node::start(&[]).await;
    node.webhook("field", json!({"signature": "none", "split_arrays": true, "delivery_id_field": "id"}))
        .await;
    for body in
        [r#"[{"id":1}, {"_hstream_change":"truncate"}, {"id":2}]"#, "[]", r#"[{"id":2},{"id":3}]"#, "{}"]
    {
        assert_eq!(node.post("field", &[], body).await.status, 200, "{body}");
    }
    assert_eq!(node.post("field", &[], &json!(vec![0; 10_001]).to_string()).await.status, 413);
    let escaped = r#"{"_webhook_hstream_change":"truncate"}"#;
    assert_eq!(node.texts("field").await, [r#"{"id":1}"#, escaped, r#"{"id":2}"#, r#"{"id":3}"#, "{}"]);

    node.webhook("header", json!({"signature": "none", "split_arrays": true, "delivery_id_header": "id"}))
        .await;
    for is_repeated in [false, true] {
        let answer = node.post("header", &[("id", "a")], "[{}, {}]").await;
        assert_eq!(answer.body.contains("is_duplicate"), is_repeated);
    }
    assert_eq!(node.texts("header").await, ["{}", "{}"]);
}
