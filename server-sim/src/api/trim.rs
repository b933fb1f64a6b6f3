//! The trim RPCs: by stream, by shard and by record id.

use super::detached::run_detached;
use crate::auth::Right;
use crate::error::{Class, Result, ServerError};
use crate::node::access::Access;
use crate::node::resources::Resources;
use crate::reader::Offset;
use crate::store::{LogStore, Lsn, ShardId};
use crate::stream::check_name;
use futures::{StreamExt as _, TryStreamExt as _};
use hstreamdb_proto::{api as wire, metadata};
use std::collections::BTreeMap;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::{Code, Request, Response};

/// Maximum number of shards that one call trims concurrently.
const MAX_CONCURRENT_TRIMS: usize = 8;

pub(super) async fn stream(node: &Access, request: wire::TrimStreamRequest) -> Result<()> {
    check_name(Class::InvalidStreamName, &request.stream_name)?;
    let point = Offset::of_stream(request.trim_point)?.ok_or_else(no_point)?;
    let stream = node.stream(Right::Manage, &request.stream_name)?.streams.find(&request.stream_name).await?;
    let stream = stream.ok_or_else(|| ServerError::new(Class::StreamNotFound, request.stream_name))?;
    run_detached(node, move |node| async move {
        let Resources { log, .. } = node.stream(Right::Manage, &stream.name)?;
        let shards: Vec<ShardId> = stream.shards.iter().map(|shard| shard.id).collect();
        if point == Offset::Latest {
            log.catch_up(&shards).await?;
        }
        // Concurrent trims share disk syncs.
        let trims = shards.into_iter().map(|shard| trim(&**log, shard, point));
        futures::stream::iter(trims).buffer_unordered(MAX_CONCURRENT_TRIMS).try_collect().await
    })
    .await
}

pub(super) async fn shard(node: &Access, request: wire::TrimShardRequest) -> Result<()> {
    let point = Offset::of_shard(request.trim_point)?.ok_or_else(no_point)?;
    node.shard(Right::Manage, request.shard_id)?.log.tail(request.shard_id)?;
    run_detached(node, move |node| async move {
        let Resources { log, .. } = node.shard(Right::Manage, request.shard_id)?;
        if point == Offset::Latest {
            log.catch_up(&[request.shard_id]).await?;
        }
        trim(&**log, request.shard_id, point).await
    })
    .await
}

fn no_point() -> ServerError {
    ServerError::new(Class::InvalidTrimPoint, "the trim point is missing")
}

/// Trims a shard up to and including `point`.
async fn trim(log: &dyn LogStore, shard: ShardId, point: Offset) -> Result<()> {
    let up_to = match point {
        Offset::Earliest => return Ok(()),
        Offset::Latest => log.tail(shard)?,
        Offset::Record(id) => id.batch_id,
        // The first batch at or after the time is also trimmed. Upstream clients expect that of `TrimStream`
        // and `TrimShard`.
        Offset::Time(ms) => log.find_kept(shard, ms).await?,
    };
    Ok(log.trim(shard, up_to).await?)
}

/// Trims before the given records, or before the time in the metadata. Both bounds are exclusive.
pub(super) async fn shards(
    node: &Access,
    request: Request<wire::TrimShardsRequest>,
) -> Result<Response<wire::TrimShardsResponse>> {
    let time = request.metadata().get(metadata::TRIM_BEFORE).map(time).transpose()?;
    let request = request.into_inner();
    check_name(Class::InvalidStreamName, &request.stream_name)?;
    let ids = request
        .record_ids
        .iter()
        .map(|text| text.parse().map_err(|_| ServerError::new(Class::InvalidRecordId, text.as_str())));
    let ids: Vec<wire::RecordId> = ids.collect::<Result<_>>()?;
    let points = match time {
        Some(ms) => before_time(node, request.stream_name, &ids, ms).await?,
        None => before_records(node, &request.stream_name, ids).await?,
    };
    let trim_points = points.into_iter().map(|(shard, id)| (shard, id.to_string())).collect();
    Ok(Response::new(wire::TrimShardsResponse { trim_points }))
}

/// Parses a trim time. A time before 1970 precedes every record.
fn time(value: &MetadataValue<Ascii>) -> Result<u64> {
    let ms = value.to_str().ok().and_then(|text| text.parse::<i64>().ok());
    let ms = ms.ok_or_else(|| ServerError::new(Class::InvalidTrimPoint, "the time is not a number"))?;
    Ok(u64::try_from(ms).unwrap_or(0))
}

/// Trims the shards in `named`, or all shards if it is empty, before the first batch appended at or after
/// `ms`. That batch and any concurrent appends remain.
async fn before_time(
    node: &Access,
    name: String,
    named: &[wire::RecordId],
    ms: u64,
) -> Result<BTreeMap<ShardId, wire::RecordId>> {
    if let Some(id) = named.iter().find(|id| id.batch_id != 0) {
        let text =
            format!("{id} names a record; beside a time only shards are named, as {}-0-0", id.shard_id);
        return Err(ServerError::new(Class::InvalidRecordId, text));
    }
    let stream = node.stream(Right::Manage, &name)?.streams.find(&name).await?;
    let stream = stream.ok_or_else(|| ServerError::new(Class::StreamNotFound, name))?;
    let shards: Vec<ShardId> = if named.is_empty() {
        stream.shards.iter().map(|shard| shard.id).collect()
    } else {
        named.iter().map(|id| id.shard_id).collect()
    };
    if let Some(missing) = shards.iter().find(|shard| stream.shard(**shard).is_none()) {
        let text = format!("stream {} has no shard {missing}", stream.name);
        return Err(ServerError::new(Class::ShardNotFound, text));
    }
    run_detached(node, move |node| async move {
        let Resources { log, .. } = node.stream(Right::Manage, &stream.name)?;
        // Another node may have stored records that are older than the time.
        log.catch_up(&shards).await?;
        let trims = shards.into_iter().map(|shard_id| async move {
            let batch_id = log.find_kept(shard_id, ms).await?;
            log.trim(shard_id, batch_id.saturating_sub(1)).await?;
            Ok::<_, ServerError>((shard_id, wire::RecordId { shard_id, batch_id, batch_index: 0 }))
        });
        futures::stream::iter(trims).buffer_unordered(MAX_CONCURRENT_TRIMS).try_collect().await
    })
    .await
}

/// Trims each shard before the batch of its earliest record in `ids`.
async fn before_records(
    node: &Access,
    name: &str,
    ids: Vec<wire::RecordId>,
) -> Result<BTreeMap<ShardId, wire::RecordId>> {
    let mut points: BTreeMap<ShardId, wire::RecordId> = BTreeMap::new();
    // Batch 0 stands for "earliest": nothing to trim.
    for id in ids.into_iter().filter(|id| id.batch_id != 0) {
        let smallest = points.entry(id.shard_id).or_insert(id);
        *smallest = (*smallest).min(id);
    }
    let Resources { log, streams, .. } = node.stream(Right::Manage, name)?;
    let missing = || ServerError::plain(Code::Internal, format!("stream {name} is not found"));
    let stream = streams.find(name).await?.ok_or_else(missing)?;
    // The ids may name batches that another node stored and this node has not seen yet.
    let unheard = points.iter().any(|(shard, id)| log.tail(*shard).is_ok_and(|tail| id.batch_id > tail));
    if unheard {
        log.catch_up(&points.keys().copied().collect::<Vec<_>>()).await?;
    }
    // Validate all ids before trimming any shard.
    let mut trims: Vec<(ShardId, Lsn)> = Vec::with_capacity(points.len());
    for (shard, id) in &points {
        if stream.shard(*shard).is_none() {
            let text = format!("shard {shard} does not belong to stream {}", stream.name);
            return Err(ServerError::new(Class::ShardNotExists, text));
        }
        if id.batch_id > log.tail(*shard)?.saturating_add(1) {
            return Err(ServerError::new(Class::InvalidRecordId, format!("{id} lies beyond the tail")));
        }
        trims.push((*shard, id.batch_id - 1));
    }
    run_detached(node, move |node| async move {
        let Resources { log, .. } = node.stream(Right::Manage, &stream.name)?;
        let trims = trims.into_iter().map(|(shard, up_to)| log.trim(shard, up_to));
        futures::stream::iter(trims).buffer_unordered(MAX_CONCURRENT_TRIMS).try_collect::<()>().await?;
        Ok(())
    })
    .await?;
    Ok(points)
}
