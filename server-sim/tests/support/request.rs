//! A test HTTP client that opens one connection per request.

use crate::support::DEADLINE;
use axum::body::Body;
use axum::http::{HeaderMap, Method, Request, Response, StatusCode};
use futures::{StreamExt as _, stream::BoxStream};
use hyper_util::rt::TokioIo;
use std::net::SocketAddr;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// A complete HTTP response.
#[derive(Debug)]
pub struct Answer {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: String,
}

/// Sends a request and reads the whole response.
pub async fn ask(
    address: SocketAddr,
    method: Method,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> Answer {
    let answer = async {
        let (head, body) = begin(address, method, path, headers, body).await.into_parts();
        let body = axum::body::to_bytes(body, usize::MAX).await.unwrap();
        Answer { status: head.status, headers: head.headers, body: String::from_utf8(body.into()).unwrap() }
    };
    timeout(DEADLINE, answer).await.expect("an answer in time")
}

async fn begin(
    address: SocketAddr,
    method: Method,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> Response<Body> {
    let socket = TcpStream::connect(address).await.unwrap();
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(socket)).await.unwrap();
    tokio::spawn(connection);
    let mut request = Request::builder().method(method).uri(path);
    if !headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("host")) {
        request = request.header("host", address.to_string());
    }
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let request = request.body(Body::from(body.to_owned())).unwrap();
    sender.send_request(request).await.unwrap().map(Body::new)
}

/// A streaming response. Dropping it disconnects the client.
pub struct Blocks(BoxStream<'static, String>);

impl Blocks {
    /// Sends a request and waits for the response headers.
    pub async fn of(address: SocketAddr, method: Method, path: &str, body: &str) -> Blocks {
        let answer =
            timeout(DEADLINE, begin(address, method, path, &[], body)).await.expect("a head in time");
        assert_eq!(answer.status(), 200, "{path}");
        assert_eq!(answer.headers()["content-type"], "application/x-ndjson");
        let blocks = answer.into_body().into_data_stream();
        Blocks(blocks.map(|block| String::from_utf8(block.unwrap().to_vec()).unwrap()).boxed())
    }

    /// Returns the next block of the body, or `None` at the end.
    pub async fn next(&mut self) -> Option<String> {
        timeout(DEADLINE, self.0.next()).await.expect("a block in time")
    }
}
