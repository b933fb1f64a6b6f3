//! Spreads the lanes with one replica over the NATS servers.
//!
//! NATS places a stream with one replica on the server with the most free storage. A difference of a few bytes puts all
//! lanes on the same server, and only server tags could select another. However, a stream that is scaled down keeps its
//! leader's replica, and the leader can be chosen. A new lane therefore starts with a replica on every server, makes
//! its round-robin server the leader, and drops the other replicas before it stores anything. Until then its
//! description says so, and any node completes a placement that was interrupted.

use super::lane::Lane;
use super::replica_status::BEING_PLACED;
use super::responses::ApiFailure;
use crate::backoff::{REQUEST_BACKOFF, back_off};
use hstream_store::background;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Maximum number of replicas that NATS supports.
const MAX_REPLICAS: u32 = 5;
/// Maximum wait for a new lane's placement. After that the lane is used while placement continues.
const PLACEMENT_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout of a leader change, and the maximum number of step-down requests.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(2);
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
        let (mut backoff, deadline) = (REQUEST_BACKOFF, Instant::now() + jetstream.timeout());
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
        let rotation =
            usize::try_from(self.id.number).unwrap_or_default() % replica_status.servers.len().max(1);
        if let Some(server) = replica_status.servers.get(rotation)
            && replica_status.leader.as_ref() != Some(server)
        {
            // Concurrent nodes choose the same server.
            self.lead(server).await;
        }
        jetstream.api(&format!("STREAM.UPDATE.{}", self.stream), &self.config(self.id.replicas)).await?;
        let (mut backoff, deadline) = (REQUEST_BACKOFF, Instant::now() + jetstream.timeout());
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

    /// Makes `server` the leader. Returns false if it does not take over.
    pub async fn lead(&self, server: &str) -> bool {
        let wanted = json!({ "placement": { "preferred": server } });
        // Limit the attempts: each request deposes a leader, and the stream stalls until the next election.
        for _ in 0..MAX_STEP_DOWNS {
            let what = format!("STREAM.LEADER.STEPDOWN.{}", self.stream);
            let _ = self.jetstream.api_once(&what, &wanted).await;
            let (mut backoff, deadline) = (REQUEST_BACKOFF, Instant::now() + ELECTION_TIMEOUT);
            loop {
                if self
                    .replica_status()
                    .await
                    .is_ok_and(|replica_status| replica_status.leader.as_deref() == Some(server))
                {
                    return true;
                }
                if back_off(&mut backoff, deadline).await.is_err() {
                    break;
                }
            }
        }
        false
    }
}
