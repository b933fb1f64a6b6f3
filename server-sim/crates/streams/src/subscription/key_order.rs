//! The order of the unacknowledged records of each key, for one shard of a subscription with strict order,
//! or whose keys are paced.
//!
//! Keys are compared by hash. A collision makes two keys wait for each other, which never breaks their order.

use super::part::Part;
use bytes::Bytes;
use hstream_records::decoder::Unpacked;
use hstream_store::Lsn;
use prost::Message;
use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::ops::Range;
use xxhash_rust::xxh3::xxh3_64;

/// Schedules store these hashes, so the function must not change.
pub(super) type KeyHash = u64;

/// The approximate memory use of a key, and of each of its records.
const KEY_BYTES: usize = 100;
const RECORD_BYTES: usize = 24;

/// The fields of `HStreamRecord` that lead to its key. Decoding it copies neither attributes nor payload.
#[derive(Message)]
struct KeyedRecord {
    #[prost(message, optional, tag = "1")]
    header: Option<KeyedHeader>,
}

#[derive(Message)]
struct KeyedHeader {
    #[prost(bytes = "bytes", tag = "3")]
    key: Bytes,
}

/// Returns the hashed keys of some records of a batch. A malformed record has the empty key.
pub(super) fn keys(batch: &Unpacked, indexes: &Range<u32>) -> Option<Vec<KeyHash>> {
    let records = batch.records().get(indexes.start as usize..indexes.end as usize)?;
    let hash = |record: &Bytes| {
        let header = KeyedRecord::decode(record.clone()).ok().and_then(|record| record.header);
        xxh3_64(&header.map(|header| header.key).unwrap_or_default())
    };
    Some(records.iter().map(hash).collect())
}

#[derive(Debug, Default)]
struct KeyQueue {
    /// The number of its records that may be delivered.
    heads: u64,
    blocked: VecDeque<Part>,
}

/// A queue of records per key. Under strict order, only its first record may be delivered, and leaves it when it is
/// settled. If the keys are paced, several may, and each leaves it when it starts.
#[derive(Debug, Default)]
pub(super) struct KeyOrder {
    /// The records that may be delivered.
    heads: BTreeMap<Part, KeyHash>,
    queues: HashMap<KeyHash, KeyQueue>,
    /// The number of heads per key, if the keys are paced.
    pace: Option<u64>,
    records: usize,
}

impl KeyOrder {
    pub(super) fn with_pace(pace: Option<u64>) -> Self {
        KeyOrder { pace, ..KeyOrder::default() }
    }

    pub(super) fn is_paced(&self) -> bool {
        self.pace.is_some()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.heads.is_empty()
    }

    /// Returns the approximate memory use.
    pub(super) fn bytes(&self) -> usize {
        self.heads.len() * KEY_BYTES + self.records * RECORD_BYTES
    }

    /// Returns the oldest of the records that hold back the most others, and the number of those. Only the first
    /// records of the `keys` oldest keys are compared.
    pub(super) fn most_blocking(&self, keys: usize) -> Option<(Part, u64)> {
        let behind = |key| self.queues.get(key).map_or(0, |queue| queue.blocked.len()) as u64;
        let heads = self.heads.iter().take(keys).map(|(head, key)| (*head, behind(key)));
        heads.min_by_key(|(_, behind)| std::cmp::Reverse(*behind))
    }

    pub(super) fn key_of_head(&self, record: Part) -> Option<KeyHash> {
        self.heads.get(&record).copied()
    }

    /// Adds the next record of the shard. Returns whether it may be delivered.
    pub(super) fn push(&mut self, record: Part, key: KeyHash) -> bool {
        self.records += 1;
        let queue = self.queues.entry(key).or_default();
        let is_head = queue.heads < self.pace.unwrap_or(1);
        if is_head {
            queue.heads += 1;
            self.heads.insert(record, key);
        } else {
            queue.blocked.push_back(record);
        }
        is_head
    }

    /// Removes records, and passes the next record of each of their keys to `unblock`.
    ///
    /// `unblock` returns false if that record has to leave too.
    pub(super) fn finish(&mut self, lsn: Lsn, indexes: Range<u32>, mut unblock: impl FnMut(Part) -> bool) {
        let records = Part { lsn, first: indexes.start }..Part { lsn, first: indexes.end };
        let finished: Vec<_> = self.heads.extract_if(records, |_, _| true).collect();
        for (_, key) in finished {
            self.records -= 1;
            let Entry::Occupied(mut queue) = self.queues.entry(key) else { continue };
            loop {
                let Some(next) = queue.get_mut().blocked.pop_front() else {
                    queue.get_mut().heads -= 1;
                    if queue.get().heads == 0 {
                        queue.remove();
                    }
                    break;
                };
                if unblock(next) {
                    self.heads.insert(next, key);
                    break;
                }
                self.records -= 1;
            }
        }
        if self.heads.is_empty() {
            self.queues.shrink_to(1024);
        }
    }
}
