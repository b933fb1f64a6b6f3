//! The `HStreamApi` service: maps each RPC to its handler.

use super::{
    admin, append, audit, cluster, connector_logs, create_connector, fetch, lookup, shard_reader, sql,
    stream_metadata, streaming_read, subscription,
};
use crate::async_method::async_method;
use crate::cluster::ownership::Kind;
use crate::error::Result;
use crate::node_state::access::Access;
use crate::node_state::context::NodeContext;
use crate::operations::{connector, counts, query, stats, stream, subscription_catalog, view};
use crate::routing::call::Call;
use crate::routing::forwarding::{OwnedCall, to_named_node};
use crate::routing::peer::api_client;
use futures::stream::BoxStream;
use hstream_streams::status::status;
use hstreamdb_proto::api as wire;
use hstreamdb_proto::api::h_stream_api_server::HStreamApi;
use std::sync::Arc;
use tonic::{Request, Response, Status, Streaming};

/// The `HStreamApi` service of one node.
#[derive(Debug, Clone)]
pub struct Api {
    node: Arc<NodeContext>,
}

impl Api {
    /// Creates the service for `node`.
    pub fn new(node: Arc<NodeContext>) -> Self {
        Api { node }
    }

    /// Returns access to the node with the rights of the request's caller.
    pub(super) fn of<T>(&self, request: &Request<T>) -> Access {
        Access::of(&self.node, request.extensions())
    }
}

/// Evaluates a handler, or forwards its call. `[named node]` marks a call that can name its node in the metadata, and
/// `[Kind(field)]` one that only the owner of the resource in that field serves.
macro_rules! routed {
    ($node:ident, $request:ident, $call:ident, $here:expr) => {
        $here
    };
    ($node:ident, $request:ident, $call:ident, $here:expr, named node) => {{
        let send = |channel, request| async move { api_client(channel).$call(request).await };
        match to_named_node(&$node, &$request, send).await {
            Some(outcome) => outcome,
            None => $here,
        }
    }};
    ($node:ident, $request:ident, $call:ident, $here:expr, $kind:ident($id:ident)) => {{
        let call = OwnedCall::new(Kind::$kind, &$request.get_ref().$id, &$request);
        let send = |channel, request| async move { api_client(channel).$call(request).await };
        call.forward_if_refused(&$node, $here, send).await
    }};
}

macro_rules! service {
    (
        messages { $($call:ident($request:ident) -> $response:ty = $handler:path $([$($route:tt)*])?;)* }
        addressed { $($lookup:ident($lookup_request:ident) -> $lookup_response:ty = $lookup_handler:path;)* }
        whole {
            $($whole:ident($whole_request:ty) -> $whole_response:ty
                = $whole_handler:path $([$($whole_route:tt)*])? $(, $check:path)?;)*
        }
        forwarding {
            $($forwarding:ident($forwarding_request:ident) -> $forwarding_response:ty
                = $forwarding_handler:path $([$($forwarding_route:tt)*])?;)*
        }
        passed {
            $($passed:ident($passed_request:ident) -> $passed_response:ty
                = $passed_handler:path $([$($passed_route:tt)*])?;)*
        }
        streams { $($stream:ident: $stream_type:ident($stream_request:ty) -> $stream_response:ty = $stream_handler:path;)* }
        fetch = $fetch:path;
        missing { $($missing:ident($missing_request:ident) -> $missing_response:ty = $name:literal;)* }
    ) => {
        impl HStreamApi for Api {
            $(
                async_method!(async fn $call(api: &Api, request: Request<wire::$request>) -> Result<Response<$response>, Status> {
                    let node = api.of(&request);
                    let entry = audit::begin(&node, &request);
                    entry.end(routed!(node, request, $call, {
                        $handler(&node, request.into_inner()).await.map(Response::new).map_err(status)
                    } $(, $($route)*)?))
                });
            )*
            $(
                async_method!(async fn $lookup(
                    api: &Api,
                    request: Request<wire::$lookup_request>,
                ) -> Result<Response<$lookup_response>, Status> {
                    let through = cluster::listener(request.extensions());
                    let node = api.of(&request);
                    let entry = audit::begin(&node, &request);
                    let outcome = $lookup_handler(&node, through, request.into_inner()).await;
                    entry.end(outcome.map(Response::new).map_err(status))
                });
            )*
            $(
                async_method!(async fn $whole(
                    api: &Api,
                    request: Request<$whole_request>,
                ) -> Result<Response<$whole_response>, Status> {
                    let node = api.of(&request);
                    let entry = audit::begin(&node, &request);
                    $(if let Err(error) = $check(request.get_ref()) {
                        return entry.end(Err(status(error)));
                    })?
                    entry.end(routed!(node, request, $whole, {
                        $whole_handler(&node, request).await.map_err(status)
                    } $(, $($whole_route)*)?))
                });
            )*
            $(
                async_method!(async fn $forwarding(
                    api: &Api,
                    request: Request<wire::$forwarding_request>,
                ) -> Result<Response<$forwarding_response>, Status> {
                    let node = api.of(&request);
                    let call = Call::of(&request);
                    let entry = audit::begin(&node, &request);
                    entry.end(routed!(node, request, $forwarding, {
                        call.respond($forwarding_handler(&node, &call, request.into_inner()).await)
                    } $(, $($forwarding_route)*)?))
                });
            )*
            $(
                async_method!(async fn $passed(
                    api: &Api,
                    request: Request<wire::$passed_request>,
                ) -> Result<Response<$passed_response>, Status> {
                    // The handler returns a `Status`, which may come from another node.
                    let node = api.of(&request);
                    let entry = audit::begin(&node, &request);
                    entry.end(routed!(node, request, $passed, {
                        $passed_handler(&node, request).await
                    } $(, $($passed_route)*)?))
                });
            )*
            $(
                type $stream_type = BoxStream<'static, Result<$stream_response, Status>>;

                async_method!(async fn $stream(
                    api: &Api,
                    request: Request<$stream_request>,
                ) -> Result<Response<BoxStream<'static, Result<$stream_response, Status>>>, Status> {
                    let node = api.of(&request);
                    let entry = audit::begin(&node, &request);
                    entry.end($stream_handler(&node, request).await.map_err(status))
                });
            )*
            type StreamingFetchStream = fetch::Responses;

            async_method!(async fn streaming_fetch(
                api: &Api,
                request: Request<Streaming<wire::StreamingFetchRequest>>,
            ) -> Result<Response<fetch::Responses>, Status> {
                // The handler returns a `Status`, which may come from another node.
                let node = api.of(&request);
                let entry = audit::begin(&node, &request);
                entry.end($fetch(&node, request).await)
            });

            $(
                async_method!(async fn $missing(
                    api: &Api,
                    request: Request<wire::$missing_request>,
                ) -> Result<Response<$missing_response>, Status> {
                    let node = api.of(&request);
                    let missing = Status::unimplemented(concat!("this server does not have ", $name));
                    audit::begin(&node, &request).end(Err(node.cluster().map_or_else(status, |_| missing)))
                });
            )*
        }
    };
}

service! {
    messages {
        delete_stream(DeleteStreamRequest) -> () = stream::delete;
        get_stream(GetStreamRequest) -> wire::GetStreamResponse = stream::get;
        list_streams(ListStreamsRequest) -> wire::ListStreamsResponse = stream::list;
        list_streams_with_prefix(ListStreamsWithPrefixRequest) -> wire::ListStreamsResponse
            = stream::list_with_prefix;
        list_shards(ListShardsRequest) -> wire::ListShardsResponse = stream::list_shards;
        get_tail_record_id(GetTailRecordIdRequest) -> wire::GetTailRecordIdResponse = stream::tail_record_id;
        list_shard_readers(ListShardReadersRequest) -> wire::ListShardReadersResponse = shard_reader::list;
        delete_shard_reader(DeleteShardReaderRequest) -> () = shard_reader::delete [ShardReader(reader_id)];
        get_stats(GetStatsRequest) -> wire::GetStatsResponse = stats::get [named node];
        per_stream_time_series_stats(PerStreamTimeSeriesStatsRequest) -> wire::PerStreamTimeSeriesStatsResponse
            = stats::time_series [named node];
        per_stream_time_series_stats_all(PerStreamTimeSeriesStatsAllRequest)
            -> wire::PerStreamTimeSeriesStatsAllResponse = stats::time_series_of_all [named node];
        list_subscriptions(ListSubscriptionsRequest) -> wire::ListSubscriptionsResponse = subscription_catalog::list;
        list_subscriptions_with_prefix(ListSubscriptionsWithPrefixRequest) -> wire::ListSubscriptionsResponse
            = subscription_catalog::list_with_prefix;
        list_consumers(ListConsumersRequest) -> wire::ListConsumersResponse
            = subscription_catalog::list_consumers [Subscription(subscription_id)];
        check_subscription_exist(CheckSubscriptionExistRequest) -> wire::CheckSubscriptionExistResponse
            = subscription_catalog::check_exist;
        delete_subscription(DeleteSubscriptionRequest) -> () = subscription_catalog::delete [Subscription(subscription_id)];
        list_connectors(ListConnectorsRequest) -> wire::ListConnectorsResponse = connector::list;
        get_connector(GetConnectorRequest) -> wire::Connector = connector::get;
        delete_connector(DeleteConnectorRequest) -> () = connector::delete [Connector(name)];
        pause_connector(PauseConnectorRequest) -> () = connector::pause [Connector(name)];
        resume_connector(ResumeConnectorRequest) -> () = connector::resume [Connector(name)];
        alter_connector_config(AlterConnectorConfigRequest) -> () = connector::alter [Connector(name)];
        list_queries(ListQueriesRequest) -> wire::ListQueriesResponse = query::list;
        get_query(GetQueryRequest) -> wire::Query = query::get;
        terminate_query(TerminateQueryRequest) -> () = query::terminate [Query(query_id)];
        delete_query(DeleteQueryRequest) -> () = query::delete [Query(id)];
        resume_query(ResumeQueryRequest) -> () = query::resume [Query(id)];
        pause_query(PauseQueryRequest) -> () = query::pause [Query(id)];
        parse_sql(ParseSqlRequest) -> wire::ParseSqlResponse = query::parse;
        list_views(ListViewsRequest) -> wire::ListViewsResponse = view::list;
        get_view(GetViewRequest) -> wire::View = view::get;
    }
    addressed {
        lookup_shard(LookupShardRequest) -> wire::LookupShardResponse = lookup::shard;
        lookup_key(LookupKeyRequest) -> wire::ServerNode = lookup::key;
        lookup_resource(LookupResourceRequest) -> wire::ServerNode = lookup::resource;
        lookup_subscription(LookupSubscriptionRequest) -> wire::LookupSubscriptionResponse
            = lookup::subscription;
        lookup_shard_reader(LookupShardReaderRequest) -> wire::LookupShardReaderResponse
            = lookup::shard_reader;
    }
    whole {
        create_stream(wire::Stream) -> wire::Stream = stream_metadata::create;
        append(wire::AppendRequest) -> wire::AppendResponse = append::append_decoded;
        create_subscription(wire::Subscription) -> wire::Subscription = subscription::create_at, counts::check_subscription;
        get_subscription(wire::GetSubscriptionRequest) -> wire::GetSubscriptionResponse
            = subscription::get [Subscription(id)];
        trim_stream(wire::TrimStreamRequest) -> () = stream_metadata::trim_stream;
        trim_shard(wire::TrimShardRequest) -> () = stream_metadata::trim_shard;
        trim_shards(wire::TrimShardsRequest) -> wire::TrimShardsResponse = stream_metadata::trim_shards;
        echo(wire::EchoRequest) -> wire::EchoResponse = cluster::echo;
        create_shard_reader(wire::CreateShardReaderRequest) -> wire::CreateShardReaderResponse
            = shard_reader::create;
        read_shard(wire::ReadShardRequest) -> wire::ReadShardResponse = shard_reader::read [ShardReader(reader_id)];
        describe_cluster(()) -> wire::DescribeClusterResponse = cluster::describe;
    }
    forwarding {
        get_connector_spec(GetConnectorSpecRequest) -> wire::GetConnectorSpecResponse = connector::spec;
        delete_view(DeleteViewRequest) -> () = view::delete;
    }
    passed {
        send_admin_command(AdminCommandRequest) -> wire::AdminCommandResponse = admin::command;
        create_connector(CreateConnectorRequest) -> wire::Connector = create_connector::create;
        get_connector_logs(GetConnectorLogsRequest) -> wire::GetConnectorLogsResponse = connector_logs::logs;
        create_query(CreateQueryRequest) -> wire::Query = sql::create_query;
        create_query_with_namespace(CreateQueryWithNamespaceRequest) -> wire::Query
            = sql::create_query_in_namespace;
        execute_query(CommandQuery) -> wire::CommandQueryResponse = sql::execute;
        execute_view_query(ExecuteViewQueryRequest) -> wire::ExecuteViewQueryResponse = sql::read_view;
        execute_view_query_with_namespace(ExecuteViewQueryWithNamespaceRequest)
            -> wire::ExecuteViewQueryResponse = sql::read_view_in_namespace;
    }
    streams {
        read_shard_stream: ReadShardStreamStream(wire::ReadShardStreamRequest)
            -> wire::ReadShardStreamResponse = streaming_read::shard;
        read_stream: ReadStreamStream(wire::ReadStreamRequest) -> wire::ReadStreamResponse = streaming_read::stream;
        read_single_shard_stream: ReadSingleShardStreamStream(wire::ReadSingleShardStreamRequest)
            -> wire::ReadSingleShardStreamResponse = streaming_read::single_shard;
        read_stream_by_key: ReadStreamByKeyStream(Streaming<wire::ReadStreamByKeyRequest>)
            -> wire::ReadStreamByKeyResponse = streaming_read::by_key;
    }
    fetch = fetch::fetch;
    missing {
        register_schema(Schema) -> () = "schemas";
        get_schema(GetSchemaRequest) -> wire::Schema = "schemas";
        unregister_schema(UnregisterSchemaRequest) -> () = "schemas";
    }
}
