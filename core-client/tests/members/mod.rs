//! A simulated cluster of standalone real nodes.
//!
//! A gateway in front of each node scripts the membership and ownership responses, and forwards all other
//! calls. A link in front of the gateway simulates the network.
#![allow(dead_code)]

use crate::node_under_test::TestNode;
use bytes::{BufMut as _, Bytes, BytesMut};
use futures::future::BoxFuture;
use hstream_server::{auth::Tokens, node::NodeConfig};
use hstream_testkit::{Link, net};
use hstreamdb_proto::{
    api,
    error_body::ErrorBody,
    metadata::{CAPABILITIES, CLUSTER_ID},
};
use prost::Message;
use std::{
    collections::{HashMap, VecDeque},
    convert::Infallible,
    net::SocketAddr,
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll},
    time::Duration,
};
use tokio::sync::watch;
use tonic::{
    body::Body,
    server::NamedService,
    transport::{Channel, Server, ServerTlsConfig},
};
use tower::Service;

/// The scripted responses of a cluster's gateways.
#[derive(Clone, Default)]
pub struct Script(Arc<Mutex<GatewayState>>);

#[derive(Default)]
struct GatewayState {
    nodes: Vec<api::ServerNodeStatus>,
    owner: Option<api::ServerNode>,
    silent_about_the_cluster: bool,
    /// Gateway delays, by method.
    slow: HashMap<&'static str, Duration>,
    published: bool,
    known_calls_only: bool,
    has_one_store: bool,
}

impl Script {
    /// Sets the cluster's members and their states.
    pub fn nodes(&self, nodes: &[(&Member, api::NodeState)]) {
        let status = |(member, state): &(&Member, api::NodeState)| api::ServerNodeStatus {
            node: Some(member.wire()),
            state: *state as i32,
        };
        self.0.lock().unwrap().nodes = nodes.iter().map(status).collect();
    }

    /// Sets the cluster's members, all running.
    pub fn running(&self, members: &[&Member]) {
        let all: Vec<_> = members.iter().map(|member| (*member, api::NodeState::Running)).collect();
        self.nodes(&all);
    }

    /// Makes `member` the owner of every shard and subscription. By default each node reports itself as the owner.
    pub fn owner(&self, member: &Member) {
        self.0.lock().unwrap().owner = Some(member.wire());
    }

    /// Sets whether cluster description requests go unanswered.
    pub fn silent_about_the_cluster(&self, silent: bool) {
        self.0.lock().unwrap().silent_about_the_cluster = silent;
    }

    /// Delays calls of `method` at the gateway.
    pub fn slow(&self, method: &'static str, by: Duration) {
        self.0.lock().unwrap().slow.insert(method, by);
    }

    /// Makes nodes announce no extensions to the upstream protocol.
    pub fn published(&self) {
        self.0.lock().unwrap().published = true;
    }

    /// Makes nodes announce extension calls that an intermediary rejects.
    pub fn known_calls_only(&self) {
        self.0.lock().unwrap().known_calls_only = true;
    }

    /// Lets the cluster id pass, because all members share one store.
    pub fn has_one_store(&self) {
        self.0.lock().unwrap().has_one_store = true;
    }

    fn answer(&self, method: &str) -> Option<Vec<u8>> {
        let reported = self.0.lock().unwrap();
        match method {
            "DescribeCluster" => {
                let running =
                    |status: &&api::ServerNodeStatus| status.state == api::NodeState::Running as i32;
                let answer = api::DescribeClusterResponse {
                    protocol_version: "0.1.0".into(),
                    server_nodes: reported
                        .nodes
                        .iter()
                        .filter(running)
                        .filter_map(|s| s.node.clone())
                        .collect(),
                    server_nodes_status: reported.nodes.clone(),
                    cluster_up_time: 1,
                };
                Some(answer.encode_to_vec())
            }
            "LookupShard" => {
                let answer = api::LookupShardResponse { shard_id: 0, server_node: reported.owner.clone() };
                reported.owner.as_ref().map(|_| answer.encode_to_vec())
            }
            "LookupResource" => reported.owner.as_ref().map(Message::encode_to_vec),
            "LookupSubscription" => {
                let answer = api::LookupSubscriptionResponse {
                    subscription_id: String::new(),
                    server_node: reported.owner.clone(),
                };
                reported.owner.as_ref().map(|_| answer.encode_to_vec())
            }
            _ => None,
        }
    }
}

/// One node with its gateway and its network.
pub struct Member {
    id: u32,
    /// The link in front of the gateway.
    pub link: Link,
    /// The host and port that the cluster advertises, if not those of the link.
    pub advertised: Option<(String, u16)>,
    has_store: watch::Sender<bool>,
    calls: Arc<Mutex<HashMap<String, u64>>>,
    node: Arc<TestNode>,
}

/// Options for starting a member.
#[derive(Default)]
pub struct MemberOptions {
    /// The gateway's TLS configuration.
    pub tls: Option<ServerTlsConfig>,
    /// The tokens that the node accepts. An empty list disables authentication.
    pub tokens: Vec<String>,
}

impl Member {
    pub async fn start(id: u32, script: &Script) -> Member {
        Member::start_with(id, script, MemberOptions::default()).await
    }

    pub async fn start_with(id: u32, script: &Script, options: MemberOptions) -> Member {
        let config =
            NodeConfig { server_id: id, tokens: Tokens::new(options.tokens), ..NodeConfig::default() };
        let node = Arc::new(TestNode::start_configured(config).await);
        Member::before(node, id, script, options.tls).await
    }

    /// Starts another member that shares this member's store.
    pub async fn another(&self, id: u32, script: &Script, tls: Option<ServerTlsConfig>) -> Member {
        Member::before(self.node.clone(), id, script, tls).await
    }

    async fn before(node: Arc<TestNode>, id: u32, script: &Script, tls: Option<ServerTlsConfig>) -> Member {
        let channel = net::channel(node.address().port());
        let calls = Arc::<Mutex<HashMap<String, u64>>>::default();
        let has_store = watch::Sender::new(true);
        let gateway =
            Gateway { channel, script: script.clone(), calls: calls.clone(), has_store: has_store.clone() };
        let incoming = net::Listener::bind(0).unwrap();
        let link = Link::to(incoming.address());
        let mut server = Server::builder();
        if let Some(tls) = tls {
            server = server.tls_config(tls).unwrap();
        }
        tokio::spawn(server.add_service(gateway).serve_with_incoming(incoming));
        Member { id, link, advertised: None, has_store, calls, node }
    }

    /// Without its store, a member ends its streaming calls, and refuses all calls that need the store.
    pub fn set_store(&self, has_store: bool) {
        self.has_store.send_replace(has_store);
    }

    pub fn address(&self) -> SocketAddr {
        self.link.address()
    }

    /// Returns the node's direct address, which bypasses the gateway and the link.
    pub fn node_address(&self) -> SocketAddr {
        self.node.address()
    }

    /// How often a method was called here.
    pub fn calls(&self, method: &str) -> u64 {
        self.calls.lock().unwrap().get(method).copied().unwrap_or_default()
    }

    fn wire(&self) -> api::ServerNode {
        let address = self.address();
        let (host, port) = self.advertised.clone().unwrap_or((address.ip().to_string(), address.port()));
        api::ServerNode { id: self.id, host, port: port.into(), version: None }
    }
}

#[derive(Clone)]
struct Gateway {
    channel: Channel,
    script: Script,
    calls: Arc<Mutex<HashMap<String, u64>>>,
    has_store: watch::Sender<bool>,
}

impl NamedService for Gateway {
    const NAME: &'static str = "hstream.server.HStreamApi";
}

impl Service<http::Request<Body>> for Gateway {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let mut gateway = self.clone();
        // Otherwise each node has its own store, and therefore its own cluster id.
        let has_one_store = gateway.script.0.lock().unwrap().has_one_store;
        if !has_one_store {
            request.headers_mut().remove(CLUSTER_ID);
        }
        Box::pin(async move {
            let method = request.uri().path().rsplit('/').next().unwrap_or_default().to_owned();
            *gateway.calls.lock().unwrap().entry(method.clone()).or_default() += 1;
            if method == "DescribeCluster" && gateway.script.0.lock().unwrap().silent_about_the_cluster {
                return std::future::pending().await;
            }
            let is_ours = ["AppendBatches", "ReadShards", "PushQuery"].contains(&method.as_str());
            if is_ours && gateway.script.0.lock().unwrap().known_calls_only {
                return Ok(tonic::Status::unimplemented(method).into_http());
            }
            let needs_store = !["DescribeCluster", "Echo"].contains(&method.as_str());
            if needs_store && !*gateway.has_store.borrow() {
                return Ok(no_store().into_http());
            }
            let slow = gateway.script.0.lock().unwrap().slow.get(method.as_str()).copied();
            if let Some(by) = slow {
                tokio::time::sleep(by).await;
            }
            std::future::poll_fn(|context| gateway.channel.poll_ready(context)).await.unwrap();
            let mut response = gateway.channel.call(request).await.unwrap().map(Body::new);
            if !has_one_store {
                response.headers_mut().remove(CLUSTER_ID);
            }
            if gateway.script.0.lock().unwrap().published {
                response.headers_mut().remove(CAPABILITIES);
            }
            // Pass the node's errors through unchanged, for example for an invalid token.
            if response.headers().contains_key("grpc-status") {
                return Ok(response);
            }
            let Some(answer) = gateway.script.answer(&method) else {
                let mut has_store = gateway.has_store.subscribe();
                let loss = Box::pin(async move {
                    if !needs_store || has_store.wait_for(|has_store| !has_store).await.is_err() {
                        std::future::pending::<()>().await;
                    }
                });
                return Ok(response.map(|body| Body::new(UntilLoss { body, loss })));
            };
            let (mut head, _) = response.into_parts();
            head.headers.remove("content-length");
            Ok(http::Response::from_parts(head, Body::new(Scripted::new(&answer))))
        })
    }
}

fn no_store() -> tonic::Status {
    let body = ErrorBody::new(api::ErrorCode::InternalError, "ServerNotAvailable", "ask another node");
    tonic::Status::unavailable(body.to_json())
}

/// A response body that fails when its member loses the store.
struct UntilLoss {
    body: Body,
    loss: BoxFuture<'static, ()>,
}

impl http_body::Body for UntilLoss {
    type Data = Bytes;
    type Error = tonic::Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<http_body::Frame<Bytes>, tonic::Status>>> {
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(context) {
            return Poll::Ready(frame);
        }
        std::task::ready!(self.loss.as_mut().poll(context));
        let mut trailers = http::HeaderMap::new();
        no_store().add_header(&mut trailers).unwrap();
        Poll::Ready(Some(Ok(http_body::Frame::trailers(trailers))))
    }
}

/// A response body with one message and an OK status.
struct Scripted(VecDeque<http_body::Frame<Bytes>>);

impl Scripted {
    fn new(message: &[u8]) -> Self {
        let mut data = BytesMut::with_capacity(message.len() + 5);
        data.put_u8(0);
        data.put_u32(message.len() as u32);
        data.put_slice(message);
        let mut trailers = http::HeaderMap::new();
        trailers.insert("grpc-status", http::HeaderValue::from_static("0"));
        Scripted([http_body::Frame::data(data.freeze()), http_body::Frame::trailers(trailers)].into())
    }
}

impl http_body::Body for Scripted {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<http_body::Frame<Bytes>, Infallible>>> {
        Poll::Ready(self.0.pop_front().map(Ok))
    }
}
