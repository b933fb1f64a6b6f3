//! The idempotency keys of one batch.

use hashbrown::HashMap;
use hstream_store::condition::Fingerprints;
use hstream_store::{Lsn, StoredBatch};
use hstreamdb_proto::annotations::{BatchAnnotations, Digest, DuplicateRecord, NO_KEY};
use prost::Message as _;

/// The memory of a key: its digest, and its share of a hash table that is between a quarter and seven eighths full.
const KEY_BYTES: usize = 48;
/// The memory of a batch without its keys.
const BATCH_BYTES: usize = 144;

/// The keys of a batch, in memory and in the key log.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct KeyedBatch {
    #[prost(fixed64, tag = "1")]
    pub(super) lsn: Lsn,
    #[prost(uint64, tag = "2")]
    pub(super) time_ms: u64,
    /// The digests of the records that have a key. A copy, because a slice would keep the whole batch in memory.
    #[prost(bytes = "vec", tag = "3")]
    digests: Vec<u8>,
    /// The positions of these records. Empty if all records have a key.
    #[prost(uint32, repeated, tag = "4")]
    positions: Vec<u32>,
}

/// An entry of the key log.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct KeyPage {
    /// This page and the earlier ones have all keys of the window up to this LSN.
    #[prost(fixed64, tag = "1")]
    pub(super) through: Lsn,
    #[prost(message, repeated, tag = "2")]
    pub(super) batches: Vec<KeyedBatch>,
}

impl KeyedBatch {
    /// Returns the keys of a batch that has no LSN yet, if there are any.
    pub(super) fn new(annotations: &BatchAnnotations) -> Option<Self> {
        let all = annotations.digests();
        let mut batch = KeyedBatch::default();
        if all.contains(&NO_KEY) {
            let keyed: Vec<Digest>;
            (batch.positions, keyed) =
                (0..).zip(all.iter().copied()).filter(|(_, digest): &(u32, _)| *digest != NO_KEY).unzip();
            batch.positions.shrink_to_fit();
            batch.digests = keyed.concat();
        } else {
            batch.digests = all.as_flattened().to_vec();
        }
        (!batch.digests.is_empty()).then_some(batch)
    }

    pub(super) fn of_stored(stored: StoredBatch) -> Option<Self> {
        let keys = KeyedBatch::new(&BatchAnnotations::decode(stored.bytes).ok()?)?;
        Some(KeyedBatch { lsn: stored.lsn, time_ms: stored.time_ms, ..keys })
    }

    pub(super) fn digests(&self) -> &[Digest] {
        self.digests.as_chunks().0
    }

    /// Returns the position of the record that has the digest at `index`.
    pub(super) fn position(&self, index: usize) -> u32 {
        self.positions.get(index).copied().unwrap_or(index as u32)
    }

    pub(super) fn fingerprints(&self) -> Fingerprints {
        self.digests().iter().map(|digest| u128::from_le_bytes(*digest) as u32).collect()
    }

    /// Returns the memory that the batch takes in an index.
    pub(super) fn memory_bytes(&self) -> usize {
        BATCH_BYTES + self.digests().len() * KEY_BYTES
    }

    /// Lists the records whose key `find_stored` finds, or an earlier record of this batch has.
    pub(super) fn duplicates(
        &self,
        find_stored: impl Fn(&Digest) -> Option<(Lsn, u32)>,
    ) -> Vec<DuplicateRecord> {
        let mut firsts = HashMap::with_capacity(self.digests().len());
        let duplicates = self.digests().iter().enumerate().filter_map(|(at, digest)| {
            let (batch_id, batch_index) = find_stored(digest).or_else(|| {
                let first = *firsts.entry(u128::from_le_bytes(*digest)).or_insert(at);
                (first != at).then(|| (0, self.position(first)))
            })?;
            Some(DuplicateRecord { index: self.position(at), batch_id, batch_index })
        });
        duplicates.collect()
    }
}
