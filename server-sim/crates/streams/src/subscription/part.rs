//! Positions of records in a shard.

use hstream_store::{Lsn, ShardId};
use hstreamdb_proto::api::RecordId;
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// The position of a record. It also identifies the consecutive records of a batch that begin there.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Part {
    pub(super) lsn: Lsn,
    pub(super) first: u32,
}

impl Part {
    /// Returns the position of the first record of a batch.
    pub(super) fn start_of(lsn: Lsn) -> Part {
        Part { lsn, first: 0 }
    }

    pub(super) fn of(id: RecordId) -> Part {
        Part { lsn: id.batch_id, first: id.batch_index }
    }

    pub(super) fn id(self, shard_id: ShardId) -> RecordId {
        RecordId { shard_id, batch_id: self.lsn, batch_index: self.first }
    }

    /// Returns the range that has only this record's index.
    pub(super) fn indexes(self) -> Range<u32> {
        self.first..self.first.saturating_add(1)
    }

    /// Returns the last batch that can have an earlier record.
    pub(super) fn last_batch_before(self) -> Lsn {
        self.lsn.saturating_sub(u64::from(self.first == 0))
    }
}

/// Acknowledged records after a shard's checkpoint, as batches with index ranges.
pub(super) type AckedAhead = Vec<(Lsn, Range<u32>)>;

/// The indexes of all records that a batch can have.
pub(super) const WHOLE_BATCH: Range<u32> = 0..u32::MAX;

/// Returns the number of indexes in these ranges.
pub(super) fn count(ranges: &[Range<u32>]) -> u32 {
    ranges.iter().map(|range| range.end - range.start).sum()
}
