//! Classifies each RPC by its request type.

use super::append;
use crate::audit::{Change, Entry};
use crate::error::Result;
use crate::node_state::access::Access;
use crate::reader::Offset;
use hstreamdb_proto::api as wire;
use hstreamdb_proto::management::seek_subscription_request::To;
use hstreamdb_proto::{extension, management, metadata};
use tonic::metadata::MetadataMap;
use tonic::{Request, Streaming};

/// Maximum number of record ids that the line of a trim lists.
const MAX_LISTED_IDS: usize = 16;

/// The request of an RPC. The services accept only requests of this kind.
pub(super) trait Audited {
    /// Describes the call, or returns `None` if it leaves no line.
    fn change(&self, _keys: &MetadataMap, _node: &Access) -> Option<Change> {
        None
    }
}

/// Begins the entry of an RPC.
pub(super) fn begin<T: Audited>(node: &Access, request: &Request<T>) -> Entry {
    let keys = request.metadata();
    Entry::begin(node, request.get_ref().change(keys, node)).requested_with(keys)
}

macro_rules! unlogged {
    ($($request:ty),* $(,)?) => { $(impl Audited for $request {})* };
}

macro_rules! logged {
    ($($request:ty => |$call:pat_param, $keys:pat_param, $node:pat_param| $change:expr;)*) => {
        $(impl Audited for $request {
            fn change(&self, $keys: &MetadataMap, $node: &Access) -> Option<Change> {
                let $call = self;
                Some($change)
            }
        })*
    };
}

// Their handlers classify the command or the statement.
unlogged!(wire::AdminCommandRequest, wire::CommandQuery);

// Appends and reads.
unlogged! {
    append::AppendRequest, wire::AppendRequest, extension::AppendBatchesRequest, extension::ReadShardsRequest,
    extension::AppendAnnotatedRequest,
    wire::ReadShardRequest, wire::ReadShardStreamRequest, wire::ReadSingleShardStreamRequest, wire::ReadStreamRequest,
    wire::ExecuteViewQueryRequest, wire::ExecuteViewQueryWithNamespaceRequest,
    Streaming<wire::ReadStreamByKeyRequest>, Streaming<wire::StreamingFetchRequest>,
    Streaming<extension::PushQueryRequest>, Streaming<extension::SelectRequest>, extension::ExecuteWithParametersRequest,
    extension::ExecuteRequest,
}

// Descriptions, lookups and statistics.
unlogged! {
    (), wire::EchoRequest, wire::GetStreamRequest, wire::ListStreamsRequest, wire::ListStreamsWithPrefixRequest,
    wire::ListShardsRequest, wire::GetTailRecordIdRequest, wire::ListShardReadersRequest, wire::GetSubscriptionRequest,
    wire::ListSubscriptionsRequest, wire::ListSubscriptionsWithPrefixRequest, wire::ListConsumersRequest,
    wire::CheckSubscriptionExistRequest, wire::LookupShardRequest, wire::LookupKeyRequest, wire::LookupResourceRequest,
    wire::LookupSubscriptionRequest, wire::LookupShardReaderRequest, wire::GetStatsRequest,
    wire::PerStreamTimeSeriesStatsRequest, wire::PerStreamTimeSeriesStatsAllRequest, wire::ListQueriesRequest,
    wire::GetQueryRequest, wire::ParseSqlRequest, wire::ListViewsRequest, wire::GetViewRequest,
    wire::ListConnectorsRequest, wire::GetConnectorRequest, wire::GetConnectorSpecRequest, wire::GetConnectorLogsRequest,
    extension::InspectConnectorRequest, management::GetSubscriptionLagRequest, management::GetSubscriptionStatusRequest, management::GetSubscriptionPolicyRequest,
    management::ListSubscriptionPoliciesRequest, management::GetStreamStorageRequest, management::CheckStreamsRequest,
    management::ListFindingsRequest, management::GetStorageUsageRequest, management::GetScrubStatusRequest,
    management::ListProducerNamesRequest, management::CheckRetentionRequest, management::GetDueTimesRequest,
    management::GetConnectorHealthRequest, management::CheckConnectorsRequest, management::ListJobsRequest,
    management::GetJobRequest,
}

// This server has no schemas.
unlogged!(wire::Schema, wire::GetSchemaRequest, wire::UnregisterSchemaRequest);

logged! {
    wire::Stream => |call, _, _| Change::new("create_stream", &call.stream_name)
        .with("shards", call.shard_count)
        .with("replication_factor", call.replication_factor)
        .with("backlog_duration", call.backlog_duration);
    management::CreateLimitedStreamRequest => |call, _, _| Change::new("create_stream", &call.stream_name)
        .with("shards", call.shard_count)
        .with("replication_factor", call.replication_factor.unwrap_or(1))
        .with("backlog_duration", call.backlog_duration_secs)
        .with_some("retention_bytes", Some(call.retention_bytes).filter(|bytes| *bytes > 0))
        .with_some("idempotency_window", call.idempotency_window_secs);
    wire::DeleteStreamRequest => |call, _, _| Change::new("delete_stream", &call.stream_name).with("force", call.force);
    wire::TrimStreamRequest => |call, keys, _| Change::new("trim_stream", &call.stream_name)
        .with_some("through", position(Offset::of_stream(call.trim_point)))
        .with_some("force", text(keys, metadata::TRIM_FORCE));
    wire::TrimShardRequest => |call, keys, node| trim_shard(call, keys, node);
    wire::TrimShardsRequest => |call, keys, _| trim_shards(call, keys);
    management::AlterStreamRequest => |call, _, _| Change::new("alter_stream", &call.stream_name)
        .with_some("backlog_duration", call.backlog_duration_secs)
        .with_some("retention_bytes", call.retention_bytes)
        .with_some("idempotency_window", call.idempotency_window_secs);
    management::RaiseReplicasRequest => |call, _, _| Change::new("raise_replicas", call.stream_name())
        .with_some("replication_factor", call.replication_factor);
    management::LowerReplicasRequest => |call, _, _| Change::new("lower_replicas", call.stream_name())
        .with_some("replication_factor", call.replication_factor);
    management::StartScrubRequest => |_, _, _| Change::new("start_scrub", "");
    extension::OpenProducerRequest => |call, _, _| Change::new("open_producer", &call.stream_name)
        .with("name", &call.producer_name);
    management::DeleteProducerNameRequest => |call, _, _| Change::new("delete_producer_name", &call.stream_name)
        .with("name", &call.producer_name);

    wire::CreateShardReaderRequest => |call, _, _| Change::new("create_reader", &call.reader_id)
        .with("shard", call.shard_id)
        .with_some("from", position(Offset::of_shard(call.shard_offset)));
    wire::DeleteShardReaderRequest => |call, _, _| Change::new("delete_reader", &call.reader_id);

    wire::Subscription => |call, keys, _| create_subscription(call, keys);
    wire::DeleteSubscriptionRequest => |call, _, _| Change::new("delete_subscription", &call.subscription_id)
        .with("force", call.force);
    management::SeekSubscriptionRequest => |call, _, _| Change::new("seek_subscription", &call.subscription_id)
        .with_some("to", call.to.and_then(seek_position))
        .with("force", call.force);
    management::RedriveSubscriptionRequest => |call, _, _| Change::new("redrive_subscription", &call.subscription_id);
    management::AlterSubscriptionRequest => |call, _, _| Change::new("alter_subscription", &call.subscription_id)
        .with_some("ack_timeout", call.ack_timeout_secs)
        .with_some("max_unacked_records", call.max_unacked_records)
        .with_some("resume", call.resume.then_some(true))
        .with_some("redeliver_on_disconnect", call.redeliver_on_disconnect)
        .with_some("max_deliveries", call.max_deliveries)
        .with_some("dead_letter_stream", call.dead_letter_stream.as_ref())
        .with_some("backoff_base_ms", call.backoff_base_ms)
        .with_some("backoff_max_ms", call.backoff_max_ms)
        .with_some("hold_records", call.hold_records)
        .with_some("backoff_on_lost_worker", call.backoff_on_lost_worker)
        .with_some("shared", call.shared)
        .with_some("strict_order", call.strict_order)
        .with_some("order", call.order().word());

    management::CreateQueueRequest => |call, _, _| Change::new("create_queue", &call.name)
        .with_some("order_by_key", call.order_by_key)
        .with_some("backoff_on_lost_worker", call.backoff_on_lost_worker)
        .with_some("max_deliveries", call.max_deliveries)
        .with_some("backoff_base_ms", call.backoff_base_ms)
        .with_some("backoff_max_ms", call.backoff_max_ms)
        .with_some("ack_timeout", call.ack_timeout_secs)
        .with_some("backlog_duration", call.backlog_duration_secs)
        .with_some("shards", call.shard_count)
        .with_some("replication_factor", call.replication_factor)
        .with_some("idempotency_window", call.idempotency_window_secs)
        .with_some("offset", call.offset.map(To::SpecialOffset).and_then(seek_position));
    management::DeleteQueueRequest => |call, _, _| Change::new("delete_queue", &call.name).with("force", call.force);
    management::CancelJobRequest => |call, _, _| Change::new("cancel_job", &call.subscription_id)
        .with_some("job", call.id.map(|id| id.to_string()))
        .with_some("include_dead", call.include_dead.then_some(true));
    management::RetryJobRequest => |call, _, _| Change::new("retry_job", &call.subscription_id)
        .with_some("job", call.id.map(|id| id.to_string()));

    wire::CreateQueryRequest => |call, _, _| Change::new("create_query", &call.query_name).with_unchecked_sql(&call.sql);
    wire::CreateQueryWithNamespaceRequest => |call, _, _| Change::new("create_query", &call.query_name)
        .with("namespace", &call.namespace)
        .with_unchecked_sql(&call.sql);
    wire::PauseQueryRequest => |call, _, _| Change::new("pause_query", &call.id);
    wire::ResumeQueryRequest => |call, _, _| Change::new("resume_query", &call.id);
    wire::TerminateQueryRequest => |call, _, _| Change::new("terminate_query", &call.query_id);
    wire::DeleteQueryRequest => |call, _, _| Change::new("delete_query", &call.id);
    wire::DeleteViewRequest => |call, _, _| Change::new("delete_view", &call.view_id);

    wire::CreateConnectorRequest => |call, _, _| Change::new("create_connector", &call.name)
        .with("type", &call.r#type)
        .with("target", &call.target);
    wire::AlterConnectorConfigRequest => |call, _, _| Change::new("alter_connector", &call.name);
    wire::PauseConnectorRequest => |call, _, _| Change::new("pause_connector", &call.name);
    wire::ResumeConnectorRequest => |call, _, _| Change::new("resume_connector", &call.name);
    wire::DeleteConnectorRequest => |call, _, _| Change::new("delete_connector", &call.name);
    extension::RunConnectorRequest => |call, _, _| Change::new("run_connector", &call.name);
    extension::ResetConnectorStreamRequest => |call, _, _| Change::new("reset_connector_stream", &call.name)
        .with("stream", &call.stream);
}

/// Formats a position. The handler refuses a missing or invalid one.
fn position(offset: Result<Option<Offset>>) -> Option<String> {
    Some(match offset.ok()?? {
        Offset::Earliest => "earliest".to_owned(),
        Offset::Latest => "latest".to_owned(),
        Offset::Record(id) => id.to_string(),
        Offset::Time(ms) => ms.to_string(),
    })
}

fn seek_position(to: To) -> Option<String> {
    Some(match to {
        To::SpecialOffset(offset) => wire::SpecialOffset::try_from(offset).ok()?.as_str_name().to_lowercase(),
        To::TimeMs(ms) => ms.to_string(),
        To::RecordId(id) => id.to_string(),
    })
}

fn text<'a>(keys: &'a MetadataMap, key: &str) -> Option<&'a str> {
    keys.get(key)?.to_str().ok()
}

/// Names the stream of the shard, because the handler ignores the name in the request.
fn trim_shard(call: &wire::TrimShardRequest, keys: &MetadataMap, node: &Access) -> Change {
    let stream = node.as_server().streams.by_shard(call.shard_id);
    Change::new("trim_stream", stream.as_ref().map_or("", |stream| &stream.name))
        .with("shard", call.shard_id)
        .with_some("through", position(Offset::of_shard(call.trim_point)))
        .with_some("force", text(keys, metadata::TRIM_FORCE))
}

fn trim_shards(call: &wire::TrimShardsRequest, keys: &MetadataMap) -> Change {
    let ids = &call.record_ids;
    let listed = ids.get(..MAX_LISTED_IDS).unwrap_or(ids);
    Change::new("trim_stream", &call.stream_name)
        .with_some("before_ms", text(keys, metadata::TRIM_BEFORE))
        .with_some("before_records", (!ids.is_empty()).then(|| listed.join(",")))
        .with_some("more_records", Some(ids.len() - listed.len()).filter(|more| *more > 0))
        .with_some("force", text(keys, metadata::TRIM_FORCE))
}

fn create_subscription(call: &wire::Subscription, keys: &MetadataMap) -> Change {
    let dead_letters = keys.get_bin(metadata::DEAD_LETTER_STREAM).and_then(|name| name.to_bytes().ok());
    let offset = wire::SpecialOffset::try_from(call.offset).ok();
    Change::new("create_subscription", &call.subscription_id)
        .with("stream", &call.stream_name)
        .with("ack_timeout", call.ack_timeout_seconds)
        .with("max_unacked_records", call.max_unacked_records)
        .with_some("offset", offset.map(|offset| offset.as_str_name().to_lowercase()))
        .with_some("redeliver_on_disconnect", text(keys, metadata::REDELIVER_ON_DISCONNECT))
        .with_some("max_deliveries", text(keys, metadata::MAX_DELIVERIES))
        .with_some("dead_letter_stream", dead_letters.as_deref().map(String::from_utf8_lossy))
        .with_some("backoff_base_ms", text(keys, metadata::BACKOFF_BASE_MS))
        .with_some("backoff_max_ms", text(keys, metadata::BACKOFF_MAX_MS))
        .with_some("strict_order", text(keys, metadata::STRICT_ORDER))
        .with_some("order", text(keys, metadata::ORDER))
        .with_some("shared", text(keys, metadata::SHARED))
        .with_some("hold_records", text(keys, metadata::HOLD_RECORDS))
}
