//! The RPCs `AppendBatches` and `AppendAnnotated`, which append batches to several shards in one call.

use super::append::malformed;
use super::capabilities::with_capabilities;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::append;
use crate::store::{Appended, ProducerStamp};
use futures::stream::{BoxStream, FuturesUnordered, StreamExt as _};
use hstream_streams::idempotency::AnnotatedAppend;
use hstream_streams::status::status;
use hstreamdb_proto::extension::{
    AnnotatedBatch, AnnotatedOutcome, AppendAnnotatedRequest, AppendAnnotatedResponse, AppendBatchesRequest,
    AppendBatchesResponse, AppendOutcome, MAX_BATCHES, ShardBatch,
};
use tonic::{Request, Response, Status};

/// Maximum outcomes per response message. An error text takes up to 4 KiB, and clients accept messages of up
/// to 4 MiB.
const MAX_OUTCOMES_PER_MESSAGE: usize = 256;
/// The same for outcomes that can list 72 KiB of duplicates.
const MAX_ANNOTATED_PER_MESSAGE: usize = 32;

type Responses<R> = Result<Response<BoxStream<'static, Result<R, Status>>>>;

pub(super) fn append_batches(
    node: &Access,
    request: Request<AppendBatchesRequest>,
) -> Responses<AppendBatchesResponse> {
    let append = |node: Access, index, batch: ShardBatch| async move {
        let producer = stamp(&batch);
        outcome(index, append::append(&node, batch.shard_id, Some(batch.records), producer).await)
    };
    respond(node, request.into_inner().batches, append, MAX_OUTCOMES_PER_MESSAGE, |outcomes| {
        AppendBatchesResponse { outcomes }
    })
}

pub(super) fn append_annotated(
    node: &Access,
    request: Request<AppendAnnotatedRequest>,
) -> Responses<AppendAnnotatedResponse> {
    let append = |node: Access, index, AnnotatedBatch { batch, skipped_sequences }| async move {
        let batch = batch.unwrap_or_default();
        let producer = stamp(&batch);
        let appended = append::append_annotated(
            &node,
            batch.shard_id,
            batch.records.clone(),
            producer,
            skipped_sequences,
        )
        .await;
        let warning = match appended {
            Ok(AnnotatedAppend::Stored(_)) => {
                append::key_expiry_warning(&node, batch.shard_id, batch.records)
            }
            _ => None,
        };
        let (outcome, duplicates, refused) = match appended {
            Ok(AnnotatedAppend::Stored(appended)) => (outcome(index, Ok(appended)), vec![], vec![]),
            Ok(AnnotatedAppend::Duplicates(found)) => {
                (AppendOutcome { batch: index, ..Default::default() }, found, vec![])
            }
            Ok(AnnotatedAppend::Refused(error, refused)) => (outcome(index, Err(error)), vec![], refused),
            Err(error) => (outcome(index, Err(error)), vec![], vec![]),
        };
        AnnotatedOutcome { outcome: Some(outcome), duplicates, refused, warning }
    };
    respond(node, request.into_inner().batches, append, MAX_ANNOTATED_PER_MESSAGE, |outcomes| {
        AppendAnnotatedResponse { outcomes }
    })
}

/// Appends all batches concurrently. Outcomes that are ready together share a message; none waits for a
/// slower append.
fn respond<B, F: Future<Output: Send> + Send + 'static, R: 'static>(
    node: &Access,
    batches: Vec<B>,
    append: impl Fn(Access, u32, B) -> F,
    max_per_message: usize,
    message: fn(Vec<F::Output>) -> R,
) -> Responses<R> {
    if batches.len() > MAX_BATCHES {
        let text = format!("{} batches in one call; this server takes at most {MAX_BATCHES}", batches.len());
        return Err(ServerError::new(Class::InvalidRequest, text));
    }
    let outcomes: FuturesUnordered<_> =
        (0..).zip(batches).map(|(index, batch)| append(node.clone(), index, batch)).collect();
    Ok(with_capabilities(Response::new(outcomes.ready_chunks(max_per_message).map(message).map(Ok).boxed())))
}

fn outcome(index: u32, appended: Result<Appended>) -> AppendOutcome {
    match appended {
        Ok(appended) => AppendOutcome {
            batch: index,
            batch_id: appended.lsn,
            records: appended.records,
            is_repeat: appended.repeat,
            ..Default::default()
        },
        Err(error) => {
            let status = status(error);
            let code = status.code() as i32;
            let message = status.message().to_owned();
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
