//! The route opens nothing except signed appends.

use super::super::io_node::TIMEOUT;
use super::node::{JSON, Node};
use crate::support::request::ask;
use axum::http::Method;
use hstream_testkit::eventually;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

#[tokio::test]
async fn unknown_host_names_and_web_pages_need_a_signature_and_reach_nothing_else() {
    let node = Node::start(&["--http-host", "known.example"]).await;
    node.webhook("signed", json!({"signature": "github", "secret": "s3cret"})).await;
    node.webhook("open", json!({"signature": "none"})).await;
    let unknown = node.github("missing", "s3cret", &[], "{}").await;
    assert_eq!(unknown.status, 403);
    for foreign in [
        ("host", "tunnel.example"),
        ("x-forwarded-host", "proxy.example"),
        ("origin", "https://page.example"),
        ("sec-fetch-site", "cross-site"),
    ] {
        let headers = [foreign, JSON];
        assert_eq!(node.github("signed", "s3cret", &headers, "{}").await.status, 200, "{foreign:?}");
        for name in ["signed", "open", "missing", "..%2Fsql"] {
            let refused = node.github(name, "wrong", &headers, "{}").await;
            assert_eq!(
                (refused.status, &refused.body),
                (unknown.status, &unknown.body),
                "{name} {foreign:?}"
            );
        }
        for (method, path) in [
            (Method::GET, "/v1/webhooks/signed"),
            (Method::POST, "/v1/webhooks/signed/../../sql"),
            (Method::POST, "/v1/streams/signed/records"),
        ] {
            let refused = ask(node.address, method, path, &headers, "{}").await;
            assert!(refused.status == 403 && refused.body.contains("--http-host"), "{path}: {refused:?}");
        }
    }
    assert_eq!(node.post("open", &[("host", "known.example")], "{}").await.status, 200);
    assert_eq!((node.records("signed").await.len(), node.records("open").await.len()), (4, 1));
    node.until_shown("signed", "the signature does not match the secret").await;
    node.until_shown("open", "--http-host").await;
}

#[tokio::test]
async fn a_challenge_needs_the_token_and_a_wrong_signature_can_get_401() {
    let node = Node::start(&[]).await;
    let config =
        json!({"signature": "meta", "secret": "s3cret", "verify_token": "a b", "refusal_status": 401});
    node.webhook("meta", config).await;
    node.webhook("open", json!({"signature": "none"})).await;
    let challenge = async |name: &str, token: &str| {
        let path =
            format!("/v1/webhooks/{name}?hub.mode=subscribe&hub.challenge=17&hub.verify_token={token}");
        let answer = ask(node.address, Method::GET, &path, &[("host", "tunnel.example")], "").await;
        (answer.status.as_u16(), answer.body)
    };
    assert_eq!(challenge("meta", "a%20b").await, (200, "17".to_owned()));
    let unknown = challenge("missing", "a").await;
    assert_eq!(unknown.0, 403);
    assert_eq!([challenge("meta", "a").await, challenge("open", "").await], [unknown.clone(), unknown]);
    assert_eq!(node.github("meta", "s3cret", &[], "{}").await.status, 200);
    assert_eq!(node.github("meta", "wrong", &[], "{}").await.status, 401);
    assert_eq!((node.records("meta").await.len(), node.records("open").await.len()), (1, 0));
}

#[tokio::test]
async fn large_body_is_refused_before_it_ends() {
    let node = Node::start(&["--max-record-size", "4096"]).await;
    node.webhook("open", json!({"signature": "none"})).await;
    let chunk = format!("transfer-encoding: chunked\r\n\r\n1001\r\n{}\r\n", "x".repeat(4097));
    for rest in ["content-length: 4097\r\n\r\n", &chunk] {
        let mut socket = TcpStream::connect(node.address).await.unwrap();
        let request = format!("POST /v1/webhooks/open HTTP/1.1\r\nhost: localhost\r\n{rest}");
        socket.write_all(request.as_bytes()).await.unwrap();
        let mut status = [0; 12];
        socket.read_exact(&mut status).await.unwrap();
        assert_eq!(&status, b"HTTP/1.1 413");
    }
    node.until_shown("open", "was not stored, because its body exceeds --max-record-size").await;
    assert_eq!(
        node.post("open", &[], &"x".repeat(4096)).await.status,
        413,
        "the record is larger than its body"
    );
    assert_eq!(node.post("open", &[], &"x".repeat(4000)).await.status, 200);
    assert_eq!(node.post("open", &[("content-encoding", "gzip")], "x").await.status, 415);
    assert_eq!(node.records("open").await.len(), 1);
}

#[tokio::test]
async fn requests_need_no_token_and_have_the_current_rights_of_the_creator() {
    let folder = tempfile::tempdir().unwrap();
    let (path, new) = (folder.path().join("tokens"), folder.path().join("new"));
    let grant = |rights: &str| {
        std::fs::write(&new, format!("owner\napp name=app {rights}\n")).unwrap();
        std::fs::rename(&new, &path).unwrap();
    };
    grant("connectors write:mine manage:mine");
    let node = Node::start(&["--token-path", path.to_str().unwrap()]).await;
    let create = async |stream: &str| {
        let config = json!({"stream": stream, "signature": "github", "secret": "s3cret"});
        let body = json!({"name": "gh", "type": "source", "target": "webhook", "config": config}).to_string();
        ask(node.address, Method::POST, "/v1/connectors", &[("authorization", "Bearer app")], &body)
            .await
            .status
    };
    assert_eq!(create("theirs").await, 403);
    assert_eq!(create("mine").await, 200);
    assert_eq!(node.github("gh", "s3cret", &[], "{}").await.status, 200);
    assert_eq!(
        node.post("gh", &[("authorization", "Bearer owner")], "{}").await.status,
        403,
        "a token is no signature"
    );

    grant("connectors manage:mine");
    node.until_shown("gh", "app may not write to mine").await;
    assert_eq!(node.github("gh", "s3cret", &[], "{}").await.status, 503);
    assert_eq!(node.records("mine").await.len(), 1);
    grant("connectors write:mine manage:mine");
    eventually("the right's return", TIMEOUT, async || {
        node.github("gh", "s3cret", &[], "{}").await.status == 200
    })
    .await;
}

#[tokio::test]
async fn other_connectors_have_no_route() {
    let node = Node::start(&["--io-connector", &format!("source webhook {}", program())]).await;
    node.create("theirs", "source", "webhook", json!({"signature": "none"})).await;
    assert_eq!(node.post("theirs", &[], "{}").await.status, 403);
}

/// Returns the command of a source that accepts any configuration.
fn program() -> String {
    let script = r#"echo "{\"type\":\"SPEC\",\"spec\":{\"connectionSpecification\":{}}}"; echo "{\"type\":\"CONNECTION_STATUS\",\"connectionStatus\":{\"status\":\"SUCCEEDED\"}}""#;
    format!("/bin/sh -c '{script}' script")
}
