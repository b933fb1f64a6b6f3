//! A gRPC proxy that injects faults into individual messages.
//!
//! It works with any client and server of the protocol, so every language is tested with the same faults. It rewrites
//! node addresses in responses to its own, so that discovery does not bypass it.

use crate::{
    faults::{Fault, decoded, forget, respond},
    messages::{Change, MessageBody},
    net::{Listener, channel},
};
use anyhow::Result;
use futures::future::BoxFuture;
use hstreamdb_proto::api;
use parking_lot::Mutex;
use std::{
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicU16, AtomicUsize, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};
use tokio::{sync::watch, task::JoinHandle};
use tonic::{Code, Status, body::Body, codegen::http, transport::Channel};
use tower::Service;

type Request = http::Request<Body>;
type Response = http::Response<Body>;

/// A running proxy, stopped on drop.
#[derive(Debug)]
pub struct RpcProxy {
    port: u16,
    shared: Arc<Shared>,
    cut: watch::Sender<u64>,
    task: JoinHandle<()>,
}

#[derive(Debug)]
struct Shared {
    upstream: Mutex<Channel>,
    fault: Mutex<Fault>,
    /// A permanent fault, applied in addition to `fault`.
    broken: Fault,
    /// A method, and the status that the proxy returns for it.
    canned: Mutex<Option<(String, Status)>>,
    /// Number of delayed appends.
    late: AtomicUsize,
    /// The port that the proxy advertises for every node.
    announced: AtomicU16,
}

/// Counts a delayed append until it is dropped.
struct DelayedAppend(Arc<Shared>);

impl DelayedAppend {
    fn new(shared: Arc<Shared>) -> Self {
        shared.late.fetch_add(1, Ordering::AcqRel);
        DelayedAppend(shared)
    }
}

impl Drop for DelayedAppend {
    fn drop(&mut self) {
        self.0.late.fetch_sub(1, Ordering::AcqRel);
    }
}

impl Shared {
    /// Whether to drop this reply to `method`. Decrements the remaining count.
    fn lose_reply(&self, method: &str) -> bool {
        match (method, &mut *self.fault.lock()) {
            ("Append" | "AppendBatches" | "AppendAnnotated", Fault::LoseReplies(left))
            | ("CreateStream", Fault::LoseCreationReplies(left))
            | ("ReadShard" | "CreateShardReader", Fault::LoseReaderReplies(left))
                if *left > 0 =>
            {
                *left -= 1;
                true
            }
            _ => false,
        }
    }
}

impl RpcProxy {
    /// Starts a proxy on a free loopback port in front of the server on `upstream_port`.
    ///
    /// # Errors
    /// When no port can be opened.
    pub async fn start(upstream_port: u16) -> Result<RpcProxy> {
        RpcProxy::start_broken(upstream_port, Fault::None).await
    }

    /// Starts a proxy with a permanent fault, to simulate a broken server. [`RpcProxy::set`] adds a second fault.
    ///
    /// # Errors
    /// As [`RpcProxy::start`].
    pub async fn start_broken(upstream_port: u16, broken: Fault) -> Result<RpcProxy> {
        let listener = Listener::bind(0)?;
        let port = listener.address().port();
        let upstream = Mutex::new(channel(upstream_port));
        let (fault, canned) = (Mutex::new(Fault::None), Mutex::new(None));
        let (late, announced) = (AtomicUsize::new(0), AtomicU16::new(port));
        let shared = Arc::new(Shared { upstream, fault, broken, canned, late, announced });
        let (cut, cuts) = watch::channel(0);
        let service = Proxy { shared: shared.clone() };
        let task = tokio::spawn(async move {
            let connections = futures::StreamExt::map(listener, move |connection| {
                connection.map(|stream| crate::breakable_stream::BreakableStream::new(stream, cuts.clone()))
            });
            // Ends only when the task is aborted.
            let _ = tonic::transport::Server::builder()
                // A client may cancel many calls at once, for example when a server is frozen.
                .http2_max_pending_accept_reset_streams(Some(1024))
                .serve_with_incoming(service, connections)
                .await;
        });
        Ok(RpcProxy { port, shared, cut, task })
    }

    /// Forwards later calls to another port, for example after a server restart.
    ///
    /// # Errors
    /// As [`RpcProxy::start`].
    pub fn point_at(&self, upstream_port: u16) -> Result<()> {
        *self.shared.upstream.lock() = channel(upstream_port);
        Ok(())
    }

    /// Advertises this loopback port for every node, instead of the proxy's own port.
    pub fn announce(&self, port: u16) {
        self.shared.announced.store(port, Ordering::Release);
    }

    /// Port clients connect to.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// URL for clients.
    pub fn url(&self) -> String {
        format!("hstream://127.0.0.1:{}", self.port)
    }

    /// Sets the fault for later calls.
    pub fn set(&self, fault: Fault) {
        *self.shared.fault.lock() = fault;
    }

    /// Fails every later call of `method` with this status, without calling the server.
    pub fn answer(&self, method: &str, status: i32, message: &str) {
        *self.shared.canned.lock() = Some((method.to_owned(), Status::new(status.into(), message)));
    }

    /// Returns the number of delayed appends that the server has not answered yet.
    pub fn late(&self) -> usize {
        self.shared.late.load(Ordering::Acquire)
    }

    /// Breaks all open connections. New ones are not affected.
    pub fn cut_connections(&self) {
        self.cut.send_modify(|cuts| *cuts += 1);
    }
}

impl Drop for RpcProxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[derive(Debug, Clone)]
struct Proxy {
    shared: Arc<Shared>,
}

impl Service<Request> for Proxy {
    type Response = Response;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request) -> Self::Future {
        let mut proxy = self.clone();
        Box::pin(async move {
            let answer = proxy.pass(request).await;
            Ok(answer.unwrap_or_else(|error| Status::unavailable(format!("proxy: {error}")).into_http()))
        })
    }
}

impl Proxy {
    async fn pass(&mut self, mut request: Request) -> Result<Response, tonic::transport::Error> {
        let method = request.uri().path().rsplit('/').next().unwrap_or_default().to_owned();
        let canned = self.shared.canned.lock().clone();
        if let Some((_, status)) = canned.as_ref().filter(|(of, _)| *of == method) {
            return Ok(status.clone().into_http());
        }
        if self.shared.broken == Fault::Published && request.uri().path().starts_with("/hstream.extension.") {
            return Ok(Status::unimplemented("").into_http());
        }
        let single = self.shared.broken.needs_single_appends()
            || self.shared.fault.lock().needs_single_appends()
            || canned.is_some_and(|(of, _)| of == "Append");
        if single && method == "AppendBatches" {
            return Ok(Status::unimplemented(method).into_http());
        }
        for key in self.shared.broken.hidden_keys() {
            request.headers_mut().remove(*key);
        }
        let mut response = self.pass_faulty(&method, request).await?;
        for key in self.shared.broken.hidden_answers() {
            response.headers_mut().remove(*key);
        }
        let refused = response.headers().get("grpc-status").is_some_and(|status| status != "0");
        if refused && self.shared.broken == Fault::WrongErrors {
            return Ok(Status::internal("something went wrong").into_http());
        }
        Ok(response)
    }

    async fn pass_faulty(
        &mut self,
        method: &str,
        mut request: Request,
    ) -> Result<Response, tonic::transport::Error> {
        let fault = match self.shared.broken {
            Fault::None
            | Fault::DropStamps
            | Fault::DropPolicies
            | Fault::DropReports
            | Fault::Published
            | Fault::WrongErrors => *self.shared.fault.lock(),
            broken => broken,
        };
        if let Some(answer) = fault.instead(method) {
            return Ok(answer_with(answer));
        }
        if let Some(change) = fault.of_requests(method) {
            request = request.map(|body| Body::new(MessageBody::new(body, change)));
        }
        let response = match (method, fault) {
            ("Append" | "AppendBatches" | "AppendAnnotated", Fault::Hang) => {
                let _late = DelayedAppend::new(self.shared.clone());
                std::future::pending().await
            }
            ("Append" | "AppendBatches" | "AppendAnnotated", Fault::Late(most)) => {
                self.forward_late(request, most).await?
            }
            ("Append", Fault::ForgetAppends) => forget(request),
            ("Append" | "AppendBatches" | "AppendAnnotated" | "ReadShard" | "CreateShardReader", _)
            | ("CreateStream", Fault::LoseCreationReplies(_)) => {
                let lose = self.shared.lose_reply(method);
                let response = self.forward(request).await?;
                if lose {
                    // Read to the end first: the server has stored the batch by then.
                    let mut body = MessageBody::new(response.into_body(), Box::new(|message| vec![message]));
                    while std::future::poll_fn(|cx| body.poll_message(cx)).await.is_some() {}
                    return Ok(Status::unavailable("the reply was lost").into_http());
                }
                response
            }
            ("StreamingFetch", Fault::EndlessConsumers) => {
                let response = self.forward(request).await?;
                response.map(|body| {
                    Body::new(MessageBody::new(body, Box::new(|message| vec![message])).without_end())
                })
            }
            _ => {
                let response = self.forward(request).await?;
                let change = redirect(method, self.shared.announced.load(Ordering::Acquire))
                    .or_else(|| fault.of_responses(method));
                match change {
                    Some(change) => response.map(|body| Body::new(MessageBody::new(body, change))),
                    None => response,
                }
            }
        };
        let status = response.headers().get("grpc-status").map(|status| Code::from_bytes(status.as_bytes()));
        match status.filter(|code| *code != Code::Ok).and_then(|code| fault.refusal(method, code)) {
            Some(answer) => Ok(answer_with(answer)),
            None => Ok(response),
        }
    }

    /// Forwards an append after a delay, even if the client cancels it.
    async fn forward_late(
        &mut self,
        request: Request,
        most: u32,
    ) -> Result<Response, tonic::transport::Error> {
        let (head, body) = request.into_parts();
        let mut body = MessageBody::new(body, Box::new(|message| vec![message]));
        let Some(Ok(message)) = std::future::poll_fn(|cx| body.poll_message(cx)).await else {
            return Ok(Status::cancelled("the append was cut off").into_http());
        };
        let request = http::Request::from_parts(head, Body::new(MessageBody::holding(message)));
        let mut proxy = self.clone();
        let late = DelayedAppend::new(self.shared.clone());
        let forwarded = tokio::spawn(async move {
            let pause = rand::random_range(0..=most);
            tokio::time::sleep(Duration::from_millis(pause.into())).await;
            let response = proxy.forward(request).await;
            drop(late);
            response
        });
        match forwarded.await {
            Ok(response) => response,
            Err(error) => Ok(Status::internal(error.to_string()).into_http()),
        }
    }

    async fn forward(&mut self, request: Request) -> Result<Response, tonic::transport::Error> {
        let mut channel = self.shared.upstream.lock().clone();
        std::future::poll_fn(|cx| channel.poll_ready(cx)).await?;
        channel.call(request).await
    }
}

fn answer_with(message: Vec<u8>) -> Response {
    respond(MessageBody::holding(message.into()).with_ok_trailers())
}

/// Replaces every node's port in the responses of `method` with `port`.
fn redirect(method: &str, port: u16) -> Option<Change> {
    let port = u32::from(port);
    Some(match method {
        "DescribeCluster" => decoded(move |answer: &mut api::DescribeClusterResponse| {
            answer.server_nodes.iter_mut().for_each(|node| node.port = port);
            let nodes = answer.server_nodes_status.iter_mut().filter_map(|status| status.node.as_mut());
            nodes.for_each(|node| node.port = port);
        }),
        "LookupShard" => decoded(move |answer: &mut api::LookupShardResponse| {
            answer.server_node.iter_mut().for_each(|node| node.port = port);
        }),
        "LookupSubscription" => decoded(move |answer: &mut api::LookupSubscriptionResponse| {
            answer.server_node.iter_mut().for_each(|node| node.port = port);
        }),
        "LookupShardReader" => decoded(move |answer: &mut api::LookupShardReaderResponse| {
            answer.server_node.iter_mut().for_each(|node| node.port = port);
        }),
        "LookupKey" | "LookupResource" => decoded(move |node: &mut api::ServerNode| node.port = port),
        _ => return None,
    })
}
