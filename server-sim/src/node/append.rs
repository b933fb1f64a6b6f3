//! Appends of callers: the hot path.

use super::resources::Resources;
use crate::auth::Right;
use crate::error::{Class, Result, ServerError};
use crate::node::access::{Access, no_shard};
use crate::node::context::NodeContext;
use crate::records::{ID_BYTES, MESSAGE_BYTES};
use crate::store::{Appended, LogStore, NewBatch, ProducerStamp, ShardId, StampError, StoreError};
use bytes::Bytes;
use hstreamdb_proto::api::BatchedRecord;
use prost::Message as _;
use serde_json::Value;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// How long a batch that overtook its predecessors waits for them.
const MAX_PARKED: Duration = Duration::from_secs(2);
/// Appends that take no longer do not ask whether this node reaches its store.
const SLOW_APPEND: Duration = Duration::from_millis(500);
/// A node without a lease may have one again in a moment, as after a pause; then its clients need not go elsewhere.
const LEASE_GRACE: Duration = Duration::from_millis(200);

/// Appends one batch for a caller, however it came, and counts that.
///
/// # Errors
/// What is wrong with the batch or its stamp; what the store reports. The text says if it may be stored all the same.
pub(crate) async fn append(
    node: &Access,
    shard: ShardId,
    records: Option<Bytes>,
    producer: Result<Option<ProducerStamp>>,
) -> Result<Appended> {
    let arrived = Instant::now();
    node.stats.append_calls().add([1]);
    let outcome = match producer {
        Ok(producer) => append_now(node, shard, records, producer).await,
        Err(error) => Err(error),
    };
    node.stats.append_request_latency().record(arrived.elapsed());
    outcome
}

async fn append_now(
    node: &Access,
    shard: ShardId,
    records: Option<Bytes>,
    producer: Option<ProducerStamp>,
) -> Result<Appended> {
    let Resources { log, .. } = node.shard(Right::Write, shard)?;
    // What is wrong with the batch itself is said first, as published servers do: it is final, a missing shard is tried again.
    match check(node, records) {
        Ok((bytes, records)) => store(node, &**log, shard, NewBatch { bytes, records, producer }).await,
        Err(error) => {
            if let Some(counters) = node.stats.taking(shard) {
                counters.append(None);
            }
            Err(error)
        }
    }
}

/// The batch as it will be stored, and how many records it claims.
fn check(node: &Access, bytes: Option<Bytes>) -> Result<(Bytes, u32)> {
    let empty = || ServerError::new(Class::EmptyBatchedRecord, Value::Null);
    let bytes = bytes.ok_or_else(empty)?;
    let batch = BatchedRecord::decode(bytes.clone()).map_err(|error| {
        ServerError::new(Class::InvalidRequest, format!("records is no BatchedRecord: {error}"))
    })?;
    if batch.batch_size == 0 || batch.payload.is_empty() {
        return Err(empty());
    }
    if bytes.len() > node.config.max_record_size as usize {
        return Err(ServerError::new(Class::InvalidRecordSize, bytes.len()));
    }
    // The number is the client's claim, and every answer that names the batch grows with it.
    let max_records = MESSAGE_BYTES.saturating_sub(bytes.len()) / ID_BYTES;
    if batch.batch_size as usize > max_records.max(1) {
        return Err(ServerError::new(
            Class::InvalidRequest,
            format!(
                "batchSize is {}, but a batch of {} bytes may hold at most {max_records} records, because their ids must fit into one message",
                batch.batch_size,
                bytes.len()
            ),
        ));
    }
    Ok((bytes, batch.batch_size))
}

async fn store(node: &Access, log: &dyn LogStore, shard: ShardId, batch: NewBatch) -> Result<Appended> {
    let deadline = Instant::now() + MAX_PARKED;
    let mut parked = None;
    if node.is_isolated() {
        tokio::time::sleep(LEASE_GRACE).await;
        if node.is_isolated() {
            let text =
                "this node does not reach its store and another one does; nothing was stored, go on there";
            return Err(ServerError::new(Class::ServerNotAvailable, text));
        }
    }
    let mut tail = log.watch_tail(shard).map_err(|error| refusal(shard, error))?;
    loop {
        // What is appended from here on wakes the wait below.
        tail.latest();
        let error = match append_here(node, log, shard, batch.clone()).await {
            Ok(appended) => return Ok(appended),
            Err(error) => error,
        };
        if !matches!(error, StoreError::Stamp(StampError::Gap { .. })) {
            return Err(refusal(shard, error));
        }
        if parked.is_none() {
            parked = node.parked_appends.try_acquire().ok();
        }
        // Without room to park, or after waiting long enough, the client has to send the missing ones first.
        if parked.is_none() || !matches!(timeout_at(deadline, tail.moved()).await, Ok(Ok(()))) {
            return Err(refusal(shard, error));
        }
    }
}

/// Appends for as long as that has a chance. What has a stamp need not wait for a store that other nodes reach: sent again
/// through them it is stored once.
async fn append_here(
    node: &NodeContext,
    log: &dyn LogStore,
    shard: ShardId,
    batch: NewBatch,
) -> Result<Appended, StoreError> {
    let stamped = batch.producer.is_some();
    let mut append = log.append(shard, batch);
    if !stamped {
        return append.await;
    }
    if let Ok(appended) = timeout(SLOW_APPEND, &mut append).await {
        return appended;
    }
    tokio::select! {
        biased;
        appended = append => appended,
        () = node.isolated(LEASE_GRACE) => {
            let text = "this node does not reach it and another one does; go on there, the batch may have been stored";
            Err(StoreError::Unreachable(text.into()))
        }
    }
}

fn refusal(shard: ShardId, error: StoreError) -> ServerError {
    match error {
        StoreError::ShardNotFound(_) => no_shard(shard),
        other => other.into(),
    }
}
