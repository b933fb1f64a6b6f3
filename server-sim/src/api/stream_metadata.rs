//! The stream RPCs that take arguments in their metadata.

use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::stream::create_limited;
use crate::operations::trim;
use hstreamdb_proto::api as wire;
use hstreamdb_proto::management::CreateLimitedStreamRequest;
use hstreamdb_proto::metadata::{self, REPLICATION_CHOSEN};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::{Request, Response};

pub(super) async fn create(node: &Access, request: Request<wire::Stream>) -> Result<Response<wire::Stream>> {
    let is_chosen = request.metadata().contains_key(REPLICATION_CHOSEN);
    let stream = request.into_inner();
    let request = CreateLimitedStreamRequest {
        stream_name: stream.stream_name,
        // Released clients also send 1 as their default.
        replication_factor: Some(stream.replication_factor).filter(|copies| is_chosen || *copies != 1),
        backlog_duration_secs: stream.backlog_duration,
        shard_count: stream.shard_count,
        retention_bytes: 0,
        idempotency_window_secs: None,
    };
    create_limited(node, request).await.map(Response::new)
}

pub(super) async fn trim_stream(
    node: &Access,
    request: Request<wire::TrimStreamRequest>,
) -> Result<Response<()>> {
    let force = is_forced(&request)?;
    trim::stream(node, request.into_inner(), force).await.map(Response::new)
}

pub(super) async fn trim_shard(
    node: &Access,
    request: Request<wire::TrimShardRequest>,
) -> Result<Response<()>> {
    let force = is_forced(&request)?;
    trim::shard(node, request.into_inner(), force).await.map(Response::new)
}

pub(super) async fn trim_shards(
    node: &Access,
    request: Request<wire::TrimShardsRequest>,
) -> Result<Response<wire::TrimShardsResponse>> {
    let time = request.metadata().get(metadata::TRIM_BEFORE).map(time).transpose()?;
    let force = is_forced(&request)?;
    trim::shards(node, request.into_inner(), time, force).await.map(Response::new)
}

fn is_forced<T>(request: &Request<T>) -> Result<bool> {
    let Some(value) = request.metadata().get(metadata::TRIM_FORCE) else { return Ok(false) };
    value.to_str().ok().and_then(|text| text.parse().ok()).ok_or_else(|| {
        ServerError::new(Class::InvalidRequest, format!("{} must be true or false", metadata::TRIM_FORCE))
    })
}

/// Parses a trim time. A time before 1970 precedes every record.
fn time(value: &MetadataValue<Ascii>) -> Result<u64> {
    let ms = value.to_str().ok().and_then(|text| text.parse::<i64>().ok());
    let ms = ms.ok_or_else(|| ServerError::new(Class::InvalidTrimPoint, "the time is not a number"))?;
    Ok(u64::try_from(ms).unwrap_or(0))
}
