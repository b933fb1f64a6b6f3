//! Tests of the console page and its JSON endpoints.

use super::{Answer, ask, with_http};
use crate::support::consumer::Consumer;
use crate::support::fetch::subscribe;
use crate::support::*;
use axum::http::Method;
use hstream_server::local_cluster::TestCluster;
use hstream_server::node::NodeConfig;
use serde_json::{Value, json};
use std::net::SocketAddr;

pub(super) async fn get(address: SocketAddr, path: &str) -> Value {
    let Answer { status, body, .. } = ask(address, Method::GET, &format!("/console/{path}"), &[], "").await;
    assert_eq!(status, 200, "{path}: {body}");
    serde_json::from_str(&body).unwrap()
}

fn names(list: &Value, name: &str) -> Vec<String> {
    list["rows"].as_array().unwrap().iter().map(|row| row[name].as_str().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn content_security_policy_allows_only_same_origin_files() {
    let dir = tempfile::tempdir().unwrap();
    let node = TestNode::start_with(with_http(dir.path())).await;
    let address = node.node.http_address().unwrap();
    let page = ask(address, Method::GET, "/", &[], "").await;
    assert_eq!(page.headers["content-type"], "text/html; charset=utf-8");
    let policy = page.headers["content-security-policy"].to_str().unwrap();
    assert!(policy.starts_with("default-src 'none'; script-src 'self'; style-src 'self'"), "{policy}");
    assert!(policy.contains("frame-ancestors 'none'") && !policy.contains("unsafe"), "{policy}");
    assert_eq!(page.headers["x-content-type-options"], "nosniff");
    let answer = ask(address, Method::GET, "/console/overview", &[], "").await;
    assert_eq!(answer.headers["content-type"], "application/json");
    assert_eq!(answer.headers["cache-control"], "no-store");
    assert_eq!(answer.headers["x-content-type-options"], "nosniff");
    let attributes = page.body.split('"').filter(|value| value.starts_with("/console/page/"));
    let files: Vec<&str> = attributes.collect();
    assert!(files.len() >= 3, "{files:?}");
    for file in files {
        let found = ask(address, Method::GET, file, &[], "").await;
        assert_eq!(
            (found.status.as_u16(), found.headers["x-content-type-options"].as_bytes()),
            (200, &b"nosniff"[..])
        );
    }
    node.stop().await;
}

#[tokio::test]
async fn lists_are_filtered_sorted_and_paginated_by_the_server() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start_with(with_http(dir.path())).await;
    let address = node.node.http_address().unwrap();
    for number in 0..52 {
        create(&mut node.client, &format!("s{number:02}"), 1).await;
    }
    let shard = shards(&mut node.client, "s33").await[0];
    append(&mut node.client, shard, "x").await;
    let first = get(address, "streams").await;
    assert_eq!((&first["total"], &first["pages"], &first["page"]), (&json!(52), &json!(2), &json!(1)));
    assert_eq!(names(&get(address, "streams?page=2").await, "name"), ["s50", "s51"]);
    assert_eq!(names(&get(address, "streams?filter=S4&page=1").await, "name").len(), 10);
    poll("the rate is told", async || {
        let busy = get(address, "streams?sort=records_in&descending=true").await;
        names(&busy, "name")[0] == "s33" && busy["rows"][0]["records_in"].as_f64().unwrap() > 0.0
    })
    .await;
    let unknown = ask(address, Method::GET, "/console/streams?sort=colour", &[], "").await;
    assert_eq!(unknown.status, 400);
    assert_eq!(ask(address, Method::GET, "/console/streams/none", &[], "").await.status, 404);
    node.stop().await;
}

#[tokio::test]
async fn newest_records_are_previewed_and_one_record_is_returned_in_full() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start_with(with_http(dir.path())).await;
    let address = node.node.http_address().unwrap();
    let shard = create(&mut node.client, "s", 2).await[0];
    append(&mut node.client, shard, "<script>").await;
    let long = "é".repeat(5000);
    let id = append(&mut node.client, shard, &long).await.to_string();
    let newest = get(address, "streams/s/records").await;
    let [first, second] = &newest["records"].as_array().unwrap()[..] else { panic!("{newest}") };
    assert_eq!((&first["id"], &first["size"], &first["is_cut"]), (&json!(id), &json!(10_000), &json!(true)));
    assert_eq!((&second["text"], &second["kind"]), (&json!("<script>"), &json!("text")));
    let known = format!("/console/streams/s/records?state={}", newest["state"].as_str().unwrap());
    assert_eq!(ask(address, Method::GET, &known, &[], "").await.status, 204);
    append(&mut node.client, shard, "new").await;
    assert_eq!(ask(address, Method::GET, &known, &[], "").await.status, 200);
    let whole = get(address, &format!("records/{id}")).await;
    assert_eq!((&whole["text"], &whole["stream"]), (&json!(long), &json!("s")));
    for (id, status) in [("x", 400), ("1-2-3", 404), (&format!("{shard}-5-0"), 404)] {
        let path = format!("/console/records/{id}");
        assert_eq!(ask(address, Method::GET, &path, &[], "").await.status, status, "{id}");
    }
    // Console views do not count as reads of the stream.
    assert_eq!(get(address, "streams/s").await["traffic"]["records_out"], 0.0);
    node.stop().await;
}

mod system {
    use super::*;

    #[tokio::test]
    async fn any_node_shows_the_whole_cluster_and_when_a_node_went_down() {
        let dir = tempfile::tempdir().unwrap();
        let config = NodeConfig { internal_port: 0, ..with_http(dir.path()) };
        let cluster = TestCluster::builder().config(config).auto_init(true).nodes(3).start().await.unwrap();
        let mut client = connect(cluster.address(2).unwrap().port()).await;
        let shard = create(&mut client, "s", 1).await[0];
        for number in 0..8 {
            subscribe(&mut client, &format!("sub-{number}"), "s").await;
        }
        for payload in ["a", "b", "c"] {
            append(&mut client, shard, payload).await;
        }
        // Every node reports the consumer, whichever node serves it.
        let mut consumer = Consumer::attach(&client, "sub-0", "<b>").await.unwrap();
        let received = consumer.next().await;
        for node in 1..=3 {
            let address = cluster.http_address(node).unwrap().unwrap();
            poll("all figures are there", async || {
                let list = get(address, "subscriptions?sort=records_behind").await;
                let behind = list["rows"].as_array().unwrap().iter().map(|row| &row["records_behind"]);
                let overview = get(address, "overview").await;
                behind.eq([&json!(3); 8]) && overview["traffic"]["records_in"].as_f64().unwrap() > 0.0
            })
            .await;
            let one = get(address, "subscriptions/sub-0").await;
            assert_eq!((&one["missing"], &one["attached"][0]["name"]), (&json!(null), &json!("<b>")));
            assert_eq!(one["shards"]["rows"][0]["records_behind"], 3);
        }
        consumer.ack(received.record_ids).await;
        let address = cluster.http_address(1).unwrap().unwrap();
        let state = async |node: usize| get(address, "overview").await["nodes"][node - 1].clone();
        assert_eq!(state(3).await["state"], "alive");
        cluster.kill(3).await.unwrap();
        poll("the node is down", async || {
            let node = state(3).await;
            node["state"] == "down" && node["since_ms"].is_u64()
        })
        .await;
        cluster.restart(3).await.unwrap();
        poll("the node is back", async || state(3).await["traffic"].is_object()).await;
        cluster.shutdown().await;
    }
}
