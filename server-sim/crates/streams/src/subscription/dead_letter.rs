//! Builds dead-letter batches from records that were rejected or reached the delivery limit.
//!
//! Each record keeps its key, goes to that key's shard in the dead-letter stream, and gets attributes
//! with its origin and the reason. A batch that cannot be unpacked is copied whole.

use crate::stream::Stream;
use hstream_records::dead_letter::mark;
use hstream_records::decoder::Unpacked;
use hstream_records::encoder::{Batch, added_len};
use hstream_store::{NewBatch, ShardId, StoredBatch};
use hstreamdb_proto::api::{HStreamRecord, RecordId};
use prost::Message as _;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// Attribute with the subscription's name.
pub(super) const SUBSCRIPTION: &str = "dead-letter-subscription";
/// Attribute with the number of deliveries.
pub(super) const DELIVERIES: &str = "dead-letter-deliveries";
/// Attribute with the reason that a consumer gave, if any.
pub(super) const REASON: &str = "dead-letter-reason";
/// Approximate content size of an output batch. One stored batch can yield several.
const BATCH_BYTES: usize = 512 << 10;

/// The unacknowledged records of a part that goes to the dead-letter stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct DeadPart {
    pub(super) indexes: Range<u32>,
    pub(super) deliveries: u32,
    pub(super) reason: Option<Arc<str>>,
}

/// The records of one batch to dead-letter, and the values of their attributes.
#[derive(Debug, Clone)]
pub(super) struct DeadLetterBatch<'a> {
    pub(super) subscription: &'a str,
    pub(super) shard: ShardId,
    pub(super) parts: &'a [DeadPart],
}

/// Converts the unacknowledged records of `batch` to batches for the shards of `target`.
///
/// # Errors
/// Fails if `target` has no shards.
pub(super) fn batches(
    batch: &StoredBatch,
    dead_letters: &DeadLetterBatch<'_>,
    target: &Stream,
) -> Result<Vec<(ShardId, NewBatch)>, String> {
    match apart(batch, dead_letters, target) {
        Ok(batches) => Ok(batches),
        Err(reason) => {
            tracing::warn!(
                subscription = dead_letters.subscription,
                shard = dead_letters.shard,
                lsn = batch.lsn,
                reason,
                "cannot unpack a batch; copying it whole to the dead-letter stream"
            );
            let shard = target.shard_of_key("").ok_or("the dead-letter stream has no shards")?.id;
            let whole = NewBatch { bytes: batch.bytes.clone(), records: batch.records, producer: None };
            Ok(vec![(shard, whole)])
        }
    }
}

fn apart(
    batch: &StoredBatch,
    dead_letters: &DeadLetterBatch<'_>,
    target: &Stream,
) -> Result<Vec<(ShardId, NewBatch)>, String> {
    let unpacked = Unpacked::open(batch)?;
    let (kind, records) = (unpacked.kind(), unpacked.records());
    let mut full = Vec::new();
    let mut filling: BTreeMap<ShardId, Batch> = BTreeMap::new();
    let parts = dead_letters.parts.iter();
    for (part, batch_index) in parts.flat_map(|part| part.indexes.clone().map(move |at| (part, at))) {
        let bytes = records.get(batch_index as usize).ok_or("a record index is out of range")?;
        let mut record = HStreamRecord::decode(bytes.clone()).map_err(|error| error.to_string())?;
        let id = RecordId { shard_id: dead_letters.shard, batch_id: batch.lsn, batch_index };
        let (subscription, deliveries) = (dead_letters.subscription.to_owned(), part.deliveries.to_string());
        mark(&mut record, &id, [(SUBSCRIPTION, subscription), (DELIVERIES, deliveries)]);
        if let Some(header) = &mut record.header {
            match &part.reason {
                Some(reason) => header.attributes.insert(REASON.to_owned(), reason.to_string()),
                // The record may be a dead letter of another subscription.
                None => header.attributes.remove(REASON),
            };
        }
        let key = record.header.as_ref().map_or("", |header| &header.key);
        let shard = target.shard_of_key(key).ok_or("the dead-letter stream has no shards")?.id;
        let filled = filling.entry(shard).or_default();
        if !filled.has_room(added_len(&record), BATCH_BYTES) {
            full.push((shard, std::mem::take(filled).compressed(kind)?));
        }
        filled.push(&record);
    }
    for (shard, filled) in filling {
        full.push((shard, filled.compressed(kind)?));
    }
    Ok(full)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stream::{Shard, StreamId};
    use hstream_records::dead_letter::RECORD_ID;
    use hstreamdb_proto::api::{BatchedRecord, CompressionType, HStreamRecordHeader};
    use hstreamdb_proto::partition::{even_range, key_hash};

    fn target(shards: u32) -> Stream {
        let shards = (0..shards).map(|position| {
            let (start, end) = even_range(position, shards);
            Shard { id: 100 + u64::from(position), start, end }
        });
        Stream {
            id: StreamId(1),
            name: "dead".into(),
            replication_factor: 1,
            backlog_secs: 0,
            created_ms: 0,
            shards: shards.collect(),
            archived: false,
        }
    }

    fn stored(kind: CompressionType, records: Vec<HStreamRecord>) -> StoredBatch {
        let mut batch = Batch::default();
        records.iter().for_each(|record| batch.push(record));
        let NewBatch { bytes, records, .. } = batch.compressed(kind).unwrap();
        StoredBatch { lsn: 7, time_ms: 1, records, bytes }
    }

    fn record(key: &str, payload: usize) -> HStreamRecord {
        let header = HStreamRecordHeader { flag: 1, key: key.into(), ..Default::default() };
        HStreamRecord { header: Some(header), payload: vec![b'x'; payload].into() }
    }

    fn unpack(batch: &NewBatch) -> Vec<HStreamRecord> {
        let stored = StoredBatch { lsn: 1, time_ms: 1, records: batch.records, bytes: batch.bytes.clone() };
        let unpacked = Unpacked::open(&stored).unwrap();
        unpacked.records().iter().map(|record| HStreamRecord::decode(record.clone()).unwrap()).collect()
    }

    fn dead_letters(batch: &StoredBatch, open: &[Range<u32>], target: &Stream) -> Vec<(ShardId, NewBatch)> {
        let part = |indexes: &Range<u32>| DeadPart { indexes: indexes.clone(), deliveries: 3, reason: None };
        let parts: Vec<_> = open.iter().map(part).collect();
        batches(batch, &DeadLetterBatch { subscription: "s", shard: 5, parts: &parts }, target).unwrap()
    }

    #[test]
    fn dead_letters_go_to_the_shard_of_their_key_and_name_their_origin() {
        let keys = ["a", "b", "c", "d", "e", "f"];
        let batch = stored(CompressionType::Zstd, keys.iter().map(|key| record(key, 3)).collect());
        let target = target(4);
        let put_aside = dead_letters(&batch, &[1..3, 5..6], &target);
        let mut seen = Vec::new();
        for (shard, batch) in &put_aside {
            for record in unpack(batch) {
                let header = record.header.unwrap();
                assert_eq!(target.shard_of(key_hash(&header.key)).unwrap().id, *shard);
                assert_eq!(header.attributes[SUBSCRIPTION], "s");
                assert_eq!(header.attributes[DELIVERIES], "3");
                seen.push((header.key.clone(), header.attributes[RECORD_ID].clone()));
            }
        }
        seen.sort();
        let expected = [("b", "5-7-1"), ("c", "5-7-2"), ("f", "5-7-5")];
        assert_eq!(seen, expected.map(|(key, id)| (key.to_owned(), id.to_owned())));
    }

    #[test]
    fn many_large_records_become_several_batches_in_order() {
        let batch = stored(CompressionType::None, (0..8).map(|_| record("", 200 << 10)).collect());
        let put_aside = dead_letters(&batch, std::slice::from_ref(&(0..8)), &target(1));
        assert!(put_aside.len() > 2 && put_aside.iter().all(|(_, batch)| batch.bytes.len() < 1 << 20));
        let ids = put_aside.iter().flat_map(|(_, batch)| unpack(batch));
        let ids: Vec<String> =
            ids.map(|record| record.header.unwrap().attributes[RECORD_ID].clone()).collect();
        assert_eq!(ids, (0..8).map(|index| format!("5-7-{index}")).collect::<Vec<_>>());
    }

    #[test]
    fn undecodable_batch_is_dead_lettered_as_stored() {
        let garbage = BatchedRecord { batch_size: 3, payload: "garbage".into(), ..Default::default() };
        let batch = StoredBatch { lsn: 7, time_ms: 1, records: 3, bytes: garbage.encode_to_vec().into() };
        let put_aside = dead_letters(&batch, std::slice::from_ref(&(1..2)), &target(1));
        let [(_, whole)] = &put_aside[..] else { panic!("{put_aside:?}") };
        assert_eq!((whole.bytes.clone(), whole.records), (batch.bytes, 3));
    }
}
