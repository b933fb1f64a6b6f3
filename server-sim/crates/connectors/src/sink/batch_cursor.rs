//! A batch whose records go out one after the other.

use super::pending_states::ShardOffset;
use bytes::Bytes;
use hstream_records::decoder;
use hstream_store::{Lsn, ShardId, StoredBatch};

/// The records of a batch, from the first to the last.
#[derive(Debug)]
pub(super) struct BatchCursor {
    pub shard: ShardId,
    pub lsn: Lsn,
    pub time_ms: u64,
    /// The highest append time of the shard up to this batch.
    pub latest_ms: u64,
    batch: decoder::Unpacked,
    next: u32,
}

impl BatchCursor {
    /// Takes a batch apart and begins behind the first `skip` records.
    ///
    /// # Errors
    /// Why that is not possible, now or ever.
    pub async fn open(shard: ShardId, batch: StoredBatch, skip: u32) -> Result<BatchCursor, String> {
        let (lsn, time_ms) = (batch.lsn, batch.time_ms);
        let batch = decoder::Unpacked::open_aside(batch).await?;
        Ok(BatchCursor { shard, lsn, time_ms, latest_ms: time_ms, batch, next: skip })
    }

    /// The next record and its place in the batch; it stays the next one until [`BatchCursor::pass`].
    pub fn next(&self) -> Option<(u32, &Bytes)> {
        Some((self.next, self.get(self.next)?))
    }

    /// The record at this place.
    pub fn get(&self, index: u32) -> Option<&Bytes> {
        self.batch.records().get(index as usize)
    }

    /// Goes on to the record behind the next one.
    pub fn pass(&mut self) {
        self.next += 1;
    }

    /// How far the shard is once everything before the next record was sent.
    pub fn reached(&self) -> ShardOffset {
        let whole = self.next().is_none();
        ShardOffset { lsn: self.lsn, index: self.next.saturating_sub(1), whole, latest_ms: self.latest_ms }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstream_records::encoder::Batch;
    use hstream_store::NewBatch;

    #[tokio::test]
    async fn records_pass_from_the_first_that_was_not_sent_to_the_last() {
        let mut batch = Batch::default();
        [b"a", b"b", b"c"].iter().for_each(|record| batch.push(&record.as_slice()));
        let NewBatch { bytes, records, .. } = batch.finish();
        let batch = StoredBatch { lsn: 5, time_ms: 9, records, bytes };
        let mut batch = BatchCursor::open(7, batch, 1).await.unwrap();
        assert_eq!(batch.reached(), ShardOffset { lsn: 5, index: 0, whole: false, latest_ms: 9 });
        let mut found = Vec::new();
        while let Some((index, record)) = batch.next() {
            found.push((index, record.clone()));
            batch.pass();
        }
        assert_eq!(found, [(1, Bytes::from_static(b"b")), (2, Bytes::from_static(b"c"))]);
        assert_eq!(batch.reached(), ShardOffset { lsn: 5, index: 2, whole: true, latest_ms: 9 });
    }
}
