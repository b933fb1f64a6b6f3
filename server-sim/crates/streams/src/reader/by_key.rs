//! Reads the records of one key from a finite range of a shard, with client-driven flow control.

use super::feed::{Responses, finish};
use super::range::{Offset, ShardRange};
use crate::error::{Class, Result, ServerError};
use crate::limits::Budget;
use crate::stream::Stream;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use hstream_records::cursor::{Cursor, Step};
use hstream_records::decoder::{content, envelope};
use hstream_records::{MAX_ID_BYTES, MAX_MESSAGE_BYTES};
use hstream_store::memory::scaled;
use hstream_store::{LogStore, ReadLimits, ShardId, StoredBatch};
use hstreamdb_proto::api::{HStreamRecord, ReadStreamByKeyRequest, ReadStreamByKeyResponse, RecordId};
use hstreamdb_proto::batch::split_readable;
use prost::Message as _;
use std::collections::VecDeque;
use std::sync::Arc;
use tonic::Status;

/// Limits of one read from the log.
const READ_LIMITS: ReadLimits = ReadLimits { max_batches: 32, max_bytes: MAX_MESSAGE_BYTES };

/// Serves one read by key. `find` resolves the stream name.
///
/// The call ends when the range is exhausted, the client closes it, an error occurs, or `ended` resolves.
pub async fn run(
    log: Arc<dyn LogStore>,
    find: impl FnOnce(String) -> BoxFuture<'static, Result<Arc<Stream>>> + Send,
    memory: Arc<Budget>,
    tell_gaps: bool,
    requests: impl futures::Stream<Item = Result<ReadStreamByKeyRequest, Status>> + Send + Unpin,
    ended: impl Future<Output = ServerError> + Send,
    responses: Responses<ReadStreamByKeyResponse>,
) {
    let outcome = tokio::select! {
        outcome = serve(&*log, find, &memory, tell_gaps, requests, &responses) => outcome,
        () = responses.closed() => return,
        why = ended => Err(why),
    };
    finish(&responses, outcome).await;
}

async fn serve(
    log: &dyn LogStore,
    find: impl FnOnce(String) -> BoxFuture<'static, Result<Arc<Stream>>> + Send,
    memory: &Arc<Budget>,
    tell_gaps: bool,
    mut requests: impl futures::Stream<Item = Result<ReadStreamByKeyRequest, Status>> + Send + Unpin,
    responses: &Responses<ReadStreamByKeyResponse>,
) -> Result<()> {
    let Some(first) = next(&mut requests).await? else {
        return Err(ServerError::new(Class::StreamReadClose, "the call was closed before its first message"));
    };
    let stream = find(first.stream_name.clone()).await?;
    let shard = stream
        .shard_of_key(&first.key)
        .ok_or_else(|| ServerError::new(Class::ShardNotFound, first.key.clone()))?
        .id;
    let from = Offset::of_shard(first.from)?;
    // By default, the read ends at the current tail.
    let until = Offset::of_shard(first.until)?.unwrap_or(Offset::Latest);
    let range = ShardRange::resolve(log, shard, from, Some(until)).await?;
    let mut cursor = Cursor::open(log, shard, range.start, range.end)?;
    let mut credit = first.read_record_count;
    // Batches are unpacked one at a time, because their content may be large.
    let mut ahead: VecDeque<StoredBatch> = VecDeque::new();
    let mut found: VecDeque<(RecordId, HStreamRecord)> = VecDeque::new();
    loop {
        if found.is_empty() {
            // Keep searching without credit, because reaching the end of the range ends the call. Also watch
            // for the client closing it.
            let step = tokio::select! {
                biased;
                message = next(&mut requests), if credit == 0 => match message? {
                    Some(more) => {
                        credit = more.read_record_count;
                        continue;
                    }
                    None => return Ok(()),
                },
                step = search(log, &mut cursor, &mut ahead) => step?,
            };
            match step {
                Step::Done => return Ok(()),
                Step::Batches(batches) => {
                    // Report a gap only after a real cursor step, not after a step that only unpacks.
                    if tell_gaps
                        && ahead.is_empty()
                        && let Some(ids) = cursor.gap_ids()
                    {
                        let message =
                            ReadStreamByKeyResponse { record_ids: ids.to_vec(), ..Default::default() };
                        let charge = memory.reserve(ids.len() * MAX_ID_BYTES).await;
                        if responses.send(Ok(Some((message, charge)))).await.is_err() {
                            return Ok(());
                        }
                    }
                    ahead.extend(batches);
                    if let Some(batch) = ahead.pop_front() {
                        matching(shard, batch, &first.key, &mut found);
                    }
                }
                Step::AtTail => tokio::select! {
                    moved = cursor.wait() => moved?,
                    message = next(&mut requests) => match message? {
                        Some(more) => credit = credit.saturating_add(more.read_record_count),
                        None => return Ok(()),
                    },
                },
            }
        } else if credit == 0 {
            match next(&mut requests).await? {
                Some(more) => credit = credit.saturating_add(more.read_record_count),
                None => return Ok(()),
            }
        } else {
            let response = cut(&mut found, credit);
            credit = credit.saturating_sub(response.record_ids.len() as u64);
            let charge = memory.reserve(response.encoded_len()).await;
            if responses.send(Ok(Some((response, charge)))).await.is_err() {
                return Ok(());
            }
        }
    }
}

/// Reads more batches, unless some are still waiting to be unpacked.
async fn search(log: &dyn LogStore, cursor: &mut Cursor, ahead: &mut VecDeque<StoredBatch>) -> Result<Step> {
    if ahead.is_empty() {
        let limits = ReadLimits { max_bytes: scaled(READ_LIMITS.max_bytes), ..READ_LIMITS };
        return Ok(cursor.step(log, limits).await?);
    }
    // Unpacking is CPU-intensive, so yield between batches.
    tokio::task::yield_now().await;
    Ok(Step::Batches(Vec::new()))
}

async fn next(
    requests: &mut (impl futures::Stream<Item = Result<ReadStreamByKeyRequest, Status>> + Unpin),
) -> Result<Option<ReadStreamByKeyRequest>> {
    requests
        .next()
        .await
        .transpose()
        .map_err(|status| ServerError::new(Class::StreamReadError, status.message()))
}

/// Takes as many records as credit and message size allow, at least one.
fn cut(found: &mut VecDeque<(RecordId, HStreamRecord)>, credit: u64) -> ReadStreamByKeyResponse {
    let mut response = ReadStreamByKeyResponse::default();
    let mut size = 0;
    while (response.record_ids.len() as u64) < credit {
        let Some((id, record)) = found.pop_front() else { break };
        let bytes = record.encoded_len() + MAX_ID_BYTES + 16;
        if !response.record_ids.is_empty() && size + bytes > MAX_MESSAGE_BYTES {
            found.push_front((id, record));
            break;
        }
        size += bytes;
        response.record_ids.push(id);
        response.received_records.push(record);
    }
    response
}

/// Collects the records of a batch that have the key.
///
/// Undecodable data is logged and skipped. Otherwise one malformed batch would break reads of every key in
/// its shard.
fn matching(shard: ShardId, batch: StoredBatch, key: &str, found: &mut VecDeque<(RecordId, HStreamRecord)>) {
    let lsn = batch.lsn;
    let unreadable = match envelope(&batch).and_then(|batch| content(&batch)) {
        Ok(content) => {
            let (records, malformed) = split_readable(&content);
            let mut unreadable = malformed.map(|error| error.to_string());
            for (batch_index, bytes) in (0..batch.records).zip(records) {
                match HStreamRecord::decode(bytes) {
                    Ok(record) => {
                        if record.header.as_ref().map_or("", |header| header.key.as_str()) == key {
                            found.push_back((
                                RecordId { shard_id: shard, batch_id: lsn, batch_index },
                                record,
                            ));
                        }
                    }
                    Err(error) => unreadable = Some(format!("record {batch_index}: {error}")),
                }
            }
            unreadable
        }
        Err(reason) => Some(reason),
    };
    if let Some(reason) = unreadable {
        tracing::warn!(shard, lsn, reason, "a read by key skips undecodable records of a batch");
    }
}
