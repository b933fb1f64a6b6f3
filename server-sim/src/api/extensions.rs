//! The `Extensions` service: maps each RPC to its handler.

use super::append_batches::{append_annotated, append_batches};
use super::open_producer::open_producer;
use super::push_query::push_query;
use super::service::Api;
use super::{audit, sql, streaming_read};
use crate::async_method::async_method;
use crate::cluster::ownership::Kind;
use crate::node_state::access::Access;
use crate::operations::jobs;
use crate::operations::{connector, connector_health, connector_inspection, findings, storage_usage, stream};
use crate::operations::{producer_names, queues, scrub, storage, stream_settings, subscriptions};
use crate::routing::call::Call;
use crate::routing::forwarding::OwnedCall;
use crate::routing::peer::untyped_client;
use futures::stream::BoxStream;
use hstream_streams::status::status;
use hstreamdb_proto::api::{CommandQueryResponse, ReadStreamResponse, Stream};
use hstreamdb_proto::extension::{self as wire, extensions_server::Extensions};
use hstreamdb_proto::internal::call_unary;
use hstreamdb_proto::management::{self, ManagementCall};
use prost::Message;
use tonic::{Request, Response, Status, Streaming};

type Outcome<R> = Result<Response<R>, Status>;
type Responses<R> = BoxStream<'static, Result<R, Status>>;

/// The `Extensions` service of one node.
#[derive(Debug, Clone)]
pub(super) struct ExtensionApi(pub(super) Api);

macro_rules! service {
    (
        streams { $($stream_type:ident = $item:ty;)* }
        calls { $($call:ident($message:ty) -> $response:ty = |$node:ident, $request:ident| $handler:expr;)* }
    ) => {
        impl Extensions for ExtensionApi {
            $(type $stream_type = Responses<$item>;)*

            $(async_method!(async fn $call(api: &ExtensionApi, $request: Request<$message>) -> Outcome<$response> {
                let $node = &api.0.of(&$request);
                let entry = audit::begin($node, &$request);
                entry.end($handler)
            });)*
        }
    };
}

service! {
    streams {
        AppendBatchesStream = wire::AppendBatchesResponse;
        AppendAnnotatedStream = wire::AppendAnnotatedResponse;
        ReadShardsStream = ReadStreamResponse;
        PushQueryStream = wire::PushQueryResponse;
        SelectStream = wire::SelectResponse;
    }
    calls {
        append_batches(wire::AppendBatchesRequest) -> Responses<wire::AppendBatchesResponse>
            = |node, request| append_batches(node, request).map_err(status);
        append_annotated(wire::AppendAnnotatedRequest) -> Responses<wire::AppendAnnotatedResponse>
            = |node, request| append_annotated(node, request).map_err(status);
        open_producer(wire::OpenProducerRequest) -> wire::OpenProducerResponse
            = |node, request| open_producer(node, request).await.map_err(status);
        read_shards(wire::ReadShardsRequest) -> Responses<ReadStreamResponse>
            = |node, request| streaming_read::shards(node, request).await.map_err(status);
        push_query(Streaming<wire::PushQueryRequest>) -> Responses<wire::PushQueryResponse>
            = |node, request| push_query(node, request).await.map_err(status);
        select(Streaming<wire::SelectRequest>) -> Responses<wire::SelectResponse> = |node, request| Err(Status::internal("RawService serves this call"));
        execute_with_parameters(wire::ExecuteWithParametersRequest) -> CommandQueryResponse
            = |node, request| sql::execute_with_parameters(node, request).await;
        execute(wire::ExecuteRequest) -> wire::ExecuteResponse = |node, request| sql::execute_with_defaults(node, request).await;

        test_connector(wire::InspectConnectorRequest) -> wire::TestConnectorResponse = |node, request| {
            let call = OwnedCall::new(Kind::Connector, &request.get_ref().name, &request);
            let outcome = connector_inspection::test(node, &Call::of(&request), request.into_inner()).await;
            owner_call(node, call, wire::TEST_CONNECTOR, outcome).await
        };
        list_source_streams(wire::InspectConnectorRequest) -> wire::ListSourceStreamsResponse = |node, request| {
            let call = OwnedCall::new(Kind::Connector, &request.get_ref().name, &request);
            let outcome = connector_inspection::source_streams(node, &Call::of(&request), request.into_inner()).await;
            owner_call(node, call, wire::LIST_SOURCE_STREAMS, outcome).await
        };
        reset_connector_stream(wire::ResetConnectorStreamRequest) -> () = |node, request| {
            let call = OwnedCall::new(Kind::Connector, &request.get_ref().name, &request);
            let outcome = connector::reset_stream(node, request.into_inner()).await;
            owner_call(node, call, wire::RESET_CONNECTOR_STREAM, outcome).await
        };
        run_connector(wire::RunConnectorRequest) -> wire::RunConnectorResponse = |node, request| {
            let call = OwnedCall::new(Kind::Connector, &request.get_ref().name, &request);
            let outcome = connector::run(node, request.into_inner()).await;
            owner_call(node, call, wire::RUN_CONNECTOR, outcome).await
        };
        get_connector_health(management::GetConnectorHealthRequest) -> management::ConnectorHealth
            = |node, request| response(connector_health::get(node, &request.get_ref().name).await);
        check_connectors(management::CheckConnectorsRequest) -> management::CheckConnectorsResponse
            = |node, request| response(connector_health::check(node).await);

        get_subscription_lag(management::GetSubscriptionLagRequest) -> management::SubscriptionLag
            = |node, request| response(subscriptions::lag(node, &Call::of(&request), request.into_inner()).await);
        seek_subscription(management::SeekSubscriptionRequest) -> management::SeekSubscriptionResponse
            = |node, request| {
            let call = OwnedCall::new(Kind::Subscription, &request.get_ref().subscription_id, &request);
            management_call(node, call, subscriptions::seek(node, request.into_inner()).await).await
        };
        redrive_subscription(management::RedriveSubscriptionRequest) -> management::RedriveSubscriptionResponse
            = |node, request| {
            let call = OwnedCall::new(Kind::Subscription, &request.get_ref().subscription_id, &request);
            management_call(node, call, subscriptions::redrive(node, request.into_inner()).await).await
        };
        get_subscription_policy(management::GetSubscriptionPolicyRequest) -> management::SubscriptionPolicy
            = |node, request| response(subscriptions::policy(node, request.into_inner()).await);
        list_subscription_policies(management::ListSubscriptionPoliciesRequest)
            -> management::ListSubscriptionPoliciesResponse
            = |node, request| response(subscriptions::policies(node, request.into_inner()).await);
        alter_subscription(management::AlterSubscriptionRequest) -> management::SubscriptionSettings
            = |node, request| {
            let call = OwnedCall::new(Kind::Subscription, &request.get_ref().subscription_id, &request);
            management_call(node, call, subscriptions::alter(node, request.into_inner()).await).await
        };
        get_subscription_status(management::GetSubscriptionStatusRequest) -> management::SubscriptionStatus
            = |node, request| response(subscriptions::status(node, &Call::of(&request), request.into_inner()).await);

        create_queue(management::CreateQueueRequest) -> management::CreateQueueResponse
            = |node, request| response(queues::create(node, request.get_ref()).await);
        delete_queue(management::DeleteQueueRequest) -> () = |node, request| {
            let call = OwnedCall::new(Kind::Subscription, &request.get_ref().name, &request);
            management_call(node, call, queues::delete(node, request.get_ref()).await).await
        };
        list_jobs(management::ListJobsRequest) -> management::ListJobsResponse = |node, request| {
            let call = OwnedCall::new(Kind::Subscription, &request.get_ref().subscription_id, &request);
            management_call(node, call, jobs::list(node, request.get_ref()).await).await
        };
        get_job(management::GetJobRequest) -> management::GetJobResponse = |node, request| {
            let call = OwnedCall::new(Kind::Subscription, &request.get_ref().subscription_id, &request);
            management_call(node, call, jobs::get(node, request.get_ref()).await).await
        };
        cancel_job(management::CancelJobRequest) -> management::CancelJobResponse = |node, request| {
            let call = OwnedCall::new(Kind::Subscription, &request.get_ref().subscription_id, &request);
            management_call(node, call, jobs::cancel(node, request.get_ref()).await).await
        };
        retry_job(management::RetryJobRequest) -> management::RetryJobResponse = |node, request| {
            let call = OwnedCall::new(Kind::Subscription, &request.get_ref().subscription_id, &request);
            management_call(node, call, jobs::retry(node, request.get_ref()).await).await
        };

        create_limited_stream(management::CreateLimitedStreamRequest) -> Stream
            = |node, request| response(stream::create_limited(node, request.into_inner()).await);
        alter_stream(management::AlterStreamRequest) -> management::StreamRetention
            = |node, request| response(stream_settings::alter(node, request.into_inner()).await);
        get_stream_storage(management::GetStreamStorageRequest) -> management::StreamStorage
            = |node, request| response(storage::of_stream(node, request.into_inner()).await);
        raise_replicas(management::RaiseReplicasRequest) -> management::ChangedReplicas
            = |node, request| response(stream_settings::raise_replicas(node, request.into_inner()).await);
        lower_replicas(management::LowerReplicasRequest) -> management::ChangedReplicas
            = |node, request| response(stream_settings::lower_replicas(node, request.into_inner()).await);
        check_streams(management::CheckStreamsRequest) -> management::CheckStreamsResponse
            = |node, request| response(stream_settings::check(node));
        get_due_times(management::GetDueTimesRequest) -> management::GetDueTimesResponse
            = |node, request| response(streaming_read::due_times(node, request.into_inner()).await);
        check_retention(management::CheckRetentionRequest) -> management::RetentionReport
            = |node, request| response(storage::check_retention(node).await);
        list_findings(management::ListFindingsRequest) -> management::ListFindingsResponse
            = |node, request| response(findings::list(node, &Call::of(&request)).await);
        get_storage_usage(management::GetStorageUsageRequest) -> management::StorageUsage
            = |node, request| response(storage_usage::list(node, request.into_inner()).await);
        start_scrub(management::StartScrubRequest) -> () = |node, request| response(scrub::start(node).await);
        get_scrub_status(management::GetScrubStatusRequest) -> management::ScrubStatus
            = |node, request| response(scrub::status(node).await);

        list_producer_names(management::ListProducerNamesRequest) -> management::ListProducerNamesResponse
            = |node, request| response(producer_names::list(node, request.into_inner()).await);
        delete_producer_name(management::DeleteProducerNameRequest) -> ()
            = |node, request| response(producer_names::delete(node, request.into_inner()).await);
    }
}

fn response<R>(outcome: crate::error::Result<R>) -> Outcome<R> {
    outcome.map(Response::new).map_err(status)
}

/// Completes the call with this path, if necessary on the owner.
async fn owner_call<Q: Message + Clone + 'static, R: Message + Default>(
    node: &Access,
    call: OwnedCall<Q>,
    path: &'static str,
    outcome: crate::error::Result<R>,
) -> Outcome<R> {
    let send =
        |channel, request| async move { call_unary(&mut untyped_client(channel), path, request).await };
    call.forward_if_refused(node, response(outcome), send).await
}

/// Completes a management call, if necessary on the owner.
async fn management_call<C: ManagementCall>(
    node: &Access,
    call: OwnedCall<C>,
    outcome: crate::error::Result<C::Response>,
) -> Outcome<C::Response> {
    owner_call(node, call, C::PATH, outcome).await
}
