//! Removes the records of streams: on request, by size, and by age if the store does not. All three stop at holds.

use super::super::holds::reader::{ReaderId, processed};
use super::super::holds::status::refusal;
use super::super::index::live_key;
use super::super::{Stream, size_limit};
use super::holding::{Hold, ONE_BATCH, released};
use super::{Streams, shard_ids};
use crate::error::{Result, ServerError};
use hstream_store::{Lsn, ShardId, concurrently};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::Code;

/// Maximum time that a trim waits for holders to catch up. By default, clients abandon an attempt after 5 s.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
/// The first and the longest interval between two checks of their positions.
const POLL_INTERVALS: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(320));

impl Streams {
    /// Trims shards of a stream up to and including these LSNs. The trim is durable on return.
    ///
    /// Without `force`, it waits a few seconds for holders that are behind. Its error names those that `is_seen`
    /// accepts.
    ///
    /// # Errors
    /// [`Code::FailedPrecondition`] if a reader holds any of the records, in which case nothing was trimmed. After a
    /// store error, some shards may have been trimmed.
    pub async fn trim(
        &self,
        stream: &Stream,
        points: &[(ShardId, Lsn)],
        force: bool,
        is_seen: &(dyn Fn(&ReaderId) -> bool + Sync),
    ) -> Result<()> {
        self.trim_within(stream, points, (!force).then_some(CATCH_UP_TIMEOUT), is_seen).await
    }

    /// Like [`Streams::trim`], with the time to `wait` for holders. `None` ignores them.
    pub(super) async fn trim_within(
        &self,
        stream: &Stream,
        points: &[(ShardId, Lsn)],
        wait: Option<Duration>,
        is_seen: &(dyn Fn(&ReaderId) -> bool + Sync),
    ) -> Result<()> {
        let deadline = wait.map(|wait| Instant::now() + wait);
        if points.is_empty() {
            return Ok(());
        }
        let points = self.capped_at_tails(points).await?;
        self.sample_readers_of(stream.id, false).await;
        if let Some(deadline) = deadline {
            let blocking = self
                .wait_for_holders(stream, &points, deadline)
                .await
                .map_err(|error| unchecked(stream, &error))?;
            if !blocking.is_empty() {
                return Err(refusal(&stream.name, &self.measure_holds(stream, &blocking).await?, is_seen));
            }
        }
        self.remove(stream, points, wait.is_none()).await
    }

    /// Lowers trim points to the tails, so that the trim spares the records that are appended after its check.
    async fn capped_at_tails(&self, points: &[(ShardId, Lsn)]) -> Result<Vec<(ShardId, Lsn)>> {
        let is_ahead =
            |(shard, up_to): &&(ShardId, Lsn)| self.log.tail(*shard).is_ok_and(|tail| tail < *up_to);
        let ahead: Vec<ShardId> = points.iter().filter(is_ahead).map(|(shard, _)| *shard).collect();
        if !ahead.is_empty() {
            self.log.catch_up(&ahead).await?;
        }
        points.iter().map(|&(shard, up_to)| Ok((shard, up_to.min(self.log.tail(shard)?)))).collect()
    }

    /// Waits until all holders have passed the points. Returns those that have not done so in time.
    async fn wait_for_holders(
        &self,
        stream: &Stream,
        points: &[(ShardId, Lsn)],
        deadline: Instant,
    ) -> Result<Vec<Hold>> {
        let mut interval = POLL_INTERVALS.0;
        loop {
            let is_last = Instant::now() >= deadline;
            let mut blocking = Vec::new();
            for hold in self.current_holds(stream.id).await? {
                if self.is_behind(&hold, points).await? {
                    hold.holder.catalog.request_checkpoint(&hold.holder.reader.id);
                    blocking.push(hold);
                }
            }
            if blocking.is_empty() || is_last {
                return Ok(blocking);
            }
            sleep(interval).await;
            interval = (interval * 2).min(POLL_INTERVALS.1);
        }
    }

    /// Returns whether a holder still needs a batch up to these points. Not every LSN has a batch, so this reads it.
    async fn is_behind(&self, hold: &Hold, points: &[(ShardId, Lsn)]) -> Result<bool> {
        for &(shard, up_to) in points {
            let mut from = processed(&hold.positions, shard) + 1;
            while from <= up_to {
                let chunk = self.log.read(shard, from, ONE_BATCH).await?;
                let done = |lsn| {
                    hold.positions.get(&shard).filter(|(next, _)| *next == lsn).map_or(0, |(_, done)| *done)
                };
                if chunk.batches.iter().any(|batch| batch.lsn <= up_to && done(batch.lsn) < batch.records) {
                    return Ok(true);
                }
                if chunk.next <= from {
                    break;
                }
                from = chunk.next;
            }
        }
        Ok(false)
    }

    /// Trims a stream to its size limit. Returns the limit and the size, which the next call can pass as `checked` to
    /// skip a stream that has not changed.
    pub(super) async fn enforce_size(
        &self,
        stream: &Stream,
        checked: Option<(u64, u64)>,
    ) -> Result<(u64, u64)> {
        let limit = self.retention_bytes(stream);
        if limit == 0 {
            return Ok((0, 0));
        }
        let shards = shard_ids(stream);
        let all = size_limit::measure(&*self.log, &shards).await?;
        let state = (limit, all.bytes);
        // A search among batches of unknown size reads them, so it is not repeated after every append.
        let is_checked =
            |(last_limit, bytes): (u64, u64)| last_limit == limit && (bytes == all.bytes || all.is_estimate);
        if all.bytes <= limit || checked.is_some_and(is_checked) {
            return Ok(state);
        }
        // Another node may have trimmed some shards, which leaves more of the limit to the others.
        self.log.catch_up(&shards).await?;
        let points = size_limit::trim_points(&*self.log, &shards, limit).await?;
        if !points.is_empty() {
            // The mirror may have missed that another node raised the limit.
            self.index.fetch(&live_key(&stream.name)).await?;
            if self.retention_bytes(stream) == limit && self.remove_released(stream, points).await? {
                // A holder can advance while the size stays the same.
                return Ok((limit, 0));
            }
        }
        Ok(state)
    }

    /// Removes the expired records of a stream whose shards have an unlimited retention.
    pub(super) async fn enforce_age(&self, stream: &Stream) -> Result<()> {
        let shards = shard_ids(stream);
        let secs = stream.backlog_secs;
        let expired = concurrently::try_all(shards.iter().map(|shard| self.log.find_expired(*shard, secs)));
        let expired = expired.await?;
        let points: Vec<_> =
            shards.into_iter().zip(expired).filter_map(|(shard, up_to)| Some((shard, up_to?))).collect();
        if !points.is_empty() {
            // The mirror may have missed that another node extended the retention.
            self.catch_up().await?;
            if self.by_id(stream.id).is_some_and(|now| now.backlog_secs == secs) {
                self.remove_released(stream, points).await?;
            }
        }
        Ok(())
    }

    /// Trims up to these points or to the holds, whichever come first. Returns whether a hold came first.
    async fn remove_released(&self, stream: &Stream, points: Vec<(ShardId, Lsn)>) -> Result<bool> {
        self.sample_readers_of(stream.id, false).await;
        let holds = self.current_holds(stream.id).await?;
        let mut allowed: Vec<_> =
            points.iter().map(|&(shard, up_to)| (shard, up_to.min(released(&holds, shard)))).collect();
        let is_held = allowed != points;
        allowed.retain(|(shard, up_to)| !self.log.trim_point(*shard).is_ok_and(|first| first > *up_to));
        if !allowed.is_empty() {
            self.remove(stream, allowed, false).await?;
        }
        Ok(is_held)
    }

    async fn remove(&self, stream: &Stream, points: Vec<(ShardId, Lsn)>, force: bool) -> Result<()> {
        self.trim_keeping_keys(stream, &points, force).await?;
        // A running reader may still receive the batches from a read that began before the trim.
        self.sample_readers_of(stream.id, true).await;
        Ok(())
    }
}

fn unchecked(stream: &Stream, cause: &ServerError) -> ServerError {
    let text = format!(
        "cannot check the holds of stream {}, and nothing was trimmed: {cause}; try again, or trim with force to skip the check",
        stream.name
    );
    ServerError::plain(Code::Unavailable, text)
}
