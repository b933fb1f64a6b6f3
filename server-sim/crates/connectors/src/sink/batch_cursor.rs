//! A cursor over the records of a stored batch.

use super::pending_states::ShardOffset;
use bytes::Bytes;
use hstream_records::{decoder, is_continued};
use hstream_store::{Lsn, ShardId, StoredBatch};

/// A decoded batch and the index of its next record.
#[derive(Debug)]
pub(super) struct BatchCursor {
    pub shard: ShardId,
    pub lsn: Lsn,
    pub time_ms: u64,
    /// The highest append time of the shard up to this batch.
    pub latest_ms: u64,
    /// Whether the commit of a view goes on in the next batch.
    pub is_continued: bool,
    batch: decoder::Unpacked,
    next: u32,
}

impl BatchCursor {
    /// Decodes a batch and skips its first `skip` records.
    ///
    /// # Errors
    /// The batch cannot be decoded. The failure is permanent.
    pub async fn open(shard: ShardId, batch: StoredBatch, skip: u32) -> Result<BatchCursor, String> {
        let lsn = batch.lsn;
        let time_ms = batch.time_ms;
        let is_continued = is_continued(&batch);
        let batch = decoder::Unpacked::open_aside(batch).await?;
        Ok(BatchCursor { shard, lsn, time_ms, latest_ms: time_ms, is_continued, batch, next: skip })
    }

    /// Returns the next record and its index, without advancing. [`BatchCursor::pass`] advances.
    pub fn next(&self) -> Option<(u32, &Bytes)> {
        Some((self.next, self.get(self.next)?))
    }

    /// Returns the record at `index`.
    pub fn get(&self, index: u32) -> Option<&Bytes> {
        self.batch.records().get(index as usize)
    }

    /// Advances by one record.
    pub fn pass(&mut self) {
        self.next += 1;
    }

    /// Returns the shard offset that covers all records before the next one.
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
    async fn cursor_yields_records_from_the_first_unsent_to_the_last() {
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
