//! The [`LogStore`] trait, which stores the records of every shard.

use crate::batch::{Appended, NewBatch, ReadChunk, ReadLimits};
use crate::condition::{AppendCondition, Priority};
use crate::error::{Result, StoreError};
use crate::lag::{Lag, Measured};
use crate::named_producer::NamedPosition;
use crate::now::now_ms;
use crate::peers::StorePeer;
use crate::replicas::MissingReplicas;
use crate::scrub::ScrubReport;
use crate::shard::{Lsn, ShardId, ShardSpec};
use crate::stats::LogStats;
use crate::tail_watch::TailWatch;
use async_trait::async_trait;
use std::fmt;
use std::time::Duration;

/// Maximum time that a trim or deletion waits for its disk space to be freed.
///
/// The operation is already durable by then. Any remaining space is freed in the background.
pub const RECLAIM_TIMEOUT: Duration = Duration::from_secs(1);

/// Durable storage for the records of every shard.
#[async_trait]
pub trait LogStore: Send + Sync + fmt::Debug + 'static {
    /// Creates the shards atomically. They are durable on return.
    async fn create_shards(&self, shards: &[ShardSpec]) -> Result<()>;

    /// Deletes shards, ignoring unknown ones.
    ///
    /// Waiting reads and appends fail with [`StoreError::ShardNotFound`](crate::StoreError::ShardNotFound).
    /// The duration does not depend on the amount of data, because space may be freed later.
    async fn delete_shards(&self, shards: &[ShardId]) -> Result<()>;

    /// Returns all shards.
    fn shards(&self) -> Vec<ShardSpec>;

    /// Changes the retention of shards. The change is durable on return, and expired batches are removed soon after.
    ///
    /// `revision` orders concurrent changes: a shard ignores a change with a lower revision than its last one. Unknown
    /// shards are ignored.
    ///
    /// An engine may be unable to extend the retention of stored batches. It then returns the shorter retention that
    /// they keep, in seconds.
    async fn set_retention(&self, _shards: &[ShardId], _secs: u32, _revision: u64) -> Result<Option<u32>> {
        Err(StoreError::Io("this store cannot change the retention of a shard".into()))
    }

    /// Returns the number of replicas of a shard. `None` if the shard is unknown or the engine has no replication.
    fn replicas(&self, _shard: ShardId) -> Option<u32> {
        None
    }

    /// Returns the highest number of replicas that a shard can have.
    fn max_replicas(&self) -> u32 {
        1
    }

    /// Gives shards at least this many replicas, and returns once the copying has begun.
    ///
    /// Other shards that are stored with them may get the replicas too. Unknown shards are ignored.
    /// [`StoreError::DiskFull`] means that the replicas do not fit and that no shard was changed.
    async fn raise_replicas(&self, _shards: &[ShardId], _replicas: u32) -> Result<()> {
        Err(StoreError::Io("this store does not replicate shards".into()))
    }

    /// Removes replicas of shards down to this many, but not below the count that a shard was created with. It must
    /// work while the store is full.
    ///
    /// Returns the shards that lost replicas, which may include others that are stored with them. Unknown shards are
    /// ignored.
    async fn lower_replicas(&self, _shards: &[ShardId], _replicas: u32) -> Result<Vec<ShardId>> {
        Err(StoreError::Io("this store does not replicate shards".into()))
    }

    /// Returns the replication factor for a new stream, given the requested one, if any.
    ///
    /// An engine without replication returns the requested value, or 1 by default.
    fn copies(&self, chosen: Option<u32>) -> u32 {
        chosen.unwrap_or(1)
    }

    /// Returns the shards, among these new ones, that could not accept records now because their servers are
    /// down.
    async fn away(&self, _shards: &[ShardSpec]) -> Vec<ShardId> {
        Vec::new()
    }

    /// Returns the shards that were recently found under-replicated. Empty for an engine without replication.
    fn missing_copies(&self) -> Vec<MissingReplicas> {
        Vec::new()
    }

    /// Asks the servers that hold the store for their state, and returns them in name order. Empty for a local engine.
    async fn peers(&self) -> Result<Vec<StorePeer>> {
        Ok(Vec::new())
    }

    /// Begins a full pass of the scrub without a rate limit, in place of a running one, and returns at once.
    ///
    /// Afterwards, [`LogStore::scrub_report`] has a running pass, or a last one that began during or after this call.
    async fn start_scrub(&self) -> Result<()> {
        Err(StoreError::Io("this store has no scrub".into()))
    }

    /// Returns the state of the scrub, and the known damage. All nodes of a cluster get the same report.
    async fn scrub_report(&self) -> Result<ScrubReport> {
        Ok(ScrubReport::default())
    }

    /// Appends one batch and resolves after it is durable (`fdatasync` has returned).
    ///
    /// A shard assigns LSNs in the order in which the returned futures are first polled. Dropping the future
    /// does not cancel the append.
    ///
    /// A batch with a [`ProducerStamp`](crate::ProducerStamp) is stored exactly once. A duplicate waits until
    /// the original is durable and returns its ids. An out-of-order stamp fails with a
    /// [`StampError`](crate::StampError).
    async fn append(&self, shard: ShardId, batch: NewBatch) -> Result<Appended>;

    /// Like [`LogStore::append`], under a condition. A repeated stamp succeeds regardless of the condition.
    ///
    /// # Errors
    /// Also [`StoreError::Conflict`] if the condition on the keys may not hold. Nothing was stored then.
    async fn append_if(
        &self,
        _shard: ShardId,
        _batch: NewBatch,
        _condition: AppendCondition,
    ) -> Result<Appended> {
        Err(StoreError::Io("this store does not support idempotency keys".into()))
    }

    /// Estimates the bytes of batches that a shard can still take at a priority. `None` if no limit is known.
    ///
    /// An unknown shard stands for one with the replicas of the metadata. This may block as [`LogStore::figures`] does.
    fn room(&self, _shard: ShardId, _priority: Priority) -> Option<u64> {
        self.figures().free_bytes
    }

    /// Returns an LSN up to which no batch after `after` has idempotency keys: at least `after`, and otherwise at most
    /// the tail.
    fn keyless_through(&self, _shard: ShardId, after: Lsn) -> Result<Lsn> {
        Ok(after)
    }

    /// Claims an epoch for a producer, which fences its lower epochs on this shard.
    ///
    /// After this call the shard stores no batch of that producer with a lower epoch, from any node, even if
    /// the batch is already in flight. Batches stored earlier have lower LSNs than all later ones. A fence is
    /// invisible to readers, uses no LSN and is idempotent.
    ///
    /// # Errors
    /// Returns [`StampError::Fenced`](crate::StampError::Fenced) if a higher epoch was claimed, or any error
    /// of [`LogStore::append`].
    async fn fence(&self, shard: ShardId, producer: u128, epoch: u32) -> Result<()>;

    /// Returns the last durable batch of each [named producer](crate::named_producer) in a shard.
    ///
    /// After a [`LogStore::fence`], the result includes every batch of the fenced epochs that is ever stored. Trims and
    /// retention do not affect it.
    async fn named_positions(&self, _shard: ShardId) -> Result<Vec<NamedPosition>> {
        Err(crate::StoreError::Io("this store does not support named producers".into()))
    }

    /// Returns when the store last found that a shard may have lost stamps, in Unix milliseconds.
    ///
    /// [`LogStore::named_positions`] may omit batches from before that time. Call it first, because it detects the
    /// loss.
    fn stamps_lost_ms(&self, _shard: ShardId) -> Option<u64> {
        None
    }

    /// Reads from LSN `from` (inclusive), never beyond the durable tail and never waiting for new data.
    async fn read(&self, shard: ShardId, from: Lsn, limits: ReadLimits) -> Result<ReadChunk>;

    /// Announces the shards and positions of a reader's next reads, beginning with the one that it makes now.
    ///
    /// If that read needs a round trip, a remote store fetches the data of the following ones at the same time. The
    /// call does not wait, and it does not change the result of any read.
    fn prefetch(&self, _reads: &mut dyn Iterator<Item = (ShardId, Lsn)>, _limits: ReadLimits) {}

    /// Returns the LSN of the last durable batch, or `FIRST_LSN - 1` if nothing was ever appended.
    fn tail(&self, shard: ShardId) -> Result<Lsn>;

    /// Returns the lowest LSN that the shard can have assigned since the store was last restored, if it was.
    ///
    /// No lower LSN is ever assigned again, even if it is above the tail.
    fn first_lsn_since_restore(&self, _shard: ShardId) -> Option<Lsn> {
        None
    }

    /// Watches the tail. The watch closes when the shard is deleted.
    fn watch_tail(&self, shard: ShardId) -> Result<TailWatch>;

    /// Returns the first untrimmed LSN, or the tail plus one if the shard is empty.
    fn trim_point(&self, shard: ShardId) -> Result<Lsn>;

    /// Removes all batches up to and including `up_to`. The trim is durable on return.
    ///
    /// `up_to` is capped at the tail, and the trim point never moves back. Space may be freed later.
    async fn trim(&self, shard: ShardId, up_to: Lsn) -> Result<()>;

    /// Returns the LSN of the first readable batch appended at or after `time_ms`, or the tail plus one.
    ///
    /// Append times from a clock that was ahead are ignored.
    async fn find_time(&self, shard: ShardId, time_ms: u64) -> Result<Lsn>;

    /// Returns the LSN of the first batch that survives a trim before `time_ms`.
    ///
    /// This is the result of [`LogStore::find_time`], or an earlier batch that may have been appended at or
    /// after that time.
    async fn find_kept(&self, shard: ShardId, time_ms: u64) -> Result<Lsn> {
        self.find_time(shard, time_ms).await
    }

    /// Returns the last LSN that a retention of `secs` would remove now, if there is one. 0 is unlimited.
    ///
    /// An engine guards against wrong clocks as it does for the shard's own retention.
    async fn find_expired(&self, shard: ShardId, secs: u32) -> Result<Option<Lsn>> {
        let kept = self.find_kept(shard, now_ms().saturating_sub(u64::from(secs) * 1000)).await?;
        Ok((secs > 0 && kept > self.trim_point(shard)?).then(|| kept - 1))
    }

    /// Returns the lag of a reader that has read up to and including `after`.
    ///
    /// This uses only in-memory data, so an engine with a remote index may estimate. Use
    /// [`LogStore::measure`] for a value that users see.
    fn lag(&self, shard: ShardId, after: Lsn) -> Result<Lag>;

    /// Like [`LogStore::lag`], but adds the size and says whether the values are estimates.
    ///
    /// An engine with a remote index may look the position up. It waits for at most a second and then
    /// estimates, so measure many positions concurrently. The default reports no size.
    async fn measure(&self, shard: ShardId, after: Lsn) -> Result<Measured> {
        Ok(Measured::new(self.lag(shard, after)?, 0, false))
    }

    /// Returns the number of records that precede the first readable record after `after`, including removed ones.
    ///
    /// Counting starts at an arbitrary record, so only the difference between two results of one open store has a
    /// meaning. If `after` is the same in both, it is the number of records after it that were removed in between.
    /// Returns `None` if the engine cannot count exactly now. It may wait as [`LogStore::measure`] does.
    async fn record_offset(&self, _shard: ShardId, _after: Lsn) -> Result<Option<i64>> {
        Ok(None)
    }

    /// Returns the log's statistics. This may block briefly to query the free disk space.
    fn figures(&self) -> LogStats;

    /// Returns the tail that a shard will have once the batches that already have an append time are stored.
    /// An engine that does not know them returns the current tail.
    fn accepted_tail(&self, shard: ShardId) -> Result<Lsn> {
        self.tail(shard)
    }

    /// Waits until [`LogStore::tail`] and [`LogStore::trim_point`] of these shards are up to date.
    ///
    /// They then reflect every operation that any node acknowledged before this call. Do not use this on hot
    /// paths. An engine whose tails never lag returns immediately. Unknown shards are ignored.
    async fn catch_up(&self, _shards: &[ShardId]) -> Result<()> {
        Ok(())
    }

    /// Ensures that each shard assigns only LSNs above the given one, which it is known to have assigned.
    ///
    /// A shard that lost its last batches would otherwise reuse their LSNs, and readers already past them
    /// would miss the new batches. The server calls this before it serves requests. An engine that cannot
    /// lose only the end of a shard returns immediately. Unknown shards are ignored.
    async fn outgrow(&self, _given_out: &[(ShardId, Lsn)]) -> Result<()> {
        Ok(())
    }
}
