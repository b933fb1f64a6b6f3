//! Spreads the lanes with one replica over the NATS servers.
//!
//! NATS places a stream with one replica on the server with the most free storage. A difference of a few bytes puts all
//! lanes on the same server, and only server tags could select another. However, a stream that is scaled down keeps its
//! leader's replica, and the leader can be chosen. A new lane therefore starts with a replica on every server, makes
//! its round-robin server the leader, and drops the other replicas before it stores anything. Until then its
//! description says so, and any node completes a placement that was interrupted.

use super::lane::Lane;
use super::replica_status::{BEING_PLACED, ReplicaStatus};
use super::responses::ApiFailure;
use crate::backoff::{REQUEST_BACKOFF, back_off};
use hstream_store::background;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Maximum number of replicas that NATS supports.
const MAX_REPLICAS: u32 = 5;
/// Maximum wait for a new lane's placement. After that the lane is used while placement continues.
const PLACEMENT_TIMEOUT: Duration = Duration::from_secs(3);
/// Time for the round-robin server to become the leader. After a failed transfer NATS takes up to 9 s to elect a
/// leader.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum number of step-down requests.
const MAX_STEP_DOWNS: usize = 2;

impl Lane {
    /// Creates the stream of a lane with one replica on its round-robin server. Does nothing if the stream is in use.
    ///
    /// `copies` is the replica count of the store's other streams. After a failure the lane may be on another server or
    /// keep more replicas.
    pub async fn spread(self: &Arc<Self>, copies: u32) {
        if self.id.replicas != 1 || copies < 2 {
            return;
        }
        let lane = Arc::clone(self);
        let settling = background::spawn(async move {
            if let Err(failure) = lane.settle(copies).await {
                tracing::warn!(
                    stream = lane.stream,
                    "placing the stream failed; it may be on any server or have extra replicas: {failure}"
                );
            }
        });
        let _ = timeout(PLACEMENT_TIMEOUT, settling).await;
    }

    async fn settle(&self, copies: u32) -> Result<(), ApiFailure> {
        let jetstream = &self.jetstream;
        for copies in [MAX_REPLICAS, copies] {
            let mut config = self.config(copies);
            if let Some(config) = config.as_object_mut() {
                config.insert("description".to_owned(), BEING_PLACED.into());
            }
            // This usually fails because the stream exists or there are fewer servers.
            if jetstream.api_once(&format!("STREAM.CREATE.{}", self.stream), &config).await.is_ok() {
                break;
            }
        }
        let mut backoff = REQUEST_BACKOFF;
        let deadline = Instant::now() + jetstream.timeout();
        let replica_status = loop {
            // Another node may be creating the stream: its name is taken, but it does not exist yet.
            let failure = match self.replica_status().await {
                Ok(replica_status) if replica_status.leader.is_some() => break replica_status,
                Ok(_) => ApiFailure::Transient("the stream has no leader".to_owned()),
                Err(failure) => failure,
            };
            if back_off(&mut backoff, deadline).await.is_err() {
                return Err(failure);
            }
        };
        // An operator may have added replicas to a lane that is in use.
        let is_unplaced = replica_status.is_new || replica_status.is_being_placed && self.replicas() == 1;
        if replica_status.copies < 2 || !is_unplaced {
            return Ok(());
        }
        if !self.hand_over().await {
            tracing::warn!(
                stream = self.stream,
                "the chosen server did not become the leader within {TAKEOVER_TIMEOUT:?}; the stream stays on another server"
            );
        }
        jetstream.api(&format!("STREAM.UPDATE.{}", self.stream), &self.config(self.id.replicas)).await?;
        let mut backoff = REQUEST_BACKOFF;
        let deadline = Instant::now() + jetstream.timeout();
        while !self
            .replica_status()
            .await
            .is_ok_and(|replica_status| replica_status.leader.is_some() && replica_status.copies == 1)
        {
            if back_off(&mut backoff, deadline).await.is_err() {
                break;
            }
        }
        Ok(())
    }

    /// Waits until the round-robin server leads or another node has scaled the stream down. Returns false on timeout.
    ///
    /// Concurrent nodes choose the same server, and NATS refuses a step-down in favour of the current leader.
    async fn hand_over(&self) -> bool {
        let mut backoff = REQUEST_BACKOFF;
        let deadline = Instant::now() + TAKEOVER_TIMEOUT;
        loop {
            match self.replica_status().await.map(|status| Handover::next(&status, self.id.number)) {
                Ok(Handover::Done) => return true,
                Ok(Handover::StepDownFor(server)) if self.replica_set.step_down_for(&server).await => {
                    return true;
                }
                _ => {}
            }
            if back_off(&mut backoff, deadline).await.is_err() {
                return false;
            }
        }
    }

    /// Makes `server` the leader. Returns false if it does not take over.
    pub async fn lead(&self, server: &str) -> bool {
        // Limit the attempts: each request deposes a leader, and the stream stalls until the next election.
        for _ in 0..MAX_STEP_DOWNS {
            if self.replica_set.step_down_for(server).await {
                return true;
            }
        }
        false
    }
}

/// The next step in making a lane's round-robin server its leader.
#[derive(Debug, PartialEq, Eq)]
enum Handover {
    Done,
    Wait,
    StepDownFor(String),
}

impl Handover {
    fn next(status: &ReplicaStatus, lane_number: u32) -> Handover {
        // Another node has scaled the stream down. The remaining servers would give another rotation.
        if status.configured == 1 {
            return Handover::Done;
        }
        if status.leader.is_none() || (status.copies as u64) < status.configured {
            return Handover::Wait;
        }
        match status.servers.get(lane_number as usize % status.servers.len().max(1)) {
            server if server == status.leader.as_ref() => Handover::Done,
            // NATS ignores the preference for a server that the leader has not heard from, and picks any other.
            Some(server) if !status.missing.contains(server) => Handover::StepDownFor(server.clone()),
            _ => Handover::Wait,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_leader_steps_down_only_for_a_responsive_server_of_the_full_set() {
        // Leader "a" and followers with the nanoseconds since their last contact.
        let next = |configured: u32, followers: &[(&str, u64)], lane_number| {
            let followers = followers.iter().map(|(name, active)| json!({"name": name, "active": active}));
            let info = json!({
                "config": {"num_replicas": configured},
                "cluster": {"leader": "a", "replicas": Vec::from_iter(followers)},
            });
            Handover::next(&ReplicaStatus::of(info.as_object().unwrap()), lane_number)
        };
        assert_eq!(next(3, &[("b", 1), ("c", 1)], 3), Handover::Done);
        assert_eq!(next(3, &[("b", 1), ("c", 1)], 4), Handover::StepDownFor("b".to_owned()));
        assert_eq!(next(3, &[("b", 0), ("c", 1)], 4), Handover::Wait, "b has not answered yet");
        assert_eq!(next(3, &[("c", 1)], 4), Handover::Wait, "b is not listed yet");
        assert_eq!(next(1, &[("c", 1)], 3), Handover::Done, "the stream is being scaled down");
    }
}
