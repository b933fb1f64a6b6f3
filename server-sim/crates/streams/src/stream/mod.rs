//! Streams and their shards: which exist, under which identity, and in which order they come and go.

mod catalog;
mod ids;
mod index;
mod missing_replicas;
mod name;

pub use catalog::{NewStream, StreamReaders, Streams};
pub use missing_replicas::{ReplicaWarning, replica_warnings};
pub use name::is_hidden;
pub use name::{check_lookup_id, check_name};

use crate::error::{Class, Result, ServerError};
use hstream_store::ShardId;
use hstreamdb_proto::partition::key_hash;
use serde::{Deserialize, Serialize};

/// Most shards one stream may have; keeps one small message from asking for 2^32 of them.
const MAX_SHARDS: u32 = 10_000;

/// Checks how many shards a new stream is to have.
pub fn check_shard_count(count: u32) -> Result<()> {
    if count > MAX_SHARDS {
        let text = format!("shardCount is {count}, at most {MAX_SHARDS} are possible");
        return Err(ServerError::new(Class::InvalidShardCount, text));
    }
    Ok(())
}

/// Identity of a stream. Unique for ever: a stream created again under an old name has another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StreamId(pub u64);

impl std::fmt::Display for StreamId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

/// One shard of a stream and the key range it takes, both ends inclusive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shard {
    /// Identity of the shard: positive, below 2^63, never used again.
    pub id: ShardId,
    /// First point of the key space it takes.
    #[serde(with = "decimal")]
    pub start: u128,
    /// Last point of the key space it takes.
    #[serde(with = "decimal")]
    pub end: u128,
}

/// A stream as created.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stream {
    /// Identity.
    pub id: StreamId,
    /// Name; of an archived stream the one it had.
    pub name: String,
    /// As asked for by the creator; this store keeps one copy.
    pub replication_factor: u32,
    /// Records older than this many seconds may be removed; 0 keeps them for ever.
    pub backlog_secs: u32,
    /// Creation time in milliseconds since 1970.
    pub created_ms: u64,
    /// Shards in key order.
    pub shards: Vec<Shard>,
    /// Deleted by force while subscriptions referred to it: has no name any more, only they still read it.
    pub archived: bool,
}

impl Stream {
    /// The shard of that identity, if it is one of this stream's.
    pub fn shard(&self, id: ShardId) -> Option<&Shard> {
        self.shards.iter().find(|shard| shard.id == id)
    }

    /// The shard that takes `point` of the key space.
    pub fn shard_of(&self, point: u128) -> Option<&Shard> {
        let place = self.shards.partition_point(|shard| shard.end < point);
        self.shards.get(place).filter(|shard| shard.start <= point)
    }

    /// The shard that takes the records of a key.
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

#[doc(hidden)]
#[deprecated(note = "renamed to `ReplicaWarning`")]
pub type CopyNotice = ReplicaWarning;

#[allow(deprecated)]
#[doc(hidden)]
pub use missing_replicas::copy_notices;

#[cfg(test)]
mod tests {
    use super::*;
    use hstreamdb_proto::partition::even_range;

    #[test]
    fn each_point_has_the_shard_whose_range_it_lies_in() {
        for count in [1, 2, 3, 16] {
            let shards = (0..count).map(|place| {
                let (start, end) = even_range(place, count);
                Shard { id: u64::from(place) + 1, start, end }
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
