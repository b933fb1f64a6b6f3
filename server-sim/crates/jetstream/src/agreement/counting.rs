//! Compares the number of messages in the leader's replica with those in the others.
//!
//! A peer that has been away may catch up from a snapshot of the leader, and then deletes every message that the leader
//! lacks. A scrub would be too slow to prevent that. A count reads no message, and shows a lost part of a file.

use super::Replicas;
use super::placement::Placement;
use super::walk::{Selection, Start};
use crate::log::replica_status::ReplicaStatus;
use crate::log::responses::unreachable;
use hstream_store::Result;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// The replicas remove an expired or purged message within this time of each other. NATS expires messages in steps of
/// 250 ms.
const REMOVAL_SKEW: Duration = Duration::from_millis(500);
/// Timeouts for reaching the first follower, and each further one. A peer that has just stopped is not known to be
/// missing yet.
const FIRST_TIMEOUT: Duration = Duration::from_secs(1);
const FURTHER_TIMEOUT: Duration = Duration::from_millis(200);

impl Replicas {
    /// Moves the leadership if every other replica that answers has more messages than the leader, and returns whether
    /// they have. One count is enough for a leader that `was_shorter` before.
    ///
    /// # Errors
    /// [`StoreError::Unreachable`](hstream_store::StoreError::Unreachable) if no other replica answers, or the leader
    /// changes meanwhile.
    pub async fn replace_shorter_leader(&self, status: &ReplicaStatus, was_shorter: bool) -> Result<bool> {
        let confirmed_at = Instant::now() + REMOVAL_SKEW;
        let mut longer = self.longer_followers(status).await?;
        if !longer.is_empty() && !was_shorter {
            sleep_until(confirmed_at).await;
            longer = self.longer_followers(status).await?;
        }
        if longer.is_empty() {
            return Ok(false);
        }
        self.is_suspect.store(true, Ordering::Relaxed);
        self.prefer(status, status.leader.as_slice(), &longer).await;
        Ok(true)
    }

    /// Returns the followers that answer, if each has more messages than the leader can have had since `earlier`.
    async fn longer_followers(&self, earlier: &ReplicaStatus) -> Result<Vec<String>> {
        let what = format!("counting the messages of {}", self.stream);
        let selection = Selection::headers(">", Start::At(1));
        let mut placement = Placement::new(self, &selection);
        placement.taken.extend(earlier.leader.iter().chain(&earlier.missing).cloned());
        let mut longer = Vec::new();
        while placement.taken.len() < earlier.copies {
            let limit = if longer.is_empty() { FIRST_TIMEOUT } else { FURTHER_TIMEOUT };
            let Some(walk) = self.pacer().timeout(limit, placement.next()).await else {
                if longer.is_empty() {
                    return Err(unreachable(&what, "no follower answers"));
                }
                break;
            };
            let now = self.status().await?;
            if now.leader != earlier.leader {
                return Err(unreachable(&what, "the leader has changed"));
            }
            let added = now.last_seq.saturating_sub(earlier.last_seq);
            if walk.selected() <= earlier.messages + added {
                return Ok(Vec::new());
            }
            longer.push(walk.peer().to_owned());
        }
        longer.sort();
        Ok(longer)
    }
}
