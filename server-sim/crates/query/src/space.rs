//! Appends of queries to a store that is almost full.

use futures::future::BoxFuture;
use hstream_store::condition::Priority;
use hstream_store::{Appended, LogStore, NewBatch, ShardId, StoreError};

/// With less room than this, a few steps can fill the store.
pub(crate) const SHORT_BYTES: usize = 64 << 20;

/// Returns the bytes that a shard can still take.
pub(crate) fn room(log: &dyn LogStore, shard: ShardId, priority: Priority) -> usize {
    log.room(shard, priority).and_then(|room| room.try_into().ok()).unwrap_or(usize::MAX)
}

/// Returns a function that appends to a shard. It uses the priority only if the store is short of space now.
pub(crate) fn appender<'a>(
    log: &'a dyn LogStore,
    shard: ShardId,
    priority: Priority,
) -> impl Fn(NewBatch) -> BoxFuture<'a, Result<Appended, StoreError>> {
    let is_short = priority > Priority::Normal && room(log, shard, Priority::Normal) < SHORT_BYTES;
    move |batch| {
        if is_short { log.append_if(shard, batch, priority.into()) } else { log.append(shard, batch) }
    }
}
