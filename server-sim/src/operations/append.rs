//! The append hot path, shared by gRPC, REST and SQL.

use super::full_table;
use crate::audit::{self, Entry};
use crate::auth::Right;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::{Access, no_shard};
use crate::node_state::context::NodeContext;
use crate::node_state::resources::Resources;
use crate::records::{MAX_ID_BYTES, MAX_MESSAGE_BYTES};
use crate::store::{Appended, LogStore, NewBatch, ProducerStamp, ShardId, StoreError};
use bytes::Bytes;
use futures::{FutureExt as _, TryFutureExt as _};
use hstream_store::condition::Priority;
use hstream_streams::idempotency::{AnnotatedAppend, Placed};
use hstreamdb_proto::annotations::BatchAnnotations;
use hstreamdb_proto::api::BatchedRecord;
use prost::Message as _;
use serde_json::Value;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// Maximum time that an out-of-order batch waits for its predecessors.
const MAX_PARKED: Duration = Duration::from_secs(2);
/// An append that takes longer than this starts checking whether the node is isolated from the store.
const SLOW_APPEND: Duration = Duration::from_millis(500);
/// Time to wait for a lost lease to return, as it may after a stall, before clients are sent to another node.
const LEASE_GRACE: Duration = Duration::from_millis(200);

/// Appends one batch for a caller and records the statistics.
///
/// # Errors
/// Fails if the batch or its stamp is invalid, and on store errors. The message says whether the batch may
/// have been stored.
pub(crate) async fn append(
    node: &Access,
    shard: ShardId,
    records: Option<Bytes>,
    producer: Result<Option<ProducerStamp>>,
) -> Result<Appended> {
    timed(node, async {
        let (Resources { log, .. }, batch, entry) = admit(node, shard, records, producer?, false).await?;
        let attempt = || log.append(shard, batch.clone()).err_into();
        entry.finish_here(store(node, &**log, shard, batch.producer.is_some(), attempt).await)
    })
    .await
}

/// Like [`append`], for the rows of a statement, which may use a share of the store's reserve.
pub(crate) async fn append_rows(
    node: &Access,
    shard: ShardId,
    records: Bytes,
    priority: Priority,
) -> Result<Appended> {
    timed(node, async {
        let (Resources { log, .. }, batch, entry) = admit(node, shard, Some(records), None, false).await?;
        let attempt = || log.append_if(shard, batch.clone(), priority.into()).err_into();
        entry.finish_here(store(node, &**log, shard, false, attempt).await)
    })
    .await
}

/// Like [`append`], for a batch that may have annotations.
pub(crate) async fn append_annotated(
    node: &Access,
    shard: ShardId,
    records: Bytes,
    producer: Result<Option<ProducerStamp>>,
    skipped_sequences: u32,
) -> Result<AnnotatedAppend> {
    timed(node, async {
        let (Resources { log, streams, .. }, batch, entry) =
            admit(node, shard, Some(records), producer?, true).await?;
        let attempt = || streams.append_annotated(&**log, shard, batch.clone(), skipped_sequences).boxed();
        entry.finish_here(store(node, &**log, shard, batch.producer.is_some(), attempt).await)
    })
    .await
}

/// Returns a warning if the stream forgets an idempotency key of a stored batch before its record is due.
pub(crate) fn key_expiry_warning(node: &Access, shard: ShardId, records: Bytes) -> Option<String> {
    let annotations = BatchAnnotations::decode(records).ok().filter(|found| !found.due_ms.is_empty())?;
    let streams = &node.as_server().streams;
    streams.key_expiry_warning(&*streams.by_shard(shard)?, annotations.digests(), &annotations.due_ms)
}

/// Like [`append`], for a batch that the server has built. Omits its duplicates, and returns the outcome of each
/// record.
pub(crate) async fn append_built(
    node: &Access,
    shard: ShardId,
    batch: NewBatch,
    annotations: BatchAnnotations,
) -> Result<Vec<Placed>> {
    timed(node, async {
        let (Resources { log, streams, .. }, batch, entry) =
            admit(node, shard, Some(batch.bytes), None, false).await?;
        let attempt = || streams.append_built(&**log, shard, batch.clone(), annotations.clone()).boxed();
        entry.finish_here(store(node, &**log, shard, false, attempt).await)
    })
    .await
}

fn timed<T>(node: &Access, append: impl Future<Output = T>) -> impl Future<Output = T> {
    let arrived = Instant::now();
    node.stats.append_calls().add([1]);
    append.inspect(move |_| node.stats.append_request_latency().record(arrived.elapsed()))
}

/// Checks the caller's right, the stamp and the batch, and begins the entry for the audit log.
async fn admit(
    node: &Access,
    shard: ShardId,
    records: Option<Bytes>,
    producer: Option<ProducerStamp>,
    may_have_annotations: bool,
) -> Result<(&Resources, NewBatch, Entry)> {
    let resources @ Resources { streams, producers, .. } =
        node.shard(Right::Write, shard).inspect_err(|error| audit::appends::refused(node, shard, error))?;
    if let Some(stamp) = &producer {
        let stream = || streams.by_shard(shard).map(|stream| stream.id.0).ok_or_else(|| no_shard(shard));
        producers.admit(shard, stamp, stream).await?;
    }
    // Report an invalid batch before a missing shard, as upstream servers do: clients retry only the latter.
    match check(node, records, may_have_annotations) {
        Ok((bytes, records)) => {
            let entry = if audit::appends::is_table_shard(node, shard) {
                Box::pin(full_table::check_append(node, shard, &bytes)).await?;
                audit::appends::begin(node, shard, &bytes).await
            } else {
                Entry::begin(node, None)
            };
            Ok((resources, NewBatch { bytes, records, producer }, entry))
        }
        Err(error) => {
            if let Some(counters) = node.stats.taking(shard) {
                counters.append(None);
            }
            Err(error)
        }
    }
}

/// Validates a batch. Returns its bytes and its declared record count.
fn check(node: &Access, bytes: Option<Bytes>, may_have_annotations: bool) -> Result<(Bytes, u32)> {
    let empty = || ServerError::new(Class::EmptyBatchedRecord, Value::Null);
    let bytes = bytes.ok_or_else(empty)?;
    let batch = BatchedRecord::decode(bytes.clone()).map_err(|error| {
        ServerError::new(Class::InvalidRequest, format!("records is not a BatchedRecord: {error}"))
    })?;
    if batch.batch_size == 0 || batch.payload.is_empty() {
        return Err(empty());
    }
    if bytes.len() > node.config.max_record_size as usize {
        return Err(ServerError::new(Class::InvalidRecordSize, bytes.len()));
    }
    if !may_have_annotations && BatchAnnotations::decode(&bytes[..]).is_ok_and(|found| !found.is_empty()) {
        let text = "a batch with idempotency keys or delivery times needs the call AppendAnnotated";
        return Err(ServerError::new(Class::InvalidRequest, text));
    }
    // The count is unverified, and every response about the batch grows with it.
    let max_records = MAX_MESSAGE_BYTES.saturating_sub(bytes.len()) / MAX_ID_BYTES;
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

/// Repeats `attempt` while the batch waits for its predecessors.
async fn store<T, F: Future<Output = Result<T>> + Unpin>(
    node: &Access,
    log: &dyn LogStore,
    shard: ShardId,
    is_stamped: bool,
    attempt: impl Fn() -> F,
) -> Result<T> {
    let deadline = Instant::now() + MAX_PARKED;
    let mut parked = None;
    if node.is_isolated() {
        tokio::time::sleep(LEASE_GRACE).await;
        if node.is_isolated() {
            let text =
                "this node does not reach its store but another node does; nothing was stored, retry there";
            return Err(ServerError::new(Class::ServerNotAvailable, text));
        }
    }
    let mut tail = log.watch_tail(shard).map_err(|error| refusal(shard, error.into()))?;
    loop {
        // Mark the tail as seen, so that any later append wakes the wait below.
        tail.latest();
        let error = match append_here(node, is_stamped, attempt()).await {
            Ok(appended) => return Ok(appended),
            Err(error) => error,
        };
        if error.class() != Some(Class::ProducerSequenceGap) {
            return Err(refusal(shard, error));
        }
        if parked.is_none() {
            parked = node.parked_appends.try_acquire().ok();
        }
        // If no slot is free or the wait times out, the client must first resend the missing batches.
        if parked.is_none() || !matches!(timeout_at(deadline, tail.moved()).await, Ok(Ok(()))) {
            return Err(refusal(shard, error));
        }
    }
}

/// Appends a batch, and gives up early if this node becomes isolated from the store. Only stamped batches
/// give up, because a retry through another node is deduplicated.
async fn append_here<T>(
    node: &NodeContext,
    is_stamped: bool,
    mut append: impl Future<Output = Result<T>> + Unpin,
) -> Result<T> {
    if !is_stamped {
        return append.await;
    }
    if let Ok(appended) = timeout(SLOW_APPEND, &mut append).await {
        return appended;
    }
    tokio::select! {
        biased;
        appended = append => appended,
        () = node.isolated(LEASE_GRACE) => {
            let text = "this node does not reach it but another node does; retry there, the batch may have been stored";
            Err(StoreError::Unreachable(text.into()).into())
        }
    }
}

fn refusal(shard: ShardId, error: ServerError) -> ServerError {
    if error.class() == Some(Class::ShardNotFound) { no_shard(shard) } else { error }
}
