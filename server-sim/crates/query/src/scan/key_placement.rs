//! Remembers which batches hold only keys of their own shard.
//!
//! Clients choose the shard of a record, and the server stores batches without decoding them. A caller of the `Append`
//! RPC can therefore put any key into any shard. A scan for some keys skips the batches of another shard only after an
//! earlier scan has checked their keys.

use bytes::Bytes;
use hstream_store::{Lsn, ShardId};
use hstreamdb_proto::partition::key_hash;
use parking_lot::Mutex;
use prost::Message as _;
use std::collections::{HashMap, HashSet};
use std::ops::RangeInclusive;

/// Maximum number of shards that a node remembers. Deleted shards are forgotten only at this limit.
const MAX_SHARDS: usize = 100_000;

/// The checked batches of each shard.
#[derive(Debug, Default)]
pub struct KeyPlacement(Mutex<HashMap<ShardId, RangeInclusive<Lsn>>>);

impl KeyPlacement {
    /// Returns the first batch from `from` on that may hold a key of another shard.
    pub(super) fn first_unchecked(&self, shard: ShardId, from: Lsn) -> Lsn {
        let shards = self.0.lock();
        shards.get(&shard).filter(|checked| checked.contains(&from)).map_or(from, |checked| checked.end() + 1)
    }

    /// Notes that the batches from `first` to `last` hold only keys of their shard. Of two separate ranges, the longer
    /// one is kept.
    pub(super) fn confirm(&self, shard: ShardId, first: Lsn, last: Lsn) {
        let mut shards = self.0.lock();
        if shards.len() >= MAX_SHARDS && !shards.contains_key(&shard) {
            shards.clear();
        }
        let checked = shards.entry(shard).or_insert(first..=last);
        let (start, end) = (*checked.start(), *checked.end());
        if first <= end + 1 && start <= last + 1 {
            *checked = start.min(first)..=end.max(last);
        } else if last - first > end - start {
            *checked = first..=last;
        }
    }
}

/// The part of an `HStreamRecord` that has its key.
#[derive(prost::Message)]
struct KeyedRecord {
    #[prost(message, required, tag = "1")]
    header: KeyedHeader,
}

#[derive(prost::Message)]
struct KeyedHeader {
    #[prost(bytes = "bytes", tag = "3")]
    key: Bytes,
}

/// Returns whether each record has a key whose hash is in `hashes`.
pub(super) fn has_only(records: &[Bytes], hashes: &RangeInclusive<u128>) -> bool {
    let mut seen = HashSet::new();
    records.iter().all(|record| {
        let Ok(KeyedRecord { header: KeyedHeader { key } }) = KeyedRecord::decode(record.clone()) else {
            return false;
        };
        seen.contains(&key)
            || (str::from_utf8(&key).is_ok_and(|key| hashes.contains(&key_hash(key))) && seen.insert(key))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_checked_batches_are_skipped() {
        let placement = KeyPlacement::default();
        let skips = |from| placement.first_unchecked(1, from);
        assert_eq!(skips(10), 10);
        placement.confirm(1, 10, 19);
        placement.confirm(1, 20, 29);
        assert_eq!([9, 10, 29, 30].map(skips), [9, 30, 30, 30]);
        placement.confirm(1, 31, 35);
        assert_eq!([10, 31].map(skips), [30, 31]);
        placement.confirm(1, 31, 99);
        assert_eq!([10, 30, 31].map(skips), [10, 30, 100]);
        assert_eq!(placement.first_unchecked(2, 31), 31);
    }
}
