//! The lookups that precede a read: shards, tails and bounds.

use super::bound::to_wire;
use super::bound::{Bounds, UnresolvedBounds};
use super::position::{ReadFrom, Start};
use crate::client::Client;
use crate::cluster::{Target, unary};
use crate::error::{Error, ErrorKind, Result};
use crate::record::{Offset, RecordId};
use crate::retry::Operation;
use hstreamdb_proto::api::{
    ErrorCode, GetStreamRequest, GetTailRecordIdRequest, ListShardsRequest, ReadShardStreamRequest, Shard,
};
use std::time::Duration;

/// Opens a reader. That outlasts the same outages as reading does.
pub(super) async fn open<T, F: Future<Output = Result<T>>>(
    client: &Client,
    open_once: impl Fn() -> F,
) -> Result<T> {
    let limit = client.cluster.settings().max_outage.unwrap_or(Duration::MAX);
    client.cluster.open_handle("open reader", limit, None, open_once).await
}

/// Fetches the shards of a stream.
pub(crate) async fn shards(client: &Client, stream: &str) -> Result<Vec<Shard>> {
    // Check the stream first: for a missing stream, `ListShards` returns UNAVAILABLE, which looks transient.
    let request = GetStreamRequest { name: stream.to_owned() };
    let known = unary!(client.cluster, get_stream(request), Operation::read("get stream"), Some(stream));
    known.await?;
    let request = ListShardsRequest { stream_name: stream.to_owned() };
    let answer = unary!(client.cluster, list_shards(request), Operation::read("list shards"), Some(stream));
    Ok(answer.await?.shards)
}

/// Resolves the bounds of a read of one shard.
pub(super) async fn bounds(
    client: &Client,
    stream: &str,
    shard: u64,
    from: &ReadFrom,
    until: Option<Offset>,
) -> Result<Bounds> {
    let (offset, kept) = match from {
        ReadFrom::Offset(offset) => (*offset, None),
        ReadFrom::Position(position) => {
            (Offset::Earliest, Some(position.start_of(shard).unwrap_or(Start::Earliest)))
        }
    };
    let wanted = UnresolvedBounds { from: offset, until };
    let mut bounds = if wanted.needs_tail() {
        let tail = tail(client, stream, shard).await?;
        let end = match wanted.end_time() {
            Some(ms) => last_until(client, stream, shard, ms, tail).await?,
            None => tail,
        };
        wanted.freeze(tail, end)
    } else {
        wanted.as_they_are()
    };
    if let Some(start) = kept {
        bounds.from = start;
    }
    bounds.check(shard)?;
    Ok(bounds)
}

/// Fetches the id of a shard's newest batch. The record index is not meaningful.
pub(crate) async fn tail(client: &Client, stream: &str, shard: u64) -> Result<RecordId> {
    let operation = Operation::read("get tail record id");
    let request = GetTailRecordIdRequest { stream_name: stream.to_owned(), shard_id: shard };
    let answer = unary!(client.cluster, get_tail_record_id(request), operation, Some(stream));
    answer.await?.tail_record_id.map(RecordId::from).ok_or_else(|| {
        Error::new(ErrorKind::Internal, operation.name)
            .with_resource(stream)
            .with_message("the response contains no record id")
    })
}

/// Finds the last position, up to `tail`, that includes no record appended after `ms`.
async fn last_until(client: &Client, stream: &str, shard: u64, ms: i64, tail: RecordId) -> Result<RecordId> {
    let Some(later) = ms.checked_add(1) else { return Ok(tail) };
    let first = first_batch(client, stream, shard, Offset::Timestamp(later), tail).await?;
    Ok(match first.first() {
        Some(id) if id.batch_id <= tail.batch_id => {
            RecordId { batch_id: id.batch_id.saturating_sub(1), batch_index: 0, ..tail }
        }
        _ => tail,
    })
}

/// Returns the record ids of the first batch between `from` and `until`, or none if there is no such batch.
/// The upstream protocol has no call for this, so the batch is read.
pub(crate) async fn first_batch(
    client: &Client,
    stream: &str,
    shard: u64,
    from: Offset,
    until: RecordId,
) -> Result<Vec<RecordId>> {
    let request = ReadShardStreamRequest {
        reader_id: format!("reader-{:016x}", rand::random::<u64>()),
        shard_id: shard,
        from: Some(to_wire(from)),
        max_read_batches: 1,
        until: Some(to_wire(Offset::Record(until))),
        stream_name: stream.to_owned(),
    };
    let answer =
        client.cluster.call(Operation::read("find place"), Some(stream), Target::Any, |mut client| {
            let request = request.clone();
            async move {
                let mut batches = client.read_shard_stream(request).await?.into_inner();
                Ok(tonic::Response::new(batches.message().await?))
            }
        });
    match answer.await {
        Ok(response) => {
            let first = response.and_then(|response| response.received_records.into_iter().next());
            Ok(first.unwrap_or_default().record_ids.into_iter().map(RecordId::from).collect())
        }
        // The offset is after the end.
        Err(error) if error.code() == Some(ErrorCode::ShardReaderConflictOffset as i32) => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}
