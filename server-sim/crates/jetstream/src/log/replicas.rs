//! Monitors the replicas of the lanes and reports missing ones.

use super::demux::Demux;
use super::engine::Engine;
use super::lane::{Lane, LaneId};
use super::replica_status::{Fault, ReplicaStatus};
use super::responses::ApiFailure;
use super::settings::LogSettings;
use hstream_store::{MissingReplicas, Result, ShardId, ShardSpec};
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

/// Number of check intervals before a fault is reported. This leaves time for an election or for a replica to catch up.
const GRACE_INTERVALS: u32 = 2;
/// Timeout of the check that a lane is reachable, when a shard is created.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
impl LogSettings {
    /// Returns the replica count of a new shard.
    pub(super) fn copies(&self, chosen: Option<u32>) -> u32 {
        match self.replicas {
            // With one replica, record the requested count anyway, as the embedded store does.
            ..=1 => chosen.unwrap_or(1),
            max => chosen.or(self.default_replicas).unwrap_or(max).clamp(self.min_replicas, max),
        }
    }
}

impl Lane {
    /// Requests the status of the lane's replicas.
    ///
    /// # Errors
    /// The API failure, usually because the lane has no leader.
    pub async fn replica_status(&self) -> Result<ReplicaStatus, ApiFailure> {
        let info = self.jetstream.api_once(&format!("STREAM.INFO.{}", self.stream), &json!({})).await?;
        Ok(ReplicaStatus::of(&info))
    }

    #[cfg(test)]
    pub fn has_been_seen(&self) -> bool {
        !self.copies.lock().servers.is_empty()
    }

    /// Whether the lane is unreachable, so that new shards should avoid it.
    async fn is_away(&self) -> bool {
        if self.copies.lock().fault.as_ref().is_some_and(|fault| !fault.is_reachable) {
            return true;
        }
        match timeout(STATUS_TIMEOUT, self.replica_status()).await {
            // The stream is created with its first shard.
            Ok(Err(failure)) if failure.is_no_stream() => false,
            found => !self.note(found.ok().and_then(Result::ok)),
        }
    }

    /// Records the result of a check. Returns true if the lane is reachable.
    fn note(&self, found: Option<ReplicaStatus>) -> bool {
        let mut copies = self.copies.lock();
        let wanted = self.replicas() as usize;
        let (is_reachable, servers) = match found.filter(|replica_status| replica_status.leader.is_some()) {
            None => (false, copies.servers.clone()),
            Some(ReplicaStatus { servers, missing, copies: count, .. }) => {
                // A new lane with one replica temporarily has more.
                if count == wanted {
                    copies.servers = servers;
                }
                // A replica that NATS has taken out of service still sends heartbeats.
                if missing.contains(&copies.followed_server) {
                    self.barrier.stalled.notify_waiters();
                }
                if missing.is_empty() && count >= wanted {
                    copies.fault = None;
                    return true;
                }
                (true, missing)
            }
        };
        let since = copies.fault.as_ref().map_or_else(Instant::now, |fault| fault.since);
        copies.fault = Some(Fault { since, is_reachable, servers });
        is_reachable
    }

    /// Checks the replicas and records the result.
    async fn check_replicas(&self, is_followed: bool) {
        let found = match self.replica_status().await {
            // The lane has no shards yet. Its fault dates from a check during an outage.
            Err(failure) if failure.is_no_stream() && !is_followed => {
                self.copies.lock().fault = None;
                return;
            }
            found => found.ok(),
        };
        let configured = found
            .as_ref()
            .filter(|replica_status| replica_status.leader.is_some())
            .map(|replica_status| replica_status.configured);
        let is_being_placed = found.as_ref().is_some_and(|replica_status| replica_status.is_being_placed);
        self.note(found);
        let (mut copies, wanted) = (self.copies.lock(), self.replicas());
        copies.is_configured_too_low = configured.is_some_and(|configured| configured < u64::from(wanted));
        copies.is_unplaced = is_being_placed && wanted == 1;
    }
}

impl Engine {
    /// Returns those of the new shards whose lanes are unreachable.
    pub async fn away(&self, shards: &[ShardSpec]) -> Vec<ShardId> {
        let max = self.settings.replicas;
        if max <= 1 {
            // All lanes are on one server.
            return Vec::new();
        }
        let lane_of = |spec: &ShardSpec| {
            self.directory.lanes.of(&ShardSpec { replicas: spec.replicas.clamp(1, max), ..spec.clone() })
        };
        let lanes: BTreeMap<LaneId, Arc<Lane>> =
            shards.iter().map(lane_of).map(|lane| (lane.id, lane)).collect();
        let looks = lanes.into_values().map(|lane| async move { lane.is_away().await.then_some(lane.id) });
        let away: Vec<LaneId> = futures::future::join_all(looks).await.into_iter().flatten().collect();
        let is_away = |spec: &&ShardSpec| away.contains(&lane_of(spec).id);
        shards.iter().filter(is_away).map(|spec| spec.shard).collect()
    }

    /// Returns the shards whose replicas have been missing for longer than the grace period.
    pub fn missing_copies(&self) -> Vec<MissingReplicas> {
        let mut missing: BTreeMap<LaneId, MissingReplicas> = BTreeMap::new();
        let settled = self.settings.copies_interval.saturating_mul(GRACE_INTERVALS);
        for demux in self.directory.lanes.all() {
            let lane = &demux.lane;
            if let Some(fault) =
                lane.copies.lock().fault.as_ref().filter(|fault| fault.since.elapsed() >= settled)
            {
                let is_reachable = fault.is_reachable;
                let servers = fault.servers.clone();
                let wanted = lane.replicas();
                missing
                    .insert(lane.id, MissingReplicas { shards: Vec::new(), wanted, is_reachable, servers });
            }
        }
        if !missing.is_empty() {
            for shard in self.directory.all() {
                if let Some(missing) = missing.get_mut(&shard.lane.id) {
                    missing.shards.push(shard.spec.shard);
                }
            }
        }
        missing.into_values().filter(|missing| !missing.shards.is_empty()).collect()
    }
}

/// Checks the replicas of all lanes periodically until the engine is dropped.
pub(super) async fn watch(engine: Weak<Engine>, interval: Duration, end: CancellationToken) {
    loop {
        tokio::select! {
            () = end.cancelled() => return,
            () = tokio::time::sleep(interval) => {}
        }
        let Some(engine) = engine.upgrade() else { return };
        // Without a connection, the fault is this node's and not the replicas'.
        if !engine.jetstream.is_connected() {
            continue;
        }
        let lanes = engine.directory.lanes.all();
        let is_watched =
            |demux: &&Arc<Demux>| demux.followed.initialized() || demux.lane.copies.lock().fault.is_some();
        let engine = &engine;
        let looks = lanes.iter().filter(is_watched).map(|demux| async move {
            demux.lane.check_replicas(demux.followed.initialized()).await;
            if demux.followed.initialized() {
                engine.store_origin(&demux.lane).await;
            }
        });
        let looks = futures::future::join_all(looks);
        tokio::select! {
            () = end.cancelled() => return,
            _ = looks => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replica_count_defaults_to_that_of_the_metadata() {
        let settings = |replicas, default_replicas, min_replicas| {
            LogSettings { replicas, default_replicas, min_replicas, ..LogSettings::new("n") }.checked()
        };
        for (settings, copies) in [
            (settings(3, None, 1), [3, 1, 2, 3]),
            (settings(3, Some(1), 1), [1, 1, 2, 3]),
            (settings(3, Some(1), 2), [2, 2, 2, 3]),
            (settings(3, Some(5), 5), [3, 3, 3, 3]),
            // The behaviour from before the replica count was configurable.
            (settings(1, Some(3), 3), [1, 1, 2, 9]),
        ] {
            assert_eq!(
                [None, Some(1), Some(2), Some(9)].map(|chosen| settings.copies(chosen)),
                copies,
                "{settings:?}"
            );
        }
    }
}
