//! Checks the fields that a new query names against the newest stored records of its sources.

use crate::query::definitions::definition::Definition;
use crate::query::running::manager::Queries;
use crate::records::decoder::Unpacked;
use crate::shard_tail::newest;
use crate::store::{ShardId, StoredBatch};
use hstream_query::engine::{Coverage, Operator, Rows};
use std::time::Duration;
use tokio::time::timeout;

/// Limits of the sample of each shard. One batch is read regardless of its size.
const MAX_SHARD_RECORDS: u64 = 100;
const MAX_SHARD_BYTES: usize = 128 * 1024;
/// Maximum shards of a stream that are read.
const MAX_SHARDS: usize = 10;
/// A slow store must not delay the response to a statement that has succeeded.
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(2);

impl Queries {
    /// Returns the warnings about the fields of a new query. Its creator has the right to read its sources.
    pub async fn sampled_warnings(&self, query: &Definition) -> Vec<String> {
        let Ok(operator) = self.context.plan(query) else { return Vec::new() };
        timeout(SAMPLE_TIMEOUT, self.sample(query, operator)).await.ok().flatten().unwrap_or_default()
    }

    /// Returns `None` if the records cannot be read.
    async fn sample(&self, query: &Definition, mut operator: Box<dyn Operator>) -> Option<Vec<String>> {
        let log = &*self.context.journals;
        for (source, stream) in query.sources.iter().enumerate() {
            let has_records = |shard: &ShardId| matches!((log.trim_point(*shard), log.tail(*shard)), (Ok(first), Ok(last)) if first <= last);
            for shard in stream.shards().filter(has_records).take(MAX_SHARDS).collect::<Vec<_>>() {
                if !operator.watcher()?.awaits_fields() {
                    break;
                }
                let batches = newest(log, shard, MAX_SHARD_RECORDS, MAX_SHARD_BYTES).await.ok()?;
                // A batch may take megabytes once it is decompressed.
                let observed =
                    tokio::task::spawn_blocking(move || observe(operator, (source, shard), &batches));
                operator = observed.await.ok()??;
            }
        }
        Some(
            operator
                .watcher()?
                .warnings(Coverage::Newest)
                .into_iter()
                .map(|warning| warning.message)
                .collect(),
        )
    }
}

fn observe(
    mut operator: Box<dyn Operator>,
    (source, shard): (usize, ShardId),
    batches: &[StoredBatch],
) -> Option<Box<dyn Operator>> {
    for batch in batches {
        let unpacked = Unpacked::open(batch).ok()?;
        let StoredBatch { lsn, time_ms, .. } = batch;
        let rows =
            Rows { source, shard, lsn: *lsn, time_ms: *time_ms, first: 0, records: unpacked.records() };
        operator.watcher()?.observe(&[rows]);
    }
    Some(operator)
}
