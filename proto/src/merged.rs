//! Encodes several batches as one message of a `StreamingFetch`. `docs/protocol/README.md` describes the
//! format.
//!
//! The batches are inside the payload, because relaying nodes of earlier releases drop unknown fields.

use crate::api::{BatchedRecord, ReceivedRecord, RecordId};
use crate::directives;
use crate::id_runs::{self, Run};
use crate::leases::LeaseDirective;
use bytes::Bytes;
use prost::Message;

#[derive(Message)]
struct MergedBatches {
    #[prost(message, repeated, tag = "1")]
    batches: Vec<MergedBatch>,
}

/// The steps are the wrapping differences from the previous batch, or from 0.
#[derive(Message)]
struct MergedBatch {
    #[prost(sint64, tag = "1")]
    shard_id_step: i64,
    #[prost(sint64, tag = "2")]
    batch_id_step: i64,
    #[prost(sint64, tag = "3")]
    publish_time_step_ms: i64,
    #[prost(int32, tag = "4")]
    compression_type: i32,
    #[prost(uint32, tag = "5")]
    batch_size: u32,
    #[prost(bytes = "bytes", tag = "6")]
    payload: Bytes,
    /// The first and the last index of each run of records. Empty for a whole batch.
    #[prost(uint32, repeated, tag = "7")]
    runs: Vec<u32>,
    #[prost(message, repeated, tag = "8")]
    directives: Vec<RecordId>,
}

/// Merges batches, each with at least one id and any directives. Append times keep their milliseconds.
pub fn merge(batches: impl IntoIterator<Item = ReceivedRecord>) -> ReceivedRecord {
    let mut shard_id = 0;
    let mut batch_id = 0;
    let mut time_ms = 0;
    let step = |last: &mut i64, next: i64| next.wrapping_sub(std::mem::replace(last, next));
    let batches = batches.into_iter().map(|ReceivedRecord { mut record_ids, record }| {
        let directives = record_ids.split_off(directives::start(&record_ids));
        let BatchedRecord { compression_type, publish_time, batch_size, payload } =
            record.unwrap_or_default();
        let id = record_ids.first().copied().unwrap_or_default();
        let time = publish_time.unwrap_or_default();
        let ms = time.seconds.saturating_mul(1000).saturating_add(i64::from(time.nanos) / 1_000_000);
        let runs = match id_runs::runs(&record_ids).as_slice() {
            [Run { first: 0, last, .. }] if batch_size.checked_sub(1) == Some(*last) => Vec::new(),
            runs => runs.iter().flat_map(|run| [run.first, run.last]).collect(),
        };
        MergedBatch {
            shard_id_step: step(&mut shard_id, id.shard_id.cast_signed()),
            batch_id_step: step(&mut batch_id, id.batch_id.cast_signed()),
            publish_time_step_ms: step(&mut time_ms, ms),
            compression_type,
            batch_size,
            payload,
            runs,
            directives,
        }
    });
    let payload = MergedBatches { batches: batches.collect() }.encode_to_vec().into();
    ReceivedRecord {
        record_ids: vec![LeaseDirective::Merged.entry()],
        record: Some(BatchedRecord { payload, ..BatchedRecord::default() }),
    }
}

/// Returns the batches in the payload of a merged message, with their ids encoded as runs.
///
/// Returns `None` if the payload is malformed, or names more than [`id_runs::MAX_RECORDS`] records.
pub fn separate(payload: Bytes) -> Option<Vec<ReceivedRecord>> {
    let mut shard_id = 0_u64;
    let mut batch_id = 0_u64;
    let mut time_ms = 0_i64;
    let mut left = id_runs::MAX_RECORDS;
    let batches = MergedBatches::decode(payload).ok()?.batches.into_iter().map(|batch| {
        let MergedBatch { compression_type, batch_size, payload, .. } = batch;
        shard_id = shard_id.wrapping_add_signed(batch.shard_id_step);
        batch_id = batch_id.wrapping_add_signed(batch.batch_id_step);
        time_ms = time_ms.wrapping_add(batch.publish_time_step_ms);
        let whole = [0, batch_size.wrapping_sub(1)];
        let mut record_ids = Vec::with_capacity(1);
        for run in if batch.runs.is_empty() { whole.chunks(2) } else { batch.runs.chunks(2) } {
            let &[first, last] = run else { return None };
            left = left.checked_sub(last.checked_sub(first)?)?.checked_sub(1)?;
            id_runs::push(&mut record_ids, Run { shard_id, batch_id, first, last });
        }
        if directives::start(&batch.directives) > 0 {
            return None;
        }
        record_ids.extend(batch.directives);
        let seconds = time_ms.div_euclid(1000);
        let nanos = time_ms.rem_euclid(1000) as i32 * 1_000_000;
        let publish_time = Some(prost_types::Timestamp { seconds, nanos });
        let record = Some(BatchedRecord { compression_type, publish_time, batch_size, payload });
        Some(ReceivedRecord { record_ids, record })
    });
    batches.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directives::Directive;

    fn batch(shard_id: u64, batch_id: u64, runs: &[(u32, u32)]) -> ReceivedRecord {
        let mut record_ids = Vec::new();
        for &(first, last) in runs {
            id_runs::push(&mut record_ids, Run { shard_id, batch_id, first, last });
        }
        let record = BatchedRecord {
            compression_type: (batch_id % 3) as i32,
            publish_time: Some(prost_types::Timestamp { seconds: 1_800_000_000, nanos: 7_000_000 }),
            batch_size: id_runs::count(&record_ids) as u32,
            payload: vec![batch_id as u8; 10].into(),
        };
        ReceivedRecord { record_ids, record: Some(record) }
    }

    fn payload_of(batches: Vec<ReceivedRecord>) -> Bytes {
        merge(batches).record.unwrap().payload
    }

    #[test]
    fn whole_batches_parts_and_directives_survive() {
        let mut suspect = batch(7, 2, &[(0, 0), (4, 9)]);
        suspect.record_ids.extend([Directive::Suspect.entry(), Directive::Deliveries(3).entry()]);
        let batches = vec![batch(u64::MAX, 1 << 60, &[(0, 0)]), batch(7, 9, &[(0, 4)]), suspect];
        assert_eq!(separate(payload_of(batches.clone())), Some(batches));
    }

    #[test]
    fn a_consecutive_batch_adds_at_most_ten_bytes_to_its_payload() {
        let batches = (0..1000).map(|number| batch(1 << 60, (1 << 40) + number, &[(0, 0)])).collect();
        assert!(payload_of(batches).len() <= 1000 * (10 + 10));
    }

    #[test]
    fn malformed_payloads_are_refused() {
        assert_eq!(separate(Bytes::from_static(b"\xff")), None);
        let too_many = vec![0, id_runs::MAX_RECORDS];
        for runs in [Vec::new(), vec![1], vec![2, 1], too_many] {
            let batches = vec![MergedBatch { runs, ..MergedBatch::default() }];
            assert_eq!(separate(MergedBatches { batches }.encode_to_vec().into()), None);
        }
    }
}
