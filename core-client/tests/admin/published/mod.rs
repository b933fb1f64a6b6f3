//! Mock nodes that implement the upstream server's calls for queries, views, schemas and connectors.
//!
//! They store what they receive, check ownership and return the upstream error messages. Calls for streams,
//! subscriptions and records are forwarded to a real node, if there is one.

mod connectors;
mod sql;
mod state;

use crate::node_under_test::client_builder;
use futures::future::BoxFuture;
use hstream_testkit::net;
use hstreamdb_proto::api::{self, h_stream_api_client::HStreamApiClient};
use hstreamdb_proto::metadata::CAPABILITIES;
use prost::Message;
use state::{Answer, State};
use std::{
    convert::Infallible,
    sync::{Arc, Mutex, MutexGuard},
    task::{Context, Poll},
    time::Duration,
};
use tokio::task::JoinHandle;
use tonic::{
    Request, Response, Status,
    body::Body,
    codegen::http,
    server::NamedService,
    transport::{Channel, Server},
};
use tower::{Service, ServiceExt as _};

/// A cluster of mock upstream nodes that stops on drop.
pub struct Published {
    pub ports: Vec<u16>,
    state: Arc<Mutex<State>>,
    tasks: Vec<JoinHandle<()>>,
}

impl Drop for Published {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

impl Published {
    /// Starts nodes without a backend for streams.
    pub async fn start(nodes: usize) -> Published {
        Published::serve(vec![None; nodes]).await
    }

    /// Starts one node in front of the real node on `port`.
    pub async fn start_before(port: u16) -> Published {
        Published::start_before_each(&[port]).await
    }

    /// Starts one node in front of each real node in `ports`.
    pub async fn start_before_each(ports: &[u16]) -> Published {
        Published::serve(ports.iter().copied().map(Some).collect()).await
    }

    async fn serve(backends: Vec<Option<u16>>) -> Published {
        let mut listeners = Vec::new();
        for _ in &backends {
            listeners.push(net::Listener::bind(0).unwrap());
        }
        let ports: Vec<u16> = listeners.iter().map(|listener| listener.address().port()).collect();
        let state = Arc::new(Mutex::new(State::new(ports.clone())));
        let serve = |(number, (listener, backend)): (usize, (net::Listener, Option<u16>))| {
            let service = Node { number, state: state.clone(), backend: backend.map(net::channel) };
            tokio::spawn(async move {
                Server::builder().add_service(service).serve_with_incoming(listener).await.unwrap();
            })
        };
        let tasks = listeners.into_iter().zip(backends).enumerate().map(serve).collect();
        Published { ports, state, tasks }
    }

    /// Connects a client with a short back-off to the first node.
    pub async fn client(&self) -> hstreamdb::Client {
        self.builder().connect().await.unwrap()
    }

    pub fn builder(&self) -> hstreamdb::ClientBuilder {
        client_builder()
            .url(format!("hstream://127.0.0.1:{}", self.ports[0]))
            .set("retry_base_ms", 1)
            .and_then(|builder| builder.set("retry_max_ms", 20))
            .unwrap()
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Returns the nodes that received this call, in order.
    pub fn nodes_of(&self, call: &str) -> Vec<usize> {
        self.state().calls.iter().filter(|(_, name)| name == call).map(|(node, _)| *node).collect()
    }
}

#[derive(Clone)]
struct Node {
    number: usize,
    state: Arc<Mutex<State>>,
    backend: Option<Channel>,
}

impl NamedService for Node {
    const NAME: &'static str = "hstream.server.HStreamApi";
}

impl Service<http::Request<Body>> for Node {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let node = self.clone();
        Box::pin(async move { Ok(node.answer(request).await) })
    }
}

impl Node {
    async fn answer(&self, request: http::Request<Body>) -> http::Response<Body> {
        let call = request.uri().path().rsplit('/').next().unwrap().to_owned();
        let (delay, refused) = {
            let mut state = self.state.lock().unwrap();
            state.calls.push((self.number, call.clone()));
            let refused = state.refused.get(&call).is_some_and(|nodes| nodes.contains(&self.number));
            (state.delays.get(&call).copied().unwrap_or_default(), refused)
        };
        if refused {
            return Status::unavailable("not now").into_http();
        }
        if delay > Duration::ZERO {
            tokio::time::sleep(delay).await;
        }
        macro_rules! calls {
            ($($name:literal => $method:ident($request:ty),)*) => {
                match call.as_str() {
                    $($name => {
                        self.unary(&call, request, |state, node, request: $request| state.$method(node, request)).await
                    })*
                    _ => self.forward(request).await,
                }
            };
        }
        let answer = calls! {
            "DescribeCluster" => describe(()),
            "LookupResource" => lookup_resource(api::LookupResourceRequest),
            "LookupShard" => lookup_shard(api::LookupShardRequest),
            "LookupSubscription" => lookup_subscription(api::LookupSubscriptionRequest),
            "LookupShardReader" => lookup_shard_reader(api::LookupShardReaderRequest),
            "LookupKey" => lookup_key(api::LookupKeyRequest),
            "CreateQuery" => create_query(api::CreateQueryRequest),
            "CreateQueryWithNamespace" => create_query_with_namespace(api::CreateQueryWithNamespaceRequest),
            "ListQueries" => list_queries(api::ListQueriesRequest),
            "GetQuery" => get_query(api::GetQueryRequest),
            "TerminateQuery" => terminate_query(api::TerminateQueryRequest),
            "ResumeQuery" => resume_query(api::ResumeQueryRequest),
            "DeleteQuery" => delete_query(api::DeleteQueryRequest),
            "ExecuteQuery" => execute_query(api::CommandQuery),
            "ParseSql" => parse_sql(api::ParseSqlRequest),
            "ListViews" => list_views(api::ListViewsRequest),
            "GetView" => get_view(api::GetViewRequest),
            "DeleteView" => delete_view(api::DeleteViewRequest),
            "ExecuteViewQuery" => execute_view_query(api::ExecuteViewQueryRequest),
            "RegisterSchema" => register_schema(api::Schema),
            "GetSchema" => get_schema(api::GetSchemaRequest),
            "UnregisterSchema" => unregister_schema(api::UnregisterSchemaRequest),
            "CreateConnector" => create_connector(api::CreateConnectorRequest),
            "ListConnectors" => list_connectors(api::ListConnectorsRequest),
            "GetConnector" => get_connector(api::GetConnectorRequest),
            "GetConnectorSpec" => get_connector_spec(api::GetConnectorSpecRequest),
            "GetConnectorLogs" => get_connector_logs(api::GetConnectorLogsRequest),
            "DeleteConnector" => delete_connector(api::DeleteConnectorRequest),
            "PauseConnector" => pause_connector(api::PauseConnectorRequest),
            "ResumeConnector" => resume_connector(api::ResumeConnectorRequest),
            "AlterConnectorConfig" => alter_connector_config(api::AlterConnectorConfigRequest),
        };
        if call == "CreateQuery" {
            self.create_results().await;
        }
        answer
    }

    /// Creates the result streams of queries, if there is a real backend.
    async fn create_results(&self) {
        let Some(backend) = &self.backend else { return };
        let created = self.state.lock().unwrap().result_streams.clone();
        let mut created = created.lock().await;
        let queries: Vec<_> = self.state.lock().unwrap().queries.values().cloned().collect();
        for query in queries.into_iter().filter(|query| created.insert(query.result_name.clone())) {
            let stream = api::Stream {
                stream_name: query.result_name,
                replication_factor: 1,
                backlog_duration: 604_800,
                shard_count: 1,
                ..Default::default()
            };
            // Ignore errors: either the stream exists, or the test fails later.
            let _ = HStreamApiClient::new(backend.clone()).create_stream(stream).await;
        }
    }

    async fn unary<Q, A>(
        &self,
        call: &str,
        request: http::Request<Body>,
        answer: impl Fn(&mut State, usize, Q) -> Answer<A>,
    ) -> http::Response<Body>
    where
        Q: Message + Default + 'static,
        A: Message + Default + 'static,
    {
        let service = tower::service_fn(|request: Request<Q>| {
            let mut state = self.state.lock().unwrap();
            let mut answer = answer(&mut state, self.number, request.into_inner());
            // The call takes effect, and only its response is lost.
            if let Some(left) = state.lost.get_mut(call).filter(|left| **left > 0) {
                *left -= 1;
                answer = Err(Status::unavailable("the connection broke"));
            }
            async move { answer.map(Response::new) }
        });
        tonic::server::Grpc::new(tonic_prost::ProstCodec::<A, Q>::default()).unary(service, request).await
    }

    async fn forward(&self, request: http::Request<Body>) -> http::Response<Body> {
        let Some(mut backend) = self.backend.clone() else {
            return Status::unimplemented("").into_http();
        };
        // A session has negotiated its extensions with the real node.
        let is_session = request.uri().path().ends_with("/StreamingFetch");
        match backend.ready().await {
            Ok(backend) => match backend.call(request).await {
                Ok(mut response) if !is_session => {
                    // The client would take this node for one of ours.
                    response.headers_mut().remove(CAPABILITIES);
                    response
                }
                Ok(response) => response,
                Err(error) => Status::unavailable(error.to_string()).into_http(),
            },
            Err(error) => Status::unavailable(error.to_string()).into_http(),
        }
    }
}
