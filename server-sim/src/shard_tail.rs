//! Reads the newest batches of a shard.
//!
//! A log is read forwards and its LSNs have gaps, so the number of batches in a range is known only after
//! reading it.

use crate::records::MAX_CONTENT_BYTES;
use crate::store::{LogStore, Lsn, ReadLimits, Result, ShardId, StoredBatch};
use hstreamdb_proto::api::{BatchedRecord, CompressionType};
use hstreamdb_proto::compression::stated_len;
use prost::Message as _;
use std::collections::VecDeque;

/// Maximum reads per call.
const MAX_READS: usize = 64;
/// Limits of one read.
const LIMITS: ReadLimits = ReadLimits { max_batches: 64, max_bytes: 1 << 20 };
/// Maximum reads for one range before a smaller range is tried.
const MAX_READS_PER_RANGE: usize = 4;
/// Factor by which the range grows in each step.
const GROWTH: u64 = 8;

/// Returns the newest batches of a shard that together hold `records` records, oldest first. Returns fewer if
/// the shard has no more, or once they reach `bytes`.
///
/// # Errors
/// Errors of the log.
pub(crate) async fn newest(
    log: &dyn LogStore,
    shard: ShardId,
    records: u64,
    bytes: usize,
) -> Result<Vec<StoredBatch>> {
    let first = log.trim_point(shard)?;
    // Everything from here on is in `found`.
    let mut reached = log.tail(shard)?.saturating_add(1);
    let mut found = VecDeque::new();
    let mut step = 1;
    let mut reads = 0;
    while reached > first && count(&found) < records && size(&found) < bytes && reads < MAX_READS {
        let from = reached.saturating_sub(step).max(first);
        match between(log, shard, from, reached, &mut reads).await? {
            Some(part) => {
                part.into_iter().rev().for_each(|batch| found.push_front(batch));
                (reached, step) = (from, step.saturating_mul(GROWTH));
            }
            None => step = (step / GROWTH / GROWTH).max(1),
        }
    }
    while found
        .front()
        .is_some_and(|oldest: &StoredBatch| count(&found) - u64::from(oldest.records) >= records)
    {
        found.pop_front();
    }
    Ok(found.into())
}

/// Returns the memory needed to unpack the largest of these batches, which are unpacked one at a time. A
/// batch may exceed its declared size, but not [`MAX_CONTENT_BYTES`].
pub(crate) fn largest<'a>(batches: impl IntoIterator<Item = &'a StoredBatch>) -> usize {
    let content = |batch: &StoredBatch| {
        let envelope = BatchedRecord::decode(batch.bytes.clone()).unwrap_or_default();
        let kind = CompressionType::try_from(envelope.compression_type).unwrap_or_default();
        stated_len(kind, &envelope.payload).unwrap_or(MAX_CONTENT_BYTES).min(MAX_CONTENT_BYTES)
    };
    // A growing buffer takes up to twice its length.
    2 * batches.into_iter().map(content).max().unwrap_or_default()
}

fn count(batches: &VecDeque<StoredBatch>) -> u64 {
    batches.iter().map(|batch| u64::from(batch.records)).sum()
}

fn size(batches: &VecDeque<StoredBatch>) -> usize {
    batches.iter().map(|batch| batch.bytes.len()).sum()
}

/// Reads the batches in a range of a shard. Returns `None` if there are too many.
async fn between(
    log: &dyn LogStore,
    shard: ShardId,
    mut from: Lsn,
    end: Lsn,
    reads: &mut usize,
) -> Result<Option<Vec<StoredBatch>>> {
    let mut found = Vec::new();
    for _ in 0..MAX_READS_PER_RANGE {
        *reads += 1;
        let chunk = log.read(shard, from, LIMITS).await?;
        let is_over = chunk.next <= from || chunk.next >= end;
        found.extend(chunk.batches.into_iter().filter(|batch| batch.lsn < end));
        if is_over {
            return Ok(Some(found));
        }
        from = chunk.next;
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::disk::{Disk, FaultDisk};
    use crate::store::embedded::{EmbeddedOptions, EmbeddedStore};
    use crate::store::{NewBatch, ShardSpec};
    use bytes::Bytes;
    use std::sync::Arc;

    #[tokio::test]
    async fn newest_returns_enough_batches_for_the_requested_records() {
        let disk = Arc::new(FaultDisk::new()) as Arc<dyn Disk>;
        let options = EmbeddedOptions { reserve_bytes: 0, ..EmbeddedOptions::default() };
        let log = EmbeddedStore::open(disk, options).await.unwrap().log();
        log.create_shards(&[ShardSpec { shard: 1, retention_secs: 0, replicas: 1 }]).await.unwrap();
        let found = async |records, bytes| {
            let batches = newest(&*log, 1, records, bytes).await.unwrap();
            batches.iter().map(|batch| batch.bytes.to_vec()).collect::<Vec<_>>()
        };
        assert!(found(10, 100).await.is_empty());
        let text = |number: usize| format!("{number:03}").into_bytes();
        let appended = (0..700).map(|number| {
            log.append(1, NewBatch { bytes: Bytes::from(text(number)), records: 2, producer: None })
        });
        futures::future::try_join_all(appended).await.unwrap();
        for (records, expected) in
            [(1, 699..700), (2, 699..700), (3, 698..700), (1000, 200..700), (9999, 0..700)]
        {
            assert_eq!(found(records, 1 << 20).await, expected.map(text).collect::<Vec<_>>(), "{records}");
        }
        assert_eq!(found(9999, 1).await, [text(699)]);
        log.trim(1, log.tail(1).unwrap() - 3).await.unwrap();
        assert_eq!(found(9999, 1 << 20).await, [text(697), text(698), text(699)]);
    }
}
