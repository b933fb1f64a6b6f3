//! The identity of a job.

use crate::record::{ReceivedBatch, RecordId};
use std::ops::RangeInclusive;

/// Identifies a job: records that go to the application together. It names the first of them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::consumer) struct JobKey {
    shard: u64,
    batch: u64,
    pub(super) delivery: u64,
    first: u32,
}

impl JobKey {
    /// Returns the key of the job that begins at this position of a delivered batch.
    pub fn of(batch: &ReceivedBatch, position: usize) -> Option<JobKey> {
        let &RecordId { shard_id, batch_id, batch_index } = batch.ids().get(position)?;
        Some(JobKey {
            shard: shard_id,
            batch: batch_id,
            delivery: batch.delivery_number(),
            first: batch_index,
        })
    }

    /// Returns a key that stands for one record, and for no job.
    pub(super) fn of_record(id: &RecordId) -> JobKey {
        JobKey { shard: id.shard_id, batch: id.batch_id, delivery: 0, first: id.batch_index }
    }

    pub(super) fn of_batch(shard: u64, batch: u64) -> RangeInclusive<JobKey> {
        JobKey { shard, batch, delivery: 0, first: 0 }..=JobKey {
            shard,
            batch,
            delivery: u64::MAX,
            first: u32::MAX,
        }
    }
}
