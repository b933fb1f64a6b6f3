//! The order of the unacknowledged records of each key, for one shard of a subscription with strict order.
//!
//! Keys are compared by hash. A collision makes two keys wait for each other, which never breaks their order.

use super::part::Part;
use bytes::Bytes;
use hstream_records::decoder::Unpacked;
use hstream_store::Lsn;
use prost::Message;
use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::hash::{DefaultHasher, Hasher as _};
use std::ops::Range;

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
        let mut hasher = DefaultHasher::new();
        hasher.write(&header.map(|header| header.key).unwrap_or_default());
        hasher.finish()
    };
    Some(records.iter().map(hash).collect())
}

/// A queue of records per key. Only the first record of a queue may be delivered.
#[derive(Debug, Default)]
pub(super) struct KeyOrder {
    /// The first record of each key.
    heads: BTreeMap<Part, KeyHash>,
    /// The other records of each key in `heads`.
    blocked: HashMap<KeyHash, VecDeque<Part>>,
    records: usize,
}

impl KeyOrder {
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
        let behind = |key| self.blocked.get(key).map_or(0, VecDeque::len) as u64;
        let heads = self.heads.iter().take(keys).map(|(head, key)| (*head, behind(key)));
        heads.min_by_key(|(_, behind)| std::cmp::Reverse(*behind))
    }

    /// Adds the next record of the shard. Returns whether it is the first of its key.
    pub(super) fn push(&mut self, record: Part, key: KeyHash) -> bool {
        self.records += 1;
        match self.blocked.entry(key) {
            Entry::Occupied(queue) => {
                queue.into_mut().push_back(record);
                false
            }
            Entry::Vacant(queue) => {
                queue.insert(VecDeque::new());
                self.heads.insert(record, key);
                true
            }
        }
    }

    /// Removes acknowledged records, and passes the next record of each of their keys to `unblock`.
    ///
    /// `unblock` returns false if that record is acknowledged too.
    pub(super) fn finish(&mut self, lsn: Lsn, indexes: Range<u32>, mut unblock: impl FnMut(Part) -> bool) {
        let records = Part { lsn, first: indexes.start }..Part { lsn, first: indexes.end };
        let finished: Vec<_> = self.heads.extract_if(records, |_, _| true).collect();
        for (_, key) in finished {
            self.records -= 1;
            let Entry::Occupied(mut queue) = self.blocked.entry(key) else { continue };
            loop {
                let Some(next) = queue.get_mut().pop_front() else {
                    queue.remove();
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
            self.blocked.shrink_to(1024);
        }
    }
}
