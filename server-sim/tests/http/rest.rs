//! Tests of the REST API with plain HTTP requests.

use super::{Answer, Blocks, ask, with_http};
use crate::support::*;
use axum::http::Method;
use hstream_server::local_cluster::TestCluster;
use hstream_server::node::{Node, NodeConfig};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::time::Duration;

const NDJSON: (&str, &str) = ("content-type", "application/x-ndjson");
const LINES: (&str, &str) = ("accept", "application/x-ndjson");

/// A node's HTTP port.
#[derive(Clone, Copy)]
struct Port(SocketAddr);

impl Port {
    async fn ask(self, method: Method, path: &str, headers: &[(&str, &str)], body: &str) -> (u16, Value) {
        let Answer { status, body, .. } = ask(self.0, method, path, headers, body).await;
        let read = serde_json::from_str(&body).unwrap_or_else(|error| panic!("{path}: {body}: {error}"));
        (status.as_u16(), read)
    }

    async fn get(self, path: &str) -> Value {
        let (status, body) = self.ask(Method::GET, path, &[], "").await;
        assert_eq!(status, 200, "{path}: {body}");
        body
    }

    async fn post(self, path: &str, body: Value) -> Value {
        let (status, answer) = self.ask(Method::POST, path, &[], &body.to_string()).await;
        assert_eq!(status, 200, "{path}: {answer}");
        answer
    }

    async fn refused(self, method: Method, path: &str, body: &str) -> (u16, u64, String) {
        let (status, body) = self.ask(method, path, &[], body).await;
        (status, body["code"].as_u64().unwrap(), body["message"].as_str().unwrap().to_owned())
    }

    /// Reads an NDJSON response to its end and returns the parsed lines.
    async fn lines(self, path: &str) -> Vec<Value> {
        let answer = ask(self.0, Method::GET, path, &[LINES], "").await;
        assert_eq!(answer.status, 200, "{path}: {}", answer.body);
        assert_eq!(answer.headers["content-type"], "application/x-ndjson");
        answer.body.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }
}

async fn start(dir: &tempfile::TempDir) -> (Node, Port) {
    let node = start_node(with_http(dir.path())).await.unwrap();
    let port = Port(node.http_address().unwrap());
    (node, port)
}

async fn stop(node: Node) {
    node.shutdown(Duration::from_secs(5)).await;
}

fn data(records: &Value) -> Vec<Value> {
    records.as_array().unwrap().iter().map(|record| record["data"].clone()).collect()
}

fn ids(records: &Value) -> Vec<String> {
    records.as_array().unwrap().iter().map(|record| record["id"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn api_is_compatible_with_the_upstream_gateway() {
    let dir = tempfile::tempdir().unwrap();
    let (node, port) = start(&dir).await;
    let success = json!({"msg": "success"});
    let stream =
        json!({"stream_name": "s", "replication_factor": 1, "backlog_duration": 60, "shard_count": 2});
    assert_eq!(port.post("/v1/streams/", stream.clone()).await, success);
    let with_time = port.get("/v1/streams/s").await;
    assert_eq!(port.get("/v1/streams/").await, json!([with_time]));
    for (name, value) in stream.as_object().unwrap() {
        assert_eq!(&with_time[name], value, "{name}");
    }

    let record = json!({"key": "k", "type": "HRECORD", "data": {"n": 1}});
    let appended = port.post("/v1/streams/s", record).await;
    let rid = &appended["rid"];
    assert_eq!(appended["id"], format!("{}-{}-{}", rid["shard_id"], rid["batch_id"], rid["batch_index"]));
    let raw = port.post("/v1/streams/s", json!({"key": "k", "type": "RAW", "data": "text"})).await;
    assert_eq!(raw["rid"]["shard_id"], rid["shard_id"], "one key, one shard");

    let subscription = json!({"subscription_id": "b", "stream_name": "s", "ack_timeout_seconds": 5, "max_unacked_records": 7,
        "offset": "EARLIEST"});
    assert_eq!(port.post("/v1/subscriptions/", subscription.clone()).await, success);
    let described = port.get("/v1/subscriptions/b").await;
    assert_eq!(port.get("/v1/subscriptions/").await, json!([described]));
    for (name, value) in subscription.as_object().unwrap() {
        assert_eq!(&described[name], value, "{name}");
    }
    for (path, got) in [("/v1/streams", &with_time), ("/v1/subscriptions", &described)] {
        assert_eq!(port.post(path, got.clone()).await, success, "what is read can be sent again");
    }

    let status = port.get("/v1/cluster/status").await;
    assert_eq!(status["headers"], json!(["Node ID", "State", "Address"]));
    assert_eq!(status["value"][0]["State"], "Running");
    let stats = port.get("/v1/cluster/stats?category=stream_counter&metrics=append_in_records").await;
    assert_eq!(stats["value"], json!([{"stream_name": "s", "append_in_records": "2"}]));
    let rates =
        port.get("/v1/cluster/stats?category=stream&metrics=appends&interval=10s&interval=1min").await;
    assert_eq!(rates["headers"], json!(["stream_name", "appends_10s", "appends_1min"]));
    let histogram = port.get("/v1/cluster/stats?category=server_histogram&metrics=append_latency").await;
    assert_eq!(histogram["headers"][0], "server_host");

    for path in ["/v1/subscriptions/b", "/v1/streams/s"] {
        let (status, answer) = port.ask(Method::DELETE, path, &[], "").await;
        assert_eq!((status, answer), (200, success.clone()), "{path}");
    }
    stop(node).await;
}

#[tokio::test]
async fn invalid_requests_get_a_status_a_code_and_a_reason() {
    let dir = tempfile::tempdir().unwrap();
    let (node, port) = start(&dir).await;
    port.post("/v1/streams", json!({"stream_name": "s"})).await;
    port.post("/v1/subscriptions", json!({"subscription_id": "b", "stream_name": "s"})).await;
    let (get, post) = (Method::GET, Method::POST);
    for (method, path, body, status, code, said) in [
        (&get, "/v1/streams/none", "", 404, 200, "none"),
        (&get, "/v1/streams/none/shards", "", 404, 200, "none"),
        (&get, "/v1/streams/none/records", "", 404, 200, "none"),
        (&post, "/v1/streams/none/records", "{\"data\":1}", 404, 200, "none"),
        (&post, "/v1/streams/none/trim", "{\"before\":\"latest\"}", 404, 200, "none"),
        (&get, "/v1/streams/s/shards/x", "", 400, 400, "\"x\""),
        (&get, "/v1/streams/s/shards/7", "", 404, 404, "7"),
        (&post, "/v1/streams", "{\"stream_name\":\"s\",\"if_not_exists\":false}", 409, 201, "s"),
        (&post, "/v1/streams", "{\"stream_name\":\"s\",\"shard_count\":\"2\"}", 400, 400, "shard_count"),
        (&post, "/v1/streams", "{}", 400, 400, "stream_name"),
        (
            &post,
            "/v1/streams",
            "{\"stream_name\":\"t\",\"retention\":\"7d\"}",
            400,
            400,
            "`backlog_duration`",
        ),
        (
            &post,
            "/v1/streams",
            "{\"stream_name\":\"t\",\"shardCount\":2}",
            400,
            400,
            "did you mean `shard_count`?",
        ),
        (
            &post,
            "/v1/subscriptions",
            "{\"subscription_id\":\"c\",\"stream\":\"s\"}",
            400,
            400,
            "`stream_name`",
        ),
        (&post, "/v1/streams", "{", 400, 400, "EOF"),
        (&post, "/v1/streams/s", "{\"type\":\"RAW\"}", 400, 400, "data"),
        (&post, "/v1/streams/s/records", "[{\"data\":1},{\"dat\":1}]", 400, 400, "[1]"),
        (
            &post,
            "/v1/subscriptions",
            "{\"subscription_id\":\"b\",\"stream_name\":\"s\",\"if_not_exists\":false}",
            409,
            301,
            "b",
        ),
        (&post, "/v1/subscriptions", "{\"subscription_id\":\"c\",\"stream_name\":\"no\"}", 404, 302, "no"),
        (&get, "/v1/subscriptions/none", "", 404, 300, "none"),
        (&post, "/v1/subscriptions/none/fetch", "", 404, 300, "none"),
        (&post, "/v1/subscriptions/b/fetch", "{\"limit\":0}", 400, 400, "limit"),
        (&post, "/v1/subscriptions/b/ack", "{\"lease\":\"?\"}", 404, 404, "lease"),
        (&get, "/v1/streams/s/records?from=soon", "", 400, 400, "from"),
        (&get, "/v1/streams/s/records?limit=x", "", 400, 400, "limit"),
        (&get, "/v1/streams/s/records?limt=1", "", 400, 400, "limt"),
        (&get, "/v1/streams/s/records?limit=0", "", 400, 400, "limit"),
        (&get, "/v1/cluster/stats?category=stream&metrics=x", "", 404, 404, "x"),
        (&get, "/v1/connectors/none", "", 404, 600, "none"),
        (&post, "/v1/sql", "{\"sqls\":\"\"}", 400, 400, "did you mean `sql`?"),
        (&get, "/v1/nothing", "", 404, 404, "/v1/nothing"),
        (&Method::PUT, "/v1/streams", "", 405, 405, "PUT"),
    ] {
        let refusal = port.refused(method.clone(), path, body).await;
        assert_eq!((refusal.0, refusal.1), (status, code), "{method} {path}: {}", refusal.2);
        assert!(refusal.2.contains(said), "{method} {path}: {}", refusal.2);
    }
    let unread = [("content-encoding", "gzip")];
    assert_eq!(port.ask(Method::POST, "/v1/streams/s/records", &unread, "x").await.0, 415);
    stop(node).await;
}

#[tokio::test]
async fn records_are_appended_in_every_form_to_the_shard_of_their_key() {
    let dir = tempfile::tempdir().unwrap();
    let (node, port) = start(&dir).await;
    port.post("/v1/streams", json!({"stream_name": "s", "shard_count": 3})).await;
    let records: Vec<Value> = (0..20).map(|n| json!({"key": format!("k{}", n % 5), "data": n})).collect();
    let stored = port.post("/v1/streams/s/records", json!(records)).await;
    assert_eq!(stored["stored"], 20);
    for (record, id) in records.iter().zip(stored["ids"].as_array().unwrap()) {
        let key = record["key"].as_str().unwrap();
        let shards = port.get(&format!("/v1/streams/s/shards?key={key}")).await;
        let shard = shards[0]["shard_id"].as_str().unwrap();
        assert_eq!(id.as_str().unwrap().split('-').next(), Some(shard), "{key}");
        let found = port.get(&format!("/v1/streams/s/records?from={}&limit=1", id.as_str().unwrap())).await;
        assert_eq!(found["records"][0]["data"], record["data"]);
    }
    let of_key = port.get("/v1/streams/s/records?key=k3").await;
    assert_eq!(data(&of_key["records"]), [3, 8, 13, 18], "in order");

    let bytes = [("content-type", "application/octet-stream")];
    let one = port.ask(Method::POST, "/v1/streams/s/records?key=b", &bytes, "some bytes").await;
    assert_eq!((one.0, &one.1["stored"]), (200, &json!(1)));
    let found = port.get("/v1/streams/s/records?key=b").await;
    assert_eq!(
        (&found["records"][0]["data"], &found["records"][0]["encoding"]),
        (&json!("some bytes"), &json!("text"))
    );
    assert_eq!(port.post("/v1/streams/s/records", json!([])).await["stored"], 0);
    stop(node).await;
}

#[tokio::test]
async fn ndjson_lines_are_stored_up_to_the_first_invalid_line() {
    let dir = tempfile::tempdir().unwrap();
    let (node, port) = start(&dir).await;
    port.post("/v1/streams", json!({"stream_name": "s", "shard_count": 2})).await;
    // The data exceeds one batch, so the server appends several in sequence.
    let line = |n: usize| {
        json!({"key": (n % 7).to_string(), "data": format!("{n} {}", "x".repeat(400))}).to_string()
    };
    let lines: Vec<String> = (0..12_000).map(line).collect();
    let (status, stored) =
        port.ask(Method::POST, "/v1/streams/s/records", &[NDJSON], &lines.join("\r\n\n")).await;
    assert_eq!((status, &stored["stored"]), (200, &json!(12_000)), "{stored}");
    assert_eq!(stored["shards"].as_object().unwrap().len(), 2);
    let of_key = port.lines("/v1/streams/s/records?key=3").await;
    let numbers = |record: &Value| {
        record["data"].as_str().unwrap().split(' ').next().unwrap().parse::<usize>().unwrap()
    };
    assert_eq!(of_key.iter().map(numbers).collect::<Vec<_>>(), (3..12_000).step_by(7).collect::<Vec<_>>());

    let wrong = "{\"data\":\"a\"}\n\n{\"data\":\"b\"}\n{\"dta\":1}\n{\"data\":\"c\"}\n";
    let (status, refused) = port.ask(Method::POST, "/v1/streams/s/records", &[NDJSON], wrong).await;
    assert_eq!((status, &refused["stored"], &refused["line"]), (400, &json!(2), &json!(4)), "{refused}");
    assert!(refused["message"].as_str().unwrap().starts_with("line 4 is wrong at dta"), "{refused}");
    let stored = port.get("/v1/streams/s/records?key=").await;
    assert_eq!(data(&stored["records"]), ["a", "b"]);

    // The second line exceeds the record size limit.
    let large = format!("{{\"data\":\"a\"}}\n{{\"data\":\"{}\"}}", "y".repeat(2 << 20));
    let (status, refused) = port.ask(Method::POST, "/v1/streams/s/records", &[NDJSON], &large).await;
    assert_eq!((status, &refused["code"], &refused["line"]), (400, &json!(207), &json!(2)), "{refused}");
    stop(node).await;
}

#[tokio::test]
async fn pages_of_several_shards_have_each_record_once() {
    let dir = tempfile::tempdir().unwrap();
    let (_node, port) = start(&dir).await;
    port.post("/v1/streams", json!({"stream_name": "s", "shard_count": 4})).await;
    let append = async |numbers: std::ops::Range<u64>| {
        let records = numbers.map(|n| json!({"key": (n % 20).to_string(), "data": n}));
        port.post("/v1/streams/s/records", records.collect()).await
    };
    append(0..150).await;
    let latest = port.get("/v1/streams/s/records?from=latest").await;
    append(150..300).await;
    for (from, first) in [("earliest", 0), ("-10m", 0), (latest["next"].as_str().unwrap(), 150)] {
        let (mut from, mut read) = (from.to_owned(), Vec::new());
        loop {
            let page = port.get(&format!("/v1/streams/s/records?from={from}&limit=32")).await;
            read.extend(data(&page["records"]).iter().map(|n| n.as_u64().unwrap()));
            from = page["next"].as_str().unwrap().to_owned();
            if page["has_more"] == false {
                break;
            }
        }
        read.sort_by_key(|n| n % 20);
        assert_eq!(read, Vec::from_iter((0..20).flat_map(|key| (first..300).filter(move |n| n % 20 == key))));
        assert_eq!(port.get(&format!("/v1/streams/s/records?from={from}")).await["records"], json!([]));
    }
}

#[tokio::test]
async fn reads_are_paginated_and_report_gaps() {
    let dir = tempfile::tempdir().unwrap();
    let (node, port) = start(&dir).await;
    port.post("/v1/streams", json!({"stream_name": "s"})).await;
    let empty = port.get("/v1/streams/s/records?from=latest").await;
    assert_eq!(empty["records"], json!([]));
    let records =
        |numbers: std::ops::Range<i32>| json!(numbers.map(|n| json!({"data": n})).collect::<Vec<_>>());
    port.post("/v1/streams/s/records", records(0..5)).await;
    port.post("/v1/streams/s/records", records(5..8)).await;
    // An empty page still returns a `next` position, and resuming there skips no records.
    let (mut from, mut read) = (empty["next"].as_str().unwrap().to_owned(), Vec::new());
    for expected in [3, 3, 2, 0] {
        let page = port.get(&format!("/v1/streams/s/records?from={from}&limit=3")).await;
        assert_eq!(page["records"].as_array().unwrap().len(), expected);
        read.extend(data(&page["records"]));
        from = page["next"].as_str().unwrap().to_owned();
    }
    assert_eq!(read, (0..8).map(Value::from).collect::<Vec<_>>());
    assert_eq!(
        port.get("/v1/streams/s/records?from=-10m&limit=2").await["records"].as_array().unwrap().len(),
        2
    );
    assert_eq!(port.get("/v1/streams/s/records?from=2100-01-01").await["records"], json!([]));
    let first = &ids(&port.get("/v1/streams/s/records").await["records"])[0].clone();
    // The range bounds fall inside the batches of the two appends.
    let all = ids(&port.get("/v1/streams/s/records").await["records"]);
    for (first, last) in [(0, 0), (1, 3), (3, 6), (2, 7), (6, 5)] {
        let page = port.get(&format!("/v1/streams/s/records?from={}&until={}", all[first], all[last])).await;
        assert_eq!(ids(&page["records"]), all.get(first..=last).unwrap_or_default());
    }
    let page = port.get(&format!("/v1/streams/s/records?until={}", all[1])).await;
    let rest = port.get(&format!("/v1/streams/s/records?from={}", page["next"].as_str().unwrap())).await;
    assert_eq!(ids(&rest["records"]), all[2..], "the next page goes on inside the batch");
    let shard = all[0].split('-').next().unwrap();
    let tail = &port.get(&format!("/v1/streams/s/shards/{shard}")).await["tail"];
    assert_eq!(tail.as_str(), Some(&*all[7]), "the newest record is the last of its batch");

    // Repeated trims keep the records that are newer than the trim time.
    for _ in 0..3 {
        port.post("/v1/streams/s/trim", json!({"before": "-7d"})).await;
        port.post("/v1/streams/s/trim", json!({"before": "-7d", "shard": shard})).await;
        port.post("/v1/streams/s/trim", json!({"before": all[4], "shard": shard})).await;
        assert_eq!(ids(&port.get("/v1/streams/s/records").await["records"]), all);
    }
    port.post("/v1/streams/s/trim", json!({"before": all[6], "shard": shard})).await;
    assert_eq!(ids(&port.get("/v1/streams/s/records").await["records"]), all[5..]);

    port.post("/v1/streams/s/trim", json!({"before": "latest"})).await;
    port.post("/v1/streams/s/records", records(8..9)).await;
    let lines = port.lines(&format!("/v1/streams/s/records?from={first}")).await;
    assert_eq!(
        (&lines[0]["gap"]["reason"], &lines[1]["data"], lines.len()),
        (&json!("trimmed"), &json!(8), 2),
        "{lines:?}"
    );
    let page = port.get(&format!("/v1/streams/s/records?from={first}")).await;
    assert_eq!(page["gaps"][0], lines[0]["gap"]);
    stop(node).await;
}

#[tokio::test]
async fn ndjson_read_follows_appends_until_the_node_stops() {
    let dir = tempfile::tempdir().unwrap();
    let (node, port) = start(&dir).await;
    port.post("/v1/streams", json!({"stream_name": "s", "shard_count": 2})).await;
    let path = "/v1/streams/s/records?from=latest&follow=true";
    let mut blocks = Blocks::of(port.0, Method::GET, path, "").await;
    for n in 0..3 {
        port.post("/v1/streams/s", json!({"key": n.to_string(), "data": n})).await;
        let line: Value = serde_json::from_str(&blocks.next().await.unwrap()).unwrap();
        assert_eq!(line["data"], n);
    }
    let stopping = tokio::spawn(node.shutdown(Duration::from_secs(5)));
    let line: Value = serde_json::from_str(&blocks.next().await.unwrap()).unwrap();
    assert_eq!(line["error"]["code"], 503, "{line}");
    assert_eq!(blocks.next().await, None);
    stopping.await.unwrap();
}

#[tokio::test]
async fn fetched_records_are_redelivered_unless_acknowledged() {
    let dir = tempfile::tempdir().unwrap();
    let (node, port) = start(&dir).await;
    port.post("/v1/streams", json!({"stream_name": "s"})).await;
    let subscription = json!({"subscription_id": "b", "stream_name": "s", "ack_timeout_seconds": 600, "offset": "EARLIEST",
        // Fetched records stay with the client and are not redelivered when the connection closes.
        "redeliver_on_disconnect": true});
    port.post("/v1/subscriptions", subscription).await;
    let fetch = async |limit: u32, wait_ms: u32| {
        port.post("/v1/subscriptions/b/fetch", json!({"limit": limit, "wait_ms": wait_ms})).await
    };
    let ack = async |body: Value| port.post("/v1/subscriptions/b/ack", body).await["acknowledged"].clone();
    assert_eq!(fetch(5, 0).await["records"], json!([]));
    // The server splits a single batch to honour the fetch limit.
    port.post("/v1/streams/s/records", json!((0..10).map(|n| json!({"data": n})).collect::<Vec<_>>())).await;
    let one = fetch(3, 60_000).await;
    assert_eq!(data(&one["records"]), [0, 1, 2]);
    let two = fetch(4, 60_000).await;
    assert_eq!(data(&two["records"]), [3, 4, 5, 6], "what others have is not given out again");
    assert_eq!(ack(json!({"lease": one["lease"]})).await, 3);
    let some = ids(&two["records"])[..2].to_vec();
    assert_eq!(ack(json!({"lease": two["lease"], "records": some})).await, 2);
    let foreign = json!({"lease": two["lease"], "records": ids(&one["records"])}).to_string();
    assert_eq!(port.refused(Method::POST, "/v1/subscriptions/b/ack", &foreign).await.0, 404);
    let rest = fetch(100, 60_000).await;
    assert_eq!(data(&rest["records"]), [7, 8, 9]);
    assert_eq!(ack(json!({"lease": rest["lease"]})).await, 3);
    super::shorten_ack_timeout(port.0, "b", &[]).await;
    let again = fetch(100, 60_000).await;
    assert_eq!(data(&again["records"]), [5, 6], "after the ack timeout");
    assert_eq!(ack(json!({"lease": again["lease"]})).await, 2);
    let offsets = port.get("/v1/subscriptions/b/offsets").await;
    let shard = port.get("/v1/streams/s/shards").await[0]["shard_id"].as_str().unwrap().to_owned();
    assert_eq!(offsets[&shard].as_str().unwrap(), ids(&one["records"])[0].split('-').nth(1).unwrap());
    assert_eq!(port.get("/v1/subscriptions/b/consumers").await, json!([]), "nothing stays between requests");

    // Recreate the subscription under the same name.
    assert_eq!(port.ask(Method::DELETE, "/v1/subscriptions/b", &[], "").await.0, 200);
    port.post("/v1/subscriptions", json!({"subscription_id": "b", "stream_name": "s"})).await;
    let old = json!({"lease": again["lease"]}).to_string();
    assert_eq!(port.refused(Method::POST, "/v1/subscriptions/b/ack", &old).await.0, 409);
    stop(node).await;
}

#[tokio::test]
async fn fetches_keep_the_order_of_a_key_unless_the_order_is_none() {
    let dir = tempfile::tempdir().unwrap();
    let (node, port) = start(&dir).await;
    port.post("/v1/streams", json!({"stream_name": "s"})).await;
    let records = ["a", "a", "a", "b"].into_iter().zip(0..).map(|(key, n)| json!({"key": key, "data": n}));
    port.post("/v1/streams/s/records", records.collect()).await;
    let fetch = async |id: &str, limit: u32| {
        port.post(&format!("/v1/subscriptions/{id}/fetch"), json!({"limit": limit, "wait_ms": 60_000})).await
    };
    port.post("/v1/subscriptions", json!({"subscription_id": "free", "stream_name": "s", "order": "none"}))
        .await;
    fetch("free", 2).await;
    assert_eq!(data(&fetch("free", 1).await["records"]), [2]);

    port.post("/v1/subscriptions", json!({"subscription_id": "b", "stream_name": "s"})).await;
    assert_eq!(port.get("/v1/subscriptions/b").await["order"], "key");
    let first = fetch("b", 2).await;
    assert_eq!(data(&first["records"]), [0, 1]);
    let second = fetch("b", 1).await;
    assert_eq!(data(&second["records"]), [3]);
    port.post("/v1/subscriptions/b/ack", json!({"lease": second["lease"]})).await;
    let later = json!({"lease": first["lease"], "records": ids(&first["records"])[1..]});
    port.post("/v1/subscriptions/b/ack", later).await;
    super::shorten_ack_timeout(port.0, "b", &[]).await;
    for expected in 0..3 {
        let again = fetch("b", 1).await;
        assert_eq!(
            data(&again["records"]),
            [expected],
            "the second record has not taken effect before the first"
        );
        port.post("/v1/subscriptions/b/ack", json!({"lease": again["lease"]})).await;
    }
    stop(node).await;
}

#[tokio::test]
async fn a_client_that_goes_away_leaves_no_consumer_behind() {
    let dir = tempfile::tempdir().unwrap();
    let (node, port) = start(&dir).await;
    port.post("/v1/streams", json!({"stream_name": "s"})).await;
    port.post("/v1/subscriptions", json!({"subscription_id": "b", "stream_name": "s"})).await;
    let waiting = tokio::spawn(async move {
        ask(port.0, Method::POST, "/v1/subscriptions/b/fetch", &[], "{\"wait_ms\":60000}").await
    });
    let consumers = async || port.get("/v1/subscriptions/b/consumers").await.as_array().unwrap().len();
    poll("the fetch waits", async || consumers().await == 1).await;
    waiting.abort();
    poll("it ends with its client", async || consumers().await == 0).await;
    port.post("/v1/streams/s", json!({"data": 1})).await;
    let next = port.post("/v1/subscriptions/b/fetch", json!({"wait_ms": 60_000})).await;
    assert_eq!(data(&next["records"]), [1]);
    stop(node).await;
}

#[tokio::test]
async fn requests_at_the_same_time_share_the_records_of_a_shard() {
    let dir = tempfile::tempdir().unwrap();
    let (node, port) = start(&dir).await;
    port.post("/v1/streams", json!({"stream_name": "s"})).await;
    port.post("/v1/subscriptions", json!({"subscription_id": "b", "stream_name": "s", "offset": "EARLIEST"}))
        .await;
    port.post("/v1/streams/s/records", json!((0..60).map(|n| json!({"data": n})).collect::<Vec<_>>())).await;
    let had = std::cell::RefCell::new(Vec::new());
    let work = async || {
        let fetched = port.post("/v1/subscriptions/b/fetch", json!({"limit": 7, "wait_ms": 100})).await;
        if fetched["records"] != json!([]) {
            had.borrow_mut().extend(data(&fetched["records"]));
            port.post("/v1/subscriptions/b/ack", json!({"lease": fetched["lease"]})).await;
        }
        had.borrow().len() >= 60
    };
    futures::future::join_all((0..3).map(|_| poll("all records are fetched", &work))).await;
    assert_eq!(port.get("/v1/subscriptions/b/lag").await["records"], 0);
    let mut all: Vec<u64> = had.take().into_iter().map(|n| n.as_u64().unwrap()).collect();
    all.sort_unstable();
    assert_eq!(all, (0..60).collect::<Vec<_>>(), "each once");
    stop(node).await;
}

#[tokio::test]
async fn openapi_document_describes_every_operation() {
    let dir = tempfile::tempdir().unwrap();
    let (node, port) = start(&dir).await;
    let document = port.get("/openapi.json").await;
    assert_eq!(document["openapi"].as_str().unwrap().split('.').take(2).collect::<Vec<_>>(), ["3", "1"]);
    let paths = document["paths"].as_object().unwrap();
    let mut names = std::collections::BTreeSet::new();
    for (path, item) in paths {
        for (method, operation) in item.as_object().unwrap() {
            assert!(
                names.insert(operation["operationId"].as_str().unwrap()),
                "{method} {path} has a name of its own"
            );
            assert!(operation["summary"].is_string(), "{method} {path} has a summary");
            assert!(operation["responses"]["default"].is_object(), "{method} {path} may be refused");
        }
    }
    assert!(paths.contains_key("/v1/subscriptions/{subscription}/fetch"));
    let mut with_empty_array = Vec::new();
    for (path, item) in paths {
        let forms = &item["post"]["requestBody"]["content"]["application/json"]["schema"]["oneOf"];
        if forms.as_array().into_iter().flatten().any(|form| form["maxItems"] == 0) {
            with_empty_array.push(path.as_str());
        }
    }
    with_empty_array.sort_unstable();
    assert_eq!(
        with_empty_array,
        [
            "/v1/lower-replicas",
            "/v1/raise-replicas",
            "/v1/streams/{stream}/lower-replicas",
            "/v1/streams/{stream}/raise-replicas",
            "/v1/subscriptions/{subscription}/fetch",
        ]
    );
    let references = document.to_string();
    // Generated clients check names against these patterns, and Python and others do not support Unicode classes.
    assert!(!references.contains(r"\p{"), "a pattern has a class of Unicode");
    for name in references.split("#/components/schemas/").skip(1).map(|rest| rest.split('"').next().unwrap())
    {
        assert!(document["components"]["schemas"][name].is_object(), "{name} is described");
    }
    stop(node).await;
}

mod system {
    use super::*;

    #[tokio::test]
    async fn any_node_serves_subscriptions_owned_by_another_node() {
        let config = NodeConfig { http: with_http(std::path::Path::new("")).http, ..NodeConfig::default() };
        let dir = tempfile::tempdir().unwrap();
        let config = NodeConfig { data_dir: dir.path().to_owned(), port: 0, internal_port: 0, ..config };
        let cluster = TestCluster::builder().config(config).auto_init(true).nodes(2).start().await.unwrap();
        let ports: Vec<Port> =
            cluster.nodes().map(|node| Port(cluster.http_address(node).unwrap().unwrap())).collect();
        let [one, other] = ports[..] else { panic!("two nodes") };
        one.post("/v1/streams", json!({"stream_name": "s"})).await;
        poll("the other node knows the stream", async || {
            ask(other.0, Method::GET, "/v1/streams/s", &[], "").await.status == 200
        })
        .await;
        other
            .post("/v1/streams/s/records", json!((0..8).map(|n| json!({"data": n})).collect::<Vec<_>>()))
            .await;
        let mut owners = std::collections::BTreeSet::new();
        // Create subscriptions until each node has served one.
        for n in 0.. {
            let id = format!("b{n}");
            one.post(
                "/v1/subscriptions",
                json!({"subscription_id": id, "stream_name": "s", "offset": "EARLIEST"}),
            )
            .await;
            poll("the other node knows the subscription", async || {
                ask(other.0, Method::GET, &format!("/v1/subscriptions/{id}"), &[], "").await.status == 200
            })
            .await;
            let owner = one.get(&format!("/v1/cluster/lookup?kind=subscription&id={id}")).await["id"]
                .as_u64()
                .unwrap();
            assert_eq!(
                other.get(&format!("/v1/cluster/lookup?kind=subscription&id={id}")).await["id"],
                owner
            );
            let mut had = Vec::new();
            for (fetches, acks) in [(one, other), (other, one)] {
                let body = json!({"limit": 4, "wait_ms": 60_000});
                let fetched = fetches.post(&format!("/v1/subscriptions/{id}/fetch"), body).await;
                had.extend(data(&fetched["records"]));
                let body = json!({"lease": fetched["lease"]});
                assert_eq!(acks.post(&format!("/v1/subscriptions/{id}/ack"), body).await["acknowledged"], 4);
            }
            assert_eq!(had, (0..8).map(Value::from).collect::<Vec<_>>());
            let offsets = format!("/v1/subscriptions/{id}/offsets");
            assert_eq!(one.get(&offsets).await, other.get(&offsets).await);
            for (port, to, records) in [(one, "earliest", 8), (other, "latest", 0)] {
                port.post(&format!("/v1/subscriptions/{id}/seek"), json!({"to": to, "force": true})).await;
                assert_eq!(port.get(&format!("/v1/subscriptions/{id}/lag")).await["records"], records);
            }
            assert_eq!(one.ask(Method::DELETE, &format!("/v1/subscriptions/{id}"), &[], "").await.0, 200);
            owners.insert(owner);
            if owners.len() == 2 {
                break;
            }
        }
        let stats = one.get("/v1/cluster/stats?category=server_histogram&metrics=append_latency").await;
        assert_eq!(stats["value"].as_array().unwrap().len(), 2, "a row for each node");
        cluster.shutdown().await;
    }
}
