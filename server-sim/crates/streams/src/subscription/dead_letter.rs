//! Builds dead-letter batches from records that were rejected or reached the delivery limit.
//!
//! Each record keeps its key, goes to that key's shard in the dead-letter stream, and gets attributes
//! with its origin and the reason. A batch that cannot be unpacked is copied whole.

use crate::stream::Stream;
use hstream_records::dead_letter::mark;
use hstream_records::decoder::Unpacked;
use hstream_records::encoder::{Batch, added_len};
use hstream_store::{Lsn, NewBatch, ShardId, StoredBatch};
use hstreamdb_proto::api::{BatchedRecord, CompressionType, HStreamRecord, RecordId};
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

/// The records of one stored batch that go to the dead-letter stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RejectedBatch {
    pub(super) shard: ShardId,
    pub(super) lsn: Lsn,
    pub(super) parts: Vec<DeadPart>,
}

/// Records of the subscription's stream.
type Origins = Vec<(ShardId, Lsn, Range<u32>)>;

/// A batch for a shard of the dead-letter stream.
#[derive(Debug)]
pub(super) struct Output {
    pub(super) shard: ShardId,
    pub(super) batch: NewBatch,
    pub(super) origins: Origins,
}

#[derive(Debug, Default)]
struct OpenBatch {
    batch: Batch,
    kind: CompressionType,
    origins: Origins,
}

impl OpenBatch {
    fn finish(self, shard: ShardId) -> Result<Output, String> {
        Ok(Output { shard, batch: self.batch.compressed(self.kind)?, origins: self.origins })
    }
}

/// Collects the dead letters of many stored batches into few batches for each shard of the target.
#[derive(Debug)]
pub(super) struct DeadLetters {
    subscription: String,
    target: Arc<Stream>,
    open: BTreeMap<ShardId, OpenBatch>,
    finished: Vec<Output>,
    bytes: usize,
}

impl DeadLetters {
    pub(super) fn new(subscription: String, target: Arc<Stream>) -> Self {
        DeadLetters { subscription, target, open: BTreeMap::new(), finished: Vec::new(), bytes: 0 }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty() && self.finished.is_empty()
    }

    /// Returns whether the batches should be taken before more records are added.
    pub(super) fn is_full(&self) -> bool {
        self.bytes >= BATCH_BYTES
    }

    /// Returns the batches, in order for each shard.
    pub(super) fn take(&mut self) -> Result<Vec<Output>, String> {
        self.bytes = 0;
        let open = std::mem::take(&mut self.open).into_iter().map(|(shard, open)| open.finish(shard));
        self.finished.drain(..).map(Ok).chain(open).collect()
    }

    /// Adds the rejected records of a batch.
    ///
    /// # Errors
    /// Fails if the target has no shards.
    pub(super) fn add(&mut self, rejected: &RejectedBatch, stored: &StoredBatch) -> Result<(), String> {
        let &RejectedBatch { shard, lsn, ref parts } = rejected;
        let records = || parts.iter().flat_map(|part| part.indexes.clone().map(move |index| (part, index)));
        let unpacked = Unpacked::open(stored).and_then(|batch| {
            records().try_for_each(|(_, index)| decode(&batch, index).map(drop)).map(|()| batch)
        });
        let batch = match unpacked {
            Ok(batch) => batch,
            Err(reason) => {
                let subscription = &self.subscription;
                tracing::warn!(
                    subscription,
                    shard,
                    lsn,
                    reason,
                    "cannot unpack a batch; copying it whole to the dead-letter stream"
                );
                // Decoding drops the due times and the idempotency keys.
                let bytes = BatchedRecord::decode(stored.bytes.clone())
                    .map_or_else(|_| stored.bytes.clone(), |batch| batch.encode_to_vec().into());
                let batch = NewBatch { bytes, records: stored.records, producer: None };
                let origins = parts.iter().map(|part| (shard, lsn, part.indexes.clone())).collect();
                self.bytes += stored.bytes.len();
                self.finished.push(Output { shard: self.shard_of("")?, batch, origins });
                return Ok(());
            }
        };
        for (part, batch_index) in records() {
            let mut record = decode(&batch, batch_index)?;
            let id = RecordId { shard_id: shard, batch_id: lsn, batch_index };
            mark(
                &mut record,
                &id,
                [(SUBSCRIPTION, self.subscription.clone()), (DELIVERIES, part.deliveries.to_string())],
            );
            if let Some(header) = &mut record.header {
                match &part.reason {
                    Some(reason) => header.attributes.insert(REASON.to_owned(), reason.to_string()),
                    // The record may be a dead letter of another subscription.
                    None => header.attributes.remove(REASON),
                };
            }
            self.push(&record, id, batch.kind())?;
        }
        Ok(())
    }

    fn push(&mut self, record: &HStreamRecord, id: RecordId, kind: CompressionType) -> Result<(), String> {
        let shard = self.shard_of(record.header.as_ref().map_or("", |header| &header.key))?;
        let bytes = added_len(record);
        let open = self.open.entry(shard).or_default();
        if open.batch.records() > 0 && (open.kind != kind || !open.batch.has_room(bytes, BATCH_BYTES)) {
            self.finished.push(std::mem::take(open).finish(shard)?);
        }
        open.kind = kind;
        open.batch.push(record);
        let RecordId { shard_id, batch_id, batch_index } = id;
        match open.origins.last_mut() {
            Some((of, lsn, last)) if (*of, *lsn, last.end) == (shard_id, batch_id, batch_index) => {
                last.end += 1
            }
            _ => open.origins.push((shard_id, batch_id, batch_index..batch_index + 1)),
        }
        self.bytes += bytes;
        Ok(())
    }

    fn shard_of(&self, key: &str) -> Result<ShardId, String> {
        Ok(self.target.shard_of_key(key).ok_or("the dead-letter stream has no shards")?.id)
    }
}

fn decode(batch: &Unpacked, index: u32) -> Result<HStreamRecord, String> {
    let bytes = batch.records().get(index as usize).ok_or("a record index is out of range")?;
    HStreamRecord::decode(bytes.clone()).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stream::{Shard, StreamId};
    use hstream_records::dead_letter::RECORD_ID;
    use hstreamdb_proto::api::{BatchedRecord, HStreamRecordHeader};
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
        let mut letters = DeadLetters::new("s".to_owned(), Arc::new(target.clone()));
        letters.add(&RejectedBatch { shard: 5, lsn: batch.lsn, parts }, batch).unwrap();
        let outputs = letters.take().unwrap();
        let origins =
            outputs.iter().flat_map(|output| output.origins.iter().flat_map(|(.., indexes)| indexes.clone()));
        assert!(
            std::collections::BTreeSet::from_iter(origins).into_iter().eq(open.iter().cloned().flatten())
        );
        outputs.into_iter().map(|output| (output.shard, output.batch)).collect()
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
