//! Tests of cross-origin protection, directly and behind reverse proxies, and of the security headers.

use super::{ask, status, with_http};
use crate::support::*;
use axum::body::Body;
use axum::http::{HeaderMap, Method, Request};
use hstream_server::node::NodeConfig;
use hstreamdb_proto::api::{ListStreamsRequest, Stream};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message as _;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpStream;

const JSON: (&str, &str) = ("content-type", "application/json");
const PUBLIC: &str = "console.example.com";

fn stream(name: &str) -> String {
    format!("{{\"stream_name\":\"{name}\"}}")
}

#[tokio::test]
async fn cross_origin_requests_and_unknown_hosts_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let node = start_node(with_http(dir.path())).await.unwrap();
    let address = node.http_address().unwrap();
    let own = format!("http://{address}");
    for (headers, expected) in [
        (&[("host", "other.example")][..], 403),
        (&[("origin", "http://other.example")], 403),
        (&[("sec-fetch-site", "cross-site")], 403),
        (&[("origin", &own)], 200),
        (&[], 200),
    ] {
        assert_eq!(status(address, "/v1/streams", headers).await, expected, "{headers:?}");
    }
    let refused = ask(address, Method::GET, "/", &[("host", "other.example:80")], "").await;
    assert!(refused.body.contains("`--http-host other.example`"), "{}", refused.body);
    assert_eq!(status(address, "/nothing", &[]).await, 404);
    node.shutdown(Duration::from_secs(5)).await;
}

/// The headers that nginx, Caddy, Traefik and Apache send for a page at `PUBLIC`, with and without TLS in front.
#[tokio::test]
async fn page_behind_a_reverse_proxy_can_read_and_write() {
    let dir = tempfile::tempdir().unwrap();
    let node = start_node(NodeConfig { http_hosts: vec![PUBLIC.to_owned()], ..with_http(dir.path()) })
        .await
        .unwrap();
    let address = node.http_address().unwrap();
    let here = address.to_string();
    let (plain, secure) = (format!("http://{PUBLIC}"), format!("https://{PUBLIC}"));
    for (number, proxy) in [
        &[("host", PUBLIC)][..],
        &[("host", PUBLIC), ("x-forwarded-host", PUBLIC)],
        &[("host", &here), ("x-forwarded-host", PUBLIC)],
        &[("host", &here)],
    ]
    .into_iter()
    .enumerate()
    {
        assert_eq!(status(address, "/", proxy).await, 200, "{proxy:?}");
        for (name, browser) in [
            ("plain", &[("origin", &*plain)][..]),
            ("secure", &[("origin", &*secure), ("sec-fetch-site", "same-origin")]),
        ] {
            let body = stream(&format!("{name}{number}"));
            let headers = [proxy, browser, &[JSON]].concat();
            let answer = ask(address, Method::POST, "/v1/streams", &headers, &body).await;
            assert_eq!(answer.status, 200, "{headers:?}: {}", answer.body);
            let other = [proxy, &[("origin", "https://other.example"), JSON]].concat();
            assert_eq!(
                ask(address, Method::POST, "/v1/streams", &other, &body).await.status,
                403,
                "{other:?}"
            );
        }
    }
    // This host name resolves to the proxy but is not an allowed host.
    assert_eq!(status(address, "/", &[("host", &here), ("x-forwarded-host", "other.example")]).await, 403);
    node.shutdown(Duration::from_secs(5)).await;
}

#[tokio::test]
async fn responses_forbid_caching_sniffing_and_cross_origin_use() {
    let dir = tempfile::tempdir().unwrap();
    let node = start_node(with_http(dir.path())).await.unwrap();
    let address = node.http_address().unwrap();
    for (path, cache) in [
        ("/v1/streams", "no-store"),
        ("/v1/streams/none", "no-store"),
        ("/metrics", "no-store"),
        ("/openapi.json", "no-store"),
        ("/console/overview", "no-store"),
        ("/readyz", "no-store"),
        ("/nothing", "no-store"),
        ("/", "no-cache"),
    ] {
        let headers: HeaderMap = ask(address, Method::GET, path, &[], "").await.headers;
        let said = ["cache-control", "x-content-type-options", "cross-origin-resource-policy"];
        assert_eq!(said.map(|name| &headers[name]), [cache, "nosniff", "same-origin"], "{path}");
    }
    node.shutdown(Duration::from_secs(5)).await;
}

/// Calls the client port as a browser that trusts the server's certificate would, and returns the status.
async fn call(address: SocketAddr, method: &str, headers: &[(&str, &str)], message: &[u8]) -> u16 {
    let socket = TcpStream::connect(address).await.unwrap();
    let builder = hyper::client::conn::http2::Builder::new(TokioExecutor::new());
    let (mut sender, connection) = builder.handshake(TokioIo::new(socket)).await.unwrap();
    tokio::spawn(connection);
    let mut request = Request::post(format!("http://{address}/hstream.server.HStreamApi/{method}"));
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let mut body = vec![0];
    body.extend(u32::try_from(message.len()).unwrap().to_be_bytes());
    body.extend(message);
    let answer = sender.send_request(request.body(Body::from(body)).unwrap());
    tokio::time::timeout(DEADLINE, answer).await.expect("an answer in time").unwrap().status().as_u16()
}

#[tokio::test]
async fn grpc_port_refuses_browser_requests() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start_with(with_http(dir.path())).await;
    let address = node.node.address();
    let new =
        Stream { stream_name: "s".to_owned(), replication_factor: 1, shard_count: 1, ..Stream::default() };
    let new = new.encode_to_vec();
    let origin = ("origin", "https://other.example");
    let grpc = ("content-type", "application/grpc");
    assert_eq!(call(address, "CreateStream", &[("content-type", "text/plain"), origin], &new).await, 415);
    assert_eq!(call(address, "CreateStream", &[grpc, origin], &new).await, 403);
    assert_eq!(node.client.list_streams(ListStreamsRequest {}).await.unwrap().into_inner().streams, []);
    assert_eq!(call(address, "CreateStream", &[grpc], &new).await, 200);
    assert_eq!(node.client.list_streams(ListStreamsRequest {}).await.unwrap().into_inner().streams.len(), 1);
    node.stop().await;
}
