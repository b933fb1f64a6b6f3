//! The [`LogStore`] trait, which stores the records of every shard.

use crate::batch::{Appended, NewBatch, ReadChunk, ReadLimits};
use crate::error::Result;
use crate::lag::Lag;
use crate::replicas::MissingReplicas;
use crate::shard::{Lsn, ShardId, ShardSpec};
use crate::stats::LogStats;
use crate::tail_watch::TailWatch;
use async_trait::async_trait;
use std::fmt;
use std::time::Duration;

/// How long a trim or a deletion waits for the space that it gives back. It is durable before, so the rest of the space comes behind the
/// answer.
pub const RECLAIM_TIMEOUT: Duration = Duration::from_secs(1);

/// The records of every shard.
#[async_trait]
pub trait LogStore: Send + Sync + fmt::Debug + 'static {
    /// Creates all the shards or none; durable on return.
    async fn create_shards(&self, shards: &[ShardSpec]) -> Result<()>;

    /// Removes shards; unknown ones are ignored. Waiting readers and appends end with [`StoreError::ShardNotFound`](crate::StoreError::ShardNotFound). How long that takes
    /// does not depend on how much they hold: their space may come back later.
    async fn delete_shards(&self, shards: &[ShardId]) -> Result<()>;

    /// All shards there are.
    fn shards(&self) -> Vec<ShardSpec>;

    /// How many copies the shards of a new stream get whose creator asks for so many; `None` if the creator has not chosen.
    ///
    /// An engine that keeps one copy has no say: that many are written down, and 1 if nothing was chosen.
    fn copies(&self, chosen: Option<u32>) -> u32 {
        chosen.unwrap_or(1)
    }

    /// Those of these shards, none of which exists, that could take no records now, because what would keep them is away.
    async fn away(&self, _shards: &[ShardSpec]) -> Vec<ShardId> {
        Vec::new()
    }

    /// Which shards lack copies of their records, as was found lately. An engine that keeps one copy on its own disk misses none.
    fn missing_copies(&self) -> Vec<MissingReplicas> {
        Vec::new()
    }

    /// Appends one batch and resolves after it is durable (`fdatasync` has returned).
    ///
    /// LSNs of one shard are handed out in the order in which the futures returned here are first polled.
    /// With a [`ProducerStamp`](crate::ProducerStamp) the batch is stored exactly once: a repeat waits until the first copy is
    /// durable and answers with its ids, anything out of place is a [`StampError`](crate::StampError).
    /// Dropping the future does not take the batch back.
    async fn append(&self, shard: ShardId, batch: NewBatch) -> Result<Appended>;

    /// Takes an epoch for a producer before it appends: from now on no batch of it with a lower epoch is stored in this shard,
    /// whatever node sends it, also if it is under way already. What was stored before has lower LSNs than all that comes.
    ///
    /// Readers see nothing of it, and no LSN is used up. Taking an epoch twice is fine.
    ///
    /// # Errors
    /// [`StampError::Fenced`](crate::StampError::Fenced) if a higher one was taken; what [`LogStore::append`] reports.
    async fn fence(&self, shard: ShardId, producer: u128, epoch: u32) -> Result<()>;

    /// Reads from LSN `from` (inclusive), never beyond the durable tail and never waiting for new data.
    async fn read(&self, shard: ShardId, from: Lsn, limits: ReadLimits) -> Result<ReadChunk>;

    /// LSN of the last durable batch; `FIRST_LSN - 1` if nothing was ever appended.
    fn tail(&self, shard: ShardId) -> Result<Lsn>;

    /// The tail as it moves; closes when the shard is deleted.
    fn watch_tail(&self, shard: ShardId) -> Result<TailWatch>;

    /// First LSN that can still be read (the tail + 1 if there is none).
    fn trim_point(&self, shard: ShardId) -> Result<Lsn>;

    /// Removes everything up to and including `up_to`; durable on return. Beyond the tail means the tail, and
    /// trimming never moves back. The space may come back later.
    async fn trim(&self, shard: ShardId, up_to: Lsn) -> Result<()>;

    /// LSN of the first readable batch whose append time is at least `time_ms`; tail + 1 if there is none. Times that a clock gave
    /// while it was ahead do not count.
    async fn find_time(&self, shard: ShardId, time_ms: u64) -> Result<Lsn>;

    /// LSN of the first batch that a trim before `time_ms` leaves. That is the batch of [`LogStore::find_time`], or an earlier one if
    /// the engine cannot rule out that it was appended at that time or later.
    async fn find_kept(&self, shard: ShardId, time_ms: u64) -> Result<Lsn> {
        self.find_time(shard, time_ms).await
    }

    /// What can still be read behind `after`, from memory and without going through it: for monitoring, of many places at once.
    ///
    /// An engine that keeps its index elsewhere counts what came by since it was opened; of what was there before it answers
    /// with an estimate, or without it at first.
    fn lag(&self, shard: ShardId, after: Lsn) -> Result<Lag>;

    /// What the log tells about itself. It may ask the disk how much room there is, and so block for a moment.
    fn figures(&self) -> LogStats;

    /// Waits until [`LogStore::tail`] and [`LogStore::trim_point`] of these shards tell everything that was acknowledged
    /// before this call, by whatever node over the same store. For what is promised by those two; not for hot paths.
    ///
    /// An engine that has one process, or whose tails never lag, returns at once. Shards that do not exist are ignored.
    async fn catch_up(&self, _shards: &[ShardId]) -> Result<()> {
        Ok(())
    }

    /// Makes sure that LSNs from now on are above these, which the shards gave out before as somebody remembers: where
    /// the end of a shard was lost they would be given out again, and who is further already would never see the new batches.
    /// Called before anybody is served.
    ///
    /// An engine that cannot lose the end of a shard alone returns at once. Shards that do not exist are ignored.
    async fn outgrow(&self, _given_out: &[(ShardId, Lsn)]) -> Result<()> {
        Ok(())
    }
}
