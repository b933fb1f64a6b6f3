//! Tests of a client behind an HTTP/2 gateway that answers by itself when it has no node.

use crate::node_under_test::{TestNode, client_builder, soon};
use hstream_testkit::{HANG_TIMEOUT, eventually, net, simulated_test};
use hstreamdb::{AuthToken, ClientBuilder, ErrorKind, Record};
use parking_lot::Mutex;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use tokio::task::JoinHandle;
use tonic::body::Body;
use tonic::transport::{Channel, Server};
use tower::Service as _;

/// The HTTP status, the content type and the body of a response.
type Page = (u16, &'static str, &'static str);

const fn html(status: u16) -> Page {
    (status, "text/html", "<html><body>from the gateway</body></html>")
}

/// Forwards calls to a node, and responds with 502 if that fails.
struct Gateway {
    address: SocketAddr,
    node: SocketAddr,
    behaviour: Arc<Behaviour>,
    task: JoinHandle<()>,
}

#[derive(Default)]
struct Behaviour {
    /// The response to the next admin command, instead of the node's.
    next_page: Mutex<Option<Page>>,
    failures: AtomicU32,
}

impl Behaviour {
    async fn respond(&self, mut node: Channel, request: http::Request<Body>) -> http::Response<Body> {
        let is_command = request.uri().path().ends_with("/SendAdminCommand");
        let page = self.next_page.lock().take_if(|_| is_command);
        if page.is_none()
            && std::future::poll_fn(|context| node.poll_ready(context)).await.is_ok()
            && let Ok(response) = node.call(request).await
        {
            return response;
        }
        self.failures.fetch_add(1, Ordering::Relaxed);
        let (status, kind, text) = page.unwrap_or(html(502));
        let response = http::Response::builder().status(status).header("content-type", kind);
        response.body(Body::new(text.to_owned())).unwrap()
    }
}

impl Gateway {
    async fn start(node: SocketAddr) -> Gateway {
        let listener = net::Listener::bind(0).unwrap();
        let address = listener.address();
        let channel = net::channel(node.port());
        let behaviour = Arc::<Behaviour>::default();
        let shared = behaviour.clone();
        let service = tower::service_fn(move |request| {
            let (behaviour, channel) = (shared.clone(), channel.clone());
            async move { Ok::<_, Infallible>(behaviour.respond(channel, request).await) }
        });
        let serving = Server::builder().serve_with_incoming(service, listener);
        Gateway { address, node, behaviour, task: tokio::spawn(async { serving.await.unwrap() }) }
    }

    fn client(&self) -> ClientBuilder {
        let builder = client_builder().url(format!("hstream://{}", self.address));
        builder
            .host_mapping(self.node.to_string(), self.address.to_string())
            .set("retry_max_ms", 100)
            .unwrap()
    }
}

impl Drop for Gateway {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[simulated_test]
async fn http_statuses_are_mapped_as_the_grpc_specification_says() {
    let node = TestNode::start().await;
    let gateway = Gateway::start(node.address()).await;
    let client = gateway.client().retry_max_attempts(1).unwrap().connect().await.unwrap();
    // An admin command is not idempotent, so its error says whether it may have been applied.
    for (page, kind, grpc_status, may_be_applied) in [
        (html(400), ErrorKind::Internal, 13, false),
        (html(401), ErrorKind::Unauthenticated, 16, false),
        (html(403), ErrorKind::PermissionDenied, 7, false),
        (html(404), ErrorKind::Unimplemented, 12, false),
        (html(413), ErrorKind::Internal, 2, false),
        (html(429), ErrorKind::Unavailable, 14, false),
        (html(200), ErrorKind::Internal, 2, true),
        (html(500), ErrorKind::Internal, 2, true),
        (html(502), ErrorKind::OutcomeUnknown, 14, true),
        (html(503), ErrorKind::OutcomeUnknown, 14, true),
        ((504, "text/plain", ""), ErrorKind::OutcomeUnknown, 14, true),
    ] {
        *gateway.behaviour.next_page.lock() = Some(page);
        let error = soon(client.admin_command("server ready")).await.unwrap_err();
        assert_eq!((error.kind(), error.status()), (kind, Some(grpc_status)), "{error}");
        assert_eq!(error.may_have_been_applied(), may_be_applied, "{error}");
        assert!(error.is_retryable() || kind != ErrorKind::Unavailable, "{error}");
        assert!(
            error.message().contains(&format!("the response is not gRPC but HTTP {}", page.0)),
            "{error}"
        );
    }
}

#[simulated_test]
async fn a_token_that_the_gateway_refuses_is_renewed() {
    let node = TestNode::start().await;
    let gateway = Gateway::start(node.address()).await;
    let tokens = Arc::new(AtomicU32::new(0));
    let issued = tokens.clone();
    let provider = move || {
        let number = issued.fetch_add(1, Ordering::Relaxed);
        async move { Ok(AuthToken::new(format!("Bearer {number}"))) }
    };
    let client = gateway.client().token_provider(provider).connect().await.unwrap();
    *gateway.behaviour.next_page.lock() = Some(html(401));
    soon(client.admin_command("server ready")).await.unwrap();
    assert_eq!(tokens.load(Ordering::Relaxed), 2);
}

#[simulated_test]
async fn a_response_that_ends_without_a_status_counts_as_a_lost_connection() {
    let node = TestNode::start().await;
    let gateway = Gateway::start(node.address()).await;
    let client = gateway.client().connect().await.unwrap();
    // After a whole message, and within one.
    for body in ["\0\0\0\0\0", "\0\0\0\0\x09ab"] {
        let mut events = client.events();
        *gateway.behaviour.next_page.lock() = Some((200, "application/grpc", body));
        let error = soon(client.admin_command("server ready")).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::OutcomeUnknown, "{error}");
        while !matches!(soon(events.next()).await.unwrap(), hstreamdb::ClientEvent::NodeSuspect { .. }) {}
        soon(client.admin_command("server ready")).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn appends_consumers_readers_and_push_queries_survive_a_restart() {
    let mut node = TestNode::start().await;
    node.stream("s", 1).await;
    node.subscription("sub", "s").await;
    let gateway = Gateway::start(node.address()).await;
    let client = gateway.client().connect().await.unwrap();
    let producer = client.producer("s").build().await.unwrap();
    let consumer = client.consumer("sub").start().await.unwrap();
    let reader = client.stream_reader("s").open().await.unwrap();
    let mut rows = client.query("SELECT n FROM s EMIT CHANGES").await.unwrap();
    for number in 0..2 {
        let is_restart = number == 1;
        if is_restart {
            node.stop().await;
        }
        let receipt = producer.append(Record::raw(format!(r#"{{"n": {number}}}"#))).await.unwrap();
        if is_restart {
            // More failures than any of them tolerates of an internal error.
            let has_failed =
                async || (gateway.behaviour.failures.load(Ordering::Relaxed) >= 60).then_some(());
            eventually("the gateway responds with 502", HANG_TIMEOUT, has_failed).await;
            node.start_again().await;
        }
        let id = soon(receipt).await.unwrap();
        assert_eq!(soon(reader.next_batch()).await.unwrap().unwrap().ids(), [id]);
        assert_eq!(soon(rows.next()).await.unwrap().unwrap()["n"], number);
        // The first record is not acknowledged, so it may be redelivered.
        while soon(consumer.next_batch()).await.unwrap().unwrap().ids() != [id] {}
    }
}
