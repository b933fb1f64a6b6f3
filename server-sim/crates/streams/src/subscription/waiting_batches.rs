//! Keeps the batches that were read together with a redelivered one, because their records are due next.
//!
//! Without it, each small batch would cost a round trip to the store: after a recall, after a consumer's crash, and
//! whenever strict order unblocks a key.

use hstream_store::memory::scaled;
use hstream_store::{Lsn, ShardId, StoredBatch};
use std::collections::HashMap;

/// No further batches are read ahead above this size.
const MAX_BYTES: usize = 2 << 20;

#[derive(Debug, Default)]
pub(super) struct WaitingBatches {
    batches: HashMap<(ShardId, Lsn), StoredBatch>,
    bytes: usize,
}

impl WaitingBatches {
    pub(super) fn has_room(&self) -> bool {
        self.bytes < scaled(MAX_BYTES)
    }

    pub(super) fn keep(&mut self, shard: ShardId, batch: StoredBatch) {
        self.take(shard, batch.lsn);
        self.bytes += batch.bytes.len();
        self.batches.insert((shard, batch.lsn), batch);
    }

    /// Removes a batch and returns it. The caller must check that it has not been trimmed.
    pub(super) fn take(&mut self, shard: ShardId, lsn: Lsn) -> Option<StoredBatch> {
        self.batches.remove(&(shard, lsn)).inspect(|batch| self.bytes -= batch.bytes.len())
    }
}
