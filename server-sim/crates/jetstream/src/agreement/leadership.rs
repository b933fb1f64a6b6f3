//! Moves the leadership of a stream away from a replica that lacks messages.
//!
//! Only the leader checks the precondition of a write, and a peer with an empty disk copies from it.

use super::Replicas;
use super::listing::Listing;
use super::survey::{Quorum, Survey};
use super::walk::Selection;
use crate::backoff::{REQUEST_BACKOFF, back_off};
use crate::log::replica_status::ReplicaStatus;
use hstream_store::Result;
use serde_json::json;
use std::time::Duration;
use tokio::time::Instant;

/// Timeout of a leader change.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(2);

impl Replicas {
    /// Examines a leader that has denied a known message, and replaces it if another replica has a newer message of any
    /// selected subject. The replicas must have reached `through`.
    ///
    /// Returns the listing of all replicas that answer. `None` means that another call has moved the
    /// leadership meanwhile, so the caller should try again.
    ///
    /// # Errors
    /// As [`Replicas::last_of_each`].
    pub async fn check_leader(&self, selection: &Selection, through: u64) -> Result<Option<Listing>> {
        let asked = Instant::now();
        let mut moved = self.moved.lock().await;
        if moved.is_some_and(|moved| moved > asked) {
            return Ok(None);
        }
        let status = self.status().await?;
        let listing = Survey::new(self, &status, selection, through).run(Quorum::All).await?;
        if self.replace_lacking_leader(&status, selection, &listing, Listing::newest_peers).await {
            *moved = Some(Instant::now());
        }
        Ok(Some(listing))
    }

    /// Moves the leadership if the leader is not among the `sound` peers of a listing, nor of a second one. A single
    /// listing can miss a message that is replaced meanwhile. Returns whether the leadership has moved.
    pub(super) async fn replace_lacking_leader(
        &self,
        status: &ReplicaStatus,
        selection: &Selection,
        listing: &Listing,
        sound: fn(&Listing) -> Vec<String>,
    ) -> bool {
        if !is_leader_lacking(status, &listing.complete_peers(), &sound(listing)) {
            return false;
        }
        let selection = Selection { has_payloads: false, ..selection.clone() };
        let again = Survey::new(self, status, &selection, listing.through).run(Quorum::All).await;
        let Ok(again) = again else { return false };
        self.prefer(status, &again.complete_peers(), &sound(&again)).await
    }

    /// Moves the leadership to one of the `sound` peers if the leader is among the `checked` ones and is not sound.
    /// Returns whether it has moved.
    pub async fn prefer(&self, status: &ReplicaStatus, checked: &[String], sound: &[String]) -> bool {
        if !is_leader_lacking(status, checked, sound) {
            return false;
        }
        let leader = status.leader.as_deref().unwrap_or_default();
        // Concurrent nodes choose the same peer, and NATS refuses a step-down in favour of the current leader.
        let Some(successor) = sound.iter().find(|peer| !status.missing.contains(peer)) else { return false };
        tracing::error!(
            stream = self.stream,
            "the replica on the NATS peer {leader} lacks messages that {successor} has, so {successor} becomes the \
             leader; run `hstream scrub`"
        );
        self.step_down_for(successor).await
    }

    /// Requests one leader change. Returns whether `peer` leads within [`ELECTION_TIMEOUT`].
    pub async fn step_down_for(&self, peer: &str) -> bool {
        let _ = self.request("STREAM.LEADER.STEPDOWN", &json!({ "placement": { "preferred": peer } })).await;
        let mut backoff = REQUEST_BACKOFF;
        let deadline = Instant::now() + ELECTION_TIMEOUT;
        while !self.status_once().await.is_ok_and(|status| status.leader.as_deref() == Some(peer)) {
            if back_off(&mut backoff, deadline).await.is_err() {
                return false;
            }
        }
        true
    }
}

fn is_leader_lacking(status: &ReplicaStatus, checked: &[String], sound: &[String]) -> bool {
    status.leader.as_ref().is_some_and(|leader| checked.contains(leader) && !sound.contains(leader))
}
