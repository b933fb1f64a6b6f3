//! Converts stored batches to the form that clients receive.

use super::MAX_ID_BYTES;
use super::decoder::{Unpacked, envelope};
use hstream_store::{Gap, GapKind, Lsn, ShardId, StoredBatch};
use hstreamdb_proto::api::{BatchedRecord, ReceivedRecord, RecordId};
use hstreamdb_proto::id_runs::{self, Run};
use hstreamdb_proto::metadata::{GAP_LOST, GAP_TRIMMED};
use std::ops::Range;
use tokio::sync::Semaphore;

/// Limits concurrent unpacking, because each batch can take [`MAX_CONTENT_BYTES`](super::MAX_CONTENT_BYTES).
static UNPACK_PERMITS: Semaphore = Semaphore::const_new(4);

/// Returns the batch with its append time and run-length encoded record ids.
///
/// Logs an error and returns `None` if the stored bytes are not a batch. An append through this server cannot
/// cause that.
pub fn received(shard: ShardId, batch: &StoredBatch) -> Option<ReceivedRecord> {
    match envelope(batch) {
        Ok(record) => Some(with_ids(shard, batch.lsn, record, std::iter::once(0..batch.records))),
        Err(error) => {
            tracing::error!(shard, lsn = batch.lsn, error, "a stored batch cannot be decoded and is skipped");
            None
        }
    }
}

/// Pairs a batch with run-length encoded ids for the given record indexes.
pub fn with_ids(
    shard_id: ShardId,
    batch_id: Lsn,
    record: BatchedRecord,
    indexes: impl Iterator<Item = Range<u32>>,
) -> ReceivedRecord {
    let mut record_ids = Vec::new();
    for open in indexes.filter(|open| !open.is_empty()) {
        id_runs::push(&mut record_ids, Run { shard_id, batch_id, first: open.start, last: open.end - 1 });
    }
    ReceivedRecord { record_ids, record: Some(record) }
}

/// Expands id runs to one id per record, for clients that do not support runs.
pub fn with_each_id(received: ReceivedRecord) -> ReceivedRecord {
    ReceivedRecord { record_ids: id_runs::expanded(received.record_ids), ..received }
}

/// Drops the records before index `first` and recompresses the rest. Returns `None` if no record remains.
///
/// `received` must have one id per record. A batch that cannot be unpacked is returned whole, so that the
/// client reports it as unreadable.
pub async fn without_head(mut received: ReceivedRecord, first: u32) -> Option<ReceivedRecord> {
    let record = received.record.clone().unwrap_or_default();
    let count = record.batch_size;
    let rest = move || Unpacked::of(record, count)?.pick(std::slice::from_ref(&(first.min(count)..count)));
    // The semaphore is never closed.
    let permit = UNPACK_PERMITS.acquire().await.ok();
    let rest = tokio::task::spawn_blocking(rest).await;
    drop(permit);
    if let Ok(Ok(rest)) = rest {
        received.record_ids.retain(|id| id.batch_index >= first);
        received.record = Some(rest);
    }
    (!received.record_ids.is_empty()).then_some(received)
}

/// Encodes a gap as its first and last id, for clients that request gaps. The first id's index is the reason.
pub fn gap_ids(shard_id: ShardId, gap: Gap) -> [RecordId; 2] {
    let kind = match gap.kind {
        GapKind::DataLoss => GAP_LOST,
        GapKind::Trimmed => GAP_TRIMMED,
    };
    let id = |batch_id, batch_index| RecordId { shard_id, batch_id, batch_index };
    [id(gap.from, kind), id(gap.to, 0)]
}

/// Returns an upper bound on the size of a stored batch in a response.
pub fn received_bytes(batch: &StoredBatch) -> usize {
    batch.bytes.len() + batch.records as usize * MAX_ID_BYTES + 64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decoder::timestamp;
    use hstreamdb_proto::api::{BatchHStreamRecords, CompressionType, HStreamRecord};
    use hstreamdb_proto::batch::split_records;
    use hstreamdb_proto::compression::{compress, decompress};
    use prost::Message as _;

    fn stored(kind: CompressionType, payload: Option<&'static [u8]>) -> ReceivedRecord {
        let records =
            (0..4).map(|n: u8| HStreamRecord { header: None, payload: vec![n; 50].into() }).collect();
        let content = BatchHStreamRecords { records }.encode_to_vec().into();
        let payload = payload.map_or_else(|| compress(kind, None, content).unwrap(), Into::into);
        let record =
            BatchedRecord { compression_type: kind as i32, publish_time: None, batch_size: 4, payload };
        let batch = StoredBatch { lsn: 7, time_ms: 12_345, records: 4, bytes: record.encode_to_vec().into() };
        with_each_id(received(1, &batch).unwrap())
    }

    #[tokio::test]
    async fn a_batch_is_cut_in_front_of_any_of_its_records() {
        for kind in [CompressionType::None, CompressionType::Gzip, CompressionType::Zstd] {
            let rest = without_head(stored(kind, None), 3).await.unwrap();
            assert_eq!(rest.record_ids, [RecordId { shard_id: 1, batch_id: 7, batch_index: 3 }]);
            let record = rest.record.unwrap();
            assert_eq!((record.compression_type, record.batch_size), (kind as i32, 1));
            assert_eq!(record.publish_time, Some(timestamp(12_345)));
            let records = split_records(&decompress(kind, &record.payload, 1000).unwrap()).unwrap();
            assert_eq!(HStreamRecord::decode(records[0].clone()).unwrap().payload, vec![3; 50]);
            assert_eq!(without_head(stored(kind, None), 4).await, None);
            assert_eq!(without_head(stored(kind, None), u32::MAX).await, None);
        }
        let broken = stored(CompressionType::Zstd, Some(b"no zstd"));
        assert_eq!(without_head(broken.clone(), 2).await, Some(broken));
    }
}
