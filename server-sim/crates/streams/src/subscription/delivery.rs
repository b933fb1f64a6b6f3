//! Builds consumer messages from a whole batch or from some of its records.

use hstream_records::MAX_ID_BYTES;
use hstream_records::decoder::{Unpacked, envelope};
use hstream_records::received::with_ids;
use hstream_store::{Lsn, ShardId, StoredBatch};
use hstreamdb_proto::api::{BatchedRecord, RecordId, StreamingFetchResponse};
use hstreamdb_proto::directives;
use hstreamdb_proto::id_runs;
use std::ops::Range;

/// A message with run-length encoded ids, and its approximate size once the ids are expanded.
#[derive(Debug)]
pub(super) struct Outgoing {
    pub(super) message: StreamingFetchResponse,
    pub(super) bytes: usize,
}

impl Outgoing {
    pub(super) fn records(&self) -> usize {
        records(&self.message)
    }

    /// Returns the indexes of its records.
    pub(super) fn indexes(&self) -> Vec<Range<u32>> {
        let ids = self.message.received_records.as_ref().map_or(&[][..], |received| &received.record_ids);
        id_runs::runs(ids).into_iter().map(|run| run.first..run.last.saturating_add(1)).collect()
    }

    /// Appends a directive after the ids.
    pub(super) fn add(&mut self, directive: RecordId) {
        if let Some(received) = &mut self.message.received_records {
            received.record_ids.push(directive);
        }
    }
}

/// Returns the number of records in a message.
pub(super) fn records(message: &StreamingFetchResponse) -> usize {
    let ids = message.received_records.as_ref().map_or(&[][..], |received| &received.record_ids);
    id_runs::count(ids.split_at(directives::start(ids)).0)
}

/// Returns the size of a message's payload.
pub(super) fn payload_bytes(message: &StreamingFetchResponse) -> usize {
    let record = message.received_records.as_ref().and_then(|received| received.record.as_ref());
    record.map_or(0, |record| record.payload.len())
}

/// Builds a message from a whole batch, with its append time.
///
/// # Errors
/// Returns the reason if the batch can never be delivered.
pub(super) fn whole(shard: ShardId, batch: &StoredBatch) -> Result<Outgoing, String> {
    let record = envelope(batch)?;
    Ok(outgoing(shard, batch.lsn, record, std::iter::once(0..batch.records)))
}

/// Builds a message from the records at `positions`, whose ids have the indexes `open`. It keeps the compression type.
///
/// # Errors
/// Returns the reason if the records cannot be delivered separately.
pub(super) fn part(
    shard: ShardId,
    lsn: Lsn,
    batch: &Unpacked,
    positions: &[Range<u32>],
    open: &[Range<u32>],
) -> Result<Outgoing, String> {
    Ok(outgoing(shard, lsn, batch.pick(positions)?, open.iter().cloned()))
}

fn outgoing(
    shard: ShardId,
    lsn: Lsn,
    record: BatchedRecord,
    indexes: impl Iterator<Item = Range<u32>>,
) -> Outgoing {
    let payload = record.payload.len();
    let received = with_ids(shard, lsn, record, indexes);
    let bytes = payload + id_runs::count(&received.record_ids) * MAX_ID_BYTES + 64;
    Outgoing { message: StreamingFetchResponse { received_records: Some(received) }, bytes }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use hstream_records::MAX_CONTENT_BYTES;
    use hstreamdb_proto::api::{BatchHStreamRecords, CompressionType, HStreamRecord, HStreamRecordHeader};
    use hstreamdb_proto::compression::{compress, decompress};
    use prost::Message as _;

    fn records(count: u32) -> Vec<HStreamRecord> {
        (0..count)
            .map(|i| HStreamRecord {
                header: Some(HStreamRecordHeader { flag: 1, key: format!("k{i}"), ..Default::default() }),
                payload: Bytes::from(format!("payload {i}")),
            })
            .collect()
    }

    fn stored(kind: CompressionType, count: u32) -> StoredBatch {
        let content = Bytes::from(BatchHStreamRecords { records: records(count) }.encode_to_vec());
        let record = BatchedRecord {
            compression_type: kind as i32,
            publish_time: None,
            batch_size: count,
            payload: compress(kind, None, content).unwrap(),
        };
        StoredBatch { lsn: 77, time_ms: 12_345, records: count, bytes: record.encode_to_vec().into() }
    }

    fn unpack(outgoing: Outgoing) -> (Vec<u32>, BatchedRecord, Vec<HStreamRecord>) {
        let received = outgoing.message.received_records.unwrap();
        let record = received.record.unwrap();
        let kind = CompressionType::try_from(record.compression_type).unwrap();
        let content = decompress(kind, &record.payload, MAX_CONTENT_BYTES).unwrap();
        let records = BatchHStreamRecords::decode(content).unwrap().records;
        let ids = id_runs::expanded(received.record_ids);
        assert!(ids.iter().all(|id| id.shard_id == 5 && id.batch_id == 77));
        (ids.iter().map(|id| id.batch_index).collect(), record, records)
    }

    #[test]
    fn the_first_delivery_is_the_batch_as_stored_with_its_append_time() {
        let batch = stored(CompressionType::Zstd, 3);
        let (ids, record, content) = unpack(whole(5, &batch).unwrap());
        assert_eq!(ids, [0, 1, 2]);
        assert_eq!(content, records(3));
        assert_eq!(record.publish_time, Some(prost_types::Timestamp { seconds: 12, nanos: 345_000_000 }));
        assert_eq!(record.payload, BatchedRecord::decode(batch.bytes).unwrap().payload);
    }

    #[test]
    fn a_part_keeps_compression_ids_and_content() {
        for kind in [CompressionType::None, CompressionType::Gzip, CompressionType::Zstd] {
            let (ids, record, content) = unpack({
                let batch = Unpacked::open(&stored(kind, 6)).unwrap();
                part(5, 77, &batch, &[1..2, 4..6], &[1..2, 4..6]).unwrap()
            });
            assert_eq!(ids, [1, 4, 5]);
            assert_eq!((record.compression_type, record.batch_size), (kind as i32, 3));
            let all = records(6);
            assert_eq!(content, [all[1].clone(), all[4].clone(), all[5].clone()]);
        }
    }

    #[test]
    fn malformed_batches_cannot_be_split() {
        let unreadable = [(9, 2, "opaque"), (1, 2, "not gzip"), (0, 2, "\u{ff}"), (0, 2, "")];
        for (compression_type, batch_size, payload) in unreadable {
            let record = BatchedRecord {
                compression_type,
                publish_time: None,
                batch_size,
                payload: Bytes::from(payload.to_owned()),
            };
            let batch = StoredBatch { lsn: 77, time_ms: 1, records: 2, bytes: record.encode_to_vec().into() };
            Unpacked::open(&batch).unwrap_err();
        }
        let batch = Unpacked::open(&stored(CompressionType::None, 2)).unwrap();
        part(5, 77, &batch, &[0..1, 2..3], &[0..1, 2..3]).unwrap_err();
    }

    #[test]
    fn garbage_and_implausible_record_counts_are_refused() {
        let batch = StoredBatch { lsn: 1, time_ms: 1, records: 1, bytes: Bytes::from_static(b"\xff") };
        assert!(whole(5, &batch).is_err());
        let mut huge = stored(CompressionType::None, 1);
        huge.records = u32::MAX;
        assert!(whole(5, &huge).is_err());
    }
}
