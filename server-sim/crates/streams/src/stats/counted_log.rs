//! The `LogStore` decorator through which all appends and reads of stream records go.

use super::Stats;
use futures::future::BoxFuture;
use hstream_store::condition::AppendCondition;
use hstream_store::{
    Appended, LogStore, Lsn, NewBatch, ReadChunk, ReadLimits, Result, ShardId, StampError, StoreError,
};
use hstream_store::{Layer, Layered};
use std::sync::Arc;
use tokio::time::Instant;

/// A log decorator that counts appends and reads per stream and node, and rejects appends to deleted streams.
#[derive(Debug)]
pub struct CountedLog {
    log: Arc<dyn LogStore>,
    stats: Arc<Stats>,
}

impl CountedLog {
    /// Wraps a log.
    pub fn over(log: Arc<dyn LogStore>, stats: Arc<Stats>) -> Arc<dyn LogStore> {
        Arc::new(Layered(CountedLog { log, stats }))
    }

    async fn counted(
        &self,
        shard: ShardId,
        bytes: usize,
        append: BoxFuture<'_, Result<Appended>>,
    ) -> Result<Appended> {
        // The shards of a force-deleted stream remain until its subscriptions have drained them.
        let counters = self.stats.taking(shard).ok_or(StoreError::ShardNotFound(shard))?;
        let started = Instant::now();
        let outcome = append.await;
        match &outcome {
            Ok(appended) => {
                self.stats.append_latency().record(started.elapsed());
                counters.append(Some((bytes, appended.records)));
            }
            // Not a failure: the batch is sent again, after the missing ones or without its duplicates.
            Err(StoreError::Stamp(StampError::Gap { .. }) | StoreError::Conflict { .. }) => {}
            Err(_) => counters.append(None),
        }
        outcome
    }
}

impl Layer for CountedLog {
    fn log(&self) -> &Arc<dyn LogStore> {
        &self.log
    }

    async fn append(&self, shard: ShardId, batch: NewBatch) -> Result<Appended> {
        self.counted(shard, batch.bytes.len(), self.log.append(shard, batch)).await
    }

    fn append_if(
        &self,
        shard: ShardId,
        batch: NewBatch,
        condition: AppendCondition,
    ) -> BoxFuture<'_, Result<Appended>> {
        Box::pin(self.counted(shard, batch.bytes.len(), self.log.append_if(shard, batch, condition)))
    }

    async fn read(&self, shard: ShardId, from: Lsn, limits: ReadLimits) -> Result<ReadChunk> {
        let started = Instant::now();
        let chunk = self.log.read(shard, from, limits).await?;
        self.stats.read_log(shard, &chunk.batches, started.elapsed());
        Ok(chunk)
    }
}
