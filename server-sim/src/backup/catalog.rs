//! Reads and adapts the metadata of a backup.

use crate::cluster::bootstrap::CLUSTER_RECORD_KEY;
use crate::store::ShardId;
use crate::store::jetstream::backup::Restore;
use crate::stream::{stored_stream, with_replication_factor};
use bytes::Bytes;
use std::collections::BTreeSet;

/// Adapts a metadata value of an embedded store to a NATS store in which every shard has `replicas` replicas.
pub(super) fn adapt_to_nats(key: &str, value: Bytes, replicas: u32) -> Option<Bytes> {
    // The nodes initialise a new cluster, which may have another name.
    (key != CLUSTER_RECORD_KEY).then(|| with_replication_factor(key, &value, replicas).unwrap_or(value))
}

/// Returns the sorted names of the streams that have one of these shards, including hidden and archived streams. A
/// shard of no stream appears with its id.
pub(super) fn streams_with<'a>(
    metadata: impl IntoIterator<Item = (&'a String, &'a Bytes)>,
    shards: &BTreeSet<ShardId>,
) -> Vec<String> {
    if shards.is_empty() {
        return Vec::new();
    }
    let mut names = BTreeSet::new();
    let mut unnamed = shards.clone();
    for stream in metadata.into_iter().filter_map(|(key, value)| stored_stream(key, value)) {
        for shard in stream.shards.iter().filter(|shard| shards.contains(&shard.id)) {
            unnamed.remove(&shard.id);
            names.insert(stream.name.clone());
        }
    }
    names.into_iter().chain(unnamed.into_iter().map(|shard| format!("(shard {shard})"))).collect()
}

/// Returns the names of the streams of which a backup lacks records.
pub(super) fn incomplete_streams(backup: &Restore) -> Vec<String> {
    let mut names = backup.incomplete_streams().to_vec();
    let shards = backup.incomplete_shards();
    if !shards.is_empty() {
        // Without the metadata, the shards appear with their ids.
        let metadata = backup.metadata().unwrap_or_default();
        names.extend(streams_with(metadata.iter().map(|(key, value)| (key, value)), &shards));
        names.sort_unstable();
        names.dedup();
    }
    names
}
