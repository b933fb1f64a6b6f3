//! Reports the offsets that sinks have delivered, to recover from a truncated log.

use super::offsets::key;
use super::pending_states::Offsets;
use hstream_store::{Lsn, MetaStore, ShardId, StoreError};
use hstream_task::checkpoint;

/// Returns the last delivered batch of each shard, for the sink whose key prefix is `task`.
///
/// A starting node passes the result to [`LogStore::outgrow`](hstream_store::LogStore::outgrow).
/// Otherwise, if the log has lost its tail, new records would reuse LSNs that the sink has passed,
/// and the sink would skip them.
///
/// # Errors
/// An error of the store.
pub async fn delivered(meta: &dyn MetaStore, task: &str) -> Result<Vec<(ShardId, Lsn)>, StoreError> {
    let stored = match checkpoint::list(meta, task, &key("")).await {
        // The next run of the sink reports it.
        Err(StoreError::Corrupt(_)) => return Ok(Vec::new()),
        stored => stored?,
    };
    let offsets = stored.iter().filter_map(|(_, text)| serde_json::from_slice::<Offsets>(text).ok());
    Ok(offsets.flatten().map(|(shard, reached)| (shard, reached.lsn)).collect())
}
