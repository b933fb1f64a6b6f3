//! Serves the client ports from the moment they are bound.
//!
//! During start-up, calls wait for a limited time and then fail with the current start-up step. Health probes
//! get an immediate response.

use super::grpc_only::GrpcOnly;
use super::health::Health;
use super::identity::{ClusterCheck, Identity};
use super::listeners::{ACCEPT_QUEUE_LEN, NodeSockets};
use super::progress::Progress;
use super::reflection;
use crate::api::response::ResponseLayer;
use crate::api::{Api, RawService, SERVICES, route};
use crate::connection::{Acceptor, Connection};
use crate::error::{Class, ServerError};
use crate::http::{Hosts, HttpContext, HttpPort, Loopback, ResponseMemory};
use crate::limits::{CallLimits, PermitPool};
use crate::node_state::call_counts::{CallCounts, CountedCalls};
use crate::node_state::config::NodeConfig;
use crate::node_state::context::NodeContext;
use crate::postgres::{PostgresContext, PostgresPort};
use crate::store::background;
use crate::tls::{CertificateExpiry, InternalTransport};
use futures::future::{BoxFuture, Either};
use hstream_streams::status::status;
use hstream_streams::transport::{self, Keepalive, Services, Serving};
use std::convert::Infallible;
use std::fmt;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::{SetOnce, mpsc};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::service::Routes;
use tonic::service::interceptor::InterceptedService;
use tower::{Layer as _, Service};

/// Maximum request size, unless the batch size limit needs more.
const MAX_REQUEST_BYTES: usize = 4 * 1024 * 1024;
/// Allowance for the fields of a request other than its batch.
const REQUEST_SLACK: usize = 64 * 1024;
const KEEPALIVE: Keepalive =
    Keepalive { interval: Duration::from_secs(30), timeout: Duration::from_secs(20) };
/// A call during start-up waits until this long after start-up began, and at least `MIN_STARTUP_WAIT`. Most
/// nodes start faster.
const STARTUP_WAIT: Duration = Duration::from_secs(5);
const MIN_STARTUP_WAIT: Duration = Duration::from_secs(2);

/// The gRPC, HTTP and PostgreSQL servers for clients.
#[derive(Debug)]
pub(super) struct ClientServer {
    pub(super) progress: Arc<Progress>,
    pub(super) health: Health,
    pub(super) identity: Identity,
    /// Cancelled when the node stops.
    pub(super) stop: CancellationToken,
    /// Completes when the gRPC server has stopped.
    pub(super) server: Serving,
    pub(super) http: Option<HttpPort>,
    pub(super) postgres: Option<PostgresPort>,
    /// Opens the connections to and from other nodes. The HTTP port reports their numbers.
    pub(super) node_transport: Arc<InternalTransport>,
    pub(super) expiry: CertificateExpiry,
    /// Limits on client calls.
    pub(super) calls: CallLimits,
    pub(super) connections: Arc<PermitPool>,
    /// Connections that wait to be served.
    pub(super) accept_queue: mpsc::Sender<io::Result<Connection>>,
    max_request_bytes: usize,
    opened: Arc<SetOnce<RawService>>,
    /// For the HTTP and PostgreSQL ports.
    node: Arc<SetOnce<Arc<NodeContext>>>,
}

impl ClientServer {
    /// Starts accepting client connections.
    pub(super) async fn open(config: &NodeConfig, sockets: &mut NodeSockets) -> ClientServer {
        let progress = Arc::new(Progress::new());
        let health = Health::new().await;
        let opened = Arc::new(SetOnce::new());
        let stop = CancellationToken::new();
        let max_request_bytes = MAX_REQUEST_BYTES.max(config.max_record_size as usize + REQUEST_SLACK);
        let identity = Identity::default();
        let gate =
            StartupGate { opened: opened.clone(), progress: progress.clone(), identity: identity.clone() };
        let entrance = ClusterCheck { identity: identity.clone(), tokens: config.tokens.clone() };
        let service = InterceptedService::new(gate, entrance.clone());
        let reflection = InterceptedService::new(reflection::routes(), entrance);
        let (sender, connections) = mpsc::channel(ACCEPT_QUEUE_LEN);
        let node = Arc::new(SetOnce::new());
        background::spawn(sockets.renewal(config).watch(stop.clone()));
        let call_counts = CallCounts::new();
        let expiry = sockets.expiry(config);
        background::spawn(expiry.clone().warn(stop.clone()));
        let hosts = Arc::new(Hosts::new(config, &sockets.advertised));
        let http = sockets.http().map(|socket| {
            let context = HttpContext {
                node: node.clone(),
                step: progress.steps(),
                phase: health.phase(),
                loopback: Loopback::new(sender.clone(), socket.address),
                tokens: config.tokens.clone(),
                hosts,
                memory: ResponseMemory::new(&config.limits),
                max_body: max_request_bytes,
                call_counts: call_counts.clone(),
                node_transport: sockets.transport.clone(),
            };
            HttpPort::open(socket, context, stop.clone())
        });
        let threshold = Acceptor::new(&config.limits, sender.clone());
        let permits = threshold.permits();
        let calls = CallLimits::new(&config.limits, max_request_bytes);
        let postgres = sockets.postgres.take().map(|socket| {
            let context = PostgresContext {
                node: node.clone(),
                step: progress.steps(),
                startup_deadline: progress.began() + STARTUP_WAIT,
                connections: threshold.clone(),
            };
            PostgresPort::open(socket, context, max_request_bytes, stop.clone())
        });
        for listen_socket in sockets.clients() {
            background::spawn(listen_socket.serve(threshold.clone()));
        }
        let routes = route(Routes::new(health.service(&config.limits)), &SERVICES, calls.layer(service));
        let routes = route(routes, &reflection::SERVICES, calls.layer(reflection)).prepare();
        let services = ResponseLayer { shared_store: config.store.is_some() }.layer(GrpcOnly.layer(routes));
        let services = CountedCalls { inner: services, counts: call_counts };
        let server = transport::serve(Services::new(services), connections, KEEPALIVE, stop.clone());
        let connections = permits;
        ClientServer {
            expiry,
            progress,
            health,
            identity,
            stop,
            server,
            http,
            postgres,
            node_transport: sockets.transport.clone(),
            calls,
            connections,
            accept_queue: sender,
            max_request_bytes,
            opened,
            node,
        }
    }

    /// Opens the gate for waiting and future calls.
    pub(super) fn serve(&self, context: Arc<NodeContext>) {
        // A node starts once, so these are set once.
        let _ = self.node.set(context.clone());
        let _ = self.opened.set(RawService::new(Api::new(context), self.max_request_bytes));
    }
}

impl Drop for ClientServer {
    fn drop(&mut self) {
        self.stop.cancel();
        self.server.abort();
    }
}

/// Holds calls until the node has started and the service exists.
struct StartupGate<S> {
    opened: Arc<SetOnce<S>>,
    progress: Arc<Progress>,
    identity: Identity,
}

impl<S> Clone for StartupGate<S> {
    fn clone(&self) -> Self {
        let opened = self.opened.clone();
        let progress = self.progress.clone();
        StartupGate { opened, progress, identity: self.identity.clone() }
    }
}

impl<S> fmt::Debug for StartupGate<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Gate").field("open", &self.opened.initialized()).finish_non_exhaustive()
    }
}

impl<S> Service<http::Request<Body>> for StartupGate<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>
        + Clone
        + Send
        + Sync
        + 'static,
    S::Future: Send,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Either<S::Future, BoxFuture<'static, Result<http::Response<Body>, Infallible>>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        // The inner service is always ready.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        if let Some(service) = self.opened.get() {
            return Either::Left(service.clone().call(request));
        }
        let StartupGate { opened, progress, identity } = self.clone();
        let until = (progress.began() + STARTUP_WAIT).max(Instant::now() + MIN_STARTUP_WAIT);
        Either::Right(Box::pin(async move {
            tokio::select! {
                biased;
                service = opened.wait() => match identity.check(request.headers()) {
                    Ok(()) => service.clone().call(request).await,
                    // The call arrived before the node knew its cluster id.
                    Err(refused) => Ok(refused.into_http()),
                },
                () = tokio::time::sleep_until(until) => {
                    let text = format!("this node is starting: {}; retry on another node or later", progress.step());
                    Ok(status(ServerError::new(Class::ServerNotAvailable, text)).into_http())
                }
            }
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::StoreId;
    use hstreamdb_proto::metadata::CLUSTER_ID;
    use tonic::{Code, Status};

    fn room_for<S>(_: &S) -> Arc<SetOnce<S>> {
        Arc::new(SetOnce::new())
    }

    #[tokio::test(start_paused = true)]
    async fn call_waits_a_bounded_time_for_node_startup() {
        let service = tower::service_fn(|_: http::Request<Body>| async {
            Ok::<_, Infallible>(http::Response::builder().status(299).body(Body::empty()).unwrap())
        });
        let opened = room_for(&service);
        let identity = Identity::default();
        let mut gate = StartupGate {
            opened: opened.clone(),
            progress: Arc::new(Progress::new()),
            identity: identity.clone(),
        };
        let request = || http::Request::new(Body::empty());
        let for_other = || http::Request::builder().header(CLUSTER_ID, "other").body(Body::empty()).unwrap();
        for waited in [STARTUP_WAIT, STARTUP_WAIT + MIN_STARTUP_WAIT] {
            let refused = gate.call(request()).await.unwrap();
            assert_eq!(gate.progress.began().elapsed(), waited);
            assert_eq!(Status::from_header_map(refused.headers()).unwrap().code(), Code::Unavailable);
        }
        let (waiting, misled) = (gate.call(request()), gate.call(for_other()));
        identity.set(StoreId(1));
        assert!(opened.set(service).is_ok());
        assert_eq!(waiting.await.unwrap().status(), 299);
        let refused = misled.await.unwrap();
        assert_eq!(Status::from_header_map(refused.headers()).unwrap().code(), Code::Unavailable);
        assert_eq!(gate.call(request()).await.unwrap().status(), 299);
        assert_eq!(
            gate.progress.began().elapsed(),
            STARTUP_WAIT + MIN_STARTUP_WAIT,
            "nothing waits any more"
        );
    }
}
