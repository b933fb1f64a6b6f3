//! Received batches for unit tests.

use super::ReceivedBatch;
use hstreamdb_proto::api;
use prost::Message as _;
use std::time::{Duration, UNIX_EPOCH};

/// Returns a batch with a record for each letter of `keys`. Its key and payload have 10 bytes together.
pub(crate) fn batch_of(shard_id: u64, batch_id: u64, keys: &str) -> ReceivedBatch {
    let record = |key: char| api::HStreamRecord {
        header: Some(api::HStreamRecordHeader {
            flag: 1,
            key: key.into(),
            attributes: [(key.into(), String::new())].into(),
        }),
        payload: vec![key as u8; 9].into(),
    };
    let records = api::BatchHStreamRecords { records: keys.chars().map(record).collect() };
    wrap(shard_id, batch_id, keys.len() as u32, records.encode_to_vec())
}

pub(crate) fn unreadable(shard_id: u64, batch_id: u64) -> ReceivedBatch {
    wrap(shard_id, batch_id, 1, vec![0xff])
}

/// Returns the keys of a batch, or `?` if it is unreadable.
pub(crate) fn keys_of(batch: &ReceivedBatch) -> String {
    batch.decoded().map_or("?".into(), |records| records.iter().map(|record| &*record.key).collect())
}

fn wrap(shard_id: u64, batch_id: u64, batch_size: u32, payload: Vec<u8>) -> ReceivedBatch {
    let received = api::ReceivedRecord {
        record_ids: (0..batch_size)
            .map(|batch_index| api::RecordId { shard_id, batch_id, batch_index })
            .collect(),
        record: Some(api::BatchedRecord {
            batch_size,
            payload: payload.into(),
            publish_time: Some((UNIX_EPOCH + Duration::from_secs(1 + batch_id)).into()),
            ..Default::default()
        }),
    };
    ReceivedBatch::from_wire(received, usize::MAX).unwrap()
}
