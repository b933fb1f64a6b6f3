//! Streams, their shards, and the catalog that creates, changes and deletes them.

mod catalog;
pub mod holds;
mod ids;
mod index;
mod missing_replicas;
mod name;
mod size_limit;
mod stored;

pub use catalog::ScheduleRefusal;
pub use catalog::{AlteredStream, NewStream, RetentionChange, StreamReaders, StreamStorage, Streams};
pub(crate) use catalog::{MAX_SCHEDULE_MS, due_times};
pub use missing_replicas::{ReplicaWarning, replica_warnings};
pub use name::is_hidden;
pub use name::{check_lookup_id, check_name};
pub use stored::{stored_stream, with_replication_factor};

use crate::error::{Class, Result, ServerError};
use hstream_store::ShardId;
use hstreamdb_proto::partition::key_hash;
use serde::{Deserialize, Serialize};

/// Maximum number of shards per stream, so that one small request cannot create billions.
const MAX_SHARDS: u32 = 10_000;

/// Checks the shard count of a new stream against the limit.
pub fn check_shard_count(count: u32) -> Result<()> {
    if count > MAX_SHARDS {
        let text = format!("shardCount is {count}, at most {MAX_SHARDS} are possible");
        return Err(ServerError::new(Class::InvalidShardCount, text));
    }
    Ok(())
}

/// A stream id. It is never reused, so a stream re-created under the same name has a new id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StreamId(pub u64);

impl std::fmt::Display for StreamId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

/// A shard of a stream and its range of key hashes, inclusive at both ends.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shard {
    /// The shard id: positive, below 2^63 and never reused.
    pub id: ShardId,
    /// The first key hash of the range.
    #[serde(with = "decimal")]
    pub start: u128,
    /// The last key hash of the range.
    #[serde(with = "decimal")]
    pub end: u128,
}

/// The definition of a stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stream {
    /// The stream id.
    pub id: StreamId,
    /// The name, or the former name of an archived stream.
    pub name: String,
    /// The replication factor. The embedded store records it but keeps one replica.
    pub replication_factor: u32,
    /// Records older than this many seconds may be removed; 0 keeps them for ever.
    pub backlog_secs: u32,
    /// Creation time in milliseconds since the Unix epoch.
    pub created_ms: u64,
    /// Shards in key order.
    pub shards: Vec<Shard>,
    /// True if the stream was force-deleted. It then has no name, and only its existing readers can read it.
    pub archived: bool,
}

impl Stream {
    /// Returns the stream's shard with this id.
    pub fn shard(&self, id: ShardId) -> Option<&Shard> {
        self.shards.iter().find(|shard| shard.id == id)
    }

    /// Returns the shard whose range contains a key hash.
    pub fn shard_of(&self, point: u128) -> Option<&Shard> {
        let position = self.shards.partition_point(|shard| shard.end < point);
        self.shards.get(position).filter(|shard| shard.start <= point)
    }

    /// Returns the shard for a partition key.
    pub fn shard_of_key(&self, key: &str) -> Option<&Shard> {
        match &self.shards[..] {
            [only] => Some(only),
            _ => self.shard_of(key_hash(key)),
        }
    }
}

/// 128-bit numbers as decimal text, because JSON readers round large numbers.
mod decimal {
    use serde::{Deserialize as _, Deserializer, Serializer, de::Error as _};

    pub(super) fn serialize<S: Serializer>(value: &u128, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(value)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u128, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstreamdb_proto::partition::even_range;

    #[test]
    fn each_hash_maps_to_the_shard_whose_range_contains_it() {
        for count in [1, 2, 3, 16] {
            let shards = (0..count).map(|position| {
                let (start, end) = even_range(position, count);
                Shard { id: u64::from(position) + 1, start, end }
            });
            let shards: Vec<Shard> = shards.collect();
            let (id, name, archived) = (StreamId(1), "s".to_owned(), false);
            let (replication_factor, backlog_secs, created_ms) = (1, 0, 0);
            let stream = Stream { id, name, replication_factor, backlog_secs, created_ms, shards, archived };
            let ends = stream.shards.iter().flat_map(|shard| [shard.start, shard.end]);
            let keys = ["", "a", "中文", "17", "42"];
            for point in ends.chain(keys.map(key_hash)) {
                let found = stream.shard_of(point).unwrap();
                assert!((found.start..=found.end).contains(&point), "{point} of {count}");
            }
            for key in keys {
                assert_eq!(stream.shard_of_key(key), stream.shard_of(key_hash(key)), "{key:?} of {count}");
            }
        }
        let shard = |id, start, end| Shard { id, start, end };
        let (id, name, archived) = (StreamId(1), "s".to_owned(), false);
        let shards = vec![shard(1, 0, 9), shard(2, 20, 29)];
        let (replication_factor, backlog_secs, created_ms) = (1, 0, 0);
        let torn = Stream { id, name, replication_factor, backlog_secs, created_ms, shards, archived };
        assert_eq!((torn.shard_of(15), torn.shard_of(30)), (None, None));
    }
}
