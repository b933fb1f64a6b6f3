//! A simulated network link between a node and its store, for partition tests.
//!
//! Nodes in one process share an engine without a network. A node whose link is cut gets no responses and
//! sees no changes. After the link heals, the node learns that it missed changes.

use super::gate::{Gate, GateWatch};
use super::{
    Appended, Expect, Guard, Lag, LogStats, LogStore, Lsn, MetaStore, MetaWatch, MissingReplicas, NewBatch,
    ReadChunk, ReadLimits, Result, ShardId, ShardSpec, TailWatch, Versioned, Written,
};
use crate::condition::{AppendCondition, Priority};
use crate::named_producer::NamedPosition;
use crate::scrub::ScrubReport;
use async_trait::async_trait;
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;

/// Default timeout of a call through a cut link.
pub const LINK_TIMEOUT: Duration = Duration::from_secs(5);

/// One node's links to the log and to the metadata, which can be cut independently.
///
/// While a link is cut:
///
/// - Async calls wait, and fail with [`StoreError::Unreachable`](super::StoreError::Unreachable) after the
///   timeout. So do calls that were in flight, although they may have been applied.
/// - Synchronous calls fail immediately.
/// - Metadata watches yield nothing. They yield [`WatchEvent::Missed`](super::WatchEvent::Missed) after
///   healing.
/// - Shard tails do not advance.
#[derive(Debug, Clone)]
pub struct FaultLink {
    log: Arc<LinkedLog>,
    meta: Arc<LinkedMeta>,
}

impl FaultLink {
    /// Creates a connected link. `timeout` applies while it is cut, and defaults to [`LINK_TIMEOUT`].
    pub fn new(log: Arc<dyn LogStore>, meta: Arc<dyn MetaStore>, timeout: Option<Duration>) -> Self {
        let timeout = timeout.unwrap_or(LINK_TIMEOUT);
        FaultLink {
            log: Arc::new(LinkedLog { log, gate: Gate::new("the log", timeout) }),
            meta: Arc::new(LinkedMeta { meta, gate: Gate::new("the metadata", timeout) }),
        }
    }

    /// The log through this link.
    pub fn log(&self) -> Arc<dyn LogStore> {
        Arc::clone(&self.log) as Arc<dyn LogStore>
    }

    /// The metadata through this link.
    pub fn meta(&self) -> Arc<dyn MetaStore> {
        Arc::clone(&self.meta) as Arc<dyn MetaStore>
    }

    /// Cuts or heals the link to the log.
    pub fn set_log(&self, open: bool) {
        self.log.gate.set_open(open);
    }

    /// Cuts or heals the link to the metadata.
    pub fn set_meta(&self, open: bool) {
        self.meta.gate.set_open(open);
    }

    /// Cuts both links.
    pub fn cut(&self) {
        self.set_log(false);
        self.set_meta(false);
    }

    /// Heals both links.
    pub fn heal(&self) {
        self.set_log(true);
        self.set_meta(true);
    }
}

#[derive(Debug)]
struct LinkedLog {
    log: Arc<dyn LogStore>,
    gate: Arc<Gate>,
}

#[async_trait]
impl LogStore for LinkedLog {
    async fn create_shards(&self, shards: &[ShardSpec]) -> Result<()> {
        self.gate.through("creating shards", self.log.create_shards(shards)).await
    }

    async fn delete_shards(&self, shards: &[ShardId]) -> Result<()> {
        self.gate.through("deleting shards", self.log.delete_shards(shards)).await
    }

    /// Works while the link is cut, because this method cannot fail.
    fn shards(&self) -> Vec<ShardSpec> {
        self.log.shards()
    }

    async fn set_retention(&self, shards: &[ShardId], secs: u32, revision: u64) -> Result<Option<u32>> {
        self.gate.through("changing the retention", self.log.set_retention(shards, secs, revision)).await
    }

    fn replicas(&self, shard: ShardId) -> Option<u32> {
        self.log.replicas(shard)
    }

    fn max_replicas(&self) -> u32 {
        self.log.max_replicas()
    }

    async fn raise_replicas(&self, shards: &[ShardId], replicas: u32) -> Result<()> {
        self.gate.through("adding replicas", self.log.raise_replicas(shards, replicas)).await
    }

    async fn lower_replicas(&self, shards: &[ShardId], replicas: u32) -> Result<Vec<ShardId>> {
        self.gate.through("removing replicas", self.log.lower_replicas(shards, replicas)).await
    }

    fn copies(&self, chosen: Option<u32>) -> u32 {
        self.log.copies(chosen)
    }

    async fn away(&self, shards: &[ShardSpec]) -> Vec<ShardId> {
        self.log.away(shards).await
    }

    async fn peers(&self) -> Result<Vec<crate::StorePeer>> {
        self.gate.through("listing the peers", self.log.peers()).await
    }

    async fn start_scrub(&self) -> Result<()> {
        self.gate.through("starting a scrub", self.log.start_scrub()).await
    }

    async fn scrub_report(&self) -> Result<ScrubReport> {
        self.gate.through("asking for the scrub's report", self.log.scrub_report()).await
    }

    fn missing_copies(&self) -> Vec<MissingReplicas> {
        self.log.missing_copies()
    }

    async fn append(&self, shard: ShardId, batch: NewBatch) -> Result<Appended> {
        self.gate.through("appending", self.log.append(shard, batch)).await
    }

    async fn append_if(
        &self,
        shard: ShardId,
        batch: NewBatch,
        condition: AppendCondition,
    ) -> Result<Appended> {
        self.gate.through("appending", self.log.append_if(shard, batch, condition)).await
    }

    fn room(&self, shard: ShardId, priority: Priority) -> Option<u64> {
        self.log.room(shard, priority)
    }

    fn accepted_tail(&self, shard: ShardId) -> Result<Lsn> {
        self.gate.through_now("asking for the accepted tail", || self.log.accepted_tail(shard))
    }

    fn keyless_through(&self, shard: ShardId, after: Lsn) -> Result<Lsn> {
        self.gate.through_now("asking for idempotency keys", || self.log.keyless_through(shard, after))
    }

    async fn fence(&self, shard: ShardId, producer: u128, epoch: u32) -> Result<()> {
        self.gate.through("fencing a producer", self.log.fence(shard, producer, epoch)).await
    }

    async fn named_positions(&self, shard: ShardId) -> Result<Vec<NamedPosition>> {
        self.gate.through("reading the named producers", self.log.named_positions(shard)).await
    }

    fn stamps_lost_ms(&self, shard: ShardId) -> Option<u64> {
        self.log.stamps_lost_ms(shard)
    }

    async fn read(&self, shard: ShardId, from: Lsn, limits: ReadLimits) -> Result<ReadChunk> {
        self.gate.through("reading", self.log.read(shard, from, limits)).await
    }

    fn tail(&self, shard: ShardId) -> Result<Lsn> {
        self.gate.through_now("asking for a tail", || self.log.tail(shard))
    }

    fn first_lsn_since_restore(&self, shard: ShardId) -> Option<Lsn> {
        self.log.first_lsn_since_restore(shard)
    }

    fn watch_tail(&self, shard: ShardId) -> Result<TailWatch> {
        Ok(self.log.watch_tail(shard)?.behind(GateWatch::new(&self.gate)))
    }

    fn trim_point(&self, shard: ShardId) -> Result<Lsn> {
        self.gate.through_now("asking for a trim point", || self.log.trim_point(shard))
    }

    async fn trim(&self, shard: ShardId, up_to: Lsn) -> Result<()> {
        self.gate.through("trimming", self.log.trim(shard, up_to)).await
    }

    async fn find_time(&self, shard: ShardId, time_ms: u64) -> Result<Lsn> {
        self.gate.through("looking for a time", self.log.find_time(shard, time_ms)).await
    }

    async fn find_kept(&self, shard: ShardId, time_ms: u64) -> Result<Lsn> {
        self.gate.through("looking for a time", self.log.find_kept(shard, time_ms)).await
    }

    async fn find_expired(&self, shard: ShardId, secs: u32) -> Result<Option<Lsn>> {
        self.gate.through("looking for expired batches", self.log.find_expired(shard, secs)).await
    }

    fn lag(&self, shard: ShardId, after: Lsn) -> Result<Lag> {
        self.gate.through_now("reading the lag", || self.log.lag(shard, after))
    }

    async fn measure(&self, shard: ShardId, after: Lsn) -> Result<crate::Measured> {
        self.gate.through_now("measuring the lag", || Ok(()))?;
        self.log.measure(shard, after).await
    }

    async fn record_offset(&self, shard: ShardId, after: Lsn) -> Result<Option<i64>> {
        self.gate.through_now("counting records", || Ok(()))?;
        self.log.record_offset(shard, after).await
    }

    fn figures(&self) -> LogStats {
        self.log.figures()
    }

    async fn catch_up(&self, shards: &[ShardId]) -> Result<()> {
        self.gate.through("catching up", self.log.catch_up(shards)).await
    }

    async fn outgrow(&self, given_out: &[(ShardId, Lsn)]) -> Result<()> {
        self.log.outgrow(given_out).await
    }
}

#[derive(Debug)]
struct LinkedMeta {
    meta: Arc<dyn MetaStore>,
    gate: Arc<Gate>,
}

#[async_trait]
impl MetaStore for LinkedMeta {
    async fn get(&self, key: &str) -> Result<Option<Versioned>> {
        self.gate.through(key, self.meta.get(key)).await
    }

    async fn list(&self, prefix: &str) -> Result<Vec<(String, Versioned)>> {
        self.gate.through(prefix, self.meta.list(prefix)).await
    }

    async fn put(&self, key: &str, value: Bytes, expect: Expect) -> Result<u64> {
        self.gate.through(key, self.meta.put(key, value, expect)).await
    }

    async fn put_many(&self, values: Vec<(String, Bytes)>, guard: Option<Guard>) -> Result<Written> {
        self.gate.through("writing several values", self.meta.put_many(values, guard)).await
    }

    async fn delete(&self, key: &str, expect: Expect) -> Result<()> {
        self.gate.through(key, self.meta.delete(key, expect)).await
    }

    fn watch(&self, prefix: &str) -> MetaWatch {
        self.meta.watch(prefix).behind(GateWatch::new(&self.gate))
    }

    async fn settle(&self) -> Result<bool> {
        self.gate.through("waiting for watches", self.meta.settle()).await
    }
}

#[cfg(test)]
mod tests;
