//! Wraps the generated gRPC service to handle `Append` without decoding its batch, and to add the RPCs that
//! the upstream protocol lacks.

use super::append::{self, AppendRequest};
use super::append_batches::{Outcomes, append_batches};
use super::push_query::push_query;
use super::service::Api;
use super::streaming_read;
use futures::future::{BoxFuture, Either, Ready, ready};
use futures::stream::BoxStream;
use hstream_streams::status::status;
use hstreamdb_proto::api::h_stream_api_server::HStreamApiServer;
use hstreamdb_proto::api::{AppendResponse, ReadStreamResponse};
use hstreamdb_proto::extension::{
    APPEND_BATCHES, AppendBatchesRequest, AppendBatchesResponse, PUSH_QUERY, PushQueryRequest, READ_SHARDS,
    ReadShardsRequest,
};
use std::convert::Infallible;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::server::{Grpc, ServerStreamingService, StreamingService, UnaryService};
use tonic::{Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;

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
}

impl Service<http::Request<Body>> for RawService {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Either<
        BoxFuture<'static, Result<http::Response<Body>, Infallible>>,
        <HStreamApiServer<Api> as Service<http::Request<Body>>>::Future,
    >;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let (append, max_request_bytes) = (Append(self.api.clone()), self.max_request_bytes);
        match request.uri().path() {
            APPEND => Either::Left(Box::pin(async move {
                let mut grpc = Grpc::new(ProstCodec::<AppendResponse, AppendRequest>::default())
                    .apply_max_message_size_config(Some(max_request_bytes), Some(usize::MAX));
                Ok(grpc.unary(append, request).await)
            })),
            APPEND_BATCHES => Either::Left(Box::pin(async move {
                let mut grpc =
                    Grpc::new(ProstCodec::<AppendBatchesResponse, AppendBatchesRequest>::default())
                        .apply_max_message_size_config(Some(max_request_bytes), Some(usize::MAX));
                Ok(grpc.server_streaming(append, request).await)
            })),
            READ_SHARDS => {
                let read = ReadShards(self.api.clone());
                Either::Left(Box::pin(async move {
                    let mut grpc = Grpc::new(ProstCodec::<ReadStreamResponse, ReadShardsRequest>::default())
                        .apply_max_message_size_config(Some(max_request_bytes), Some(usize::MAX));
                    Ok(grpc.server_streaming(read, request).await)
                }))
            }
            PUSH_QUERY => {
                let query = PushQuery(self.api.clone());
                Either::Left(Box::pin(async move {
                    let mut grpc = Grpc::new(ProstCodec::<ReadStreamResponse, PushQueryRequest>::default())
                        .apply_max_message_size_config(Some(max_request_bytes), Some(usize::MAX));
                    Ok(grpc.streaming(query, request).await)
                }))
            }
            _ => Either::Right(self.others.call(request)),
        }
    }
}

#[derive(Clone)]
struct Append(Api);

impl UnaryService<AppendRequest> for Append {
    type Response = AppendResponse;
    type Future = BoxFuture<'static, Result<Response<AppendResponse>, Status>>;

    fn call(&mut self, request: Request<AppendRequest>) -> Self::Future {
        let Append(api) = self.clone();
        Box::pin(async move { append::append(&api.of(&request), request).await.map_err(status) })
    }
}

impl ServerStreamingService<AppendBatchesRequest> for Append {
    type Response = AppendBatchesResponse;
    type ResponseStream = Outcomes;
    type Future = Ready<Result<Response<Outcomes>, Status>>;

    fn call(&mut self, request: Request<AppendBatchesRequest>) -> Self::Future {
        let Append(api) = self;
        ready(append_batches(&api.of(&request), request).map_err(status))
    }
}

#[derive(Clone)]
struct ReadShards(Api);

impl ServerStreamingService<ReadShardsRequest> for ReadShards {
    type Response = ReadStreamResponse;
    type ResponseStream = BoxStream<'static, Result<ReadStreamResponse, Status>>;
    type Future = BoxFuture<'static, Result<Response<Self::ResponseStream>, Status>>;

    fn call(&mut self, request: Request<ReadShardsRequest>) -> Self::Future {
        let ReadShards(api) = self.clone();
        Box::pin(async move { streaming_read::shards(&api.of(&request), request).await.map_err(status) })
    }
}

#[derive(Clone)]
struct PushQuery(Api);

impl StreamingService<PushQueryRequest> for PushQuery {
    type Response = ReadStreamResponse;
    type ResponseStream = BoxStream<'static, Result<ReadStreamResponse, Status>>;
    type Future = BoxFuture<'static, Result<Response<Self::ResponseStream>, Status>>;

    fn call(&mut self, request: Request<Streaming<PushQueryRequest>>) -> Self::Future {
        let node = self.0.of(&request);
        Box::pin(async move { push_query(&node, request).await.map_err(status) })
    }
}
