//! Routes the calls of clients to their services.
//!
//! `Append` bypasses its generated service, so that its batch is not decoded. So do the calls that return SQL rows.

use super::append;
use super::audit::{self, Audited};
use super::extensions::ExtensionApi;
use super::response_encoder::with_encoded_body;
use super::select::select;
use super::service::Api;
use super::sql;
use crate::node_state::access::Access;
use crate::routing::paths::{EXECUTE_QUERY, EXECUTE_VIEW_QUERY_WITH_NAMESPACE};
use futures::future::{BoxFuture, FutureExt as _, TryFutureExt as _};
use hstream_streams::status::status;
use hstreamdb_proto::api::h_stream_api_server::{self, HStreamApiServer};
use hstreamdb_proto::extension;
use hstreamdb_proto::extension::extensions_server::{self, ExtensionsServer};
use http::Uri;
use prost::Message;
use std::convert::Infallible;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::server::Grpc;
use tonic::service::Routes;
use tonic::{Request, Response, Status};
use tonic_prost::ProstCodec;
use tower::{ServiceExt as _, service_fn};

const APPEND: &str = "/hstream.server.HStreamApi/Append";
const EXECUTE_VIEW_QUERY: &str = "/hstream.server.HStreamApi/ExecuteViewQuery";
const SELECT: &str = "/hstream.extension.Extensions/Select";
const EXTENSIONS_PREFIX: &str = "/hstream.extension.Extensions/";

/// The services that [`RawService`] implements.
pub(crate) const SERVICES: [&str; 2] = [h_stream_api_server::SERVICE_NAME, extensions_server::SERVICE_NAME];

/// Routes the calls of the named gRPC services to `service`.
pub(crate) fn route<S, B>(mut routes: Routes, names: &[&str], service: S) -> Routes
where
    S: Service<http::Request<Body>, Response = http::Response<B>, Error = Infallible>,
    S: Clone + Send + Sync + 'static,
    S::Future: Send,
    http::Response<B>: axum::response::IntoResponse,
{
    let service = service.map_request(|request: http::Request<axum::body::Body>| request.map(Body::new));
    let router = routes.axum_router_mut();
    for name in names {
        *router = std::mem::take(router).route_service(&format!("/{name}/{{*method}}"), service.clone());
    }
    routes
}

/// Returns the path in `Extensions` of a call that clients before 0.7 send to the upstream service.
fn moved_path(path: &str) -> Option<&'static str> {
    Some(match path {
        extension::APPEND_BATCHES => "/hstream.extension.Extensions/AppendBatches",
        extension::OPEN_PRODUCER => "/hstream.extension.Extensions/OpenProducer",
        extension::READ_SHARDS => "/hstream.extension.Extensions/ReadShards",
        extension::PUSH_QUERY => "/hstream.extension.Extensions/PushQuery",
        extension::SELECT => SELECT,
        extension::TEST_CONNECTOR => "/hstream.extension.Extensions/TestConnector",
        extension::LIST_SOURCE_STREAMS => "/hstream.extension.Extensions/ListSourceStreams",
        extension::RESET_CONNECTOR_STREAM => "/hstream.extension.Extensions/ResetConnectorStream",
        extension::RUN_CONNECTOR => "/hstream.extension.Extensions/RunConnector",
        _ => return None,
    })
}

/// Serves the calls of [`SERVICES`].
#[derive(Debug, Clone)]
pub(crate) struct RawService {
    api: Api,
    upstream: HStreamApiServer<Api>,
    extensions: ExtensionsServer<ExtensionApi>,
    /// Maximum request size in bytes.
    max_request_bytes: usize,
}

impl RawService {
    pub(crate) fn new(api: Api, max_request_bytes: usize) -> RawService {
        let upstream = HStreamApiServer::new(api.clone())
            .max_decoding_message_size(max_request_bytes)
            .max_encoding_message_size(usize::MAX);
        let extensions = ExtensionsServer::new(ExtensionApi(api.clone()))
            .max_decoding_message_size(max_request_bytes)
            .max_encoding_message_size(usize::MAX);
        RawService { api, upstream, extensions, max_request_bytes }
    }

    fn grpc<Q: Message + Default + 'static, R: Message + 'static>(&self) -> Grpc<ProstCodec<R, Q>> {
        Grpc::new(ProstCodec::default())
            .apply_max_message_size_config(Some(self.max_request_bytes), Some(usize::MAX))
    }

    fn unary<Q, R, F>(&self, request: http::Request<Body>, handler: fn(Access, Request<Q>) -> F) -> Handled
    where
        Q: Audited + Message + Default + 'static,
        R: Message + 'static,
        F: Future<Output = Result<Response<R>, Status>> + Send + 'static,
    {
        let mut grpc = self.grpc();
        let api = self.api.clone();
        let service = service_fn(move |request| audited(&api, handler, request));
        Box::pin(async move { Ok(grpc.unary(service, request).await) })
    }
}

/// Calls a handler as the request's caller, and writes the audit log.
fn audited<Q: Audited, R, F: Future<Output = Result<Response<R>, Status>>>(
    api: &Api,
    handler: fn(Access, Request<Q>) -> F,
    request: Request<Q>,
) -> impl Future<Output = Result<Response<R>, Status>> + use<Q, R, F> {
    let node = api.of(&request);
    let entry = audit::begin(&node, &request);
    handler(node, request).map(|outcome| entry.end(outcome))
}

type Handled = BoxFuture<'static, Result<http::Response<Body>, Infallible>>;

impl Service<http::Request<Body>> for RawService {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Handled;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Handled {
        if let Some(path) = moved_path(request.uri().path()) {
            *request.uri_mut() = Uri::from_static(path);
        }
        match request.uri().path() {
            APPEND => self.unary(request, |node, request| async move {
                append::append(&node, request).await.map_err(status)
            }),
            EXECUTE_QUERY => {
                self.unary(request, |node, request| async move { sql::execute_encoded(&node, request).await })
            }
            EXECUTE_VIEW_QUERY | EXECUTE_VIEW_QUERY_WITH_NAMESPACE => self
                .unary(request, |node, request| async move { sql::read_view_encoded(&node, request).await }),
            SELECT => {
                let mut grpc = self.grpc();
                let api = self.api.clone();
                let handler = |node, request| async move { select(&node, request).await };
                let service = service_fn(move |request| audited(&api, handler, request));
                Box::pin(async move { Ok(with_encoded_body(grpc.streaming(service, request).await)) })
            }
            path if path.starts_with(EXTENSIONS_PREFIX) => {
                self.extensions.call(request).map_ok(with_encoded_body).boxed()
            }
            _ => self.upstream.call(request).map_ok(with_encoded_body).boxed(),
        }
    }
}
