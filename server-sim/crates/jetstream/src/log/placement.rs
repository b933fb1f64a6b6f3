//! Which NATS server has a lane with one copy.
//!
//! NATS puts a stream with one copy on the server with the most room. That is the same one for all lanes if the servers differ by a
//! few bytes, and without tags in their configuration no other one can be asked for. But a stream that gives up copies keeps the one
//! of its leader, and the leader can be chosen. So a new lane begins with a copy on every server, lets the one lead whose turn it is,
//! and gives up the others before anything is stored in it.

use super::lane::Lane;
use super::responses::ApiFailure;
use crate::backoff::{REQUEST_BACKOFF, back_off};
use hstream_store::background;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Most copies that NATS keeps of a stream.
const MAX_REPLICAS: u32 = 5;
/// Longest wait for a new lane to be where it belongs. It can be used before, and goes there meanwhile.
const PLACEMENT_TIMEOUT: Duration = Duration::from_secs(3);
/// Time for a server to take over the lead after a request, and how many there are.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_STEP_DOWNS: usize = 2;

impl Lane {
    /// Creates the stream of a lane with one copy on the server whose turn it is. Does nothing if the stream exists and is used.
    ///
    /// `copies` is what other streams of this store have. If something fails, the lane is elsewhere or keeps more copies.
    pub async fn spread(self: &Arc<Self>, copies: u32) {
        if self.id.replicas != 1 || copies < 2 {
            return;
        }
        let lane = Arc::clone(self);
        let settling = background::spawn(async move {
            if let Err(failure) = lane.settle(copies).await {
                tracing::warn!(
                    stream = lane.stream,
                    "it may be on any server, or have more copies than asked for: {failure}"
                );
            }
        });
        let _ = timeout(PLACEMENT_TIMEOUT, settling).await;
    }

    async fn settle(&self, copies: u32) -> Result<(), ApiFailure> {
        let jetstream = &self.jetstream;
        for copies in [MAX_REPLICAS, copies] {
            // Mostly the stream exists, or there are fewer servers.
            if jetstream
                .api_once(&format!("STREAM.CREATE.{}", self.stream), &self.config(copies))
                .await
                .is_ok()
            {
                break;
            }
        }
        let (mut backoff, deadline) = (REQUEST_BACKOFF, Instant::now() + jetstream.timeout());
        let place = loop {
            // Another node may have just asked for the stream: its name is taken, and it is not there yet.
            let failure = match self.place().await {
                Ok(place) if place.leader.is_some() => break place,
                Ok(_) => ApiFailure::Transient("no server leads it".to_owned()),
                Err(failure) => failure,
            };
            if back_off(&mut backoff, deadline).await.is_err() {
                return Err(failure);
            }
        };
        // An operator may have given more copies to a lane that is used.
        if place.copies < 2 || !place.is_new {
            return Ok(());
        }
        let turn = usize::try_from(self.id.number).unwrap_or_default() % place.servers.len().max(1);
        if let Some(server) = place.servers.get(turn)
            && place.leader.as_ref() != Some(server)
        {
            // Other nodes that do the same choose the same server.
            self.lead(server).await;
        }
        jetstream.api(&format!("STREAM.UPDATE.{}", self.stream), &self.config(self.id.replicas)).await?;
        let (mut backoff, deadline) = (REQUEST_BACKOFF, Instant::now() + jetstream.timeout());
        while !self.place().await.is_ok_and(|place| place.leader.is_some() && place.copies == 1) {
            if back_off(&mut backoff, deadline).await.is_err() {
                break;
            }
        }
        Ok(())
    }

    /// Lets the copy on this server lead; false if it does not take over.
    pub async fn lead(&self, server: &str) -> bool {
        let wanted = json!({ "placement": { "preferred": server } });
        // Each request ends the lead of another server, and without a leader the stream stands still.
        for _ in 0..MAX_STEP_DOWNS {
            let what = format!("STREAM.LEADER.STEPDOWN.{}", self.stream);
            let _ = self.jetstream.api_once(&what, &wanted).await;
            let (mut backoff, deadline) = (REQUEST_BACKOFF, Instant::now() + ELECTION_TIMEOUT);
            loop {
                if self.place().await.is_ok_and(|place| place.leader.as_deref() == Some(server)) {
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
