//! Decorators for a [`LogStore`].

use super::condition::{AppendCondition, Priority};
use super::lsn_map::LsnMap;
use super::named_producer::NamedPosition;
use super::scrub::ScrubReport;
use super::{
    Appended, Lag, LogStats, LogStore, Lsn, MissingReplicas, NewBatch, ReadChunk, ReadLimits, Result,
    ShardId, ShardSpec, TailWatch,
};
use async_trait::async_trait;
use futures::future::BoxFuture;
use std::fmt;
use std::sync::Arc;

/// A [`LogStore`] decorator. Methods that are not overridden delegate to the inner log.
pub trait Layer: Send + Sync + fmt::Debug + 'static {
    /// Returns the inner log.
    fn log(&self) -> &Arc<dyn LogStore>;

    /// Wraps calls to the inner log that are async and fallible, other than appends and reads.
    fn call<T: Send + 'static>(
        &self,
        call: impl Future<Output = Result<T>> + Send + 'static,
    ) -> impl Future<Output = Result<T>> + Send {
        call
    }

    /// Returns the conversion between the inner log's LSNs and the caller's. The other methods see the inner ones.
    fn lsn_map(&self, _shard: ShardId) -> LsnMap<'_> {
        LsnMap::default()
    }

    /// [`LogStore::append`].
    fn append(&self, shard: ShardId, batch: NewBatch) -> impl Future<Output = Result<Appended>> + Send {
        self.log().append(shard, batch)
    }

    /// [`LogStore::append_if`].
    fn append_if(
        &self,
        shard: ShardId,
        batch: NewBatch,
        condition: AppendCondition,
    ) -> BoxFuture<'_, Result<Appended>> {
        let log = self.log().clone();
        Box::pin(self.call(async move { log.append_if(shard, batch, condition).await }))
    }

    /// [`LogStore::read`].
    fn read(
        &self,
        shard: ShardId,
        from: Lsn,
        limits: ReadLimits,
    ) -> impl Future<Output = Result<ReadChunk>> + Send {
        self.log().read(shard, from, limits)
    }
}

/// Adapts a [`Layer`] to [`LogStore`].
#[derive(Debug)]
pub struct Layered<L>(pub L);

impl<L: Layer> Layered<L> {
    /// Boxes [`Layer::call`]. Rust 1.91 cannot prove that a future which awaits it directly is `Send`.
    fn call<T: Send + 'static>(
        &self,
        call: impl Future<Output = Result<T>> + Send + 'static,
    ) -> BoxFuture<'_, Result<T>> {
        Box::pin(self.0.call(call))
    }

    /// Converts an LSN that is either that of a batch or the tail plus one.
    fn public_position(&self, shard: ShardId, found: Lsn) -> Lsn {
        let map = self.0.lsn_map(shard);
        let is_end = !map.0.is_empty() && self.0.log().tail(shard).is_ok_and(|tail| tail < found);
        if is_end { map.public_from(found) } else { map.public(found) }
    }
}

#[async_trait]
impl<L: Layer> LogStore for Layered<L> {
    async fn create_shards(&self, shards: &[ShardSpec]) -> Result<()> {
        let log = self.0.log().clone();
        let shards = shards.to_vec();
        self.call(async move { log.create_shards(&shards).await }).await
    }

    async fn delete_shards(&self, shards: &[ShardId]) -> Result<()> {
        let log = self.0.log().clone();
        let shards = shards.to_vec();
        self.call(async move { log.delete_shards(&shards).await }).await
    }

    fn shards(&self) -> Vec<ShardSpec> {
        self.0.log().shards()
    }

    async fn set_retention(&self, shards: &[ShardId], secs: u32, revision: u64) -> Result<Option<u32>> {
        let log = self.0.log().clone();
        let shards = shards.to_vec();
        self.call(async move { log.set_retention(&shards, secs, revision).await }).await
    }

    fn replicas(&self, shard: ShardId) -> Option<u32> {
        self.0.log().replicas(shard)
    }

    fn max_replicas(&self) -> u32 {
        self.0.log().max_replicas()
    }

    async fn raise_replicas(&self, shards: &[ShardId], replicas: u32) -> Result<()> {
        let log = self.0.log().clone();
        let shards = shards.to_vec();
        self.call(async move { log.raise_replicas(&shards, replicas).await }).await
    }

    async fn lower_replicas(&self, shards: &[ShardId], replicas: u32) -> Result<Vec<ShardId>> {
        let log = self.0.log().clone();
        let shards = shards.to_vec();
        self.call(async move { log.lower_replicas(&shards, replicas).await }).await
    }

    fn copies(&self, chosen: Option<u32>) -> u32 {
        self.0.log().copies(chosen)
    }

    async fn away(&self, shards: &[ShardSpec]) -> Vec<ShardId> {
        self.0.log().away(shards).await
    }

    async fn peers(&self) -> Result<Vec<crate::StorePeer>> {
        let log = self.0.log().clone();
        self.call(async move { log.peers().await }).await
    }

    async fn start_scrub(&self) -> Result<()> {
        let log = self.0.log().clone();
        self.call(async move { log.start_scrub().await }).await
    }

    async fn scrub_report(&self) -> Result<ScrubReport> {
        let log = self.0.log().clone();
        self.call(async move { log.scrub_report().await }).await
    }

    fn missing_copies(&self) -> Vec<MissingReplicas> {
        self.0.log().missing_copies()
    }

    async fn append(&self, shard: ShardId, batch: NewBatch) -> Result<Appended> {
        let appended = self.0.append(shard, batch).await?;
        Ok(Appended { lsn: self.0.lsn_map(shard).public(appended.lsn), ..appended })
    }

    async fn append_if(
        &self,
        shard: ShardId,
        batch: NewBatch,
        condition: AppendCondition,
    ) -> Result<Appended> {
        let map = self.0.lsn_map(shard);
        let appended =
            self.0.append_if(shard, batch, condition.translated(|lsn| map.stored_up_to(lsn))).await?;
        Ok(Appended { lsn: map.public(appended.lsn), ..appended })
    }

    fn room(&self, shard: ShardId, priority: Priority) -> Option<u64> {
        self.0.log().room(shard, priority)
    }

    fn accepted_tail(&self, shard: ShardId) -> Result<Lsn> {
        Ok(self.0.lsn_map(shard).public(self.0.log().accepted_tail(shard)?))
    }

    fn keyless_through(&self, shard: ShardId, after: Lsn) -> Result<Lsn> {
        let map = self.0.lsn_map(shard);
        Ok(map.public(self.0.log().keyless_through(shard, map.stored_up_to(after))?).max(after))
    }

    async fn fence(&self, shard: ShardId, producer: u128, epoch: u32) -> Result<()> {
        let log = self.0.log().clone();
        self.call(async move { log.fence(shard, producer, epoch).await }).await
    }

    async fn named_positions(&self, shard: ShardId) -> Result<Vec<NamedPosition>> {
        let log = self.0.log().clone();
        self.call(async move { log.named_positions(shard).await }).await
    }

    fn stamps_lost_ms(&self, shard: ShardId) -> Option<u64> {
        self.0.log().stamps_lost_ms(shard)
    }

    async fn read(&self, shard: ShardId, from: Lsn, limits: ReadLimits) -> Result<ReadChunk> {
        let map = self.0.lsn_map(shard);
        Ok(map.public_chunk(from, self.0.read(shard, map.stored_from(from), limits).await?))
    }

    fn prefetch(&self, reads: &mut dyn Iterator<Item = (ShardId, Lsn)>, limits: ReadLimits) {
        let mut stored = reads.map(|(shard, from)| (shard, self.0.lsn_map(shard).stored_from(from)));
        self.0.log().prefetch(&mut stored, limits);
    }

    fn tail(&self, shard: ShardId) -> Result<Lsn> {
        Ok(self.0.lsn_map(shard).public(self.0.log().tail(shard)?))
    }

    fn first_lsn_since_restore(&self, shard: ShardId) -> Option<Lsn> {
        let own = self.0.lsn_map(shard).0.last().map(|jump| jump.first);
        own.or_else(|| self.0.log().first_lsn_since_restore(shard))
    }

    fn watch_tail(&self, shard: ShardId) -> Result<TailWatch> {
        let watch = self.0.log().watch_tail(shard)?;
        let jumps = self.0.lsn_map(shard).0.to_vec();
        Ok(if jumps.is_empty() { watch } else { watch.translated(move |tail| LsnMap(&jumps).public(tail)) })
    }

    fn trim_point(&self, shard: ShardId) -> Result<Lsn> {
        Ok(self.0.lsn_map(shard).public_from(self.0.log().trim_point(shard)?))
    }

    async fn trim(&self, shard: ShardId, up_to: Lsn) -> Result<()> {
        let log = self.0.log().clone();
        let up_to = self.0.lsn_map(shard).stored_up_to(up_to);
        self.call(async move { log.trim(shard, up_to).await }).await
    }

    async fn find_time(&self, shard: ShardId, time_ms: u64) -> Result<Lsn> {
        let log = self.0.log().clone();
        let found = self.call(async move { log.find_time(shard, time_ms).await }).await?;
        Ok(self.public_position(shard, found))
    }

    async fn find_kept(&self, shard: ShardId, time_ms: u64) -> Result<Lsn> {
        let log = self.0.log().clone();
        let found = self.call(async move { log.find_kept(shard, time_ms).await }).await?;
        Ok(self.public_position(shard, found))
    }

    async fn find_expired(&self, shard: ShardId, secs: u32) -> Result<Option<Lsn>> {
        let log = self.0.log().clone();
        let found = self.call(async move { log.find_expired(shard, secs).await }).await?;
        Ok(found.map(|up_to| self.0.lsn_map(shard).public(up_to)))
    }

    fn lag(&self, shard: ShardId, after: Lsn) -> Result<Lag> {
        self.0.log().lag(shard, self.0.lsn_map(shard).stored_up_to(after))
    }

    async fn measure(&self, shard: ShardId, after: Lsn) -> Result<crate::Measured> {
        self.0.log().measure(shard, self.0.lsn_map(shard).stored_up_to(after)).await
    }

    async fn record_offset(&self, shard: ShardId, after: Lsn) -> Result<Option<i64>> {
        self.0.log().record_offset(shard, self.0.lsn_map(shard).stored_up_to(after)).await
    }

    fn figures(&self) -> LogStats {
        self.0.log().figures()
    }

    async fn catch_up(&self, shards: &[ShardId]) -> Result<()> {
        let log = self.0.log().clone();
        let shards = shards.to_vec();
        self.call(async move { log.catch_up(&shards).await }).await
    }

    async fn outgrow(&self, given_out: &[(ShardId, Lsn)]) -> Result<()> {
        let stored = |&(shard, lsn): &(ShardId, Lsn)| (shard, self.0.lsn_map(shard).stored_up_to(lsn));
        let log = self.0.log().clone();
        let given_out = Vec::from_iter(given_out.iter().map(stored));
        self.call(async move { log.outgrow(&given_out).await }).await
    }
}
