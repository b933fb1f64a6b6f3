//! What the sinks of a store have delivered, for a log that may have lost its end.

use super::offsets::key;
use super::pending_states::Offsets;
use hstream_store::{Lsn, MetaStore, ShardId, StoreError};
use hstream_task::checkpoint;

/// The last batch of each shard that the sink has delivered whose task keeps what it has under this prefix.
///
/// For [`LogStore::outgrow`](hstream_store::LogStore::outgrow) when a node starts. If the log has lost its end, new records would get
/// LSNs that the sink is past, and it would never deliver them.
///
/// # Errors
/// What the store reports.
pub async fn delivered(meta: &dyn MetaStore, task: &str) -> Result<Vec<(ShardId, Lsn)>, StoreError> {
    let stored = match checkpoint::list(meta, task, &key("")).await {
        // The next run of the sink reports it.
        Err(StoreError::Corrupt(_)) => return Ok(Vec::new()),
        stored => stored?,
    };
    let offsets = stored.iter().filter_map(|(_, text)| serde_json::from_slice::<Offsets>(text).ok());
    Ok(offsets.flatten().map(|(shard, reached)| (shard, reached.lsn)).collect())
}
