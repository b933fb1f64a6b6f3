//! Makes gRPC calls on behalf of an HTTP request, to this node or to the owner of a resource.

use super::grpc_status::status_to_problem;
use crate::api::forwarded_identity::attach_identity;
use crate::cluster::NodeId;
use crate::http::caller::Caller;
use crate::http::context::HttpContext;
use crate::http::loopback::Loopback;
use crate::http::problem::Problem;
use crate::node::access::Access;
use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::http::request::Parts;
use hstreamdb_proto::api::h_stream_api_client::HStreamApiClient;
use hstreamdb_proto::api::{GetStreamRequest, ListShardsRequest, LookupResourceRequest, ResourceType, Shard};
use http::uri::PathAndQuery;
use prost::Message;
use std::convert::Infallible;
use std::error::Error as _;
use std::future::Future;
use std::time::Duration;
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};
use tonic_prost::ProstCodec;

/// The ordinary gRPC client.
pub(super) type Client = HStreamApiClient<Channel>;

/// Timeout of a call. A node that is waiting for its store responds slightly earlier, with a more specific
/// error.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout of a call that waits for a connector program.
pub(super) const CONNECTOR_CALL_TIMEOUT: Duration = Duration::from_secs(150);

/// Makes calls with the token of an HTTP request.
#[derive(Debug, Clone)]
pub(super) struct Calls {
    pub(super) context: HttpContext,
    caller: Caller,
}

impl FromRequestParts<HttpContext> for Calls {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, context: &HttpContext) -> Result<Self, Infallible> {
        let caller = parts.extensions.get::<Caller>().cloned().unwrap_or_default();
        Ok(Calls { context: context.clone(), caller })
    }
}

impl Calls {
    /// Returns access to the node with the caller's rights.
    ///
    /// # Errors
    /// 503 while the node is starting.
    pub(super) fn access(&self) -> Result<Access, Problem> {
        Ok(self.context.node()?.for_caller(self.caller.principal.clone()))
    }

    /// Builds a request without a deadline.
    pub(super) fn request<T>(&self, message: T) -> Request<T> {
        Loopback::request(&self.caller, message)
    }

    /// Calls this node.
    ///
    /// # Errors
    /// The node's error, as a [`Problem`].
    pub(super) async fn here<T, R, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        message: T,
        call: impl FnOnce(Client, Request<T>) -> F,
    ) -> Result<R, Problem> {
        self.call_with(message, call).await.map_err(status_to_problem)
    }

    /// Like [`Calls::here`], without converting the error.
    ///
    /// # Errors
    /// The node's gRPC status.
    pub(super) async fn call_with<T, R, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        message: T,
        call: impl FnOnce(Client, Request<T>) -> F,
    ) -> Result<R, Status> {
        let mut request = self.request(message);
        request.set_timeout(CALL_TIMEOUT);
        call(self.context.loopback.calls(), request).await.map(Response::into_inner)
    }

    /// Calls the node that serves a resource.
    ///
    /// # Errors
    /// That node's error; 503 if it is unreachable.
    pub(super) async fn at_owner<T, R, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        kind: ResourceType,
        id: &str,
        message: T,
        call: impl FnOnce(Client, Request<T>) -> F,
    ) -> Result<R, Problem> {
        let owner = self.owner(kind, id).await?;
        let within = if kind == ResourceType::ResConnector { CONNECTOR_CALL_TIMEOUT } else { CALL_TIMEOUT };
        self.at(owner, within, message, call).await
    }

    async fn owner(&self, kind: ResourceType, id: &str) -> Result<NodeId, Problem> {
        let resource = LookupResourceRequest { res_type: kind as i32, res_id: id.to_owned() };
        let owner =
            self.here(resource, |mut client, request| async move { client.lookup_resource(request).await });
        Ok(NodeId(owner.await?.id))
    }

    /// Makes a connector call that the generated client does not have: on the connector's owner, or without a name on this node.
    ///
    /// # Errors
    /// As [`Calls::at_owner`].
    pub(super) async fn connector_extension<T: Message + 'static, R: Message + Default + 'static>(
        &self,
        name: Option<&str>,
        path: &'static str,
        message: T,
    ) -> Result<R, Problem> {
        let node = match name {
            Some(name) => self.owner(ResourceType::ResConnector, name).await?,
            None => self.context.node()?.me(),
        };
        let call = |channel, request| async move {
            let mut calls = Grpc::new(channel).max_decoding_message_size(usize::MAX);
            calls.ready().await.map_err(|error: tonic::transport::Error| Status::from_error(error.into()))?;
            calls.unary(request, PathAndQuery::from_static(path), ProstCodec::<T, R>::default()).await
        };
        self.on_channel(node, CONNECTOR_CALL_TIMEOUT, message, call).await
    }

    /// Calls a node.
    ///
    /// # Errors
    /// As [`Calls::at_owner`].
    pub(super) async fn at_node<T, R, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        node: NodeId,
        message: T,
        call: impl FnOnce(Client, Request<T>) -> F,
    ) -> Result<R, Problem> {
        self.at(node, CALL_TIMEOUT, message, call).await
    }

    /// Calls a node with the given timeout.
    ///
    /// # Errors
    /// As [`Calls::at_owner`].
    pub(super) async fn at<T, R, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        id: NodeId,
        within: Duration,
        message: T,
        call: impl FnOnce(Client, Request<T>) -> F,
    ) -> Result<R, Problem> {
        let client = |channel| HStreamApiClient::new(channel).max_decoding_message_size(usize::MAX);
        self.on_channel(id, within, message, |channel, request| call(client(channel), request)).await
    }

    async fn on_channel<T, R, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        id: NodeId,
        within: Duration,
        message: T,
        call: impl FnOnce(Channel, Request<T>) -> F,
    ) -> Result<R, Problem> {
        let node = self.context.node()?;
        let mut request = self.request(message);
        request.set_timeout(within);
        if id == node.me() {
            return call(self.context.loopback.channel(), request)
                .await
                .map(Response::into_inner)
                .map_err(status_to_problem);
        }
        let unreached = |why: &str| {
            let member = node.members().get(id).map(|member| member.advertised.main.to_string());
            let location = member.map(|address| format!(" at {address}")).unwrap_or_default();
            let text = format!("node {id}{location} serves this, and {why}");
            Problem::new(StatusCode::SERVICE_UNAVAILABLE, &text)
        };
        let Some(internal) = node.members().get(id).map(|member| member.internal) else {
            return Err(unreached("this node does not know its address yet"));
        };
        attach_identity(node, id, internal, &self.caller.principal, request.metadata_mut())
            .map_err(|why| unreached(&format!("cannot be asked: {why}")))?;
        let channel = node
            .peers
            .channel(internal)
            .map_err(|error| unreached(&format!("cannot be reached: {error}")))?;
        match call(channel, request).await {
            Ok(answer) => Ok(answer.into_inner()),
            Err(status) if status.source().is_some() => {
                Err(unreached(&format!("cannot be reached: {}", status.message())))
            }
            // tonic sends no message for a missing service. This server's own UNIMPLEMENTED errors have one.
            Err(status) if status.code() == Code::Unimplemented && status.message().is_empty() => {
                Err(unreached(
                    "it does not accept REST calls from other nodes, because it runs an earlier release or requires client \
                     certificates; ask that node itself",
                ))
            }
            Err(status) => Err(status_to_problem(status)),
        }
    }

    /// Lists the shards of a stream.
    ///
    /// # Errors
    /// 404 if the stream does not exist; otherwise the node's error.
    pub(super) async fn shards(&self, stream: &str) -> Result<Vec<Shard>, Problem> {
        let message = ListShardsRequest { stream_name: stream.to_owned() };
        let listed =
            self.call_with(message, |mut client, request| async move { client.list_shards(request).await });
        match listed.await {
            Ok(answer) => Ok(answer.shards),
            Err(status) => Err(self.about_stream(stream, status).await),
        }
    }

    /// Converts the error of a call about a stream, to 404 if the stream does not exist. For compatibility
    /// with upstream servers, some calls report a missing stream as UNAVAILABLE or INTERNAL.
    pub(super) async fn about_stream(&self, stream: &str, status: Status) -> Problem {
        if matches!(status.code(), Code::Unavailable | Code::Internal) {
            let message = GetStreamRequest { name: stream.to_owned() };
            let found = self
                .call_with(message, |mut client, request| async move { client.get_stream(request).await });
            if let Err(missing) = found.await
                && missing.code() == Code::NotFound
            {
                return status_to_problem(missing);
            }
        }
        status_to_problem(status)
    }
}
