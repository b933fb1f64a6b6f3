//! Reads the positions from which a sink would continue, on any node.

use super::generations::due_resets;
use super::offsets::{ALL_STREAMS, key};
use super::pending_states::Offsets;
use hstream_store::{MetaStore, StoreError};
use hstream_streams::stream::holds::Positions;
use hstream_task::checkpoint;

/// Returns the stored positions of the sink whose key prefix is `task`. A stream that will be delivered from its
/// earliest record has none.
///
/// # Errors
/// An error of the store.
pub(crate) async fn stored_positions(meta: &dyn MetaStore, task: &str) -> Result<Positions, StoreError> {
    // A run clears the offsets before it completes a reset, so this order never returns those from before one.
    let mut resets: Vec<String> = due_resets(meta, task).await?.iter().map(|stream| key(stream)).collect();
    if !resets.is_empty() {
        resets.push(key(ALL_STREAMS));
    }
    let stored = checkpoint::list(meta, task, &key("")).await?;
    let kept = stored.iter().filter(|(key, _)| !resets.contains(key));
    Ok(positions_after(kept.filter_map(|(_, text)| serde_json::from_slice(text).ok())))
}

/// Returns the positions that follow the confirmed offsets of several streams.
pub(super) fn positions_after(offsets: impl Iterator<Item = Offsets>) -> Positions {
    offsets.flatten().map(|(shard, reached)| (shard, reached.next())).collect()
}
