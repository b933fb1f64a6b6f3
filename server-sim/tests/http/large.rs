//! Tests of records that are small on the wire but large as JSON, and of clients that stall.

use super::{Answer, ask, with_http};
use crate::support::fetch::subscribe;
use crate::support::*;
use axum::http::Method;
use hstream_server::limits::Limits;
use hstream_server::node::NodeConfig;
use hstreamdb_proto::api::{BatchHStreamRecords, BatchedRecord, CompressionType};
use hstreamdb_proto::compression::compress;
use prost::Message as _;
use serde_json::{Value, json};
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};

/// Size in bytes of each record and of its escaped JSON string.
const RECORD: usize = 1 << 20;
const SHOWN: usize = 6 * RECORD;

fn zeros() -> BatchedRecord {
    let records = vec![record("", &"\0".repeat(RECORD)), record("", "small")];
    let content = BatchHStreamRecords { records }.encode_to_vec().into();
    BatchedRecord {
        compression_type: CompressionType::Gzip as i32,
        payload: compress(CompressionType::Gzip, None, content).unwrap(),
        ..batch(vec![record("", ""), record("", "")])
    }
}

/// Returns the total text length of the large records and the number of small records.
fn found<'a>(records: impl IntoIterator<Item = &'a Value>) -> (usize, usize) {
    records.into_iter().fold((0, 0), |(large, small), record| match record["data"].as_str().unwrap() {
        "small" => (large, small + 1),
        data => (large + data.len(), small),
    })
}

#[tokio::test]
async fn large_records_are_read_in_full_with_memory_for_only_one_batch() {
    let dir = tempfile::tempdir().unwrap();
    let limits = Limits { response_memory: 2 * RECORD, ..Limits::default() };
    let mut node = TestNode::start_with(NodeConfig { limits, ..with_http(dir.path()) }).await;
    let address = node.node.http_address().unwrap();
    let shard = create(&mut node.client, "s", 1).await[0];
    subscribe(&mut node.client, "b", "s").await;
    for _ in 0..3 {
        node.client.append(append_request(shard, zeros())).await.unwrap();
    }
    let get = async |path: &str, accept| {
        let Answer { status, headers, body } =
            ask(address, Method::GET, path, &[("accept", accept)], "").await;
        assert_eq!(status, 200, "{path}: {body}");
        (headers, body)
    };
    let pages = async {
        let (headers, body) = get("/v1/streams/s/records", "application/json").await;
        assert_eq!(headers["content-length"], body.len().to_string());
        assert!(body.len() > SHOWN, "{}", body.len());
        let page: Value = serde_json::from_str(&body).unwrap();
        assert_eq!(found(page["records"].as_array().unwrap()), (RECORD, 0), "it ends a page");
        let next = format!("/v1/streams/s/records?from={}&limit=1", page["next"].as_str().unwrap());
        let page: Value = serde_json::from_str(&get(&next, "application/json").await.1).unwrap();
        assert_eq!(found(page["records"].as_array().unwrap()), (0, 1));
    };
    let lines = async {
        let (_, body) = get("/v1/streams/s/records", "application/x-ndjson").await;
        let lines: Vec<Value> = body.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!(found(&lines), (3 * RECORD, 3));
    };
    let fetch = async {
        // A fetch returns only the batches that are ready together, so several fetches may be needed.
        let mut batches = 0;
        while batches < 3 {
            let answer =
                ask(address, Method::POST, "/v1/subscriptions/b/fetch", &[], "{\"wait_ms\":20000}").await;
            assert_eq!(answer.status, 200, "{}", answer.body);
            let fetched: Value = serde_json::from_str(&answer.body).unwrap();
            let (large, small) = found(fetched["records"].as_array().unwrap());
            assert_eq!(large, small * RECORD);
            let lease = json!({"lease": fetched["lease"]}).to_string();
            let acked = ask(address, Method::POST, "/v1/subscriptions/b/ack", &[], &lease).await;
            assert_eq!(acked.body, json!({"acknowledged": 2 * small}).to_string());
            batches += small;
        }
    };
    tokio::join!(pages, lines, fetch);
    node.stop().await;
}

/// Sends the whole request before reading, as many libraries do, and returns the response.
async fn exchange(address: SocketAddr, request: Vec<u8>) -> (String, Value) {
    let exchange = move || {
        let mut socket = TcpStream::connect(address).unwrap();
        socket.write_all(&request).unwrap();
        let mut answer = String::new();
        socket.read_to_string(&mut answer).unwrap();
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        (head.to_owned(), serde_json::from_str(body).unwrap_or_else(|error| panic!("{answer}: {error}")))
    };
    tokio::task::spawn_blocking(exchange).await.unwrap()
}

#[tokio::test]
async fn errors_have_a_body_and_reach_clients_that_write_before_reading() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start_with(with_http(dir.path())).await;
    let address = node.node.http_address().unwrap();
    create(&mut node.client, "s", 1).await;
    let head = |kind: &str, length: usize| {
        format!(
            "POST /v1/streams/s/records HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-type: application/{kind}\r\ncontent-length: {length}\r\n\r\n"
        )
    };
    let mut lines = b"{\"data\":1}\n{\"data\":oops}\n".to_vec();
    lines.resize(24 << 20, b'\n');
    let (status, body) =
        exchange(address, [head("x-ndjson", lines.len()).into_bytes(), lines.clone()].concat()).await;
    assert!(status.starts_with("HTTP/1.1 400"), "{status}");
    assert_eq!((&body["line"], &body["stored"]), (&json!(2), &json!(1)), "{body}");
    let (status, body) = exchange(address, [head("json", lines.len()).into_bytes(), lines].concat()).await;
    assert!(status.starts_with("HTTP/1.1 413"), "{status}");
    assert_eq!(body["code"], 413, "{body}");

    let many = (0..150).map(|n| format!("x-{n}: 1\r\n")).collect::<String>();
    let long = "a".repeat(70_000);
    for (code, request) in [
        (431, format!("GET /livez HTTP/1.1\r\nhost: localhost\r\n{many}\r\n")),
        (414, format!("GET /{long} HTTP/1.1\r\nhost: localhost\r\n\r\n")),
        (400, "GET / /  HTTP/1.1\r\nhost: localhost\r\n\r\n".to_owned()),
    ] {
        let (status, body) = exchange(address, request.into_bytes()).await;
        assert!(status.starts_with(&format!("HTTP/1.1 {code}")), "{status}");
        assert_eq!(body["code"], code, "{body}");
        assert!(body["message"].as_str().unwrap().len() > 10, "{body}");
    }
    node.stop().await;
}
