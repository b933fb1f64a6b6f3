//! Refuses the appends that could enlarge a full table.

use crate::error::{Code, Result, ServerError};
use crate::node_state::access::Access;
use crate::records::MAX_CONTENT_BYTES;
use crate::store::{ShardId, now_ms};
use bytes::Bytes;
use hstream_query::engine::{ChangeClass, Classifier};
use hstreamdb_proto::api::BatchedRecord;
use hstreamdb_proto::batch::split_exactly;
use hstreamdb_proto::compression::decompress;
use prost::Message as _;
use tokio::sync::Semaphore;

/// The records that are classified together. A batch of rows is refused after the first of them.
const CHUNK_RECORDS: usize = 64;

/// One batch is examined at a time, because no memory budget covers its decompressed records.
static EXAMINING: Semaphore = Semaphore::const_new(1);

/// Admits any batch unless the shard belongs to the own stream of a full table.
///
/// # Errors
/// `RESOURCE_EXHAUSTED`, as for a full disk.
pub(super) async fn check_append(node: &Access, shard: ShardId, batch: &Bytes) -> Result<()> {
    let queries = &node.as_server().queries;
    let Some(table) = queries.context().catalog.read().full_table_of(shard).cloned() else { return Ok(()) };
    // The owner knows of new room before the store does.
    let Some(full) = queries.report_of(&table.id).full else { return Ok(()) };
    let Some(classifier) = queries.context().classifier(&table) else { return Ok(()) };
    let permit = EXAMINING.acquire().await;
    let batch = batch.clone();
    let examined = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        may_grow(&classifier, batch)
    });
    if matches!(examined.await, Ok(Some(false))) {
        return Ok(());
    }
    let text = format!(
        "table {} is full and accepts only deletions, so the change was not stored and not applied: {}",
        table.result.name, full.why
    );
    Err(ServerError::plain(Code::ResourceExhausted, text))
}

/// Returns `None` for a malformed batch.
fn may_grow(classifier: &Classifier, batch: Bytes) -> Option<bool> {
    let batch = BatchedRecord::decode(batch).ok()?;
    let content =
        decompress(batch.compression_type.try_into().ok()?, &batch.payload, MAX_CONTENT_BYTES).ok()?;
    let records = split_exactly(&content, batch.batch_size as usize).ok()?;
    Some(
        records
            .chunks(CHUNK_RECORDS)
            .flat_map(|records| classifier(records, now_ms()))
            .any(ChangeClass::may_grow),
    )
}
