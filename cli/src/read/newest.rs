//! Finds the newest records of a stream.

use super::source::Source;
use anyhow::Result;
use hstreamdb::{Client, Offset, ReadFrom, Reader, ReceivedRecord};
use std::time::{Duration, SystemTime};

/// The initial look-back period, and the factor by which it grows.
const INITIAL_SPAN: Duration = Duration::from_secs(1);
const SPAN_FACTOR: u32 = 4;
/// Beyond this look-back period, the whole stream is read.
const MAX_SPAN: Duration = Duration::from_secs(400 * 86_400);

/// Returns the newest `count` records, oldest first, and the reader that has ended after them. Streams can only be read
/// forwards, so this reads the last second, then the last four, and so on until it has enough.
///
/// # Errors
/// Reading failed.
pub(super) async fn newest(
    client: &Client,
    source: &Source,
    count: usize,
) -> Result<(Vec<ReceivedRecord>, Reader)> {
    let mut span = INITIAL_SPAN;
    loop {
        let start = SystemTime::now().checked_sub(span).filter(|_| span < MAX_SPAN);
        let from = start.map_or(ReadFrom::Offset(Offset::Earliest), ReadFrom::from);
        let reader = source.open(client, from, Some(Offset::Latest)).await?;
        let mut records = Vec::new();
        while let Some(batch) = reader.next_batch().await? {
            records.extend(source.records(&batch)?.cloned());
            if records.len() > 2 * count + 10_000 {
                keep(&mut records, count);
            }
        }
        if records.len() >= count || start.is_none() {
            keep(&mut records, count);
            return Ok((records, reader));
        }
        span *= SPAN_FACTOR;
    }
}

/// Keeps the newest `count` records, merging shards by time. Id order wins within a shard, so a record stamped by a
/// fast clock never sorts after its successor.
fn keep(records: &mut Vec<ReceivedRecord>, count: usize) {
    records.sort_by_key(|record| record.id);
    // Shard and time of the following record.
    let mut next = (0, i64::MAX);
    let timed = records.drain(..).rev().map(|record| {
        let shard = record.id.shard_id;
        let time_ms = record.publish_time_ms;
        next = (shard, if next.0 == shard { next.1.min(time_ms) } else { time_ms });
        (next.1, record)
    });
    let mut timed: Vec<_> = timed.collect();
    timed.sort_by_key(|(time_ms, record)| (*time_ms, record.id));
    let newest = timed.len().saturating_sub(count);
    records.extend(timed.into_iter().skip(newest).map(|(_, record)| record));
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstreamdb::{PayloadKind, RecordId};

    #[test]
    fn future_timestamp_does_not_reorder_a_shard() {
        let record = |(shard_id, batch_id, publish_time_ms)| ReceivedRecord {
            id: RecordId { shard_id, batch_id, batch_index: 0 },
            key: String::new(),
            attributes: Vec::new(),
            publish_time_ms,
            kind: PayloadKind::Raw,
            payload: Default::default(),
        };
        let mut records: Vec<_> =
            [(2, 7, 25), (1, 4, 40), (1, 1, 10), (1, 2, 9_000), (1, 3, 20), (2, 8, 30)].map(record).into();
        keep(&mut records, 5);
        let ids: Vec<_> = records.iter().map(|record| record.id.batch_id).collect();
        assert_eq!(ids, [2, 3, 7, 8, 4]);
    }
}
