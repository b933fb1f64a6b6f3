//! Makes gRPC calls on behalf of an HTTP request, to this node, which forwards them to the owner of their resource.

use super::grpc_status::sql_status_to_problem;
use super::grpc_status::status_to_problem;
use super::input::bad_request;
use crate::api::{response, sql};
use crate::cluster::NodeId;
use crate::http::caller::Caller;
use crate::http::context::HttpContext;
use crate::http::loopback::Loopback;
use crate::http::problem::Problem;
use crate::node_state::access::Access;
use crate::routing::call::Call;
use crate::statement::{Options, Outcome, Prepared, Reply};
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use hstream_streams::status::status;
use hstreamdb_proto::api::h_stream_api_client::HStreamApiClient;
use hstreamdb_proto::api::{GetStreamRequest, ListShardsRequest, Shard};
use hstreamdb_proto::internal::call_unary;
use hstreamdb_proto::management::ManagementCall;
use hstreamdb_proto::metadata::{EDITION, NODE_ID};
use prost::Message;
use std::future::Future;
use std::time::Duration;
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

/// The ordinary gRPC client.
pub(super) type Client = HStreamApiClient<Channel>;

/// Timeout of a call. A node that is waiting for its store responds slightly earlier, with a more specific
/// error.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout of a call that waits for a connector program.
const CONNECTOR_CALL_TIMEOUT: Duration = Duration::from_secs(150);

/// Makes calls with the token of an HTTP request.
#[derive(Debug, Clone)]
pub(in crate::http) struct Calls {
    pub(super) context: HttpContext,
    caller: Caller,
}

impl FromRequestParts<HttpContext> for Calls {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, context: &HttpContext) -> Result<Self, Problem> {
        let caller = parts.extensions.get::<Caller>().cloned().unwrap_or_default();
        let year = parts.headers.get(EDITION).map(|year| year.as_bytes());
        sql::check_header(year).map_err(|why| bad_request(&why))?;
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

    /// Like [`Calls::here`], for a call that waits for a connector program.
    ///
    /// # Errors
    /// As [`Calls::here`].
    pub(super) async fn connector<T, R, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        message: T,
        call: impl FnOnce(Client, Request<T>) -> F,
    ) -> Result<R, Problem> {
        self.within(CONNECTOR_CALL_TIMEOUT, message, |channel, request| call(client(channel), request)).await
    }

    /// Like [`Calls::connector`], for the extension RPC with this path.
    ///
    /// # Errors
    /// As [`Calls::here`].
    pub(super) async fn connector_extension<T: Message + 'static, R: Message + Default>(
        &self,
        path: &'static str,
        message: T,
    ) -> Result<R, Problem> {
        let call = |channel, request| async move { call_unary(&mut untyped(channel), path, request).await };
        self.within(CONNECTOR_CALL_TIMEOUT, message, call).await
    }

    /// Runs a statement other than a `SELECT`. It counts as the RPC `method` and has its limits, like other REST
    /// requests.
    ///
    /// # Errors
    /// The statement's error.
    pub(super) async fn statement(
        &self,
        method: &str,
        statement: Prepared,
        timeout: Option<Duration>,
    ) -> Result<Reply, Problem> {
        let node = self.context.node()?;
        let call = Call::default();
        let run = node.calls.run_as(method, Box::pin(statement.run(&call, Options::default())));
        // The statement may have to wait for a connector program.
        let limit = timeout.unwrap_or(CONNECTOR_CALL_TIMEOUT);
        let outcome = response::within(limit, node.config.store.is_some() && timeout.is_none(), run).await;
        let reply = outcome.and_then(|outcome| outcome.and_then(Outcome::into_reply).map_err(status));
        self.context.call_counts.add_grpc(method, reply.as_ref().map_or_else(Status::code, |_| Code::Ok));
        reply.map_err(sql_status_to_problem)
    }

    /// Makes a management call.
    ///
    /// # Errors
    /// As [`Calls::here`].
    pub(in crate::http) async fn manage<C: ManagementCall>(
        &self,
        message: C,
    ) -> Result<C::Response, Problem> {
        let call =
            |channel, request| async move { call_unary(&mut untyped(channel), C::PATH, request).await };
        self.within(CALL_TIMEOUT, message, call).await
    }

    /// Makes a call that reports on one node. This node forwards it if `node` is another one.
    ///
    /// # Errors
    /// That node's error; 503 if it is unreachable.
    pub(super) async fn at_node<T, R, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        node: NodeId,
        message: T,
        call: impl FnOnce(Client, Request<T>) -> F,
    ) -> Result<R, Problem> {
        let addressed = |client, mut request: Request<T>| {
            request.metadata_mut().insert(NODE_ID, node.0.into());
            call(client, request)
        };
        self.here(message, addressed).await
    }

    async fn within<T, R, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        timeout: Duration,
        message: T,
        call: impl FnOnce(Channel, Request<T>) -> F,
    ) -> Result<R, Problem> {
        let mut request = self.request(message);
        request.set_timeout(timeout);
        call(self.context.loopback.channel(), request)
            .await
            .map(Response::into_inner)
            .map_err(status_to_problem)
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

fn client(channel: Channel) -> Client {
    HStreamApiClient::new(channel).max_decoding_message_size(usize::MAX)
}

fn untyped(channel: Channel) -> Grpc<Channel> {
    Grpc::new(channel).max_decoding_message_size(usize::MAX)
}
