//! Reads and adapts the metadata of a backup.

use crate::cluster::bootstrap::CLUSTER_RECORD_KEY;
use crate::store::{MetaStore, ShardId, StoreError};
use crate::stream::{Stream, stored_stream, with_replication_factor};
use bytes::Bytes;
use std::collections::HashSet;

/// Adapts a metadata value of an embedded store to a NATS store in which every shard has `replicas` replicas.
pub(super) fn adapt_to_nats(key: &str, value: Bytes, replicas: u32) -> Option<Bytes> {
    // The nodes initialise a new cluster, which may have another name.
    (key != CLUSTER_RECORD_KEY).then(|| with_replication_factor(key, &value, replicas).unwrap_or(value))
}

/// Returns the sorted names of the streams that have one of these shards, including hidden and archived streams.
pub(super) async fn streams_with(
    meta: &dyn MetaStore,
    shards: &[ShardId],
) -> Result<Vec<String>, StoreError> {
    let shards: HashSet<&ShardId> = shards.iter().collect();
    let is_affected = |stream: &Stream| stream.shards.iter().any(|shard| shards.contains(&shard.id));
    let entries = meta.list("").await?;
    let streams = entries.iter().filter_map(|(key, found)| stored_stream(key, &found.value));
    let mut names: Vec<String> = streams.filter(is_affected).map(|stream| stream.name).collect();
    names.sort_unstable();
    names.dedup();
    Ok(names)
}
