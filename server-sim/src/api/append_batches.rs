//! The `AppendBatches` RPC: appends batches to several shards in one call, for producers with small batches.

use super::append::malformed;
use super::capabilities::with_capabilities;
use crate::error::{Class, Result, ServerError};
use crate::node::access::Access;
use crate::node::append::append;
use crate::store::ProducerStamp;
use futures::stream::{BoxStream, FuturesUnordered, StreamExt as _};
use hstream_streams::status::status;
use hstreamdb_proto::extension::{
    AppendBatchesRequest, AppendBatchesResponse, AppendOutcome, MAX_BATCHES, ShardBatch,
};
use tonic::{Request, Response, Status};

/// Maximum outcomes per response message. An error text takes up to 4 KiB, and clients accept messages of up
/// to 4 MiB.
const MAX_OUTCOMES_PER_MESSAGE: usize = 256;

pub(super) type Outcomes = BoxStream<'static, Result<AppendBatchesResponse, Status>>;

/// Appends all batches concurrently. Outcomes that are ready together share a message; none waits for a
/// slower append.
pub(super) fn append_batches(
    node: &Access,
    request: Request<AppendBatchesRequest>,
) -> Result<Response<Outcomes>> {
    let AppendBatchesRequest { batches } = request.into_inner();
    if batches.len() > MAX_BATCHES {
        let text = format!("{} batches in one call; this server takes at most {MAX_BATCHES}", batches.len());
        return Err(ServerError::new(Class::InvalidRequest, text));
    }
    let appended = |(index, batch): (u32, ShardBatch)| {
        let node = node.clone();
        async move { outcome(&node, index, batch).await }
    };
    let outcomes: FuturesUnordered<_> = (0..).zip(batches).map(appended).collect();
    let answer = outcomes
        .ready_chunks(MAX_OUTCOMES_PER_MESSAGE)
        .map(|outcomes| Ok(AppendBatchesResponse { outcomes }));
    Ok(with_capabilities(Response::new(answer.boxed())))
}

async fn outcome(node: &Access, index: u32, batch: ShardBatch) -> AppendOutcome {
    let producer = stamp(&batch);
    match append(node, batch.shard_id, Some(batch.records), producer).await {
        Ok(appended) => AppendOutcome {
            batch: index,
            batch_id: appended.lsn,
            records: appended.records,
            is_repeat: appended.repeat,
            ..Default::default()
        },
        Err(error) => {
            let status = status(error);
            let (code, message) = (status.code() as i32, status.message().to_owned());
            AppendOutcome { batch: index, code, message, ..Default::default() }
        }
    }
}

/// Reads the producer stamp of a batch. Returns `None` if the batch has no producer id.
fn stamp(batch: &ShardBatch) -> Result<Option<ProducerStamp>> {
    if batch.producer_id.is_empty() {
        return Ok(None);
    }
    let id = <[u8; 16]>::try_from(&batch.producer_id[..]).map(u128::from_be_bytes).ok().filter(|id| *id != 0);
    let id = id.ok_or_else(|| malformed("the id must be 16 bytes, not all zero"))?;
    Ok(Some(ProducerStamp { id, epoch: batch.epoch, sequence: batch.sequence }))
}
