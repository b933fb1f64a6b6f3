//! The limit on the unstarted records of a shard, or of each of its keys, after they have crowded out other records.

use super::ConsumerId;
use hstreamdb_proto::workload::Lanes;

#[derive(Debug)]
pub(super) struct LaneLimit {
    /// The consumer that was crowded. The limit ends with its backlog.
    pub(super) consumer: ConsumerId,
    pub(super) lanes: Lanes,
    /// The unstarted records that a consumer may hold per lane.
    pub(super) records: u64,
    /// Whether batches are split to fit. Otherwise the last one may exceed the limit.
    pub(super) splits_batches: bool,
    /// A shard that has reached the limit sends again at half of it, so that its reads stay large.
    pub(super) is_refilling: bool,
}

impl LaneLimit {
    /// Returns the number of records that the shard may send to a consumer with `unstarted` ones.
    pub(super) fn room(&self, unstarted: u64) -> u64 {
        match self.lanes {
            Lanes::Shards if !self.is_refilling || unstarted >= self.records => 0,
            Lanes::Shards if self.splits_batches => self.records - unstarted,
            // Keys wait in the ack window.
            Lanes::Shards | Lanes::Keys => u64::MAX,
        }
    }
}
