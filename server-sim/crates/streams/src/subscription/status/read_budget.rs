//! Limits the records that one part of a status reads.

use crate::error::Result;
use hstream_store::{LogStore, Lsn, ReadChunk, ReadLimits, ShardId};

const LIMITS: ReadLimits = ReadLimits { max_batches: 256, max_bytes: 1 << 20 };
const MAX_READS: usize = 64;
const MAX_BYTES: usize = 4 << 20;
const MAX_RECORDS: u64 = 50_000;

/// The reads so far.
#[derive(Debug, Default)]
pub(in crate::subscription) struct ReadBudget {
    reads: usize,
    bytes: usize,
    records: u64,
}

impl ReadBudget {
    /// Reads batches from `from` on. Returns `None` if the budget is used up, or the store cannot read them yet.
    pub(in crate::subscription) async fn read(
        &mut self,
        log: &dyn LogStore,
        shard: ShardId,
        from: Lsn,
    ) -> Result<Option<ReadChunk>> {
        if self.reads >= MAX_READS || self.bytes >= MAX_BYTES || self.records >= MAX_RECORDS {
            return Ok(None);
        }
        let chunk = log.read(shard, from, LIMITS).await?;
        self.reads += 1;
        for batch in &chunk.batches {
            self.bytes += batch.bytes.len();
            self.records += u64::from(batch.records);
        }
        Ok((chunk.next > from).then_some(chunk))
    }
}
