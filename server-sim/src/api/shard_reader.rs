//! The shard reader RPCs: named readers that clients poll.

use crate::cluster::ownership::Kind;
use crate::error::{Class, Result, ServerError};
use crate::limits::charge_response;
use crate::node_state::access::Access;
use crate::node_state::resources::Resources;
use crate::operations::detached::run_detached;
use crate::reader::{NewReader, Offset};
use crate::routing::placement;
use crate::stream::check_name;
use hstreamdb_proto::{api as wire, metadata};
use std::time::Duration;
use tonic::{Request, Response};

/// A poll that waits longer than this ends when its caller loses the right to read.
const LONG_POLL: Duration = Duration::from_secs(1);

pub(super) async fn create(
    node: &Access,
    request: Request<wire::CreateShardReaderRequest>,
) -> Result<Response<wire::CreateShardReaderResponse>> {
    let is_exact = request.metadata().get(metadata::EXACT_START).is_some_and(|value| value == "1");
    let request = request.into_inner();
    check_name(Class::InvalidReaderId, &request.reader_id)?;
    check_name(Class::InvalidStreamName, &request.stream_name)?;
    let offset = Offset::of_shard(request.shard_offset)?
        .ok_or_else(|| ServerError::new(Class::InvalidShardOffset, "the offset is missing"))?;
    let Resources { readers, log, .. } = node.consuming_shard(request.shard_id)?;
    // Check the id before the shard, as upstream servers do. `create` checks it again.
    readers.check_free(&request.reader_id).await?;
    let start = Offset::start(Some(offset), &**log, request.shard_id).await?;
    let reader = NewReader {
        id: request.reader_id.clone(),
        stream: request.stream_name.clone(),
        shard: request.shard_id,
        start,
        first_index: match offset {
            Offset::Record(id) if is_exact => id.batch_index,
            _ => 0,
        },
        timeout_ms: request.timeout,
    };
    let create =
        move |node: Access| async move { node.consuming_shard(reader.shard)?.readers.create(reader).await };
    run_detached(node, create).await?;
    Ok(Response::new(wire::CreateShardReaderResponse {
        stream_name: request.stream_name,
        shard_id: request.shard_id,
        shard_offset: request.shard_offset,
        reader_id: request.reader_id,
        timeout: request.timeout,
    }))
}

pub(super) async fn read(
    node: &Access,
    request: Request<wire::ReadShardRequest>,
) -> Result<Response<wire::ReadShardResponse>> {
    let request = request.into_inner();
    let Resources { readers, .. } = node.reader(&request.reader_id).await?;
    let revoked = async {
        // Most polls complete immediately and need not look up their shard.
        tokio::time::sleep(LONG_POLL).await;
        match readers.shard_of(&request.reader_id).await {
            Ok(shard) => node.revoked(move |node| node.consuming_shard(shard).map(drop)).await,
            Err(_) => std::future::pending().await,
        }
    };
    let (received_records, charge) = tokio::select! {
        error = revoked => return Err(error),
        outcome = readers.poll(&request.reader_id, request.max_records) => outcome.map_err(wrong_node)?,
        // A poll may wait a long time. An empty response loses nothing.
        () = node.stop.cancelled() => (Vec::new(), None),
    };
    let mut response = Response::new(wire::ReadShardResponse { received_records });
    if let Some(charge) = charge {
        charge_response(&mut response, charge);
    }
    Ok(response)
}

pub(super) async fn list(
    node: &Access,
    _: wire::ListShardReadersRequest,
) -> Result<wire::ListShardReadersResponse> {
    node.cluster()?;
    Ok(wire::ListShardReadersResponse { reader_id: node.visible_readers().await? })
}

pub(super) async fn delete(node: &Access, request: wire::DeleteShardReaderRequest) -> Result<()> {
    check_name(Class::InvalidReaderId, &request.reader_id)?;
    let delete = move |node: Access| async move {
        node.reader(&request.reader_id).await?.readers.delete(&request.reader_id).await
    };
    run_detached(node, delete).await.map_err(wrong_node)
}

/// Replaces a `WrongServer` error with the upstream text.
fn wrong_node(error: ServerError) -> ServerError {
    match error.class() {
        Some(Class::WrongServer) => placement::wrong_node(Kind::ShardReader),
        _ => error,
    }
}
