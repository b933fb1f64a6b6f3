//! Trims by stream, by shard and by record id.

use super::detached::run_detached;
use crate::auth::Right;
use crate::error::{Class, Code, Result, ServerError};
use crate::node_state::access::Access;
use crate::node_state::resources::Resources;
use crate::reader::Offset;
use crate::store::{LogStore, Lsn, ShardId, concurrently};
use crate::stream::{Stream, check_name};
use hstreamdb_proto::api as wire;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) async fn stream(node: &Access, request: wire::TrimStreamRequest, force: bool) -> Result<()> {
    check_name(Class::InvalidStreamName, &request.stream_name)?;
    let point = Offset::of_stream(request.trim_point)?.ok_or_else(no_point)?;
    let Resources { log, streams, .. } = node.stream(Right::Manage, &request.stream_name)?;
    let stream = streams.find(&request.stream_name).await?;
    let stream = stream.ok_or_else(|| ServerError::new(Class::StreamNotFound, request.stream_name))?;
    let shards = stream.shards.iter().map(|shard| shard.id).collect();
    trim(node, stream, resolve(&**log, shards, point).await?, force).await
}

pub(crate) async fn shard(node: &Access, request: wire::TrimShardRequest, force: bool) -> Result<()> {
    let shard = request.shard_id;
    let point = Offset::of_shard(request.trim_point)?.ok_or_else(no_point)?;
    let Resources { log, streams, .. } = node.shard(Right::Manage, shard)?;
    log.tail(shard)?;
    let points = resolve(&**log, vec![shard], point).await?;
    if streams.by_shard(shard).is_none() {
        streams.catch_up().await?;
    }
    match (streams.by_shard(shard), points.first().copied()) {
        (Some(stream), _) => trim(node, stream, points, force).await?,
        // A shard whose catalog entry is lost has no holders.
        (None, Some((_, up_to))) => node.shard(Right::Manage, shard)?.log.trim(shard, up_to).await?,
        (None, None) => {}
    }
    Ok(())
}

fn no_point() -> ServerError {
    ServerError::new(Class::InvalidTrimPoint, "the trim point is missing")
}

/// Returns the last LSN to remove from each shard, for a trim up to and including `point`.
async fn resolve(log: &dyn LogStore, shards: Vec<ShardId>, point: Offset) -> Result<Vec<(ShardId, Lsn)>> {
    match point {
        Offset::Earliest => Ok(Vec::new()),
        Offset::Latest => {
            log.catch_up(&shards).await?;
            shards.into_iter().map(|shard| Ok((shard, log.tail(shard)?))).collect()
        }
        Offset::Record(id) => Ok(shards.into_iter().map(|shard| (shard, id.batch_id)).collect()),
        // The first batch at or after the time is also trimmed. Upstream clients expect that of `TrimStream`
        // and `TrimShard`.
        Offset::Time(ms) => find_kept(log, shards, ms).await,
    }
}

async fn find_kept(log: &dyn LogStore, shards: Vec<ShardId>, ms: u64) -> Result<Vec<(ShardId, Lsn)>> {
    concurrently::try_all(
        shards.into_iter().map(|shard| async move { Ok((shard, log.find_kept(shard, ms).await?)) }),
    )
    .await
}

async fn trim(node: &Access, stream: Arc<Stream>, points: Vec<(ShardId, Lsn)>, force: bool) -> Result<()> {
    run_detached(node, move |node| async move {
        let Resources { streams, .. } = node.stream(Right::Manage, &stream.name)?;
        streams.trim(&stream, &points, force, &|reader| node.sees_reader(reader)).await
    })
    .await
}

/// Trims before the given records, or before `time`. Both bounds are exclusive.
pub(crate) async fn shards(
    node: &Access,
    request: wire::TrimShardsRequest,
    time: Option<u64>,
    force: bool,
) -> Result<wire::TrimShardsResponse> {
    check_name(Class::InvalidStreamName, &request.stream_name)?;
    let ids = request
        .record_ids
        .iter()
        .map(|text| text.parse().map_err(|_| ServerError::new(Class::InvalidRecordId, text.as_str())));
    let ids: Vec<wire::RecordId> = ids.collect::<Result<_>>()?;
    let points = match time {
        Some(ms) => before_time(node, request.stream_name, &ids, ms, force).await?,
        None => before_records(node, &request.stream_name, ids, force).await?,
    };
    let trim_points = points.into_iter().map(|(shard, id)| (shard, id.to_string())).collect();
    Ok(wire::TrimShardsResponse { trim_points })
}

/// Trims the shards in `named`, or all shards if it is empty, before the first batch appended at or after
/// `ms`. That batch and any concurrent appends remain.
async fn before_time(
    node: &Access,
    name: String,
    named: &[wire::RecordId],
    ms: u64,
    force: bool,
) -> Result<BTreeMap<ShardId, wire::RecordId>> {
    if let Some(id) = named.iter().find(|id| id.batch_id != 0) {
        let text =
            format!("{id} names a record; beside a time only shards are named, as {}-0-0", id.shard_id);
        return Err(ServerError::new(Class::InvalidRecordId, text));
    }
    let Resources { log, streams, .. } = node.stream(Right::Manage, &name)?;
    let stream = streams.find(&name).await?;
    let stream = stream.ok_or_else(|| ServerError::new(Class::StreamNotFound, name))?;
    let shards: Vec<ShardId> = if named.is_empty() {
        stream.shards.iter().map(|shard| shard.id).collect()
    } else {
        named.iter().map(|id| id.shard_id).collect()
    };
    if let Some(missing) = shards.iter().find(|shard| stream.shard(**shard).is_none()) {
        let text = format!("stream {} has no shard {missing}", stream.name);
        return Err(ServerError::explained(Class::ShardNotFound, text));
    }
    // Another node may have stored records that are older than the time.
    log.catch_up(&shards).await?;
    let kept = find_kept(&**log, shards, ms).await?;
    let points = kept.iter().map(|&(shard, first)| (shard, first.saturating_sub(1))).collect();
    trim(node, stream, points, force).await?;
    Ok(kept
        .into_iter()
        .map(|(shard_id, batch_id)| (shard_id, wire::RecordId { shard_id, batch_id, batch_index: 0 }))
        .collect())
}

/// Trims each shard before the batch of its earliest record in `ids`.
async fn before_records(
    node: &Access,
    name: &str,
    ids: Vec<wire::RecordId>,
    force: bool,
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
    trim(node, stream, trims, force).await?;
    Ok(points)
}
