//! Streaming reads: cursors over one or several shards, feeding one response stream.

use super::range::ShardRange;
use crate::error::{Result, ServerError};
use crate::limits::{Budget, Charge, Unsent};
use futures::future::select_all;
use hstream_records::cursor::{Cursor, Step};
use hstream_records::received::{received, received_bytes};
use hstream_records::{MAX_ID_BYTES, MAX_MESSAGE_BYTES, read_bytes};
use hstream_store::{LogStore, ReadLimits, ShardId, StoredBatch};
use hstreamdb_proto::api::{ReceivedRecord, RecordId};
use std::sync::Arc;
use tokio::sync::mpsc;

/// Maximum number of batches in one response.
pub const MAX_BATCHES_PER_MESSAGE: usize = 10;

/// Byte limit of one read, which only the first batch can exceed.
const MAX_READ_BYTES: usize = 1024 * 1024;

/// The channel for a call's responses: messages, followed by `None` on success or by an error.
///
/// If the channel closes without either, the sending task has failed.
pub type Responses<R> = mpsc::Sender<Result<Option<(R, Charge)>>>;

/// The parameters of one streaming read.
#[derive(Debug)]
pub struct ReadPlan {
    /// Shards and their ranges.
    pub shards: Vec<(ShardId, ShardRange)>,
    /// Maximum number of batches in the whole call. 0 means no limit.
    pub max_batches: u64,
    /// Whether the client asked to be notified of gaps.
    pub tell_gaps: bool,
}

/// Executes a read plan and sends its responses.
///
/// The call ends when the plan is complete, the receiver is dropped, an error occurs, or `ended` resolves.
pub async fn run<R: Send>(
    log: Arc<dyn LogStore>,
    plan: ReadPlan,
    memory: Arc<Budget>,
    ended: impl Future<Output = ServerError> + Send,
    responses: Responses<R>,
    respond: impl Fn(Vec<ReceivedRecord>) -> R + Send + Sync,
) {
    let outcome = tokio::select! {
        outcome = feed(&*log, plan, &memory, &responses, respond) => outcome,
        () = responses.closed() => return,
        why = ended => Err(why),
    };
    finish(&responses, outcome).await;
}

/// Sends the outcome of a call. Waits for channel capacity for as long as the connection lasts.
pub(super) async fn finish<R>(responses: &Responses<R>, outcome: Result<()>) {
    // The receiver may have been dropped.
    let _ = responses.send(outcome.map(|()| None)).await;
}

async fn feed<R: Send>(
    log: &dyn LogStore,
    plan: ReadPlan,
    memory: &Arc<Budget>,
    responses: &Responses<R>,
    respond: impl Fn(Vec<ReceivedRecord>) -> R + Send + Sync,
) -> Result<()> {
    let mut left = if plan.max_batches == 0 { u64::MAX } else { plan.max_batches };
    let mut cursors = Vec::with_capacity(plan.shards.len());
    for (shard, range) in plan.shards {
        cursors.push(Cursor::open(log, shard, range.start, range.end)?);
    }
    let unsent = Arc::new(Unsent::default());
    while !cursors.is_empty() && left > 0 {
        let mut idle = true;
        let mut position = 0;
        while position < cursors.len() {
            let max_batches = usize::try_from(left).unwrap_or(usize::MAX).min(MAX_BATCHES_PER_MESSAGE);
            let Some(allowance) = memory.allowance(&unsent) else {
                unsent.drained().await;
                continue;
            };
            let limits = ReadLimits { max_batches, max_bytes: allowance.min(MAX_READ_BYTES) };
            let turn = memory.reserve(read_bytes()).await;
            log.prefetch(&mut cursors.iter().skip(position).map(Cursor::position), limits);
            let Some(cursor) = cursors.get_mut(position) else { break };
            match cursor.step(log, limits).await? {
                Step::Done => {
                    cursors.swap_remove(position);
                    continue;
                }
                Step::AtTail => {}
                Step::Batches(batches) => {
                    idle = false;
                    let charge = memory.charge_call(&unsent, batches.iter().map(received_bytes).sum());
                    drop(turn);
                    if plan.tell_gaps
                        && let Some(ids) = cursor.gap_ids()
                        && !tell(
                            responses,
                            memory.charge_call(&unsent, ids.len() * MAX_ID_BYTES),
                            &respond,
                            ids,
                        )
                        .await
                    {
                        return Ok(());
                    }
                    left = left.saturating_sub(batches.len() as u64);
                    let shard = cursor.shard;
                    if !send(responses, charge, &respond, shard, batches).await {
                        return Ok(());
                    }
                    if left == 0 {
                        return Ok(());
                    }
                }
            }
            position += 1;
        }
        if idle && !cursors.is_empty() {
            let waits = cursors.iter_mut().map(|cursor| Box::pin(cursor.wait()));
            select_all(waits).await.0?;
        }
    }
    Ok(())
}

/// Sends a gap as its first and last id, without a batch. Returns false if the receiver is gone.
async fn tell<R: Send>(
    responses: &Responses<R>,
    charge: Charge,
    respond: &(impl Fn(Vec<ReceivedRecord>) -> R + Sync),
    ids: [RecordId; 2],
) -> bool {
    let message = respond(vec![ReceivedRecord { record_ids: ids.to_vec(), record: None }]);
    responses.send(Ok(Some((message, charge)))).await.is_ok()
}

/// Sends batches in as many responses as their size requires. Returns false if the receiver is gone.
async fn send<R: Send>(
    responses: &Responses<R>,
    mut charge: Charge,
    respond: &(impl Fn(Vec<ReceivedRecord>) -> R + Sync),
    shard: ShardId,
    batches: Vec<StoredBatch>,
) -> bool {
    let mut message = Vec::new();
    let mut size = 0;
    for batch in batches {
        let bytes = received_bytes(&batch);
        if !message.is_empty() && size + bytes > MAX_MESSAGE_BYTES {
            let charge = charge.split(size);
            if responses.send(Ok(Some((respond(std::mem::take(&mut message)), charge)))).await.is_err() {
                return false;
            }
            size = 0;
        }
        size += bytes;
        message.extend(received(shard, &batch));
    }
    if message.is_empty() {
        return true;
    }
    responses.send(Ok(Some((respond(message), charge)))).await.is_ok()
}
