//! The content of a store as a sequence of items. Backups store their encoding, so it must stay readable.
//!
//! An item starts with a byte for its kind. Numbers are varints, and the last field takes the remaining bytes.

use super::super::frame::Kind;
use super::super::snapshot::{ShardSnapshot, decode_snapshot, encode_snapshot};
use crate::{ShardId, StoredBatch, Versioned, varint};
use bytes::Bytes;

const SUMMARY: u8 = 1;
const VALUE: u8 = 2;
const SHARD: u8 = 3;
const BATCH: u8 = 4;

/// A part of a store's content. An export has one summary, the values, the shards by id, and then the batches by shard
/// and LSN.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Item {
    /// Facts about the whole store.
    Summary {
        /// The time of the snapshot, in milliseconds since the Unix epoch.
        taken_ms: u64,
        /// The last version that the metadata store has assigned.
        last_version: u64,
        /// The size of all batches.
        batch_bytes: u64,
    },
    /// A key of the metadata and its value.
    Value(String, Versioned),
    /// A shard without its batches.
    Shard(ShardSnapshot),
    /// A batch of a shard.
    Batch(ShardId, StoredBatch),
}

impl Item {
    /// Encodes the item.
    pub fn encode(&self) -> Vec<u8> {
        let encode = |kind: u8, numbers: &[u64], parts: &[&[u8]]| {
            let mut out = vec![kind];
            numbers.iter().for_each(|number| varint::put(&mut out, *number));
            parts.iter().for_each(|part| out.extend_from_slice(part));
            out
        };
        match self {
            Item::Summary { taken_ms, last_version, batch_bytes } => {
                encode(SUMMARY, &[*taken_ms, *last_version, *batch_bytes], &[])
            }
            Item::Value(key, Versioned { value, version }) => {
                encode(VALUE, &[*version, key.len() as u64], &[key.as_bytes(), value])
            }
            Item::Shard(shard) => encode(SHARD, &[], &[&encode_snapshot(std::iter::once(shard))]),
            Item::Batch(shard, StoredBatch { lsn, time_ms, records, bytes }) => {
                encode(BATCH, &[*shard, *lsn, *time_ms, u64::from(*records)], &[bytes])
            }
        }
    }

    /// Decodes an item. Returns `None` if it is malformed or of an unknown kind.
    pub fn decode(encoded: &Bytes) -> Option<Item> {
        let (kind, mut input) = encoded.split_first()?;
        let mut number = || varint::take(&mut input);
        Some(match *kind {
            SUMMARY => Item::Summary { taken_ms: number()?, last_version: number()?, batch_bytes: number()? },
            VALUE => {
                let version = number()?;
                let key_len = usize::try_from(number()?).ok()?;
                let (key, value) = input.split_at_checked(key_len)?;
                let key = std::str::from_utf8(key).ok()?.to_owned();
                Item::Value(key, Versioned { value: encoded.slice_ref(value), version })
            }
            SHARD => Item::Shard(decode_snapshot(Kind::Snapshot, input)?.pop()?),
            BATCH => {
                let shard = number()?;
                let lsn = number()?;
                let time_ms = number()?;
                let records = u32::try_from(number()?).ok()?;
                Item::Batch(shard, StoredBatch { lsn, time_ms, records, bytes: encoded.slice_ref(input) })
            }
            _ => return None,
        })
    }
}

/// The content of a store without its batches.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoreState {
    /// The last version that the metadata store has assigned. It can belong to a deleted key.
    pub last_version: u64,
    /// The metadata.
    pub values: Vec<(String, Versioned)>,
    /// The shards, ordered by id.
    pub shards: Vec<ShardSnapshot>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::producer_table::ProducerTable;
    use crate::{FIRST_LSN, ShardSpec};

    #[test]
    fn the_encoding_is_stable() {
        let shard = ShardSnapshot {
            spec: ShardSpec { shard: 9, retention_secs: 60, replicas: 1 },
            trimmed: FIRST_LSN,
            tail: FIRST_LSN + 2,
            time_ms: 7,
            producers: ProducerTable::default(),
        };
        let batch = StoredBatch { lsn: 5, time_ms: 6, records: 2, bytes: Bytes::from_static(b"xy") };
        let value = Versioned { value: Bytes::from_static(b"v"), version: 300 };
        let cases: [(Item, &[u8]); 4] = [
            (Item::Summary { taken_ms: 1, last_version: 2, batch_bytes: 3 }, &[1, 1, 2, 3]),
            (Item::Value("k".into(), value), &[2, 0xac, 2, 1, b'k', b'v']),
            (Item::Shard(shard), &[3, 9, 0, 0, 0, 0, 0, 0, 0, 60, 3, 2, 7, 0, 0]),
            (Item::Batch(9, batch), &[4, 9, 5, 6, 2, b'x', b'y']),
        ];
        for (item, encoded) in cases {
            assert_eq!(item.encode(), encoded);
            assert_eq!(Item::decode(&Bytes::from_static(encoded)), Some(item));
            assert_eq!(Item::decode(&Bytes::from_static(&encoded[..2])), None);
        }
        assert_eq!(Item::decode(&Bytes::from_static(&[5, 0])), None);
    }
}
