//! Tests of a node's HTTP port, over real connections.

mod annotations;
mod backlog;
#[cfg(target_os = "linux")]
mod connectors;
mod console;
mod console_peers;
mod console_tools;
mod cross_origin;
mod defaults;
mod findings;
mod jobs;
mod large;
mod metrics;
mod queues;
mod rest;
mod stream_changes;

pub use crate::support::request::{Answer, Blocks, ask};
use crate::support::*;
use axum::http::Method;
use hstream_server::auth::Tokens;
use hstream_server::http::HttpListen;
use hstream_server::node::{Node, NodeConfig, StartError};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::time::Duration;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;

/// The status of a plain `GET`.
async fn status(address: SocketAddr, path: &str, headers: &[(&str, &str)]) -> u16 {
    ask(address, Method::GET, path, headers, "").await.status.as_u16()
}

/// Lowers a subscription's ack timeout to one second, also for the records in flight. Until then, a test need not
/// hurry.
pub async fn shorten_ack_timeout(address: SocketAddr, id: &str, headers: &[(&str, &str)]) {
    let path = format!("/v1/subscriptions/{id}");
    let answer = ask(address, Method::PATCH, &path, headers, r#"{"ack_timeout_seconds": 1}"#).await;
    assert_eq!(answer.status, 200, "{}", answer.body);
}

/// Returns a configuration that serves HTTP on a free loopback port.
pub fn with_http(data_dir: &Path) -> NodeConfig {
    let address = SocketAddr::new(Ipv4Addr::LOCALHOST.into(), 0);
    let http = Some(HttpListen { address, is_optional: false });
    NodeConfig { port: 0, data_dir: data_dir.to_owned(), http, ..NodeConfig::default() }
}

#[tokio::test]
async fn only_probes_are_served_without_a_token() {
    let dir = tempfile::tempdir().unwrap();
    let tokens = Tokens::new(["c2VjcmV0".to_owned()]);
    let node = start_node(NodeConfig { tokens, ..with_http(dir.path()) }).await.unwrap();
    let address = node.http_address().unwrap();
    for probe in ["/livez", "/readyz"] {
        assert_eq!(status(address, probe, &[]).await, 200, "{probe}");
    }
    for path in ["/", "/metrics", "/v1/streams"] {
        let refused = ask(address, Method::GET, path, &[], "").await;
        assert_eq!(refused.status, 401, "{path}");
        // This header makes a browser prompt for credentials.
        assert!(refused.headers["www-authenticate"].to_str().unwrap().starts_with("Basic "));
        assert_eq!(status(address, path, &[("authorization", "Basic d3Jvbmc=")]).await, 401);
        for token in ["Basic c2VjcmV0", "Bearer c2VjcmV0"] {
            assert_eq!(status(address, path, &[("authorization", token)]).await, 200, "{path} {token}");
        }
    }
    node.shutdown(Duration::from_secs(5)).await;
    assert!(TcpStream::connect(address).await.is_err(), "the port is closed");
}

#[tokio::test]
async fn a_connection_that_sends_nothing_is_closed() {
    let dir = tempfile::tempdir().unwrap();
    let node = start_node(with_http(dir.path())).await.unwrap();
    let mut silent = TcpStream::connect(node.http_address().unwrap()).await.unwrap();
    let read = tokio::time::timeout(hstream_testkit::HANG_TIMEOUT, silent.read(&mut [0])).await;
    assert_eq!(read.unwrap().unwrap(), 0);
    node.shutdown(Duration::from_secs(5)).await;
}

#[tokio::test]
async fn http_port_in_use_is_an_error_unless_it_is_optional() {
    let dir = tempfile::tempdir().unwrap();
    let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let address = taken.local_addr().unwrap();
    let config =
        |is_optional| NodeConfig { http: Some(HttpListen { address, is_optional }), ..with_http(dir.path()) };
    let error = Node::start(config(false)).await.unwrap_err();
    assert!(matches!(error, StartError::ListenHttp { .. }), "{error}");
    assert!(error.to_string().contains("--http-port"), "{error}");
    let node = start_node(config(true)).await.unwrap();
    assert_eq!(node.http_address(), None);
    node.shutdown(Duration::from_secs(5)).await;
}
