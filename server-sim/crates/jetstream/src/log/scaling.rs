//! Adds replicas to lanes and removes them. Replicas are added only after a space check.

use super::engine::Engine;
use super::lane::{Lane, LaneId};
use super::replica_change::{Direction, Effect, Failure, summarize};
use super::replica_status::ReplicaStatus;
use super::responses::{ApiFailure, unreachable};
use crate::backoff::{REQUEST_BACKOFF, back_off};
use crate::space::{Growth, Probe, SpaceError, check_growth};
use futures::future::join_all;
use hstream_store::{Result, ShardId, StoreError};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

/// Number of check intervals between failed attempts to add missing replicas.
const RETRY_INTERVALS: u32 = 6;
/// Time for an account that was over its limit to accept writes again after replicas were removed.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(12);

impl Lane {
    /// Requests the status until the lane has a leader, without which its size and its peers are unknown.
    async fn status_with_leader(&self) -> Result<ReplicaStatus> {
        let deadline = Instant::now() + self.jetstream.timeout;
        let mut backoff = REQUEST_BACKOFF;
        loop {
            let failure = match self.replica_status().await {
                // A standalone server names no leader.
                Ok(status) if status.leader.is_some() || status.configured == 1 => return Ok(status),
                Ok(_) => ApiFailure::Transient("it has no leader".to_owned()),
                Err(failure) => failure,
            };
            if !failure.is_transient() || back_off(&mut backoff, deadline).await.is_err() {
                return Err(failure.into_error(&format!("asking for the stream {}", self.stream)));
            }
        }
    }

    /// Changes the replica count in NATS, unless it is already at or beyond `wanted`. Returns whether it was changed.
    pub(crate) async fn scale(&self, direction: Direction, wanted: u32) -> Result<bool, Failure> {
        let deadline = Instant::now() + self.jetstream.timeout;
        let mut backoff = REQUEST_BACKOFF;
        let mut effect = Effect::Unchanged;
        loop {
            // NATS keeps the leader's replica, which has all records.
            let status = self.status_with_leader().await.map_err(|cause| Failure { effect, cause })?;
            if direction.has_reached(status.configured, wanted) {
                return Ok(effect == Effect::Unknown);
            }
            let Err(failure) = self.jetstream.set_replicas(&self.stream, wanted).await else {
                return Ok(true);
            };
            if matches!(failure, ApiFailure::Transient(_)) {
                effect = Effect::Unknown;
            }
            if !failure.is_transient() || back_off(&mut backoff, deadline).await.is_err() {
                let what = format!("giving the stream {} {wanted} replicas", self.stream);
                return Err(Failure { effect, cause: failure.into_error(&what) });
            }
        }
    }

    /// Waits for a limited time until the lane has these replicas and they follow the leader. Before that, the servers
    /// of new replicas report that they are healthy, although the lane cannot survive the loss of its first server.
    async fn wait_for_replicas(&self, direction: Direction, wanted: u32) {
        let deadline = Instant::now() + self.jetstream.timeout;
        let mut backoff = REQUEST_BACKOFF;
        let is_settled = |status: ReplicaStatus| {
            status.leader.is_some()
                && direction.has_reached(status.copies as u64, wanted)
                && status.missing.is_empty()
        };
        while !self.replica_status().await.is_ok_and(is_settled) {
            // A long copy continues in the background, and the periodic check reports a replica that stays behind.
            if back_off(&mut backoff, deadline).await.is_err() {
                return;
            }
        }
        // NATS may not count the vote of a replica that has not received any message.
        let _ = self.catch_up().await;
    }
}

impl Engine {
    /// Raises the replica count of the lanes of these shards. If one lane fails, the others are still raised.
    ///
    /// # Errors
    /// [`StoreError::DiskFull`] if the replicas do not fit; no lane is changed then. Other errors name the changed
    /// lanes.
    pub async fn raise_replicas(&self, shards: &[ShardId], wanted: u32) -> Result<()> {
        let wanted = wanted.min(self.settings.replicas);
        let _scaling = self.scaling.lock().await;
        self.directory.fresh().await?;
        let lanes = self.lanes_of(shards);
        let statuses = join_all(lanes.iter().map(|lane| lane.status_with_leader())).await;
        // The recorded count can be ahead of NATS, as after a restore.
        let is_below = |(lane, status): &(&Arc<Lane>, Result<ReplicaStatus>)| {
            lane.replicas() < wanted || status.as_ref().is_ok_and(|status| status.configured < wanted.into())
        };
        let lanes: Vec<_> = lanes.iter().zip(statuses).filter(is_below).collect();
        let growing = lanes.iter().filter_map(|(lane, status)| Some((lane.id, status.as_ref().ok()?)));
        self.check_space(growing.collect(), wanted).await?;
        let raised = lanes.into_iter().map(|(lane, status)| async move {
            let outcome = async {
                status.map_err(|cause| Failure { effect: Effect::Unchanged, cause })?;
                lane.scale(Direction::Up, wanted).await?;
                let recorded = self.directory.record_replicas(lane.id, Direction::Up, wanted).await;
                recorded.map_err(|cause| Failure { effect: Effect::Unrecorded, cause })?;
                lane.wait_for_replicas(Direction::Up, wanted).await;
                Ok(())
            };
            (lane.stream.as_str(), outcome.await)
        });
        summarize(Direction::Up, join_all(raised).await)
    }

    /// Lowers the replica count of the lanes of these shards, but not below the count that a lane was created with: new
    /// shards rely on that one. Returns all shards of the lanes that lost replicas.
    ///
    /// This also works while the account is over its limit, when the metadata can be neither read nor written.
    ///
    /// # Errors
    /// The error names the changed lanes.
    pub async fn lower_replicas(&self, shards: &[ShardId], wanted: u32) -> Result<Vec<ShardId>> {
        let _scaling = self.scaling.lock().await;
        let is_writable = self.directory.fresh().await.is_ok();
        let mut lanes = self.lanes_of(shards);
        // These have no replicas to remove, and may be unavailable.
        lanes.retain(|lane| lane.id.replicas < self.settings.replicas);
        let lowered =
            lanes.iter().map(|lane| self.lower_lane(lane, wanted.max(lane.id.replicas), is_writable));
        let outcomes = join_all(lowered).await;
        let changed = lanes.iter().zip(&outcomes).filter(|(_, outcome)| matches!(outcome, Ok(true)));
        let changed: BTreeSet<LaneId> = changed.map(|(lane, _)| lane.id).collect();
        let outcomes = lanes.iter().zip(outcomes).filter(|(_, outcome)| !matches!(outcome, Ok(false)));
        let outcomes = outcomes.map(|(lane, outcome)| (lane.stream.as_str(), outcome.map(|_| ())));
        summarize(Direction::Down, outcomes.collect())?;
        let shards = self.directory.all().into_iter().filter(|shard| changed.contains(&shard.lane.id));
        Ok(shards.map(|shard| shard.spec.shard).collect())
    }

    /// Returns whether the lane had more replicas, in NATS or in the metadata.
    async fn lower_lane(&self, lane: &Lane, wanted: u32, is_writable: bool) -> Result<bool, Failure> {
        let record = || self.directory.record_replicas(lane.id, Direction::Down, wanted);
        let mut is_changed = lane.replicas() > wanted;
        if is_changed {
            self.check_undamaged(&lane.stream)
                .map_err(|cause| Failure { effect: Effect::Unchanged, cause })?;
        }
        // Nodes add the replicas again while the higher count is recorded.
        if !is_writable || record().await.is_err() {
            is_changed |= lane.scale(Direction::Down, wanted).await?;
            let deadline = Instant::now() + RECOVERY_TIMEOUT;
            let mut backoff = REQUEST_BACKOFF;
            while let Err(cause) = record().await {
                if back_off(&mut backoff, deadline).await.is_err() {
                    let effect = if is_changed { Effect::Unrecorded } else { Effect::Unchanged };
                    return Err(Failure { effect, cause });
                }
            }
        }
        match lane.scale(Direction::Down, wanted).await {
            Ok(is_scaled) => is_changed |= is_scaled,
            Err(Failure { cause, .. }) if is_changed => {
                return Err(Failure { effect: Effect::Unknown, cause });
            }
            Err(failure) => return Err(failure),
        }
        if is_changed {
            lane.wait_for_replicas(Direction::Down, wanted).await;
        }
        Ok(is_changed)
    }

    fn lanes_of(&self, shards: &[ShardId]) -> Vec<Arc<Lane>> {
        let lanes = shards.iter().filter_map(|id| self.directory.find(*id));
        let lanes: BTreeMap<_, _> = lanes.map(|shard| (shard.lane.id, shard.lane.clone())).collect();
        lanes.into_values().collect()
    }

    /// Checks that these lanes can have `wanted` replicas beside the others.
    async fn check_space(&self, growing: BTreeMap<LaneId, &ReplicaStatus>, wanted: u32) -> Result<()> {
        if growing.is_empty() {
            return Ok(());
        }
        let mut others = self.directory.lanes.all();
        others.retain(|demux| demux.followed.initialized() && !growing.contains_key(&demux.lane.id));
        let others = join_all(others.iter().map(|demux| demux.lane.replica_status())).await;
        let others = others.iter().flatten().map(|status| Growth { status, wanted: 0 });
        let streams: Vec<_> =
            growing.into_values().map(|status| Growth { status, wanted }).chain(others).collect();
        self.check_growth(&streams).await
    }

    async fn check_growth(&self, streams: &[Growth<'_>]) -> Result<()> {
        let probe = Probe::new(&self.jetstream, &self.settings.namespace, &self.end);
        check_growth(&probe, streams).await.map_err(|error| match error {
            SpaceError::NoSpace(reason) => StoreError::DiskFull(reason),
            SpaceError::Interrupted => StoreError::Closed,
            SpaceError::Store(cause) => {
                unreachable("no replicas were added, because the space check failed", &cause.to_string())
            }
        })
    }

    /// Gives the stream of the snapshots as many replicas as the metadata has, if they fit.
    pub async fn raise_snapshot_replicas(&self, status: &ReplicaStatus) {
        let stream = &self.snapshots.stream;
        let wanted = self.settings.replicas;
        if status.configured >= wanted.into() {
            return;
        }
        let raised = async {
            self.check_growth(&[Growth { status, wanted }]).await?;
            self.jetstream
                .set_replicas(stream, wanted)
                .await
                .map_err(|failure| failure.into_error("adding replicas"))
        };
        if let Err(error) = raised.await {
            tracing::warn!("the stream {stream} has fewer than {wanted} replicas: {error}");
        }
    }

    /// Completes the placement of lanes, which a node may have left unfinished when it stopped.
    async fn complete_placements(&self) {
        let mut lanes = self.directory.lanes.all();
        lanes.retain(|demux| std::mem::take(&mut demux.lane.copies.lock().is_unplaced));
        join_all(lanes.iter().map(|demux| demux.lane.spread(self.settings.replicas))).await;
    }

    /// Adds the replicas that lanes lack because they were created while too few servers were up, or were restored.
    async fn add_missing_replicas(&self) -> Result<()> {
        let mut by_count: BTreeMap<u32, Vec<Arc<Lane>>> = BTreeMap::new();
        for lane in self.directory.lanes.all().iter().map(|demux| &demux.lane) {
            if std::mem::take(&mut lane.copies.lock().is_configured_too_low) {
                by_count.entry(lane.replicas()).or_default().push(lane.clone());
            }
        }
        let mut outcome = Ok(());
        for (wanted, lanes) in by_count {
            outcome = outcome.and(self.add_replicas(&lanes, wanted).await);
        }
        outcome
    }

    async fn add_replicas(&self, lanes: &[Arc<Lane>], wanted: u32) -> Result<()> {
        let _scaling = self.scaling.lock().await;
        let statuses = join_all(lanes.iter().map(|lane| lane.replica_status())).await;
        let known =
            || lanes.iter().zip(&statuses).filter_map(|(lane, status)| Some((lane, status.as_ref().ok()?)));
        self.check_space(known().map(|(lane, status)| (lane.id, status)).collect(), wanted).await?;
        // An operator may have lowered the count meanwhile.
        self.directory.fresh().await?;
        let lanes = known().filter(|(lane, _)| lane.replicas() >= wanted);
        let raised = join_all(lanes.map(|(lane, _)| lane.scale(Direction::Up, wanted))).await;
        raised.into_iter().try_for_each(|outcome| outcome.map(|_| ()).map_err(|failure| failure.cause))
    }
}

/// Adds missing replicas and completes placements periodically, until the engine is dropped.
pub(super) async fn keep_replicas(engine: Weak<Engine>, interval: Duration, end: CancellationToken) {
    let mut delay = interval;
    let mut has_warned = false;
    while end.run_until_cancelled(sleep(delay)).await.is_some() {
        let Some(engine) = engine.upgrade() else { return };
        engine.complete_placements().await;
        // Not cancelled from here: the space check must delete its probe.
        let outcome = engine.add_missing_replicas().await;
        delay = if outcome.is_ok() { interval } else { interval.saturating_mul(RETRY_INTERVALS) };
        match outcome {
            Ok(()) => has_warned = false,
            Err(StoreError::DiskFull(reason)) if !has_warned => {
                has_warned = true;
                tracing::warn!(
                    "the missing replicas of some streams are not added, because they do not fit: {reason}; trim or delete \
                     streams, or raise the limit"
                );
            }
            Err(error) => tracing::debug!(%error, "cannot add replicas yet"),
        }
    }
}
