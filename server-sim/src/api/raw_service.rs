//! Wraps the generated gRPC service to handle `Append` without decoding its batch, to send SQL rows without decoding
//! them, and to add the RPCs that the upstream protocol lacks.

use super::append;
use super::append_batches::append_batches;
use super::audit::{self, Audited};
use super::encoded_rows::{EXECUTE_IN_NAMESPACE, EXECUTE_QUERY, EXECUTE_VIEW_QUERY};
use super::open_producer::open_producer;
use super::push_query::push_query;
use super::select::select;
use super::service::Api;
use super::{connector, connector_inspection, statement, streaming_read, view};
use crate::node::access::Access;
use futures::future::{BoxFuture, Either, FutureExt as _};
use futures::stream::Stream;
use hstream_streams::status::status;
use hstreamdb_proto::api::h_stream_api_server::HStreamApiServer;
use hstreamdb_proto::extension::{
    APPEND_BATCHES, LIST_SOURCE_STREAMS, OPEN_PRODUCER, PUSH_QUERY, READ_SHARDS, RESET_CONNECTOR_STREAM,
    RUN_CONNECTOR, SELECT, TEST_CONNECTOR,
};
use prost::Message;
use std::convert::Infallible;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::server::{Grpc, NamedService};
use tonic::{Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;
use tower::service_fn;

const APPEND: &str = "/hstream.server.HStreamApi/Append";

/// Handles `Append` and the extension RPCs, and delegates all others to the generated service.
#[derive(Debug, Clone)]
pub(crate) struct RawService {
    api: Api,
    others: HStreamApiServer<Api>,
    /// Maximum request size in bytes.
    max_request_bytes: usize,
}

impl RawService {
    pub(crate) fn new(api: Api, max_request_bytes: usize) -> RawService {
        let others = HStreamApiServer::new(api.clone())
            .max_decoding_message_size(max_request_bytes)
            .max_encoding_message_size(usize::MAX);
        RawService { api, others, max_request_bytes }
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
        let (mut grpc, api) = (self.grpc(), self.api.clone());
        let service = service_fn(move |request| audited(&api, handler, request));
        Box::pin(async move { Ok(grpc.unary(service, request).await) })
    }

    fn server_streaming<Q, R, S, F>(
        &self,
        request: http::Request<Body>,
        handler: fn(Access, Request<Q>) -> F,
    ) -> Handled
    where
        Q: Audited + Message + Default + 'static,
        R: Message + 'static,
        S: Stream<Item = Result<R, Status>> + Send + 'static,
        F: Future<Output = Result<Response<S>, Status>> + Send + 'static,
    {
        let (mut grpc, api) = (self.grpc(), self.api.clone());
        let service = service_fn(move |request| audited(&api, handler, request));
        Box::pin(async move { Ok(grpc.server_streaming(service, request).await) })
    }

    fn bidirectional<Q, R, S, F>(
        &self,
        request: http::Request<Body>,
        handler: fn(Access, Request<Streaming<Q>>) -> F,
    ) -> Handled
    where
        Q: Message + Default + 'static,
        Streaming<Q>: Audited,
        R: Message + 'static,
        S: Stream<Item = Result<R, Status>> + Send + 'static,
        F: Future<Output = Result<Response<S>, Status>> + Send + 'static,
    {
        let (mut grpc, api) = (self.grpc(), self.api.clone());
        let service = service_fn(move |request| audited(&api, handler, request));
        Box::pin(async move { Ok(grpc.streaming(service, request).await) })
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

/// The response of an RPC that the generated service does not handle.
type Handled = BoxFuture<'static, Result<http::Response<Body>, Infallible>>;

impl NamedService for RawService {
    const NAME: &'static str = HStreamApiServer::<Api>::NAME;
}

impl Service<http::Request<Body>> for RawService {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Either<Handled, <HStreamApiServer<Api> as Service<http::Request<Body>>>::Future>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        Either::Left(match request.uri().path() {
            APPEND => self.unary(request, |node, request| async move {
                append::append(&node, request).await.map_err(status)
            }),
            APPEND_BATCHES => self.server_streaming(request, |node, request| async move {
                append_batches(&node, request).map_err(status)
            }),
            OPEN_PRODUCER => self.unary(request, |node, request| async move {
                open_producer(&node, request).await.map_err(status)
            }),
            READ_SHARDS => self.server_streaming(request, |node, request| async move {
                streaming_read::shards(&node, request).await.map_err(status)
            }),
            PUSH_QUERY => self.bidirectional(request, |node, request| async move {
                push_query(&node, request).await.map_err(status)
            }),
            SELECT => {
                self.bidirectional(request, |node, request| async move { select(&node, request).await })
            }
            TEST_CONNECTOR => self.unary(request, connector_inspection::test),
            LIST_SOURCE_STREAMS => self.unary(request, connector_inspection::source_streams),
            RESET_CONNECTOR_STREAM => self.unary(request, |node, request| async move {
                connector::reset_stream(&node, request.into_inner()).await.map(Response::new).map_err(status)
            }),
            RUN_CONNECTOR => self.unary(request, |node, request| async move {
                connector::run(&node, request.into_inner()).await.map(Response::new).map_err(status)
            }),
            EXECUTE_QUERY => self.unary(request, |node, request| async move {
                statement::execute_encoded(&node, request).await
            }),
            EXECUTE_VIEW_QUERY | EXECUTE_IN_NAMESPACE => self
                .unary(request, |node, request| async move { view::execute_encoded(&node, request).await }),
            _ => return Either::Right(self.others.call(request)),
        })
    }
}
