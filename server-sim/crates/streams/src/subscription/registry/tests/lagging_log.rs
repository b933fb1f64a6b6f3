//! A log whose reads lag behind the appends of other nodes.

use async_trait::async_trait;
use hstream_store::{
    Appended, Lag, LogStats, LogStore, Lsn, NewBatch, ReadChunk, ReadLimits, Result, ShardId, ShardSpec,
    TailWatch,
};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

#[derive(Debug)]
pub(super) struct LaggingLog {
    pub(super) log: Arc<dyn LogStore>,
    /// Reads find nothing until [`LogStore::catch_up`] clears this.
    pub(super) lags: AtomicBool,
}

#[async_trait]
impl LogStore for LaggingLog {
    async fn read(&self, shard: ShardId, from: Lsn, limits: ReadLimits) -> Result<ReadChunk> {
        if self.lags.load(Ordering::SeqCst) {
            return Ok(ReadChunk { next: from, ..ReadChunk::default() });
        }
        self.log.read(shard, from, limits).await
    }

    async fn catch_up(&self, _: &[ShardId]) -> Result<()> {
        self.lags.store(false, Ordering::SeqCst);
        Ok(())
    }

    async fn create_shards(&self, shards: &[ShardSpec]) -> Result<()> {
        self.log.create_shards(shards).await
    }

    async fn delete_shards(&self, shards: &[ShardId]) -> Result<()> {
        self.log.delete_shards(shards).await
    }

    fn shards(&self) -> Vec<ShardSpec> {
        self.log.shards()
    }

    async fn append(&self, shard: ShardId, batch: NewBatch) -> Result<Appended> {
        self.log.append(shard, batch).await
    }

    async fn fence(&self, shard: ShardId, producer: u128, epoch: u32) -> Result<()> {
        self.log.fence(shard, producer, epoch).await
    }

    fn tail(&self, shard: ShardId) -> Result<Lsn> {
        self.log.tail(shard)
    }

    fn watch_tail(&self, shard: ShardId) -> Result<TailWatch> {
        self.log.watch_tail(shard)
    }

    fn trim_point(&self, shard: ShardId) -> Result<Lsn> {
        self.log.trim_point(shard)
    }

    async fn trim(&self, shard: ShardId, up_to: Lsn) -> Result<()> {
        self.log.trim(shard, up_to).await
    }

    async fn find_time(&self, shard: ShardId, time_ms: u64) -> Result<Lsn> {
        self.log.find_time(shard, time_ms).await
    }

    fn lag(&self, shard: ShardId, after: Lsn) -> Result<Lag> {
        self.log.lag(shard, after)
    }

    fn figures(&self) -> LogStats {
        self.log.figures()
    }
}
