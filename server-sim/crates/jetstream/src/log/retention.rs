//! Trimming, retention, shard deletion and the background maintenance tasks.

use super::api::{JetStreamApi, PublishError};
use super::engine::Engine;
use super::expiry::Retention;
use super::frame_header::FrameHeader;
use super::lane::Lane;
use super::lsn;
use super::responses::unreachable;
use super::shard::Shard;
use super::stamps::SNAPSHOT_AFTER_IDLE;
use crate::backoff::{REQUEST_BACKOFF, back_off};
use bytes::Bytes;
use futures::StreamExt as _;
use hstream_store::{Lsn, Result, ShardId, concurrently};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

/// Poll intervals of the account's usage, with and without a limit. A limit may be added at any time.
const ACCOUNT_POLL_INTERVALS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));
/// Maximum number of shards processed concurrently.
const MAX_CONCURRENT_SHARDS: usize = 16;
/// Interval between checks for idle shards that need a snapshot of their stamps.
const SNAPSHOT_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Time to wait for the follower to deliver a trim record before using a barrier.
const TRIM_DELIVERY_TIMEOUT: Duration = Duration::from_secs(1);
/// How long messages of an unknown shard are kept, because its creation may be in progress.
const UNKNOWN_SHARD_GRACE: Duration = Duration::from_secs(3600);
/// The margin by which a frame's TTL exceeds the retention: minimum and maximum in seconds, and the divisor of the
/// retention.
const LIFETIME_MARGIN: (u64, u64, u64) = (600, 3600, 8);

/// Returns the TTL of a frame whose batches are `age_secs` old, or `None` for an unlimited retention.
pub fn ttl_secs(retention_secs: u32, age_secs: u64) -> Option<u64> {
    let retention = u64::from(retention_secs);
    let (least, max, part) = LIFETIME_MARGIN;
    (retention > 0).then(|| retention.saturating_sub(age_secs) + (retention / part).clamp(least, max))
}

impl Engine {
    /// Returns the TTL of a frame in seconds. It exceeds the retention, which leaves time to snapshot the stamps and to
    /// replace the shard's last frame with a mark.
    pub fn lifetime_secs(&self, shard: &Shard) -> Option<u64> {
        ttl_secs(shard.retention().secs, 0)
    }

    pub async fn trim(self: &Arc<Self>, shard: &Arc<Shard>, up_to: Lsn) -> Result<()> {
        if up_to > shard.known()?.tail {
            shard.lane.catch_up().await?;
        }
        let up_to = up_to.min(shard.known()?.tail);
        if up_to >= shard.known()?.trimmed {
            // The lost batches were older, so the trim covers them.
            self.directory.forget_loss(shard.spec.shard).await?;
        }
        if up_to <= shard.known()?.trimmed {
            return Ok(());
        }
        self.snapshot_stamps(shard).await?;
        let known = shard.known()?;
        // Record even a trim to the tail, because no trace of a mark remains once two frames follow it.
        self.record_trim(shard, up_to).await?;
        if up_to >= known.tail
            && self.is_still_last(shard, known.last).await?
            && self.mark(shard, Some(known.tail), known.last).await?
        {
            return Ok(());
        }
        // Keep the frame that holds `up_to`, because it may hold later batches.
        let jetstream = self.jetstream.clone();
        let stream = shard.lane.stream.clone();
        let subject = shard.subject();
        let shard = shard.spec.shard;
        self.reclaim_space(async move {
            if let Err(error) = jetstream.purge(&stream, &subject, Some(lsn::seq(up_to))).await {
                tracing::warn!(shard, %error, "cannot purge trimmed data; it uses storage until the next trim");
            }
        })
        .await;
        Ok(())
    }

    /// Whether no frame has followed the message `last` before the shard's trim record. A mark removes all frames, and
    /// a leader that has lost the later ones would accept it.
    async fn is_still_last(&self, shard: &Shard, last: u64) -> Result<bool> {
        let trim_seq = shard.known()?.trim_seq;
        let mut position = shard.lane.position.subscribe();
        let delivered = timeout(TRIM_DELIVERY_TIMEOUT, position.wait_for(|position| *position >= trim_seq));
        let is_delivered = delivered.await.is_ok();
        if !is_delivered {
            shard.lane.catch_up().await?;
        }
        Ok(shard.known()?.last == last)
    }

    async fn record_trim(&self, shard: &Shard, up_to: Lsn) -> Result<()> {
        let frame_header = FrameHeader::Trim(up_to);
        let deadline = Instant::now() + self.settings.timeout;
        let mut backoff = REQUEST_BACKOFF;
        let mut unreadable = None;
        loop {
            let known = shard.known()?;
            if known.trimmed >= up_to {
                return Ok(());
            }
            let after = unreadable.take().unwrap_or(known.trim_seq);
            let mut headers = Lane::headers(&frame_header, shard.spec.shard, after);
            headers.insert("Nats-Rollup", "sub");
            let subject = shard.lane.trim_subject(shard.spec.shard);
            let reason =
                match shard.lane.jetstream.publish_until(&subject, headers, Bytes::new(), deadline).await {
                    Ok(seq) => {
                        shard.apply(seq, Some(&frame_header));
                        return Ok(());
                    }
                    Err(PublishError::Wrong(last)) => {
                        shard.lane.catch_up().await?;
                        // If nothing changed, the last record is unreadable or the servers lost the known one.
                        // Replacing it only trims more.
                        unreadable = (shard.known()?.trim_seq == known.trim_seq).then_some(last);
                        "other nodes are trimming at the same time".to_owned()
                    }
                    Err(error) => error.passing()?,
                };
            back_off(&mut backoff, deadline).await.map_err(|()| unreachable("trimming", &reason))?;
        }
    }

    /// Stores the initial mark of a new shard.
    pub async fn begin(&self, lane: &Lane, shard: ShardId) -> Result<()> {
        let mark = super::frame_header::Mark {
            id: rand::random(),
            tail: Some(lsn::EMPTY_TAIL),
            time_ms: 0,
            stamped: 0,
        };
        let headers = Lane::headers(&FrameHeader::Mark(mark), shard, 0);
        let subject = lane.subject(shard);
        let deadline = Instant::now() + self.settings.timeout;
        let mut backoff = REQUEST_BACKOFF;
        loop {
            let reason =
                match lane.jetstream.publish_until(&subject, headers.clone(), Bytes::new(), deadline).await {
                    // A failed precondition means that an earlier attempt stored it.
                    Ok(_) | Err(PublishError::Wrong(_)) => return Ok(()),
                    Err(error) => error.passing()?,
                };
            back_off(&mut backoff, deadline).await.map_err(|()| unreachable("creating shards", &reason))?;
        }
    }

    /// Removes the data of a deleted shard.
    pub async fn purge(&self, lane: &Lane, shard: ShardId) -> Result<()> {
        self.jetstream.purge(&lane.stream, &lane.subject(shard), None).await?;
        // The barrier changes the lane's last message, which rejects frames with a lane precondition from nodes that
        // missed the deletion.
        lane.catch_up().await?;
        self.jetstream.purge(&lane.stream, &lane.beside(shard), None).await?;
        self.purge_snapshots(shard).await
    }

    /// Changes the retention of shards. Returns the shorter retention that their stored frames keep, if any.
    pub async fn set_retention(
        self: &Arc<Self>,
        ids: &[ShardId],
        secs: u32,
        revision: u64,
    ) -> Result<Option<u32>> {
        self.directory.fresh().await?;
        let shards: Vec<Arc<Shard>> = ids.iter().filter_map(|id| self.directory.find(*id)).collect();
        let Some(first) = shards.first() else { return Ok(None) };
        // A fast clock would assign the earlier retention to new frames.
        let now_ms = (self.settings.clock)().min(first.lane.time_ms().await?);
        self.directory.change_retention(ids, |retention| retention.changed(secs, revision, now_ms)).await?;
        let earlier = shards.iter().filter_map(|shard| shard.retention().earlier_secs(now_ms)).min();
        let engine = Arc::clone(self);
        self.reclaim_space(async move { engine.remove_expired(shards).await }).await;
        Ok(earlier)
    }

    /// Removes the expired frames of all shards, except those that their TTL removes.
    pub async fn enforce_retention(self: &Arc<Self>) {
        self.remove_expired(self.directory.all()).await;
    }

    async fn remove_expired(self: &Arc<Self>, shards: Vec<Arc<Shard>>) {
        self.mark_expired(&shards).await;
        let is_changed = |shard: &Arc<Shard>| shard.retention().change.is_some();
        let changed: Vec<Arc<Shard>> = shards.into_iter().filter(is_changed).collect();
        let trims = futures::stream::iter(changed).map(|shard| async move {
            if let Err(error) = self.trim_expired(&shard).await {
                tracing::debug!(shard = shard.spec.shard, %error, "cannot trim expired batches yet");
            }
        });
        trims.buffer_unordered(MAX_CONCURRENT_SHARDS).collect::<()>().await;
    }

    /// Trims the expired frames of a shard whose retention was changed, because their TTL may be longer or absent.
    async fn trim_expired(self: &Arc<Self>, shard: &Arc<Shard>) -> Result<()> {
        let ours = (self.settings.clock)();
        if shard.known()?.marked || shard.retention().cutoff_ms(ours).is_none() {
            return Ok(());
        }
        shard.lane.check_available()?;
        let now_ms = ours.min(shard.lane.time_ms().await?);
        // Another node may have extended the retention.
        self.directory.fresh().await?;
        let Some(cutoff_ms) = shard.retention().cutoff_ms(now_ms) else { return Ok(()) };
        match self.last_before_kept(shard, cutoff_ms).await? {
            Some(up_to) => self.trim(shard, up_to).await,
            None => Ok(()),
        }
    }

    /// Returns the last LSN that a retention of `secs` would remove, by the slower of this node's and the servers'
    /// clocks.
    pub async fn find_expired(self: &Arc<Self>, shard: &Arc<Shard>, secs: u32) -> Result<Option<Lsn>> {
        let retention = Retention { secs, change: None };
        let ours = (self.settings.clock)();
        let all = self.measure(shard, 0).await?;
        let is_recent = |oldest_ms| !all.is_estimate && Some(oldest_ms) > retention.cutoff_ms(ours);
        if all.lag.oldest_ms.is_none_or(is_recent) {
            return Ok(None);
        }
        let Some(cutoff_ms) = retention.cutoff_ms(ours.min(shard.lane.time_ms().await?)) else {
            return Ok(None);
        };
        let known = shard.known()?;
        if known.time_ms <= cutoff_ms {
            return Ok((known.tail > known.trimmed).then_some(known.tail));
        }
        self.last_before_kept(shard, cutoff_ms).await
    }

    /// Returns the last untrimmed LSN that was appended by `cutoff_ms`, if a later frame follows it.
    async fn last_before_kept(&self, shard: &Shard, cutoff_ms: u64) -> Result<Option<Lsn>> {
        let kept = self.find_time(shard, cutoff_ms + 1).await?;
        let Some(kept) = self.frame_at(shard, lsn::seq(kept)).await? else { return Ok(None) };
        let frame = &kept.frame;
        Ok((frame.prev > shard.known()?.trimmed && frame.prev_ms <= cutoff_ms && !frame.first)
            .then_some(frame.prev))
    }

    /// Replaces the data of fully expired shards with marks.
    async fn mark_expired(self: &Arc<Self>, shards: &[Arc<Shard>]) {
        let old = |shard: &Arc<Shard>| {
            let known = shard.known();
            known.is_ok_and(|known| {
                known.is_initialised() && !known.marked && self.is_expired(shard, known.time_ms)
            })
        };
        let old: Vec<Arc<Shard>> = shards.iter().filter(|shard| old(shard)).cloned().collect();
        let trims = futures::stream::iter(old).map(|shard| async move {
            let shard = &shard;
            let trimmed = async {
                // A node with a fast clock must not delete shared data early.
                let ours = (self.settings.clock)();
                let servers = shard.lane.time_ms().await?;
                if !shard.is_expired(shard.known()?.time_ms, ours.min(servers)) {
                    let ahead = Duration::from_millis(ours.saturating_sub(servers));
                    tracing::warn!(
                        ?ahead,
                        "the clock of this node is ahead of that of the NATS servers; keeping the batches that only this node considers expired"
                    );
                    return Ok(());
                }
                // Read the state before the snapshot: later frames are not covered by it and must stay.
                let known = shard.known()?;
                self.snapshot_stamps(shard).await?;
                // Another node may have extended the retention.
                self.directory.fresh().await?;
                if !known.marked && self.is_expired(shard, known.time_ms) {
                    self.mark(shard, Some(known.tail), known.last).await?;
                }
                Ok(())
            };
            let trimmed: Result<()> = trimmed.await;
            if let Err(error) = trimmed {
                tracing::debug!(shard = shard.spec.shard, %error, "cannot remove expired batches yet");
            }
        });
        trims.buffer_unordered(MAX_CONCURRENT_SHARDS).collect::<()>().await;
    }

    /// Snapshots the stamps of shards that have been idle for `quiet`. Also evicts idle producers, even where only
    /// other nodes append.
    pub async fn snapshot_idle_shards(self: &Arc<Self>, quiet: Duration) {
        let now_ms = (self.settings.clock)();
        let due = |shard: &Arc<Shard>| {
            let mut state = shard.state();
            state.recent_keys.shrink();
            let Some(writer) = &mut state.writer else { return false };
            writer.shrink(&self.settings.producers, now_ms);
            let uncovered = writer.uncovered;
            uncovered.frames > 0 && uncovered.since.is_none_or(|since| since.elapsed() >= quiet)
        };
        let due: Vec<Arc<Shard>> = self.directory.all().into_iter().filter(due).collect();
        let snapshots = futures::stream::iter(due).map(|shard| async move {
            if let Err(error) = self.snapshot_stamps(&shard).await {
                tracing::debug!(shard = shard.spec.shard, %error, "cannot snapshot the producer stamps");
            }
        });
        snapshots.buffer_unordered(MAX_CONCURRENT_SHARDS).collect::<()>().await;
    }

    /// Purges the messages of shards whose creation or deletion did not finish.
    async fn purge_unknown_shards(&self) -> Result<()> {
        self.directory.forget_deleted_losses().await?;
        let Some(before) = Instant::now().checked_sub(UNKNOWN_SHARD_GRACE) else { return Ok(()) };
        for demux in self.directory.lanes.all() {
            let unknown_shards = demux.unknown_shards(before);
            if unknown_shards.is_empty() {
                continue;
            }
            let demux = &demux;
            let unlisted = self.directory.unlisted(unknown_shards).await?;
            let purges = unlisted.into_iter().map(|shard| async move {
                self.purge(&demux.lane, shard).await.map(|()| demux.leave(shard))
            });
            concurrently::try_all(purges).await?;
        }
        Ok(())
    }
}

/// Refreshes the account's usage and returns the delay until the next refresh.
pub async fn refresh_quota(jetstream: &JetStreamApi) -> Duration {
    match jetstream.account().await {
        Ok(account) if jetstream.quota.learn(&account) => {
            jetstream.quota.refresh().unwrap_or(ACCOUNT_POLL_INTERVALS.0)
        }
        Ok(_) => ACCOUNT_POLL_INTERVALS.1,
        Err(error) => {
            tracing::debug!(%error, "cannot read the storage usage of the NATS account");
            ACCOUNT_POLL_INTERVALS.0
        }
    }
}

/// Refreshes the account's usage periodically.
pub async fn watch_account(jetstream: JetStreamApi, mut delay: Duration, end: CancellationToken) {
    loop {
        tokio::select! {
            () = end.cancelled() => return,
            () = tokio::time::sleep(delay) => {}
        }
        delay = refresh_quota(&jetstream).await;
    }
}

/// Runs periodic maintenance until the engine is dropped.
pub(super) async fn run_maintenance(engine: Weak<Engine>, interval: Duration, end: CancellationToken) {
    let mut next = Instant::now() + interval;
    loop {
        tokio::select! {
            () = end.cancelled() => return,
            () = tokio::time::sleep(SNAPSHOT_CHECK_INTERVAL.min(interval)) => {}
        }
        let Some(engine) = engine.upgrade() else { return };
        let work = async {
            engine.snapshot_idle_shards(SNAPSHOT_AFTER_IDLE).await;
            if Instant::now() >= next {
                next = Instant::now() + interval;
                engine.enforce_retention().await;
                if let Err(error) = engine.purge_unknown_shards().await {
                    tracing::debug!(%error, "cannot purge the messages of unknown shards yet");
                }
            }
        };
        tokio::select! {
            () = end.cancelled() => return,
            () = work => {}
        }
    }
}
