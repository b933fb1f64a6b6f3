//! Creates, lists and deletes streams, and describes their shards.

use super::counts::{self, as_signed};
use super::detached::run_detached;
use crate::auth::Right;
use crate::error::{Class, Code, Result, ServerError};
use crate::node_state::access::Access;
use crate::node_state::dead_letter_users::DeadLetterUsers;
use crate::node_state::resources::Resources;
use crate::records::decoder::timestamp;
use crate::stream::{NewStream, Stream, check_name, check_shard_count};
use futures::FutureExt as _;
use hstream_query::engine::Schema;
use hstreamdb_proto::api as wire;
use hstreamdb_proto::management::CreateLimitedStreamRequest;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Maximum time a deletion waits for the subscriptions that end with the stream.
const SUBSCRIPTION_CLEANUP_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum size limit. JSON numbers are exact up to it.
const MAX_RETENTION_BYTES: u64 = (1 << 53) - 1;

pub(crate) fn check_size_limit(bytes: u64) -> Result<()> {
    if bytes > MAX_RETENTION_BYTES {
        let text = format!("the size limit can be at most {MAX_RETENTION_BYTES} bytes; 0 is unlimited");
        return Err(ServerError::new(Class::InvalidRequest, text));
    }
    Ok(())
}

/// Creates a stream for any call or statement.
pub(crate) async fn create_limited(
    node: &Access,
    request: CreateLimitedStreamRequest,
) -> Result<wire::Stream> {
    create_declared(node, request, None).await
}

/// Like [`create_limited`], with declared columns.
pub(crate) async fn create_declared(
    node: &Access,
    request: CreateLimitedStreamRequest,
    schema: Option<Arc<Schema>>,
) -> Result<wire::Stream> {
    let new = checked(node, &request)?;
    run_detached(node, move |node| async move {
        let Resources { streams, .. } = node.stream(Right::Manage, &new.name)?;
        streams
            .create_with_window(new, request.retention_bytes, request.idempotency_window_secs, schema)
            .await
            .map(|stream| describe(&stream))
    })
    .await
}

/// Checks the settings of a new stream, and the caller's right to create it.
pub(crate) fn checked(node: &Access, request: &CreateLimitedStreamRequest) -> Result<NewStream> {
    let replicas = request.replication_factor.unwrap_or(1);
    check_name(Class::InvalidStreamName, &request.stream_name)?;
    node.stream(Right::Manage, &request.stream_name)?;
    counts::check(Class::InvalidReplicaFactor, "replicationFactor", as_signed(replicas))?;
    counts::check(Class::InvalidShardCount, "shardCount", as_signed(request.shard_count))?;
    counts::check(Class::InvalidRequest, "backlogDuration", as_signed(request.backlog_duration_secs))?;
    if replicas == 0 {
        return Err(ServerError::new(
            Class::InvalidReplicaFactor,
            "Stream replicationFactor should greater than zero",
        ));
    }
    if request.shard_count == 0 {
        return Err(ServerError::new(Class::InvalidShardCount, "shardCount should be a positive number"));
    }
    check_shard_count(request.shard_count)?;
    check_size_limit(request.retention_bytes)?;
    Ok(NewStream {
        name: request.stream_name.clone(),
        replication_factor: request.replication_factor,
        backlog_secs: request.backlog_duration_secs,
        shard_count: request.shard_count,
    })
}

pub(crate) async fn delete(node: &Access, request: wire::DeleteStreamRequest) -> Result<()> {
    check_name(Class::InvalidStreamName, &request.stream_name)?;
    run_detached(node, move |node| async move {
        let Resources { streams, subscriptions, queries, .. } =
            node.stream(Right::Manage, &request.stream_name)?;
        queries.check_not_table_stream(node.caller(), &request.stream_name).await?;
        let node = &node;
        let request = &request;
        let is_read = |stream| {
            async move {
                let is_read = subscriptions.is_read(stream).await?;
                if !is_read && !request.force {
                    DeadLetterUsers::check_none(node, &request.stream_name, stream).await?;
                }
                Ok(is_read)
            }
            .boxed()
        };
        match streams.delete(&request.stream_name, request.force, is_read).await {
            Err(error) if error.class() == Some(Class::StreamNotFound) && request.ignore_non_exist => Ok(()),
            Err(error) => Err(error),
            Ok(deleted) => {
                // Programs often list subscriptions next. Cleanup that takes longer continues in the
                // background.
                let deleted = HashSet::from([deleted]);
                let _ = timeout(SUBSCRIPTION_CLEANUP_TIMEOUT, subscriptions.end_finished_of(&deleted)).await;
                Ok(())
            }
        }
    })
    .await
}

pub(crate) async fn get(node: &Access, request: wire::GetStreamRequest) -> Result<wire::GetStreamResponse> {
    check_name(Class::InvalidStreamName, &request.name)?;
    match node.stream(Right::Describe, &request.name)?.streams.find(&request.name).await? {
        Some(stream) => Ok(wire::GetStreamResponse { stream: Some(describe(&stream)) }),
        None => Err(ServerError::new(Class::StreamNotFound, request.name)),
    }
}

pub(crate) async fn list(node: &Access, _: wire::ListStreamsRequest) -> Result<wire::ListStreamsResponse> {
    let streams = node.visible_streams("").iter().map(|stream| describe(stream)).collect();
    Ok(wire::ListStreamsResponse { streams })
}

pub(crate) async fn list_with_prefix(
    node: &Access,
    request: wire::ListStreamsWithPrefixRequest,
) -> Result<wire::ListStreamsResponse> {
    check_name(Class::InvalidStreamName, &request.prefix)?;
    let streams = node.visible_streams(&request.prefix).iter().map(|stream| describe(stream)).collect();
    Ok(wire::ListStreamsResponse { streams })
}

pub(crate) async fn list_shards(
    node: &Access,
    request: wire::ListShardsRequest,
) -> Result<wire::ListShardsResponse> {
    check_name(Class::InvalidStreamName, &request.stream_name)?;
    let Resources { streams, .. } = node.stream(Right::Describe, &request.stream_name)?;
    let Some(stream) = streams.find(&request.stream_name).await? else {
        // Upstream clients depend on both the plain text and UNAVAILABLE.
        let text = format!("stream {} is not found", request.stream_name);
        return Err(ServerError::plain(Code::Unavailable, text));
    };
    let mut shards: Vec<wire::Shard> = stream
        .shards
        .iter()
        .map(|shard| wire::Shard {
            stream_name: request.stream_name.clone(),
            shard_id: shard.id,
            start_hash_range_key: shard.start.to_string(),
            end_hash_range_key: shard.end.to_string(),
            epoch: stream.shards.len() as u64,
            is_active: true,
        })
        .collect();
    // Sort by the decimal text of the range, as upstream servers do.
    shards.sort_by_cached_key(|shard| format!("{}-{}", shard.start_hash_range_key, shard.end_hash_range_key));
    Ok(wire::ListShardsResponse { shards })
}

pub(crate) async fn tail_record_id(
    node: &Access,
    request: wire::GetTailRecordIdRequest,
) -> Result<wire::GetTailRecordIdResponse> {
    let shard_id = request.shard_id;
    let Resources { log, .. } = node.shard(Right::Describe, shard_id)?;
    log.catch_up(&[shard_id]).await?;
    let batch_id = log.tail(shard_id)?;
    let tail_record_id = Some(wire::RecordId { shard_id, batch_id, batch_index: 0 });
    Ok(wire::GetTailRecordIdResponse { tail_record_id })
}

pub(crate) fn describe(stream: &Stream) -> wire::Stream {
    wire::Stream {
        stream_name: stream.name.clone(),
        replication_factor: stream.replication_factor,
        backlog_duration: stream.backlog_secs,
        shard_count: u32::try_from(stream.shards.len()).unwrap_or(u32::MAX),
        creation_time: Some(timestamp(stream.created_ms)),
    }
}
